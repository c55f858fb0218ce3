package pop

import (
	"cmp"
	"iter"
	"math"
	"slices"

	"github.com/pocketmq/pocketmq/protocol"
)

// never is the deadline of nothing.
const never = math.MaxInt64

// minStale keeps a small queue from being compacted at every close.
const minStale = 64

// queue is the state of one Key. Every offset below next that has no open entry is
// finished.
type queue struct {
	next     int64
	attempt  string // of the last change that set next; it encodes the logged owner
	position int64  // of the change that set next

	entries []entry // by offset; the first is open
	open    int
	early   []int64 // acknowledged before an earlier message of their ordered delivery, which is open
	// The open entries by deadline: those to deliver again, and those that are final.
	retries, lasts deadlineHeap

	// What this broker has seen of the group's pulls since its last new pop; not logged.
	pulledTo int64 // where the last pull that Unfinished served has ended
	replayed bool  // encodes ownedByReplay

	ordered bool // the last request for its messages was; not logged
}

// committed returns the offset below which everything is finished.
func (q *queue) committed() int64 {
	if q.open > 0 {
		return q.entries[0].offset
	}
	return q.next
}

// oldest returns the position from which a replay rebuilds the queue.
func (q *queue) oldest() int64 {
	position := q.position
	for e := range q.all() {
		position = min(position, e.pin)
	}
	return position
}

func (q *queue) search(offset int64) (slot int, found bool) {
	n := len(q.entries)
	if n == 0 || offset > q.entries[n-1].offset {
		return n, false
	}
	if guess := offset - q.entries[0].offset; guess >= 0 && guess < int64(n) && q.entries[guess].offset == offset {
		return int(guess), true
	}
	return slices.BinarySearchFunc(q.entries, offset, compareOffset)
}

func compareOffset(e entry, offset int64) int { return cmp.Compare(e.offset, offset) }

// find returns the open entry at an offset, or nil. It is valid until the next change.
func (q *queue) find(offset int64) *entry {
	if slot, found := q.search(offset); found && !q.entries[slot].closed {
		return &q.entries[slot]
	}
	return nil
}

// all yields the open entries by offset.
func (q *queue) all() iter.Seq[entry] {
	return func(yield func(entry) bool) {
		for _, e := range q.entries {
			if !e.closed && !yield(e) {
				return
			}
		}
	}
}

// apply applies the change at a position.
func (q *queue) apply(c *change, position int64) {
	acknowledged := c.acknowledges()
	acknowledgesFirst := acknowledged && len(q.entries) > 0 && slices.Contains(c.closed, q.entries[0].offset)
	if c.next > q.next {
		q.pulledTo, q.replayed = 0, false
	}
	if c.next > 0 {
		q.next = c.next
		q.attempt = c.attempt
		q.position = position
	}
	for i := 0; i < len(q.entries) && q.entries[i].offset < c.floor; i++ {
		q.close(&q.entries[i])
	}
	for _, offset := range c.closed {
		e := q.find(offset)
		q.close(e)
		if acknowledged && e != nil && e.behind {
			q.early = append(q.early, offset)
		}
	}
	if q.open == 0 && cap(q.retries)+cap(q.lasts) <= 2*minStale { // the next pop reuses the memory
		q.entries = q.entries[:0]
		q.retries = q.retries[:0]
		q.lasts = q.lasts[:0]
	}
	for _, e := range c.leased {
		e.pin = cmp.Or(e.pin, position)
		q.lease(e)
	}
	for len(q.entries) > 0 && q.entries[0].closed {
		q.entries = q.entries[1:]
	}
	q.early = slices.DeleteFunc(q.early, func(offset int64) bool { return offset < q.committed() || q.find(offset) != nil })
	if acknowledgesFirst && q.open > 0 && q.entries[0].behind {
		first := q.entries[0] // the consumer has reached it
		first.behind = false
		q.lease(first)
	}
	if stale := q.open + minStale; len(q.entries) > q.open+stale || len(q.retries)+len(q.lasts) > q.open+stale {
		q.entries = slices.AppendSeq(make([]entry, 0, stale), q.all())
		q.reindex()
	}
}

