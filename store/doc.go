// Package store is the storage engine of a broker. It appends every record to a commit log,
// and derives consume queues and a key index from the log. It provides the operations that
// replication needs, but does not replicate. Java: CommitLog, ConsumeQueue, ReputMessageService.
//
//	Append -> group commit -> commit log -> dispatch -> consume queues
//	                              |                         |
//	Get  <-- records at positions +---- positions at offsets +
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
// The log is a chain of files of about Config.FileSize, each a github.com/tidwall/wal log with
// one segment. The last file and all unsynced files are kept in memory. Older files are read
// from disk with a sparse index: sequential reads through a buffer, and random reads through a
// cache of 64-record blocks, limited by Config.CacheBytes. Each log entry has a checksum of its
// record and position. It also has the synced position at the time of its write, from which
// recovery decides what it may truncate.
//
// A consume queue has a 20-byte entry ([Unit]) per record: position, size and tag hash. Full
// blocks of 204 entries go to extent files that all queues share, and the rest stays in memory.
// After a crash, the store replays the log from the last checkpoint to restore missing entries.
// Store times never decrease within a queue, so [Store.OffsetByTime] is a binary search.
//
// The key index maps the hash of a topic and key to positions. Entries collect in memory. Every
// 65,536 are sorted by hash and written as a run, which a query searches with one read. The
// query compares each candidate with its record, so hash collisions cause no false results.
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
package store
