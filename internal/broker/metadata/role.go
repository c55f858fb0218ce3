package metadata

import (
	"errors"
	"iter"
	"slices"
	"strings"
	"time"

	"github.com/pocketmq/pocketmq/internal/broker/topics"
	"github.com/pocketmq/pocketmq/internal/lite"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/store"
)

// Demote prepares the metadata for following a master.
func (m *Metadata) Demote() {
	m.slave.Store(true)
	m.topicsAt.Store(0) // positions may differ in the new master's log
	m.changing.Lock()
	clear(m.configAt)
	m.changing.Unlock()
	m.unlogged.take()
	m.endDeletions(func(Deletion) error { return nil }) // the new master's log decides
	m.Offsets.Follow()
}

// ApplyTopicDrop applies at a slave a deletion that arrived in the log: the offsets of the
// old queues must not apply to new ones. With failover the config and the delayed messages go
// too, because the master may crash before it logs the Change. Otherwise they go with the next sync.
func (m *Metadata) ApplyTopicDrop(topic string, position int64) {
	if lite.IsQueue(topic) { // it has only offsets, and with failover an earlier record has deleted those
		if len(m.Offsets.OfQueue(topic, 0)) > 0 {
			m.Offsets.DeleteTopic(topic)
			if m.unsavedDrops.Store(true); m.cfg.Failover {
				m.SaveLiteDrops()
			}
		}
		return
	}
	m.DropTopic(topic)                // imported offsets predate the deletion
	m.offsetsChanged(node.Everything) // saves them before its position is saved as confirmed
	if !m.cfg.Failover {
		m.forgetIncarnation(topic)
		return
	}
	if err := errors.Join(m.Apply(&Change{DeletedTopics: []string{topic}}, position), m.dropDelayed(topic, position)); err != nil {
		m.env.Log.Error("topic deletion not applied until the next metadata sync", "topic", topic, "err", err)
	}
}

// SaveLiteDrops saves what ApplyTopicDrop has changed for lite topics. A slave calls it once per
// batch, because a sync for each of a parent's lite topics would stall replication.
func (m *Metadata) SaveLiteDrops() {
	if m.unsavedDrops.Swap(false) {
		m.offsetsChanged(node.Everything)
	}
}

// Promote fits the metadata to the log of a new master: no offset is beyond its
// queue, every non-empty queue has a topic, and every table is newer than those of
// former masters. It must precede the first write, or an offset beyond the end
// would skip new messages. It may be repeated after an error.
func (m *Metadata) Promote(epoch int64) error {
	st, now := m.storage.Store(), time.Now()
	m.slave.Store(false)
	m.unlogged.take() // of deletions replayed at the start
	m.ClampOffsets()
	m.Offsets.Lead(epoch)
	n, delaysErr := m.Delays.Clamp(now, func(level int) int64 { return st.MaxOffset(message.ScheduleTopic, level) })
	if n > 0 {
		m.env.Log.Warn("delay offsets beyond the end of their queues were lowered", "offsets", n)
	}
	topicsErr := m.InferTopicsAfter(m.topicsAt.Load())
	return errors.Join(delaysErr, topicsErr, m.Offsets.Persist(),
		m.Delays.SetStateVersion(now, epoch), m.Topics.SetStateVersion(now, epoch), m.Groups.SetStateVersion(now, epoch))
}

// RestoreTopics adds the missing ones of the given topics and queue IDs. A new master
// may have a topic's messages without its config.
func (m *Metadata) RestoreTopics(queues iter.Seq2[string, int]) error {
	restored, err := m.Topics.EnsureQueues(time.Now(), queues, m.inferTopic)
	for _, topic := range restored {
		m.env.Log.Warn("topic missing from the metadata was restored from its messages",
			"topic", topic.Name, "read", topic.ReadQueues, "write", topic.WriteQueues)
	}
	return err
}

// InferTopicsAfter gives a topic to each queue with messages after a position. A topic
// table of that position, or a later change of the topic, removed any other queue on purpose.
func (m *Metadata) InferTopicsAfter(position int64) error {
	m.changing.Lock()
	defer m.changing.Unlock()
	st := m.storage.Store()
	return m.RestoreTopics(func(yield func(string, int) bool) {
		for q, bounds := range st.Queues() {
			last, err := st.Units(q.Topic, q.ID, bounds.Max-1, 1)
			written := err != nil || len(last) > 0 && last[0].Position > max(position, m.configAt[q.Topic]) // if unreadable, keep it visible
			if written && !yield(q.Topic, q.ID) {
				return
			}
		}
	})
}

// inferTopic returns a config for a topic known only to have at least n queues.
func (m *Metadata) inferTopic(topic string, n int) protocol.TopicConfig {
	switch {
	case topic == message.ScheduleTopic:
		n = max(n, m.cfg.DelayLevels)
	case message.IsRetryTopic(topic):
		if c, ok := m.Groups.Get(strings.TrimPrefix(topic, message.RetryPrefix)); ok {
			n = max(n, c.RetryQueues)
		}
	}
	config := PlainTopic(topic, n)
	if slices.ContainsFunc(m.storage.Store().CompactedQueues(), func(q store.QueueID) bool { return q.Topic == topic }) {
		config.Attributes = topics.Compacted
	}
	return config
}