func (q *queue) close(e *entry) {
	if e != nil && !e.closed {
		e.closed = true
		q.open--
	}
}

func (q *queue) lease(e entry) {
	slot, found := q.search(e.offset)
	if !found {
		q.entries = slices.Insert(q.entries, slot, entry{closed: true})
	}
	if q.entries[slot].closed {
		q.open++
	} else {
		e.failedAt = cmp.Or(e.failedAt, q.entries[slot].failedAt)
	}
	q.entries[slot] = e
	q.heap(e.final()).push(deadline{e.deadline, e.offset})
}

func (q *queue) heap(last bool) *deadlineHeap {
	if last {
		return &q.lasts
	}
	return &q.retries
}

func (q *queue) reindex() {
	q.retries, q.lasts = make(deadlineHeap, 0, q.open+minStale), nil
	for e := range q.all() {
		q.heap(e.final()).push(deadline{e.deadline, e.offset})
	}
}

// earliest returns the entry of a heap with the first deadline, or nil.
func (q *queue) earliest(last bool) *entry {
	for h := q.heap(last); len(*h) > 0; h.pop() {
		if e := q.find((*h)[0].offset); e != nil && e.deadline == (*h)[0].at && e.final() == last {
			return e
		}
	}
	return nil
}

// due returns up to limit expired entries of a heap by deadline, and the deadline of the
// next entry.
func (q *queue) due(last bool, now int64, limit int) (due []entry, next int64) {
	h, e := q.heap(last), q.earliest(last)
	for ; e != nil && e.deadline <= now && len(due) < limit; e = q.earliest(last) {
		due = append(due, *e)
		for top := (*h)[0]; len(*h) > 0 && (*h)[0] == top; { // a deadline may have been set twice
			h.pop()
		}
	}
	for _, e := range due {
		h.push(deadline{e.deadline, e.offset})
	}
	if e == nil {
		return due, never
	}
	return due, e.deadline
}

// dueInOrder returns the first entries, unless one of them blocks an ordered pop. blocked
// is then the time until which it does. Ordered pops lease only these entries.
func (q *queue) dueInOrder(now int64, attempt string) (due []entry, blocked int64) {
	repeated := attempt != "" && attempt == q.attempt
	for e := range q.all() {
		switch expired := e.deadline <= now; {
		case expired && e.final():
			return nil, never // until it is a dead letter
		case !expired && (!repeated || e.deliveries == 0):
			blocked = max(blocked, e.deadline)
		}
		if due = append(due, e); len(due) == protocol.MaxPopMessages {
			break
		}
	}
	if blocked > 0 {
		return nil, blocked
	}
	return due, 0
}

// deadline is an item of a deadlineHeap. It is stale once the entry has another deadline.
type deadline struct{ at, offset int64 }

func (d deadline) before(o deadline) bool { return d.at < o.at || d.at == o.at && d.offset < o.offset }

// deadlineHeap is a binary min-heap. container/heap would allocate for each item.
type deadlineHeap []deadline

func (p *deadlineHeap) push(d deadline) {
	h := append(*p, d)
	for i := len(h) - 1; i > 0 && h[i].before(h[(i-1)/2]); i = (i - 1) / 2 {
		h[i], h[(i-1)/2] = h[(i-1)/2], h[i]
	}
	*p = h
}

func (p *deadlineHeap) pop() {
	h := *p
	n := len(h) - 1
	h[0], *p = h[n], h[:n]
	for i, child := 0, 1; child < n; i, child = child, 2*child+1 {
		if child+1 < n && h[child+1].before(h[child]) {
			child++
		}
		if !h[child].before(h[i]) {
			return
		}
		h[i], h[child] = h[child], h[i]
	}
}
