package commitlog

import (
	"errors"

	"github.com/tidwall/wal"

	"github.com/pocketmq/pocketmq/internal/concurrency/bufpool"
	"github.com/pocketmq/pocketmq/internal/disk/vfs"
	"github.com/pocketmq/pocketmq/store/internal/consumequeue"
)

// Read appends the records of ascending units to out. Records in a WAL's memory alias it and are not verified again.
// Records on disk are verified and copied, to into if it has room. private means that all came from disk.
func (c *Log) Read(units []consumequeue.Unit, out [][]byte, into *bufpool.Buffer) (_ [][]byte, private bool, err error) {
	c.noteReader()
	files, private := *c.files.Load(), true
	for continues := false; len(units) > 0; continues = true {
		i := c.Search(files, units[0].Position)
		if i < 0 {
			return out, false, mismatchf(c.Dir, units[0].Position, "the position is before the first file")
		}
		f := files[i]
		end := c.written.Load() + 1
		n := len(units)
		if i+1 < len(files) {
			end = files[i+1].Base
			for n = 1; n < len(units) && units[n].Position < end; n++ {
			}
		}
		if units[n-1].Position >= end {
			return out, false, mismatchf(f.Path, units[n-1].Position, "the position is beyond the end of the log at %d", end-1)
		}
		done, err := f.readMemory(units[:n], &out)
		if err == nil && done < n {
			out, err = c.readSealed(files, i, units[done:n], continues, out, into)
		}
		if err != nil {
			return out, false, err
		}
		units, private = units[n:], private && done == 0
	}
	return out, private, nil
}

// ReadUnordered is Read for units in any order.
func (c *Log) ReadUnordered(units []consumequeue.Unit) (out [][]byte, err error) {
	out = make([][]byte, 0, len(units))
	for len(units) > 0 {
		n := 1
		for n < len(units) && units[n].Position > units[n-1].Position {
			n++
		}
		if out, _, err = c.Read(units[:n], out, nil); err != nil {
			return nil, err
		}
		units = units[n:]
	}
	return out, nil
}

// readMemory appends records to out while the file's WAL is open, and returns their number.
func (f *File) readMemory(units []consumequeue.Unit, out *[][]byte) (int, error) {
	log := f.memory()
	if log == nil {
		return 0, nil
	}
	for i, u := range units {
		entry, err := log.Read(uint64(u.Position - f.Base + 2))
		if errors.Is(err, wal.ErrClosed) {
			return i, nil
		}
		if err != nil {
			return i, Corruptf(f.Path, u.Position, "read: %v", err)
		}
		rec := recordOf(entry)
		if len(rec) != int(u.Size) {
			return i, mismatchf(f.Path, u.Position, "the record has %d bytes, but its consume-queue entry has size %d", len(rec), u.Size)
		}
		*out = append(*out, rec[:len(rec):len(rec)])
	}
	return len(units), nil
}

// Record returns the record at a position, unverified from a WAL's memory or verified from disk.
func (c *Log) Record(position int64) ([]byte, error) {
	files := *c.files.Load()
	i := c.Search(files, position)
	if i < 0 || position > c.written.Load() {
		return nil, ErrNoRecord
	}
	f := files[i]
	if log := f.memory(); log != nil {
		entry, err := log.Read(uint64(position - f.Base + 2))
		if err == nil {
			if rec := recordOf(entry); rec != nil {
				return rec[:len(rec):len(rec)], nil
			}
			return nil, Corruptf(f.Path, position, "the entry has only %d bytes", len(entry))
		}
		if !errors.Is(err, wal.ErrClosed) {
			return nil, Corruptf(f.Path, position, "read: %v", err)
		}
	}
	if b := c.Cache.get(f, f.first(f.step(position))); b != nil {
		return ownCopy(b.record(position)), nil
	}
	sealed, done, err := c.sealed(files, i)
	if err != nil {
		return nil, err
	}
	defer done()
	return sealed.readRecord(position)
}

// ReadOne reads one record, from memory if it is in the file being written.
func (c *Log) ReadOne(pos int64) (rec []byte, err error) {
	if f := c.active; f != nil && pos >= f.Base {
		entry, err := f.memory().Read(uint64(pos - f.Base + 2))
		return recordOf(entry), err
	}
	err = c.Scan(pos, pos, func(e Entry) error {
		rec = e.Record
		return nil
	})
	return rec, err
}

// FirstRecord reads the first record of a file without building its index.
func (c *Log) FirstRecord(f *File) ([]byte, error) {
	if f.InMemory() {
		return c.Record(f.Base)
	}
	fd, err := c.Handles.Acquire(f.Path)
	if err != nil {
		return nil, err
	}
	defer c.Handles.Release(fd)
	sealed := &sealedFile{File: f, owner: c, fd: fd, index: &sparseIndex{size: f.size.Load()}}
	cur := cursor{file: f, position: f.Base - 1}
	defer c.cursors.drop(&cur)
	const head = 1 << 10 // of a file: the header and usually a record
	if err := cur.skip(sealed, head); err != nil {
		return nil, err
	}
	return cur.read(sealed, head)
}

