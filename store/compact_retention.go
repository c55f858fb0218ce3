package store

import (
	"cmp"
	"math"

	"github.com/pocketmq/pocketmq/message"
)

// pin returns the lowest position that a compacted queue needs, or 0. It includes the last
// sweep, without which a replay would not know that the queue is compacted.
func (q *queue) pin(x *extents) (int64, error) { return q.pinFrom(x, 0) }

// pinFrom is pin for the records from an offset on, in any queue. It may be too low until the
// next sweep.
func (q *queue) pinFrom(x *extents, from int64) (int64, error) {
	var oldest int64
	q.mu.Lock()
	p := q.sparseLocked()
	// A replay may meet copies before the queue's first ordinary record. Until then they are
	// not readable, and no rule can tell whether they are needed.
	if c := q.sparse.Load(); c != nil && (p.keyed || q.maxLocked() == 0 || len(p.list) > 0 && p.list[len(p.list)-1].offset >= from) {
		oldest = c.oldest
	}
	q.mu.Unlock()
	v := q.view()
	end := max(from, p.end, v.min)
	if end == v.min {
		return min(cmp.Or(oldest, v.first), cmp.Or(v.first, oldest)), nil
	}
	if end >= v.max() {
		return oldest, nil
	}
	units, err := v.units(x, end)
	if err != nil {
		return 0, err
	}
	return min(cmp.Or(oldest, math.MaxInt64), unitAt(units, 0).position), nil
}

// CompactionPin returns the lowest position that compacted queues need, or 0. Errors: those of
// [Store.Get].
func (s *Store) CompactionPin() (pin int64, _ error) {
	for _, q := range s.compactedQueues() {
		at, err := q.pin(&s.extents)
		if err != nil {
			return 0, s.readError(GetRequest{Topic: q.key.Topic, QueueID: q.key.ID}, err)
		}
		if at > 0 {
			pin = min(cmp.Or(pin, at), at)
		}
	}
	return pin, nil
}

// CompactedBytes returns the size of the records that earlier compactions have kept.
func (s *Store) CompactedBytes() (bytes int64) {
	for _, q := range s.compactedQueues() {
		q.mu.Lock()
		for _, e := range q.sparseLocked().list {
			bytes += int64(e.size)
		}
		q.mu.Unlock()
	}
	return bytes
}

// UncompactedBytes returns the size of the records of compacted queues, up to position upTo,
// that no compaction has covered. It stops counting at limit. Errors: those of [Store.Get].
func (s *Store) UncompactedBytes(upTo, limit int64) (bytes int64, _ error) {
	for _, q := range s.compactedQueues() {
		part, _ := q.sparseFrom(0, 0)
		v := q.view()
		for offset := max(part.end, v.min); offset < v.max() && bytes < limit; {
			units, err := v.units(&s.extents, offset)
			if err != nil {
				return 0, s.readError(GetRequest{Topic: q.key.Topic, QueueID: q.key.ID, Offset: offset}, err)
			}
			n := unitsUpTo(units, upTo)
			for i := range n {
				bytes += int64(unitAt(units, i).size)
			}
			if offset += int64(n); n < len(units)/unitSize {
				break
			}
		}
	}
	return bytes, nil
}

// compactedAway returns how many files hold no record of any queue since a compaction.
func (s *Store) compactedAway(files []*logFile) int {
	first := s.sweptAt.Load()
	if first == 0 || first > s.indexUpTo() {
		return 0
	}
	carried := s.carried.Load()
	for _, q := range s.queues.all() {
		pin, err := q.pin(&s.extents)
		if err != nil {
			return 0
		}
		if !carried || q.key.Topic != message.ScheduleTopic { // Config.KeepFrom keeps those that are pending
			first = min(first, cmp.Or(pin, first))
		}
	}
	n := 0
	for n+1 < len(files) && files[n+1].base <= first && files[n].log.Load() == nil {
		n++
	}
	return n
}

// rollMillis is the least time between two log files that compactions start.
const rollMillis = 1000

// beginWrite prepares the log for a write at a store time. A compaction starts new files of
// every kind, so that its copies do not keep the files of the records that it removes.
func (s *Store) beginWrite(now int64, compacts bool) error {
	if compacts && now-s.rolledAt >= rollMillis && s.log.active != nil && s.log.written.Load() >= s.log.active.base {
		s.rolledAt = now
		s.janitor.roll.Store(true)
		s.wakeJanitor()
		if err := s.log.roll(now); err != nil {
			return err
		}
	}
	return s.log.begin(now)
}

// rollBlocks is the size from which a compaction closes the current extent or index file.
const rollBlocks = 2048

// rollDerived starts new extent and index files after beginWrite. It is a job of the janitor.
func (s *Store) rollDerived() {
	if !s.janitor.roll.Swap(false) {
		return
	}
	limit := cmp.Or(s.cfg.rollBlocks, rollBlocks)
	if err := cmp.Or(s.extents.roll(limit), s.index.Roll(limit)); err != nil {
		s.cfg.Logger.Warn("store: cannot start new consume-queue and index files; the current ones are deleted later", "dir", s.cfg.Dir, "err", err)
	}
}

// roll skips the rest of the last file if at least limit of its blocks are used.
func (x *extents) roll(limit uint32) error {
	x.Mu.Lock()
	defer x.Mu.Unlock()
	if x.next%extentBlocks < limit {
		return nil
	}
	if err := x.writeLocked(); err != nil {
		return err
	}
	e, err := x.extentLocked(x.Files[len(x.Files)-1].Number + 1)
	if err != nil {
		return err
	}
	x.next = e.Number*extentBlocks + 1
	return nil
}
