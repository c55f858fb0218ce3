package consume

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"runtime/debug"
	"slices"
	"sync"
	"time"

	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/internal/text/risk"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// errGoexit is the failure of a handler that ended its goroutine, as
// testing.T.FailNow does.
var errGoexit = errors.New("the handler ended its goroutine (runtime.Goexit)")

// workerPool runs Concurrency workers, which call the handler for pulled and popped messages.
//
// Invariant: a message is claimed only when a worker is free for it, so none waits for a slow
// handler. So is a popped one, except in the window of prefetch. An orderly queue has at most one
// handler call at a time, apart from those that a reset has passed.
type workerPool struct {
	shared
	flow       *flowControl
	locks      *queueLocks
	commits    *committer
	decoder    *decoder
	redelivery *redelivery
	popper     *popper
	rebalance  func()    // triggers a round; does not block
	memory     sync.Pool // of *callMemory; not in worker, so that an idle consumer keeps none

	// Guarded by queueTable.mu.
	claimedWorkers int          // idle workers that pops in flight will occupy
	deferred       []*heldQueue // popped queues that wait until a worker is not expected
	workers        map[*worker]bool
	overdue        map[string]*overdueMessage // by idOf
}

// worker is the state of one goroutine of the pool.
type worker struct {
	pool      *workerPool
	h         *heldQueue
	claimed   []taken // of h; empty if there is nothing to settle
	claimedAt time.Time
	watch     callWatch
	inHandler bool
	skipped   bool   // a reset has passed the claim, so h continues without it. Guarded by queueTable.mu
	task      func() // instead of claimed: a pop, or the delivery of popped messages
	refilled  bool   // it has last passed over popped messages, which it never does twice in a row

	// What wakeLoops must signal after unlocking.
	wake         []*heldQueue  // pull loops that have room again
	rebalance    bool          // a drained queue must be taken, or a revoked one released
	lockMissing  bool          // a queue needs its lock
	handlersDone chan struct{} // to be closed for Unsubscribe
	repaid       []func()      // see loan
}

