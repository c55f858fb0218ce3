// Package controller supervises the broker groups of a Cluster.
//
// A [Controller] runs the ha controller of one broker group with failover. It stores the
// state in a file, and can be killed, paused and restarted.
//
// A [Group] observes the running members of any broker group, and its Controller if there is
// one. It decides when the group has started and when it is in sync, and it carries out
// election requests.
//
// Black-box tests: test/replication/failover_*_test.go.
package controller
