// Package clients serves the members of consumer and producer groups: heartbeats,
// membership, queue locks, offset commits, and requests relayed to consumers.
//
// Black-box tests: test/broker_requests_test.go, test/broker_lock_test.go, test/wire_group_test.go, test/wire_offset_test.go.
package clients
