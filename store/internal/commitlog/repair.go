package commitlog

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/tidwall/wal"
)

const (
	probeBytes   = 64 << 10 // size of the temporary write that tests for free space
	restoreBytes = 1 << 20  // size from which restore writes its buffer
)

// Repair restores the files to the successful writes and syncs them. Only the flusher calls it,
// while appends are refused.
func (c *Log) Repair(probe bool) error {
	written := c.written.Load()
	active := c.active
	if active.rw == nil {
		return fmt.Errorf("file %s could not be created; reopen the store", active.Path)
	}
	if next := NewFile(c.Dir, Header{Base: written + 1}); active.Base != next.Base {
		if err := c.Disk.Remove(next.Dir); err != nil { // unused
			return err
		}
	}
	files := *c.files.Load()
	for i := max(0, c.Search(files, c.synced.Load()+1)); i < len(files); i++ {
		if err := c.restore(files[i], min(c.synced.Load()+1, written+1)); err != nil {
			return err
		}
	}
	if probe {
		if err := c.Disk.WriteAt(active.rw, make([]byte, probeBytes), active.size.Load()); err != nil {
			return errors.Join(err, c.Disk.Truncate(active.rw, active.size.Load()))
		}
	}
	if err := c.Disk.Truncate(active.rw, active.size.Load()); err != nil {
		return err
	}
	active.zerosEnd = 0
	if !c.Ephemeral {
		for i := max(0, c.Search(files, c.synced.Load()+1)); i < len(files); i++ {
			if err := errors.Join(c.Disk.SyncFile(files[i].rw), c.Disk.SyncDir(files[i].Dir), c.Disk.SyncDir(c.Dir)); err != nil {
				return err
			}
			files[i].segmentEntrySynced, files[i].dirEntrySynced = true, true
		}
	}
	if !active.headerDue {
		if err := c.scanFile(active, active.Base, written, func(Entry) error { return nil }); err != nil {
			return err
		}
	}
	log, err := active.openLog(written - active.Base + 1)
	if err != nil {
		return err
	}
	_ = closeWALUnsynced(active.WAL.Swap(log)) // all is synced, and its memory stays readable
	c.batch, c.pending = wal.Batch{}, 0
	steps := (written - active.Base + IndexStep) / IndexStep
	active.offsets = active.offsets[:min(steps, int64(len(active.offsets)))]
	c.publishSynced(written)
	return nil
}

// restore rewrites a file's entries from a position on, from its WAL's memory. The first entry includes the header.
func (c *Log) restore(f *File, from int64) error {
	log := f.memory()
	if log == nil || f.size.Load() == 0 {
		return nil // synced or empty
	}
	index, off := uint64(1), int64(0)
	if from > f.Base {
		step := f.step(from)
		if step >= int64(len(f.offsets)) {
			return nil // it has no such record
		}
		index, off = uint64(step*IndexStep+2), f.offsets[step]
	}
	size := f.size.Load()
	var buf []byte
	flush := func() error {
		err := c.Disk.WriteAt(f.rw, buf, off)
		off += int64(len(buf))
		buf = buf[:0]
		return err
	}
	for at := off; at < size; index++ {
		entry, err := log.Read(index)
		if err != nil {
			return fmt.Errorf("entry %d of %s: %w", index, f.Path, err)
		}
		buf = append(binary.AppendUvarint(buf, uint64(len(entry))), entry...)
		at += StoredSize(len(entry))
		if len(buf) >= restoreBytes {
			if err := flush(); err != nil {
				return err
			}
		}
	}
	return flush()
}

// RestoreRecord overwrites the corrupt record at a position of a sealed file.
func (c *Log) RestoreRecord(position int64, record []byte) (err error) {
	files := *c.files.Load()
	i := c.Search(files, position)
	if i < 0 || position > c.written.Load() {
		return ErrNoRecord
	}
	if files[i].WAL.Load() != nil {
		return nil // it is read from memory
	}
	sealed, done, err := c.sealed(files, i)
	if err != nil {
		return err
	}
	defer done()
	at, size, err := sealed.locate(position)
	if err != nil {
		return err
	}
	f, err := c.Disk.Open(sealed.Path)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	entry := make([]byte, size)
	if _, err := f.ReadAt(entry, at); err != nil {
		return err
	}
	if _, _, intact := verify(entry, position); intact {
		return nil
	}
	envelope := max(0, size-len(record))
	copy(entry[envelope:], record)
	if rec, _, ok := verify(entry, position); !ok || len(rec) != len(record) {
		return sealed.corrupt(position, at)
	}
	if err := c.Disk.Overwrite(f, record, at+int64(envelope)); err != nil {
		return err
	}
	return c.Disk.SyncFile(f)
}

// locate returns the byte offset and the size of the entry at a position.
func (f *sealedFile) locate(position int64) (at int64, size int, err error) {
	cur := f.cursorAt(position)
	defer f.owner.cursors.drop(&cur)
	for cur.position < position {
		if err := cur.skip(f, 0); err != nil {
			return 0, 0, err
		}
	}
	size, err = cur.measure(f, 0)
	return cur.off, size, err
}
