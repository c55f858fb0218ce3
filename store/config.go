package store

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"time"

	"github.com/pocketmq/pocketmq/internal/disk/storeapi"
	"github.com/pocketmq/pocketmq/store/internal/keyindex"
)

// Defaults and limits of [Config].
const (
	DefaultFileSize           = 4 << 20
	DefaultFlushInterval      = 500 * time.Millisecond
	DefaultFlushTimeout       = 5 * time.Second
	DefaultCheckpointInterval = 5 * time.Second
	DefaultRetention          = 72 * time.Hour
	DefaultMinFreeBytes       = 256 << 20
	DefaultCacheBytes         = 32 << 20
	MinFileSize               = 4 << 10
	MinCacheBytes             = 1 << 20
	MaxCacheBytes             = 1 << 40
)

// Config configures a store. [Open] copies it. All its function fields may be nil.
type Config struct {
	// Dir is the data directory. Open resolves a relative path and creates a missing directory.
	// An existing one must be empty or belong to a store with the same identity. The store
	// ignores the subdirectory "config", which belongs to the broker.
	Dir string
	// Cluster, Broker and ID identify the owner. Open writes them to a new directory, and
	// compares them with those of an existing one.
	Cluster, Broker string
	ID              int64

	// FileSize is the size in bytes after which the store starts a new commit-log file. 0 means
	// 4 MiB, which a file system below 256 MiB reduces to a 64th of its size. The minimum is 4 KiB.
	// RocketMQ: mapedFileSizeCommitLog.
	FileSize int64
	// SyncFlush acknowledges an append after its fsync instead of after its write. RocketMQ:
	// flushDiskType=SYNC_FLUSH.
	SyncFlush bool
	// ReadSynced, with SyncFlush, makes a record readable only after its fsync, so a power
	// failure loses nothing that was read. An append with NoWait starts that fsync at once.
	ReadSynced bool
	// FlushInterval is how long written data may stay unsynced. 0 means
	// 500 ms. RocketMQ: flushIntervalCommitLog.
	FlushInterval time.Duration
	// FlushTimeout limits how long an append waits for an fsync. 0 means 5 s. RocketMQ:
	// syncFlushTimeout.
	FlushTimeout time.Duration
	// CheckpointInterval is the time between checkpoints while records arrive. It limits the
	// replay after a crash. 0 means 5 s.
	CheckpointInterval time.Duration
	// Retention is the age at which records expire. The store deletes a commit-log file within
	// CleanInterval after all its records have expired. 0 means 72 h, and a negative value
	// means never. RocketMQ: fileReservedTime.
	Retention time.Duration
	// RetentionBytes limits the size of the commit log. Above it, the store deletes the oldest
	// files regardless of age, except the current one. 0 or less means no limit.
	RetentionBytes int64
	// MinFreeBytes is the free disk space below which appends fail with [ErrDiskFull]. Reads continue.
	// Below four times this value, the store deletes as many of the oldest commit-log files as
	// necessary, even unexpired and unread ones, but never the last. It deletes none if deleting all
	// would not suffice, and stops if deleting frees nothing. Kept records may need more free space,
	// and the appends that finish them less; see [Purpose]. A negative value or Throwaway disables both checks.
	//
	// 0 means 256 MiB. Unless FreeBytes is set, that is at most a sixth of the file system, and files
	// are deleted only below a third.
	MinFreeBytes int64
	// MaxBytes limits the size of Dir, as if it were a file system of that size with the default
	// MinFreeBytes. It is at least 16 times FileSize. 0 or less means no limit. A directory that is
	// opened above it refuses only [ForMessage].
	MaxBytes int64
	// ReplicateInReserve lets [Store.Replicate] and [Store.BeginEpoch] continue until a quarter of
	// MinFreeBytes is left. With Rules that hold records, space is freed only by further records.
	// Batches that add no message to a queue are replicated while they fit; see [Store.WithReserve].
	// It also declares that Rules may hold any new record, so each is admitted at the cost of keeping it.
	ReplicateInReserve bool
	// FreeBytes returns the bytes available to an unprivileged user on the disk of dir. Nil
	// queries the operating system. It runs on its own goroutine, one call at a time. While it
	// fails, panics or hangs, the store neither refuses appends nor deletes files for lack of
	// space. Open waits 1 s for the first call. Close, Kill, PowerOff and Discard wait 10 s for
	// the last call, and then return [ErrHookRunning].
	FreeBytes func(dir string) (int64, error)
	// Disk, if not nil, injects disk faults for tests.
	Disk *Disk
	// CleanInterval is the period of background maintenance, such as deleting expired files. 0
	// means 10 s. RocketMQ: cleanResourceInterval.
	CleanInterval time.Duration
	// CacheBytes limits the cache for random reads of older files, which is allocated on first
	// use. 0 means 32 MiB, and -1 disables the cache. The range is 1 MiB to 1 TiB.
	CacheBytes int64
	// DelayLevels are the delays of message.ScheduleTopic. The Unit.TagsCode of a record in its
	// queue n is the due time: the store time plus the delay of level n + 1, in Unix
	// milliseconds. The value is computed at dispatch, so a rebuilt consume queue uses the
	// levels of the rebuild. RocketMQ: messageDelayLevel.
	DelayLevels []time.Duration
	// Begin, if not nil, starts a new log at the [Store.Beginning] of another store. Open fails
	// if the directory already has a log.
	Begin *Beginning
	// Confirming hides records from the queues, the key index and all reads except
	// [Store.ReadLog] until [Store.SetConfirmed] confirms them. It is for a broker whose log
	// may be truncated after a failover.
	Confirming bool
	// Throwaway makes the store ephemeral: it never calls fsync, even for directories or on
	// Close. The data survives a process crash but not a machine crash. SyncFlush and Sync then
	// wait only for the write.
	Throwaway bool

	// Logger receives truncations by recovery, fencing and background errors. Nil discards them.
	Logger *slog.Logger

	// Arrived is called in log order after a record becomes readable through Get. It runs on
	// the goroutine that appends or syncs, and delays all appends. It must be fast, and must
	// not block or call Append, Close, Kill, PowerOff or Discard.
	Arrived func(topic string, queueID int, offset int64, tagsCode int64)
	// MergeArrivals lets Arrived omit a record if the next one of its batch has the same tags code.
	MergeArrivals bool
	// Written is called like Arrived after each write, with the last written position. It must
	// not block.
	Written func(position int64)
	// Dropped is called in log order after a topic deletion takes effect through [Store.Replicate],
	// [Store.SetConfirmed] or an fsync with ReadSynced, before that operation returns. It is not called
	// for deletions that Open replays. The rules of Arrived apply, but it may block for file I/O.
	Dropped func(topic string, position int64)
	// StateChanged is called like Arrived for each [StateChange], just before its record
	// becomes readable. Use [Store.ReplayState] for those dispatched by Open.
	StateChanged func(StateChange)
	// KeepFrom is called before old records are deleted for any reason, and returns the first
	// position to keep. It runs on a goroutine of the store, without locks.
	KeepFrom func(wanted Deletion) int64
	// CompactionDue is called like KeepFrom while records of compacted queues block a deletion.
	// [Store.Compact] releases them. It must not block.
	CompactionDue func(wanted Deletion)
	// Rules is called like KeepFrom, and by [Store.Carry] and [Store.Compact]. It returns the
	// queues whose records have a [Rule]. Retention follows those returned after KeepFrom.
	Rules func() map[QueueID]Rule
	// SaveRules is called like Rules near a limit, before the store gives away the room of the records that they
	// no longer keep. It makes durable whatever released those, because a crash would keep them again.
	SaveRules func()
	// Released is called like Rules. It returns a position before which they keep nothing, because this
	// replica's master has deleted those records, and the copies of the kept ones are durable here.
	Released func() int64
	// HasRetentions reports whether any Rule may have a Retention, and is called like Rules. While none
	// has, a periodic check that finds nothing to delete does not call Rules. nil means that one may.
	HasRetentions func() bool
	// Pins, together with MovePins, names what KeepFrom keeps and the owner can write again. It is
	// called like Rules. It yields the position of a message record with 0, or with -1 if MovePins
	// will drop it. Or it yields a position with the bytes of other state, which the owner writes
	// again by itself after a call of KeepFrom.
	Pins func() iter.Seq2[int64, int64]
	// MovePins is called by [Store.Carry]. It appends the message records of Pins up to a position
	// again, with the Purpose [ForCleaning], so that KeepFrom passes them.
	MovePins func(ctx context.Context, upTo int64) error
	// CarryDue is called like KeepFrom when [Store.Carry] may have work. It must not block.
	CarryDue func()
	// Removed is called like Rules with the offsets that retention is about to remove from queues,
	// so that a crash cannot leave a removal unreported. If the removal fails, the start of a queue
	// is reported again only after the next Open. It omits compacted queues.
	Removed func(DeletionReason, map[QueueID]Range)
	// RemovedRanges is Removed with all ranges of a queue in one call, in order. A queue with gaps has many.
	// It returns false if the rules keep one of these records by now. The store then removes nothing, does not
	// call Removed, and reads the rules again for its next attempt.
	RemovedRanges func(DeletionReason, map[QueueID][]Range) (allowed bool)
	// BeginRemoval, if set, precedes each deletion of files and each Store.Carry, which call end afterwards. If it
	// refuses, they remove nothing. Call Store.DeleteExpired once it allows them again. It must not block.
	BeginRemoval func() (end func(), allowed bool)
	// Synced is called after each fsync of the log with the last synced position, on the
	// goroutine that syncs. It must not block. An ephemeral store never calls it.
	Synced func(position int64)
	// Full is called when MinFreeBytes begins to block appends, and with nil when they resume.
	// It runs in Open or on a goroutine of the store, without locks. Full and the functions
	// below must not call Close, Kill, PowerOff or Discard, which wait for them.
	Full func(*DiskFullError)
	// Deleted is called like Full after old records have been deleted.
	Deleted func(Deletion)
	// Damaged is called once for each location where a read finds corruption, on the reader's
	// goroutine. The error matches [ErrDamaged].
	Damaged func(error)
	// Fenced is called once when a failed write or fsync fences the store; see [ErrFenced]. It
	// runs on a goroutine of the store, without locks.
	Fenced func(err error)
	// Repaired is called like Fenced after a repair, automatic or by [Store.Repair]. Each call
	// follows a call of Fenced. cut is the number of records whose appends failed. None of them
	// was acknowledged, and their positions are reused.
	Repaired func(cut int)

	// Claim, if not nil, means that the caller holds the lock of Dir, so the store takes none. The store calls
	// it once it has accepted the directory, and then concurrently around its writes. An error fences the store.
	Claim func() error

	// Internal connects the store to PocketMQ's broker. Other programs leave it zero: its fields may change in any release.
	Internal storeapi.Config

	// If not 0, tableEntries and indexBlocks replace the key index's constants, so that tests need fewer keys.
	tableEntries, indexBlocks int
	rollBlocks                uint32 // likewise

	// Set by withDefaults and fitDisk.
	scalesToDisk bool  // MinFreeBytes and FreeBytes are the defaults
	hasFreeBytes bool  // FreeBytes is not the default
	trimBelow    int64 // free bytes of the disk below which old files are deleted
	capacity     int64 // the bytes that Dir can take; 0 = unknown
}

