package consume

import (
	"context"
	"slices"
	"time"

	"github.com/pocketmq/pocketmq/protocol"
)

const (
	// prefetchTime is how long the workers need for a full window.
	prefetchTime = 5 * time.Millisecond
	// maxPrefetchWait is how long a prefetched message may wait for a worker. Then all are handed back.
	maxPrefetchWait = 100 * time.Millisecond
	maxWindow       = 256     // messages
	maxWindowBytes  = 4 << 20 // decoded
	maxGrownPop     = 128     // messages; larger pops are slower
)

// popUnits returns what a batch of that many messages counts in a pop and in the window. A unit is a
// message, or with LiteTopics a lite topic: each takes a handler call, however few messages it has.
func (c *Config) popUnits(messages int) int {
	if c.LiteTopics {
		return 1
	}
	return messages
}

// popsOneQueue reports whether further messages of a pop would wait for the first ones.
func (c *Config) popsOneQueue() bool { return c.Orderly && !c.LiteTopics }

// prefetch sizes the window: the popped messages that may wait for a worker. It opens by one with each
// consumed message, and closes at a failure, a redelivery or a long wait. Guarded by queueTable.mu.
//
// Invariant: only a delivery that uses up no attempt waits. The other batches precede the prefetched
// ones in queueTable.received, and each has a free worker.
type prefetch struct {
	consumed int           // messages since the window was closed
	callTime time.Duration // moving average of the handler's calls
	unitSize int64         // average of the last pop, in bytes

	waiting        int // units in queueTable.received
	requestedUnits int // units, by the pops in flight
	pops           int // of workers, in flight
}

// window returns the size of the window in units.
func (p *prefetch) window(cfg *Config) int {
	if p.consumed == 0 || cfg.popsOneQueue() || cfg.Invisible < minRenewal { // a waiting message is never renewed
		return 0
	}
	calls := int64(prefetchTime/max(p.callTime, time.Microsecond)) * int64(cfg.Concurrency)
	fit := min(maxWindowBytes, cfg.MaxCachedBytes, cfg.MaxCachedTotal) / max(p.unitSize, 1)
	perCall := cfg.popUnits(cfg.BatchSize)
	cached := cfg.MaxCached / (cfg.BatchSize / perCall) // a lite topic may have a whole batch
	return min(int(min(calls*int64(perCall), fit)), p.consumed, cached)
}

// noteCall follows a handler call.
func (p *prefetch) noteCall(messages int, took time.Duration, failed bool) {
	p.callTime += (took - p.callTime) / 8
	if p.consumed == 0 {
		p.callTime = took
	}
	p.consumed = min(p.consumed+messages, maxWindow)
	if failed {
		p.consumed = 0
	}
}

// notePop follows a pop of h that has received messages.
func (p *prefetch) notePop(cfg *Config, h *heldQueue, batches []popBatch) {
	var size, units int
	for i := range batches {
		msgs := batches[i].msgs
		units += cfg.popUnits(len(msgs))
		for j := range msgs {
			size += max(len(msgs[j].record), len(msgs[j].Msg.Body))
		}
	}
	p.unitSize = int64(size / units)
	if h.pop.maxPrefetch == 0 {
		p.consumed = 0
	}
	if batches[0].prefetched {
		p.waiting += units
	}
}

// refillsLocked reports whether a worker should turn to the ready list although popped messages wait.
// Another worker must remain for those.
func (wp *workerPool) refillsLocked() bool {
	p := &wp.popper.prefetch
	return wp.table.ready.first != nil && wp.table.received[0].prefetched && !wp.tasks.halted &&
		p.pops+1 < wp.cfg.Concurrency && 2*(p.waiting+p.requestedUnits) <= p.window(wp.cfg)
}

// aheadLocked returns how many units of h a worker pops beyond its own batch.
func (wp *workerPool) aheadLocked(h *heldQueue) int {
	p, cfg := &wp.popper.prefetch, wp.cfg
	window, most := p.window(cfg), cfg.PullBatchSize
	if window == 0 || wp.claimedWorkers > 0 { // they would take the workers that another pop counts on
		return 0
	}
	if cfg.GrowPulls {
		most = maxGrownPop
	}
	perCall := cfg.popUnits(cfg.BatchSize)
	room := window + wp.table.idle*perCall - p.waiting - p.requestedUnits
	return max(min(room, h.pop.maxPrefetch, most-min(perCall, protocol.MaxPopMessages)), 0)
}

// returnPrefetched is returnPrefetchedLocked with the lock.
func (pp *popper) returnPrefetched() {
	pp.table.mu.Lock()
	defer pp.table.mu.Unlock()
	pp.returnPrefetchedLocked()
}

// returnPrefetchedLocked closes the window, and hands its messages back in the background. It needs
// one request for each queue of a pop.
func (pp *popper) returnPrefetchedLocked() {
	pp.prefetch.consumed = 0
	if pp.prefetch.waiting == 0 {
		return
	}
	var ranges []*popBatch // each begins a request
	var pop *popLease      // of the last range; its pop time may be that of other pops
	var requests []protocol.ChangeInvisibleTimeRequest
	pp.table.received = slices.DeleteFunc(pp.table.received, func(b *popBatch) bool {
		if !b.prefetched {
			return false
		}
		if n := len(ranges); n == 0 || pop == nil || pop != b.lease || !ranges[n-1].msgs[0].sameQueue(b.msgs[0]) {
			pop, ranges, requests = b.lease, append(ranges, b), append(requests, pp.handBackRequest(b.msgs[0]))
		}
		requests[len(requests)-1].LastOffset = b.msgs[len(b.msgs)-1].Receipt.Offset
		pp.unleaseLocked(b)
		return true
	})
	pp.prefetch.waiting = 0
	for i, b := range ranges { // also after halt: no worker exits while messages wait
		pp.tasks.spawnLocked(func() {
			pp.persist(pp.tasks.settleCtx, b.h, func(ctx context.Context) error { return pp.requestHandBack(ctx, requests[i]) })
		})
	}
}
