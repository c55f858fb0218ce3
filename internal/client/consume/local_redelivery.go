package consume

import (
	"bytes"
	"cmp"
	"container/heap"
	"slices"
	"time"

	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/message"
)

// retry is a scheduled local redelivery: of a message that was not sent back, or of a suspended
// orderly queue.
type retry struct {
	due  time.Time
	h    *heldQueue
	seq  uint64         // unused for an orderly queue
	back *failedMessage // if set, this send-back is repeated instead
}

// retryHeap orders retries by due time. Used through container/heap.
type retryHeap []retry

func (a retryHeap) Len() int           { return len(a) }
func (a retryHeap) Less(i, j int) bool { return a[i].due.Before(a[j].due) }
func (a retryHeap) Swap(i, j int)      { a[i], a[j] = a[j], a[i] }
func (a *retryHeap) Push(x any)        { *a = append(*a, x.(retry)) }
func (a *retryHeap) Pop() any {
	last := len(*a) - 1
	x := (*a)[last]
	(*a)[last] = retry{}
	*a = (*a)[:last]
	return x
}

// retryLoop makes retries ready when they are due, with one timer for all.
func (re *redelivery) retryLoop() {
	timer := time.NewTimer(time.Hour) // reset before each use
	defer timer.Stop()
	for {
		var due <-chan time.Time
		if wait, any := re.releaseDue(time.Now()); any {
			timer.Reset(min(wait, node.MaxWallSleep))
			due = timer.C
		}
		select {
		case <-due:
		case <-re.sooner:
		case <-re.tasks.ctx.Done():
			return
		}
	}
}

// releaseDue makes due retries ready, and returns the time until the next one, if any.
func (re *redelivery) releaseDue(now time.Time) (wait time.Duration, any bool) {
	senders := make(map[string]int) // by broker group
	defer func() {
		for broker, n := range senders {
			re.spawnSenders(broker, n)
		}
	}()
	re.table.mu.Lock()
	defer re.table.mu.Unlock()
	for len(re.retries) > 0 {
		if next := re.retries[0].due; next.After(now) {
			return next.Sub(now), true
		}
		x := heap.Pop(&re.retries).(retry)
		if broker := x.h.queue.BrokerName; x.back != nil {
			re.enqueueLocked(*x.back)
			senders[broker] += re.addSendersLocked(broker)
		} else if x.h.suspended { // orderly: the whole queue waited
			x.h.suspended, x.h.wait = false, orderlyWait{}
			re.table.offerLocked(x.h)
		} else if x.h.pq.due(x.seq) {
			re.table.listLocked(x.h)
		}
	}
	return 0, false
}

// isRefusedResume reports whether the handler of a discarded transaction has failed for lack of space. A full broker
// resumes it once the earlier ones are consumed, and a send-back would take the space that their consumers need.
func isRefusedResume(record message.View, failure error) bool {
	return isDiscarded(record) && lacksSpace(failure)
}

// isDiscarded reports whether a record is a discarded transaction, or a retry of one.
func isDiscarded(record message.View) bool {
	const discarded = message.DiscardedTransactionTopic
	firstTopic, _ := message.PropertyBytes(record.Properties(), message.PropRetryTopic)
	return string(record.Topic()) == discarded || string(firstTopic) == discarded
}

// keepLocked schedules a local retry instead of a send-back. The caller must signal sooner after unlocking.
func (re *redelivery) keepLocked(b failedMessage) {
	if b.h.pq.keep(b.t, bytes.Clone(b.t.data)) {
		re.scheduleLocked(retry{due: time.Now().Add(cmp.Or(b.wait(), keepDelay)), h: b.h, seq: b.t.seq})
	}
}

// suspendLocked puts the claimed messages of an orderly queue back, and suspends the queue until
// the end of its wait, or else for its suspension. Its result is that of scheduleLocked.
func (re *redelivery) suspendLocked(h *heldQueue, now time.Time) (sooner bool) {
	h.pq.back()
	if h.revoked || h.pq.gone {
		return false
	}
	h.suspended = true
	return re.scheduleLocked(retry{due: cmp.Or(h.wait.due, now.Add(re.cfg.suspension(h.lastRefusal))), h: h})
}

// scheduleLocked adds a retry. If it reports true, the caller must signal sooner after unlocking.
func (re *redelivery) scheduleLocked(x retry) (sooner bool) {
	sooner = len(re.retries) == 0 || x.due.Before(re.retries[0].due)
	heap.Push(&re.retries, x)
	return sooner
}

// forgetLocked removes the retries of a queue that is dropped or reset.
func (re *redelivery) forgetLocked(h *heldQueue) {
	h.suspended = false
	h.wait = orderlyWait{}
	h.lastRefusal = nil
	n := len(re.retries)
	re.retries = slices.DeleteFunc(re.retries, func(x retry) bool { return x.h == h })
	if len(re.retries) != n {
		heap.Init(&re.retries)
	}
}
