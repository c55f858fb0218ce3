package progress

import (
	"context"
	"iter"
	"slices"

	"github.com/pocketmq/pocketmq/internal/broker/groups"
	"github.com/pocketmq/pocketmq/internal/broker/metadata"
	"github.com/pocketmq/pocketmq/internal/broker/subscribers"
	"github.com/pocketmq/pocketmq/internal/rocketmq/lite"
	"github.com/pocketmq/pocketmq/protocol"
)

// A consumer group that is bound to a parent has offsets in its lite topics. Views get their sum as
// the queue protocol.AllQueues of the parent, so their size does not grow with the number of names.

// IsBound reports whether a group may read the lite topics of a topic.
func (t *Tracker) IsBound(group, topic string) bool { return t.Meta.Groups.Lite(group).Parent == topic }

// RecordUnbinding precedes an update that gives a group a parent, which may be "". That update saves the record.
func (t *Tracker) RecordUnbinding(group, next string) {
	parent := t.Meta.Groups.Lite(group).Parent
	r := t.Records(group).Of(parent)
	isSubscribed := r.State != "" && r.State != protocol.SubscriptionDeleted
	if parent != next && isSubscribed {
		r.WasBound = true
		t.put(group, r)
	}
}

// committedOrBound returns the topics in which a group has a committed offset, and its parent. With
// a topic, it returns at most that one.
func (t *Tracker) committedOrBound(group, topic string) []string {
	if topic != AllTopics {
		if t.Meta.HasOffsets(group, topic) || t.IsBound(group, topic) {
			return []string{topic}
		}
		return nil
	}
	topics := t.Meta.Offsets.TopicsOf(group)
	if parent := t.Meta.Groups.Lite(group).Parent; parent != "" {
		return sortedSet(append(topics, parent))
	}
	return topics
}

// MayHaveReadLite reports whether a group may have finished messages in the lite topics of a topic.
func (t *Tracker) MayHaveReadLite(group, parent string) bool {
	return t.IsBound(group, parent) || t.Records(group).Of(parent).WasBound || t.Meta.Offsets.HasLite(group, parent)
}

// startInParent follows a pull. It gives a bound group its first offsets in the parent's own queues, as a pop does.
// Only those show that the group gets the messages without a lite topic, so they must outlast a failure.
func (t *Tracker) startInParent(ctx context.Context, group, topic string) {
	isFirst := t.Meta.KeepsUnconsumed() && t.IsBound(group, topic) && !t.Meta.HasOffsets(group, topic)
	if !isFirst || t.Members.Broadcasts(group) || !t.Replica.Role().Master {
		return
	}
	for id := range t.Meta.BacklogQueues(topic) {
		if _, hasStarted := t.Meta.Offsets.Query(group, topic, id); !hasStarted { // a concurrent pull may commit
			first := metadata.Offset{Group: group, Topic: topic, Queue: id, Offset: t.Storage.Store().MinOffset(topic, id)}
			_, _ = t.Meta.Commit(first) // a queue without an offset starts there too
		}
	}
	t.Replica.ReplicateCommit(ctx, true)
}

// HasOnlyLiteClients reports whether a group has clients, and none reads the own queues of its parent.
func (t *Tracker) HasOnlyLiteClients(group, parent string) bool {
	g, _ := t.Members.Snapshot(group)
	ordinary := slices.ContainsFunc(g.Members, func(m groups.Member) bool {
		_, known := t.Lite.Status(subscribers.Key{Group: group, ClientID: m.ClientID})
		return !known
	})
	assigned, _ := t.Assigned(group, parent)
	return t.Lite.HasClients(group) && !ordinary && len(assigned) == 0
}

// QueueIDs yields the queues that a group reads, of a topic that has n.
func (t *Tracker) QueueIDs(group, topic string, n int) iter.Seq[int] {
	return func(yield func(int) bool) {
		if n > 0 && t.Mode(group, topic).ReadsLite() {
			// The offsets are read again, because a caller may take long for the sum of the lite topics.
			if !yield(protocol.AllQueues) || !t.Meta.HasOffsets(group, topic) {
				return
			}
		}
		for id := 0; id < n && yield(id); id++ {
		}
	}
}

// Parts yields the stored queues of a result of Queue.
func (t *Tracker) Parts(group string, q protocol.ConsumeStats) iter.Seq[protocol.ConsumeStats] {
	if q.QueueID == protocol.AllQueues {
		return t.LiteQueues(group, q.Topic, false)
	}
	return func(yield func(protocol.ConsumeStats) bool) { yield(q) }
}

// LiteQueues yields a group's progress in all lite topics of a parent, or in those that count as
// lag: it has an offset in them or subscribes to them.
func (t *Tracker) LiteQueues(group, parent string, all bool) iter.Seq[protocol.ConsumeStats] {
	all = all || t.Meta.Groups.Lite(group).Wildcard
	return func(yield func(protocol.ConsumeStats) bool) {
		for queue := range t.Meta.LiteQueues(parent) {
			if (all || t.hasChosen(group, queue)) && !yield(t.Queue(Scope{Group: group}, queue, 0)) {
				return
			}
		}
	}
}

// hasChosen reports whether a group has an offset in a lite topic, or subscribes to it by name.
func (t *Tracker) hasChosen(group, queue string) bool {
	_, started := t.Meta.Offsets.Query(group, queue, 0)
	return started || t.Lite.Reads(group, queue)
}

// HasQueue reports whether the messages of a stored queue or lite topic count as a group's lag.
func (t *Tracker) HasQueue(s Scope, topic string, id int) bool {
	owner := lite.Topic(topic).Owner()
	if !slices.Contains(s.Counted(), owner) {
		return false
	}
	mode := t.Mode(s.Group, owner)
	if owner != topic {
		return mode.ReadsLite() && (t.Meta.Groups.Lite(s.Group).Wildcard || t.hasChosen(s.Group, topic))
	}
	config, _ := t.Meta.Topics.Get(topic)
	return mode != ModeLite && id < config.ReadQueues && t.Counts(s, topic, id)
}

func (t *Tracker) liteSum(group, parent string, all bool) protocol.ConsumeStats {
	sum := protocol.ConsumeStats{Topic: parent, QueueID: protocol.AllQueues}
	for q := range t.LiteQueues(group, parent, all) {
		sum.BrokerOffset += q.BrokerOffset
		sum.ConsumerOffset += q.BrokerOffset - q.Lag()
		sum.InFlight += q.InFlight
	}
	return sum
}
