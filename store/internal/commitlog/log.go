package commitlog

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/tidwall/wal"

	"github.com/pocketmq/pocketmq/internal/disk/vfs"
	"github.com/pocketmq/pocketmq/internal/rocketmq/remark"
	"github.com/pocketmq/pocketmq/store/internal/consumequeue"
)

var (
	// ErrCorrupt reports corruption of the log itself.
	ErrCorrupt     = fmt.Errorf("%w%s", vfs.ErrCorrupt, remark.InLog)
	ErrNoRecord    = errors.New("no such record")         // see store.ErrNoRecord
	ErrNewerFormat = errors.New("newer directory format") // see store.ErrNewerFormat
)

// Log is the chain of log files. One goroutine writes at a time: the leader of a group commit. The store's flusher
// syncs, and closes the WALs of full files. Any number of goroutines read.
//
// Invariants: synced <= written. Positions have no gaps from First to written. A file is fully synced before any of
// the next counts as synced. Only the last file is written to.
type Log struct {
	PoweredOff atomic.Bool // see Store.BeginPowerOff

	Dir       string
	FileSize  int64
	Ephemeral bool
	Disk      vfs.FS
	Faults    *vfs.Faults // may be nil
	Handles   vfs.Handles
	cursors   cursors
	Cache     Cache

	// Frozen means that the log is read-only, so its last file is final too. It is set before the first read.
	Frozen bool

	// files is in log order, and never empty in a writable log. The leader appends and the janitor removes from the
	// front, both by compare-and-swap. Readers use the slice without a lock.
	files atomic.Pointer[[]*File]

	// Origin is the header of the first file, for as long as no file exists. It is set while the log opens.
	Origin Header
	// epoch is that of the next file. Set while the log opens, and by the leader.
	epoch atomic.Int64

	WasRead atomic.Bool // records were read since the last roll
	buffers sync.Pool   // of *[]byte: see recycle

	written atomic.Int64
	synced  atomic.Int64
	// durable is the synced position that new entries record. It does not advance in an ephemeral log.
	durable atomic.Int64

	// Owned by the leader.
	active  *File
	batch   wal.Batch
	pending int64 // bytes in batch
	last    int64 // position of the last entry in batch

	largeExcess int64 // bytes; see noteWrite

	// prepare guards prepared and the directory next.tmp.
	prepare  sync.Mutex
	prepared bool
}

// Closer returns the function that closes the log's files. That of an ephemeral log does not sync.
func (c *Log) Closer() func(*File) error {
	if c.Ephemeral {
		return (*File).CloseUnsynced
	}
	return (*File).close
}

// CloseFiles closes all files with the given function.
func (c *Log) CloseFiles(how func(*File) error) error {
	var errs []error
	if files := c.files.Load(); files != nil {
		for _, f := range *files {
			errs = append(errs, how(f))
			f.buffer = nil
		}
	}
	c.Cache.close()
	c.Handles.Close()
	return errors.Join(errs...)
}

// Files returns the files in log order. The slice is read-only.
func (c *Log) Files() []*File { return *c.files.Load() }

// Written returns the last written position.
func (c *Log) Written() int64 { return c.written.Load() }

// Synced returns the last synced position. In an ephemeral log it equals Written.
func (c *Log) Synced() int64 { return c.synced.Load() }

// Durable returns the last position that an fsync has covered.
func (c *Log) Durable() int64 { return c.durable.Load() }

// Epoch returns the epoch of the next file.
func (c *Log) Epoch() int64 { return c.epoch.Load() }

// Active returns the file that is being written, or nil. Only the writer may call it.
func (c *Log) Active() *File { return c.active }

// First is the first position of the log.
func (c *Log) First() int64 {
	if files := c.files.Load(); files != nil && len(*files) > 0 {
		return (*files)[0].Base
	}
	return c.Origin.Base
}

// Size is the number of bytes of all files.
func (c *Log) Size() int64 {
	files := *c.files.Load()
	if len(files) == 0 {
		return 0
	}
	last := files[len(files)-1]
	return last.Header.Bytes + last.size.Load() - files[0].Header.Bytes
}

// Churn counts the bytes that were ever written to the log and those that were ever deleted from it.
func (c *Log) Churn() int64 {
	files := *c.files.Load()
	if len(files) == 0 {
		return 0
	}
	last := files[len(files)-1]
	return last.Header.Bytes + last.size.Load() + files[0].Header.Bytes
}

// Unsynced returns the bytes from the first file that is not fully synced to the end. It is 0 in an ephemeral log.
func (c *Log) Unsynced() (bytes int64, count int) {
	files := *c.files.Load()
	from := max(0, c.Search(files, c.synced.Load()+1))
	first, last := files[from], files[len(files)-1]
	return last.Header.Bytes + last.size.Load() - first.Header.Bytes, len(files) - from
}

// Search returns the index of the file that holds or would hold a position, or -1 before the first file.
func (c *Log) Search(files []*File, pos int64) int {
	n := len(files)
	if n > 0 && pos >= files[n-1].Base {
		return n - 1
	}
	i, j := 0, n
	for i < j {
		h := int(uint(i+j) >> 1)
		if pos >= files[h].Base {
			i = h + 1
		} else {
			j = h
		}
	}
	return i - 1
}

// CorruptError is a vfs.ErrCorrupt with a known location.
type CorruptError struct {
	kind     error // that of the log, or of a consume queue
	Path     string
	Position int64
	reason   string
}

func (e *CorruptError) Error() string {
	return fmt.Sprintf("%v file %s, position %d: %s", e.kind, e.Path, e.Position, e.reason)
}

func (e *CorruptError) Unwrap() error { return e.kind }

// Corruptf returns an error for corrupt bytes of the commit log.
func Corruptf(path string, pos int64, format string, args ...any) error {
	return &CorruptError{ErrCorrupt, path, pos, fmt.Sprintf(format, args...)}
}

// mismatchf returns an error for a consume queue that contradicts a record or the bounds of the log.
func mismatchf(path string, pos int64, format string, args ...any) error {
	return fmt.Errorf("%w does not match commit log file %s, position %d: %s", consumequeue.ErrCorrupt, path, pos, fmt.Sprintf(format, args...))
}

// BytesUpTo estimates the log's byte offset at which a position ends, as if the records of a file had equal size.
func (c *Log) BytesUpTo(files []*File, position int64) int64 {
	i := c.Search(files, position)
	if i < 0 {
		return files[0].Header.Bytes
	}
	f := files[i]
	last := c.written.Load()
	if i+1 < len(files) {
		last = files[i+1].Base - 1
	}
	n := last - f.Base + 1
	if n <= 0 {
		return f.Header.Bytes
	}
	return f.Header.Bytes + f.size.Load()*min(position-f.Base+1, n)/n
}

// DropBefore removes the files before a given one from the list.
func (c *Log) DropBefore(file *File) []*File {
	for {
		old := c.files.Load()
		n := c.Search(*old, file.Base)
		kept := append([]*File(nil), (*old)[n:]...)
		if c.files.CompareAndSwap(old, &kept) {
			return (*old)[:n]
		}
	}
}
