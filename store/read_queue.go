package store

import (
	"fmt"
	"iter"
	"math"
	"slices"
	"sort"

	"github.com/pocketmq/pocketmq/store/internal/consumequeue"
)

// QueueID identifies a queue.
type QueueID struct {
	Topic string
	ID    int
}

// Range is the stored offsets of a queue, from Min up to but not including Max.
type Range struct {
	Min, Max int64
}

// MinOffset returns the first stored offset of a queue, or 0 for an unknown queue. In a
// compacted queue it is the offset of the first surviving record.
func (s *Store) MinOffset(topic string, queueID int) int64 {
	if q := s.queues.Find(topic, queueID); q != nil {
		return q.Readable().Min
	}
	return 0
}

// MaxOffset returns the offset after the last readable record of a queue, or 0 for an unknown
// queue. Java: MessageStore.getMaxOffsetInQueue.
func (s *Store) MaxOffset(topic string, queueID int) int64 {
	if q := s.queues.Find(topic, queueID); q != nil {
		return q.Bounds().Max
	}
	return 0
}

// Queues iterates over a snapshot of the list of queues, mostly in the order of their first
// write. It reads each range when the iteration reaches it.
func (s *Store) Queues() iter.Seq2[QueueID, Range] {
	return func(yield func(QueueID, Range) bool) {
		for _, q := range s.queues.All() {
			if !q.IsVacant() && !yield(QueueID(q.Key), Range(q.Readable())) {
				return
			}
		}
	}
}

// QueueCount returns the highest queue ID of a topic plus one, or 0 if it has no queues.
func (s *Store) QueueCount(topic string) (n int) { return s.queues.Count(topic) }

// LightQueueCount returns the number of light queues, including empty ones.
func (s *Store) LightQueueCount() int { return s.queues.Light() }

// Unit is the consume-queue entry of one record. Java: CqUnit.
type Unit struct {
	Offset   int64
	Position int64 // of the record in the log
	Size     int   // of the record in bytes, and 2 for each further queue of a moved one; 0 if it is lost, see [PlanSalvage]
	TagsCode int64 // hash of the tag; in message.ScheduleTopic, the due time in Unix milliseconds
}

// Units returns up to limit consume-queue entries from an offset, and at least one if any exists. A
// short result does not mean that the queue ends there. The result is empty for an unknown queue or an
// offset out of range. A compacted queue has gaps, and accepts any offset below its end. The caller
// owns the slice. Units reads no records, but may read from disk. Errors: those of [Store.Get].
func (s *Store) Units(topic string, queueID int, offset int64, limit int) ([]Unit, error) {
	if s.health.closed.Load() {
		return nil, ErrClosed
	}
	q := s.queues.Find(topic, queueID)
	if q == nil {
		return nil, nil
	}
	return readUnmoved(q, func() ([]Unit, error) { return s.reader.units(q, offset, limit) })
}

// readUnmoved repeats a read until no original record of its queue has moved during it. The read
// would take those for deleted.
func readUnmoved[T any](q *consumequeue.Queue, read func() (T, error)) (T, error) {
	for {
		end := q.SparseEnd()
		result, err := read()
		if q.SparseEnd() == end {
			return result, err
		}
	}
}

func (rd *reader) units(q *consumequeue.Queue, offset int64, limit int) ([]Unit, error) {
	if !q.IsSparse() {
		return rd.denseUnits(q, offset, limit)
	}
	part, bounds := q.SparseFrom(offset, max(limit, 1))
	if !part.Keyed && offset < bounds.Min {
		return nil, nil
	}
	if len(part.List) == 0 {
		return rd.denseUnits(q, max(offset, part.End), limit)
	}
	units := make([]Unit, len(part.List))
	for i, e := range part.List {
		units[i] = Unit{Offset: e.Offset, Position: e.Position, Size: int(e.Size) - copyFixed, TagsCode: int64(e.Tags)}
	}
	return units, nil
}

