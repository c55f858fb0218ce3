package consume

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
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

// startOffsets decides where a newly taken queue starts. Only the rebalancing goroutine uses it.
//
// Invariant: From applies only to a consumer group's first start on a topic, and to the queues in
// the route at that time. The member that starts first commits start offsets for all of them, so
// any other queue without an offset is new and starts at its first message.
type startOffsets struct {
	shared
	commits *committer
	plans   map[string]topicStart // by topic
}

// topicStart is the plan for a topic's queues that have no committed offset. The zero value skips
// nothing that was sent since the subscription.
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

// pointOf returns where q starts if it has no committed offset.
func (so *startOffsets) pointOf(q message.Queue, sub subscription) startPoint {
	switch plan := so.plans[q.Topic]; {
	case sub.internal || plan.resumed: // the group must consume the whole queue
	case plan.first[q]:
		return startPoint{policy: so.cfg.From, time: so.cfg.FromTime}
	case so.cfg.From == protocol.ConsumeFromTime:
		return startPoint{policy: protocol.ConsumeFromTime, time: slices.MinFunc([]time.Time{so.cfg.FromTime, sub.since}, time.Time.Compare)}
	}
	return startPoint{policy: protocol.ConsumeFromFirst}
}

// plan finds out whether this is the consumer group's first start on a topic. It does so once for
// each Start, Subscribe or first Assign that sees the topic's route. members is the size of the
// consumer group.
func (so *startOffsets) plan(ctx context.Context, rd *round, route *client.Route, sub subscription, share []message.Queue, members int) error {
	beginsTopic := rd.start || rd.awaited[sub.topic]
	if !beginsTopic || so.plans[sub.topic].planned || sub.internal || so.cfg.From == protocol.ConsumeFromFirst {
		return nil
	}
	queues := route.Subscribe
	if sub.queues != nil { // other queues are other consumers', with their own first start
		queues = share
	}
	plan := topicStart{planned: true}
	switch {
	case sub.queues != nil && so.cfg.ManualCommit: // start offsets are not committed, so a missing one means nothing
	case so.commits.local != nil:
		plan.resumed = so.commits.local.has(func(q message.Queue) bool { return q.Topic == sub.topic && (sub.queues == nil || sub.queues[q]) })
	default:
		found := so.findCommits(ctx, rd, queues)
		if found.any && sub.queues == nil && members > 1 {
			so.awaitFirstStart(ctx, rd, found.without)
		}
		plan.resumed = found.any
		if !found.any && found.err != nil {
			if permanent(found.err) || len(found.without) == 0 || time.Since(sub.since) < brokerPatience {
				return found.err
			}
			so.log.Warn("an unresponsive broker may have offsets of this consumer group, so From skips no message", "topic", sub.topic, "error", found.err)
			so.plans[sub.topic] = plan
			return nil
		}
		if !found.any && sub.queues == nil {
			// After an error the route counts as complete, because RocketMQ's name servers lack
			// this query.
			if absent, _ := so.cfg.client.AbsentBrokers(ctx, sub.topic); len(absent) > 0 {
				so.log.Warn("a broker that has left the route may have offsets of this consumer group, so From skips no message",
					"topic", sub.topic, "brokers", absent)
				so.plans[sub.topic] = plan
				return nil
			}
		}
	}
	if !plan.resumed {
		plan.first = setOf(route.Subscribe)
	}
	so.plans[sub.topic] = plan
	return nil
}

// commits is what brokers know of a group's offsets in some queues.
type commits struct {
	any     bool            // one of the queues has a committed offset
	without []message.Queue // these have none
	err     error           // why the others are unknown
}

