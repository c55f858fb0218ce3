package metadata

import (
	"context"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/pocketmq/pocketmq/internal/broker/snapshot"
	"github.com/pocketmq/pocketmq/internal/broker/statemark"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/internal/text/risk"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/store"
)

// TableSet is a set of the tables that only a replica can restore. Its values are part of
// the storage format.
type TableSet uint8

// The members of a TableSet.
const (
	TopicTable TableSet = 1 << iota
	GroupTable
	OffsetTable

	SettingTables = TopicTable | GroupTable
	AllTables     = SettingTables | OffsetTable
)

// NeededBy returns the tables without which a command is refused.
func NeededBy(traits node.Traits) (needed TableSet) {
	if traits&node.NeedsSettings != 0 {
		needed = SettingTables
	}
	if traits&node.NeedsOffsets != 0 {
		needed |= OffsetTable
	}
	return needed
}

func (cfg *Config) file(t TableSet) string {
	name := map[TableSet]string{TopicTable: "topics.json", GroupTable: "subscriptionGroup.json", OffsetTable: "consumerOffset.json"}[t]
	return filepath.Join(cfg.Dir, name)
}

// Files returns the tables that have a file, those that were loaded from its backup, and the revisions.
func (m *Metadata) Files() (saved, damaged TableSet, _ Revisions) {
	for t, damage := range map[TableSet]error{TopicTable: m.Topics.Damaged(), GroupTable: m.Groups.Damaged(), OffsetTable: m.Offsets.Damaged()} {
		if _, err := os.Stat(m.cfg.file(t)); err == nil {
			saved |= t
		}
		if damage != nil {
			damaged |= t
		}
	}
	return saved, damaged, m.revisions()
}

// Adopt replaces all tables with those of the slave whose log this master has waited for.
func (m *Metadata) Adopt(ctx context.Context, s snapshot.Snapshot) error {
	m.Follow()
	err := m.Install(ctx, s)
	m.Lead(m.storage.Store().LastEpoch())
	return errors.Join(err, m.CreateConfiguredTopics(), m.Offsets.Persist())
}

// Restore merges a slave's copy of one table that this master has lost. Entries that only
// the master has stay, and so do the changes in its log that the slave lacks. slave describes it before the copy was taken.
// loaded is what Files returned after the loss.
func (m *Metadata) Restore(lost TableSet, loaded Revisions, s snapshot.Snapshot, slave *protocol.ReadReplicaResponse) error {
	if lost&TableSet(slave.LostTables) != 0 {
		s.Position = 0 // their age is unknown
	}
	m.mergeMark(s.DurableUntil)
	st := m.storage.Store()
	stale := s.Position < st.Positions().Min-1
	if stale {
		m.env.Log.Warn("the slave's copy is older than the log, so later changes may be lost: "+
			"check the retention of topics, the consumer groups, their subscriptions and offsets", risk.Unprotected())
	}
	switch newerTopics, newerGroups := m.changedSince(s); {
	case lost == TopicTable && !(stale && s.Topics.Revision < loaded.Topics):
		configs := slices.DeleteFunc(s.Topics.Values, func(c protocol.TopicConfig) bool { return slices.Contains(newerTopics, c.Name) })
		for i, c := range configs {
			if own, ok := m.Topics.Get(c.Name); ok { // it may hold messages in more queues by now
				configs[i].ReadQueues = max(c.ReadQueues, own.ReadQueues)
			}
		}
		changed, err := m.Topics.Edit(time.Now(), configs)
		m.notify(applied{topics: changed.Put})
		return errors.Join(err, m.CreateConfiguredTopics())
	case lost == GroupTable && !(stale && s.Groups.Revision < loaded.Groups):
		configs := slices.DeleteFunc(s.Groups.Values, func(c protocol.GroupConfig) bool { return slices.Contains(newerGroups, c.Name) })
		for i, c := range configs {
			configs[i].Records = m.Records(c.Name).Merge(c.Records...)
		}
		changed, err := m.Groups.Edit(time.Now(), configs)
		m.notify(applied{groups: changed.Put})
		return err
	case lost == OffsetTable:
		waits := make(map[protocol.GroupOffset]bool) // a merge would end these resets
		for _, r := range s.Offsets.Resets {
			r.Offset = 0
			waits[r] = true
		}
		var own []protocol.OwnOffset
		for _, o := range s.Offsets.Offsets {
			if stale { // the queue may be a new one
				end, _ := st.OffsetAt(o.Topic, o.QueueID, s.Position+1) // 0 after an error
				o.Offset = min(o.Offset, end)
			}
			if !waits[protocol.GroupOffset{Group: o.Group, Topic: o.Topic, QueueID: o.QueueID}] || !m.Offsets.ResetWaits(o.Group, o.Topic, o.QueueID) {
				own = append(own, protocol.OwnOffset{GroupOffset: o, Moved: s.Offsets.Moved})
			}
		}
		return m.MergeOffsets(own, slave.LastEpoch)
	}
	return nil
}

// changedSince returns the names of the topics and groups that the log has changed after a snapshot.
func (m *Metadata) changedSince(s snapshot.Snapshot) (topics, groups []string) {
	_ = m.storage.Store().ReplayState(m.env.Tasks.Context(), s.Position, func(at store.StateChange) { // beyond a corrupt record the slave wins
		var c change
		if at.Record != nil && statemark.KindOf(at.Record) == statemark.Metadata && json.Unmarshal(at.Record.Body(), &c) == nil {
			topics, groups = append(topics, c.DeletedTopics...), append(groups, c.DeletedGroups...)
			for _, topic := range c.Topics {
				topics = append(topics, topic.Name)
			}
			for _, group := range c.Groups {
				groups = append(groups, group.Name)
			}
		}
	})
	return topics, groups
}