// work is the loop of one worker. It returns after halt.
func (wp *workerPool) work() {
	w := &worker{pool: wp}
	wp.table.mu.Lock()
	wp.workers[w] = true
	wp.table.mu.Unlock()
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

// exit fails the claim and replaces the worker if its handler called runtime.Goexit.
func (w *worker) exit() {
	if w.inHandler {
		w.fail(errGoexit)
		w.pool.tasks.spawn(w.pool.work)
	}
	w.pool.table.mu.Lock()
	delete(w.pool.workers, w)
	w.pool.table.mu.Unlock()
}

// next acknowledges the previous claim and waits for the next. It returns false after halt. This
// is the hot path, so it locks once for both, and the caller reads the clock outside the lock.
func (w *worker) next(now time.Time) bool {
	wp := w.pool
	wp.table.mu.Lock()
	if len(w.claimed) > 0 {
		wp.stats.counters.Consumed += w.ackLocked(w.claimed)
		w.releaseLocked()
	}
	for refilled := w.refilled; ; {
		if w.task == nil && len(wp.table.received) > 0 { // also after halt: they are hidden from the group
			if w.refilled = !refilled && wp.refillsLocked(); !w.refilled {
				w.task = w.claimReceivedLocked(now)
			}
			refilled = true
		}
		if w.task != nil {
			wp.table.wakeLocked()
			wp.table.mu.Unlock()
			w.wakeLoops()
			return true
		}
		if wp.tasks.halted {
			wp.table.mu.Unlock()
			w.wakeLoops()
			return false
		}
		if h := wp.table.ready.pop(); h != nil {
			if h.pop != nil {
				if h.poppableLocked() {
					w.task = w.claimPopLocked(h)
				}
				continue
			}
			if h.blocked || wp.cfg.Orderly && (!wp.table.claimableLocked(h) || !w.ownsLocked(h)) {
				continue // reblock, a granted lock or the end of a handler lists it again
			}
			w.claimed = h.pq.take(w.claimed[:0], wp.cfg.BatchSize, now.UnixNano())
			if !wp.cfg.Orderly && h.pq.ready() > 0 {
				wp.table.ready.push(h)
			}
			if len(w.claimed) == 0 { // dropped or reset meanwhile
				continue
			}
			w.h, w.claimedAt = h, now
			if wp.cfg.watchesCalls() {
				for i := range w.claimed {
					w.watch.records = append(w.watch.records, w.claimed[i].data)
				}
				w.watchLocked(now.Add(wp.cfg.ConsumeTimeout))
			}
			if wp.cfg.Orderly {
				h.call = orderlyCall{worker: w, lastOffset: w.claimed[len(w.claimed)-1].offset}
			}
			h.running++
			h.lastDelivery = now
			wp.tasks.handlers++
			wp.table.wakeLocked()
			wp.table.mu.Unlock()
			w.wakeLoops()
			return true
		}
		if len(w.wake) > 0 || len(w.repaid) > 0 || w.rebalance || w.lockMissing || w.handlersDone != nil {
			wp.table.mu.Unlock()
			w.wakeLoops()
			wp.table.mu.Lock()
			continue
		}
		wp.table.waitLocked()
		now = time.Now()
	}
}

// ackLocked finishes claimed messages and returns how many counted. A message does not count if it
// has timed out, or if its queue was dropped or reset.
func (w *worker) ackLocked(claimed []taken) (n int64) {
	for _, t := range claimed {
		if freed, ok := w.h.pq.ack(t); ok {
			w.pool.table.cachedBytes -= freed
			w.repaid = t.loan.repay(w.repaid)
			n++
		}
	}
	return n
}

// releaseLocked ends a settled claim. The caller must call wakeLoops after unlocking.
func (w *worker) releaseLocked() {
	wp, h := w.pool, w.h
	w.unwatchLocked()
	clear(w.claimed)
	w.claimed, w.h = w.claimed[:0], nil
	h.running--
	if w.skipped {
		w.skipped = false
		h.skippedCalls--
	} else {
		h.call = orderlyCall{}
	}
	wp.tasks.handlers--
	w.wake = wp.flow.roomLocked(w.wake, h)
	if h.handlersDone != nil && h.running == 0 {
		w.handlersDone, h.handlersDone = h.handlersDone, nil
	}
	if h.pq.gone && !h.busyLocked() && wp.table.draining[h.queue] == h {
		delete(wp.table.draining, h.queue)
		if h.reassigned {
			w.rebalance = true
		}
	}
	if h.revoked {
		w.rebalance = true
	} else if wp.cfg.Orderly {
		wp.table.offerLocked(h)
	}
}

// ownsLocked is queueLocks.ownsLocked, and has wakeLoops request a missing lock.
func (w *worker) ownsLocked(h *heldQueue) bool {
	if w.pool.locks.ownsLocked(h, time.Now()) {
		return true
	}
	w.lockMissing = true
	return false
}

// wakeLoops sends the signals that were collected under the mutex.
func (w *worker) wakeLoops() {
	for i, release := range w.repaid {
		release()
		w.repaid[i] = nil
	}
	w.repaid = w.repaid[:0]
	for i, h := range w.wake {
		node.Signal(h.room)
		w.wake[i] = nil
	}
	w.wake = w.wake[:0]
	if w.rebalance {
		w.rebalance = false
		w.pool.rebalance()
	}
	if w.lockMissing {
		w.lockMissing = false
		node.Signal(w.pool.locks.missing)
	}
	if w.handlersDone != nil {
		close(w.handlersDone)
		w.handlersDone = nil
	}
}

// deliver decodes the claim and calls the handler. next acknowledges what is left in claimed.
func (w *worker) deliver() {
	if w.claimed[0].dead { // an earlier attempt to store the dead letter failed
		w.deadLetterLeading()
		if len(w.claimed) == 0 || w.claimed[0].dead {
			w.suspend(true)
			return
		}
	}
	var memory *callMemory
	if w.pool.cfg.ReuseMessages {
		if memory, _ = w.pool.memory.Get().(*callMemory); memory == nil {
			memory = new(callMemory)
		}
	}
	msgs := w.decode(memory)
	if len(msgs) == 0 {
		return
	}
	if err := w.call(msgs); err != nil {
		w.fail(err) // err may refer to the messages and is read later, so they are not reused
	} else if memory != nil {
		clear(memory.msgs)
		memory.exts.Reset()
		w.pool.memory.Put(memory)
	}
}

// callMemory holds the messages of one handler call with ReuseMessages. They are copies, so
// nothing that happens to their queue or records affects a running handler.
type callMemory struct {
	exts message.ExtBuffer
	msgs []*message.Ext
}

// undecodable is a claimed record that does not decode.
type undecodable struct {
	taken
	err error
}

// decode returns a message for every claimed record, in memory unless that is nil. It removes
// undecodable records from the claim. If it returns no messages, the claim has ended.
func (w *worker) decode(memory *callMemory) (msgs []*message.Ext) {
	if memory == nil {
		msgs = w.pool.decoder.decodeLeading(w.h.queue, w.claimed)
	} else {
		msgs = w.pool.decoder.decodeLeadingInto(memory, w.h.queue, w.claimed)
	}
	for i, m := range msgs {
		m.ReconsumeTimes += int(w.claimed[i].attempts)
	}
	good := w.claimed[:len(msgs)]
	var bad []undecodable
	for _, t := range w.claimed[len(msgs):] {
		m, err := w.pool.decoder.decode(w.h.queue, t.data)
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
	if !w.pool.cfg.Orderly && w.pool.cfg.keepsDeadLetters(w.h.queue) {
		w.sendBackUndecodable(bad)
	} else if left := w.setAside(bad); len(left) > 0 || !w.pool.locks.owns(w.h) {
		w.claimed = append(w.claimed, left...)
		w.suspend(true)
		return nil
	}
	if len(msgs) == 0 {
		w.suspend(false)
	}
	return msgs
}

// sendBackUndecodable turns records into dead letters in the background.
func (w *worker) sendBackUndecodable(bad []undecodable) {
	wp, broker := w.pool, w.h.queue.BrokerName
	wp.table.mu.Lock()
	for _, u := range bad {
		if w.h.pq.startReturn(u.taken) {
			wp.redelivery.enqueueLocked(failedMessage{h: w.h, t: u.taken, verdict: verdict{dead: true, unhandled: true}, undecodable: u.err})
		}
	}
	senders := wp.redelivery.addSendersLocked(broker)
	wp.table.mu.Unlock()
	wp.redelivery.spawnSenders(broker, senders)
}

// setAside finishes undecodable records one by one. It returns those that remain, which
// happens only in an orderly queue: if its lock is lost or no broker takes a dead letter.
func (w *worker) setAside(bad []undecodable) (left []taken) {
	wp, h := w.pool, w.h
	for _, u := range bad {
		if len(left) > 0 || !wp.locks.owns(h) {
			left = append(left, u.taken)
		} else if err := wp.redelivery.setAside(wp.tasks.settleCtx, h.queue, u.taken, u.err); err != nil {
			wp.failures.Warn("dead letter not stored, its queue waits", "queue", h.queue, "offset", u.offset, "delay", wp.cfg.OrderlySuspend, "error", err,
				risk.Stalled())
			left = append(left, u.taken)
		} else {
			wp.table.mu.Lock()
			w.ackLocked([]taken{u.taken})
			wp.table.mu.Unlock()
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
			w.pool.failures.Error("consumer handler panicked", "queue", w.h.queue, "offset", offset, "panic", v, "stack", string(debug.Stack()))
		}
		w.pool.stats.countCall(w.h.queue.Topic, len(msgs), w.claimedAt, err)
	}()
	err = w.handle(msgs)
	judge(err, len(msgs)) // the error's methods may panic too, as those of a nil pointer do
	w.inHandler = false
	return err
}

// skip settles a failed claim in a broadcasting group, which redelivers nothing.
func (w *worker) skip(done int, err error) {
	wp := w.pool
	queue := w.h.queue
	first := w.claimed[done]
	n := len(w.claimed) - done
	wp.table.mu.Lock()
	wp.stats.counters.Consumed += w.ackLocked(w.claimed[:done])
	w.ackLocked(w.claimed[done:])
	wp.stats.counters.Failed += int64(n)
	w.releaseLocked()
	wp.table.mu.Unlock()
	w.wakeLoops()
	wp.failures.Warn("messages of a broadcasting group failed and are skipped", "queue", queue, "offset", first.offset, "messages", n, "error", err,
		risk.Lost())
}

// fail settles a claim whose handler failed. It acknowledges the messages that Done counts and
// sends the others back. After the handlers were cancelled, the others stay unfinished.
func (w *worker) fail(err error) {
	wp := w.pool
	w.inHandler = false
	if wp.cfg.Orderly {
		w.failInOrder(err)
		return
	}
	v := judge(err, len(w.claimed))
	if v.done == len(w.claimed) {
		return // next acknowledges it
	}
	if v.untried > 0 {
		w.untakeLast(v.untried)
	}
	cancelled := wp.tasks.handlerCtx.Err() != nil
	if wp.cfg.Model == protocol.Broadcasting && !cancelled {
		w.skip(v.done, err)
		return
	}
	queue, first := w.h.queue, w.claimed[v.done]
	var dead, retried failedMessages
	senders, recordRetries := 0, 0
	limit := wp.cfg.retryLimit()
	retriesLocally := !v.dead && isRefusedResume(first.data, err)

	wp.table.mu.Lock()
	wp.stats.counters.Consumed += w.ackLocked(w.claimed[:v.done])
	if !cancelled {
		for _, t := range w.claimed[v.done:] {
			if !w.h.pq.startReturn(t) {
				continue
			}
			retries := int(message.View(t.data).ReconsumeTimes() + t.attempts)
			if v.dead || limit != GroupMaximum && v.isFinal(retries, limit) {
				dead.add(t.offset, retries)
			} else {
				if retried.count == 0 {
					recordRetries = int(message.View(t.data).ReconsumeTimes()) // the broker derives the level from it
				}
				retried.add(t.offset, retries)
			}
			b := failedMessage{h: w.h, t: t, verdict: v, failure: err}
			if retriesLocally {
				wp.redelivery.keepLocked(b)
			} else {
				wp.redelivery.enqueueLocked(b)
			}
		}
		wp.stats.counters.Failed += int64(dead.count + retried.count)
		senders = wp.redelivery.addSendersLocked(queue.BrokerName)
	}
	w.releaseLocked()
	wp.table.mu.Unlock()

	wp.redelivery.spawnSenders(queue.BrokerName, senders)
	w.wakeLoops()
	if retriesLocally {
		node.Signal(wp.redelivery.sooner)
		wp.failures.Warn("a discarded transaction lacks space; it will be retried locally", "queue", queue, "offset", first.offset, "error", err)
		return
	}
	const sentBack = "handler failed; the messages are sent back to the broker"
	wp.failures.warnFailed(sentBack, queue, dead, slog.Bool("deadLetter", true), err)
	wp.failures.warnFailed(sentBack, queue, retried, v.retryAttr(recordRetries), err)
}

// untakeLast leaves the last n messages of a claim to the next free worker.
func (w *worker) untakeLast(n int) {
	w.pool.table.mu.Lock()
	defer w.pool.table.mu.Unlock()
	keep := len(w.claimed) - n
	for _, t := range w.claimed[keep:] {
		w.h.pq.untake(t)
	}
	w.claimed = slices.Delete(w.claimed, keep, len(w.claimed))
	w.pool.table.offerLocked(w.h)
}

// awaitHandlers waits until no handler of a retiring topic runs, or the run halts. If ctx ends
// first, it returns the number that still run.
func (wp *workerPool) awaitHandlers(ctx context.Context, topic string) (running int) {
	for {
		var handlersDone chan struct{}
		running = 0
		wp.table.mu.Lock()
		for _, h := range wp.table.byTopic[topic] {
			if h.running == 0 {
				continue
			}
			running += h.running
			if h.handlersDone == nil {
				h.handlersDone = make(chan struct{})
			}
			handlersDone = h.handlersDone
		}
		wp.table.mu.Unlock()
		if running == 0 {
			return 0
		}
		select {
		case <-handlersDone:
		case <-ctx.Done():
			return running
		case <-wp.tasks.ctx.Done():
			return 0
		}
	}
}
