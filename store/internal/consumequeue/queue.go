package consumequeue

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"
	"sort"
	"sync"
	"sync/atomic"

	"github.com/pocketmq/pocketmq/internal/disk/vfs"
)

// ErrCorrupt reports that a block is not what was written, or contradicts an intact record. The queues can then be
// rebuilt from the log. A corrupt log forbids that, because a rebuild ends at the first corrupt record.
var ErrCorrupt = fmt.Errorf("%w: consume queue", vfs.ErrCorrupt)

const (
	// UnitSize is the size of a consume-queue unit: position 8, size 4,
	// tagsCode 8 bytes. Java: ConsumeQueue.CQ_STORE_UNIT_SIZE.
	UnitSize = 20
	// BlockUnits is the number of units in a block of an extent.
	BlockUnits = 204
	UnitBytes  = BlockUnits * UnitSize // of a full block
	// firstTail is the capacity of the tail of a queue with few records.
	firstTail = 8 * UnitSize
)

// Unit is a consume-queue entry: the location in the commit log of the record at one offset.
type Unit struct {
	Position int64
	Size     int32 // of the record
	Tags     int64
}

// AppendTo appends the stored form of u to dst.
func (u Unit) AppendTo(dst []byte) []byte {
	dst = binary.BigEndian.AppendUint64(dst, uint64(u.Position))
	dst = binary.BigEndian.AppendUint32(dst, uint32(u.Size))
	return binary.BigEndian.AppendUint64(dst, uint64(u.Tags))
}

// UnitAt reads unit i of an array of units.
func UnitAt(b []byte, i int) Unit {
	b = b[i*UnitSize : (i+1)*UnitSize]
	return Unit{
		Position: int64(binary.BigEndian.Uint64(b)),
		Size:     int32(binary.BigEndian.Uint32(b[8:])),
		Tags:     int64(binary.BigEndian.Uint64(b[12:])),
	}
}

// UnitsUpTo returns the number of leading units of b whose position is at most the given one.
func UnitsUpTo(b []byte, position int64) int {
	return sort.Search(len(b)/UnitSize, func(i int) bool { return UnitAt(b, i).Position > position })
}

// Key identifies a queue.
type Key struct {
	Topic string
	ID    int
}

// Range is the offsets from Min up to but not including Max.
type Range struct{ Min, Max int64 }

// Queue is the consume queue of one topic and queue ID: full blocks in the extents, and a tail in memory.
type Queue struct {
	Key Key
	ID  uint32 // index in the table, and owner mark of its blocks

	// Next is the next offset to assign. Dropped means that the queue has left the table and assigns none. The
	// store's append lock guards both.
	Next    int64
	Dropped bool

	// Mu guards the fields below. The arrays of blocks and tail are append-only, so readers may use them unlocked.
	Mu     sync.Mutex
	base   int64    // offset of the first unit of blocks, or of tail
	blocks []uint32 // full blocks in the extents, from base on
	tail   []byte   // the following units, fewer than BlockUnits
	min    int64    // first offset whose record is kept: base, or a little more
	first  int64    // position of that record; 0 while there is none

	sparse atomic.Pointer[Survivors] // nil unless compacted or carried; set once, and may be tested without Mu

	Reported atomic.Int64 // offsets below it were reported to Config.Removed
}

func (q *Queue) tailBaseLocked() int64 { return q.base + int64(len(q.blocks))*BlockUnits }
func (q *Queue) maxLocked() int64      { return q.tailBaseLocked() + int64(len(q.tail)/UnitSize) }

// Bounds returns the offsets of the queue, without its survivors.
func (q *Queue) Bounds() Range {
	q.Mu.Lock()
	defer q.Mu.Unlock()
	return Range{Min: q.min, Max: q.maxLocked()}
}

// Place appends the unit of the next offset. With first, a queue that never held a unit accepts any offset. After a
// vfs.ErrCorrupt nothing was placed. After another error the unit is readable, but a full block is not yet on disk.
func (q *Queue) Place(x *Extents, offset int64, u Unit, first bool) error {
	q.Mu.Lock()
	defer q.Mu.Unlock()
	return q.PlaceLocked(x, offset, u, first)
}

