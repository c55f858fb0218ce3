// Package assign allocates queues to the members of a group at the broker, and holds the
// handlers of the request modes, which say whether the members pull or pop.
//
// Black-box tests: test/broker_assignment_test.go.
package assign
