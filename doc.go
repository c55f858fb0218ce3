// Package pocketmq is a message queue that runs inside your program: a whole RocketMQ-style cluster
// as plain Go types.
//
// Most programs need only [StartCluster], [Cluster.StartProducer] and [Cluster.StartConsumer]. This
// comment shows them. The manual, in the repository's directory docs, has a page for each task.
//
// # Start
//
// A [Cluster] runs a name server and a broker, and opens no socket. It owns the clients that it starts.
//
//	c, err := pocketmq.StartCluster(ctx, pocketmq.ClusterConfig{
//		Dir: "data", Durable: true, Topics: map[string]int{"orders": 4},
//	})
//	if err != nil {
//		return err
//	}
//	defer c.Shutdown(ctx)
//
// A topic consists of queues, here four. Messages are in order only within a queue.
//
// # Send
//
// A [Producer] is safe for concurrent use. [Producer.Send] returns once the broker has stored the [Message].
//
//	p, err := c.StartProducer(ctx, pocketmq.ProducerConfig{})
//	_, err = p.Send(ctx, &pocketmq.Message{Topic: "orders", Body: []byte("hello")})
//
// [Producer.SendAsync] is faster for many messages. [Producer.SendInTransaction] ties a message to a
// commit in your database.
//
// # Consume
//
// A [Consumer] passes messages to a handler. Each consumer group gets every message at least once,
// and its members divide the queues.
//
//	_, err = c.StartConsumer(ctx, pocketmq.ConsumerConfig{
//		Group:         "billing",
//		Subscriptions: map[string]pocketmq.Filter{"orders": {}},
//		Handler: pocketmq.EachMessage(func(ctx context.Context, m *pocketmq.MessageExt) error {
//			return nil // finished
//		}),
//	})
//
// After an error the message is retried, and finally becomes a dead letter. [RetryIn] and
// [DeadLetter] choose that yourself, and [Admin.DeadLetters] lists them. To receive in a loop of your
// own, use a [SimpleConsumer], which acknowledges each message, or a [PullConsumer].
//
// # Keep data
//
// With Dir and Durable, an acknowledged message survives a power failure, and stays until it is
// consumed. Without Durable, messages are deleted after 72 h even if they are unconsumed. Without
// Dir, Close deletes all data.
//
// [BrokerConfig] limits the disk use, and [Cluster.Backup] copies a running cluster. A [Table] is a
// key-value store on a topic. [Admin] manages topics, groups and offsets.
//
// # Test
//
// Package [github.com/pocketmq/pocketmq/mqtest] starts a cluster for a test, waits for messages and
// skips delays. All timers use package time, so a cluster also runs in a testing/synctest bubble.
// [Cluster.Kill], [Cluster.Inject] and [Cluster.Links] cause failures. With the transport [TCP],
// RocketMQ's own clients can connect.
//
// # Conventions
//
// In numeric config fields 0 is the default and, where documented, -1 is none. Match errors with
// errors.Is and this package's sentinels, such as [ErrDiskFull]. An error from a server also wraps
// an [*Error].
//
// To wire servers and clients without a Cluster, use [NewNameServer], [NewBroker], [NewProducer] and
// [NewConsumer]. A constructor validates its config and starts nothing. Start returns when the
// component is ready. Shutdown lets work in flight finish until its context ends. Close cancels
// that work, and waits for all goroutines.
package pocketmq
