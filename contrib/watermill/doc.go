// Package watermill is a Pub/Sub for [Watermill], whose routers, middleware and typed handlers
// then work with PocketMQ or Apache RocketMQ.
//
// Applications need this package only if they use Watermill.
//
// By default a topic is delivered in order, one message at a time. A message that is not
// acknowledged is redelivered until it is. Use Watermill's PoisonQueue middleware, or set
// MaxReconsume through [SubscriberConfig.Configure], to give up on one.
//
// A message's metadata becomes its properties, and its UUID a property and a key. Metadata that a
// property cannot hold, such as an empty value, is encoded in one more property. Watermill's delay
// component sets the time of delivery.
//
// A character that RocketMQ does not allow in the name of a topic or group becomes "|" and its
// hexadecimal code, so the topic "orders.paid" is "orders|2Epaid" at the brokers.
//
// A rejected message is redelivered after 100 ms. To work in parallel, give the publisher a
// function for sharding keys, and raise the subscriber's Concurrency. Publish is limited by the
// producer's SendTimeout, not by the message's context.
//
// [Watermill]: https://watermill.io
package watermill
