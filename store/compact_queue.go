package store

import (
	"cmp"
	"encoding/binary"
	"math"
	"slices"
	"sort"
)

// A compacted queue has two parts. From its floor on it is an ordinary consume queue.
// Below the floor it holds only survivors: copies of the records that a compaction kept.
// The units below the floor stay until their files are deleted, but are not read.
//
// A carried queue (see Store.Carry) has the same parts. Its survivors are consecutive but
// for the gaps of Rule.SparseTo, and retention may delete them.

// survivor is the consume-queue entry of a copy.
type survivor struct {
	offset, position int64
	time             int64 // of the message, milliseconds
	size, tags       int32 // size is that of the log entry
}

const survivorSize = 32 // in a checkpoint

func (e survivor) unit() unit { return unit{position: e.position, size: e.size, tags: int64(e.tags)} }

// survivors is the state that copies and sweeps give a queue.
type survivors struct {
	floor   int64
	sweptAt int64 // position of the last sweep; 0 = none
	oldest  int64 // no copy and no sweep that is needed lies before it; 0 = there is none
	keyed   bool  // the queue is compacted, not carried
	want    int64 // if keyed: copies below the floor, as counted by the last sweep
	from    int64 // otherwise: copies below this offset are not read

	// list may hold copies at or above the floor, from a compaction that has not ended.
	// Only list[:sorted] is ordered by offset and free of duplicates: a replay meets copies
	// in any order, and inserting each would take quadratic time.
	list   []survivor
	sorted int
}

func searchOffset(list []survivor, offset int64) (int, bool) {
	return slices.BinarySearchFunc(list, offset, func(e survivor, offset int64) int { return cmp.Compare(e.offset, offset) })
}

// add adds a copy, which replaces an earlier one of its offset.
func (c *survivors) add(e survivor) {
	c.oldest = cmp.Or(c.oldest, e.position)
	i, found := searchOffset(c.list[:c.sorted], e.offset)
	if found {
		c.list[i] = e
		return
	}
	if i == len(c.list) {
		c.sorted++
	}
	c.list = append(c.list, e)
}

// all returns the copies by offset.
func (c *survivors) all() []survivor {
	if c.sorted < len(c.list) {
		slices.SortFunc(c.list, func(a, b survivor) int {
			return cmp.Or(cmp.Compare(a.offset, b.offset), cmp.Compare(b.position, a.position))
		})
		c.list = slices.CompactFunc(c.list, func(a, b survivor) bool { return a.offset == b.offset })
		c.sorted = len(c.list)
	}
	return c.list
}

// below returns the copies below an offset.
func (c *survivors) below(offset int64) []survivor {
	n, _ := searchOffset(c.all(), offset)
	return c.list[:n]
}

// keep removes the copies outside the positions [first, last].
func (c *survivors) keep(first, last int64) {
	c.list = slices.DeleteFunc(c.all(), func(e survivor) bool { return e.position < first || e.position > last })
	if len(c.list) < cap(c.list)/2 {
		c.list = slices.Clone(c.list)
	}
	c.sorted, c.oldest = len(c.list), 0
	if c.keyed && c.sweptAt >= first {
		c.oldest = c.sweptAt
	}
	for _, e := range c.list {
		c.oldest = min(cmp.Or(c.oldest, e.position), e.position)
	}
}

// sweep applies the sweep at a position.
func (c *survivors) sweep(w *sweepRecord, position int64) {
	c.floor, c.sweptAt, c.keyed = max(c.floor, w.floor), position, c.keyed || !w.carries
	c.want, c.from = w.survivors, w.from
	c.list = slices.Delete(c.all(), 0, len(c.below(w.from)))
	c.sorted = len(c.list)
	c.keep(w.upTo+1, position)
}

