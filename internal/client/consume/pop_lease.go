package consume

import (
	"errors"
	"slices"
	"time"

	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/protocol"
)

// minRenewal is the shortest invisible time of a renewal, which limits their rate.
const minRenewal = time.Second

// popBatch is popped messages of one queue, for one handler call. From its pop until endLease, a
// timer renews their invisible time whenever a third of it has passed.
//
// Invariant: msgs belongs to the renewal in flight, and after endLease to its caller.
type popBatch struct {
	h    *heldQueue
	msgs []Popped
	next *popBatch // orderly: follows once this one is finished

	// Guarded by queueTable.mu.
	prefetched bool          // and not claimed yet
	lease      *popLease     // nil once it is not renewed any more
	timer      *time.Timer   // nil before the first renewal
	renewing   chan struct{} // closed when the renewal in flight ends; nil without one
	overdue    time.Time     // when the handler times out; zero without a limit
}

// popLease is the batches of one pop. Most end before their first renewal, so they share a timer
// until then. Guarded by queueTable.mu.
type popLease struct {
	batches []popBatch
	open    int // those that are still renewed
	timer   *time.Timer
	version int64     // of the subscription whose filter the pop had
	renewAt time.Time // when the first renewal is due

	abandoned bool // the next renewal hands the batches back
}

// untilRenewal is positive even after a slow response; see internal/concurrency/timers.
func (l *popLease) untilRenewal() time.Duration { return max(time.Until(l.renewAt), time.Millisecond) }

// leaseLocked starts to renew the batches of a pop, whose invisible time began at the given time.
func (pp *popper) leaseLocked(batches []popBatch, version int64, began time.Time) {
	renewAt, last := began.Add(pp.cfg.Invisible/3), &batches[len(batches)-1]
	l := &popLease{batches: batches, open: len(batches), version: version, renewAt: renewAt}
	for i := range batches {
		batches[i].lease = l
	}
	pp.leases[l] = true
	// A pop of several queues can have more batches than there are workers. RocketMQ's broker, which
	// reports no limit, would count an attempt for handing those back.
	wait := l.untilRenewal()
	early := last.prefetched || len(batches) > 1 && !pp.cfg.popsOneQueue() && last.msgs[0].limit != nil
	if early {
		wait = min(wait, maxPrefetchWait)
	}
	l.timer = time.AfterFunc(wait, func() {
		pp.table.mu.Lock()
		defer pp.table.mu.Unlock()
		if !early {
			pp.renewNowLocked(l)
			return
		}
		early = false
		if last.prefetched && last.lease != nil {
			pp.returnPrefetchedLocked()
		}
		pp.returnWaitingLocked(l)
		if l.open > 0 {
			l.timer.Reset(l.untilRenewal())
		}
	})
}

// returnWaitingLocked hands back the batches of l that no worker has claimed.
func (pp *popper) returnWaitingLocked(l *popLease) {
	pp.table.received = slices.DeleteFunc(pp.table.received, func(b *popBatch) bool {
		if b.lease != l || b.timer != nil { // with a timer, a renewal may own its messages
			return false
		}
		pp.unleaseLocked(b)
		pp.tasks.spawnLocked(func() { pp.handBack(pp.tasks.settleCtx, b.h, b.msgs) })
		return true
	})
}

func (pp *popper) renewNowLocked(l *popLease) {
	l.timer.Stop()
	for i := range l.batches {
		pp.scheduleRenewalLocked(&l.batches[i], 0)
	}
}

// scheduleRenewalLocked replaces the next renewal of b, if it is still leased. It sets no timer that is
// due; see internal/concurrency/timers.
func (pp *popper) scheduleRenewalLocked(b *popBatch, wait time.Duration) {
	if b.lease == nil {
		return
	}
	renew := func() { pp.renew(b) }
	if b.timer == nil {
		b.timer = time.AfterFunc(time.Hour, renew) // reset or stopped below
	}
	if wait > 0 {
		b.timer.Reset(wait)
		return
	}
	b.timer.Stop()
	pp.tasks.spawnLocked(renew)
}

