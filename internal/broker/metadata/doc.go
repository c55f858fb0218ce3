// Package metadata manages a broker's topics, consumer groups, subscriptions, consumer offsets and
// the progress of delayed messages. docs/internals/metadata.md has the design.
//
//	changes.go, machine.go   a deliberate change is a log record
//	snapshot.go, sync.go     the tables travel as one snapshot
//	offsets.go               a master merges the commits at its slaves
//	role.go                  the roles and their transitions
//
// An offset is meaningful only with its epoch; see storage.EpochEnd. A broker lowers its own
// table before any epoch begins. It clamps to the written log, not the dispatched log: after
// a crash with failover, consumed records are unconfirmed until the next election. Readers
// that name no epoch are corrected (losttail.go) only after evidence of a loss: a changed boot
// ID, offsets beyond the log, or an unclean election.
//
// Lock order: a table restore, a deletion, logging, then the tables.
//
// Black-box tests: test/metadata_*_test.go.
package metadata
