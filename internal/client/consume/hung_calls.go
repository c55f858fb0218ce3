package consume

import (
	"context"
	"errors"
	"time"

	"github.com/pocketmq/pocketmq/internal/rocketmq/lite"
	"github.com/pocketmq/pocketmq/internal/text/risk"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// A call that exceeds ConsumeTimeout keeps its worker, because it may be a long job and Concurrency
// is a limit. Its message is retried meanwhile. Those retries get a deadline, or they would take
// one worker after the other. An ordered call is only logged.

// cancelGrace is how long a handler has to return after its deadline, before it counts as overdue.
const cancelGrace = time.Second

// callKind is how a claim is passed to the handler.
type callKind uint8

const (
	callUnlimited callKind = iota // no overdue call has one of its messages
	callLimited                   // its context ends at ConsumeTimeout
	callOmitted                   // it counts as timed out, and the handler is not called
)

// callWatch is what ConsumeTimeout needs of a worker's claim. Guarded by queueTable.mu.
type callWatch struct {
	kind     callKind
	deadline time.Time // zero without a claim or a limit, and once an ordered call is logged or skipped
	records  [][]byte  // read-only
	overdue  []string  // the IDs of records, once the call is overdue
}

// overdueMessage is a message that overdue calls still have.
type overdueMessage struct {
	calls     int
	hungAgain bool // a limited call has reached its deadline too
}

// idOf returns the ID that a message keeps in its retries.
func idOf(record message.View) string {
	for _, name := range []string{message.PropUniqKey, message.PropOriginMessageID} {
		if id, _ := message.PropertyBytes(record.Properties(), name); len(id) > 0 {
			return string(id)
		}
	}
	return message.OffsetMsgID(record.StoreHost(), record.Position())
}

// watchesCalls reports whether the workers' calls can be overdue.
func (c *Config) watchesCalls() bool {
	hasConsequence := c.Orderly || c.Model == protocol.Clustering // a warning, or a retry
	return c.ConsumeTimeout > 0 && !c.Polled && hasConsequence
}

// watchLocked begins to watch a claim whose records are in w.watch, and decides its kind. A message
// that has hung twice gets neither a third worker nor the last one.
func (w *worker) watchLocked(deadline time.Time) {
	wp := w.pool
	w.watch.deadline = deadline
	if len(wp.overdue) == 0 {
		return
	}
	kind := callUnlimited
	for _, record := range w.watch.records {
		switch m := wp.overdue[idOf(record)]; {
		case m == nil:
		case m.calls > 1, m.hungAgain && wp.hungWorkersLocked()+1 >= wp.cfg.Concurrency:
			kind = callOmitted
		default:
			kind = max(kind, callLimited)
		}
	}
	w.watch.kind = kind
}

// unwatchLocked ends the watch of a settled claim.
func (w *worker) unwatchLocked() {
	wp, watch := w.pool, &w.watch
	if watch.kind == callLimited && !time.Now().Before(watch.deadline) {
		for _, record := range watch.records {
			if m := wp.overdue[idOf(record)]; m != nil {
				m.hungAgain = true
			}
		}
	}
	for _, id := range watch.overdue {
		m := wp.overdue[id]
		m.calls--
		if m.calls == 0 {
			delete(wp.overdue, id)
		}
	}
	clear(watch.records)
	*watch = callWatch{records: watch.records[:0]}
}

// hungWorkersLocked counts the workers whose call is overdue, or is for the message of such a call.
func (wp *workerPool) hungWorkersLocked() (n int) {
	for w := range wp.workers {
		if w.watch.overdue != nil || w.watch.kind == callLimited {
			n++
		}
	}
	return n
}

// handle calls the handler as the kind of the claim requires.
func (w *worker) handle(msgs []*message.Ext) error {
	wp := w.pool
	switch w.watch.kind {
	case callUnlimited:
		return wp.cfg.Handler(wp.tasks.handlerCtx, msgs)
	case callOmitted: // the message's attempts must not run out sooner than with calls
		return RetryIn(errOverdue, wp.cfg.ConsumeTimeout)
	}
	ctx, cancel := context.WithDeadlineCause(wp.tasks.handlerCtx, w.watch.deadline, errOverdue)
	defer cancel()
	err := wp.cfg.Handler(ctx, msgs)
	if errors.Is(context.Cause(ctx), errOverdue) { // the same outcome, whether the timeout or the result is settled first
		return RetryAfter(errOverdue, lateLevel)
	}
	return err
}

// overdueLoop notes the calls that exceed ConsumeTimeout, and sends their pulled messages back. The
// handler's result is then ignored. Java: ConsumeMessageConcurrentlyService.cleanExpireMsg.
//
// Differs: Java checks only every ConsumeTimeout, and only the 16 oldest messages of a queue.
func (wp *workerPool) overdueLoop() {
	timer := time.NewTimer(wp.cfg.ConsumeTimeout)
	defer timer.Stop()
	for {
		select {
		case <-timer.C:
		case <-wp.tasks.ctx.Done():
			return
		}
		now := time.Now()
		if wp.cfg.Orderly {
			timer.Reset(wp.logOverdueInOrder(now))
			continue
		}
		nextCall := wp.noteOverdue(now)
		nextMessage := wp.redelivery.endOverdue(now)
		timer.Reset(min(nextCall, nextMessage.Sub(now)))
	}
}

// noteOverdue marks the overdue calls, and warns if all workers have one. It returns the time until
// another can be overdue.
func (wp *workerPool) noteOverdue(now time.Time) (next time.Duration) {
	next = wp.cfg.ConsumeTimeout
	overdue := 0
	var timeout time.Duration // the longest that has applied
	wp.table.mu.Lock()
	for w := range wp.workers {
		watch := &w.watch
		left := watch.deadline.Sub(now)
		if watch.kind != callUnlimited {
			left += cancelGrace
		}
		switch {
		case watch.deadline.IsZero():
		case left > 0:
			next = min(next, left)
		default:
			overdue++
			timeout = max(timeout, watch.deadline.Sub(w.claimedAt))
			w.markOverdueLocked()
		}
	}
	wp.table.mu.Unlock()
	if overdue == wp.cfg.Concurrency {
		wp.log.Warn("every worker is in a call that has exceeded ConsumeTimeout, so this consumer handles no messages: "+
			"if the calls hang, restart it and give the handler's context a timeout; for long jobs, raise ConsumeTimeout",
			"workers", overdue, "timeout", timeout, risk.Stalled())
	}
	return next
}

func (w *worker) markOverdueLocked() {
	if w.watch.overdue != nil {
		return
	}
	for _, record := range w.watch.records {
		id := idOf(record)
		if w.pool.overdue[id] == nil {
			w.pool.overdue[id] = new(overdueMessage)
		}
		w.pool.overdue[id].calls++
		w.watch.overdue = append(w.watch.overdue, id)
	}
}

// logOverdueInOrder warns once of each overdue call of an orderly consumer. It returns the time until
// another can be overdue.
func (wp *workerPool) logOverdueInOrder(now time.Time) (next time.Duration) {
	next = wp.cfg.ConsumeTimeout
	var calls [][]any
	wp.table.mu.Lock()
	for w := range wp.workers {
		switch left := w.watch.deadline.Sub(now); {
		case w.watch.deadline.IsZero():
		case left > 0:
			next = min(next, left)
		default:
			w.watch.deadline = time.Time{}
			calls = append(calls, w.describeCallLocked())
		}
	}
	wp.table.mu.Unlock()
	skip := "Admin.SetOffset to lastOffset+1, which gives up its whole batch"
	if wp.cfg.LiteTopics {
		skip = "Admin.SetOffset past its running job in Admin.Jobs"
	}
	for _, attrs := range calls {
		wp.log.Warn("an ordered call has exceeded ConsumeTimeout, and later messages wait for it: if it hangs, restart the consumer or skip it with "+
			skip+", and give the handler's context a timeout; for long jobs, raise ConsumeTimeout", attrs...)
	}
	return next
}

// describeCallLocked returns the log attributes of a watched call. A popped h may stand for several queues.
func (w *worker) describeCallLocked() []any {
	records := w.watch.records
	first := message.View(records[0])
	last := message.View(records[len(records)-1])
	queue := message.Queue{Topic: string(first.Topic()), BrokerName: w.h.queue.BrokerName, QueueID: int(first.QueueID())}
	attrs := []any{"queue", queue, "offset", first.QueueOffset(), "lastOffset", last.QueueOffset(), "timeout", w.pool.cfg.ConsumeTimeout}
	if w.pool.cfg.LiteTopics {
		name, _ := message.PropertyBytes(first.Properties(), lite.Property)
		attrs = append(attrs, "liteTopic", string(name))
	}
	return attrs
}
