// Package pull serves reads from consume queues, including long polls.
//
// An SQL filter runs on the pull's goroutine, so a send never waits for one. Every message wakes
// such a long poll, which examines it and, without a match, waits again.
//
// Black-box tests: test/broker_requests_test.go, test/broker_pull_size_test.go.
package pull
