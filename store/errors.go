package store

import (
	"errors"

	"github.com/pocketmq/pocketmq/internal/disk/vfs"
	"github.com/pocketmq/pocketmq/store/internal/commitlog"
)

// Errors of [Open]. The returned error names the directory and the fix.
var (
	// ErrInUse reports that another open store, in any process, has locked the directory. Where locks
	// do not exclude, it is the cause of [ErrFenced] at the store that was opened first.
	ErrInUse = vfs.ErrInUse
	// ErrForeign reports that the directory belongs to another broker.
	ErrForeign = errors.New("directory belongs to another broker")
	// ErrNewerFormat reports that a newer build wrote the directory.
	ErrNewerFormat = commitlog.ErrNewerFormat
	// ErrNotAStore reports that the directory holds something other than a store.
	ErrNotAStore = errors.New("not a store directory")
)

// Errors of an open store.
var (
	// ErrFenced reports that the store refuses writes after a failed write or fsync, until it
	// is repaired; see [Store.Repair]. The returned error wraps the cause and names the fix.
	// Reads continue. The outcome of an append that returns it is unknown, unless the store was
	// already fenced when the append began.
	ErrFenced = errors.New("store fenced after an I/O error")
	// ErrReadOnly reports that Open found synced data of the log unreadable. Records before the
	// corruption are readable, and appends fail. The error names the file and position.
	// [Inspect] gives details, and [PlanSalvage] plans a repair.
	ErrReadOnly = errors.New("store is read-only")
	// ErrFlushTimeout reports that a record is stored, but its fsync did not finish within
	// Config.FlushTimeout.
	ErrFlushTimeout = errors.New("flush timed out")
	// ErrBehind reports an append that was refused because fsync is too slow or hangs. Appends
	// resume when it catches up.
	ErrBehind = errors.New("too much unsynced data")
	// ErrDiskFull reports too little free disk space or, with ErrFenced, a write that failed
	// for lack of space. Appends resume automatically when space is free.
	ErrDiskFull = errors.New("disk full")
	// ErrNoEpoch reports an append that was refused until an epoch begins; see [Store.AwaitEpoch].
	ErrNoEpoch = errors.New("no epoch has begun yet")
	// ErrDamaged reports corruption: stored bytes fail their checksum or are inconsistent.
	ErrDamaged = vfs.ErrCorrupt
	// ErrClosed reports that the store was closed before or during the call.
	ErrClosed = vfs.ErrClosed
	// ErrNoRecord reports that the requested record is not yet written or has been deleted.
	ErrNoRecord = commitlog.ErrNoRecord
	// ErrHookRunning reports that the store is closed, but a call of Config.FreeBytes has not returned.
	// Only that goroutine remains. Close returns this error until the call returns, and then nil.
	ErrHookRunning = errors.New("a call of FreeBytes has not returned")
	// ErrBadBatch reports a batch that is empty or has records of more than one queue.
	ErrBadBatch = errors.New("invalid batch")
)
