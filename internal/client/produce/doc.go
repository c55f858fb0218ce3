// Package produce implements a producer: it builds requests, selects queues, retries,
// and avoids slow or failing brokers. Java: DefaultMQProducerImpl.
//
// # Design
//
//   - A producer reloads the route of the template topic TBW102 for each unknown topic, so
//     that a sharding key selects the queue that it will keep.
//   - A broker may still store an abandoned send. An attempt therefore uses all the remaining
//     time unless another broker group could be tried, or the broker stops being the master.
//   - Asynchronous sends wait in one lane per queue, which has one request in flight. A
//     sharding key stays in its lane while it has unfinished messages, and moves with all of
//     them between two requests. A lane continues on a new goroutine before it runs
//     callbacks, because they may block.
//   - A producer refuses a reply whose correlation ID lacks its random prefix. The broker then
//     tries the next session, because producers of different groups can share a client ID.
//   - A cancelled send or a refused message does not count against the broker. The attempt's
//     own timeout does.
//
// Black-box tests: test/producer_*_test.go.
package produce
