package longpoll

import (
	"context"
	"hash/maphash"
	"sync"
	"sync/atomic"
	"time"
)

// Outcome is why a Wait ended.
type Outcome int

const (
	Arrived  Outcome = iota // a message that matches is readable
	Timeout                 // the duration has passed
	Canceled                // the context has ended
	Closed                  // the Waiters are closed
	Roused                  // other state changed: read again
)

const (
	// slots is the number of lock-free waiter counts that queues hash to.
	slots  = 1024
	shards = 64
	// maxFree limits a shard's free list.
	maxFree = 32
	// filterBatch is how many filters Notify collects per lock. It limits stack use.
	filterBatch = 16
)

// Waiters holds the pulls of one broker. Safe for concurrent use.
type Waiters struct {
	held   atomic.Int64 // parked or about to: 0 lets Notify return at once
	seed   maphash.Seed
	slots  [slots]atomic.Int32 // held, by queue hash
	shards [shards]shard
}

// shard is the queues of some slots.
type shard struct {
	mu     sync.Mutex        // guards all below; a leaf, never held over a channel or a callback
	queues map[queue]*waiter // the first waiter of a ring, in the order of their tickets
	free   *waiter           // linked by next
	nfree  int
	ticket uint64 // the last ticket issued
	closed bool
}

type queue struct {
	topic string
	id    int
}

// waiter is one parked Wait. It is reused, with its channel and timer.
type waiter struct {
	// Guarded by the shard's mu.
	next, prev *waiter
	ticket     uint64 // identifies one use
	parked     bool   // linked into its queue's ring
	outcome    Outcome

	offset int64
	match  func(tagsCode int64) bool

	wake  chan struct{} // capacity 1: gets one send if another goroutine ends the wait
	timer *time.Timer   // used only by the waiting goroutine
}

func New() *Waiters {
	w := &Waiters{seed: maphash.MakeSeed()}
	for i := range w.shards {
		w.shards[i].queues = make(map[queue]*waiter)
	}
	return w
}

// slot is a queue's hash. It spreads the queues of one topic too.
func (w *Waiters) slot(topic string, queueID int) uint64 {
	return (maphash.String(w.seed, topic) + uint64(queueID)) % slots
}

// Wait blocks until Notify reports a matching message at or after offset, d passes, ctx
// ends, or Rouse or Close is called. It returns immediately if d <= 0 or ctx has ended.
// Arrived wins over a simultaneous outcome.
//
// ready is called once after parking. It must report whether such a message is already
// readable, in which case Wait returns Arrived. match gets the message's tags code. A nil
// ready is false and a nil match is true. Both run without a lock. match runs on the
// goroutine that stores messages, must be fast, and may still be running after Wait
// returns.
func (w *Waiters) Wait(
	ctx context.Context, topic string, queueID int, offset int64, match func(tagsCode int64) bool, d time.Duration, ready func() bool,
) Outcome {
	if ctx.Err() != nil {
		return Canceled
	}
	if d <= 0 {
		return Timeout
	}
	slot, q := w.slot(topic, queueID), queue{topic, queueID}
	s := &w.shards[slot%shards]
	// Count before calling ready, so that any later Notify sees this waiter.
	w.held.Add(1)
	w.slots[slot].Add(1)
	defer func() {
		w.slots[slot].Add(-1)
		w.held.Add(-1)
	}()
	p := s.park(q, offset, match)
	if p == nil {
		return Closed
	}
	if p.timer == nil {
		p.timer = time.NewTimer(d)
	} else {
		p.timer.Reset(d)
	}
	if ready != nil && ready() {
		s.leave(q, p, Arrived)
		return s.recycle(p)
	}
	select {
	case <-p.wake:
	case <-p.timer.C:
		s.leave(q, p, Timeout)
	case <-ctx.Done():
		s.leave(q, p, Canceled)
	}
	return s.recycle(p)
}

// park adds a waiter to q's ring. It returns nil after Close.
func (s *shard) park(q queue, offset int64, match func(int64) bool) *waiter {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return nil
	}
	p := s.free
	if p != nil {
		s.free = p.next
		s.nfree--
	} else {
		p = &waiter{wake: make(chan struct{}, 1)}
	}
	s.ticket++
	p.ticket = s.ticket
	p.parked = true
	p.offset = offset
	p.match = match
	if first := s.queues[q]; first == nil {
		p.next, p.prev = p, p
		s.queues[q] = p
	} else { // append
		p.next, p.prev = first, first.prev
		first.prev.next = p
		first.prev = p
	}
	return p
}

// unlinkLocked removes p from q's ring and sets its outcome.
func (s *shard) unlinkLocked(q queue, p *waiter, why Outcome) {
	switch {
	case p.next == p:
		delete(s.queues, q)
	default:
		p.next.prev, p.prev.next = p.prev, p.next
		if s.queues[q] == p {
			s.queues[q] = p.next
		}
	}
	p.next = nil
	p.prev = nil
	p.parked = false
	p.outcome = why
}

