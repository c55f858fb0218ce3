// Package fault selects the queue for a producer's next send. It picks queues round-robin,
// and avoids brokers that recently failed or were slow. RocketMQ calls this latency fault
// tolerance.
//
//	table := fault.NewTracker(fault.V5())  // one per producer
//	next := fault.NewCounter(rand.Int32()) // one per producer and topic
//	q, ok := table.Select(queues, lastBroker, next, now)
//	table.Report(q.BrokerName, latency, failed, reachable, now)
//
// Applications need this package only for the presets of pocketmq.ProducerConfig.Fault. It injects
// no faults.
//
// A [Tracker] records the state of each broker. Its [Config] determines when a broker is
// isolated, and for how long. [V5], [V4] and [Breaker] are presets. A pocketmq.Producer has
// a Tracker built in; see ProducerConfig.Fault.
//
// The package uses no clock, network or goroutines.
//
// # Reading order
//
//  1. counter.go: plain round-robin, which is all that runs while the Tracker is off.
//  2. config.go: the isolation time for each latency, and the presets.
//  3. tracker.go: [Tracker.Observe] records an attempt and isolates the broker.
//  4. select.go: [Tracker.Select] skips the isolated brokers.
//  5. isolations.go: explains the isolations, for a status report.
package fault
