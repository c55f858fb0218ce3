package consume

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// Jumped reports that a queue continues at another offset, because its offset was out of range or
// the consumer group was reset.
type Jumped struct {
	Queue    message.Queue
	From, To int64
}

// Seek moves a held queue to offset and discards its cached messages. Without ManualCommit the
// offset is committed. It returns ErrNotHeld for any other queue, and does not block. Java: seek.
func (c *Consumer) Seek(q message.Queue, offset int64) error {
	if r := c.run.Load(); r == nil || !r.puller.seek(q, offset, !r.cfg.ManualCommit, true) {
		return c.Holds(q)
	}
	return nil
}

// Reset moves the held queues of topic to offsets and ignores other queues. It discards cached
// messages and the results of running handlers. The next periodic commit stores the offsets. It
// does not block. Java: MQClientInstance.resetOffset, which suspends the consumer for 10 s.
func (c *Consumer) Reset(topic string, offsets map[message.Queue]int64) {
	r := c.run.Load()
	if r == nil {
		return
	}
	for q, to := range offsets {
		if q.Topic != topic {
			continue
		}
		r.table.mu.Lock()
		from := int64(-1)
		if h := r.table.held[q]; h != nil {
			from = h.pq.end
		}
		r.table.mu.Unlock()
		if from >= 0 && r.puller.seek(q, to, true, false) {
			r.log.Info("consumer group was reset, resuming at the new offset", "queue", q, "offset", from, "next", to)
			r.puller.jumped(q, from, to)
		}
	}
}

// resetAnnounced makes the queues that a broker has reset pull once even without room, because only
// a pull returns the new offset. It does not block.
func (c *Consumer) resetAnnounced(reset message.Queue) {
	r := c.run.Load()
	if r == nil {
		return
	}
	var wake []*heldQueue
	r.table.mu.Lock()
	for q, h := range r.table.byTopic[reset.Topic] {
		matches := q == reset || q.BrokerName == reset.BrokerName && reset.QueueID == protocol.AllQueues
		if matches && h.pop == nil {
			h.resets.announced++
			wake = append(wake, h)
		}
	}
	r.table.mu.Unlock()
	signalRoom(wake)
}

// announcedResets counts the calls of resetAnnounced for a queue. A pull is due while answered is lower.
type announcedResets struct {
	announced int
	asked     int // announced, when the last pull began
	answered  int // asked, when a pull last succeeded
}

// seek moves q to offset, and with commit also a polled queue's commit offset. own means that the
// caller has chosen the offset, and not the broker. It reports whether q is held.
func (pl *puller) seek(q message.Queue, offset int64, commit, own bool) bool {
	pl.table.mu.Lock()
	h := pl.table.held[q]
	if h == nil {
		pl.table.mu.Unlock()
		return false
	}
	pl.table.cachedBytes -= h.resetLocked(offset)
	pl.redelivery.forgetLocked(h)
	cancelPull := h.moveLocked(offset, commit)
	h.poll.sought = own
	h.poll.announced = false
	h.offsetFromSeek = true
	wake := pl.flow.roomLocked(nil, h)
	pl.table.mu.Unlock()
	if cancelPull != nil {
		cancelPull()
	}
	signalRoom(wake)
	return true
}

// keepSeeks remembers the queues whose reader is before the committed offset after a Seek. A denial
// is about to take them away, and refuses their last commit.
func (rb *rebalancer) keepSeeks(queues []message.Queue) {
	rb.table.mu.Lock()
	defer rb.table.mu.Unlock()
	for _, q := range queues {
		if h := rb.table.held[q]; h != nil && h.poll.sought && h.poll.position < h.committed {
			if rb.seeks == nil {
				rb.seeks = make(map[message.Queue]int64)
			}
			rb.seeks[q] = h.poll.position
		}
	}
}

// resumeSeek repeats the remembered Seek of a queue that was just taken.
func (rb *rebalancer) resumeSeek(q message.Queue) {
	if offset, ok := rb.seeks[q]; ok {
		delete(rb.seeks, q)
		rb.puller.seek(q, offset, !rb.cfg.ManualCommit, true)
	}
}

// reportLostSeeks makes a Poll fail for each remembered Seek in a queue that another member has got.
func (rb *rebalancer) reportLostSeeks(topic string, share []message.Queue) {
	for q, offset := range rb.seeks {
		if q.Topic == topic && !slices.Contains(share, q) {
			delete(rb.seeks, q)
			rb.table.failPoll(&heldQueue{queue: q, pq: newProcessQueue(offset)},
				fmt.Errorf("the seek to offset %d of %v is lost, because another member took the queue while this one had no access: %w",
					offset, q, protocol.ErrAccessDenied))
		}
	}
}

