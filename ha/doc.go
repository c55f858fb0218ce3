// Package ha replicates a log from a master to its slaves, and elects a new master when the
// old one fails. It treats records as opaque bytes, reaches the log through [MasterLog] and
// [SlaveLog], and runs over any net.Conn. Programs that start brokers with package pocketmq
// do not need to import it.
//
// # Terms
//
//   - A group is a broker group: the replicas of one log. One is the master and the others
//     are slaves.
//   - A position numbers the records of a log from 1, without gaps. The end of a log is its
//     last position, or 0 if it never had a record.
//   - An epoch is the term of one master. Each election starts a higher epoch, and each
//     record belongs to the epoch in which it was written.
//   - The in-sync set holds the replicas that have every acknowledged append. The
//     controller stores it with a version, called SetEpoch in the API.
//   - A record is confirmed once every replica in the in-sync set has it.
//   - A replica promises an epoch by durably committing to reject all lower ones.
//   - An incarnation is one run of a process. Some exported names call it a life.
//   - A replica is unclean if it may have lost acknowledged records. An unclean election
//     lets an operator choose a master that may lack such records.
//
// In exported names, "answer" is the master's response to a client, and "ask" is its
// request to the controller to change the in-sync set.
//
// # Structure
//
// State machines make the decisions. They have no clocks, goroutines or I/O, so a simulator
// can test them. A thin driver runs each one:
//
//	state machine  driver            job
//	InSync         Slaves            tracks acknowledgements and the in-sync set
//	Replica        Participant       keeps a replica's role, promises and lease
//	Controller     ControllerServer  elects masters and stores the in-sync set
//
// # Reading order
//
// Replication works without elections. Start with the package's example, and then read:
//
//  1. replication_log.go: what the package needs from a log.
//  2. replication_master.go: [Slaves] accepts connections, and appends wait in it.
//  3. replication_sender.go: the master's side of one connection.
//  4. replication_receiver.go: [Receiver], the slave's side.
//  5. epochs.go: [Diverge] finds where two logs differ.
//  6. replication_insync.go: [InSync] decides when an append can be acknowledged.
//
// For elections, read election_messages.go, then the state machines in election_controller.go and
// election_replica.go, then their drivers in election_controller_server.go and election_participant.go.
//
// # Replication
//
// The master runs [Slaves.Serve] and each slave runs [Receiver.Run]:
//
//  1. The slave connects and the two exchange their epoch histories. Each side compares
//     them to find where the logs diverge (see [Diverge]). Positions alone cannot show
//     that.
//  2. The slave truncates its log at that point. If its log ends before the master's oldest
//     record, it discards the log and starts again. If the master lacks confirmed records,
//     the slave keeps its log and reports [ErrConfirmedMissing].
//  3. The master reports each append with [Slaves.Written], which sends the new records in
//     batches.
//  4. The slave acknowledges records once they are as durable as configured. It never
//     acknowledges under an epoch lower than one that it has promised.
//  5. [Slaves.Wait] returns once enough replicas have acknowledged the append.
//
// Nothing polls. Either side closes a connection whose peer is unresponsive, and the slave
// redials. A side that closes for a protocol reason sends that reason, so both report the
// same sentinel error.
//
// # Failover safety
//
// With [AckAll], every later master has every acknowledged append, unless an operator
// forces an unclean election. Only one master serves at a time. The argument is in
// docs/internals/failover-safety.md, and comments here cite its rules by number:
//
//  1. The replicas that a master waits for always include the stored in-sync set.
//  2. Every replica in that set therefore has every acknowledged append, and can be
//     elected.
//  3. The old master cannot acknowledge an append after an election.
//  4. Acknowledgements stay valid across restarts, or the replica becomes unclean.
//  5. Leases do not overlap.
//  6. Diverged logs are truncated where their epoch histories differ.
//  7. The first election is safe.
//  8. Lost controller state is detected.
//
// # Differences from RocketMQ
//
// Frames hold whole records and have checksums. A slave is identified by its id, so two
// connections from it count as one replica. A slave whose log does not match the master's
// is truncated, or refused with an error that describes both logs. Java: DefaultHAService,
// AutoSwitchHAService.
package ha
