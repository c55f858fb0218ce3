package metadata

import (
	"errors"
	"iter"
	"slices"
	"strings"
	"time"

	"github.com/pocketmq/pocketmq/internal/broker/topics"
	"github.com/pocketmq/pocketmq/internal/disk/statefile"
	"github.com/pocketmq/pocketmq/internal/text/risk"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/store"
)

// The values of Metadata.role, and the methods that change it:
//
//	                 Lead
//	    +-----------------------------+
//	    |                             v
//	unassigned <------ Follow ----- master
//	    |                            ^  |
//	    | Demote                Lead |  | Demote
//	    v                            |  |
//	  slave -------------------------+  |
//	    ^                               |
//	    +-------------------------------+
//
// Follow leaves a slave a slave. The other transitions are built from these:
//
//	Begin     Lead, then complete the interrupted deletions
//	Promote   Begin after an election, with the tables fitted to the log
//	Adopt     Follow, install a slave's tables, Lead
const (
	roleUnassigned int32 = iota // at the start, and after the master role; log records change the tables
	roleSlave                   // log records and the master's snapshots change the tables
	roleMaster                  // the tables are ahead of the log, so its records do not change them
)

func (m *Metadata) isSlave() bool  { return m.role.Load() == roleSlave }
func (m *Metadata) isMaster() bool { return m.role.Load() == roleMaster }

// Follow ends the master role, if any. The tables then number no change, and keep commits for the next master.
func (m *Metadata) Follow() {
	m.role.CompareAndSwap(roleMaster, roleUnassigned)
	m.Topics.Follow()
	m.Groups.Follow()
	m.Offsets.Follow()
}

// Demote prepares the metadata for following a master.
func (m *Metadata) Demote() {
	m.role.Store(roleSlave)
	m.topicsAt.Store(0)         // positions may differ in the new master's log
	m.forgetReleasedDeletions() // that log decides
	m.Follow()
}

// Lead makes the tables a master's in an epoch. From now on they number their changes for the log.
func (m *Metadata) Lead(epoch int64) {
	m.role.Store(roleMaster)
	m.Topics.Lead(epoch)
	m.Groups.Lead(epoch)
	m.Offsets.Lead(epoch)
}

// Promote fits the metadata to the log of an elected master: no deletion is unfinished, no offset is
// beyond its queue, every non-empty queue has a topic, and every table is newer than those of
// former masters. It must precede the first write, or an offset beyond the end would skip new
// messages. It may be repeated after an error.
func (m *Metadata) Promote(epoch int64, lost TableSet) error {
	st, now := m.storage.Store(), time.Now()
	// Without a copy from the last master, the table may have changes that the log has lost. Earlier
	// releases log a topic after its messages. Every queue with messages then becomes readable. That can
	// include removed queues, which get no new messages.
	mayLag := lost&TopicTable != 0 || m.topicsAt.Load() == 0 || m.Topics.Revision()>>statefile.EpochShift == 0
	m.ClampOffsets()
	m.Begin(epoch, m.Interrupted(lost))
	n, delaysErr := m.Delays.Clamp(now, func(level int) int64 { return st.MaxOffset(message.ScheduleTopic, level) })
	if n > 0 {
		m.env.Log.Warn("delay offsets beyond the end of their queues were lowered", "offsets", n)
	}
	var topicsErr error
	if mayLag {
		topicsErr = m.InferTopicsAfter(m.topicsAt.Load())
	}
	return errors.Join(delaysErr, topicsErr, m.SaveLowered(),
		m.Delays.SetStateVersion(now, epoch), m.Topics.SetStateVersion(now, epoch), m.Groups.SetStateVersion(now, epoch))
}

// RestoreTopics adds the missing ones of the given topics and queue IDs. A new master
// may have a topic's messages without its config.
func (m *Metadata) RestoreTopics(queues iter.Seq2[string, int]) error {
	restored, err := m.Topics.EnsureQueues(time.Now(), queues, m.inferTopic)
	for _, topic := range restored {
		m.env.Log.Warn("topic missing from the metadata was restored from its messages",
			"topic", topic.Name, "read", topic.ReadQueues, "write", topic.WriteQueues, risk.Unprotected())
	}
	return err
}

// InferTopicsAfter gives a topic to each queue with messages after a position. A topic
// table of that position removed any other queue on purpose.
func (m *Metadata) InferTopicsAfter(position int64) error {
	st := m.storage.Store()
	return m.RestoreTopics(func(yield func(string, int) bool) {
		for q, bounds := range st.Queues() {
			last, err := st.Units(q.Topic, q.ID, bounds.Max-1, 1)
			written := err != nil || len(last) > 0 && last[0].Position > position // if unreadable, keep it visible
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