func (c Config) withDefaults() Config {
	c.MaxBytes = max(c.MaxBytes, 0)
	c.FileSize = cmp.Or(c.FileSize, DefaultFileSize)
	c.scalesToDisk = c.MinFreeBytes == 0 && c.FreeBytes == nil && !c.Throwaway
	c.FlushInterval = cmp.Or(c.FlushInterval, DefaultFlushInterval)
	c.FlushTimeout = cmp.Or(c.FlushTimeout, DefaultFlushTimeout)
	c.CheckpointInterval = cmp.Or(c.CheckpointInterval, DefaultCheckpointInterval)
	c.Retention = cmp.Or(c.Retention, DefaultRetention)
	c.MinFreeBytes = cmp.Or(c.MinFreeBytes, DefaultMinFreeBytes)
	if c.Throwaway {
		c.MinFreeBytes = -1
	}
	if c.hasFreeBytes = c.FreeBytes != nil; !c.hasFreeBytes {
		c.FreeBytes = freeBytes
	}
	c.CleanInterval = cmp.Or(c.CleanInterval, DefaultCleanInterval)
	c.tableEntries = cmp.Or(c.tableEntries, keyindex.DefaultTableEntries)
	c.indexBlocks = cmp.Or(c.indexBlocks, keyindex.DefaultFileBlocks)
	c.CacheBytes = cmp.Or(c.CacheBytes, DefaultCacheBytes)
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	return c
}

