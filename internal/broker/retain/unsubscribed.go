package retain

import (
	"github.com/pocketmq/pocketmq/internal/broker/groups"
	"github.com/pocketmq/pocketmq/internal/broker/progress"
	"github.com/pocketmq/pocketmq/internal/broker/topics"
	"github.com/pocketmq/pocketmq/internal/rocketmq/lite"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/store"
)

// readership holds how consumer groups read each topic. It is filled only while messages may be durable.
type readership map[string]struct {
	subscribed, broadcast bool
	ownQueues             bool // a subscription reads them, and not only the lite topics
}

func (p *Policy) noteReadership(all readership, s progress.Scope) {
	if !p.Meta.Mark.Any() {
		return
	}
	for _, record := range p.Subscriptions(s) {
		if !groups.Keeps(record) {
			continue
		}
		r := all[record.Topic]
		r.subscribed = true
		r.ownQueues = r.ownQueues || p.Mode(s.Group, record.Topic) != progress.ModeLite
		all[record.Topic] = r
	}
	for _, topic := range s.Topics {
		r := all[topic]
		r.broadcast = r.broadcast || s.Broadcasting
		all[topic] = r
	}
}

// awaitsSubscription reports whether a topic keeps its durable messages for its first subscription.
// One with a maximum age keeps them for any later reader.
func (p *Policy) awaitsSubscription(all readership, topic string) bool {
	topic = lite.Topic(topic).Owner()
	if p.Meta.Mark.Any() && p.Meta.MaxAge(topic) > 0 && !message.HoldsCopies(topic) {
		return true
	}
	return !all[topic].subscribed && p.keepsUnread(all, topic)
}

// keepsUnread reports whether a topic keeps the durable messages that no subscription reads. A
// compacted topic keeps its latest values instead. A broadcasting group never subscribes, so its
// topic follows its own retention if it has one.
func (p *Policy) keepsUnread(all readership, topic string) bool {
	if !p.Meta.Mark.Any() {
		return false
	}
	if message.HoldsCopies(topic) || message.IsSystemTopic(topic, p.Env.Cluster, p.Env.Name) {
		return topic == message.DiscardedTransactionTopic
	}
	config, _ := p.Meta.Topics.Get(topic)
	return !topics.IsCompacted(config.Attributes) && !(all[topic].broadcast && topics.Retention(config.Attributes) > 0)
}

// mayHaveUnnamed reports whether a topic's subscriptions may skip durable messages that have no lite
// topic. With Durable, the broker refuses such a message or subscription.
func (p *Policy) mayHaveUnnamed(all readership, topic string) bool {
	r := all[topic]
	return p.Meta.Mark.Partial() && r.subscribed && !r.ownQueues && !r.broadcast && p.keepsUnread(all, topic)
}

// isBeyondReadQueues reports whether a queue keeps durable messages that its topic's subscriptions cannot read.
func (p *Policy) isBeyondReadQueues(all readership, q store.QueueID) bool {
	return all[q.Topic].ownQueues && p.HasTopic(q.Topic) && q.ID >= p.Meta.BacklogQueues(q.Topic) && p.keepsUnread(all, q.Topic)
}

// lastCommit returns the highest offset that any group has committed in a queue.
func (p *Policy) lastCommit(q store.QueueID) (last int64) {
	for _, group := range p.Groups() {
		offset, _ := p.Meta.Offsets.Query(group, q.Topic, q.ID)
		last = max(last, offset)
	}
	return last
}
