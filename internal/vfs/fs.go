package vfs

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
)

type FS struct {
	// SyncFile makes the content of a file durable, and SyncDir the entries of a directory.
	SyncFile func(*os.File) error
	SyncDir  func(path string) error
	// BeforeWrite, if not nil, is called before each operation that needs space: "open",
	// "write" or "mkdir". Its error fails the operation.
	BeforeWrite func(op, path string) error
	// Tracker is nil unless a power loss may be simulated.
	Tracker *Tracker
}

// durable asks the operating system.
func Durable() FS { return FS{SyncFile: (*os.File).Sync, SyncDir: SyncDir} }

// volatile does nothing, for throwaway stores.
func Volatile() FS {
	return FS{SyncFile: func(*os.File) error { return nil }, SyncDir: func(string) error { return nil }}
}

// recorded is d with a tracker of what it has made durable. Its price is a look
// at the length of a file for each fsync.
func (d FS) Tracked() FS {
	l := d.Tracker
	if l == nil {
		l = NewTracker()
	}
	return FS{
		Tracker:     l,
		BeforeWrite: d.BeforeWrite,
		SyncFile: func(f *os.File) error {
			// Before the fsync: what is written meanwhile may not be covered.
			info, err := f.Stat()
			if err != nil {
				return err
			}
			if err := d.SyncFile(f); err != nil {
				return err
			}
			l.fileSynced(f.Name(), info.Size())
			return nil
		},
		SyncDir: func(path string) error {
			names := l.unsyncedNames(path)
			if err := d.SyncDir(path); err != nil {
				return err
			}
			l.dirSynced(path, names)
			return nil
		},
	}
}

// create makes an empty file, or empties the one there is, for reading and
// writing. Neither its bytes nor its name are durable.
func (d FS) Create(path string) (*os.File, error) {
	if err := d.beforeWrite("open", path); err != nil {
		return nil, err
	}
	f, err := os.OpenFile(path, os.O_CREATE|os.O_TRUNC|os.O_RDWR, 0o640)
	if err == nil {
		d.Track(path)
	}
	return f, err
}

// open opens a file that is there for reading and writing. What it holds now is
// taken for durable, unless its last fsync has said otherwise.
func (d FS) Open(path string) (*os.File, error) {
	f, err := os.OpenFile(path, os.O_RDWR, 0)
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

// truncate cuts a file. What is written behind its new end is not durable.
func (d FS) Truncate(f *os.File, size int64) error {
	if d.Tracker != nil {
		d.Tracker.truncated(f.Name(), size)
	}
	if info, err := f.Stat(); err == nil && info.Size() == size {
		return nil
	}
	return f.Truncate(size)
}

// overwrite writes a piece of a file in place of what is there. The caller syncs
// the file before anybody else does.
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

// write writes to a file.
func (d FS) WriteAt(f *os.File, b []byte, at int64) error {
	if err := d.beforeWrite("write", f.Name()); err != nil {
		return err
	}
	_, err := f.WriteAt(b, at)
	return err
}

// makeDir makes a folder, unless it is there. Its name is not durable.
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

// makeDirs makes a folder and those above it that are missing, from the top, and
// makes the entry of each in its parent durable. dir is a clean path.
func (d FS) MkdirAll(dir string, perm fs.FileMode) error {
	var missing []string
	for at := dir; ; at = filepath.Dir(at) {
		if _, err := os.Stat(at); !errors.Is(err, fs.ErrNotExist) {
			break // there, or MkdirAll knows better what is wrong
		}
		missing = append(missing, at)
		if filepath.Dir(at) == at {
			break // a drive that is not there
		}
	}
	if err := os.MkdirAll(dir, perm); err != nil {
		return err
	}
	for _, made := range slices.Backward(missing) {
		d.TrackEntry(made)
		if err := d.SyncDir(filepath.Dir(made)); err != nil {
			return fmt.Errorf("sync parent of %s: %w", made, err)
		}
	}
	return nil
}

// rename moves a file or a folder to another name, over what is there.
func (d FS) Rename(from, to string) error {
	replaced := false
	if d.Tracker != nil {
		_, err := os.Lstat(to)
		replaced = err == nil
	}
	err := os.Rename(from, to)
	if err == nil && d.Tracker != nil {
		d.Tracker.renamed(from, to, replaced)
	}
	return err
}

// remove removes a file, or a folder with all that is in it.
func (d FS) Remove(path string) error {
	err := os.RemoveAll(path)
	if err == nil && d.Tracker != nil {
		d.Tracker.removed(path)
	}
	return err
}

// madeFile tells of a new file that was made by somebody else, or will be.
func (d FS) Track(path string) {
	if d.Tracker != nil {
		d.Tracker.created(path)
		d.Tracker.fileSynced(path, 0)
	}
}

// madeDir is madeFile for a folder.
func (d FS) TrackEntry(path string) {
	if d.Tracker != nil {
		d.Tracker.created(path)
	}
}

// finished tells that all of a file is synced and that nobody will write to it.
func (d FS) Untrack(path string) {
	if d.Tracker != nil {
		d.Tracker.untrack(path)
	}
}

func (d FS) beforeWrite(op, path string) error {
	if d.BeforeWrite == nil {
		return nil
	}
	return d.BeforeWrite(op, path)
}
