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

// prefetch sizes the window: the popped messages that may wait for a worker. It opens by one with each
// consumed message, and closes at a failure, a redelivery or a long wait. Guarded by queueTable.mu.
//
// Invariant: only a delivery that uses up no attempt waits. The other batches precede the prefetched
// ones in queueTable.received, and each has a free worker.
type prefetch struct {
	consumed    int           // messages since the window was closed
	callTime    time.Duration // moving average of the handler's calls
	messageSize int64         // average of the last pop, in bytes

	waiting   int // messages in queueTable.received
	requested int // messages, by the pops in flight
	pops      int // of workers, in flight
}

// window returns the size of the window in messages.
func (p *prefetch) window(cfg *Config) int {
	if p.consumed == 0 || cfg.Orderly || cfg.Invisible < minRenewal { // a waiting message is never renewed
		return 0
	}
	calls := int64(prefetchTime/max(p.callTime, time.Microsecond)) * int64(cfg.Concurrency)
	fit := min(maxWindowBytes, cfg.MaxCachedBytes, cfg.MaxCachedTotal) / max(p.messageSize, 1)
	return min(int(min(calls*int64(cfg.BatchSize), fit)), p.consumed, cfg.MaxCached)
}

// noteCall follows a handler call.
func (p *prefetch) noteCall(messages int, took time.Duration, failed bool) {
	if p.callTime += (took - p.callTime) / 8; p.consumed == 0 {
		p.callTime = took
	}
	if p.consumed = min(p.consumed+messages, maxWindow); failed {
		p.consumed = 0
	}
}

// notePop follows a pop of h that has received messages.
func (p *prefetch) notePop(h *heldQueue, msgs []Popped, prefetched bool) {
	var size int
	for i := range msgs {
		size += max(len(msgs[i].record), len(msgs[i].Msg.Body))
	}
	if p.messageSize = int64(size / len(msgs)); h.pop.maxPrefetch == 0 {
		p.consumed = 0
	}
	if prefetched {
		p.waiting += len(msgs)
	}
}

// refillsLocked reports whether a worker should turn to the ready list although popped messages wait.
// Another worker must remain for those.
func (wp *workerPool) refillsLocked() bool {
	p := &wp.popper.prefetch
	return wp.table.ready.first != nil && wp.table.received[0].prefetched && !wp.tasks.halted &&
		p.pops+1 < wp.cfg.Concurrency && 2*(p.waiting+p.requested) <= p.window(wp.cfg)
}

// aheadLocked returns how many messages of h a worker pops beyond its own batch.
func (wp *workerPool) aheadLocked(h *heldQueue) int {
	p, cfg := &wp.popper.prefetch, wp.cfg
	window, most := p.window(cfg), cfg.PullBatchSize
	if window == 0 || wp.expected > 0 { // they would take the workers that another pop counts on
		return 0
	}
	if cfg.GrowPulls {
		most = maxGrownPop
	}
	room := window + wp.table.idle*cfg.BatchSize - p.waiting - p.requested
	return max(min(room, h.pop.maxPrefetch, most-min(cfg.BatchSize, protocol.MaxPopMessages)), 0)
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
	if pp.prefetch.consumed = 0; pp.prefetch.waiting == 0 {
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
