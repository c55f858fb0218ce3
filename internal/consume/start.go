package consume

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/pocketmq/pocketmq/internal/client"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// brokerPatience is how long Start, Subscribe and Assign retry a failing broker before
// they return with the queues of the others.
const brokerPatience = 5 * time.Second

// unusedGroup is a group that never commits, to see how a broker responds for one.
const unusedGroup = "POCKETMQ_UNUSED_GROUP"

// topicStart says where the queues of a topic start that have no committed offset. The
// zero value skips nothing that was sent since the subscription.
type topicStart struct {
	planned bool
	resumed bool                   // the group has consumed the topic before, so such a queue is new to it
	first   map[message.Queue]bool // From applies: the queues at the group's first start
}

// startPoint is where a queue without a committed offset starts.
type startPoint struct {
	policy protocol.ConsumeFrom
	time   time.Time // with ConsumeFromTime
}

// startFrom decides by which rule a queue without a committed offset starts.
func (r *run) startFrom(q message.Queue, sub subscription) startPoint {
	switch plan := r.starts[q.Topic]; {
	case sub.internal || plan.resumed: // all of it is the group's to consume
	case plan.first[q]:
		return startPoint{policy: r.cfg.From, time: r.cfg.FromTime}
	case r.cfg.From == protocol.ConsumeFromTime:
		return startPoint{policy: protocol.ConsumeFromTime, time: slices.MinFunc([]time.Time{r.cfg.FromTime, sub.since}, time.Time.Compare)}
	}
	return startPoint{policy: protocol.ConsumeFromFirst}
}

// planStart finds out whether this is the group's first start on a topic, once for each
// Start, Subscribe or first Assign that sees the topic's route.
func (r *run) planStart(ctx context.Context, rd *round, route *client.Route, sub subscription, share []message.Queue) error {
	if !rd.start && !rd.asked[sub.topic] || r.starts[sub.topic].planned || sub.internal || r.cfg.From == protocol.ConsumeFromFirst {
		return nil
	}
	queues := route.Subscribe
	if sub.queues != nil { // other queues are other consumers', with their own first start
		queues = share
	}
	plan := topicStart{planned: true}
	switch {
	case sub.queues != nil && r.cfg.ManualCommit: // start offsets are not committed, so a missing one says nothing
	case r.commits.local != nil:
		plan.resumed = r.commits.local.has(func(q message.Queue) bool { return q.Topic == sub.topic && (sub.queues == nil || sub.queues[q]) })
	default:
		found := r.findCommits(ctx, rd, queues)
		if found.any && sub.queues == nil && rd.members[r.lister].count > 1 {
			r.awaitFirstStart(ctx, rd, found.without)
		}
		plan.resumed = found.any
		if !found.any && found.err != nil {
			if final(found.err) || len(found.without) == 0 || time.Since(sub.since) < brokerPatience {
				return found.err
			}
			r.log.Warn("a broker that does not respond may have offsets of this group, so From skips no message", "topic", sub.topic, "error", found.err)
			r.starts[sub.topic] = plan
			return nil
		}
		if !found.any && sub.queues == nil {
			// After an error the route counts as complete: RocketMQ's name servers cannot tell.
			if absent, _ := r.cfg.client.AbsentBrokers(ctx, sub.topic); len(absent) > 0 {
				r.log.Warn("a broker that has left the route may have offsets of this group, so From skips no message", "topic", sub.topic, "brokers", absent)
				r.starts[sub.topic] = plan
				return nil
			}
		}
	}
	if !plan.resumed {
		plan.first = setOf(route.Subscribe)
	}
	r.starts[sub.topic] = plan
	return nil
}

// commits is what brokers know of a group's offsets in some queues.
type commits struct {
	any     bool            // one of the queues has a committed offset
	without []message.Queue // these have none
	err     error           // why the others are unknown
}

