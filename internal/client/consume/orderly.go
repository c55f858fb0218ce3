package consume

import (
	"cmp"
	"time"

	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/internal/text/risk"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// An orderly consumer calls one handler per queue at a time, in offset order. Failed messages stay
// in place and are redelivered first, after OrderlySuspend or the handler's RetryIn. Meanwhile their
// queue waits. Java: ConsumeMessageOrderlyService.

// orderlyCall is the handler call that a pulled orderly queue waits for. It is zero without one.
type orderlyCall struct {
	worker     *worker
	lastOffset int64
}

// busyLocked reports whether h has a handler call that no reset has passed.
func (h *heldQueue) busyLocked() bool { return h.running > h.skippedCalls }

// skipCallLocked stops waiting for the running call, if a reset to offset passes all its messages.
// After any other reset, the next call could have one of the same messages.
func (h *heldQueue) skipCallLocked(offset int64) {
	w := h.call.worker
	if w == nil || offset <= h.call.lastOffset {
		return
	}
	w.skipped = true
	w.watch.deadline = time.Time{}
	h.skippedCalls++
	h.call = orderlyCall{}
}

// failInOrder is fail for an orderly queue. The failed messages stay in place, except those that
// get no further attempt. Java: processConsumeResult, checkReconsumeTimes.
func (w *worker) failInOrder(err error) {
	wp, h, queue := w.pool, w.h, w.h.queue
	v := judge(err, len(w.claimed))
	if v.done == len(w.claimed) {
		return // next acknowledges it
	}
	cancelled := wp.tasks.handlerCtx.Err() != nil
	left := w.claimed[:0]
	wp.table.mu.Lock()
	wp.stats.counters.Consumed += w.ackLocked(w.claimed[:v.done])
	if !cancelled {
		for i, t := range w.claimed[v.done:] {
			if i > 0 && (!v.dead || v.untried > 0) { // only the first unfinished message has used up an attempt
				if h.pq.stateOf(t) == slotTaken {
					left = append(left, t)
				}
				continue
			}
			dead := v.isFinal(t.retries(queue), wp.cfg.retryLimit())
			if t, ok := h.pq.failed(t, dead); ok { // otherwise it was skipped, or the queue was dropped
				left = append(left, t)
			}
		}
		wp.stats.counters.Failed += int64(max(len(left)-v.untried, 0))
	}
	w.claimed = left
	if !w.skipped {
		h.lastFailure = err
	}
	if !cancelled && len(left) > 0 && !left[0].dead {
		h.wait = orderlyWait{due: v.due, unsaved: !v.due.IsZero() && wp.cfg.Model == protocol.Clustering}
	}
	saves := h.wait.unsaved
	wp.table.mu.Unlock()
	if !cancelled {
		n := 0
		for n < len(left) && left[n].dead {
			n++
		}
		if dead := left[:n]; n > 0 {
			wp.failures.Warn("handler failed; the messages become dead letters",
				"queue", queue, "offset", dead[0].offset, "messages", n, "failures", dead[0].attempts, "error", err)
		}
		if again := left[n:]; len(again) > 0 && v.untried == 0 {
			wp.failures.Warn("handler failed; the queue is blocked until the retry", "queue", queue, "offset", again[0].offset,
				"messages", len(again), "failures", again[0].attempts, "delay", cmp.Or(v.wait().Round(time.Millisecond), wp.cfg.OrderlySuspend), "error", err)
		}
		w.deadLetterLeading()
	}
	if saves {
		wp.commits.commitNow(wp.tasks.settleCtx, h)
	}
	continuesAtOnce := v.untried > 0 && len(w.claimed) > 0 && !w.claimed[0].dead
	if continuesAtOnce {
		wp.table.mu.Lock()
		if !w.skipped { // otherwise the taken messages are those of a later call
			h.pq.back()
		}
		wp.table.mu.Unlock()
	}
	w.suspend(!cancelled && !continuesAtOnce)
}

// retries returns the earlier failures of a message of q in its group. Those in the record of a
// dead letter are another group's.
func (t taken) retries(q message.Queue) int {
	if message.IsDLQTopic(q.Topic) {
		return int(t.attempts)
	}
	return int(t.attempts + message.View(t.data).ReconsumeTimes())
}

// deadLetterLeading stores the claim's dead messages as dead letters. They are at its front,
// because no later message has failed more often. It stops at one that no broker accepts, which is
// tried again after a suspension. A broadcasting group skips them instead.
//
// Differs: after such a failure RocketMQ calls the handler again, which exceeds the retry limit.
func (w *worker) deadLetterLeading() {
	wp, h := w.pool, w.h
	for len(w.claimed) > 0 && w.claimed[0].dead {
		t, waited := w.claimed[0], false
		if wp.cfg.Model == protocol.Broadcasting {
			wp.failures.Warn("a message of a broadcasting group gets no further attempt and is skipped",
				"queue", h.queue, "offset", t.offset, "failures", t.attempts, risk.Lost())
		} else {
			if !wp.locks.owns(h) { // it may be another member's
				return
			}
			var err error
			if waited, err = w.storeDeadLetter(t); err != nil {
				wp.failures.Warn("dead letter not stored, its queue waits", "queue", h.queue, "offset", t.offset, "delay", wp.cfg.suspension(err), "error", err,
					risk.Stalled())
				return
			}
		}
		wp.table.mu.Lock()
		if wp.cfg.Model != protocol.Broadcasting {
			wp.stats.counters.SentBack++
		}
		w.ackLocked(w.claimed[:1])
		w.claimed = w.claimed[1:]
		wp.table.mu.Unlock()
		if waited { // the broker can free the original now
			wp.commits.commitProgress(wp.tasks.settleCtx, h)
		}
	}
}

// storeDeadLetter sends the first unfinished message of an orderly queue back. A full broker
// accepts it only at the committed offset. waited reports that the broker has lacked space for it.
func (w *worker) storeDeadLetter(t taken) (waited bool, err error) {
	wp := w.pool
	h := w.h
	ctx := w.pool.tasks.settleCtx
	wp.table.mu.Lock()
	failure := h.lastFailure
	waited = lacksSpace(h.lastRefusal)
	wp.table.mu.Unlock()
	t.attempts-- // processQueue.failed has counted this failure
	err = wp.redelivery.sendBack(ctx, h.queue, t, verdict{dead: true}, failure)
	if lacksSpace(err) && wp.commits.commitProgress(ctx, h) {
		waited = true
		err = wp.redelivery.sendBack(ctx, h.queue, t, verdict{dead: true}, failure)
	}
	if lacksSpace(err) {
		wp.flow.noteFullBroker()
	}
	wp.table.mu.Lock()
	h.lastRefusal = err
	wp.table.mu.Unlock()
	return waited, err
}

// suspend ends a claim. With again, it puts the remaining messages of an orderly queue back, to be
// redelivered; see suspendLocked.
func (w *worker) suspend(again bool) {
	wp := w.pool
	sooner := false
	wp.table.mu.Lock()
	if again && len(w.claimed) > 0 && !w.skipped {
		sooner = wp.redelivery.suspendLocked(w.h, time.Now())
	}
	w.releaseLocked()
	wp.table.mu.Unlock()
	w.wakeLoops()
	if sooner {
		node.Signal(wp.redelivery.sooner)
	}
}

// suspension returns how long an orderly queue waits. refusal is that of its dead letter, or nil.
func (cfg *Config) suspension(refusal error) time.Duration {
	if lacksSpace(refusal) {
		return spaceProbe
	}
	return cfg.OrderlySuspend
}
