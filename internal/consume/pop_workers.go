package consume

import (
	"time"

	"github.com/pocketmq/pocketmq/message"
)

// claimPopLocked returns the task of popping h for this worker and the idle ones. If pops
// in flight may occupy all of them, it returns nil and h waits for one of those to end.
func (w *worker) claimPopLocked(h *heldQueue) func() {
	wp := w.pool
	if wp.expected > wp.table.idle {
		wp.deferred = append(wp.deferred, h)
		return nil
	}
	others := min(wp.table.idle-wp.expected, (wp.cfg.PullBatchSize-1)/wp.cfg.BatchSize)
	if wp.cfg.Orderly { // further messages would be of the same queue
		others = 0
	}
	wp.expected += others
	h.pop.busy = true
	return func() {
		began := time.Now()
		// Shutdown lets the pop finish, because a cancelled one might hide messages that no
		// consumer has.
		msgs, _ := wp.popper.pop(wp.tasks.settleCtx, h, min((others+1)*wp.cfg.BatchSize, wp.cfg.PullBatchSize), wp.cfg.Invisible) // pop logs
		wp.table.mu.Lock()
		defer wp.table.mu.Unlock()
		wp.expected -= others
		for _, other := range wp.deferred {
			wp.table.offerLocked(other)
		}
		wp.deferred = nil
		if len(msgs) == 0 {
			return
		}
		batches := make([]popBatch, 0, len(msgs)) // never grows, so pointers stay valid
		for previous := (*popBatch)(nil); len(msgs) > 0; {
			n := 1
			for n < min(len(msgs), wp.cfg.BatchSize) && msgs[0].sameQueue(msgs[n]) {
				n++
			}
			batches = append(batches, popBatch{h: h, msgs: msgs[:n]})
			b := &batches[len(batches)-1]
			if wp.cfg.Orderly && previous != nil && previous.msgs[0].sameQueue(msgs[0]) { // of an inner batch
				previous.next = b
			} else {
				wp.table.received = append(wp.table.received, b)
			}
			previous, msgs = b, msgs[n:]
		}
		wp.popper.leaseLocked(batches, began)
	}
}

// claimReceivedLocked returns the task of settling the oldest popped batch.
func (w *worker) claimReceivedLocked(now time.Time) func() {
	wp, b := w.pool, w.pool.table.received[0]
	wp.table.received[0], wp.table.received = nil, wp.table.received[1:]
	if wp.tasks.halted || b.h.blocked || b.h.pq.gone {
		return func() {
			for ; b != nil; b = b.next {
				wp.popper.endLease(b)
				wp.popper.handBack(wp.tasks.settleCtx, b.h, b.msgs)
			}
		}
	}
	if !wp.cfg.Orderly {
		b.overdue = now.Add(max(wp.cfg.ConsumeTimeout, wp.cfg.Invisible))
	}
	w.h, w.claimedAt, b.h.lastDelivery = b.h, now, now
	b.h.running++
	wp.tasks.handlers++
	return func() { w.deliverPopped(b) }
}

// deliverPopped calls the handler and settles b, even if the handler ends the goroutine.
func (w *worker) deliverPopped(b *popBatch) {
	wp, err := w.pool, errGoexit
	defer func() {
		exited := w.inHandler
		w.inHandler = false
		finished := wp.popper.endLease(b) && wp.popper.settle(b, err)
		for rest := b.next; rest != nil && !finished; rest = rest.next {
			wp.popper.endLease(rest) // their record is redelivered
		}
		wp.table.mu.Lock()
		if finished && b.next != nil {
			wp.table.received = append(wp.table.received, b.next)
			wp.table.wakeLocked()
		}
		w.releaseLocked()
		wp.table.mu.Unlock()
		w.wakeLoops()
		if exited {
			wp.tasks.spawn(wp.work)
		}
	}()
	msgs := make([]*message.Ext, len(b.msgs))
	for i := range b.msgs {
		msgs[i] = b.msgs[i].Msg
	}
	err = w.call(msgs)
}
