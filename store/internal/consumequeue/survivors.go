package consumequeue

import (
	"cmp"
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

// Survivor is the consume-queue entry of a copy.
type Survivor struct {
	Offset, Position int64
	Time             int64 // of the message, milliseconds
	Size, Tags       int32 // size is that of the log entry
}

const SurvivorSize = 32 // in a checkpoint

// Unit returns the survivor's consume-queue entry.
func (e Survivor) Unit() Unit { return Unit{Position: e.Position, Size: e.Size, Tags: int64(e.Tags)} }

// Survivors is the state that copies and sweeps give a queue.
type Survivors struct {
	Floor   int64
	SweptAt int64 // position of the last sweep; 0 = none
	oldest  int64 // lowest position of a needed copy or sweep; 0 = none
	Keyed   bool  // the queue is compacted, not carried
	Want    int64 // if keyed: copies below the floor, as counted by the last sweep
	From    int64 // otherwise: copies below this offset are not read

	// List may hold copies at or above the floor, from an unfinished compaction. Only List[:sorted] is ordered by
	// offset and has no duplicates: a replay finds copies in any order, and inserting each is quadratic.
	List   []Survivor
	sorted int
}

// Sweep ends a compaction of one queue.
type Sweep struct {
	Key       Key
	UpTo      int64 // copies up to this position leave the queue
	Floor     int64 // so do the original records below this offset
	Survivors int64 // copies that must remain

	Carries bool  // a sweep of Store.Carry, which uses From instead of Survivors
	From    int64 // copies below this offset leave the queue
}

func searchOffset(list []Survivor, offset int64) (int, bool) {
	return slices.BinarySearchFunc(list, offset, func(e Survivor, offset int64) int { return cmp.Compare(e.Offset, offset) })
}

// Add adds a copy, which replaces an earlier one of its offset.
func (c *Survivors) Add(e Survivor) {
	c.oldest = cmp.Or(c.oldest, e.Position)
	i, found := searchOffset(c.List[:c.sorted], e.Offset)
	if found {
		c.List[i] = e
		return
	}
	if i == len(c.List) {
		c.sorted++
	}
	c.List = append(c.List, e)
}

// All returns the copies by offset.
func (c *Survivors) All() []Survivor {
	if c.sorted < len(c.List) {
		slices.SortFunc(c.List, func(a, b Survivor) int {
			return cmp.Or(cmp.Compare(a.Offset, b.Offset), cmp.Compare(b.Position, a.Position))
		})
		c.List = slices.CompactFunc(c.List, func(a, b Survivor) bool { return a.Offset == b.Offset })
		c.sorted = len(c.List)
	}
	return c.List
}

// below returns the copies below an offset.
func (c *Survivors) below(offset int64) []Survivor {
	n, _ := searchOffset(c.All(), offset)
	return c.List[:n]
}

// keep removes the copies outside the positions [first, last].
func (c *Survivors) keep(first, last int64) {
	c.List = slices.DeleteFunc(c.All(), func(e Survivor) bool { return e.Position < first || e.Position > last })
	if len(c.List) < cap(c.List)/2 {
		c.List = slices.Clone(c.List)
	}
	c.sorted, c.oldest = len(c.List), 0
	if c.Keyed && c.SweptAt >= first {
		c.oldest = c.SweptAt
	}
	for _, e := range c.List {
		c.oldest = min(cmp.Or(c.oldest, e.Position), e.Position)
	}
}

// Sweep applies the sweep at a position.
func (c *Survivors) Sweep(w *Sweep, position int64) {
	c.Floor = max(c.Floor, w.Floor)
	c.SweptAt = position
	c.Keyed = c.Keyed || !w.Carries
	c.Want, c.From = w.Survivors, w.From
	c.List = slices.Delete(c.All(), 0, len(c.below(w.From)))
	c.sorted = len(c.List)
	c.keep(w.UpTo+1, position)
}

// CompactLocked makes the queue sparse and applies the copy or sweep at a position, if there is
// one. keyed makes it a compacted queue, and the result reports whether it is one. trimmed means
// that the log may lack the start of the queue.
func (q *Queue) CompactLocked(copied *Survivor, w *Sweep, position int64, keyed, trimmed bool) bool {
	q.sparse.CompareAndSwap(nil, new(Survivors))
	c, end := q.sparse.Load(), q.maxLocked()
	c.Keyed = c.Keyed || keyed
	switch {
	case copied != nil:
		c.Add(*copied)
	case w != nil:
		c.Sweep(w, position)
		if end > 0 || !trimmed { // after a salvage the last offsets may be assigned again
			c.Floor = min(c.Floor, end)
		}
	}
	return c.Keyed
}

// IsSparse reports whether the queue is compacted or carried. It takes no lock.
func (q *Queue) IsSparse() bool { return q.sparse.Load() != nil }

// SparseEnd returns SparsePart.End, or 0 for a queue that is not sparse.
func (q *Queue) SparseEnd() int64 {
	if !q.IsSparse() {
		return 0
	}
	q.Mu.Lock()
	defer q.Mu.Unlock()
	return q.sparseLocked().End
}

// IsCompacted reports whether the queue keeps the latest record of each key.
func (q *Queue) IsCompacted() bool {
	c := q.sparse.Load()
	if c == nil {
		return false
	}
	q.Mu.Lock()
	defer q.Mu.Unlock()
	return c.Keyed
}

// SparsePart describes a compacted queue below its first ordinary record.
type SparsePart struct {
	List    []Survivor // of the queue, valid under its lock only
	End     int64      // offset of the first ordinary record
	Keyed   bool       // see Survivors
	Partial bool       // survivors of a keyed queue are missing
}

// sparseLocked returns the sparse part, which is empty in a queue that is not compacted.
func (q *Queue) sparseLocked() SparsePart {
	c := q.sparse.Load()
	if c == nil {
		return SparsePart{End: q.min}
	}
	end := min(max(c.Floor, q.min), q.maxLocked())
	list := c.below(end)
	if !c.Keyed {
		i, _ := searchOffset(list, c.From)
		return SparsePart{List: list[i:], End: end}
	}
	return SparsePart{List: list, End: end, Keyed: true, Partial: int64(len(list)) < c.Want || c.Floor < q.min}
}

// Min returns the first readable offset.
func (p SparsePart) Min() int64 {
	if len(p.List) > 0 {
		return p.List[0].Offset
	}
	return p.End
}

// Readable returns the offsets that Get serves.
func (q *Queue) Readable() Range {
	q.Mu.Lock()
	defer q.Mu.Unlock()
	return Range{Min: q.sparseLocked().Min(), Max: q.maxLocked()}
}

// ReadableIn returns the offsets from first and below end that have a record, in order.
func (q *Queue) ReadableIn(first, end int64) (parts []Range) {
	q.Mu.Lock()
	defer q.Mu.Unlock()
	add := func(r Range) {
		last := len(parts) - 1
		if last >= 0 && parts[last].Max == r.Min {
			parts[last].Max = r.Max
		} else {
			parts = append(parts, r)
		}
	}
	p := q.sparseLocked()
	low, _ := searchOffset(p.List, first)
	high, _ := searchOffset(p.List, max(first, end))
	for _, e := range p.List[low:high] {
		add(Range{e.Offset, e.Offset + 1})
	}
	dense := Range{max(first, p.End), min(end, q.maxLocked())}
	if dense.Min < dense.Max {
		add(dense)
	}
	return parts
}

// SparseFrom returns the sparse part with a copy of up to limit survivors from an offset
// on, and the bounds of the queue.
func (q *Queue) SparseFrom(offset int64, limit int) (SparsePart, Range) {
	q.Mu.Lock()
	defer q.Mu.Unlock()
	p := q.sparseLocked()
	bounds := Range{Min: p.Min(), Max: q.maxLocked()}
	i, _ := searchOffset(p.List, offset)
	p.List = slices.Clone(p.List[i : i+min(limit, len(p.List)-i)])
	return p, bounds
}

// SurvivorsAround returns the offsets of the last survivor stored before a time and of the
// first one stored then or later, or -1. end is that of the sparse part.
func (q *Queue) SurvivorsAround(millis int64) (before, from, end int64) {
	q.Mu.Lock()
	defer q.Mu.Unlock()
	p := q.sparseLocked()
	before, from = -1, -1
	i := sort.Search(len(p.List), func(i int) bool { return p.List[i].Time >= millis })
	if i > 0 {
		before = p.List[i-1].Offset
	}
	if i < len(p.List) {
		from = p.List[i].Offset
	}
	return before, from, p.End
}

// EachSurvivor calls f, with Mu held, for the survivors from an offset on and up to a position. It returns the offset
// of the first ordinary record from that offset on.
func (q *Queue) EachSurvivor(from, upTo int64, f func(Survivor)) int64 {
	q.Mu.Lock()
	defer q.Mu.Unlock()
	p := q.sparseLocked()
	i, _ := searchOffset(p.List, from)
	for _, e := range p.List[i:] {
		if e.Position <= upTo {
			f(e)
		}
	}
	return max(from, p.End)
}

// Unswept returns the copies whose originals are still the readable ones, by offset.
func (q *Queue) Unswept() []Survivor {
	c := q.sparse.Load()
	if c == nil {
		return nil
	}
	q.Mu.Lock()
	defer q.Mu.Unlock()
	swept := c.below(q.sparseLocked().End)
	return slices.Clone(c.List[len(swept):])
}

// SurvivorCount returns the number of survivors.
func (q *Queue) SurvivorCount() int {
	q.Mu.Lock()
	defer q.Mu.Unlock()
	return len(q.sparseLocked().List)
}

// SurvivorBytes returns the size of the survivors' records.
func (q *Queue) SurvivorBytes() (bytes int64) {
	q.Mu.Lock()
	defer q.Mu.Unlock()
	for _, e := range q.sparseLocked().List {
		bytes += int64(e.Size)
	}
	return bytes
}

// MinAfterTrim returns the first readable offset after t and TrimCarried.
func (q *Queue) MinAfterTrim(t Trim, before int64) int64 {
	q.Mu.Lock()
	defer q.Mu.Unlock()
	p := q.sparseLocked()
	if t.Min > p.End {
		return t.Min
	}
	if len(p.List) > 0 && q.sparse.Load().oldest < before {
		for i, e := range slices.Backward(p.List) {
			if e.Position < before {
				p.List = p.List[i+1:]
				break
			}
		}
	}
	return p.Min()
}

// TrimCarried follows the trim of a queue whose ordinary records began at offset dense. In a carried queue it removes
// the copies before a position, and hides all that precede a deleted record, so that the queue has no gap.
func (q *Queue) TrimCarried(before, dense int64) {
	q.Mu.Lock()
	defer q.Mu.Unlock()
	c := q.sparse.Load()
	if c == nil || c.Keyed {
		return
	}
	if q.min > max(dense, c.Floor) {
		c.From = q.min
	}
	if c.oldest == 0 || c.oldest >= before {
		return
	}
	for _, e := range c.below(c.Floor) {
		if e.Position < before {
			c.From = max(c.From, e.Offset+1)
		}
	}
	c.keep(before, math.MaxInt64)
}

// KeepSurvivors removes the copies outside the positions [first, last] from a queue that
// was loaded from a checkpoint.
func (q *Queue) KeepSurvivors(first, last int64) {
	q.Mu.Lock()
	defer q.Mu.Unlock()
	c := q.sparse.Load()
	if c == nil {
		return
	}
	if c.SweptAt > last { // the original records that are left take over
		c.Floor = 0
		c.SweptAt = 0
		c.Want = 0
		c.From = 0
	}
	c.keep(first, last)
}

// CloneSurvivors returns a sorted copy of the queue's survivors, or nil.
func (q *Queue) CloneSurvivors() *Survivors {
	q.Mu.Lock()
	defer q.Mu.Unlock()
	return q.sparse.Load().clone()
}

func (c *Survivors) clone() *Survivors {
	if c == nil {
		return nil
	}
	list := slices.Clone(c.All())
	own := *c
	own.List = list
	return &own
}

// Pin returns the lowest position that a compacted queue needs, or 0. It includes the last
// sweep, without which a replay would not know that the queue is compacted.
func (q *Queue) Pin(x *Extents) (int64, error) { return q.PinFrom(x, 0) }

// PinFrom is Pin for the records from an offset on, in any queue. It may be too low until the next sweep.
func (q *Queue) PinFrom(x *Extents, from int64) (int64, error) {
	var oldest int64
	q.Mu.Lock()
	p := q.sparseLocked()
	hasCopiesInRange := len(p.List) > 0 && p.List[len(p.List)-1].Offset >= from
	// A replay may find copies before the queue's first ordinary record. Until then they are unreadable, and no rule
	// can determine whether they are needed.
	if c := q.sparse.Load(); c != nil && (p.Keyed || q.maxLocked() == 0 || hasCopiesInRange) {
		oldest = c.oldest
	}
	q.Mu.Unlock()
	v := q.View()
	end := max(from, p.End, v.Min)
	if end == v.Min {
		return min(cmp.Or(oldest, v.First), cmp.Or(v.First, oldest)), nil
	}
	if end >= v.Max() {
		return oldest, nil
	}
	units, err := v.Units(x, end)
	if err != nil {
		return 0, err
	}
	return min(cmp.Or(oldest, math.MaxInt64), UnitAt(units, 0).Position), nil
}