// PlaceLocked is Place for a caller that holds Mu.
func (q *Queue) PlaceLocked(x *Extents, offset int64, u Unit, first bool) error {
	if want := q.maxLocked(); offset != want {
		if !first || want > 0 {
			return fmt.Errorf("%w: topic %q queue %d: the record at position %d has queue offset %d, expected %d",
				vfs.ErrCorrupt, q.Key.Topic, q.Key.ID, u.Position, offset, want)
		}
		q.base, q.min = offset, offset
	}
	if q.min == offset {
		q.first = u.Position
	}
	if len(q.tail) == cap(q.tail) {
		q.tail = grownTail(q.tail, len(q.blocks) > 0)
	}
	q.tail = u.AppendTo(q.tail)
	if len(q.tail) < UnitBytes {
		return nil
	}
	n, err := x.add(q.ID, q.tailBaseLocked(), q.tail)
	q.blocks = append(q.blocks, n)
	q.tail = nil // readers may still hold it
	return err
}

// grownTail returns a copy of a tail with room for more. It doubles, so that many small
// queues take little memory, unless the queue has filled a block before.
func grownTail(tail []byte, busy bool) []byte {
	size := min(max(firstTail, 2*len(tail)), UnitBytes)
	if busy {
		size = UnitBytes
	}
	return append(make([]byte, 0, size), tail...)
}

// View is a reader's snapshot of a queue.
type View struct {
	ID     uint32
	Base   int64
	Blocks []uint32
	Tail   []byte
	Min    int64
	First  int64
}

// View returns the current entries, which can be read without the lock.
func (q *Queue) View() View {
	q.Mu.Lock()
	defer q.Mu.Unlock()
	return View{ID: q.ID, Base: q.base, Blocks: q.blocks, Tail: q.tail, Min: q.min, First: q.first}
}

// TailBase returns the offset of the first unit of the tail.
func (v *View) TailBase() int64 { return v.Base + int64(len(v.Blocks))*BlockUnits }

// Max returns the offset after the last unit.
func (v *View) Max() int64 { return v.TailBase() + int64(len(v.Tail)/UnitSize) }

// Units returns the contiguous, read-only units from an offset in [Base, Max): the rest of a block or of the tail.
func (v *View) Units(x *Extents, offset int64) ([]byte, error) {
	if t := v.TailBase(); offset >= t {
		return v.Tail[(offset-t)*UnitSize:], nil
	}
	i := (offset - v.Base) / BlockUnits
	first := v.Base + i*BlockUnits
	b, err := x.read(v.Blocks[i], v.ID, first)
	if err != nil {
		return nil, err
	}
	return b[(offset-first)*UnitSize:], nil
}

// Trim describes a queue without the records before some position. It is computed
// concurrently with reads and writes, and applied atomically.
type Trim struct {
	Queue  *Queue
	blocks int   // blocks to remove
	Min    int64 // first offset kept
	First  int64 // position of its record; 0 when none is kept
}

// PlanTrim computes the trim that removes records before a position. It may read a few blocks.
func (q *Queue) PlanTrim(x *Extents, before int64) (Trim, error) {
	v := q.View()
	t := Trim{Queue: q, Min: v.Min, First: v.First}
	if v.Min == v.Max() || v.First >= before {
		return t, nil
	}
	var units []byte // of the block, or the tail, of the first kept one
	var failed error
	if len(v.Tail) > 0 && UnitAt(v.Tail, 0).Position < before {
		t.blocks = len(v.Blocks)
	} else {
		t.blocks = sort.Search(len(v.Blocks), func(i int) bool {
			if failed != nil || i < int((v.Min-v.Base)/BlockUnits) {
				return false
			}
			b, err := x.read(v.Blocks[i], v.ID, v.Base+int64(i)*BlockUnits)
			if err != nil {
				failed = err
				return false
			}
			return UnitAt(b, BlockUnits-1).Position >= before
		})
	}
	if failed == nil && t.blocks < len(v.Blocks) {
		units, failed = x.read(v.Blocks[t.blocks], v.ID, v.Base+int64(t.blocks)*BlockUnits)
	} else {
		units = v.Tail
	}
	if failed != nil {
		return t, fmt.Errorf("topic %q queue %d: %w", q.Key.Topic, q.Key.ID, failed)
	}
	n := UnitsUpTo(units, before-1)
	t.Min, t.First = v.Base+int64(t.blocks)*BlockUnits+int64(n), 0
	if n < len(units)/UnitSize {
		t.First = UnitAt(units, n).Position
	}
	return t, nil
}

