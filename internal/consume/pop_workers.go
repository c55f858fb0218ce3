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
	r := w.r
	if r.expected > r.table.idle {
		r.deferred = append(r.deferred, h)
		return nil
	}
	others := min(r.table.idle-r.expected, (r.cfg.PullBatchSize-1)/r.cfg.BatchSize)
	r.expected += others
	h.pop.busy = true
	return func() {
		expires := time.Now().Add(r.cfg.Invisible)
		// Shutdown lets the pop finish: a cancelled one might hide messages that nobody has.
		msgs, _ := r.popper.pop(r.tasks.settleCtx, h, min((others+1)*r.cfg.BatchSize, r.cfg.PullBatchSize), r.cfg.Invisible) // pop logs
		r.table.mu.Lock()
		defer r.table.mu.Unlock()
		r.expected -= others
		for _, other := range r.deferred {
			r.table.offerLocked(other)
		}
		r.deferred = nil
		for batch := range slices.Chunk(msgs, r.cfg.BatchSize) {
			r.table.received = append(r.table.received, popBatch{h, batch, expires})
		}
	}
}

// claimReceivedLocked returns the task of settling the oldest popped batch.
func (w *worker) claimReceivedLocked(now time.Time) func() {
	r, b := w.r, w.r.table.received[0]
	r.table.received[0], r.table.received = popBatch{}, r.table.received[1:]
	switch {
	case !now.Before(b.expires):
		return func() {} // the broker redelivers it
	case r.tasks.halted || b.h.blocked || b.h.pq.gone:
		return func() { r.popper.reveal(b.h, b.msgs) }
	}
	w.h, w.claimedAt, b.h.lastDelivery = b.h, now, now
	b.h.running++
	r.tasks.handlers++
	return func() { w.deliverPopped(b) }
}

// deliverPopped calls the handler and settles b, even if the handler ends the goroutine.
func (w *worker) deliverPopped(b popBatch) {
	r, err := w.r, errGoexit
	defer func() {
		exited := w.inHandler
		w.inHandler = false
		consumed, failed := r.popper.settle(b, err)
		r.table.mu.Lock()
		r.stats.counters.Consumed += consumed
		r.stats.counters.Failed += failed
		w.releaseLocked()
		r.table.mu.Unlock()
		w.wakeLoops()
		if exited {
			r.tasks.spawn(r.consume)
		}
	}()
	if b.msgs = r.popper.withinRetryLimit(b); len(b.msgs) == 0 {
		return
	}
	msgs := make([]*message.Ext, len(b.msgs))
	for i, p := range b.msgs {
		msgs[i] = p.Msg
	}
	err = w.call(msgs)
}
