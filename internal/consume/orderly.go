package consume

import (
	"context"
	"time"

	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/protocol"
)

// An orderly engine calls one handler per queue at a time, with the messages in
// the order of their offsets. What failed stays in place: it is handed out again,
// the same messages first, after OrderlySuspend, and the queue waits. Java:
// ConsumeMessageOrderlyService.

// revokeLocked takes an orderly queue whose handler runs from this member: no
// other handler starts, and what the handler finishes counts still. release does
// the rest when it has returned.
func (r *run) revokeLocked(h *heldQueue) {
	h.revoked = true
	r.table.draining[h.queue] = h
}

// release lets go of revoked queues whose handler has returned: the offset is
// committed, then the lock given back, and the next member goes on where this
// one ended. Java: RebalancePushImpl.removeUnnecessaryMessageQueue, which tries
// every RebalanceRetry whether the handler has returned; here that asks for a
// round.
func (r *run) release(ctx context.Context) {
	if !r.locks.enabled {
		return
	}
	var queues []*heldQueue
	r.table.mu.Lock()
	for h := range r.table.leaving {
		if h.revoked && h.running == 0 {
			r.table.cached -= h.pq.drop()
			queues = append(queues, h)
		}
	}
	r.table.mu.Unlock()
	if len(queues) > 0 {
		r.commits.warn(r.commits.release(ctx, queues))
	}
}

// failInOrder settles a claim of an orderly queue whose handler failed: what it
// has done is consumed, the other messages stay where they are, but for those that
// get no further attempt. After the handlers' context was cancelled they just stay
// unfinished, for the group. Java: processConsumeResult, checkReconsumeTimes.
func (w *worker) failInOrder(err error) {
	r, h, queue := w.r, w.h, w.h.queue
	v := judge(err, len(w.claimed))
	if v.done == len(w.claimed) {
		return // next acknowledges it
	}
	cancelled := r.tasks.handlerCtx.Err() != nil
	left := w.claimed[:0]
	r.table.mu.Lock()
	r.stats.counters.Consumed += w.ackLocked(w.claimed[:v.done])
	if !cancelled {
		for _, t := range w.claimed[v.done:] {
			dead := v.dead || r.cfg.MaxReconsume != GroupMaximum && int(t.attempts) >= r.cfg.MaxReconsume
			if t, ok := h.pq.failed(t, dead); ok { // otherwise it was passed over, or the queue is dropped
				left = append(left, t)
			}
		}
		r.stats.counters.Failed += int64(len(left))
	}
	w.claimed, h.lastFailure = left, err
	r.table.mu.Unlock()
	if !cancelled {
		n := 0
		for n < len(left) && left[n].dead {
			n++
		}
		if dead := left[:n]; n > 0 {
			r.log.Warn("messages failed and get no further attempt", "queue", queue, "offset", dead[0].offset, "messages", n, "failures", dead[0].attempts, "error", err)
		}
		if again := left[n:]; len(again) > 0 {
			r.log.Warn("messages failed, their queue waits for them", "queue", queue, "offset", again[0].offset, "messages", len(again), "failures", again[0].attempts, "delay", r.cfg.OrderlySuspend, "error", err)
		}
		w.bury()
	}
	w.suspend(!cancelled)
}

// bury makes dead letters of the dead messages of the claim. They come first:
// whatever fails, nothing behind it has failed more often. It stops at one that
// no broker takes: that stays, and is tried again after OrderlySuspend.
//
// Differs: there RocketMQ asks the handler once more, so that a message may get
// more attempts than allowed. In a broadcasting group, which has no dead letters,
// it is passed over.
func (w *worker) bury() {
	r, h := w.r, w.h
	for len(w.claimed) > 0 && w.claimed[0].dead {
		t := w.claimed[0]
		if r.cfg.Model == protocol.Broadcasting {
			r.log.Warn("a message of a broadcasting group gets no further attempt and is passed over", "queue", h.queue, "offset", t.offset, "failures", t.attempts)
		} else {
			if !r.locks.owns(h) { // it may be another member's
				return
			}
			r.table.mu.Lock()
			failure := h.lastFailure
			r.table.mu.Unlock()
			if err := r.redelivery.sendBack(r.tasks.settleCtx, h.queue, t, 0, true, failure); err != nil {
				r.log.Warn("dead letter not stored, its queue waits", "queue", h.queue, "offset", t.offset, "delay", r.cfg.OrderlySuspend, "error", err)
				return
			}
		}
		r.table.mu.Lock()
		if r.cfg.Model != protocol.Broadcasting {
			r.stats.counters.SentBack++
		}
		w.ackLocked(w.claimed[:1])
		w.claimed = w.claimed[1:]
		r.table.mu.Unlock()
	}
}

// suspend ends a claim of an orderly queue. What is left of it goes back in
// place, and is handed out again after OrderlySuspend unless the handlers are
// cancelled.
func (w *worker) suspend(again bool) {
	r := w.r
	sooner := false
	r.table.mu.Lock()
	if again && len(w.claimed) > 0 {
		sooner = r.redelivery.suspendLocked(w.h, time.Now())
	}
	w.releaseLocked()
	r.table.mu.Unlock()
	w.wakeLoops()
	if sooner {
		node.Signal(r.redelivery.sooner)
	}
}
