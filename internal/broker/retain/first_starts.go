package retain

import (
	"github.com/pocketmq/pocketmq/internal/broker/groups"
	"github.com/pocketmq/pocketmq/internal/broker/metadata"
	"github.com/pocketmq/pocketmq/internal/rocketmq/lite"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/store"
)

// A group adds to the directory when it first starts. The rules tell the store, so that sends leave that room.

// NameBytes is about what a light queue or lite topic takes in the checkpoints and offsets.
const NameBytes = 400

// About what a first offset takes, with the state of its pops.
const (
	firstOffsetBytes    = 200 // in an ordinary queue, without the names
	namesPerOffset      = 3   // copies of the group's and the topic's name there
	namesPerLightOffset = 8   // copies of the group's name in a light queue; the store counts the rest
)

// countFirstOffset adds a reader that may store its first offset in a queue at any time.
func (p *Policy) countFirstOffset(rules map[store.QueueID]store.Rule, r reader) {
	hasAllUnread := r.lag > 0 && r.next == 0
	parent, _, isLite := lite.Topic(r.queue.Topic).Split()
	if r.expired || isLite && !hasAllUnread {
		return
	}
	awaitsBinding := isLite && r.group != "" && !p.IsBound(r.group, parent)
	if awaitsBinding {
		return
	}
	if _, hasOffset := p.Meta.Offsets.Query(r.group, r.queue.Topic, r.queue.ID); hasOffset {
		return
	}
	rule := rules[r.queue]
	awaitsSubscription := r.group == "" && !isLite
	if awaitsSubscription && r.queue.ID == 0 {
		rule.PendingBytes += metadata.SubscriptionBytes(r.queue.Topic)
	}
	switch {
	case !hasAllUnread && r.queue.ID == 0:
		rule.PendingBytes += metadata.OffsetBytes(1) + metadata.FirstReadBytes(r.group, r.queue.Topic)
	case !hasAllUnread:
		rule.PendingBytes += metadata.OffsetBytes(1)
	case message.IsLightQueue(r.queue.Topic):
		rule.NewReaders++
		rule.PendingBytes += int64(namesPerLightOffset * len(r.group))
	default:
		rule.PendingBytes += int64(firstOffsetBytes + namesPerOffset*(len(r.group)+len(r.queue.Topic)))
	}
	rules[r.queue] = rule
}

// countSubscribers adds the missing topics for retries and dead letters, and the subscriptions that would cover a new lite topic.
func (p *Policy) countSubscribers(rules map[store.QueueID]store.Rule) {
	for s := range p.Scopes() {
		for _, own := range [...]string{message.RetryTopic(s.Group), message.DLQTopic(s.Group)} {
			if _, exists := p.Meta.Topics.Stored(own); !exists && !message.IsSystemGroup(s.Group) {
				rule := rules[store.QueueID{Topic: own}]
				rule.PendingBytes += metadata.TopicBytes(own)
				rules[store.QueueID{Topic: own}] = rule
			}
		}
		for _, r := range p.Subscriptions(s) {
			if groups.Keeps(r) && !message.IsLightQueue(r.Topic) && p.Mode(s.Group, r.Topic).CoversLite() {
				p.countLiteSubscriber(rules, s.Group, r.Topic)
			}
		}
	}
}

func (p *Policy) countLiteSubscriber(rules map[store.QueueID]store.Rule, group, parent string) {
	rule := rules[store.QueueID{Topic: parent}]
	if p.IsBound(group, parent) {
		rule.NewReaders++
	} else {
		rule.UnadmittedReaders++
	}
	rules[store.QueueID{Topic: parent}] = rule
}
