package consume

import (
	"errors"
	"slices"
	"time"

	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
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
		msgs, _ := r.popOnce(r.tasks.settleCtx, h, min((others+1)*r.cfg.BatchSize, r.cfg.PullBatchSize), r.cfg.Invisible) // popOnce logs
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
		return func() { r.reveal(b.h, b.msgs) }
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
		consumed, failed := r.settlePopped(b, err)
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
	if b.msgs = r.withinRetryLimit(b); len(b.msgs) == 0 {
		return
	}
	msgs := make([]*message.Ext, len(b.msgs))
	for i, p := range b.msgs {
		msgs[i] = p.Msg
	}
	err = w.call(msgs)
}

// settlePopped acknowledges what the handler consumed. A failed message stays invisible
// for its retry delay, or becomes a dead letter. If a request fails, the broker redelivers
// the message after its invisible time.
func (r *run) settlePopped(b popBatch, handlerErr error) (consumed, failed int64) {
	v := judge(handlerErr, len(b.msgs))
	acks := make([]protocol.Ack, v.done)
	for i := range acks {
		acks[i] = r.ackOf(b.h, b.msgs[i])
	}
	if err := r.acknowledge(r.tasks.settleCtx, acks); err != nil {
		r.log.Warn("consumed messages were not acknowledged and may be redelivered", "queue", b.h.queue, "messages", len(acks), "error", err)
	} else {
		consumed = int64(len(acks))
	}
	rest := b.msgs[v.done:]
	if len(rest) == 0 || r.tasks.handlerCtx.Err() != nil {
		r.reveal(b.h, rest)
		return consumed, 0
	}
	r.log.Warn("popped messages failed", "queue", rest[0].queue(b.h.queue.Topic), "offset", rest[0].Receipt.Offset, "messages", len(rest), "level", v.level, "dead", v.dead, "error", handlerErr)
	limit := r.retryLimit(r.tasks.settleCtx, b.h)
	for _, p := range rest {
		var err error
		if v.dead || p.retries >= limit {
			err = r.deadLetterPopped(b.h, p, p.retries+1, handlerErr)
		} else {
			_, err = r.changeInvisible(r.tasks.settleCtx, r.ackOf(b.h, p), r.retryDelay(v.level, p.retries))
		}
		if err != nil {
			r.log.Warn("a failed message is redelivered after its invisible time", "queue", p.queue(b.h.queue.Topic), "offset", p.Receipt.Offset, "error", err)
			continue
		}
		r.table.mu.Lock()
		r.stats.counters.SentBack++
		r.table.mu.Unlock()
	}
	return consumed, int64(len(rest))
}

// deadLetterPopped makes p a dead letter and acknowledges it. It prefers a send to a
// send-back, which would take the count of failures from the stored record.
func (r *run) deadLetterPopped(h *heldQueue, p Popped, failures int, cause error) error {
	record := message.View(p.record)
	req := fallback(r.cfg, record, failures-1-int(record.ReconsumeTimes()), -1)
	req.Properties = message.WithLastError(req.Properties, reasonOf(cause))
	if err := r.redelivery.sendToRetry(r.tasks.settleCtx, "", req); err != nil {
		if err := r.redelivery.sendBack(r.tasks.settleCtx, p.queue(h.queue.Topic), p.taken(), 0, true, cause); err != nil {
			return err
		}
	}
	return r.acknowledge(r.tasks.settleCtx, []protocol.Ack{r.ackOf(h, p)})
}

// withinRetryLimit returns the messages of b that may be delivered again. The others have
// used up their retries by expiring, and become dead letters.
func (r *run) withinRetryLimit(b popBatch) []Popped {
	return slices.DeleteFunc(b.msgs, func(p Popped) bool {
		if p.retries == 0 || p.retries <= r.retryLimit(r.tasks.settleCtx, b.h) {
			return false
		}
		if err := r.deadLetterPopped(b.h, p, p.retries, errExpired); err != nil {
			r.log.Warn("no broker took a dead letter, it is popped again", "queue", p.queue(b.h.queue.Topic), "offset", p.Receipt.Offset, "error", err)
		}
		return true
	})
}

// retryDelay returns the delay of level or, for level 0, the one that a send-back would get.
func (r *run) retryDelay(level, retries int) time.Duration {
	if level == 0 {
		level = 3 + retries
	}
	return r.cfg.DelayLevels[min(level, len(r.cfg.DelayLevels))-1]
}

// reveal ends the invisible time of messages that this member will not finish.
func (r *run) reveal(h *heldQueue, msgs []Popped) {
	for _, p := range msgs {
		if _, err := r.changeInvisible(r.tasks.settleCtx, r.ackOf(h, p), time.Millisecond); err != nil {
			r.log.Debug("unfinished messages are redelivered after their invisible time", "queue", h.queue, "error", err)
			return
		}
	}
}
