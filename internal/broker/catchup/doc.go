// Package catchup is a broker's part in the list of broker groups: it defers changes for stopped
// groups, applies those that its own has missed, and copies settings for a new one. It changes the
// broker only through its request handlers. See docs/internals/broker-groups.md.
//
//	state.go                        the states, and when requests and retention wait
//	service.go, retention.go        the waits themselves
//	list.go, peers.go               the broker's copy of the list, and calls to other brokers
//	defer.go                        storing a change for stopped brokers
//	apply.go                        applying the changes that this broker has missed
//	apply_late.go, recent_file.go   ordering them with newer changes
//	join*.go                        copying settings for a new broker group or topic
//
// Black-box tests: test/stopped_groups*_test.go, test/growth*_test.go.
package catchup
