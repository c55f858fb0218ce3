// Package rmqtest runs the official RocketMQ Go client
// (github.com/apache/rocketmq-client-go/v2) against a PocketMQ cluster. It imports testing, so
// use it in test files only.
//
//	func TestOrders(t *testing.T) {
//		c := mqtest.Run(t, pocketmq.ClusterConfig{Transport: pocketmq.TCP("127.0.0.1")})
//		topic := rmqtest.Topic(t, c, 4)
//		p := rmqtest.Producer(t, c)
//		_, err := p.SendSync(t.Context(), primitive.NewMessage(topic, []byte("paid")))
//		...
//	}
//
// The clients are unmodified. They close when their test ends, in reverse order of creation and
// before a cluster of package mqtest. A function that cannot create its client fails the test.
// Everything works under t.Parallel. The package avoids these problems of the official client:
//
//   - Clients without an instance name share one ID, so a second producer reaches the first
//     one's cluster or cannot be created. Here each client has its own instance name.
//   - TLS and timeouts are global settings. Here each client has its own copy.
//   - A consumer whose topic has no route fails to start, leaks 18 goroutines and cannot start
//     again. Here the error names the topic, and Start can be repeated after any failure.
//   - A new consumer group finds its retry topic after 30 s, and gets no retries until then.
//     Here the topic exists before the consumer starts.
//   - Shutdown can lose oneway sends, and fails or drops unfinished asynchronous sends. Here it
//     waits for both.
//   - Shutdown does not wait for running handlers, and panics if the consumer has not started.
//     Here it waits, and is safe at any time.
//   - A broadcasting consumer keeps its offsets in the home directory. Here they are deleted
//     with the test.
//   - The log goes to standard error. Here it is printed only if the test fails.
//
// Some goroutines of the official client sleep beyond Shutdown, without connections or work. A
// producer leaves two for 10 s. A push consumer also leaves one per long poll for up to 30 s, one
// for its ConsumeTimeout (15 min), and five each until the end of the minute, hour and month.
//
// Without this package, also note these:
//
//   - Tracing is bound to the first cluster's name servers. Here [Trace] gives each its own.
//   - Start and Shutdown panic after a failed Start, so create a new consumer.
//   - Subscribing and unsubscribing before Start prevents the start.
//   - A broadcasting consumer misses messages that are sent right after Start, unless it has
//     ConsumeFromFirstOffset.
//   - Oneway sends and a consumer's final commits are lost if Shutdown closes a socket with unread
//     responses. End with a SendSync to each broker, and wait for the periodic commit. Here call
//     [Commit] and Cluster.WaitGroup first.
package rmqtest
