package consume

import (
	"context"
	"time"

	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// slowMessage is how long a handler may stop its queue without a warning.
const slowMessage = 10 * time.Second

// watchSpan warns once if a slow message keeps h from being pulled. Until then it returns a channel
// for the next check, or nil if MaxSpan is not exceeded.
func (fc *flowControl) watchSpan(h *heldQueue) <-chan time.Time {
	if fc.cfg.Orderly || fc.cfg.Polled {
		return nil
	}
	fc.table.mu.Lock()
	if h.spanReported || h.pq.span() <= fc.cfg.MaxSpan {
		fc.table.mu.Unlock()
		return nil
	}
	oldest := *h.pq.at(h.pq.head)
	running := time.Since(time.Unix(0, oldest.since))
	stopped := oldest.state == slotTaken && running >= slowMessage && h.pq.ready() == 0
	h.spanReported = stopped
	fc.table.mu.Unlock()
	if !stopped {
		return time.After(slowMessage)
	}
	fc.log.Warn("one slow message stops its queue, because pulls stay within MaxSpan of it: set Pop for long jobs, or raise MaxSpan",
		"queue", h.queue, "offset", oldest.offset, "running", running, "maxSpan", fc.cfg.MaxSpan)
	return nil
}

// watchDrain waits like drain, but only for slowMessage. It then warns of the pulled queues.
// Other members get none before this one leaves, or they would repeat its running messages.
func (r *run) watchDrain(ctx context.Context) {
	select {
	case <-r.tasks.exited:
	case <-r.closing:
	case <-ctx.Done():
	case <-time.After(slowMessage):
		handlers, _, _ := r.left()
		sharesPulledQueues := r.cfg.Model == protocol.Clustering && r.table.pullsSubscribedQueue()
		if handlers > 0 && sharesPulledQueues {
			r.log.Warn("no member reads the pulled queues of this one while Shutdown waits for its handlers: set Pop for long jobs",
				"handlers", handlers)
		}
	}
}

// pullsSubscribedQueue reports whether a held queue is pulled, other than a retry queue.
func (qt *queueTable) pullsSubscribedQueue() bool {
	qt.mu.Lock()
	defer qt.mu.Unlock()
	for q, h := range qt.held {
		if h.pop == nil && !message.IsRetryTopic(q.Topic) {
			return true
		}
	}
	return false
}
