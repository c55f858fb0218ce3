package consume

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/pocketmq/pocketmq/internal/client"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// queueStart is where a queue that is taken is consumed from.
type queueStart struct {
	offset int64
	epoch  int64 // of the broker's log in which offset counts; 0 = unknown
	// committed is what is known to be committed: -1 when that is nothing, or the
	// broker's 0, which may be either. Of an internal topic 0 counts as committed.
	committed int64
}

// startOffset decides where a queue is consumed from. Java:
// RebalancePushImpl.computePullFromWhereWithException.
//
// A committed offset always counts. Without one, startFrom decides. What was decided
// is committed at once, so that a member which takes the queue over decides the same.
// A 0 need not be: a broker returns 0 for an uncommitted queue that holds message 0.
// With exactStart that response is not used, so 0 is committed too. Differs: Java
// applies From to every queue without an offset, with FromTime even to a retry topic.
//
// The committed offset is asked for again after the end, or after what a future
// FromTime has found: another member may have decided in between, and messages
// sent after its Start lie below our end.
//
// A broadcasting member looks into its own table, where 0 is an offset as any.
func (r *run) startOffset(ctx context.Context, rd *round, q message.Queue, sub subscription) (at queueStart, err error) {
	if r.local != nil {
		var own localOffset
		own, err = r.localStart(ctx, rd, q, sub)
		at = queueStart{offset: own.offset, epoch: own.epoch, committed: own.offset}
	} else {
		err = r.brokers.callInRound(ctx, rd, q.BrokerName, func(ctx context.Context, conn protocol.Conn) (err error) {
			at, err = r.sharedStart(ctx, conn, q, sub)
			return err
		})
	}
	if err != nil {
		return queueStart{}, fmt.Errorf("start offset of %v: %w", q, err)
	}
	return at, nil
}

// sharedStart is startOffset for a group whose offsets the broker keeps.
func (r *run) sharedStart(ctx context.Context, conn protocol.Conn, q message.Queue, sub subscription) (queueStart, error) {
	from, at := r.startFrom(q, sub), queueStart{committed: -1}
	found, err := r.brokers.committedOffset(ctx, conn, q)
	if err == nil && found == nil {
		at.offset, err = r.brokers.offsetBy(ctx, conn, q, from)
		if err == nil && from.policy != protocol.ConsumeFromFirst {
			found, err = r.brokers.committedOffset(ctx, conn, q)
		}
	}
	if err != nil {
		return at, err
	}
	if found != nil {
		at.offset, at.epoch = found.Offset, found.Epoch
	}
	if at.offset <= 0 {
		at.offset = 0
		if sub.internal { // every member begins there: nothing has to be committed
			at.committed = 0
			return at, nil
		}
		if found != nil || !r.cfg.exactStart() {
			return at, nil
		}
	}
	if found == nil && !(r.cfg.ManualCommit && sub.queues != nil) { // what is assigned changes hands by its user only
		if err := r.commitStart(ctx, conn, q, at.offset); err != nil {
			return at, fmt.Errorf("commit of the start offset: %w", err)
		}
	}
	at.committed = at.offset
	return at, nil
}

// commitStart commits a start offset. An engine with assigned queues sends no heartbeat,
// so its group may not exist yet. A pull creates it.
func (r *run) commitStart(ctx context.Context, conn protocol.Conn, q message.Queue, offset int64) error {
	_, err := protocol.Call(ctx, conn, r.commitRequest(q, offset, 0))
	if client.ErrorCode(err) != protocol.SubscriptionGroupNotExist || r.subs.member() {
		return err
	}
	if _, err := protocol.Call(ctx, conn, &protocol.PullMessageRequest{
		Group: r.cfg.Group, Topic: q.Topic, QueueID: q.QueueID, Offset: offset, MaxMessages: 1,
		HasExpression: true, Expression: "*", ExpressionType: protocol.ExpressionTag,
	}); err != nil {
		return err
	}
	_, err = protocol.Call(ctx, conn, r.commitRequest(q, offset, 0))
	return err
}

// localStart is startOffset for a broadcasting member. The round saves what was
// decided.
func (r *run) localStart(ctx context.Context, rd *round, q message.Queue, sub subscription) (start localOffset, err error) {
	if start, found := r.local.get(q); found {
		return start, nil
	}
	err = r.brokers.callInRound(ctx, rd, q.BrokerName, func(ctx context.Context, conn protocol.Conn) (err error) {
		start.offset, err = r.brokers.offsetBy(ctx, conn, q, r.startFrom(q, sub))
		return err
	})
	if err != nil {
		return start, err
	}
	start.offset = max(start.offset, 0)
	r.local.put(q, start)
	return start, nil
}

func (r *run) commitRequest(q message.Queue, offset, epoch int64) *protocol.UpdateConsumerOffsetRequest {
	return &protocol.UpdateConsumerOffsetRequest{Group: r.cfg.Group, Topic: q.Topic, QueueID: q.QueueID, Offset: offset, Epoch: epoch}
}

