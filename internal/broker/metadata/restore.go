package metadata

import (
	"errors"
	"os"
	"path/filepath"
	"time"

	"github.com/pocketmq/pocketmq/internal/statefile"
	"github.com/pocketmq/pocketmq/protocol"
)

// TableSet is a set of the tables that only a replica can restore. Its values are part of
// the storage format.
type TableSet uint8

// The members of a TableSet.
const (
	TopicTable TableSet = 1 << iota
	GroupTable
	OffsetTable

	AllTables = TopicTable | GroupTable | OffsetTable
)

func (cfg *Config) file(t TableSet) string {
	name := map[TableSet]string{TopicTable: "topics.json", GroupTable: "subscriptionGroup.json", OffsetTable: "consumerOffset.json"}[t]
	return filepath.Join(cfg.Dir, name)
}

// Inspect returns the tables whose files are intact, and those that come from a backup.
// Call it before OpenTables, which reports any other problem.
func (cfg *Config) Inspect() (intact, damaged TableSet) {
	for t := TopicTable; t <= OffsetTable; t <<= 1 {
		f := statefile.NewJournaled(cfg.file(t), cfg.NoSync, nil)
		switch _, _, found, _ := f.Load(); {
		case f.Damaged() != nil:
			damaged |= t
		case found:
			intact |= t
		}
	}
	return intact, damaged
}

// Saved returns the tables that have a file.
func (m *Metadata) Saved() (saved TableSet) {
	for t := TopicTable; t <= OffsetTable; t <<= 1 {
		if _, err := os.Stat(m.cfg.file(t)); err == nil {
			saved |= t
		}
	}
	return saved
}

// Restore merges a slave's copies of tables that this master has lost. Entries that only
// the master has stay. epoch is that of the slave's log before the copy was taken.
func (m *Metadata) Restore(lost TableSet, s Snapshot, epoch int64) error {
	var errs [3]error
	if lost&TopicTable != 0 {
		configs := s.topics.Topics
		for i, c := range configs {
			if own, ok := m.Topics.Get(c.Name); ok { // it may hold messages in more queues by now
				configs[i].ReadQueues = max(c.ReadQueues, own.ReadQueues)
			}
		}
		errs[0] = errors.Join(m.editTopics(configs, nil), m.CreateConfiguredTopics())
	}
	if lost&GroupTable != 0 {
		errs[1] = m.editGroups(s.groups.Groups, nil)
	}
	if lost&OffsetTable != 0 {
		var own []protocol.OwnOffset
		for _, o := range s.offsets.Offsets {
			if !m.Offsets.ResetWaits(o.Group, o.Topic, o.QueueID) {
				own = append(own, protocol.OwnOffset{GroupOffset: o, Moved: s.offsets.Moved})
			}
		}
		errs[2] = m.MergeOffsets(own, epoch)
	}
	return errors.Join(errs[:]...)
}

// RestoreDelays takes over a slave's delay progress, together with its whole log.
func (m *Metadata) RestoreDelays(s Snapshot, syncTimeout time.Duration) error {
	return m.importDelays(s.delays, syncTimeout)
}
