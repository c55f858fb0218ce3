package metadata

import (
	"encoding/json"
	"slices"

	"github.com/pocketmq/pocketmq/internal/broker/groups"
	"github.com/pocketmq/pocketmq/internal/broker/offsets"
	"github.com/pocketmq/pocketmq/protocol"
)

// change is the body of a log record: the current values of the entries that a master has changed.
// Its JSON encoding is part of the storage format.
type change struct {
	TopicRevision int64                  `json:"topicRevision,omitempty"`
	Topics        []protocol.TopicConfig `json:"topics,omitempty"`
	DeletedTopics []string               `json:"deletedTopics,omitempty"`

	GroupRevision int64                     `json:"groupRevision,omitempty"`
	Groups        []protocol.GroupConfig    `json:"groups,omitempty"`
	DeletedGroups []string                  `json:"deletedGroups,omitempty"`
	Subscriptions map[string]groups.Records `json:"subscriptions,omitempty"` // some records of groups that are otherwise unchanged

	Offsets []offsets.Move `json:"offsets,omitempty"`

	Begun    Deletion `json:"begun,omitzero"`
	Finished Deletion `json:"finished,omitzero"`
}

// entriesPerRecord keeps a record within a replication frame when a reset or deletion moves the
// offsets of all lite topics. An entry has less than 1 KiB.
const entriesPerRecord = 1 << 15

// maxSavedRecords is the number of subscriptions above which a group's new ones are only logged,
// until the next periodic save. A save writes all records of a group, and the log only the changed ones.
const maxSavedRecords = 256

// replicated reports whether the log has ever had a slave. If not, a change that is saved at once needs no record.
func (m *Metadata) replicated() bool { return m.storage.Store().LastEpoch() > 0 }

// touchTopic follows a request for a topic, also one that changed nothing.
func (m *Metadata) touchTopic(name string) {
	m.hooks.TopicChanged(name)
	m.Topics.Touch(name)
}

// HasUnlogged reports whether LogChanges has anything to write.
func (m *Metadata) HasUnlogged() bool {
	return m.Topics.HasUnlogged() || m.Groups.HasUnlogged() || m.Offsets.HasUnlogged()
}

// LogChanges appends a master's unlogged changes to its log, and reports whether there were any.
// It does not wait for slaves. After an error they stay unlogged. Without failover no slave is
// elected, so a change succeeds without its record.
func (m *Metadata) LogChanges() (logged bool, err error) {
	logged, err = m.log(Deletion{}, Deletion{})
	if !m.cfg.Failover {
		err = nil
	}
	return logged, err
}

// log is LogChanges with the start or the end of a deletion. Calls are serialized, so that later
// records hold later values.
func (m *Metadata) log(begun, finished Deletion) (logged bool, _ error) {
	m.logging.Lock()
	defer m.logging.Unlock()
	records := []*change(nil)
	entries := 0
	needed := m.replicated() || begun != finished
	withRoom := func(n int) *change {
		entries += n
		if len(records) == 0 || entries > entriesPerRecord {
			records, entries = append(records, &change{Subscriptions: make(map[string]groups.Records)}), n
		}
		return records[len(records)-1]
	}
	topics := m.Topics.Unlogged()
	settings := m.Groups.Unlogged()
	moves := m.Offsets.Unlogged()
	guessed := m.hooks.AwaitsTables(SettingTables) != nil // whole entries would replace the slaves' intact ones, which take a snapshot afterwards
	for _, t := range topics {
		c := withRoom(1)
		c.TopicRevision = t.Revision
		if t.Deleted {
			c.DeletedTopics = append(c.DeletedTopics, t.Name)
		} else if !guessed {
			c.Topics = append(c.Topics, t.Value)
		}
	}
	for _, g := range settings {
		c := withRoom(1 + len(g.Value.Records) + len(g.Value.Subscribed.Topics))
		c.GroupRevision = g.Revision
		switch {
		case g.Deleted:
			c.DeletedGroups = append(c.DeletedGroups, g.Name)
		case g.Parts == nil && !guessed:
			c.Groups = append(c.Groups, g.Value)
		case g.Parts != nil:
			needed = needed || len(g.Value.Records) > maxSavedRecords
			slices.Sort(g.Parts)
			for _, topic := range slices.Compact(g.Parts) {
				c.Subscriptions[g.Name] = append(c.Subscriptions[g.Name], groups.Records(g.Value.Records).Of(topic))
			}
		}
	}
	for _, move := range moves {
		c := withRoom(1)
		c.Offsets = append(c.Offsets, move)
	}
	if begun != finished {
		c := withRoom(0)
		c.Begun, c.Finished = begun, finished
	}
	if !needed || !m.replicated() && m.storage.Written() == 0 { // an empty log can still be restored from a slave
		records = nil
		if len(settings) > 0 {
			m.onlyInMemory.Store(true)
		}
	}
	for _, c := range records {
		body, _ := json.Marshal(c) // strings and numbers
		if err := m.hooks.Append(body); err != nil {
			return false, err
		}
	}
	m.Topics.Logged(topics)
	m.Groups.Logged(settings)
	m.Offsets.Logged(moves)
	return len(records) > 0, nil
}
