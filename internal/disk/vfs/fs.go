package vfs

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
)

// FS creates, replaces, removes and syncs files. Every change to a server's directory must go
// through it, or be reported with Track, so that its Tracker is complete. Copies share the
// Tracker. Safe for concurrent use.
type FS struct {
	// Within is a directory that WriteFile does not create again after it was renamed or removed; "" = none.
	Within string
	// SyncFile makes the content of a file durable, and SyncDir the entries of a directory.
	SyncFile func(*os.File) error
	SyncDir  func(path string) error
	// BeforeWrite, if not nil, is called before each operation that needs space: "open",
	// "write" or "mkdir". Its error fails the operation.
	BeforeWrite func(op, path string) error
	// Owner, if not nil, fails all changes once another process has the directory.
	Owner *Owner
	// Tracker is nil unless a power loss may be simulated.
	Tracker *Tracker

	untrackedSync func(*os.File) error // SyncFile as it was before Tracked; nil = it is not tracked

	blocker func() error // in tests, fails an attempt as Windows would
}

// Durable returns an FS that calls fsync.
func Durable() FS { return FS{SyncFile: syncFile, SyncDir: SyncDir} }

// FileID distinguishes a file from all others that exist. The zero value is no file's.
type FileID struct{ device, inode uint64 }

// Volatile returns an FS that never calls fsync, for ephemeral data.
func Volatile() FS { return FS{}.WithoutSync() }

// WithoutSync returns a copy of d whose syncs do nothing. For its Tracker they never happen.
func (d FS) WithoutSync() FS {
	d.SyncFile, d.SyncDir = func(*os.File) error { return nil }, func(string) error { return nil }
	d.untrackedSync = nil
	return d
}

// Disk injects faults. [Faults] and store.Disk implement it. Its methods may block.
type Disk interface {
	// BeforeWrite is called before each write of a file. Its error fails the write.
	BeforeWrite(path string) error
	// BeforeSync is called before each sync of a file or directory.
	BeforeSync()
}

// On returns a copy of d whose writes and syncs suffer the faults of disk. Call it before Tracked.
func (d FS) On(disk Disk) FS {
	syncFile, syncDir := d.SyncFile, d.SyncDir
	d.SyncFile = func(f *os.File) error {
		disk.BeforeSync()
		return syncFile(f)
	}
	d.SyncDir = func(path string) error {
		disk.BeforeSync()
		return syncDir(path)
	}
	d.BeforeWrite = func(_, path string) error { return disk.BeforeWrite(path) }
	return d
}

// Tracked returns a copy of d that records its syncs in d.Tracker, or in a new Tracker if d
// has none. Each sync of a file then also costs a stat.
func (d FS) Tracked() FS {
	tracker := d.Tracker
	if tracker == nil {
		tracker = NewTracker()
	}
	return FS{
		Within:      d.Within,
		Owner:       d.Owner,
		Tracker:     tracker,
		BeforeWrite: d.BeforeWrite,

		untrackedSync: d.SyncFile,
		SyncFile: func(f *os.File) error {
			// The size is read first, because fsync may not cover concurrent writes.
			info, err := f.Stat()
			if err != nil {
				return err
			}
			if err := d.SyncFile(f); err != nil {
				return err
			}
			return tracker.fileSynced(f.Name(), info.Size())
		},
		SyncDir: func(path string) error {
			names := tracker.unsyncedNames(path)
			if err := d.SyncDir(path); err != nil {
				return err
			}
			return tracker.dirSynced(path, names)
		},
	}
}

// SyncUpTo makes the first size bytes of a file durable. It needs no stat, and the Tracker counts no later byte.
func (d FS) SyncUpTo(f *os.File, size int64) error {
	if d.untrackedSync == nil {
		return d.SyncFile(f)
	}
	if err := d.untrackedSync(f); err != nil {
		return err
	}
	return d.Tracker.fileSynced(f.Name(), size)
}

// Create creates or truncates a file and opens it for reading and writing. Neither its content
// nor its name is durable.
func (d FS) Create(path string) (*os.File, error) {
	if err := d.beforeWrite("open", path); err != nil {
		return nil, err
	}
	f, err := d.openFile(path, os.O_CREATE|os.O_TRUNC|os.O_RDWR, 0o640)
	if err == nil {
		d.Track(path)
	}
	return f, err
}

// Open opens an existing file for reading and writing. Its content counts as durable unless the
// Tracker already knows the file.
func (d FS) Open(path string) (*os.File, error) { return d.open(path, os.O_RDWR) }