// offsetMoved continues at the offset that the broker returned, and commits it at once. If the
// requested offset was in range, the consumer group was reset and the cache is discarded.
// Otherwise only messages from the new offset on are discarded, and pulled again.
//
// Differs: Java drops the queue with its cache and rebalances.
func (pl *puller) offsetMoved(ctx context.Context, h *heldQueue, offset int64, resp *protocol.PullMessageResponse) time.Duration {
	if h.poll.on {
		return pl.polledMoved(ctx, h, offset, resp)
	}
	next := resp.NextBeginOffset
	pl.logMove(h.queue, offset, resp)
	pl.table.mu.Lock()
	if wasReset(offset, resp) {
		pl.table.cachedBytes -= h.resetLocked(next)
		pl.redelivery.forgetLocked(h)
	} else {
		pl.table.cachedBytes -= h.pq.unread(next)
		h.pq.epoch = resp.Epoch
	}
	wake := pl.flow.roomLocked(nil, h)
	pl.table.mu.Unlock()
	signalRoom(wake)
	pl.commits.commitNow(ctx, h)
	return pl.afterMove(h, offset, next)
}

// afterMove returns the delay of the next pull. A reset to the current offset is reported once.
// A broker that repeats it is faulty, and an immediate retry would spin.
func (pl *puller) afterMove(h *heldQueue, offset, next int64) time.Duration {
	again := h.movedInPlace && next == offset
	h.movedInPlace = next == offset
	if again {
		return pl.cfg.PullErrorDelay
	}
	pl.jumped(h.queue, offset, next)
	return 0
}

// polledMoved is offsetMoved for a polled queue. It commits at once only after a reset. Java:
// ProcessQueue continues at nextBeginOffset.
func (pl *puller) polledMoved(ctx context.Context, h *heldQueue, offset int64, resp *protocol.PullMessageResponse) time.Duration {
	next := resp.NextBeginOffset
	reset := wasReset(offset, resp)
	pl.table.mu.Lock()
	if h.staleLocked() {
		pl.table.mu.Unlock()
		return 0
	}
	if reset {
		pl.table.cachedBytes -= h.pq.reset(next)
		h.moveLocked(next, true)
		h.pullSeeks = h.seeks
	} else {
		pl.table.cachedBytes -= h.pq.jump(next)
		h.pq.epoch = resp.Epoch
		if p := &h.poll; p.taken >= 0 && (p.taken == offset || p.taken > next) {
			p.taken = next
			if p.decoding == 0 {
				p.position = next
			}
		}
		if (!pl.cfg.ManualCommit || resp.Epoch > 0) && h.poll.due > next { // or it would count in the new epoch
			h.poll.due = next
		}
	}
	wake := pl.flow.roomLocked(nil, h)
	pl.table.mu.Unlock()
	signalRoom(wake)
	pl.logMove(h.queue, offset, resp)
	if reset {
		pl.commits.commitNow(ctx, h)
	}
	return pl.afterMove(h, offset, next)
}

// moveLocked records a seek or reset to offset. It returns the function that cancels the pull in
// flight, or nil.
func (h *heldQueue) moveLocked(offset int64, commit bool) (cancelPull context.CancelFunc) {
	offset = max(offset, 0)
	h.poll.taken = offset
	h.poll.position = offset
	h.poll.failure = nil
	h.poll.moves++
	if commit {
		h.poll.finish()
	} else {
		h.poll.unfinished = true
	}
	h.seeks++
	return h.cancelPull
}

// wasReset reports whether a PullOffsetMoved response is due to a reset of the consumer group,
// which is so if the requested offset is in range.
func wasReset(offset int64, resp *protocol.PullMessageResponse) bool {
	return offset >= resp.MinOffset && offset <= resp.MaxOffset
}

// logMove logs a PullOffsetMoved response.
func (pl *puller) logMove(q message.Queue, offset int64, resp *protocol.PullMessageResponse) {
	attrs := []any{"queue", q, "offset", offset, "next", resp.NextBeginOffset, "min", resp.MinOffset, "max", resp.MaxOffset}
	if wasReset(offset, resp) {
		pl.log.Info("consumer group was reset, resuming at the new offset", attrs...)
	} else {
		pl.log.Warn("offset is out of range or the consumer group was reset, resuming at the broker's offset", attrs...)
	}
}

// jumped calls OnJumped if the offset has changed.
func (pl *puller) jumped(q message.Queue, from, to int64) {
	if pl.cfg.OnJumped != nil && from != to {
		pl.cfg.OnJumped(Jumped{Queue: q, From: from, To: to})
	}
}
