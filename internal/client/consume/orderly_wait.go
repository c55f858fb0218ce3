package consume

import (
	"container/heap"
	"context"
	"time"

	"github.com/pocketmq/pocketmq/internal/client"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// orderlyWait is the RetryIn of a pulled orderly queue. The consumer times it, and commits it in
// a protocol.Window, from which the queue's next consumer takes it over.
type orderlyWait struct {
	due     time.Time // zero without a wait
	unsaved bool      // no commit has carried it yet
}

// windowLocked is processQueue.window with the queue's wait.
func (h *heldQueue) windowLocked() *protocol.Window {
	w := h.pq.window()
	if w != nil && !h.wait.due.IsZero() {
		w.Due = map[int64]time.Time{h.pq.commit(): h.wait.due.Add(time.Millisecond - 1)} // brokers round down
	}
	return w
}

// inheritedWait returns the end of the wait that an earlier consumer has committed for a pulled
// response, or the zero time. Only the first message of a newly taken queue can have one.
func (pl *puller) inheritedWait(ctx context.Context, h *heldQueue, conn protocol.Conn, resp *protocol.PullMessageResponse) (time.Time, error) {
	if !pl.cfg.Orderly || pl.cfg.Model != protocol.Clustering || len(resp.Records) == 0 {
		return time.Time{}, nil
	}
	first, err := message.ParseView(resp.Records[0])
	if err != nil || first.QueueOffset() != h.start || first.ReconsumeTimes() == 0 {
		return time.Time{}, nil
	}
	list, err := protocol.Call(ctx, conn, &protocol.ListUnfinishedRequest{Group: pl.cfg.Group, Topic: h.queue.Topic, QueueID: h.queue.QueueID, Max: 1})
	switch {
	case client.ErrorCode(err) == protocol.RequestCodeNotSupported: // RocketMQ stores no windows
	case err != nil:
		return time.Time{}, err
	case len(list.Messages) > 0 && list.Messages[0].Offset == h.start && time.Until(list.Messages[0].Due) > 0:
		return list.Messages[0].Due, nil
	}
	return time.Time{}, nil
}

// resumeWait suspends a queue that has delivered nothing yet until due.
func (re *redelivery) resumeWait(h *heldQueue, due time.Time) {
	re.table.mu.Lock()
	if h.pq.count == 0 && !h.suspended && !h.staleLocked() {
		h.wait.due = due
		re.suspendLocked(h, time.Now())
	}
	re.table.mu.Unlock()
	node.Signal(re.sooner)
}

// FastForward shortens the waits of pulled orderly queues by d. Brokers time all other waits.
func (c *Consumer) FastForward(d time.Duration) {
	r := c.run.Load()
	if r == nil {
		return
	}
	r.table.mu.Lock()
	for i := range r.redelivery.retries {
		if x := &r.redelivery.retries[i]; !x.h.wait.due.IsZero() {
			x.due = x.due.Add(-d)
			x.h.wait.due = x.due
		}
	}
	heap.Init(&r.redelivery.retries)
	r.table.mu.Unlock()
	node.Signal(r.redelivery.sooner)
}
