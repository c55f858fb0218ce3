package commitlog

import (
	"sync"
	"sync/atomic"
)

const (
	// ScanBytes is the buffer size of a sequential reader.
	ScanBytes = 64 << 10
	// cursorReach is how many records a reader may skip and still count as sequential.
	cursorReach = 128
	// scanRuns is the number of sequential short reads after which a reader bypasses the block cache.
	scanRuns = 2
)

// scanBuffer is a reused read buffer. Callers get copies of its content.
type scanBuffer [ScanBytes]byte

// cursor is a reader's place in a sealed file, with the bytes that it has read ahead.
type cursor struct {
	file     *File
	position int64
	off      int64 // byte offset of the entry of position

	memory *scanBuffer // nil while there is none
	buf    []byte      // the filled prefix of memory
	at     int         // where in buf the entry of position begins

	runs int                     // how often a read has resumed from it
	slot *atomic.Pointer[cursor] // the slot that it was taken from; nil for a new one
}

// step advances past an entry of n bytes.
func (c *cursor) step(n int) {
	c.at = min(len(c.buf), c.at+n)
	c.off += int64(n)
	c.position++
}

// skip advances past the entry at the cursor, and reads only its length. It reads ahead up to byte offset to.
func (c *cursor) skip(f *sealedFile, to int64) error {
	n, err := c.measure(f, to)
	if err == nil {
		c.step(n)
	}
	return err
}

// measure returns the bytes that the entry at the cursor takes.
func (c *cursor) measure(f *sealedFile, to int64) (int, error) {
	size, k := canonicalUvarint(c.buf[c.at:])
	if k == 0 {
		if err := c.fill(f, entryOverhead, to); err != nil {
			return 0, err
		}
		size, k = canonicalUvarint(c.buf[c.at:])
	}
	if k == 0 || size > uint64(f.index.size-c.off)-uint64(k) {
		return 0, f.missing(c.position, c.off)
	}
	return k + int(size), nil
}

// fetch returns the entry at the cursor, with its length prefix. own means that it exceeds the buffer and is a copy.
func (c *cursor) fetch(f *sealedFile, to int64) (entry []byte, own bool, err error) {
	n, err := c.measure(f, to)
	switch {
	case err != nil:
		return nil, false, err
	case n > ScanBytes:
		entry = make([]byte, n)
		return entry, true, f.read(entry, c.position, c.off)
	case n > len(c.buf)-c.at:
		err = c.fill(f, n, to)
	}
	if err != nil {
		return nil, false, err
	}
	return c.buf[c.at : c.at+n], false, nil
}

// read returns a copy of the record at the cursor.
func (c *cursor) read(f *sealedFile, to int64) ([]byte, error) {
	entry, own, err := c.fetch(f, to)
	if err != nil {
		return nil, err
	}
	rec, _, ok := verify(entry, c.position)
	if !ok {
		return nil, f.corrupt(c.position, c.off)
	}
	if !own {
		rec = ownCopy(rec)
	}
	return rec, nil
}

// fill buffers at least need bytes from the cursor, unless the file ends, and reads ahead up to byte offset to.
func (c *cursor) fill(f *sealedFile, need int, to int64) error {
	if c.memory == nil {
		c.memory = f.owner.cursors.newBuffer()
	}
	have := copy(c.memory[:], c.buf[c.at:])
	c.buf, c.at = c.memory[:have], 0
	size := min(max(c.off+int64(need), to), f.index.size, c.off+ScanBytes) - c.off
	if size <= int64(have) {
		return f.missing(c.position, c.off)
	}
	if err := f.read(c.memory[have:size], c.position, c.off+int64(have)); err != nil {
		return err
	}
	c.buf = c.memory[:size]
	return nil
}

// cursors holds the places where recent reads stopped, for any read that resumes there. Scans have their own ring, so
// that random reads do not evict them, and keep their slot, so that a fast scan does not evict a slow one.
type cursors struct {
	fresh, scanning cursorRing
	buffers         sync.Pool // of *scanBuffer
}

type cursorRing struct {
	slots [8]atomic.Pointer[cursor]
	turn  atomic.Uint32
}

// take returns a cursor at a position of a file or shortly before.
func (c *cursors) take(f *File, position int64) (cursor, bool) {
	for _, ring := range []*cursorRing{&c.scanning, &c.fresh} {
		for i := range ring.slots {
			slot := &ring.slots[i]
			cur := slot.Load()
			if cur == nil || cur.file != f || cur.position > position || cur.position < position-cursorReach {
				continue
			}
			if slot.CompareAndSwap(cur, nil) {
				taken := *cur
				taken.slot = slot
				taken.runs++
				return taken, true
			}
		}
	}
	return cursor{}, false
}

// put stores a cursor for a later read, and releases its buffer if that is empty.
func (c *cursors) put(cur cursor) {
	ring := &c.fresh
	if cur.runs > 0 && cur.memory != nil {
		ring = &c.scanning
	}
	if cur.at == len(cur.buf) {
		c.drop(&cur)
	}
	slot := cur.slot
	cur.slot = nil
	if slot != nil && ring.has(slot) && slot.CompareAndSwap(nil, &cur) {
		return
	}
	if old := ring.freeSlot().Swap(&cur); old != nil {
		c.recycle(old.memory) // no other reader can take it now
	}
}

// drop releases a cursor's buffer.
func (c *cursors) drop(cur *cursor) {
	c.recycle(cur.memory)
	cur.memory = nil
	cur.buf = nil
	cur.at = 0
}

func (c *cursors) newBuffer() *scanBuffer {
	if b, ok := c.buffers.Get().(*scanBuffer); ok {
		return b
	}
	return new(scanBuffer)
}

func (c *cursors) recycle(b *scanBuffer) {
	if b != nil {
		c.buffers.Put(b)
	}
}

func (r *cursorRing) has(slot *atomic.Pointer[cursor]) bool {
	for i := range r.slots {
		if slot == &r.slots[i] {
			return true
		}
	}
	return false
}

// freeSlot returns an empty slot, or else the next one to evict.
func (r *cursorRing) freeSlot() *atomic.Pointer[cursor] {
	for i := range r.slots {
		if slot := &r.slots[i]; slot.Load() == nil {
			return slot
		}
	}
	return &r.slots[r.turn.Add(1)%uint32(len(r.slots))]
}