// unleaseLocked stops the renewals of b, and reports whether it had any to come.
func (pp *popper) unleaseLocked(b *popBatch) bool {
	l := b.lease
	if l == nil {
		return false
	}
	b.lease = nil
	if b.timer != nil {
		b.timer.Stop()
	}
	l.open--
	if l.open == 0 {
		l.timer.Stop()
		delete(pp.leases, l)
	}
	return true
}

// endLease stops the renewals of b and waits for the one in flight. It returns false if the
// messages were overdue or abandoned, and so are settled already.
func (pp *popper) endLease(b *popBatch) (held bool) {
	pp.table.mu.Lock()
	held, renewing := pp.unleaseLocked(b), b.renewing
	pp.table.mu.Unlock()
	if renewing != nil {
		<-renewing
	}
	return held
}

// renewAll hands back the window and renews every other batch at halt. From then on renewals suspend the messages, so they use up
// no attempt if the consumer exits before their handlers.
func (pp *popper) renewAll() {
	pp.table.mu.Lock()
	defer pp.table.mu.Unlock()
	pp.returnPrefetchedLocked()
	for l := range pp.leases {
		pp.renewNowLocked(l)
	}
}

// holdsMessages reports whether the workers have popped messages or unsent results, or are about to pop.
func (pp *popper) holdsMessages() bool {
	pp.table.mu.Lock()
	defer pp.table.mu.Unlock()
	for _, h := range pp.table.held {
		if h.pop != nil && h.running > 0 {
			return true
		}
	}
	return len(pp.leases) > 0 || pp.prefetch.pops > 0
}

// abandon hands back the messages of a topic, or of all topics for "", and ignores the results of their
// running handlers. An ordered queue stays with its handler.
func (pp *popper) abandon(topic string) {
	pp.table.mu.Lock()
	defer pp.table.mu.Unlock()
	pp.returnPrefetchedLocked()
	for l := range pp.leases {
		matches := topic == "" || l.batches[0].h.queue.Topic == topic
		if matches && !pp.cfg.Orderly {
			l.abandoned = true
			pp.renewNowLocked(l)
		}
	}
}

// renew keeps the messages of b invisible, until they are abandoned or their handler is overdue.
func (pp *popper) renew(b *popBatch) {
	pp.table.mu.Lock()
	if b.lease == nil || b.renewing != nil || pp.tasks.settleCtx.Err() != nil {
		pp.table.mu.Unlock()
		return
	}
	done := make(chan struct{})
	halted := pp.tasks.halted
	abandoned := b.lease.abandoned
	overdue := !halted && !b.overdue.IsZero() && !time.Now().Before(b.overdue)
	b.renewing = done
	if overdue || abandoned {
		pp.unleaseLocked(b)
	}
	pp.table.mu.Unlock()
	defer close(done)
	if abandoned {
		pp.handBack(pp.tasks.settleCtx, b.h, b.msgs)
		return
	}
	if overdue {
		pp.redelivery.explainTimeout(pp.cfg.popCallTimeout())
		pp.settle(b, RetryAfter(errOverdue, lateLevel))
		return
	}

	invisible, msgs := max(pp.cfg.Invisible, minRenewal), make([]*Popped, len(b.msgs))
	for i := range msgs {
		msgs[i] = &b.msgs[i]
	}
	wait := invisible / 3
	if err := node.Each(msgs, func(p *Popped) (err error) {
		p.Receipt, err = pp.changeInvisible(pp.tasks.settleCtx,
			protocol.ChangeInvisibleTimeRequest{Ack: pp.ackOf(*p), Invisible: invisible, Renew: true, Suspend: halted})
		return err
	}); err != nil {
		pp.log.Debug("the invisible time of popped messages was not renewed", "queue", b.h.queue, "error", err)
		if !errors.Is(err, protocol.ErrInvalidReceipt) {
			wait = min(wait, pp.cfg.RouteRetry)
		}
	}

	pp.table.mu.Lock()
	defer pp.table.mu.Unlock()
	switch {
	case halted != pp.tasks.halted, b.lease != nil && b.lease.abandoned:
		wait = 0
	case !halted && !b.overdue.IsZero():
		wait = min(wait, time.Until(b.overdue))
	}
	b.renewing = nil
	pp.scheduleRenewalLocked(b, wait)
}