// commitLoop commits the offsets that changed, every OffsetPersist from the
// start on. Java: MQClientInstance's persistAllConsumerOffset, whose first run
// is later.
func (r *run) commitLoop() {
	ticker := time.NewTicker(r.cfg.OffsetPersist)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
		case <-r.tasks.ctx.Done():
			return
		}
		r.table.mu.Lock()
		var queues []*heldQueue
		now := time.Now()
		for _, h := range r.table.held {
			switch {
			case h.commitLocked() == h.committed && r.local == nil: // a local commit also saves a new epoch
				h.noTopic, h.noTopicLogged = false, false // a pull may have carried it
			case r.locks.ownsLocked(h, now):
				queues = append(queues, h)
			}
		}
		r.table.mu.Unlock()
		failed := r.commitAll(r.tasks.ctx, queues)
		if r.tasks.ctx.Err() == nil { // otherwise the run halts, and leave commits
			r.warn(r.news(failed))
		}
	}
}

// news leaves out the queues of which was said before that their broker has no
// such topic: a deleted one may stay subscribed for long.
func (r *run) news(failed []unstored) []unstored {
	r.table.mu.Lock()
	defer r.table.mu.Unlock()
	for i := range failed {
		failed[i].queues = slices.DeleteFunc(failed[i].queues, func(h *heldQueue) bool {
			told := h.noTopicLogged
			h.noTopicLogged = h.noTopic
			return told && h.noTopicLogged
		})
	}
	return slices.DeleteFunc(failed, func(u unstored) bool { return len(u.queues) == 0 })
}

// commitFinished commits what handlers finish from now on, after halt, each
// broker for itself, until end is called or ctx ends: when ctx ends before the
// last handler, what the others have finished is stored already. end returns
// when nothing of it runs any more: what the last attempt at each broker failed
// with.
func (r *run) commitFinished(ctx context.Context) (end func() map[string]error) {
	brokers := make(map[string]chan struct{})
	r.table.mu.Lock()
	if r.tasks.handlers > 0 { // otherwise leave follows at once
		for q := range r.table.held {
			brokers[q.BrokerName] = nil
		}
		for h := range r.table.leaving {
			brokers[h.queue.BrokerName] = nil
		}
		for broker := range brokers {
			brokers[broker] = make(chan struct{}, 1)
			r.tasks.onExit = append(r.tasks.onExit, brokers[broker])
		}
	}
	r.table.mu.Unlock()
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	var mu sync.Mutex // guards failed
	failed := make(map[string]error)
	for broker, ended := range brokers {
		node.Signal(ended) // for what was finished before
		wg.Go(func() {
			for {
				select {
				case <-ended:
				case <-ctx.Done():
					return
				}
				if queues := r.finished(broker); len(queues) > 0 && ctx.Err() == nil {
					u := r.commitTo(ctx, queues)
					mu.Lock()
					failed[broker] = u.err
					mu.Unlock()
				}
			}
		})
	}
	return func() map[string]error {
		cancel()
		wg.Wait()
		return failed
	}
}

// finished returns the queues of a broker with finished messages that the broker
// is not known to have been told of.
func (r *run) finished(broker string) []*heldQueue {
	r.table.mu.Lock()
	defer r.table.mu.Unlock()
	var queues []*heldQueue
	for q, h := range r.table.held {
		if q.BrokerName == broker && h.uncommittedLocked() {
			queues = append(queues, h)
		}
	}
	for h := range r.table.leaving {
		if h.queue.BrokerName == broker && h.uncommittedLocked() {
			queues = append(queues, h)
		}
	}
	return queues
}

// unstored is what one broker was not told, or has not confirmed.
type unstored struct {
	broker string
	queues []*heldQueue // at least one
	err    error        // of the first one; a missing topic's only when there is no other
}

// commitAll commits the offsets of queues, one broker beside the other, so that
// a silent one delays its own queues only. It returns what failed, by broker.
func (r *run) commitAll(ctx context.Context, queues []*heldQueue) []unstored {
	var (
		wg     sync.WaitGroup
		mu     sync.Mutex // guards failed
		failed []unstored
	)
	for _, queues := range byBroker(queues) {
		wg.Go(func() {
			u := r.commitTo(ctx, queues)
			if len(u.queues) > 0 {
				mu.Lock()
				failed = append(failed, u)
				mu.Unlock()
			}
		})
	}
	wg.Wait()
	slices.SortFunc(failed, func(a, b unstored) int { return strings.Compare(a.broker, b.broker) })
	return failed
}

// commitTo commits the offsets of queues of one broker, one after the other,
// until it does not answer. It returns what failed: no queues if nothing did.
func (r *run) commitTo(ctx context.Context, queues []*heldQueue) unstored {
	if r.local != nil {
		if err := r.commitLocal(queues); err != nil {
			return unstored{broker: queues[0].queue.BrokerName, queues: queues, err: err}
		}
		return unstored{}
	}
	var failed unstored
	for i, h := range queues {
		err := r.commit(ctx, h)
		if err == nil {
			continue
		}
		if failed.err == nil || client.ErrorCode(failed.err) == protocol.TopicNotExist {
			failed.broker, failed.err = h.queue.BrokerName, err
		}
		if client.IsServerError(err) {
			failed.queues = append(failed.queues, h)
			continue
		}
		r.table.mu.Lock()
		for _, h := range queues[i:] {
			if h.commitLocked() != h.committed {
				failed.queues = append(failed.queues, h)
			}
		}
		r.table.mu.Unlock()
		break
	}
	return failed
}

