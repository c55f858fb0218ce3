package commitlog

import (
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"sync/atomic"

	"github.com/tidwall/wal"

	"github.com/pocketmq/pocketmq/internal/disk/vfs"
)

// SegmentName is the only file in a log file's directory: the WAL's name for a segment that starts at index 1.
const SegmentName = "00000000000000000001"

// NextName is the directory of the file that is prepared for the next roll.
const NextName = "next.tmp"

// FirstName is the file in which the store records where the log begins.
const FirstName = "first"

// FileName returns the directory name of the log file with the given first position.
func FileName(base int64) string { return fmt.Sprintf("%020d", base) }

// ParseFileName is the inverse of FileName.
func ParseFileName(name string) (base int64, ok bool) {
	if len(name) != 20 {
		return 0, false
	}
	base, err := strconv.ParseInt(name, 10, 64)
	return base, err == nil && base >= 1 && FileName(base) == name
}

// WALOptions configures a wal.Log with one segment in memory, which never cycles, syncs on write or uses its segment
// cache. Its Read is then safe concurrently with other readers and the writer.
func WALOptions() *wal.Options {
	return &wal.Options{
		NoSync:           true,
		NoCopy:           true,
		AllowEmpty:       true,
		SegmentSize:      math.MaxInt,
		SegmentCacheSize: 1,
	}
}

// File is one file of the commit log: a directory with a one-segment WAL. Index 1 of the WAL is the file header, so
// the record at position p has index p - Base + 2.
type File struct {
	Base   int64 // position of the first record
	Header Header
	Dir    string
	Path   string // of the segment

	// WAL serves reads from memory. It is set for the active file, and for older ones until they are synced.
	WAL atomic.Pointer[wal.Log]
	// buffer is the memory reserved for WAL, or nil. The leader sets it, and the flusher takes it when the file is
	// full. lent means that readers may refer to it.
	buffer *[]byte
	lent   atomic.Bool
	// rw is a second handle, for truncation and for fsyncs that do not lock the WAL. It lives as long as WAL. Only
	// the flusher and Close replace it.
	rw *os.File
	// id is that of rw. It is zero if the system has no stable IDs.
	id vfs.FileID
	// size is the size of the valid entries, including the header.
	size atomic.Int64

	// Newest is the store time of the last record in milliseconds, or 0 if unknown. The leader sets it, or for a file
	// found by Open its first user.
	Newest atomic.Int64

	// offsets is the growing sparse index, owned by the leader until the file is sealed.
	offsets []int64
	// zerosEnd is where the zeros after the entries end, if it exceeds size. Owned by the leader.
	zerosEnd int64
	// Owned by the leader: the next batch must include the header; the next file was requested.
	headerDue, nextWanted bool
	// segmentEntrySynced means that the segment's entry in Dir is synced; it is set before the first write. dirEntrySynced means that
	// Dir's entry in its parent is synced too. Owned by the flusher.
	segmentEntrySynced, dirEntrySynced bool

	// Index is set when the file is sealed, or by its first reader.
	Index atomic.Pointer[sparseIndex]
	// FirstTime caches the store time of the first record once a later file exists. It is 0 before.
	FirstTime atomic.Int64
	// indexMu lets one reader build the index while others wait for it.
	indexMu sync.Mutex
}

// NewFile describes a file of the log in root. It does no I/O.
func NewFile(root string, h Header) *File {
	dir := filepath.Join(root, FileName(h.Base))
	return &File{Base: h.Base, Header: h, Dir: dir, Path: filepath.Join(dir, SegmentName)}
}

// Bytes returns the size of the valid entries, including the header.
func (f *File) Bytes() int64 { return f.size.Load() }

// InMemory reports whether the file's WAL is open: the file is the last one, or not yet synced.
func (f *File) InMemory() bool { return f.WAL.Load() != nil }

// openLog opens a WAL on a segment that is empty or fully verified, and checks the number of records.
func (f *File) openLog(records int64) (*wal.Log, error) {
	if err := spareHandles(f.Path); err != nil {
		return nil, err
	}
	var log *wal.Log
	err := vfs.Retry(func() (err error) {
		log, err = wal.Open(f.Dir, WALOptions())
		return err
	})
	if err != nil {
		return nil, err
	}
	last, err := log.LastIndex()
	want := uint64(records + 1)
	if f.headerDue {
		want = 0
	}
	if err == nil && last != want {
		err = Corruptf(f.Path, f.Base, "the WAL read %d entries, expected %d", last, want)
	}
	if err != nil {
		return nil, errors.Join(err, closeWALUnsynced(log)) // it has written nothing
	}
	return log, nil
}

// open opens the WAL as openLog does, and the second handle.
func (f *File) open(disk vfs.FS, records int64) error {
	log, err := f.openLog(records)
	if err != nil {
		return err
	}
	rw, err := disk.Open(f.Path)
	if err != nil {
		return errors.Join(err, closeWALUnsynced(log)) // it has written nothing
	}
	f.WAL.Store(log)
	f.rw = rw
	if vfs.HasStableIDs(f.Path) {
		f.id, _ = vfs.Identify(f.Path) // zero without statx
	}
	return nil
}

// spareHandles fails unless enough file descriptors are free for the WAL to open the segment. Otherwise the WAL leaks
// a handle until garbage collection. That can still happen if another goroutine takes the last descriptors meanwhile.
func spareHandles(segment string) error {
	var spare [2]*os.File
	var err error
	for i := range spare {
		if spare[i], err = vfs.OpenRead(segment); err != nil {
			break
		}
	}
	for _, f := range spare {
		if f != nil {
			_ = f.Close() // unused
		}
	}
	if errors.Is(err, fs.ErrNotExist) {
		return nil // the WAL creates it in its last step
	}
	return err
}

// close closes the WAL, which syncs it, and the second handle.
func (f *File) close() error { return f.closeBy(closeWAL) }

// CloseUnsynced is close without the fsync.
func (f *File) CloseUnsynced() error { return f.closeBy(closeWALUnsynced) }

func (f *File) closeBy(how func(*wal.Log) error) error {
	log := f.WAL.Load()
	if log == nil {
		return nil
	}
	err := how(log)
	f.WAL.Store(nil)
	err = errors.Join(err, f.rw.Close())
	f.rw = nil
	return err
}
