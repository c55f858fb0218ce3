package commitlog

import (
	"bufio"
	"encoding/binary"
	"errors"
	"io"
	"math"
	"runtime"

	"github.com/pocketmq/pocketmq/internal/concurrency/bufpool"
	"github.com/pocketmq/pocketmq/store/internal/consumequeue"
)

const (
	// IndexStep is the number of records between two entries of a sparse index.
	IndexStep = 64
	// maxSpan limits one read from a sealed file, unless a single step of the index is larger.
	maxSpan = 512 << 10
	// entryOverhead is the maximum size of an entry's length prefix and envelope.
	entryOverhead = binary.MaxVarintLen32 + Headroom
)

// sparseIndex maps positions to byte offsets in a segment.
type sparseIndex struct {
	offsets []int64 // byte offset of the records base, base+64, base+128, ...
	size    int64   // byte offset of the end
}

// end returns the byte offset after a step.
func (x *sparseIndex) end(step int64) int64 {
	if step+1 < int64(len(x.offsets)) {
		return x.offsets[step+1]
	}
	return x.size
}

// step is the index entry that leads to a position.
func (f *File) step(pos int64) int64 { return (pos - f.Base) / IndexStep }

// first is the position that an index entry leads to.
func (f *File) first(step int64) int64 { return f.Base + step*IndexStep }

// sparse returns or builds the index of a sealed file up to position end. It is kept if the file is final.
func (f *File) sparse(fd io.ReaderAt, end int64, final bool) (*sparseIndex, error) {
	if x := f.Index.Load(); x != nil {
		return x, nil
	}
	f.indexMu.Lock()
	defer f.indexMu.Unlock()
	if x := f.Index.Load(); x != nil {
		return x, nil
	}
	x := &sparseIndex{size: f.size.Load()}
	r := bufio.NewReaderSize(io.NewSectionReader(fd, 0, x.size), 64<<10)
	off := int64(0)
	for pos := f.Base - 1; pos < end; pos++ {
		if pos >= f.Base && (pos-f.Base)%IndexStep == 0 {
			x.offsets = append(x.offsets, off)
		}
		size, err := binary.ReadUvarint(r)
		if err != nil || size > math.MaxInt32 {
			return nil, Corruptf(f.Path, pos, "no entry at byte %d", off)
		}
		if _, err := r.Discard(int(size)); err != nil {
			return nil, Corruptf(f.Path, pos, "the entry at byte %d is incomplete", off)
		}
		off += StoredSize(int(size))
	}
	if final {
		f.Index.Store(x)
	}
	return x, nil
}

// sealedFile is a file whose WAL is closed, opened for one read.
type sealedFile struct {
	*File
	owner *Log
	fd    io.ReaderAt
	index *sparseIndex
	end   int64 // first position after the file
	// final means that the file no longer changes. The last file of a writable log is not final: its WAL is just
	// being closed, and nothing read from it may be cached.
	final bool
	into  *bufpool.Buffer // for the records that are read; may be nil
}

// read fills b from a byte offset on, for the entry of a position.
func (f *sealedFile) read(b []byte, position, off int64) error {
	// A reader of old files never blocks, so a runnable writer could wait up to 10 ms on a busy machine. Yielding
	// before each read lowers the p99.9 of a paced writer, with two readers on two processors, from 19.5 ms to 4.8 ms
	// at the same read speed. Each yield can cost the reader those 10 ms, so it skips entries without one.
	if len(b) > entryOverhead {
		runtime.Gosched()
	}
	n, err := f.fd.ReadAt(b, off)
	if n == len(b) {
		return nil
	}
	if err == nil || errors.Is(err, io.EOF) {
		return Corruptf(f.Path, position, "the file ends at byte %d of %d", off+int64(n), f.index.size)
	}
	return err
}

func (f *sealedFile) missing(position, off int64) error {
	return Corruptf(f.Path, position, "no entry at byte %d", off)
}

