package consume

import (
	"errors"
	"slices"
	"time"

	"github.com/pocketmq/pocketmq/message"
)

var errExpired = errors.New("the message was not finished within InvisibleDuration")

// popBatch is popped messages for one handler call.
type popBatch struct {
	h       *heldQueue
	msgs    []Popped
	expires time.Time // no later than the end of their invisible time
}

// claimPopLocked returns the task of popping h for this worker and the idle ones. If pops
// in flight may occupy all of them, it returns nil and h waits for one of those to end.
func (w *worker) claimPopLocked(h *heldQueue) func() {
	wp := w.pool
	if wp.expected > wp.table.idle {
		wp.deferred = append(wp.deferred, h)
		return nil
	}
	others := min(wp.table.idle-wp.expected, (wp.cfg.PullBatchSize-1)/wp.cfg.BatchSize)
	wp.expected += others
	h.pop.busy = true
	return func() {
		expires := time.Now().Add(wp.cfg.Invisible)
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
		for batch := range slices.Chunk(msgs, wp.cfg.BatchSize) {
			wp.table.received = append(wp.table.received, popBatch{h, batch, expires})
		}
	}
}

// claimReceivedLocked returns the task of settling the oldest popped batch.
func (w *worker) claimReceivedLocked(now time.Time) func() {
	wp, b := w.pool, w.pool.table.received[0]
	wp.table.received[0], wp.table.received = popBatch{}, wp.table.received[1:]
	switch {
	case !now.Before(b.expires):
		return func() {} // the broker redelivers it
	case wp.tasks.halted || b.h.blocked || b.h.pq.gone:
		return func() { wp.popper.reveal(b.h, b.msgs) }
	}
	w.h, w.claimedAt, b.h.lastDelivery = b.h, now, now
	b.h.running++
	wp.tasks.handlers++
	return func() { w.deliverPopped(b) }
}

// deliverPopped calls the handler and settles b, even if the handler ends the goroutine.
func (w *worker) deliverPopped(b popBatch) {
	wp, err := w.pool, errGoexit
	defer func() {
		exited := w.inHandler
		w.inHandler = false
		consumed, failed := wp.popper.settle(b, err)
		wp.table.mu.Lock()
		wp.stats.counters.Consumed += consumed
		wp.stats.counters.Failed += failed
		w.releaseLocked()
		wp.table.mu.Unlock()
		w.wakeLoops()
		if exited {
			wp.tasks.spawn(wp.work)
		}
	}()
	if b.msgs = wp.popper.withinRetryLimit(b); len(b.msgs) == 0 {
		return
	}
	msgs := make([]*message.Ext, len(b.msgs))
	for i, p := range b.msgs {
		msgs[i] = p.Msg
	}
	err = w.call(msgs)
}
