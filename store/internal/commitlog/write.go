package commitlog

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/tidwall/wal"

	"github.com/pocketmq/pocketmq/internal/disk/vfs"
)

// batchKeep is how many bytes of a batch buffer are kept for the next batch.
const batchKeep = 2 << 20

// StartFile starts a file that holds only its header, unless the last file is one.
func (c *Log) StartFile(now int64) error {
	if c.written.Load() < c.active.Base {
		return nil
	}
	if err := c.Roll(now); err != nil {
		return err
	}
	c.beginFile()
	c.last = c.written.Load()
	return c.Commit()
}

// Begin starts a batch of entries, in a new file when the last one is full.
func (c *Log) Begin(now int64) error {
	if c.active == nil || c.active.size.Load() > c.FileSize {
		if err := c.Roll(now); err != nil {
			return err
		}
	}
	if f := c.active; f.buffer == nil && f.size.Load() > ReserveFrom {
		c.reserve(f, f)
	}
	c.beginFile()
	return nil
}

// beginFile adds the header to the batch if the file has none yet.
func (c *Log) beginFile() {
	if f := c.active; f.headerDue {
		entry := f.Header.Entry(c.durable.Load())
		c.batch.Write(1, entry)
		c.pending = StoredSize(len(entry))
	}
}

// Add seals the record buf[at:at+size] as the entry of a position and adds it to the batch. The WAL copies it.
func (c *Log) Add(buf []byte, at, size int, pos, synced int64) {
	f := c.active
	if (pos-f.Base)%IndexStep == 0 {
		f.offsets = append(f.offsets, f.size.Load()+c.pending)
	}
	entry := SealEntry(buf, at, size, pos, synced)
	c.batch.Write(uint64(pos-f.Base+2), entry)
	c.pending += StoredSize(len(entry))
	c.last = pos
}

// Commit writes the batch and publishes its last position. After an error, the WAL's memory is valid only up to the
// previous write. The segment is truncated to that, and the log must not be written again.
func (c *Log) Commit() error {
	f := c.active
	c.Faults.Delay()
	if err := c.Disk.Owner.BeforeWrite(); err != nil {
		return err
	}
	err := c.Faults.UseSpace(f.Path, c.pending)
	if err == nil {
		err = f.WAL.Load().WriteBatch(&c.batch)
	}
	if c.pending > batchKeep {
		c.batch = wal.Batch{} // it would keep its buffers permanently
	}
	if err != nil {
		return errors.Join(err, c.Disk.Truncate(f.rw, f.size.Load()))
	}
	f.headerDue = false
	f.size.Add(c.pending)
	c.noteWrite(c.pending)
	c.pending = 0
	c.written.Store(c.last)
	if c.Ephemeral {
		c.synced.Store(c.last)
	}
	return nil
}

// Roll seals the file being written and starts the next.
func (c *Log) Roll(now int64) error {
	h := c.Origin
	old := c.active
	if old != nil {
		if err := cmp.Or(old.checkPath(), c.Disk.Owner.Check()); err != nil { // the WAL would create the missing directories
			return err
		}
		if err := c.sealZeros(); err != nil {
			return err
		}
		h.Base = c.written.Load() + 1
		h.Bytes = old.Header.Bytes + old.size.Load()
	}
	h.Format, h.Created, h.Epoch = FileFormat, now, c.epoch.Load()
	f := NewFile(c.Dir, h)
	f.headerDue = true
	var err error
	if f.segmentEntrySynced, err = c.takePrepared(f.Dir); err != nil {
		return err
	}
	if !f.segmentEntrySynced { // the WAL creates them
		c.Disk.TrackEntry(f.Dir)
		c.Disk.Track(f.Path)
	}
	if err := f.open(c.Disk, 0); err != nil {
		return err
	}
	if old != nil {
		old.Index.Store(&sparseIndex{offsets: old.offsets, size: old.size.Load()})
		c.reserve(f, old) // a log that filled one file will fill another
	}
	c.addFile(f)
	return nil
}

// addFile makes f the file that is written to.
func (c *Log) addFile(f *File) {
	for done := false; !done; {
		old := c.files.Load()
		var files []*File
		if old != nil {
			files = *old
		}
		// Readers hold shorter slices of the same array, never this element.
		files = append(files, f)
		done = c.files.CompareAndSwap(old, &files)
	}
	c.active = f
}

// HalfFull reports once per file that it is time to prepare the next one. Only the leader calls it.
func (c *Log) HalfFull() bool {
	if c.active.nextWanted || c.active.size.Load() <= c.FileSize/2 {
		return false
	}
	c.active.nextWanted = true
	return true
}

// PrepareNext creates the next file's directory and empty segment in advance, so that a roll is a rename.
func (c *Log) PrepareNext() error {
	c.prepare.Lock()
	defer c.prepare.Unlock()
	if c.prepared {
		return nil
	}
	dir := filepath.Join(c.Dir, NextName)
	if err := errors.Join(c.Disk.Remove(dir), c.Disk.Mkdir(dir)); err != nil {
		return err
	}
	f, err := c.Disk.Create(filepath.Join(dir, SegmentName))
	if err != nil {
		return err
	}
	if err := errors.Join(c.Disk.SyncFile(f), f.Close(), c.Disk.SyncDir(dir)); err != nil {
		return err
	}
	c.prepared = true
	return nil
}

