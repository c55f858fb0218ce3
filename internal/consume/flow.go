package consume

import (
	"context"
	"time"
	"unsafe"

	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// Flow control decides when a queue is pulled, and for how many messages.
//
// No request limits the bytes of a response, because brokers always include the first
// message. So a pull that may find messages reserves room in MaxCachedTotal for the
// largest response, and does not long-poll. The long poll of a queue that has caught up
// reserves nothing, and its response is discarded if it does not fit.

const (
	// usualLargestResponse is RocketMQ's default maxMessageSize.
	usualLargestResponse = 4 << 20
	// maxGrownPull limits the messages of a pull that has grown.
	maxGrownPull = 1024
	// slotBytes is what a cached message takes besides its record.
	slotBytes = int64(unsafe.Sizeof(slot{}))
)

// flow is the flow control state of a queue. Guarded by queueTable.mu.
type flow struct {
	waiting    bool  // the pull loop waits for room
	inLine     bool  // in its broker's line
	caughtUp   bool  // a pull has just reached the end of the queue
	behind     bool  // the last pull left messages, or brought more than PullBatchSize
	recordSize int64 // average of the last response with records
	reserved   int64 // bytes, for the next pull or the one in flight
}

// budget shares MaxCachedTotal among pulls. Guarded by queueTable.mu.
type budget struct {
	reserved   int64                // sum of flow.reserved
	largest    int64                // bytes that a pull reserves
	recordSize int64                // average of the last response with records
	inLine     int                  // queues in all lines
	lines      map[string]*pullLine // by broker group, so that an unresponsive one stops no other
}

// pullLine holds the queues of one broker group that wait for the budget.
type pullLine struct {
	queues   []*heldQueue // oldest first; some may have stopped waiting
	reserved int          // pulls with a reservation
}

func newBudget() budget {
	return budget{largest: usualLargestResponse, lines: make(map[string]*pullLine)}
}

func (b *budget) lineOf(h *heldQueue) *pullLine {
	line := b.lines[h.queue.BrokerName]
	if line == nil {
		line = new(pullLine)
		b.lines[h.queue.BrokerName] = line
	}
	return line
}

// awaitRoom waits until flow control allows a pull; false when ctx ended. After
// true the caller must call unreserve.
func (r *run) awaitRoom(ctx context.Context, h *heldQueue) bool {
	for ctx.Err() == nil {
		r.table.mu.Lock()
		h.waiting = true
		owned := r.ownsLocked(h, time.Now())
		room := owned && r.lookForRoomLocked(h)
		var wake []*heldQueue
		if !room {
			h.caughtUp = false
			wake = r.unreserveLocked(h)
		}
		r.table.mu.Unlock()
		signalRoom(wake)
		if room && ctx.Err() == nil {
			return true
		}
		if !owned {
			node.Signal(r.unlocked)
		}
		select {
		case <-h.room:
		case <-ctx.Done():
		}
	}
	r.unreserve(h)
	return false
}

// unreserve ends the wait or the reservation of h, if it has one.
func (r *run) unreserve(h *heldQueue) {
	r.table.mu.Lock()
	h.waiting = false
	wake := r.unreserveLocked(h)
	r.table.mu.Unlock()
	signalRoom(wake)
}

func (r *run) unreserveLocked(h *heldQueue) (wake []*heldQueue) {
	if h.reserved == 0 {
		return nil
	}
	r.budget.reserved -= h.reserved
	r.budget.lineOf(h).reserved--
	h.reserved = 0
	return r.totalRoomLocked(nil)
}

func signalRoom(queues []*heldQueue) {
	for _, h := range queues {
		node.Signal(h.room)
	}
}

// hasRoomLocked reports whether the limits of one queue allow a pull.
func (r *run) hasRoomLocked(h *heldQueue) bool {
	cfg, p := r.cfg, &h.pq
	return !h.blocked && p.count+min(cfg.PullBatchSize, cfg.MaxCached) <= cfg.MaxCached &&
		p.bytes < cfg.MaxCachedBytes &&
		(cfg.Orderly || p.span() <= cfg.MaxSpan)
}

// fullLocked reports whether the limits of all queues together are reached.
func (r *run) fullLocked() bool {
	cfg := r.cfg
	if r.table.cached+r.table.cached*slotBytes/max(r.budget.recordSize, message.MinRecordSize) >= cfg.MaxCachedTotal {
		return true
	}
	if !r.countLimitedLocked() || r.table.cached/message.MinRecordSize+int64(cfg.PullBatchSize) <= int64(cfg.MaxCachedAll) {
		return false
	}
	count := 0
	for _, h := range r.table.held {
		count += h.pq.count
	}
	return count+cfg.PullBatchSize > cfg.MaxCachedAll
}

// countLimitedLocked reports whether the queues can reach MaxCachedAll.
func (r *run) countLimitedLocked() bool {
	return r.cfg.MaxCachedAll > 0 && len(r.table.held)*r.cfg.MaxCached > r.cfg.MaxCachedAll
}

// reservesLocked reports whether pulls need reservations. Those of a few queues
// cannot exceed MaxCachedTotal by more than a quarter.
func (r *run) reservesLocked() bool {
	return int64(len(r.table.held))*r.budget.largest > r.cfg.MaxCachedTotal/4
}

// admitsLocked reports whether the budget allows one more pull at a broker group.
func (r *run) admitsLocked(line *pullLine) bool {
	return (line.reserved == 0 || r.table.cached+r.budget.reserved < r.cfg.MaxCachedTotal) && !r.fullLocked()
}

// grantLocked lets the pull loop of h go on.
func (r *run) grantLocked(h *heldQueue, line *pullLine) {
	h.waiting = false
	if r.reservesLocked() {
		h.reserved = r.budget.largest
		r.budget.reserved += h.reserved
		line.reserved++
	}
}

// lookForRoomLocked reports whether the pull loop of h, which waits, may pull,
// and then notes that it does not wait any more. A queue that goes on waiting is
// looked at again when something of itself is set free, or at its turn in the line.
func (r *run) lookForRoomLocked(h *heldQueue) bool {
	if !r.hasRoomLocked(h) || h.inLine {
		return false
	}
	if h.reserved > 0 || (h.caughtUp || !r.reservesLocked()) && !r.fullLocked() {
		h.waiting = false
		return true
	}
	line := r.budget.lineOf(h)
	if len(line.queues) == 0 && r.admitsLocked(line) {
		r.grantLocked(h, line)
		return true
	}
	h.inLine, line.queues = true, append(line.queues, h)
	r.budget.inLine++
	return false
}

// roomLocked appends to dst the queues that may be pulled again now that
// something of h was set free. They are to be signalled outside the lock.
func (r *run) roomLocked(dst []*heldQueue, h *heldQueue) []*heldQueue {
	dst = r.totalRoomLocked(dst)
	if h.waiting && !r.awaitsGrownPullLocked(h) && r.lookForRoomLocked(h) {
		dst = append(dst, h)
	}
	return dst
}

// totalRoomLocked is roomLocked for the queues in the lines.
func (r *run) totalRoomLocked(dst []*heldQueue) []*heldQueue {
	for before := 0; r.budget.inLine > 0 && r.budget.inLine != before; {
		before = r.budget.inLine
		for _, line := range r.budget.lines {
			if len(line.queues) == 0 || !r.admitsLocked(line) {
				continue
			}
			h := line.queues[0]
			line.queues[0], line.queues = nil, line.queues[1:]
			h.inLine = false
			r.budget.inLine--
			if h.waiting && r.hasRoomLocked(h) {
				r.grantLocked(h, line)
				dst = append(dst, h)
			}
		}
	}
	return dst
}

// admitResponse reports whether a response of size bytes may be cached. If not, it is
// pulled again with a reservation.
func (r *run) admitResponse(h *heldQueue, size int64) bool {
	r.table.mu.Lock()
	defer r.table.mu.Unlock()
	r.budget.largest = max(r.budget.largest, size)
	used := r.table.cached
	if h.reserved == 0 {
		used += r.budget.reserved
	}
	if used-r.cfg.MaxCachedTotal > r.cfg.MaxCachedTotal/4 {
		return false
	}
	r.budget.reserved += size - h.reserved // until it is cached
	if h.reserved == 0 {
		r.budget.lineOf(h).reserved++
	}
	h.reserved = size
	return true
}

// notePullLocked notes what a response with size bytes of records says about its queue.
func (r *run) notePullLocked(h *heldQueue, resp *protocol.PullMessageResponse, size int) {
	h.caughtUp = resp.Code == protocol.PullNotFound || resp.NextBeginOffset >= resp.MaxOffset
	h.behind = !h.caughtUp || len(resp.Records) > r.cfg.PullBatchSize
	if len(resp.Records) > 0 {
		h.recordSize = int64(size / len(resp.Records))
		r.budget.recordSize = h.recordSize
	}
}

// grownPullLocked returns the messages that h would ask for with an empty cache; 0 for
// PullBatchSize. Half of MaxCached leaves the handlers the other half meanwhile.
func (r *run) grownPullLocked(h *heldQueue) int {
	if !r.cfg.GrowPulls || !h.behind || r.countLimitedLocked() {
		return 0
	}
	return min(r.cfg.MaxCached/2, maxGrownPull)
}

// awaitsGrownPullLocked reports whether a full queue has enough ready messages to wait
// until a grown pull fits. Otherwise each handler call would cause a small pull.
func (r *run) awaitsGrownPullLocked(h *heldQueue) bool {
	n := r.grownPullLocked(h)
	return n > r.cfg.PullBatchSize && h.pq.count+n > r.cfg.MaxCached && h.pq.ready() >= n
}

// pullSizeLocked returns the number of messages that the next pull of h asks for.
func (r *run) pullSizeLocked(h *heldQueue) int {
	cfg, p := r.cfg, &h.pq
	bytes := min(cfg.MaxCachedBytes-p.bytes, cfg.MaxCachedTotal-r.table.cached)
	n := min(int64(r.grownPullLocked(h)), int64(cfg.MaxCached-p.count), bytes/max(h.recordSize, 1))
	if !cfg.Orderly {
		n = min(n, cfg.MaxSpan-p.span())
	}
	return int(max(n, int64(min(cfg.PullBatchSize, cfg.MaxCached))))
}
