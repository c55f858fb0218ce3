package consume

import (
	"maps"
	"slices"
	"time"

	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// QueueStatus is a snapshot of one held queue. Java: ProcessQueueInfo.
type QueueStatus struct {
	Queue          message.Queue
	Cached         int   // messages received and not finished
	CachedBytes    int64 // of them, as they are stored
	CommitOffset   int64 // the lowest unfinished one
	NextPullOffset int64
	Locked         bool // the consumer has a valid lock of the queue
	Paused         bool
	Pulling        bool      // a pull is in flight
	LastPull       time.Time // when it, or the one before, was sent
}

// Status returns the counters, which are zero before Start.
func (c *Consumer) Status() Status {
	r := c.run.Load()
	if r == nil {
		return Status{}
	}
	r.table.mu.Lock()
	defer r.table.mu.Unlock()
	status := r.stats.counters
	status.Running = r.tasks.handlers
	if len(r.allocator.idle) > 0 {
		status.Idle = slices.Sorted(maps.Keys(r.allocator.idle))
	}
	return status
}

// Queues returns the queues held, as Assignment does. The caller owns the result.
func (c *Consumer) Queues() []QueueStatus {
	r := c.run.Load()
	if r == nil {
		return nil
	}
	hidden := r.subs.hidden()
	var list []QueueStatus
	now := time.Now()
	r.table.mu.Lock()
	for q, h := range r.table.held {
		if hidden[q.Topic] {
			continue
		}
		list = append(list, QueueStatus{
			Queue: q, Cached: h.pq.count, CachedBytes: h.pq.bytes, CommitOffset: h.commitLocked(), NextPullOffset: h.pq.end,
			Locked: r.locks.validLocked(h, now), Paused: r.table.pauses.has(q), Pulling: h.pulling, LastPull: h.lastPull,
		})
	}
	r.table.mu.Unlock()
	slices.SortFunc(list, func(a, b QueueStatus) int { return a.Queue.Compare(b.Queue) })
	return list
}

// RunningInfo returns the response to GetConsumerRunningInfo, which includes internal topics. The
// caller owns the result. Java: DefaultMQPushConsumerImpl.consumerRunningInfo.
func (c *Consumer) RunningInfo() *protocol.GetConsumerRunningInfoResponse {
	info := &protocol.GetConsumerRunningInfoResponse{
		Orderly: c.cfg.Orderly, Passive: !c.cfg.Polled, Concurrency: c.cfg.Concurrency, Subscriptions: c.subs.forHeartbeat(),
	}
	r := c.run.Load()
	if r == nil {
		return info
	}
	info.Start = r.stats.began
	now := time.Now()
	info.Status = r.statusTable(now)
	r.table.mu.Lock()
	unacknowledged := r.unacknowledgedLocked()
	for q, h := range r.table.held {
		if h.pop != nil {
			info.PopQueues = append(info.PopQueues, protocol.PopQueueInfo{
				Topic: q.Topic, BrokerName: q.BrokerName, QueueID: q.QueueID, Unacknowledged: unacknowledged[h], LastPop: h.lastPull,
			})
			continue
		}
		first, last := h.pq.bounds()
		var inOrder protocol.OffsetRange
		if r.cfg.Orderly {
			inOrder = h.pq.inHandlers()
		}
		info.Queues = append(info.Queues, protocol.ProcessQueueInfo{
			Topic: q.Topic, BrokerName: q.BrokerName, QueueID: q.QueueID,
			CommitOffset: h.commitLocked(), CachedMin: first, CachedMax: last, CachedCount: h.pq.count, CachedBytes: h.pq.bytes,
			Locked: r.locks.validLocked(h, now), LastLock: h.lock.at, LastPull: h.lastPull, LastConsume: h.lastDelivery, InOrder: inOrder,
		})
	}
	for q, h := range r.table.draining {
		if h.reassigned { // assigned again, and taken when its last handler returns
			info.Queues = append(info.Queues, protocol.ProcessQueueInfo{
				Topic: q.Topic, BrokerName: q.BrokerName, QueueID: q.QueueID, CommitOffset: h.commitLocked(), Dropped: true,
			})
		}
	}
	r.table.mu.Unlock()
	slices.SortFunc(info.Queues, func(a, b protocol.ProcessQueueInfo) int { return queueOfInfo(a).Compare(queueOfInfo(b)) })
	slices.SortFunc(info.PopQueues, func(a, b protocol.PopQueueInfo) int { return queueOfPopInfo(a).Compare(queueOfPopInfo(b)) })
	return info
}

// unacknowledgedLocked counts the popped messages that wait for a handler or are in one.
func (r *run) unacknowledgedLocked() map[*heldQueue]int {
	counts := make(map[*heldQueue]int)
	for l := range r.popper.leases {
		for i := range l.batches {
			if b := &l.batches[i]; b.lease != nil {
				counts[b.h] += len(b.msgs)
			}
		}
	}
	return counts
}

// Offsets returns the commit offset of each held queue of a topic. It omits polled queues that
// have nothing to commit. The caller owns the result. Java: OffsetStore.cloneOffsetTable.
func (c *Consumer) Offsets(topic string) map[message.Queue]int64 {
	offsets := make(map[message.Queue]int64)
	r := c.run.Load()
	if r == nil {
		return offsets
	}
	r.table.mu.Lock()
	defer r.table.mu.Unlock()
	for q, h := range r.table.held {
		if offset := h.commitLocked(); q.Topic == topic && offset >= 0 {
			offsets[q] = offset
		}
	}
	return offsets
}

func queueOfInfo(i protocol.ProcessQueueInfo) message.Queue {
	return message.Queue{Topic: i.Topic, BrokerName: i.BrokerName, QueueID: i.QueueID}
}

func queueOfPopInfo(i protocol.PopQueueInfo) message.Queue {
	return message.Queue{Topic: i.Topic, BrokerName: i.BrokerName, QueueID: i.QueueID}
}
