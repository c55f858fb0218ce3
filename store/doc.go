// Package store is the storage engine of a broker. It appends every record to a commit log,
// and derives consume queues and a key index from the log. It provides the operations that
// replication needs, but does not replicate. Java: CommitLog, ConsumeQueue, ReputMessageService.
//
//	Append -> group commit -> commit log -> dispatch -> consume queues
//	                              |                         |
//	Get  <-- records at positions +---- positions at offsets +
//
// Applications do not need this package, except to match [ErrDamaged] or to verify and salvage a
// directory from Go.
//
// The exported names are permanent, so the package gains none for the broker alone. A new hook or
// method for the broker belongs in the type of Config.Internal. The script .ci/apidiff fails
// for any new exported name that it does not list.
//
// # Model
//
// A record is a message in RocketMQ's stored format (package message). Its position counts the
// records of the log from 1. Its queue offset counts those of its topic and queue ID from 0. An
// append assigns both, without gaps. A record is written when the kernel has it, synced when an
// fsync has covered it, and dispatched when it is in its consume queue and the key index.
//
// Differs: RocketMQ's physical offset counts bytes, not records. A position is reused after a
// crash has truncated the log. The appender dispatches, so a record is readable as soon as its
// append returns.
//
// The log is a chain of files of about Config.FileSize. The last file and all unsynced files are
// kept in memory. Random reads of older files use a cache, limited by Config.CacheBytes. Each log
// entry has a checksum of its record and position. It also has the synced position at the time of
// its write, from which recovery decides what it may truncate.
//
// A consume queue has a 20-byte entry ([Unit]) per record: position, size and tag hash. Store times
// never decrease within a queue, so [Store.OffsetByTime] is a binary search. The key index maps the
// hash of a topic and key to positions. A query compares each candidate with its record, so hash
// collisions cause no false results.
//
// Retention deletes the oldest files, with their queue and index entries, by Config.Retention
// and Config.RetentionBytes. It does not change positions or offsets.
//
// # Data directory
//
//	FORMAT              version and identity
//	LOCK                held while a store is open
//	commitlog/N/        the log file whose first position is N
//	commitlog/next.tmp/ the next log file, prepared in advance
//	commitlog/first     the start of the log, once files have been deleted
//	commitlog/synced    the synced position
//	consumequeue/N      extent files of 64 MiB
//	index/N             key-index files of 64 MiB
//	checkpoint          queues and key index up to a position
//	salvage-TIME/       the originals of files that a salvage changed; never read
//	config/, state/     the broker's files, which the store ignores
//
// # Failures
//
// After a failed write or fsync, memory may not match the disk, so the store is fenced: appends
// fail with [ErrFenced] and reads continue. [Store.Repair] or reopening repairs it. After a full
// disk, the store repairs itself once space is free. Below Config.MinFreeBytes, appends fail
// with [ErrDiskFull] before the disk is full.
//
// A crash may leave a torn write in the unsynced end of the log. The next [Open] truncates it;
// see [Store.Cut]. Open never truncates synced data. If that is corrupt ("damaged" in this API),
// the store opens read-only and [Store.Err] names the file and position. [PlanSalvage] plans
// the repair. [Store.Kill] and [Store.PowerOff] simulate a crash and a power failure.
//
// # Reading order
//
// Start with the package's example. These files are the core, and the next section traces an
// append, a read and a recovery through them:
//
//  1. store.go: [Store], its parts, and [Open].
//  2. append.go, append_group_commit.go: [Store.Append] and group commit.
//  3. internal/commitlog/log.go and write.go: the files of the log.
//  4. dispatch.go, internal/consumequeue/queue.go: a record enters its consume queue.
//  5. read.go: [Store.Get].
//  6. flush.go: a record becomes durable.
//  7. checkpoint.go, recovery.go: the start after a crash.
//  8. retention.go: old files are deleted.
//
// # Implementation
//
// A Store consists of parts that own their state and locks. Each uses only the parts above it in
// this list, and reaches one below it through a hook that is set in store.go.
//
//	internal/consumequeue             queues and their extent files
//	internal/keyindex                 the key index
//	internal/space                    the rule that admits appends and plans the cleaning
//	internal/commitlog                log files, their cache and their verification
//	signals, health   health.go       wake-ups; why writes fail, and what reads found corrupt
//	formatFile        format.go       the directory's format version
//	dispatcher        dispatch*.go    adds records to the queues and the key index
//	reader            read*.go        reads by offset, position, time and key
//	checkpointer      checkpoint*.go  the checkpoint and commitlog/synced
//	surveyor, ledger  space_*.go      counts the live records and the costs of appends for that rule
//	diskGuard         disk_*.go       free space and the reserve
//	flusher           flush*.go       the goroutine that syncs; backpressure
//	appender          append*.go      assigns positions and offsets; group commit
//	pauses, retention retention*.go   the age of records; the gate for every removal; deletion
//	compactor         compact*.go     copies records to the end of the log
//	recovery          recovery*.go    the work of Open
//	janitor           janitor.go      the goroutine for work that no caller waits for
//
// Repair, light queues, replication (replica*.go), snapshots, checks, inspection and salvage use
// several parts, and have files of their own. The files record*.go define the kinds of log entries.
//
// An append: [Batch.Add] encodes the records. Under its lock, the appender assigns their position
// and offsets and adds the batch to a group. The group's leader writes all its batches to the log,
// and the dispatcher adds them to the key index and the queue. The leader then wakes the flusher.
// With Config.SyncFlush the caller waits for its fsync. Later the janitor has a checkpoint written.
// Start at appender.appendBatch.
//
// A read: [Store.Get] finds the queue in the table. The reader takes a view of the queue, and
// selects entries by tag hash and size. The log returns the records at their positions, from memory
// or verified from disk. The reader reports corruption to health. It takes no lock of the appender.
// Start at reader.getDense.
//
// A recovery: the log lists its files and verifies those that are not known to be durable. Recovery
// loads the queues and the key index from the checkpoint, and replays the later records through the
// dispatcher. If it finds corruption, health becomes read-only. Otherwise the log truncates a torn
// write and syncs the rest. The appender resumes the offsets, and the flusher and the janitor start.
// Start at recovery.run.
//
// Lock order: dispatcher.mu; appender.mu or retention.mu; Table.mu; Queue.Mu; Extents.Mu. The lock of
// vfs.Handles follows these and File.indexMu. That of vfs.Reserve may follow appender.mu,
// ledger.mu or retention.mu. ledger.mu follows appender.mu, and that of vfs.Tracker is always last, also after Log.prepare. flusher.mu,
// backpressure.mu, damages.mu, Cache.mu and the key index's lock are taken with none of the others,
// except dispatcher.mu. No code waits for a channel or a timer under a lock. Callbacks of Config run
// under dispatcher.mu only.
//
// # What limits its speed
//
//   - Concurrent appenders encode and queue their records between group writes, not during them.
//   - A synchronous flush is bound by goroutine wake-ups after each fsync, not by CPU time.
//   - A random queue read loads and verifies a whole 4096-byte block.
//   - A scan allocates the records that it returns, which costs more than reading them.
//   - A small cache costs a little when reads rarely repeat.
//   - Tail latency on two cores is mostly waiting for a core. Readers of old files yield before
//     each chunk to reduce it.
//   - The time of a key query grows with the number of index runs in its time range. The time to
//     open a store grows with the number of log files.
package store