// Apply applies the trim. It returns false and does nothing if the trim would have emptied
// the queue but records have arrived since; plan it again then. Trims are not concurrent.
func (t Trim) Apply() bool {
	q := t.Queue
	q.Mu.Lock()
	defer q.Mu.Unlock()
	end := q.maxLocked()
	if t.First == 0 && t.Min != end {
		return false
	}
	q.min, q.first = t.Min, t.First
	if t.Min == end {
		q.base = end
		q.blocks = nil
		q.tail = nil
		return true
	}
	q.base += int64(t.blocks) * BlockUnits
	q.blocks = q.blocks[t.blocks:]
	if t.blocks > len(q.blocks) {
		q.blocks = slices.Clone(q.blocks) // release the larger, removed part
	}
	return true
}

// Trim removes the units of all records before a position.
func (q *Queue) Trim(x *Extents, before int64) error {
	for {
		t, err := q.PlanTrim(x, before)
		if err != nil || t.Apply() {
			return err
		}
	}
}

// SkipTo adds void units up to an offset, for the record at a position. anyStart is like first in Place.
func (q *Queue) SkipTo(x *Extents, offset, position int64, anyStart bool) (err error) {
	next := q.Bounds().Max
	if next == 0 && anyStart {
		return nil
	}
	for ; next < offset; next++ {
		err = cmp.Or(err, q.Place(x, next, Unit{Position: position}, false))
	}
	return err
}

// State is a queue in a checkpoint. One without a topic only reserves the number of a dropped queue.
type State struct {
	Key    Key
	Base   int64
	Min    int64 // first offset kept
	First  int64 // position of its record, or 0
	Blocks []uint32
	Tail   []byte

	Survivors *Survivors // nil unless it is compacted
}

// Max returns the offset after the last unit.
func (st *State) Max() int64 {
	return st.Base + int64(len(st.Blocks))*BlockUnits + int64(len(st.Tail)/UnitSize)
}

// Restore creates the queue of a checkpoint, with its own arrays.
func (st State) Restore(id uint32) *Queue {
	q := &Queue{Key: st.Key, ID: id, base: st.Base, blocks: st.Blocks, min: st.Min, first: st.First}
	if len(st.Tail) > 0 {
		q.tail = grownTail(st.Tail, false)
	}
	q.sparse.Store(st.Survivors.clone())
	return q
}

// StateAt returns the queue's state as of a dispatched position. Later records may arrive concurrently.
func (q *Queue) StateAt(x *Extents, position int64) (State, error) {
	v := q.View()
	st := State{Key: q.Key, Base: v.Base, Min: v.Min, First: v.First, Blocks: v.Blocks, Tail: v.Tail}
	st.Tail = st.Tail[:UnitsUpTo(st.Tail, position)*UnitSize]
	for len(st.Tail) == 0 && len(st.Blocks) > 0 {
		// The last block may also hold units after the position.
		last := len(st.Blocks) - 1
		units, err := x.read(st.Blocks[last], q.ID, v.Base+int64(last)*BlockUnits)
		if err != nil {
			return st, err
		}
		n := UnitsUpTo(units, position)
		if n == BlockUnits {
			break
		}
		st.Blocks = st.Blocks[:last]
		st.Tail = append([]byte(nil), units[:n*UnitSize]...)
	}
	if st.First > position {
		st.First = 0
	}
	return st, nil
}