// denseUnits is Units without regard to compactions.
func (rd *reader) denseUnits(q *consumequeue.Queue, offset int64, limit int) ([]Unit, error) {
	v := q.View()
	if offset < v.Min || offset >= v.Max() {
		return nil, nil
	}
	raw, err := v.Units(rd.extents, offset)
	if err != nil {
		if offset < q.Bounds().Min { // deleted meanwhile
			return nil, nil
		}
		return nil, rd.readError(GetRequest{Topic: q.Key.Topic, QueueID: q.Key.ID, Offset: offset}, fmt.Errorf("read consume-queue entries: %w", err))
	}
	units := make([]Unit, min(max(limit, 1), len(raw)/consumequeue.UnitSize))
	for i := range units {
		u := consumequeue.UnitAt(raw, i)
		units[i] = Unit{Offset: offset + int64(i), Position: u.Position, Size: int(u.Size), TagsCode: u.Tags}
	}
	return units, nil
}

// eachUnitIn calls f for the original records in a range of offsets, except lost and deleted ones.
func (rd *reader) eachUnitIn(q *consumequeue.Queue, first, end int64, f func(Unit)) error {
	for at := first; at < end; {
		units, err := rd.denseUnits(q, at, int(min(end-at, consumequeue.BlockUnits)))
		if len(units) == 0 {
			return err
		}
		for _, u := range units {
			if u.Size > 0 {
				f(u)
			}
		}
		at += int64(len(units))
	}
	return nil
}

// eachUnitAt is eachUnitIn for a sorted list of offsets.
func (rd *reader) eachUnitAt(q *consumequeue.Queue, offsets []int64, f func(Unit)) error {
	for len(offsets) > 0 {
		n, _ := slices.BinarySearch(offsets, offsets[0]+consumequeue.BlockUnits)
		near := offsets[:n]
		err := rd.eachUnitIn(q, near[0], near[n-1]+1, func(u Unit) {
			if _, listed := slices.BinarySearch(near, u.Offset); listed {
				f(u)
			}
		})
		if err != nil {
			return err
		}
		offsets = offsets[n:]
	}
	return nil
}

// OffsetAt returns the offset of a queue's first record at or after a position, or the queue's
// end. Compaction discards original positions, so its copy of an earlier record counts too.
// OffsetAt may read from disk. Errors: those of [Store.Units].
func (s *Store) OffsetAt(topic string, queueID int, position int64) (int64, error) {
	if s.health.closed.Load() {
		return 0, ErrClosed
	}
	q := s.queues.Find(topic, queueID)
	if q == nil {
		return 0, nil
	}
	offset, err := s.reader.offsetAt(q, position)
	if err != nil || !q.IsSparse() {
		return offset, err
	}
	if part, _ := q.SparseFrom(0, 1); offset <= part.End { // else an uncompacted record is before position, and so are all copied ones
		if part, _ = q.SparseFrom(0, math.MaxInt); !part.Keyed {
			i := sort.Search(len(part.List), func(i int) bool {
				rec, err := s.reader.messageEntry(part.List[i].Position)
				return err != nil || copyOf(rec).origin >= position // in doubt, the lower offset
			})
			part.List = part.List[i:]
		}
		for _, e := range part.List {
			if e.Position >= position {
				return e.Offset, nil
			}
		}
	}
	return offset, nil
}

// offsetAt is OffsetAt without the copies made by a compaction.
func (rd *reader) offsetAt(q *consumequeue.Queue, position int64) (int64, error) {
	bounds := q.Bounds()
	lo, hi := bounds.Min, bounds.Max
	for lo < hi {
		mid := lo + (hi-lo)/2
		units, err := rd.denseUnits(q, mid, 1)
		switch {
		case err != nil:
			return 0, err
		case len(units) == 0 || units[0].Position < position: // none: deleted meanwhile
			lo = mid + 1
		default:
			hi = mid
		}
	}
	return lo, nil
}
