package vfs

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
)

// These operations are for small files that are written whole or appended to, and are not kept
// open. Unlike Rename and Remove, Replace and Unlink are undone by a power loss: the Tracker
// keeps the former content in memory until the directory is synced.

// WriteFile writes and syncs a new file, after it has removed an existing one. It creates
// missing directories. The file's name is not durable.
func (d FS) WriteFile(path string, data []byte, perm fs.FileMode) error {
	if err := d.beforeWrite("write", path); err != nil {
		return err
	}
	if err := d.Unlink(path); err != nil { // it may be a hard link to a file in use
		return err
	}
	const flags = os.O_WRONLY | os.O_CREATE | os.O_EXCL
	f, err := d.openFile(path, flags, perm)
	if errors.Is(err, fs.ErrNotExist) && d.withinExists() {
		searchable := perm | (perm&0o444)>>2
		if err = d.MkdirAll(filepath.Dir(path), searchable); err == nil {
			f, err = d.openFile(path, flags, perm)
		}
	}
	if err != nil {
		return err
	}
	d.Track(path)
	return d.writeAndClose(f, data)
}

func (d FS) withinExists() bool {
	_, err := os.Stat(d.Within)
	return d.Within == "" || !errors.Is(err, fs.ErrNotExist)
}

// AppendFile appends to an existing file and syncs it.
func (d FS) AppendFile(path string, data []byte) error {
	if err := d.beforeWrite("write", path); err != nil {
		return err
	}
	f, err := d.open(path, os.O_WRONLY|os.O_APPEND)
	if err != nil {
		return err
	}
	return d.writeAndClose(f, data)
}

func (d FS) writeAndClose(f *os.File, data []byte) error {
	_, err := f.Write(data)
	if err == nil {
		err = d.SyncFile(f)
	}
	return errors.Join(err, f.Close())
}

// Link makes to a hard link to from, after it has removed an existing file. The new name is not
// durable.
func (d FS) Link(from, to string) error {
	if err := d.Unlink(to); err != nil {
		return err
	}
	err := d.retry(func() error { return os.Link(from, to) })
	if err == nil {
		d.TrackEntry(to)
	}
	return err
}

// Replace atomically moves a file onto another. That is not durable until the directory is synced.
func (d FS) Replace(from, to string) error {
	if err := d.revertibly(to, func() error { return d.Rename(from, to) }); err != nil {
		return err
	}
	return d.Unlink(from) // a rename between two links to one file does nothing
}

// Unlink removes a file if it exists. That is not durable until the directory is synced.
func (d FS) Unlink(path string) error {
	if err := d.Owner.BeforeWrite(); err != nil {
		return err
	}
	remove := func() error { return os.Remove(path) }
	if err := d.revertibly(path, func() error { return d.retry(remove) }); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// revertibly runs a change of the directory entry at path, and lets the Tracker undo it.
func (d FS) revertibly(path string, change func() error) error {
	if d.Tracker == nil {
		return change()
	}
	former, durable := d.Tracker.durableContent(path)
	err := change()
	if err == nil && durable {
		d.Tracker.replacedFile(path, former)
	}
	return err
}
