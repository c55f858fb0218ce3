package consume

import (
	"slices"
	"time"

	"github.com/pocketmq/pocketmq/message"
)

// claimPopLocked returns the task of popping h for this worker, and for the idle ones or the window.
// If pops in flight may occupy all workers, it returns nil and h waits for one of those to end.
func (w *worker) claimPopLocked(h *heldQueue) func() {
	wp, pf := w.pool, &w.pool.popper.prefetch
	if wp.claimedWorkers > wp.table.idle {
		wp.deferred = append(wp.deferred, h)
		return nil
	}
	unitsPerCall := wp.cfg.popUnits(wp.cfg.BatchSize)
	aheadUnits := wp.aheadLocked(h)
	otherWorkers := min(wp.table.idle-wp.claimedWorkers, (wp.cfg.PullBatchSize-1)/unitsPerCall)
	if wp.cfg.popsOneQueue() || aheadUnits+pf.waiting+pf.requestedUnits > 0 {
		otherWorkers = 0
	}
	wp.claimedWorkers += otherWorkers
	pf.requestedUnits += aheadUnits
	pf.pops++
	h.pop.busy = true
	version := h.version
	return func() {
		began, most := time.Now(), min((otherWorkers+1)*unitsPerCall, wp.cfg.PullBatchSize)
		// Shutdown lets the pop finish, because a cancelled one might hide messages that no
		// consumer has.
		msgs, hasPrefetched, _ := wp.popper.pop(wp.tasks.settleCtx, h, most, aheadUnits, wp.cfg.Invisible) // pop logs
		batches := wp.batchesOf(h, msgs, hasPrefetched)
		wp.table.mu.Lock()
		defer wp.table.mu.Unlock()
		wp.claimedWorkers -= otherWorkers
		pf.requestedUnits -= aheadUnits
		pf.pops--
		for _, other := range wp.deferred {
			wp.table.offerLocked(other)
		}
		wp.deferred = nil
		if len(msgs) > 0 {
			pf.notePop(wp.cfg, h, batches)
			wp.receiveLocked(batches)
			wp.popper.leaseLocked(batches, version, began)
		}
	}
}

// batchesOf divides the messages of a pop into handler calls.
func (wp *workerPool) batchesOf(h *heldQueue, msgs []Popped, prefetched bool) []popBatch {
	batches := make([]popBatch, 0, len(msgs))
	for len(msgs) > 0 {
		n := 1
		for n < min(len(msgs), wp.cfg.BatchSize) && msgs[0].sameQueue(msgs[n]) {
			n++
		}
		batches, msgs = append(batches, popBatch{h: h, msgs: msgs[:n], prefetched: prefetched}), msgs[n:]
	}
	return batches
}

// receiveLocked offers the batches of a pop to the workers.
func (wp *workerPool) receiveLocked(batches []popBatch) {
	at := len(wp.table.received)
	if !batches[0].prefetched && wp.popper.prefetch.waiting > 0 {
		at = slices.IndexFunc(wp.table.received, func(b *popBatch) bool { return b.prefetched })
	}
	for i := range batches {
		b := &batches[i]
		followsInOrder := i > 0 && wp.cfg.popsInOrder(b.h.queue.Topic) && batches[i-1].msgs[0].sameQueue(b.msgs[0])
		if followsInOrder { // in an inner batch
			batches[i-1].next = b
		} else {
			wp.table.received = slices.Insert(wp.table.received, at, b)
			at++
		}
	}
}

// claimReceivedLocked returns the task of settling the first popped batch, or nil if it has handed back the window.
func (w *worker) claimReceivedLocked(now time.Time) func() {
	wp, b := w.pool, w.pool.table.received[0]
	unwanted := wp.tasks.halted || b.h.blocked || b.h.pq.gone || b.lease == nil || b.lease.version != b.h.version // the broker applies a new filter
	// After a slow response or a frozen process, another member may have the messages.
	stale := b.lease != nil && now.After(b.lease.renewAt)
	if b.prefetched && (unwanted || stale) {
		wp.popper.returnPrefetchedLocked()
		return nil
	} else if b.prefetched {
		b.prefetched = false
		wp.popper.prefetch.waiting -= wp.cfg.popUnits(len(b.msgs))
	}
	wp.table.received[0], wp.table.received = nil, wp.table.received[1:]
	if unwanted {
		return func() {
			for ; b != nil; b = b.next {
				wp.popper.endLease(b)
				wp.popper.handBack(wp.tasks.settleCtx, b.h, b.msgs)
			}
		}
	}
	if wp.cfg.watchesCalls() {
		deadline := now.Add(wp.cfg.ConsumeTimeout)
		if !wp.cfg.Orderly {
			deadline = now.Add(wp.cfg.popCallTimeout())
			b.overdue = deadline
		}
		for i := range b.msgs {
			w.watch.records = append(w.watch.records, b.msgs[i].record)
		}
		w.watchLocked(deadline)
	}
	w.h, w.claimedAt, b.h.lastDelivery = b.h, now, now
	b.h.running++
	wp.tasks.handlers++
	return func() { w.deliverPopped(b) }
}

// deliverPopped calls the handler and settles b, even if the handler ends the goroutine.
func (w *worker) deliverPopped(b *popBatch) {
	wp := w.pool
	err := errGoexit
	msgs := make([]*message.Ext, len(b.msgs))
	defer func() {
		exited := w.inHandler
		w.inHandler = false
		took := time.Since(w.claimedAt)
		finished := wp.popper.endLease(b) && wp.popper.settle(b, err)
		for rest := b.next; rest != nil && !finished; rest = rest.next {
			wp.popper.endLease(rest) // their record is redelivered
		}
		wp.table.mu.Lock()
		wp.popper.prefetch.noteCall(len(msgs), took, !finished || err != nil)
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
	for i := range b.msgs {
		msgs[i] = b.msgs[i].Msg
	}
	err = w.call(msgs)
}

// spawnForLocked calls locked under queueTable.mu on a goroutine that counts as a running handler of h.
func (wp *workerPool) spawnForLocked(h *heldQueue, locked func()) {
	h.running++
	wp.tasks.handlers++
	wp.tasks.spawnLocked(func() {
		w := worker{pool: wp, h: h}
		wp.table.mu.Lock()
		locked()
		w.releaseLocked()
		wp.table.mu.Unlock()
		w.wakeLoops()
	})
}