func (d FS) open(path string, flags int) (*os.File, error) {
	f, err := d.openFile(path, flags, 0)
	if err != nil || d.Tracker == nil {
		return f, err
	}
	info, err := f.Stat()
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	d.Tracker.opened(path, info.Size())
	return f, nil
}

// Truncate sets the size of a file. Later writes after the new end are not durable until synced.
func (d FS) Truncate(f *os.File, size int64) error {
	if err := d.Owner.BeforeWrite(); err != nil {
		return err
	}
	if d.Tracker != nil {
		d.Tracker.truncated(f.Name(), size)
	}
	if info, err := f.Stat(); err == nil && info.Size() == size {
		return nil
	}
	return f.Truncate(size)
}

// Overwrite replaces existing bytes of a file. The caller must perform the file's next sync.
func (d FS) Overwrite(f *os.File, b []byte, at int64) error {
	if d.Tracker != nil {
		old := make([]byte, len(b))
		if _, err := f.ReadAt(old, at); err != nil {
			return err
		}
		d.Tracker.overwritten(f.Name(), at, old)
	}
	return d.WriteAt(f, b, at)
}

// WriteAt writes to a file. The Tracker does not restore bytes that it replaces; see Overwrite.
func (d FS) WriteAt(f *os.File, b []byte, at int64) error {
	if err := d.beforeWrite("write", f.Name()); err != nil {
		return err
	}
	_, err := f.WriteAt(b, at)
	return err
}

// Mkdir creates a directory unless it exists. Its name is not durable.
func (d FS) Mkdir(path string) error {
	if err := d.beforeWrite("mkdir", path); err != nil {
		if _, missing := os.Stat(path); missing != nil {
			return err
		}
		return nil
	}
	err := os.Mkdir(path, 0o750)
	if err == nil {
		d.TrackEntry(path)
	} else if errors.Is(err, fs.ErrExist) {
		return nil
	}
	return err
}

// MkdirAll creates a directory and its missing parents, and makes their names durable. dir must
// be a clean path.
func (d FS) MkdirAll(dir string, perm fs.FileMode) error {
	var missing []string
	for at := dir; ; at = filepath.Dir(at) {
		if _, err := os.Stat(at); !errors.Is(err, fs.ErrNotExist) {
			break // it exists, or MkdirAll reports a better error
		}
		missing = append(missing, at)
		if filepath.Dir(at) == at {
			break // a missing drive
		}
	}
	if err := os.MkdirAll(dir, perm); err != nil {
		return err
	}
	for _, created := range slices.Backward(missing) {
		d.TrackEntry(created)
		if err := d.SyncDir(filepath.Dir(created)); err != nil {
			return fmt.Errorf("sync parent of %s: %w", created, err)
		}
	}
	return nil
}

// Rename moves a file or directory, and replaces an existing one.
func (d FS) Rename(from, to string) error {
	if err := d.Owner.BeforeWrite(); err != nil {
		return err
	}
	replaced := false
	if d.Tracker != nil {
		_, err := os.Lstat(to)
		replaced = err == nil
	}
	err := d.retry(func() error { return rename(from, to) })
	if err == nil && d.Tracker != nil {
		d.Tracker.renamed(from, to, replaced)
	}
	return err
}

// Remove removes a file, or a directory with its content. A missing path is not an error.
func (d FS) Remove(path string) error {
	if err := d.Owner.BeforeWrite(); err != nil {
		return err
	}
	err := d.retry(func() error { return os.RemoveAll(path) })
	if err == nil && d.Tracker != nil {
		d.Tracker.removed(path)
	}
	return err
}

// Track registers a file that another library creates. It is not durable until synced.
func (d FS) Track(path string) {
	if d.Tracker != nil {
		d.Tracker.createdFile(path)
	}
}

// TrackEntry registers a new directory or hard link. Its name is not durable until its parent
// is synced.
func (d FS) TrackEntry(path string) {
	if d.Tracker != nil {
		d.Tracker.created(path)
	}
}

// Untrack reports that a file is completely synced and will not be written again.
func (d FS) Untrack(path string) {
	if d.Tracker != nil {
		d.Tracker.untrack(path)
	}
}

func (d FS) beforeWrite(op, path string) error {
	if err := d.Owner.BeforeWrite(); err != nil {
		return err
	}
	if d.BeforeWrite == nil {
		return nil
	}
	return d.BeforeWrite(op, path)
}