// dispatchCompaction applies a copy, a sweep, or the flag of a compacted record. trimmed
// means that the log may lack the beginning of the queue.
func (s *Store) dispatchCompaction(q *queue, r *slot, trimmed bool) {
	s.compactedAt.Store(r.unit.position) // first: see fillCheckpoint
	if r.sweep != nil {
		s.sweptAt.Store(r.unit.position) // first: see Store.limitByCompacted
		if s.live {
			defer s.wakeJanitor()
		}
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	q.sparse.CompareAndSwap(nil, new(survivors))
	c, end := q.sparse.Load(), q.maxLocked()
	c.keyed = c.keyed || r.compacted
	switch {
	case r.copy != nil:
		c.add(*r.copy)
	case r.sweep != nil:
		c.sweep(r.sweep, r.unit.position)
		if end > 0 || !trimmed { // after a salvage the last offsets may be given out again
			c.floor = min(c.floor, end)
		}
	}
	if !c.keyed {
		s.carried.Store(true)
	}
}

// isCompacted reports whether the queue keeps the latest record of each key.
func (q *queue) isCompacted() bool {
	c := q.sparse.Load()
	if c == nil {
		return false
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	return c.keyed
}

// sparsePart describes a compacted queue below its first ordinary record.
type sparsePart struct {
	list    []survivor // of the queue, valid under its lock only
	end     int64      // offset of the first ordinary record
	keyed   bool       // see survivors
	partial bool       // survivors of a keyed queue are missing
}

// sparseLocked returns the sparse part, which is empty in a queue that is not compacted.
func (q *queue) sparseLocked() sparsePart {
	c := q.sparse.Load()
	if c == nil {
		return sparsePart{end: q.min}
	}
	end := min(max(c.floor, q.min), q.maxLocked())
	list := c.below(end)
	if !c.keyed {
		i, _ := searchOffset(list, c.from)
		return sparsePart{list: list[i:], end: end}
	}
	return sparsePart{list: list, end: end, keyed: true, partial: int64(len(list)) < c.want || c.floor < q.min}
}

func (p sparsePart) min() int64 {
	if len(p.list) > 0 {
		return p.list[0].offset
	}
	return p.end
}

// readable returns the offsets that Get serves.
func (q *queue) readable() Range {
	q.mu.Lock()
	defer q.mu.Unlock()
	return Range{Min: q.sparseLocked().min(), Max: q.maxLocked()}
}

// sparseFrom returns the sparse part with a copy of up to limit survivors from an offset
// on, and the bounds of the queue.
func (q *queue) sparseFrom(offset int64, limit int) (sparsePart, Range) {
	q.mu.Lock()
	defer q.mu.Unlock()
	p := q.sparseLocked()
	bounds := Range{Min: p.min(), Max: q.maxLocked()}
	i, _ := searchOffset(p.list, offset)
	p.list = slices.Clone(p.list[i : i+min(limit, len(p.list)-i)])
	return p, bounds
}

// survivorsAround returns the offsets of the last survivor stored before a time and of the
// first one stored then or later, or -1. end is that of the sparse part.
func (q *queue) survivorsAround(millis int64) (before, from, end int64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	p := q.sparseLocked()
	before, from = -1, -1
	i := sort.Search(len(p.list), func(i int) bool { return p.list[i].time >= millis })
	if i > 0 {
		before = p.list[i-1].offset
	}
	if i < len(p.list) {
		from = p.list[i].offset
	}
	return before, from, p.end
}

// eachSurvivor calls f, with mu held, for the survivors from an offset on that lie up to a
// position. It returns the offset of the first ordinary record from that offset on.
func (q *queue) eachSurvivor(from, upTo int64, f func(survivor)) int64 {
	q.mu.Lock()
	defer q.mu.Unlock()
	p := q.sparseLocked()
	i, _ := searchOffset(p.list, from)
	for _, e := range p.list[i:] {
		if e.position <= upTo {
			f(e)
		}
	}
	return max(from, p.end)
}

func (q *queue) survivorCount() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return len(q.sparseLocked().list)
}

// minAfterTrim returns the first readable offset after t and trimCarried.
func (q *queue) minAfterTrim(t queueTrim, before int64) int64 {
	q.mu.Lock()
	defer q.mu.Unlock()
	p := q.sparseLocked()
	if t.min > p.end {
		return t.min
	}
	if len(p.list) > 0 && q.sparse.Load().oldest < before {
		for i, e := range slices.Backward(p.list) {
			if e.position < before {
				p.list = p.list[i+1:]
				break
			}
		}
	}
	return p.min()
}

// trimCarried follows the trim of a queue whose ordinary records began at offset dense. In a
// carried queue it removes the copies before a position, and hides all that precede a deleted
// record, so that the queue has no gap.
func (q *queue) trimCarried(before, dense int64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	c := q.sparse.Load()
	if c == nil || c.keyed {
		return
	}
	if q.min > max(dense, c.floor) {
		c.from = q.min
	}
	if c.oldest == 0 || c.oldest >= before {
		return
	}
	for _, e := range c.below(c.floor) {
		if e.position < before {
			c.from = max(c.from, e.offset+1)
		}
	}
	c.keep(before, math.MaxInt64)
}

// holdsCopy reports whether the copy at a position is in its queue, or has been replaced
// by one after position asOf.
func (s *Store) holdsCopy(key QueueID, offset, position, asOf int64) bool {
	q := s.queues.get(key)
	if q == nil {
		return false
	}
	p, _ := q.sparseFrom(offset, 1)
	return len(p.list) > 0 && p.list[0].offset == offset && (p.list[0].position == position || p.list[0].position > asOf)
}

// keepSurvivors removes the copies outside the positions [first, last] from a queue that
// was loaded from a checkpoint.
func (q *queue) keepSurvivors(first, last int64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	c := q.sparse.Load()
	if c == nil {
		return
	}
	if c.sweptAt > last { // the original records that are left take over
		c.floor, c.sweptAt, c.want, c.from = 0, 0, 0, 0
	}
	c.keep(first, last)
}

// cloneSurvivors returns a sorted copy of the queue's survivors, or nil.
func (q *queue) cloneSurvivors() *survivors {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.sparse.Load().clone()
}

func (c *survivors) clone() *survivors {
	if c == nil {
		return nil
	}
	list := slices.Clone(c.all())
	own := *c
	own.list = list
	return &own
}

// survivors writes the section of one compacted queue.
func (w *checkpointWriter) survivors(id uint32, c *survivors) error {
	be := binary.BigEndian
	b := be.AppendUint32(w.buf[:0], id)
	b = be.AppendUint64(b, uint64(c.floor))
	b = be.AppendUint64(b, uint64(c.sweptAt))
	b = be.AppendUint64(b, uint64(sweepCount(!c.keyed, c.want, c.from)))
	b = be.AppendUint32(b, uint32(len(c.list)))
	for _, e := range c.list {
		if err := w.put(b); err != nil {
			return err
		}
		b = be.AppendUint64(w.buf[:0], uint64(e.offset))
		b = be.AppendUint64(b, uint64(e.position))
		b = be.AppendUint64(b, uint64(e.time))
		b = be.AppendUint32(b, uint32(e.size))
		b = be.AppendUint32(b, uint32(e.tags))
	}
	return w.put(b)
}

// survivors reads the sections of the compacted queues, which end a checkpoint.
func (r *checkpointReader) survivors(queues []queueState) {
	for len(r.b) > 0 && !r.bad {
		id := r.u32()
		c := &survivors{floor: r.i64(), sweptAt: r.i64()}
		var carries bool
		carries, c.want, c.from = parseSweepCount(int64(r.u32())<<32 | int64(r.u32()))
		c.keyed = !carries
		for n := r.count(survivorSize); n > 0; n-- {
			c.add(survivor{offset: r.i64(), position: r.i64(), time: r.i64(), size: int32(r.u32()), tags: int32(r.u32())})
		}
		if r.bad = r.bad || int64(id) >= int64(len(queues)); !r.bad {
			queues[id].survivors = c
		}
	}
}
