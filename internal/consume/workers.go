package consume

import (
	"errors"
	"fmt"
	"runtime/debug"
	"time"

	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// errGoexit is the failure of a handler that ended its goroutine, as
// testing.T.FailNow does.
var errGoexit = errors.New("the handler ended its goroutine (runtime.Goexit)")

// worker hands messages to the handler, one call at a time. A message is claimed
// only when a worker is free for it, so none waits behind a slow one.
type worker struct {
	r         *run
	h         *heldQueue
	claimed   []taken // of h; empty: nothing to settle
	claimedAt time.Time
	inHandler bool
	task      func() // instead of claimed: a pop, or the delivery of popped messages

	// What releaseLocked found to do once the lock is released.
	wake         []*heldQueue  // pull loops that have room again
	poke         bool          // the rebalance loop has to take a drained queue, or to release a revoked one
	unlocked     bool          // the lock loop has to lock a queue
	handlersDone chan struct{} // to be closed: somebody waits for the last handler of a queue
}

// consume is the loop of one worker. It ends after halt.
func (r *run) consume() {
	w := worker{r: r}
	defer w.exit()
	for w.next(time.Now()) {
		if task := w.task; task != nil {
			w.task = nil
			task()
		} else {
			w.deliver()
		}
	}
}

// exit looks after a handler that took the worker's goroutine with it.
func (w *worker) exit() {
	if w.inHandler {
		w.fail(errGoexit)
		w.r.tasks.spawn(w.r.consume)
	}
}

// next acknowledges what was claimed before and claims the next messages; false
// when the run has halted. One lock for both: this is the hot path, and now is
// asked for outside of it.
func (w *worker) next(now time.Time) bool {
	r := w.r
	r.table.mu.Lock()
	if len(w.claimed) > 0 {
		r.stats.counters.Consumed += w.ackLocked(w.claimed)
		w.releaseLocked()
	}
	for {
		if len(r.table.received) > 0 { // also after halt: they are hidden from the group
			w.task = w.claimReceivedLocked(now)
		}
		if w.task != nil {
			r.table.wakeLocked()
			r.table.mu.Unlock()
			w.wakeLoops()
			return true
		}
		if r.tasks.halted {
			r.table.mu.Unlock()
			w.wakeLoops()
			return false
		}
		if h := r.table.ready.pop(); h != nil {
			if h.pop != nil {
				if h.poppableLocked() {
					w.task = w.claimPopLocked(h)
				}
				continue
			}
			if h.blocked || r.cfg.Orderly && (!r.table.claimableLocked(h) || !w.ownsLocked(h)) {
				continue // unblock, a lock, or the end of a handler lists it again
			}
			w.claimed = h.pq.take(w.claimed[:0], r.cfg.BatchSize, now.UnixNano())
			if !r.cfg.Orderly && h.pq.ready() > 0 {
				r.table.ready.push(h)
			}
			if len(w.claimed) == 0 { // dropped or reset meanwhile
				continue
			}
			w.h, w.claimedAt = h, now
			h.running++
			h.lastDelivery = now
			r.tasks.handlers++
			r.table.wakeLocked()
			r.table.mu.Unlock()
			w.wakeLoops()
			return true
		}
		if len(w.wake) > 0 || w.poke || w.unlocked || w.handlersDone != nil {
			r.table.mu.Unlock()
			w.wakeLoops()
			r.table.mu.Lock()
			continue
		}
		r.table.waitLocked()
		now = time.Now()
	}
}

// ackLocked finishes messages of the claim and returns how many of them counted:
// those of a queue that was dropped or reset meanwhile, and those whose time was
// up, do not.
func (w *worker) ackLocked(claimed []taken) (n int64) {
	for _, t := range claimed {
		if freed, ok := w.h.pq.ack(t); ok {
			w.r.table.cached -= freed
			n++
		}
	}
	return n
}

// releaseLocked ends a claim: the handler call is over and settled.
func (w *worker) releaseLocked() {
	r, h := w.r, w.h
	clear(w.claimed)
	w.claimed, w.h = w.claimed[:0], nil
	h.running--
	r.tasks.handlers--
	w.wake = r.flow.roomLocked(w.wake, h)
	if h.handlersDone != nil && h.running == 0 {
		w.handlersDone, h.handlersDone = h.handlersDone, nil
	}
	if h.pq.gone && h.running == 0 && r.table.draining[h.queue] == h {
		delete(r.table.draining, h.queue)
		if h.wanted {
			r.reasons |= retried
			w.poke = true
		}
	}
	if h.revoked {
		r.reasons |= retried
		w.poke = true
	} else if r.cfg.Orderly {
		r.table.offerLocked(h)
	}
}

// ownsLocked is run.ownsLocked; a lock that is missing is asked for.
func (w *worker) ownsLocked(h *heldQueue) bool {
	if w.r.locks.ownsLocked(h, time.Now()) {
		return true
	}
	w.unlocked = true
	return false
}

// wakeLoops does what releaseLocked noted. Not under the lock.
func (w *worker) wakeLoops() {
	for i, h := range w.wake {
		node.Signal(h.room)
		w.wake[i] = nil
	}
	w.wake = w.wake[:0]
	if w.poke {
		w.poke = false
		node.Signal(w.r.poke)
	}
	if w.unlocked {
		w.unlocked = false
		node.Signal(w.r.locks.missing)
	}
	if w.handlersDone != nil {
		close(w.handlersDone)
		w.handlersDone = nil
	}
}

// deliver decodes what was claimed and calls the handler. What is left in
// claimed afterwards is acknowledged by next.
func (w *worker) deliver() {
	if w.claimed[0].dead { // no broker took it before
		if w.bury(); len(w.claimed) == 0 || w.claimed[0].dead {
			w.suspend(true)
			return
		}
	}
	msgs := w.decode()
	if len(msgs) == 0 {
		return
	}
	if err := w.call(msgs); err != nil {
		w.fail(err)
	}
}

// undecodable is a claimed record that does not decode.
type undecodable struct {
	taken
	err error
}

// decode makes a fresh message of every claimed record, and takes those that do not
// decode out of the claim. Without messages the claim has ended.
func (w *worker) decode() []*message.Ext {
	msgs := w.r.decoder.decodeLeading(w.h.queue, w.claimed)
	for i, m := range msgs {
		m.ReconsumeTimes += int(w.claimed[i].attempts)
	}
	good := w.claimed[:len(msgs)]
	var bad []undecodable
	for _, t := range w.claimed[len(msgs):] {
		m, err := w.r.decoder.decode(w.h.queue, t.data)
		if err != nil {
			bad = append(bad, undecodable{t, err})
			continue
		}
		m.ReconsumeTimes += int(t.attempts)
		msgs = append(msgs, m)
		good = append(good, t)
	}
	if len(bad) == 0 {
		return msgs
	}
	w.claimed = good
	if !w.r.cfg.Orderly && w.r.cfg.keepsDeadLetters(w.h.queue) {
		w.sendBackUndecodable(bad)
	} else if left := w.setAside(bad); len(left) > 0 || !w.r.locks.owns(w.h) {
		w.claimed = append(w.claimed, left...)
		w.suspend(true)
		return nil
	}
	if len(msgs) == 0 {
		w.suspend(false)
	}
	return msgs
}

// sendBackUndecodable makes dead letters of records in the background.
func (w *worker) sendBackUndecodable(bad []undecodable) {
	r, broker := w.r, w.h.queue.BrokerName
	r.table.mu.Lock()
	for _, u := range bad {
		if w.h.pq.startReturn(u.taken) {
			r.redelivery.enqueueLocked(failedMessage{h: w.h, t: u.taken, dead: true, undecodable: u.err})
		}
	}
	senders := r.redelivery.addSendersLocked(broker)
	r.table.mu.Unlock()
	r.redelivery.spawnSenders(broker, senders)
}

// setAside finishes undecodable records one by one. It returns those that remain, which
// happens only in an orderly queue: if its lock is lost or no broker takes a dead letter.
func (w *worker) setAside(bad []undecodable) (left []taken) {
	r, h := w.r, w.h
	for _, u := range bad {
		if len(left) > 0 || !r.locks.owns(h) {
			left = append(left, u.taken)
		} else if err := r.redelivery.setAside(r.tasks.settleCtx, h.queue, u.taken, u.err); err != nil {
			r.log.Warn("dead letter not stored, its queue waits", "queue", h.queue, "offset", u.offset, "delay", r.cfg.OrderlySuspend, "error", err)
			left = append(left, u.taken)
		} else {
			r.table.mu.Lock()
			w.ackLocked([]taken{u.taken})
			r.table.mu.Unlock()
		}
	}
	return left
}

// call runs the handler. A panic is an error.
func (w *worker) call(msgs []*message.Ext) (err error) {
	w.inHandler, err = true, errGoexit
	offset := msgs[0].QueueOffset
	defer func() {
		if v := recover(); v != nil {
			w.inHandler = false
			err = fmt.Errorf("the handler panicked: %v", v)
			w.r.log.Error("consumer handler panicked", "queue", w.h.queue, "offset", offset, "panic", v, "stack", string(debug.Stack()))
		}
		w.r.stats.countCall(w.h.queue.Topic, len(msgs), w.claimedAt, err)
	}()
	err = w.r.cfg.Handler(w.r.tasks.handlerCtx, msgs)
	w.inHandler = false
	return err
}

// skip passes over what is left of a claim whose handler failed in a broadcasting
// group, where nothing is delivered again.
func (w *worker) skip(done int, err error) {
	r, queue, first, n := w.r, w.h.queue, w.claimed[done], len(w.claimed)-done
	r.table.mu.Lock()
	r.stats.counters.Consumed += w.ackLocked(w.claimed[:done])
	w.ackLocked(w.claimed[done:])
	r.stats.counters.Failed += int64(n)
	w.releaseLocked()
	r.table.mu.Unlock()
	w.wakeLoops()
	r.log.Warn("messages of a broadcasting group failed and are passed over", "queue", queue, "offset", first.offset, "messages", n, "error", err)
}

// fail settles a claim whose handler failed: what it has done is consumed, the
// other messages are given back to their broker, for the group to get them again.
// After the handlers' context was cancelled they just stay unfinished.
func (w *worker) fail(err error) {
	r := w.r
	w.inHandler = false
	if r.cfg.Orderly {
		w.failInOrder(err)
		return
	}
	v := judge(err, len(w.claimed))
	if v.done == len(w.claimed) {
		return // next acknowledges it
	}
	cancelled := r.tasks.handlerCtx.Err() != nil
	if r.cfg.Model == protocol.Broadcasting && !cancelled {
		w.skip(v.done, err)
		return
	}
	queue, first := w.h.queue, w.claimed[v.done]
	failed, senders := 0, 0

	r.table.mu.Lock()
	r.stats.counters.Consumed += w.ackLocked(w.claimed[:v.done])
	if !cancelled {
		for _, t := range w.claimed[v.done:] {
			if w.h.pq.startReturn(t) {
				failed++
				r.redelivery.enqueueLocked(failedMessage{h: w.h, t: t, level: v.level, dead: v.dead, failure: err})
			}
		}
		r.stats.counters.Failed += int64(failed)
		senders = r.redelivery.addSendersLocked(queue.BrokerName)
	}
	w.releaseLocked()
	r.table.mu.Unlock()

	r.redelivery.spawnSenders(queue.BrokerName, senders)
	w.wakeLoops()
	if failed > 0 {
		r.log.Warn("messages failed and go back to their broker", "queue", queue, "offset", first.offset, "messages", failed, "level", v.level, "dead", v.dead, "error", err)
	}
}
