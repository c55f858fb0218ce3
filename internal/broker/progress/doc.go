// Package progress decides which queues count for a consumer group, and what their lag is.
// Every view of lag uses it. docs/reference/metrics.md states the definition.
//
// A broker cannot decide alone: a consumer sends heartbeats only to the brokers that have
// its topics at the time. Each master therefore saves the last subscription that it has
// seen with the group's settings, and reads those of the other broker groups through a
// Source. The brokers of one Cluster read each other directly. For other brokers they use Remotes.
//
// What a group keeps is a separate matter, because it must outlast a change of its members. Each
// subscription has a record in the group's settings. Every master copies the records of the
// others, and groups.MergeRecord decides between them. docs/reference/retention.md states the rules.
//
// Differs: RocketMQ counts the topics with a committed offset, at each broker separately.
//
// Black-box tests: test/progress*_test.go, test/keeping*_test.go.
package progress