// dispatchesAfterSync reports whether the flusher dispatches. With Confirming, the owner
// confirms synced records only.
func (c *Config) dispatchesAfterSync() bool {
	return c.SyncFlush && c.ReadSynced && !c.Throwaway && !c.Confirming
}

// defersDispatch reports whether a written record waits before it becomes readable.
func (c *Config) defersDispatch() bool { return c.Confirming || c.dispatchesAfterSync() }

// validate lists every violation. It expects the defaults to be filled in.
func (c Config) validate() error {
	var errs []error
	bad := func(format string, args ...any) { errs = append(errs, fmt.Errorf("store: "+format, args...)) }
	if c.Dir == "" {
		bad("Config.Dir is empty: name a data directory")
	}
	if c.Broker == "" {
		bad("Config.Broker is empty: name the broker that owns the directory")
	}
	if c.ID < 0 {
		bad("Config.ID is %d: must be 0 or more", c.ID)
	}
	if c.FileSize < MinFileSize {
		bad("Config.FileSize is %d: must be at least %d bytes, or 0 for the default", c.FileSize, MinFileSize)
	}
	if c.MaxBytes > 0 && c.MaxBytes/16 < c.FileSize {
		bad("Config.MaxBytes is %d: must be at least 16 times FileSize, or 0 for no limit", c.MaxBytes)
	}
	if (c.Pins == nil) != (c.MovePins == nil) {
		bad("only one of Config.Pins and Config.MovePins is set: set both or neither")
	}
	if c.CacheBytes != -1 && c.CacheBytes < MinCacheBytes {
		bad("Config.CacheBytes is %d: must be at least %d bytes, -1 for no cache, or 0 for the default", c.CacheBytes, MinCacheBytes)
	}
	if c.CacheBytes > MaxCacheBytes {
		bad("Config.CacheBytes is %d: must be at most %d bytes", c.CacheBytes, int64(MaxCacheBytes))
	}
	for _, d := range []struct {
		name  string
		value time.Duration
	}{
		{"FlushInterval", c.FlushInterval}, {"FlushTimeout", c.FlushTimeout},
		{"CheckpointInterval", c.CheckpointInterval}, {"CleanInterval", c.CleanInterval},
	} {
		if d.value < 0 {
			bad("Config.%s is %v: must not be negative; 0 is the default", d.name, d.value)
		}
	}
	return errors.Join(errs...)
}
