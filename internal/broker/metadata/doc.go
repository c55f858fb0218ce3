// Package metadata manages the broker state that is not in the log: topics,
// consumer group settings, consumer offsets and the progress of delayed messages.
//
// With failover, a master writes deliberate changes to its log; see Change. Ordinary commits
// are not logged: they come with every pull, and losing one only repeats messages. Without
// failover no slave is elected, so nothing is logged. A restart with failover dispatches a
// topic deletion again, so each replica records which deletions it has applied.
//
// Slaves also copy the whole state from their master. Offsets and delay progress may lag a
// slave's log but must never lead it, or a message that the slave lacks would count as
// consumed or delivered. So a master reads them first and then the position that they depend
// on, and a slave imports them once it has dispatched that position.
//
// An offset is meaningful only with its epoch; see storage.EpochEnd. A broker lowers its own
// table before any epoch begins. It clamps to the written log, not the dispatched log: after
// a crash with failover, consumed records are unconfirmed until the next election. Readers
// that name no epoch are corrected (losttail.go) only after evidence of a loss: a changed boot
// ID, offsets beyond the log, or an unclean election.
//
// Lock order: a table restore, then logging or applying a change, then the tables.
package metadata
