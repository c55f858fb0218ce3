// Package litetopics serves the subscriptions to lite topics and the queries about them, and
// expires idle ones. The store keeps them as light queues, package pop delivers them, and package
// retain decides what may be deleted. Java: the broker's lite package.
//
// Lock order: the service's turn or the metadata's deletions, then POP's locks.
//
// Black-box tests: test/consumer_lite_test.go, test/lite_*_test.go.
package litetopics
