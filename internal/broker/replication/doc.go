// Package replication makes a broker a member of its broker group. It owns the
// role, the epoch and the lease, and the one Append that waits for replicas.
// Package ha decides; this package applies the decisions to the store, the
// metadata and the routes.
//
// Without failover, broker 0 is the master and the others are slaves. With
// failover the controller assigns roles, and one goroutine makes each transition:
//
//	any    -> fenced   the broker promised a new epoch, or lost its role
//	fenced -> slave    the controller named a master
//	fenced -> master   the broker was elected and the controller stored the result
//
// docs/internals/failover-safety.md explains why this is safe.
//
// A master that restores its log from a slave compares one record. If its last record equals
// the slave's in position, store time and unique key, its log is a prefix of the slave's.
//
// Black-box tests: test/replication/*_test.go.
package replication