// takePrepared renames the prepared directory to dir. It returns false if none is ready; opening the file then
// creates the directory. Windows requires the rename before any file in it is opened.
func (c *Log) takePrepared(dir string) (bool, error) {
	if !c.prepare.TryLock() {
		return false, nil
	}
	defer c.prepare.Unlock()
	if !c.prepared {
		return false, nil
	}
	c.prepared = false
	return true, c.Disk.Rename(filepath.Join(c.Dir, NextName), dir)
}

// DropPrepared removes the prepared directory.
func (c *Log) DropPrepared() error {
	c.prepare.Lock()
	defer c.prepare.Unlock()
	c.prepared = false
	return c.Disk.Remove(filepath.Join(c.Dir, NextName))
}

// BeginEpoch starts a file with the header of a new epoch, and syncs it. Only the leader calls it. The flusher
// ignores the file, which is the last and has no unsynced record.
func (c *Log) BeginEpoch(now, number int64) error {
	c.epoch.Store(number)
	start := c.Roll
	if c.written.Load() < c.active.Base {
		start = c.replaceEmpty
	}
	if err := start(now); err != nil {
		return err
	}
	c.beginFile()
	c.last = c.written.Load()
	if err := c.Commit(); err != nil {
		return err
	}
	if c.Ephemeral {
		return nil
	}
	f := c.active
	err := errors.Join(c.Disk.SyncFile(f.rw), c.Disk.SyncDir(f.Dir), c.Disk.SyncDir(c.Dir))
	f.segmentEntrySynced, f.dirEntrySynced = err == nil, err == nil
	return err
}

// replaceEmpty replaces the last file, which has no record, because two files cannot start at one position. After an
// error the last file is closed, and the log must be reopened.
func (c *Log) replaceEmpty(now int64) error {
	old := c.active
	if err := errors.Join(old.CloseUnsynced(), c.Handles.Remove(c.Disk, old.Path, old.Dir)); err != nil {
		return err
	}
	h := old.Header
	h.Created, h.Epoch = now, c.epoch.Load()
	f := NewFile(c.Dir, h)
	f.headerDue = true
	c.Disk.TrackEntry(f.Dir)
	c.Disk.Track(f.Path)
	if err := f.open(c.Disk, 0); err != nil {
		return err
	}
	for done := false; !done; {
		files := c.files.Load()
		changed := slices.Clone(*files) // readers share the array
		changed[len(changed)-1] = f
		done = c.files.CompareAndSwap(files, &changed)
	}
	c.active = f
	return nil
}

// Sync syncs everything written so far, file by file, and publishes the synced position. Only the flusher calls it.
func (c *Log) Sync() error {
	target := c.written.Load()
	if c.Ephemeral || c.synced.Load() >= target {
		return nil
	}
	files := *c.files.Load()
	for i := c.Search(files, c.synced.Load()+1); i < len(files); i++ {
		f := files[i]
		end := target
		if i+1 < len(files) {
			end = min(end, files[i+1].Base-1)
		}
		if !f.dirEntrySynced {
			if !f.segmentEntrySynced {
				c.Faults.Delay()
				if err := c.Disk.SyncDir(f.Dir); err != nil {
					return err
				}
			}
			c.Faults.Delay()
			if err := c.Disk.SyncDir(c.Dir); err != nil {
				return err
			}
			f.dirEntrySynced = true
		}
		c.Faults.Delay()
		if c.PoweredOff.Load() {
			return vfs.ErrClosed
		}
		// An owner that arrives after this check finds the records.
		if err := cmp.Or(c.Disk.SyncUpTo(f.rw, f.size.Load()), f.checkPath(), c.Disk.Owner.Check()); err != nil {
			return err
		}
		c.publishSynced(end)
		if end == target {
			break
		}
	}
	return nil
}

// checkPath fails if the open file f is no longer at its path, where the next Open would look for it.
func (f *File) checkPath() error {
	if f.hasMoved() {
		return fmt.Errorf("%s was renamed or removed while in use", f.Path)
	}
	return nil
}

// hasMoved reports whether the path of f is known to lead to nothing or to another file.
func (f *File) hasMoved() bool {
	if f.id != (vfs.FileID{}) {
		found, err := vfs.Identify(f.Path)
		return errors.Is(err, fs.ErrNotExist) || err == nil && found != f.id
	}
	// The inode number may have changed by itself. But a copy lacks the last write.
	size := f.size.Load()
	found, err := os.Stat(f.Path)
	if err != nil || found.Size() >= size {
		return errors.Is(err, fs.ErrNotExist)
	}
	own, err := f.rw.Stat()
	return err == nil && !os.SameFile(own, found)
}

func (c *Log) publishSynced(pos int64) {
	c.synced.Store(pos)
	if !c.Ephemeral {
		c.durable.Store(pos)
	}
}

// CloseFull closes the WALs of full, synced files. Their readers then read from disk. Only the flusher calls it.
func (c *Log) CloseFull() error {
	files := *c.files.Load()
	for i := len(files) - 2; i >= 0; i-- {
		f := files[i]
		if f.WAL.Load() == nil {
			break // all earlier ones are closed too
		}
		if files[i+1].Base-1 > c.synced.Load() {
			continue
		}
		if err := c.Closer()(f); err != nil {
			return err
		}
		c.Disk.Untrack(f.Path)
		c.recycle(f)
	}
	return nil
}
