package consume

import (
	"time"
	"unsafe"

	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

const (
	// usualLargestResponse is RocketMQ's default maxMessageSize.
	usualLargestResponse = 4 << 20
	// maxGrownPull limits the messages of a pull that has grown.
	maxGrownPull = 1024
	// slotBytes is what a cached message takes besides its record: a slot, and an entry in the
	// list of a reusable response.
	slotBytes = int64(unsafe.Sizeof(slot{}) + unsafe.Sizeof([]byte{}))
)

// flow is the flow control state of a queue. Guarded by queueTable.mu.
type flow struct {
	waiting       bool  // the pull loop waits for room
	inLine        bool  // in its broker's line
	caughtUp      bool  // a pull has just reached the end of the queue
	behind        bool  // the last pull left messages, or brought more than PullBatchSize
	recordSize    int64 // average of the last response with records
	reservedBytes int64 // bytes, for the next pull or the one in flight

	spanReported bool // see watchSpan
}

// flowControl decides when a queue is pulled, and for how many messages.
//
// No request limits the bytes of a response, because brokers always include the first
// message. So a pull that may find messages reserves room in MaxCachedTotal for the
// largest response, and does not long-poll. The long poll of a queue that has caught up
// reserves nothing, and its response is discarded if it does not fit.
//
// Messages that wait for a full broker may fill the budget, and only other messages can free that
// broker. Meanwhile an empty queue may therefore pull one batch beyond the budget.
//
// Invariant: reservedBytes is the sum of flow.reservedBytes, and inLine the total length of lines.
type flowControl struct {
	shared

	// Guarded by queueTable.mu.
	reservedBytes int64
	largest       int64 // bytes that a pull reserves
	recordSize    int64 // average of the last response with records
	inLine        int
	lines         map[string]*pullLine // by broker group, so that an unresponsive one stops no other
	fullUntil     time.Time            // a broker lacks space for a send-back; zero if none ever has
}

// pullLine holds the queues of one broker group that wait for the budget.
type pullLine struct {
	queues       []*heldQueue // oldest first; some may have stopped waiting
	reservations int          // pulls with a reservation
}

func newFlowControl(s shared) *flowControl {
	return &flowControl{shared: s, largest: usualLargestResponse, lines: make(map[string]*pullLine)}
}

func (fc *flowControl) lineOf(h *heldQueue) *pullLine {
	line := fc.lines[h.queue.BrokerName]
	if line == nil {
		line = new(pullLine)
		fc.lines[h.queue.BrokerName] = line
	}
	return line
}

// unreserve ends the wait or the reservation of h, if it has one.
func (fc *flowControl) unreserve(h *heldQueue) {
	fc.table.mu.Lock()
	h.waiting = false
	wake := fc.unreserveLocked(h)
	fc.table.mu.Unlock()
	signalRoom(wake)
}

func (fc *flowControl) unreserveLocked(h *heldQueue) (wake []*heldQueue) {
	if h.reservedBytes == 0 {
		return nil
	}
	fc.reservedBytes -= h.reservedBytes
	fc.lineOf(h).reservations--
	h.reservedBytes = 0
	return fc.totalRoomLocked(nil)
}

func signalRoom(queues []*heldQueue) {
	for _, h := range queues {
		node.Signal(h.room)
	}
}

// hasRoomLocked reports whether the limits of one queue allow a pull.
func (fc *flowControl) hasRoomLocked(h *heldQueue) bool {
	cfg, p := fc.cfg, &h.pq
	fitsCache := p.count+min(cfg.PullBatchSize, cfg.MaxCached) <= cfg.MaxCached &&
		p.bytes < cfg.MaxCachedBytes
	return !h.blocked && fitsCache && (cfg.Orderly || p.span() <= cfg.MaxSpan)
}

// noteFullBroker follows a send-back that was refused for lack of space.
func (fc *flowControl) noteFullBroker() {
	var wake []*heldQueue
	now := time.Now()
	fc.table.mu.Lock()
	begins := !now.Before(fc.fullUntil)
	fc.fullUntil = now.Add(spaceProbe + sendBackTimeout)
	if begins {
		for _, h := range fc.table.held {
			wake = fc.roomLocked(wake, h)
		}
	}
	fc.table.mu.Unlock()
	signalRoom(wake)
}

// exemptLocked reports whether h may pull although the limits of all queues together are reached.
func (fc *flowControl) exemptLocked(h *heldQueue) bool {
	return !fc.fullUntil.IsZero() && h.pq.count == 0 && time.Now().Before(fc.fullUntil)
}

// fullLocked reports whether the limits of all queues together are reached.
func (fc *flowControl) fullLocked() bool {
	cfg := fc.cfg
	if fc.table.cachedBytes+fc.table.cachedBytes*slotBytes/max(fc.recordSize, message.MinRecordSize) >= cfg.MaxCachedTotal {
		return true
	}
	if !fc.countLimitedLocked() || fc.table.cachedBytes/message.MinRecordSize+int64(cfg.PullBatchSize) <= int64(cfg.MaxCachedAll) {
		return false
	}
	count := 0
	for _, h := range fc.table.held {
		count += h.pq.count
	}
	return count+cfg.PullBatchSize > cfg.MaxCachedAll
}

// countLimitedLocked reports whether the queues can reach MaxCachedAll.
func (fc *flowControl) countLimitedLocked() bool {
	return fc.cfg.MaxCachedAll > 0 && len(fc.table.held)*fc.cfg.MaxCached > fc.cfg.MaxCachedAll
}

// reservesLocked reports whether pulls need reservations. Those of a few queues
// cannot exceed MaxCachedTotal by more than a quarter.
func (fc *flowControl) reservesLocked() bool {
	return int64(len(fc.table.held))*fc.largest > fc.cfg.MaxCachedTotal/4
}

// admitsLocked reports whether the budget allows one more pull at a broker group.
func (fc *flowControl) admitsLocked(line *pullLine) bool {
	return (line.reservations == 0 || fc.table.cachedBytes+fc.reservedBytes < fc.cfg.MaxCachedTotal) && !fc.fullLocked()
}

// grantLocked allows the next pull of h, with a reservation if one is needed.
func (fc *flowControl) grantLocked(h *heldQueue, line *pullLine) {
	h.waiting = false
	if fc.reservesLocked() {
		h.reservedBytes = fc.largest
		fc.reservedBytes += h.reservedBytes
		line.reservations++
	}
}

// lookForRoomLocked reports whether the waiting pull loop of h may pull, and if so ends its wait.
// Otherwise h is checked again when it frees memory, or at its turn in the line.
func (fc *flowControl) lookForRoomLocked(h *heldQueue) bool {
	if !fc.hasRoomLocked(h) {
		return false
	}
	if fc.exemptLocked(h) {
		h.waiting = false
		return true
	}
	if h.inLine {
		return false
	}
	if h.reservedBytes > 0 || (h.caughtUp || !fc.reservesLocked()) && !fc.fullLocked() {
		h.waiting = false
		return true
	}
	line := fc.lineOf(h)
	if len(line.queues) == 0 && fc.admitsLocked(line) {
		fc.grantLocked(h, line)
		return true
	}
	h.inLine, line.queues = true, append(line.queues, h)
	fc.inLine++
	return false
}

// roomLocked appends to dst the queues that may be pulled now that h has freed memory. The caller
// passes them to signalRoom after unlocking.
func (fc *flowControl) roomLocked(dst []*heldQueue, h *heldQueue) []*heldQueue {
	dst = fc.totalRoomLocked(dst)
	if h.waiting && !fc.awaitsGrownPullLocked(h) && fc.lookForRoomLocked(h) {
		dst = append(dst, h)
	}
	return dst
}

// totalRoomLocked is roomLocked for the queues in the lines.
func (fc *flowControl) totalRoomLocked(dst []*heldQueue) []*heldQueue {
	for before := 0; fc.inLine > 0 && fc.inLine != before; {
		before = fc.inLine
		for _, line := range fc.lines {
			if len(line.queues) == 0 || !fc.admitsLocked(line) {
				continue
			}
			h := line.queues[0]
			line.queues[0], line.queues = nil, line.queues[1:]
			h.inLine = false
			fc.inLine--
			if h.waiting && fc.hasRoomLocked(h) {
				fc.grantLocked(h, line)
				dst = append(dst, h)
			}
		}
	}
	return dst
}

// admitResponse reports whether a response of size bytes may be cached. If not, it is
// pulled again with a reservation.
func (fc *flowControl) admitResponse(h *heldQueue, size int64) bool {
	fc.table.mu.Lock()
	defer fc.table.mu.Unlock()
	fc.largest = max(fc.largest, size)
	used := fc.table.cachedBytes
	if h.reservedBytes == 0 {
		used += fc.reservedBytes
	}
	if used-fc.cfg.MaxCachedTotal > fc.cfg.MaxCachedTotal/4 && !fc.exemptLocked(h) {
		return false
	}
	fc.reservedBytes += size - h.reservedBytes // until it is cached
	if h.reservedBytes == 0 {
		fc.lineOf(h).reservations++
	}
	h.reservedBytes = size
	return true
}

// notePullLocked updates the state of h from a response with size bytes of records.
func (fc *flowControl) notePullLocked(h *heldQueue, resp *protocol.PullMessageResponse, size int) {
	h.caughtUp = resp.Code == protocol.PullNotFound || resp.NextBeginOffset >= resp.MaxOffset
	h.behind = !h.caughtUp || len(resp.Records) > fc.cfg.PullBatchSize
	if len(resp.Records) > 0 {
		h.recordSize = int64(size / len(resp.Records))
		fc.recordSize = h.recordSize
	}
}

// grownPullLocked returns the messages that h would request with an empty cache, or 0 for
// PullBatchSize. Half of MaxCached leaves the handlers the other half meanwhile.
func (fc *flowControl) grownPullLocked(h *heldQueue) int {
	if !fc.cfg.GrowPulls || !h.behind || fc.countLimitedLocked() {
		return 0
	}
	return min(fc.cfg.MaxCached/2, maxGrownPull)
}

// awaitsGrownPullLocked reports whether a full queue has enough ready messages to wait
// until a grown pull fits. Otherwise each handler call would cause a small pull.
func (fc *flowControl) awaitsGrownPullLocked(h *heldQueue) bool {
	n := fc.grownPullLocked(h)
	return n > fc.cfg.PullBatchSize && h.pq.count+n > fc.cfg.MaxCached && h.pq.ready() >= n
}

// pullSizeLocked returns the number of messages that the next pull of h requests.
func (fc *flowControl) pullSizeLocked(h *heldQueue) int {
	cfg, p := fc.cfg, &h.pq
	bytes := min(cfg.MaxCachedBytes-p.bytes, cfg.MaxCachedTotal-fc.table.cachedBytes)
	n := min(int64(fc.grownPullLocked(h)), int64(cfg.MaxCached-p.count), bytes/max(h.recordSize, 1))
	if !cfg.Orderly {
		n = min(n, cfg.MaxSpan-p.span())
	}
	return int(max(n, int64(min(cfg.PullBatchSize, cfg.MaxCached))))
}

// reblock recomputes which queues of a topic are blocked, or of all topics for "". Unblocked
// queues resume at once.
func (fc *flowControl) reblock(topic string) {
	var wake []*heldQueue
	fc.table.mu.Lock()
	for q, h := range fc.table.heldOfLocked(topic) {
		was := h.blocked
		if h.blocked = fc.table.blockedLocked(q); h.blocked || !was {
			continue
		}
		fc.table.offerLocked(h)
		wake = fc.roomLocked(wake, h)
	}
	fc.table.mu.Unlock()
	signalRoom(wake)
}

// retire adds by to the callers that wait for the last handler of a topic. While there are any,
// its queues are blocked and no rebalance drops them.
func (fc *flowControl) retire(topic string, by int) {
	fc.table.mu.Lock()
	fc.table.retiring[topic] += by
	if fc.table.retiring[topic] == 0 {
		delete(fc.table.retiring, topic)
	}
	fc.table.mu.Unlock()
	fc.reblock(topic)
}