// warn reports commits that failed and that nobody is told of.
func (r *run) warn(failed []unstored) {
	for _, u := range failed {
		r.log.Warn("offsets not committed", "broker", u.broker, "queues", nameQueues(u.queues), "error", u.err)
	}
}

// maxNamed bounds how many brokers, and queues of each, an error names.
const maxNamed = 3

// nameQueues names queues, in order, the first ones of many.
func nameQueues(queues []*heldQueue) string {
	list := namesOf(queues)
	slices.SortFunc(list, message.Queue.Compare)
	var b strings.Builder
	for i, q := range list[:min(len(list), maxNamed)] {
		if i > 0 {
			b.WriteString(", ")
		}
		b.WriteString(q.String())
	}
	if rest := len(list) - maxNamed; rest > 0 {
		fmt.Fprintf(&b, " and %d more", rest)
	}
	return b.String()
}

// lost tells which of the last offsets were not stored, nil when no message comes
// again for them. Its text is bounded; errors.Is finds the causes of all brokers.
func (r *run) lost(failed []unstored) error {
	var causes []error
	var where []string
	n := 0
	for _, u := range failed {
		r.table.mu.Lock()
		queues := slices.DeleteFunc(slices.Clone(u.queues), func(h *heldQueue) bool { return !h.uncommittedLocked() })
		r.table.mu.Unlock()
		if len(queues) == 0 {
			continue
		}
		n += len(queues)
		if causes = append(causes, u.err); len(causes) <= maxNamed {
			where = append(where, fmt.Sprintf("%s: %v", nameQueues(queues), u.err))
		}
	}
	if n == 0 {
		return nil
	}
	if rest := len(causes) - maxNamed; rest > 0 {
		where = append(where, fmt.Sprintf("and %d more brokers", rest))
	}
	text := fmt.Sprintf("consume: shutdown of group %q: the last offsets of %d queues are not known to be stored, the group gets again what was finished there since the commit before, "+
		"give Shutdown more time if the broker is only slow: %s", r.cfg.Group, n, strings.Join(where, "; "))
	return protocol.Tagged(text, causes...)
}

// commit tells the broker a queue's commit offset unless it has it. One call at
// a time per queue, each with the newest offset: the last one wins at the broker.
func (r *run) commit(ctx context.Context, h *heldQueue) error {
	if r.local != nil {
		return r.commitLocal([]*heldQueue{h})
	}
	select {
	case h.committing <- struct{}{}:
	default:
		select {
		case h.committing <- struct{}{}:
		case <-ctx.Done():
			return fmt.Errorf("%s: no answer to the commit before: %w: %w", h.queue.BrokerName, protocol.ErrUnknownOutcome, ctx.Err())
		}
	}
	defer func() { <-h.committing }()

	r.table.mu.Lock()
	offset, epoch := h.commitLocked(), h.pq.epoch
	known := offset == h.committed
	r.table.mu.Unlock()
	if !known {
		if !r.locks.owns(h) { // another member may have it: its offset must not be replaced
			return fmt.Errorf("%v: no offset is committed: %w", h.queue, errNotLocked)
		}
		err := r.brokers.callRouted(ctx, h.queue.BrokerName, offsetTimeout, sendOnly(r.commitRequest(h.queue, offset, epoch)))
		if err != nil {
			r.table.mu.Lock()
			h.noTopic = client.ErrorCode(err) == protocol.TopicNotExist
			if !client.IsServerError(err) { // it is open what the broker has
				h.committed = -1
			}
			r.table.mu.Unlock()
			return err
		}
	}
	r.table.mu.Lock()
	h.committed, h.noTopic, h.noTopicLogged = offset, false, false
	if !r.locks.enabled { // otherwise it has to be unlocked, too
		delete(r.table.leaving, h)
	}
	r.table.mu.Unlock()
	return nil
}

// commitLocal commits the offsets of queues in a broadcasting member's own table,
// and saves it.
func (r *run) commitLocal(queues []*heldQueue) error {
	offsets := make([]int64, len(queues))
	r.table.mu.Lock()
	for i, h := range queues {
		offsets[i] = h.commitLocked()
		r.local.put(h.queue, localOffset{offsets[i], h.pq.epoch}) // under the lock: the newest is put last
	}
	r.table.mu.Unlock()
	if err := r.local.save(); err != nil {
		return err
	}
	r.table.mu.Lock()
	defer r.table.mu.Unlock()
	for i, h := range queues {
		h.committed = offsets[i]
		delete(r.table.leaving, h)
	}
	return nil
}
