// Package pop serves POP consumption: the broker tracks each delivered message, so any
// number of consumers share a queue. See docs/internals/pop.md.
//
// Differs: RocketMQ copies an unacknowledged message to a retry topic a few seconds after
// its invisible time, and never gives up on it. Here it is delivered again from its own
// queue, on time, and becomes a dead letter after its last retry.
//
// Black-box tests: test/pop*_test.go.
package pop
