// Package pocketmq is a message queue that runs inside your program: a whole RocketMQ-style cluster
// as plain Go types.
//
// The index is long, because it also covers RocketMQ's protocol, operations and failure tests. A
// program that embeds a queue needs only these names:
//
//   - [StartCluster], with Dir, Durable and MaxBytes of [ClusterConfig], starts the queue.
//   - [Cluster.StartProducer] and [Producer.Send] add a [Message].
//   - [Cluster.StartConsumer] runs a handler. In its [ConsumerConfig], Pop makes a pool of workers,
//     and LiteTopics keeps an order per key.
//   - [RetryIn] and [DeadLetter] decide what follows a failure.
//   - [Admin.Jobs] and [Admin.JobCounts] show what is not finished.
//   - Package [github.com/pocketmq/pocketmq/contrib/outbox] sends from an SQL transaction.
//
// The manual, in the repository's directory docs, has a page for each task.
//
// # Start
//
// A [Cluster] runs a name server and a broker, and opens no socket. It owns the clients that it starts.
//
//	c, err := pocketmq.StartCluster(ctx, pocketmq.ClusterConfig{
//		Dir: "data", Durable: true, MaxBytes: 1 << 30,
//		Topics: map[string]int{"orders": 4},
//		Logger: slog.Default(), // without one, warnings are not logged
//	})
//	if err != nil {
//		return err
//	}
//	defer c.Close()
//
// A topic consists of queues, here four. Messages are in order only within a queue.
// To let running handlers finish, first call [Cluster.Shutdown], with a context that has not ended.
//
// # Send
//
// A [Producer] is safe for concurrent use. [Producer.Send] returns once the broker has stored the [Message].
//
//	p, err := c.StartProducer(ctx, pocketmq.ProducerConfig{})
//	_, err = p.Send(ctx, &pocketmq.Message{Topic: "orders", Body: []byte("hello")})
//
// [Producer.SendAsync] is faster for many messages. Delay and DeliverAt of a Message schedule it.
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
// # Run jobs
//
// Two fields of ConsumerConfig make a consumer a job queue:
//
//	Pop:        true // any free worker takes the next message, so a slow one delays no other
//	LiteTopics: true // the same, but in order for each Message.LiteTopic, such as a customer
//
// The handler chooses when a failed job runs again, and the cluster's [Admin] shows the jobs:
//
//	return pocketmq.RetryIn(err, time.Minute)
//
//	jobs, err := c.Admin().Jobs(ctx, "billing", pocketmq.JobRetrying, 20)
//
// To add a job only if a database transaction commits, call outbox.Add(ctx, tx, m) in it.
//
// # Keep data
//
// With Dir and Durable, an acknowledged message survives a power failure, and stays until it is
// consumed. Without Durable, messages are deleted after 72 h even if they are unconsumed. Without
// Dir, Close deletes all data. Put Dir on a local disk, not on a network file system.
//
// MaxBytes limits the disk use: near it, a durable cluster refuses sends with [ErrDiskFull].
// [Cluster.Backup] copies a running cluster. A [Table] is a key-value store on a topic.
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
// In numeric config fields 0 is the default and, where documented, -1 is none. For a timeout or a
// size that means no limit. For MaxReconsume and Retries it means no retry: see [NoRetries].
//
// Match errors with errors.Is and this package's sentinels, such as [ErrDiskFull]. An error from a
// server also wraps an [*Error].
//
// Later versions keep the exported names and open the stored data. Only the texts of errors and
// logs are not stable.
//
// To wire servers and clients without a Cluster, use [NewNameServer], [NewBroker], [NewProducer] and
// [NewConsumer]. A constructor validates its config and starts nothing. Start returns when the
// component is ready. Shutdown lets work in flight finish until its context ends. Close cancels
// that work, and waits for all goroutines.
package pocketmq
