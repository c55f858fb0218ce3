package store

import (
	"errors"
	"math"
	"time"

	"github.com/pocketmq/pocketmq/store/internal/commitlog"
	"github.com/pocketmq/pocketmq/store/internal/consumequeue"
)

// Boundary selects the offset that [Store.OffsetByTime] returns. Java: BoundaryType.
type Boundary int

const (
	// LowerBoundary selects the first record stored at or after the time, or Range.Max if all
	// are older.
	LowerBoundary Boundary = iota
	// UpperBoundary selects the last record stored at or before the time, or Range.Min if all
	// are newer.
	UpperBoundary
)

// String returns RocketMQ's name of the boundary.
func (b Boundary) String() string {
	if b == UpperBoundary {
		return "UPPER"
	}
	return "LOWER"
}

// OffsetByTime searches a queue by store time, with t truncated to milliseconds. The result is
// between the queue's Min and Max, inclusive, or 0 for an unknown queue. It may read from disk:
// consume-queue entries, the first records of some files, and then records of one file. Java:
// ConsumeQueue.getOffsetInQueueByTime.
//
// Errors: [ErrClosed], [ErrDamaged] with the file and position, and file system errors.
func (s *Store) OffsetByTime(topic string, queueID int, t time.Time, b Boundary) (int64, error) {
	return s.reader.offsetByTime(topic, queueID, t, b)
}

func (rd *reader) offsetByTime(topic string, queueID int, t time.Time, b Boundary) (int64, error) {
	if rd.health.closed.Load() {
		return 0, ErrClosed
	}
	q := rd.queues.Find(topic, queueID)
	if q == nil {
		return 0, nil
	}
	return readUnmoved(q, func() (int64, error) { return rd.searchTime(q, millisOf(t), b) })
}

func (rd *reader) searchTime(q *consumequeue.Queue, millis int64, b Boundary) (int64, error) {
	if b == UpperBoundary {
		if millis == math.MaxInt64 {
			return max(q.Bounds().Max-1, q.Readable().Min), nil
		}
		millis++ // the offset before the first newer record
	}
	before, from, end := q.SurvivorsAround(millis)
	offset := from
	if from < 0 {
		var err error
		if offset, err = rd.firstNotBefore(q, end, millis); err != nil {
			return 0, err
		}
	}
	switch {
	case b != UpperBoundary:
	case offset <= end:
		offset = before
	default:
		offset--
	}
	return max(offset, q.Readable().Min), nil
}

// millisOf converts a time to milliseconds, clamped to the range of int64.
func millisOf(t time.Time) int64 {
	switch sec := t.Unix(); {
	case sec > math.MaxInt64/1000-1:
		return math.MaxInt64
	case sec < math.MinInt64/1000+1:
		return math.MinInt64
	}
	return t.UnixMilli()
}

// firstNotBefore returns the first offset, from a given one on, whose record was stored at or after a time. A void
// entry counts as its successor. A record that was deleted meanwhile precedes any time.
func (rd *reader) firstNotBefore(q *consumequeue.Queue, from, millis int64) (int64, error) {
	v := q.View()
	lo, hi := max(from, v.Base, q.Bounds().Min), v.Max()
	var skip skipper
	for lo < hi {
		mid := lo + (hi-lo)/2
		probe, err := rd.nextRecord(q, &v, mid, hi, &skip)
		if err != nil {
			return 0, err
		}
		if probe >= hi {
			hi = mid
			continue
		}
		before, err := rd.storedBefore(q, &v, probe, millis)
		switch {
		case err != nil:
			return 0, err
		case before:
			lo = probe + 1
		default:
			hi = mid
		}
	}
	return lo, nil
}

// skipper remembers the last skipped run of void entries.
type skipper struct{ from, to int64 }

// nextRecord returns the first offset in a range whose entry has a record or was deleted meanwhile, or else to. A
// salvage may leave hundreds of thousands of consecutive void entries, so it reads them only once.
func (rd *reader) nextRecord(q *consumequeue.Queue, v *consumequeue.View, from, to int64, skip *skipper) (int64, error) {
	at := from
	for at < to && at >= q.Bounds().Min {
		if at >= skip.from && at < skip.to {
			at = skip.to
			continue
		}
		units, err := v.Units(rd.extents, at)
		if err != nil {
			if at < q.Bounds().Min { // its block may just have been deleted
				break
			}
			return 0, rd.readError(GetRequest{Topic: q.Key.Topic, QueueID: q.Key.ID, Offset: at}, err)
		}
		n := int64(len(units) / consumequeue.UnitSize)
		i := int64(0)
		for i < n && consumequeue.UnitAt(units, int(i)).Size == 0 {
			i++
		}
		at += i
		if i < n {
			break
		}
	}
	if at > from {
		if from == skip.to {
			from = skip.from
		}
		*skip = skipper{from, at}
	}
	return min(at, to), nil
}

// storedBefore reports whether the record at an offset was stored before a time. The first records of its file and
// the next one usually decide, so a search reads the inside of at most one file.
func (rd *reader) storedBefore(q *consumequeue.Queue, v *consumequeue.View, offset, millis int64) (bool, error) {
	u, err := rd.unitOf(q, v, offset)
	if errors.Is(err, ErrNoRecord) && offset < q.Bounds().Min {
		return true, nil
	}
	if err != nil {
		return false, err
	}
	files := rd.log.Files()
	i := rd.log.Search(files, u.Position)
	if i < 0 {
		return true, nil
	}
	if t, ok := rd.firstStoreTime(files, i); ok && t >= millis {
		return false, nil
	}
	if t, ok := rd.firstStoreTime(files, i+1); ok && t < millis {
		return true, nil
	}
	t, err := rd.storeTimeOf(q, v, offset)
	if errors.Is(err, ErrNoRecord) && u.Position < rd.log.First() {
		return true, nil
	}
	return t < millis, err
}

// firstStoreTime returns the store time of the first record of file i. ok is false if the file is empty or
// unreadable; a read of that record reports the error. The time in the file's header does not serve, because the
// clock may have gone back between header and record.
func (rd *reader) firstStoreTime(files []*commitlog.File, i int) (millis int64, ok bool) {
	if i >= len(files) {
		return 0, false
	}
	f := files[i]
	if t := f.FirstTime.Load(); t != 0 {
		return t, true
	}
	rec, err := rd.log.FirstRecord(f)
	if err != nil {
		return 0, false
	}
	// The time of a lost entry is between those of its neighbours, which suffices here.
	if millis, err = storeTimeOfEntry(rec); err != nil {
		return 0, false
	}
	if i+1 < len(files) { // else it may still be truncated and rewritten
		f.FirstTime.Store(millis)
	}
	return millis, true
}
