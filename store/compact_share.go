package store

import (
	"errors"
	"slices"

	"github.com/pocketmq/pocketmq/store/internal/consumequeue"
)

// The queues of a message share its record, and they share its copy. A step of Store.Carry therefore
// writes a record once, however many queues need it. Only a compacted queue shares no copy.

// sharers has the light queues that still need a copy of a record, by its position.
type sharers map[int64][]*consumequeue.Queue

// with returns the queues of the copy that q writes of a record.
func (s sharers) with(q *consumequeue.Queue, position int64) []*consumequeue.Queue {
	if isLight(q.Key) {
		return s[position]
	}
	return append([]*consumequeue.Queue{q}, s[position]...)
}

// queueCopies is the records of one queue that a step has to copy.
type queueCopies struct {
	q    *consumequeue.Queue
	kept []candidate
}

// copyNeeds appends copies of the needed records up to a position. For each queue that then has all its
// copies, it returns the offset of the first original after that position.
func (c *carrier) copyNeeds(needs []need, upTo int64) (floors map[*consumequeue.Queue]int64, errs error) {
	floors = make(map[*consumequeue.Queue]int64)
	lacking := make(sharers)
	var ordinary, light []queueCopies
	for _, e := range needs {
		kept, floor, err := c.candidates(e, upTo)
		if err != nil {
			errs = errors.Join(errs, c.queues.UnlessDropped(e.q, err))
			continue
		}
		floors[e.q] = floor
		if !isLight(e.q.Key) {
			ordinary = append(ordinary, queueCopies{e.q, kept})
			continue
		}
		light = append(light, queueCopies{e.q, kept})
		for _, record := range kept {
			lacking[record.position] = append(lacking[record.position], e.q)
		}
	}
	for _, part := range slices.Concat(ordinary, light) {
		if isLight(part.q.Key) {
			part.kept = slices.DeleteFunc(part.kept, func(record candidate) bool { return lacking[record.position] == nil })
		}
		run := c.runFor(part.q)
		run.sharers = lacking
		err := run.copyAll(c.ctx, part.kept)
		if !errors.Is(err, errQueueDropped) { // it may be a sharer, which the next step leaves out
			errs = errors.Join(errs, c.queues.UnlessDropped(part.q, err))
		}
		for _, record := range part.kept {
			if err != nil {
				for _, q := range lacking.with(part.q, record.position) {
					delete(floors, q)
				}
			}
			delete(lacking, record.position)
		}
	}
	return floors, errs
}

// candidates returns the needed records of a queue up to a position that lack a copy, and the offset of the
// first original after that position.
func (c *carrier) candidates(e need, upTo int64) (kept []candidate, floor int64, err error) {
	if floor, err = c.reader.offsetAt(e.q, upTo+1); err != nil {
		return nil, 0, err
	}
	at := e.q.EachSurvivor(e.from, upTo, func(v consumequeue.Survivor) {
		if e.includes(v.Offset) {
			kept = append(kept, candidate{offset: v.Offset, position: v.Position, size: v.Size})
		}
	})
	keep := func(u Unit) {
		kept = append(kept, candidate{offset: u.Offset, position: u.Position, size: int32(u.Size)})
	}
	at = max(at, e.q.Bounds().Min)
	if err := c.reader.eachUnitAt(e.q, e.listed(at, floor), keep); err != nil {
		return nil, 0, err
	}
	for _, part := range e.allowed(max(at, e.sparseTo), floor) {
		if err := c.reader.eachUnitIn(e.q, part.Min, part.Max, keep); err != nil {
			return nil, 0, err
		}
	}
	return withoutUnswept(e.q, kept, upTo), floor, nil
}
