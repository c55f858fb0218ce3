package metadata

import (
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/pocketmq/pocketmq/internal/disk/statefile"
	"github.com/pocketmq/pocketmq/internal/rocketmq/lite"
)

// Adapters for the releases up to a05e5774. Their masters log changes only with failover, and
// without revisions. Their slaves derive a topic's deletion from the record that drops its queues.

// mayBeReleased reports whether no master of a position's epoch has given the topics a revision.
func (m *Metadata) mayBeReleased(position int64) bool {
	var epoch int64
	for _, e := range m.storage.Store().Epochs() {
		if e.First <= position {
			epoch = e.Number
		}
	}
	return epoch > m.Topics.Revision()>>statefile.EpochShift
}

// applyReleased applies the topics and groups of a record that has no revision. No replay can tell
// whether the files have it, so they are saved at once, and the caller passes only records that
// an earlier run has not saved.
func (m *Metadata) applyReleased(c *change, position int64) {
	if c.TopicRevision+c.GroupRevision > 0 || len(c.Topics)+len(c.DeletedTopics)+len(c.Groups)+len(c.DeletedGroups) == 0 || !m.mayBeReleased(position) {
		return
	}
	if position > m.topicsAt.Load() { // else the snapshot has this change, and maybe a later one that is in no record
		c.TopicRevision = m.Topics.Revision() + 1
	}
	c.GroupRevision = m.Groups.Revision() + 1
	changed, err := m.apply(c)
	m.notify(changed)
	if err == nil {
		err = m.saveTables()
	}
	if err != nil {
		m.env.Log.Error("a metadata change is not saved yet", "position", position, "err", err)
	}
}

// dropReleased is applyReleased for the deletion of a topic. Without failover its config goes with
// the next snapshot, and is stale until then.
func (m *Metadata) dropReleased(topic string, position int64) {
	if !m.mayBeReleased(position) || lite.IsQueue(topic) && len(m.Offsets.OfQueue(topic, 0)) == 0 {
		return
	}
	m.Offsets.DeleteTopic(topic)
	m.Machine.saveSoon()
	if m.cfg.Failover {
		m.applyReleased(&change{DeletedTopics: []string{topic}}, position)
	} else if err := m.Topics.SetIncarnation(topic, ""); err != nil {
		m.env.Log.Error("a new topic of this name is not served until the next metadata sync", "topic", topic, "err", err)
	}
}

// releasedDeletionsName is the file in which those masters list their unfinished deletions.
const releasedDeletionsName = "deletions.json"

func (m *Metadata) releasedDeletions() (begun []Deletion) {
	data, err := statefile.Read(filepath.Join(m.cfg.Dir, releasedDeletionsName))
	if err == nil {
		err = json.Unmarshal(data, &begun)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		m.env.Log.Error("the list of interrupted deletions is unusable: repeat any deletion that has failed", "err", err)
	}
	return begun
}

func (m *Metadata) forgetReleasedDeletions() {
	path := filepath.Join(m.cfg.Dir, releasedDeletionsName)
	if _, err := os.Stat(path); err == nil {
		_, _ = m.cfg.FS.Unlink(path+".bak"), m.cfg.FS.Unlink(path) // a second attempt spares what has a config
	}
}
