// Package pocketmq is an embeddable, single-process messaging library: a whole
// RocketMQ-style cluster as plain Go types.
//
// A [NameServer] holds routes. A [Broker] stores and serves messages. A [Producer]
// sends to the queues of a topic. A [Consumer] divides those queues with the other
// members of its group and passes messages to a handler, and a [PullConsumer] returns
// them on request. An [Admin] manages topics, groups and offsets.
//
// Brokers with the same name form a broker group: a master, and slaves that replicate
// its log. With failover, a slave replaces a failed master. A [Cluster] connects all
// parts and can kill and restart them. They communicate through a [Transport]:
// [InMemory] stays in the process and can simulate network faults, and [TCP] speaks
// RocketMQ's protocol.
//
// This cluster loses no acknowledged message. Without Dir and Durable, Close deletes its data.
//
//	c, err := pocketmq.StartCluster(ctx, pocketmq.ClusterConfig{Dir: "data", Durable: true, Topics: map[string]int{"orders": 4}})
//	// handle err
//	defer c.Close()
//	_, err = c.StartConsumer(ctx, pocketmq.ConsumerConfig{
//		Group:         "billing",
//		Subscriptions: map[string]pocketmq.Filter{"orders": {}},
//		Handler:       func(ctx context.Context, msgs []*pocketmq.MessageExt) error { return nil },
//	})
//	p, err := c.StartProducer(ctx, pocketmq.ProducerConfig{})
//	_, err = p.Send(ctx, &pocketmq.Message{Topic: "orders", Body: []byte("hello")})
//
// Servers and clients share one lifecycle: New validates the config and starts nothing,
// Start returns when ready, and Close waits for all goroutines. In numeric config
// fields 0 is the default and, where documented, -1 is none. Match errors with
// errors.Is and this package's sentinels. An error from a server also wraps an
// [*Error].
//
// All timers use package time, so a cluster runs in virtual time inside a
// testing/synctest bubble. Package mqtest starts clusters for tests.
package pocketmq
