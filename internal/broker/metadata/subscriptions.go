package metadata

import (
	"slices"
	"time"

	"github.com/pocketmq/pocketmq/internal/broker/groups"
	"github.com/pocketmq/pocketmq/internal/rocketmq/lite"
	"github.com/pocketmq/pocketmq/protocol"
)

// Records returns the subscription records of a consumer group. It takes no lock.
func (m *Metadata) Records(group string) groups.Records {
	c, _ := m.Groups.Get(group)
	return c.Records
}

// HasGivenUp reports whether a group was deleted, or its subscription that covers a topic or lite topic.
// Its offsets and its state of POP may remain, but keep no message.
func (m *Metadata) HasGivenUp(group, topic string) bool {
	topic = lite.Topic(topic).Owner()
	if !groups.Recordable(group, topic) { // there is no subscription to delete
		return false
	}
	_, exists := m.Groups.Get(group)
	return !exists || m.Records(group).Of(topic).State == protocol.SubscriptionDeleted
}

// SaveRecords makes a group's records durable after LogChanges. For a large group the log may suffice.
func (m *Metadata) SaveRecords(group string) error {
	if !m.onlyInMemory.Swap(false) && !m.Groups.HasUnlogged() && len(m.Records(group)) > maxSavedRecords {
		return m.storage.Store().Sync(m.env.Tasks.Context())
	}
	err := m.Groups.Persist()
	if err != nil {
		m.onlyInMemory.Store(true)
	}
	return err
}

// beginSubscription records the subscription of a commit that a slave has accepted.
func (m *Metadata) beginSubscription(group, topic string) error {
	if groups.Keeps(m.Records(group).Of(topic)) || !groups.Recordable(group, topic) {
		return nil
	}
	if _, err := m.UseGroup(group); err != nil {
		return err
	}
	record := groups.NextRecord(m.Records(group).Of(topic), protocol.SubscriptionActive, time.Now())
	m.Groups.MergeRecords(time.Now(), group, record)
	return m.Groups.Persist()
}

// declareSubscriptions applies the matching ones of Config.Subscriptions. It creates their groups.
func (m *Metadata) declareSubscriptions(match func(topic, group string) bool) error {
	matching := make(map[string][]string)
	for group, topics := range m.cfg.Subscriptions {
		topics = slices.DeleteFunc(slices.Clone(topics), func(topic string) bool { return !match(topic, group) })
		if len(topics) > 0 || match("", group) {
			matching[group] = topics
		}
	}
	return m.Groups.Declare(time.Now(), matching)
}