// findCommits queries the committed offsets of queues, which are sorted.
func (so *startOffsets) findCommits(ctx context.Context, rd *round, queues []message.Queue) (found commits) {
	truthful := make(map[string]bool) // by broker: 0 means a committed 0
	for _, q := range queues {
		var resp *protocol.QueryConsumerOffsetResponse
		err := so.brokers.callInRound(ctx, rd, q.BrokerName, func(ctx context.Context, conn protocol.Conn) (err error) {
			resp, err = queryOffset(ctx, conn, commitQuery(so.cfg.Group, q))
			if resp == nil || resp.Offset > 0 || found.any {
				return err
			}
			if _, known := truthful[q.BrokerName]; !known { // RocketMQ 4 returns 0 for any group in a young queue
				other, err := queryOffset(ctx, conn, commitQuery(unusedGroup, q))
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

// awaitFirstStart waits while another member is still committing start offsets for queues.
// Otherwise a consumer group whose members start together would seem to have new queues.
func (so *startOffsets) awaitFirstStart(ctx context.Context, rd *round, queues []message.Queue) {
	undecided := func() int {
		queues = slices.DeleteFunc(queues, func(q message.Queue) bool {
			var end int64 // stays 0 if q has an offset. An empty queue needs none
			err := so.brokers.callInRound(ctx, rd, q.BrokerName, func(ctx context.Context, conn protocol.Conn) error {
				resp, err := so.brokers.committedOffset(ctx, conn, q)
				if err == nil && resp == nil {
					end, err = so.brokers.offsetBy(ctx, conn, q, startPoint{policy: protocol.ConsumeFromLast})
				}
				return err
			})
			return err != nil || end == 0
		})
		return len(queues)
	}
	for before, now := len(queues)+1, undecided(); now > 0 && now < before; before, now = now, undecided() {
		if node.Sleep(ctx, so.cfg.RebalanceRetry) != nil {
			return
		}
	}
}

// commitFirstStart resolves the start offsets of the queues that this member has not taken at the
// consumer group's first start.
func (so *startOffsets) commitFirstStart(ctx context.Context, rd *round, sub subscription) error {
	first := so.plans[sub.topic].first
	if len(first) == 0 || sub.queues != nil {
		return nil
	}
	for _, q := range so.table.assignment(sub.topic) {
		delete(first, q)
	}
	var errs []error
	for _, q := range slices.SortedFunc(maps.Keys(first), message.Queue.Compare) {
		if _, err := so.resolve(ctx, rd, q, sub); err != nil {
			rd.fail(q.BrokerName, err)
			errs = append(errs, err)
			continue
		}
		delete(first, q)
	}
	return joinErrors(errs...)
}

// deferStart stops applying From to the unresolved queues of a topic whose caller is about to
// return. From would skip messages sent after that return.
func (so *startOffsets) deferStart(rd *round, topic string) {
	plan := so.plans[topic]
	maps.DeleteFunc(plan.first, func(q message.Queue, _ bool) bool { return !rd.served[topic] || rd.failed[q.BrokerName] })
	plan.planned = true
	so.plans[topic] = plan
}

// queueStart is the start position of a newly taken queue.
type queueStart struct {
	offset int64
	epoch  int64 // of the broker's log in which offset counts; 0 = unknown
	// incarnation is that of the queue in which offset counts; "" = unknown.
	incarnation string
	// committed is the offset known to be committed, or -1. A broker's 0 may mean that there is
	// none, so it counts only for an internal topic.
	committed int64
}

// resolve returns where q starts. Java: RebalancePushImpl.computePullFromWhereWithException.
//
// A committed offset always wins. Without one, pointOf decides, and the result is committed at
// once, because a later search by another member could give another result. A 0 needs no commit,
// because a broker returns 0 for an uncommitted queue that still has message 0. With exactStart
// that response would override From, so queries set CommittedOnly and 0 is committed too. Differs:
// Java applies From to every queue without an offset, and FromTime even to a retry topic.
//
// The committed offset is queried again after the end or FromTime has been looked up. Another
// member may have started in between, and messages sent after its Start precede that end.
//
// A broadcasting member uses its own table, where 0 is an ordinary offset.
func (so *startOffsets) resolve(ctx context.Context, rd *round, q message.Queue, sub subscription) (at queueStart, err error) {
	if so.commits.local != nil {
		var own localOffset
		own, err = so.localStart(ctx, rd, q, sub)
		at = queueStart{offset: own.offset, epoch: own.epoch, incarnation: own.incarnation, committed: own.offset}
	} else {
		err = so.brokers.callInRound(ctx, rd, q.BrokerName, func(ctx context.Context, conn protocol.Conn) (err error) {
			at, err = so.sharedStart(ctx, conn, q, sub)
			return err
		})
	}
	if err != nil {
		return queueStart{}, fmt.Errorf("start offset of %v: %w", q, err)
	}
	return at, nil
}

// sharedStart is resolve for a consumer group whose offsets the broker stores.
func (so *startOffsets) sharedStart(ctx context.Context, conn protocol.Conn, q message.Queue, sub subscription) (queueStart, error) {
	from, at := so.pointOf(q, sub), queueStart{committed: -1}
	found, err := so.brokers.committedOffset(ctx, conn, q)
	if err == nil && found == nil {
		at.offset, err = so.brokers.offsetBy(ctx, conn, q, from)
		if err == nil && from.policy != protocol.ConsumeFromFirst {
			found, err = so.brokers.committedOffset(ctx, conn, q)
		}
	}
	if err != nil {
		return at, err
	}
	if found != nil {
		at.offset, at.epoch, at.incarnation = found.Offset, found.Epoch, strings.Clone(found.Incarnation)
	}
	if at.offset <= 0 {
		at.offset = 0
		if sub.internal { // every member starts there, so no commit is needed
			at.committed = 0
			return at, nil
		}
		if found != nil || !so.cfg.exactStart() {
			return at, nil
		}
	}
	if found == nil && !(so.cfg.ManualCommit && sub.queues != nil) { // only the user reassigns assigned queues
		if err := so.commitStart(ctx, conn, q, at.offset); err != nil {
			return at, fmt.Errorf("commit start offset: %w", err)
		}
	}
	at.committed = at.offset
	return at, nil
}

// commitStart commits a start offset. A consumer with assigned queues sends no heartbeat, so its
// group may not exist yet. A pull creates it.
func (so *startOffsets) commitStart(ctx context.Context, conn protocol.Conn, q message.Queue, offset int64) error {
	_, err := protocol.Call(ctx, conn, commitRequest(so.cfg.Group, q, offset, 0))
	if client.ErrorCode(err) != protocol.SubscriptionGroupNotExist || so.subs.member() {
		return err
	}
	if _, err := protocol.Call(ctx, conn, &protocol.PullMessageRequest{
		Group: so.cfg.Group, Topic: q.Topic, QueueID: q.QueueID, Offset: offset, MaxMessages: 1,
		HasExpression: true, Expression: "*", ExpressionType: protocol.ExpressionTag,
	}); err != nil {
		return err
	}
	_, err = protocol.Call(ctx, conn, commitRequest(so.cfg.Group, q, offset, 0))
	return err
}

// localStart is resolve for a broadcasting member. The round saves the result.
func (so *startOffsets) localStart(ctx context.Context, rd *round, q message.Queue, sub subscription) (start localOffset, err error) {
	if start, found := so.commits.local.get(q); found {
		return start, nil
	}
	err = so.brokers.callInRound(ctx, rd, q.BrokerName, func(ctx context.Context, conn protocol.Conn) (err error) {
		start.offset, err = so.brokers.offsetBy(ctx, conn, q, so.pointOf(q, sub))
		return err
	})
	if err != nil {
		return start, err
	}
	start.offset = max(start.offset, 0)
	so.commits.local.put(q, start)
	return start, nil
}