// OnDisk reports whether a position is in a file that has left memory.
func (c *Log) OnDisk(position int64) bool {
	files := *c.files.Load()
	i := c.Search(files, position)
	return i >= 0 && files[i].WAL.Load() == nil
}

func (c *Log) noteReader() {
	if !c.WasRead.Load() {
		c.WasRead.Store(true)
	}
}

// Batch holds consecutive records of one epoch.
type Batch struct {
	First   int64 // position of the first record
	Epoch   int64
	Records [][]byte
}

// ReadFrom reads records of one file from a position, until it has maxBytes.
func (c *Log) ReadFrom(from int64, maxBytes int) (Batch, error) {
	c.noteReader()
	written := c.written.Load()
	files := *c.files.Load()
	i := c.Search(files, from)
	switch {
	case i < 0 || from > written+1:
		return Batch{}, ErrNoRecord
	case from == written+1:
		return Batch{First: from, Epoch: files[i].Header.Epoch}, nil
	}
	f := files[i]
	end := written
	if i+1 < len(files) {
		end = min(end, files[i+1].Base-1)
	}
	b := Batch{First: from, Epoch: f.Header.Epoch}
	if done, err := f.readMemoryFrom(&b, end, maxBytes); done || err != nil {
		return b, err
	}
	sealed, done, err := c.sealed(files, i)
	if err != nil {
		return Batch{}, err
	}
	defer done()
	return b, sealed.readFrom(&b, end, maxBytes)
}

// readMemoryFrom reads records while the file's WAL is open. done means that it read enough.
func (f *File) readMemoryFrom(b *Batch, end int64, maxBytes int) (done bool, err error) {
	log := f.memory()
	if log == nil {
		return false, nil
	}
	for position, bytes := b.First, 0; position <= end && (bytes < maxBytes || bytes == 0); position++ {
		entry, err := log.Read(uint64(position - f.Base + 2))
		if errors.Is(err, wal.ErrClosed) {
			return len(b.Records) > 0, nil
		}
		rec := recordOf(entry)
		if err != nil || rec == nil {
			return false, Corruptf(f.Path, position, "read: %v", err)
		}
		b.Records = append(b.Records, rec[:len(rec):len(rec)])
		bytes += len(rec)
	}
	return true, nil
}

// readFrom reads records from disk into new memory.
func (f *sealedFile) readFrom(b *Batch, end int64, maxBytes int) error {
	cur, found := f.owner.cursors.take(f.File, b.First)
	if !found {
		cur = f.cursorAt(b.First)
	}
	cur.runs = max(cur.runs, scanRuns) // the reader is sequential
	// The smaller of the limit and the rest of the file. The last record may exceed it.
	data := make([]byte, 0, min(int64(maxBytes)+4<<10, max(f.index.size-cur.off, 0)))
	var ends []int
	err := func() error {
		for cur.position < b.First {
			if err := cur.skip(f, f.index.size); err != nil {
				return err
			}
		}
		for cur.position <= end && (len(data) < maxBytes || len(data) == 0) {
			entry, _, err := cur.fetch(f, f.index.size)
			if err != nil {
				return err
			}
			rec, n, ok := verify(entry, cur.position)
			if !ok {
				return f.corrupt(cur.position, cur.off)
			}
			data = append(data, rec...)
			ends = append(ends, len(data))
			cur.step(n)
		}
		return nil
	}()
	if err != nil {
		f.owner.cursors.drop(&cur)
		return err
	}
	f.leave(cur)
	at := 0
	for _, e := range ends {
		b.Records = append(b.Records, data[at:e:e])
		at = e
	}
	return nil
}

// Entry is a record read back from the log.
type Entry struct {
	File     *File
	Position int64
	Record   []byte
}

// Scan reads and verifies a range of positions from disk, and yields each entry. Its record is valid only until yield
// returns.
func (c *Log) Scan(from, to int64, yield func(Entry) error) error {
	files := *c.files.Load()
	if from > to {
		return nil
	}
	for i := max(0, c.Search(files, from)); i < len(files) && files[i].Base <= to; i++ {
		f := files[i]
		end := to
		if i+1 < len(files) {
			end = min(end, files[i+1].Base-1)
		}
		if err := c.scanFile(f, from, end, yield); err != nil {
			return err
		}
	}
	return nil
}

func (c *Log) scanFile(f *File, from, to int64, yield func(Entry) error) error {
	data, err := vfs.ReadStart(f.Path, f.size.Load())
	if err != nil {
		return err
	}
	_, off, _, ok := ParseHeader(data, f.Base)
	if !ok {
		return Corruptf(f.Path, f.Base-1, "the file header is corrupt")
	}
	for pos := f.Base; pos <= to; pos++ {
		entry, n, ok := CutEntry(data[off:])
		if !ok {
			return Corruptf(f.Path, pos, "no entry at byte %d of %d", off, len(data))
		}
		off += n
		if pos < from {
			continue
		}
		rec, _, ok := OpenEntry(entry, pos)
		if !ok || IsHeader(rec) {
			return Corruptf(f.Path, pos, "the entry at byte %d fails its checksum", off-n)
		}
		if err := yield(Entry{File: f, Position: pos, Record: rec}); err != nil {
			return err
		}
	}
	return nil
}
