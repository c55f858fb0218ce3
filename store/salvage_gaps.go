package store

import (
	"cmp"
	"container/heap"
	"fmt"
	"maps"
	"slices"
	"sort"

	"github.com/pocketmq/pocketmq/store/internal/consumequeue"
)

// Two sources show which queue and offset a lost position had. The checkpoint's consume queues are exact as far as
// they reach. Beyond that, the offsets of readable records serve: if a queue jumps from 6 to 9, its records 7 and 8
// were at two of the lost positions in between. A consistent assignment always exists, because the true one does. It
// is found by giving each lost position, in order, to the gap that must be filled first.

// queueTracker follows the offsets of all queues through a log.
type queueTracker struct {
	trimmed  bool // the log does not begin at 1: a queue may begin at any offset
	queues   map[consumequeue.Key]*trackedQueue
	added    int                        // counts the queues that were ever added
	dropped  map[string]int64           // topic -> position of its drop
	copies   map[consumequeue.Key]int64 // made by compactions
	seen     int64                      // position of the last entry
	gone     int64                      // last earlier position that is unreadable or has no known queue
	gaps     []gap
	conflict error // the first contradiction among readable records
}

// trackedQueue is the state of a queue according to the readable records.
type trackedQueue struct {
	number    int   // in the order in which the queues were first seen
	min, next int64 // offsets [min, next)
	last      int64 // position of its last entry
	records   int64
	voids     int64 // lost entries
	missing   int64 // offsets in gaps
}

// gap is a queue's missing offsets [from, to), which were stored strictly between two positions.
type gap struct {
	key           consumequeue.Key
	from, to      int64
	after, before int64
}

// start registers the queues whose records have all been deleted.
func (t *queueTracker) start(starts []queueStart) {
	for _, st := range starts {
		t.add(st.key, &trackedQueue{min: st.next, next: st.next})
	}
}

func (t *queueTracker) add(key consumequeue.Key, q *trackedQueue) {
	if t.queues == nil {
		t.queues = make(map[consumequeue.Key]*trackedQueue)
	}
	t.queues[key] = q
	t.added++
	q.number = t.added
}

// keys returns the queues in the order in which they were first seen.
func (t *queueTracker) keys() []consumequeue.Key {
	return slices.SortedFunc(maps.Keys(t.queues), func(a, b consumequeue.Key) int { return t.queues[a].number - t.queues[b].number })
}

func (t *queueTracker) see(position int64, s slot) {
	if position > t.seen+1 {
		t.gone = position - 1
	}
	t.seen = position
	switch {
	case s.kind == slotDrop:
		t.drop(s.key.Topic, position)
		return
	case s.copy != nil:
		if t.copies == nil {
			t.copies = make(map[consumequeue.Key]int64)
		}
		t.copies[s.key]++
		for _, sharer := range s.sharers {
			t.copies[sharer.key]++
		}
		return
	case s.silent:
		if s.kind == slotLost {
			t.gone = position
		}
		return
	}
	t.follow(position, s)
	for _, at := range s.light {
		t.follow(position, s.inLightQueue(at))
	}
}

// follow processes the next record of the queue of s.
func (t *queueTracker) follow(position int64, s slot) {
	q := t.queues[s.key]
	if q != nil && s.offset == 0 && q.next > 0 && q.last < t.gone {
		// The topic's drop entry is among the lost entries in between.
		t.drop(s.key.Topic, t.gone)
		q = nil
	}
	if q == nil {
		q = &trackedQueue{}
		if at, ok := t.dropped[s.key.Topic]; ok {
			q.last = at // and it begins at 0
		} else if t.trimmed {
			q.min, q.next = s.offset, s.offset
		}
		t.add(s.key, q)
	}
	switch {
	case s.offset < q.next:
		if t.conflict == nil {
			t.conflict = fmt.Errorf("%w: topic %q queue %d: the record at position %d has queue offset %d, but offsets up to %d were already assigned",
				ErrDamaged, s.key.Topic, s.key.ID, position, s.offset, q.next-1)
		}
		return
	case s.offset > q.next && isLight(s.key): // it needs no lost entries of its own
		q.voids += s.offset - q.next
	case s.offset > q.next:
		t.gaps = append(t.gaps, gap{key: s.key, from: q.next, to: s.offset, after: q.last, before: position})
		q.missing += s.offset - q.next
	}
	q.next, q.last = s.offset+1, position
	if s.kind == slotLost {
		q.voids++
	} else {
		q.records++
	}
}

// drop removes the queues of a topic, but keeps their gaps.
func (t *queueTracker) drop(topic string, position int64) {
	deleteTopic(t.queues, topic)
	deleteTopic(t.copies, topic)
	if t.dropped == nil {
		t.dropped = make(map[string]int64)
	}
	t.dropped[topic] = position
}

// span is a range of positions or offsets, both ends included.
type span struct{ first, last int64 }