// leave ends the caller's own wait. If another goroutine ended it first, that outcome
// stands unless why is Arrived, and leave drains wake so that p can be reused.
func (s *shard) leave(q queue, p *waiter, why Outcome) {
	s.mu.Lock()
	parked := p.parked
	if parked {
		s.unlinkLocked(q, p, why)
	}
	s.mu.Unlock()
	if !parked {
		<-p.wake // sent already or about to be
		if why == Arrived {
			p.outcome = Arrived
		}
	}
}

// recycle returns p's outcome and puts p on the free list.
func (s *shard) recycle(p *waiter) Outcome {
	outcome := p.outcome
	p.timer.Stop() // no stale tick follows
	p.match = nil
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.nfree < maxFree && !s.closed {
		p.next = s.free
		s.free = p
		s.nfree++
	}
	return outcome
}

// Notify must be called for every message, after it becomes readable. It wakes the queue's
// Waits whose offset is at most this one and whose match accepts tagsCode. It does not
// block or allocate. Java: PullRequestHoldService.notifyMessageArriving.
func (w *Waiters) Notify(topic string, queueID int, offset int64, tagsCode int64) {
	if w.held.Load() != 0 {
		w.notify(topic, queueID, offset, tagsCode)
	}
}

func (w *Waiters) notify(topic string, queueID int, offset int64, tagsCode int64) {
	slot := w.slot(topic, queueID)
	if w.slots[slot].Load() == 0 {
		return
	}
	s := &w.shards[slot%shards]
	q := queue{topic, queueID}
	var from *waiter // the last waiter checked
	var after uint64 // its ticket
	for {
		s.mu.Lock()
		p := s.queues[q]
		if p == nil {
			s.mu.Unlock()
			return
		}
		last := p.prev
		if from != nil && from.parked && from.ticket == after {
			p = from // otherwise restart, skipping checked tickets
		}
		// Waiters without a filter wake immediately. Filters are caller code, so they run
		// unlocked, in batches. Their waiters stay parked meanwhile, so they miss no other
		// message.
		var asked [filterBatch]struct {
			p      *waiter
			ticket uint64
			match  func(int64) bool
		}
		n := 0
		var woken *waiter
		for done := false; !done && n < filterBatch; {
			next := p.next
			done = p == last
			if p.ticket > after && p.offset <= offset {
				if p.match == nil {
					s.unlinkLocked(q, p, Arrived)
					p.next, woken = woken, p
				} else {
					asked[n].p, asked[n].ticket, asked[n].match = p, p.ticket, p.match
					n++
				}
			}
			p = next
		}
		s.mu.Unlock()
		wake(woken)
		for _, a := range asked[:n] {
			if a.match(tagsCode) {
				s.end(q, a.p, a.ticket)
			}
		}
		if n < filterBatch {
			return
		}
		from, after = asked[n-1].p, asked[n-1].ticket
	}
}

// Rouse ends a queue's Waits with Roused. Call it after changing other state that a pull
// depends on, such as the group's offset or the topic. A Wait that parks later sees the
// change through ready.
func (w *Waiters) Rouse(topic string, queueID int) {
	slot, q := w.slot(topic, queueID), queue{topic, queueID}
	s := &w.shards[slot%shards]
	var woken *waiter
	s.mu.Lock()
	for p := s.queues[q]; p != nil; p = s.queues[q] {
		s.unlinkLocked(q, p, Roused)
		p.next = woken
		woken = p
	}
	s.mu.Unlock()
	wake(woken)
}

// RouseAll is Rouse for every queue.
func (w *Waiters) RouseAll() { w.endAll(Roused, false) }

// endAll ends every current Wait and, if closes is set, every later one.
func (w *Waiters) endAll(why Outcome, closes bool) {
	for i := range w.shards {
		s := &w.shards[i]
		var woken *waiter
		s.mu.Lock()
		if closes {
			s.closed = true
			s.free = nil
			s.nfree = 0
		}
		for q := range s.queues {
			for p := s.queues[q]; p != nil; p = s.queues[q] {
				s.unlinkLocked(q, p, why)
				p.next = woken
				woken = p
			}
		}
		s.mu.Unlock()
		wake(woken)
	}
}

// end wakes p if it is still parked with this ticket.
func (s *shard) end(q queue, p *waiter, ticket uint64) {
	s.mu.Lock()
	still := p.parked && p.ticket == ticket
	if still {
		s.unlinkLocked(q, p, Arrived)
	}
	s.mu.Unlock()
	if still {
		p.wake <- struct{}{}
	}
}

// wake wakes a list of waiters that are unlinked already.
func wake(p *waiter) {
	for p != nil {
		next := p.next // p may be reused once woken
		p.next = nil
		p.wake <- struct{}{}
		p = next
	}
}

// Held is how many Waits are in progress.
func (w *Waiters) Held() int { return int(w.held.Load()) }

// Close ends all current and future Waits with Closed. It is idempotent and does not wait
// for them to return.
func (w *Waiters) Close() { w.endAll(Closed, true) }