func (f *sealedFile) corrupt(position, off int64) error {
	return Corruptf(f.Path, position, "the entry at byte %d fails its checksum", off)
}

// cursorAt returns a new cursor at the step that holds a position.
func (f *sealedFile) cursorAt(position int64) cursor {
	step := f.step(position)
	return cursor{file: f.File, position: f.first(step), off: f.index.offsets[step]}
}

// verify checks the first entry of b against a position, and returns the record, which ends it, and its stored size.
func verify(b []byte, position int64) (rec []byte, n int, ok bool) {
	entry, n, ok := CutEntry(b)
	if !ok {
		return nil, 0, false
	}
	rec, _, ok = OpenEntry(entry, position)
	return rec, n, ok && !IsHeader(rec)
}

// sealed opens file i of the log, whose WAL is closed, for reading. The caller must call done.
func (c *Log) sealed(files []*File, i int) (f *sealedFile, done func(), err error) {
	if i+1 < len(files) {
		return c.openSealed(files[i], files[i+1].Base, true)
	}
	return c.openSealed(files[i], c.written.Load()+1, c.Frozen)
}

func (c *Log) openSealed(lf *File, end int64, final bool) (_ *sealedFile, done func(), err error) {
	fd, err := c.Handles.Acquire(lf.Path)
	if err != nil {
		return nil, nil, err
	}
	x, err := lf.sparse(fd, end, final)
	if err != nil {
		c.Handles.Release(fd)
		return nil, nil, err
	}
	f := &sealedFile{File: lf, owner: c, fd: fd, index: x, end: end, final: final}
	return f, func() { c.Handles.Release(fd) }, nil
}

// readSealed appends the records of units, which are ascending and in file i, to out. continues means that the read
// started in the previous file.
func (c *Log) readSealed(files []*File, i int, units []consumequeue.Unit, continues bool, out [][]byte, into *bufpool.Buffer) ([][]byte, error) {
	f, done, err := c.sealed(files, i)
	if err != nil {
		return out, err
	}
	defer done()
	f.into = into
	for len(units) > 0 {
		n := 1
		start := f.index.offsets[f.step(units[0].Position)]
		for n < len(units) {
			step := f.step(units[n].Position)
			if step-f.step(units[n-1].Position) > 1 || f.index.end(step)-start > maxSpan {
				break
			}
			n++
		}
		if out, err = f.readSpan(units[:n], continues, out); err != nil {
			return out, err
		}
		units = units[n:]
	}
	return out, nil
}

// readSpan reads nearby units: sequential ones with a cursor, and a few random ones through the block cache.
func (f *sealedFile) readSpan(units []consumequeue.Unit, continues bool, out [][]byte) ([][]byte, error) {
	first, last := units[0].Position, units[len(units)-1].Position
	wanted := int64(0)
	for _, u := range units {
		wanted += int64(u.Size) + entryOverhead
	}
	cur, found := f.owner.cursors.take(f.File, first) // a file that is not final has no cursors
	if !found {
		cur = f.cursorAt(first)
		if continues && first < f.Base+cursorReach {
			cur.runs = scanRuns
		}
	}
	to := f.index.end(f.step(last))
	span := to - cur.off
	few := wanted < span/2
	if wanted < span/4 && cur.runs < scanRuns {
		n := 0
		var err error
		if out, n, err = f.readBlocks(units, out, &cur); err != nil {
			return out, err
		}
		if units = units[n:]; len(units) == 0 {
			f.leave(cur)
			return out, nil
		}
		if n > 0 {
			f.owner.cursors.drop(&cur)
			cur = f.cursorAt(units[0].Position)
		}
	}
	switch {
	case cur.runs > 0:
		to = f.index.size // read ahead to fill the buffer
	case few && span > maxBlock:
		to = 0 // the skipped entries are large: read only their lengths
	case cur.position == first && last-first == int64(len(units)-1):
		to = min(to, cur.off+wanted) // no read-ahead
	}
	out, err := f.readWith(&cur, units, to, out)
	if err != nil {
		f.owner.cursors.drop(&cur)
		return out, err
	}
	f.leave(cur)
	return out, nil
}