// findCommits queries the committed offsets of queues, which are sorted.
func (r *run) findCommits(ctx context.Context, rd *round, queues []message.Queue) (found commits) {
	truthful := make(map[string]bool) // by broker: 0 means a committed 0
	for _, q := range queues {
		var resp *protocol.QueryConsumerOffsetResponse
		err := r.brokers.callInRound(ctx, rd, q.BrokerName, func(ctx context.Context, conn protocol.Conn) (err error) {
			resp, err = queryOffset(ctx, conn, r.cfg.Group, q, true)
			if resp == nil || resp.Offset > 0 || found.any {
				return err
			}
			if _, known := truthful[q.BrokerName]; !known { // RocketMQ 4 returns 0 for any group in a young queue
				other, err := queryOffset(ctx, conn, unusedGroup, q, true)
				if err != nil && !client.IsServerError(err) {
					return err
				}
				truthful[q.BrokerName] = other == nil
			}
			if !truthful[q.BrokerName] {
				resp = nil
			}
			return nil
		})
		switch {
		case err == nil && resp == nil:
			found.without = append(found.without, q)
		case err == nil:
			found.any = true
		case found.err == nil:
			found.err = fmt.Errorf("start offset of %v: %w", q, err)
		}
	}
	return found
}

// awaitFirstStart waits while another member commits start offsets for queues. A group
// whose members start together would otherwise look like one that has got new queues.
func (r *run) awaitFirstStart(ctx context.Context, rd *round, queues []message.Queue) {
	undecided := func() int {
		queues = slices.DeleteFunc(queues, func(q message.Queue) bool {
			var end int64 // stays 0 if q has an offset. An empty queue needs none
			err := r.brokers.callInRound(ctx, rd, q.BrokerName, func(ctx context.Context, conn protocol.Conn) error {
				resp, err := r.brokers.committedOffset(ctx, conn, q)
				if err == nil && resp == nil {
					end, err = r.brokers.offsetBy(ctx, conn, q, startPoint{policy: protocol.ConsumeFromLast})
				}
				return err
			})
			return err != nil || end == 0
		})
		return len(queues)
	}
	for before, now := len(queues)+1, undecided(); now > 0 && now < before; before, now = now, undecided() {
		if node.Sleep(ctx, r.cfg.RebalanceRetry) != nil {
			return
		}
	}
}

// commitFirstStart resolves the start offsets of the queues that this member has not
// taken at the group's first start. From then on a queue without an offset is a new one.
func (r *run) commitFirstStart(ctx context.Context, rd *round, sub subscription) error {
	first := r.starts[sub.topic].first
	if len(first) == 0 || sub.queues != nil {
		return nil
	}
	for _, q := range r.table.assignment(sub.topic) {
		delete(first, q)
	}
	var errs []error
	for _, q := range slices.SortedFunc(maps.Keys(first), message.Queue.Compare) {
		if _, err := r.startOffset(ctx, rd, q, sub); err != nil {
			rd.fail(q.BrokerName, err)
			errs = append(errs, err)
			continue
		}
		delete(first, q)
	}
	return joinErrors(errs...)
}

// deferStart is for a topic whose caller returns before all start offsets are resolved.
// From no longer applies to the rest: it would skip what is sent from now on.
func (r *run) deferStart(rd *round, topic string) {
	plan := r.starts[topic]
	maps.DeleteFunc(plan.first, func(q message.Queue, _ bool) bool { return !rd.served[topic] || rd.failed[q.BrokerName] })
	plan.planned = true
	r.starts[topic] = plan
}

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
	if r.commits.local != nil {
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
	_, err := protocol.Call(ctx, conn, commitRequest(r.cfg.Group, q, offset, 0))
	if client.ErrorCode(err) != protocol.SubscriptionGroupNotExist || r.subs.member() {
		return err
	}
	if _, err := protocol.Call(ctx, conn, &protocol.PullMessageRequest{
		Group: r.cfg.Group, Topic: q.Topic, QueueID: q.QueueID, Offset: offset, MaxMessages: 1,
		HasExpression: true, Expression: "*", ExpressionType: protocol.ExpressionTag,
	}); err != nil {
		return err
	}
	_, err = protocol.Call(ctx, conn, commitRequest(r.cfg.Group, q, offset, 0))
	return err
}

// localStart is startOffset for a broadcasting member. The round saves what was
// decided.
func (r *run) localStart(ctx context.Context, rd *round, q message.Queue, sub subscription) (start localOffset, err error) {
	if start, found := r.commits.local.get(q); found {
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
	r.commits.local.put(q, start)
	return start, nil
}