// hint is the checkpoint's queue entry for a lost position.
type hint struct {
	position int64
	key      consumequeue.Key
	offset   int64
}

// place is where a lost record was.
type place struct {
	key    consumequeue.Key
	offset int64
}

// attribute finds the place of each lost position. lost is ascending. hints cover some of them, and are complete up
// to exact: a position without a hint was in no queue. The result omits positions without a known queue. attribute
// fails if the gaps cannot be filled or the hints contradict the records.
func (t *queueTracker) attribute(lost []span, hints []hint, exact int64) (map[int64]place, error) {
	places := make(map[int64]place)
	gaps, err := t.applyHints(hints, places)
	if err != nil {
		return nil, err
	}
	slices.SortFunc(gaps, func(a, b gap) int { return cmp.Compare(a.after, b.after) })
	var open gapHeap
	for _, s := range lost {
		for p := s.first; p <= s.last; p++ {
			for len(gaps) > 0 && gaps[0].after < p {
				heap.Push(&open, gaps[0])
				gaps = gaps[1:]
			}
			if len(open) == 0 {
				if len(gaps) == 0 || gaps[0].after >= s.last {
					break // nothing begins within this span
				}
				p = gaps[0].after // the next one does
				continue
			}
			if open[0].before <= p {
				return nil, open[0].unfilled()
			}
			if _, known := places[p]; known || p <= exact {
				continue
			}
			g := &open[0]
			places[p] = place{key: g.key, offset: g.from}
			g.from++
			if g.from == g.to {
				heap.Pop(&open)
			}
		}
	}
	if len(open) > 0 {
		return nil, open[0].unfilled()
	}
	if len(gaps) > 0 {
		return nil, gaps[0].unfilled()
	}
	return places, nil
}

func (g gap) unfilled() error {
	return fmt.Errorf("%w: topic %q queue %d: offsets %d to %d are missing between positions %d and %d, but too few records are lost there to explain the gap",
		ErrDamaged, g.key.Topic, g.key.ID, g.from, g.to-1, g.after, g.before)
}

// applyHints adds the hints to places, and returns the remaining gaps.
func (t *queueTracker) applyHints(hints []hint, places map[int64]place) ([]gap, error) {
	byKey := make(map[consumequeue.Key][]hint)
	for _, h := range hints {
		byKey[h.key] = append(byKey[h.key], h)
	}
	gapsOf := make(map[consumequeue.Key][]gap)
	var rest []gap
	for _, g := range t.gaps {
		if _, hinted := byKey[g.key]; hinted {
			gapsOf[g.key] = append(gapsOf[g.key], g)
		} else {
			rest = append(rest, g)
		}
	}
	for key, list := range byKey {
		sort.Slice(list, func(i, j int) bool { return list[i].position < list[j].position })
		q := t.queues[key]
		if q == nil { // the queue has no readable record
			q = &trackedQueue{}
			if at, ok := t.dropped[key.Topic]; ok {
				q.last = at
			} else if t.trimmed {
				q.min, q.next = list[0].offset, list[0].offset
			}
		}
		next, last := q.next, q.last
		gaps := gapsOf[key]
		for _, h := range list {
			for len(gaps) > 0 && h.offset >= gaps[0].to {
				rest, gaps = append(rest, gaps[0]), gaps[1:]
			}
			switch {
			case h.offset < q.min: // an offset before the first readable record needs no place
				continue
			case len(gaps) > 0 && h.offset >= gaps[0].from && h.position > gaps[0].after && h.position < gaps[0].before:
				g := &gaps[0]
				if h.offset > g.from {
					rest = append(rest, gap{key: key, from: g.from, to: h.offset, after: g.after, before: h.position})
				}
				g.from, g.after = h.offset+1, h.position
				if g.from == g.to {
					gaps = gaps[1:]
				}
			case h.offset == next && h.position > last: // after the last readable record
				next, last = h.offset+1, h.position
			default:
				return nil, fmt.Errorf("%w: the checkpoint maps position %d to offset %d of topic %q queue %d, which contradicts the queue's records",
					consumequeue.ErrCorrupt, h.position, h.offset, key.Topic, key.ID)
			}
			places[h.position] = place{key: key, offset: h.offset}
		}
		rest = append(rest, gaps...)
	}
	return rest, nil
}

// gapHeap has the gap on top that must be filled first.
type gapHeap []gap

func (h gapHeap) Len() int           { return len(h) }
func (h gapHeap) Less(i, j int) bool { return h[i].before < h[j].before }
func (h gapHeap) Swap(i, j int)      { h[i], h[j] = h[j], h[i] }

// Push is for package heap.
func (h *gapHeap) Push(x any) { *h = append(*h, x.(gap)) }

// Pop is for package heap.
func (h *gapHeap) Pop() any {
	old := *h
	x := old[len(old)-1]
	*h = old[:len(old)-1]
	return x
}