// leave stores a cursor for a later sequential read.
func (f *sealedFile) leave(cur cursor) {
	if f.final {
		f.owner.cursors.put(cur)
	} else {
		f.owner.cursors.drop(&cur)
	}
}

// readWith reads units with a cursor, and reads ahead up to byte offset to.
func (f *sealedFile) readWith(cur *cursor, units []consumequeue.Unit, to int64, out [][]byte) ([][]byte, error) {
	kept := len(out) // the records from here on must be copied out of the buffer
	for _, u := range units {
		for cur.position < u.Position {
			if _, n, ok := CutEntry(cur.buf[cur.at:]); ok {
				cur.step(n)
				continue
			}
			f.into.Keep(out[kept:])
			kept = len(out)
			if err := cur.skip(f, to); err != nil {
				return out, err
			}
		}
		own := false
		rec, n, ok := verify(cur.buf[cur.at:], u.Position)
		if !ok {
			f.into.Keep(out[kept:])
			kept = len(out)
			entry, large, err := cur.fetch(f, to)
			if err != nil {
				return out, err
			}
			if rec, n, ok = verify(entry, u.Position); !ok {
				return out, f.corrupt(u.Position, cur.off)
			}
			own = large
		}
		if len(rec) != int(u.Size) {
			f.into.Keep(out[kept:])
			return out, mismatchf(f.Path, u.Position, "the record has %d bytes, but its consume-queue entry has size %d", len(rec), u.Size)
		}
		if own {
			kept++
		}
		cur.step(n)
		out = append(out, rec)
	}
	f.into.Keep(out[kept:])
	return out, nil
}

func ownCopy(rec []byte) []byte {
	rec = append([]byte(nil), rec...)
	return rec[:len(rec):len(rec)]
}

// readBlocks reads the units whose blocks are available, returns their number, and leaves the cursor after them.
func (f *sealedFile) readBlocks(units []consumequeue.Unit, out [][]byte, cur *cursor) (_ [][]byte, n int, err error) {
	var b *recordBlock
	for i, u := range units {
		if step := f.step(u.Position); b == nil || b.first != f.first(step) {
			if b = f.owner.Cache.block(f, step); b == nil {
				return out, i, nil
			}
		}
		rec := b.record(u.Position)
		if len(rec) != int(u.Size) {
			return out, i, mismatchf(f.Path, u.Position, "the record has %d bytes, but its consume-queue entry has size %d", len(rec), u.Size)
		}
		out = append(out, rec)
		f.into.Keep(out[len(out)-1:]) // so that it does not keep the block in memory
	}
	f.owner.cursors.drop(cur)
	cur.position = units[len(units)-1].Position
	cur.off = f.index.offsets[f.step(cur.position)] + int64(b.ends[cur.position-b.first])
	cur.position++
	return out, len(units), nil
}

// readRecord reads one record whose block is not in the cache.
func (f *sealedFile) readRecord(position int64) ([]byte, error) {
	if b := f.owner.Cache.load(f, f.step(position)); b != nil {
		return ownCopy(b.record(position)), nil
	}
	return f.readAlone(position)
}

// readAlone reads one record.
func (f *sealedFile) readAlone(position int64) ([]byte, error) {
	cur := f.cursorAt(position)
	to := f.index.end(f.step(position))
	if to-cur.off > maxBlock {
		to = 0 // read only the lengths up to the record
	}
	defer f.owner.cursors.drop(&cur)
	for cur.position < position {
		if err := cur.skip(f, to); err != nil {
			return nil, err
		}
	}
	return cur.read(f, to)
}

// LastRecord reads the last record of a file, without the block cache. end is the first position of the next file.
func (c *Log) LastRecord(f *File, end int64) ([]byte, error) {
	sealed, done, err := c.openSealed(f, end, true)
	if err != nil {
		return nil, err
	}
	defer done()
	return sealed.readAlone(end - 1)
}
