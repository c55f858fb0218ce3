package metadata

import (
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/pocketmq/pocketmq/internal/broker/offsets"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/store"
)

// Change holds the current values of the entries that a master has changed on request. With
// failover it goes into the log, so it reaches every replica that has the later messages.
// Applying all changes in log order to any copy of the tables gives the master's values.
// Its JSON encoding is part of the storage format.
type Change struct {
	Topics        []protocol.TopicConfig `json:"topics,omitempty"`
	DeletedTopics []string               `json:"deletedTopics,omitempty"`
	Groups        []protocol.GroupConfig `json:"groups,omitempty"`
	DeletedGroups []string               `json:"deletedGroups,omitempty"`
	Offsets       []offsets.Move         `json:"offsets,omitempty"`
}

// movesPerChange keeps a record within a replication frame when a reset or deletion moves the
// offsets of all lite topics. A move has less than 1 KiB.
const movesPerChange = 1 << 15

// unlogged names the topics and groups that the next Change must contain.
type unlogged struct {
	mu             sync.Mutex // guards the rest; a leaf
	topics, groups []string
}

func (u *unlogged) add(topics, groups []string) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.topics, u.groups = append(u.topics, topics...), append(u.groups, groups...)
}

func (u *unlogged) take() (topics, groups []string) {
	u.mu.Lock()
	defer u.mu.Unlock()
	topics, groups, u.topics, u.groups = u.topics, u.groups, nil, nil
	slices.Sort(topics)
	slices.Sort(groups)
	return slices.Compact(topics), slices.Compact(groups)
}

func (m *Metadata) logsChanges() bool { return m.cfg.Failover && !m.slave.Load() }

// logTopic and logGroup are also called for a request that changed nothing: it may repeat
// one that a former master applied and did not log.
func (m *Metadata) logTopic(name string) {
	m.hooks.TopicChanged(name)
	if m.logsChanges() {
		m.unlogged.add([]string{name}, nil)
	}
}

func (m *Metadata) logGroup(name string) {
	if m.logsChanges() {
		m.unlogged.add(nil, []string{name})
	}
}

// LogChanges passes the unlogged changes to write, unless there are none. Calls are
// serialized, so that later records hold later values. After an error the changes stay
// unlogged.
func (m *Metadata) LogChanges(write func(*Change) error) error {
	m.changing.Lock()
	defer m.changing.Unlock()
	topics, groups := m.unlogged.take()
	c := Change{Offsets: m.Offsets.Unlogged()}
	if len(topics)+len(groups)+len(c.Offsets) == 0 {
		return nil
	}
	for _, name := range topics {
		if config, ok := m.Topics.Stored(name); ok {
			c.Topics = append(c.Topics, config)
		} else {
			c.DeletedTopics = append(c.DeletedTopics, name)
		}
	}
	for _, name := range groups {
		if config, ok := m.Groups.Get(name); ok {
			c.Groups = append(c.Groups, config)
		} else {
			c.DeletedGroups = append(c.DeletedGroups, name)
		}
	}
	var err error
	if len(c.Offsets) > 0 {
		err = m.Offsets.Persist() // a master does not apply its own records
	}
	moves := c.Offsets
	for ; err == nil && len(c.Offsets) > movesPerChange; c.Offsets = c.Offsets[movesPerChange:] {
		err = write(&Change{Offsets: c.Offsets[:movesPerChange]})
	}
	if err == nil {
		err = write(&c)
	}
	if err != nil {
		m.unlogged.add(topics, groups)
		return err
	}
	m.Offsets.Logged(moves)
	return nil
}

// loggedChange is a change at a position of the log.
type loggedChange struct {
	*Change
	position int64
}

// Apply applies and saves the change at a position of a slave's log. On a full disk its topics and
// groups wait for ApplyUnsaved, because the master counts the change as replicated.
func (m *Metadata) Apply(c *Change, position int64) error {
	m.changing.Lock()
	defer m.changing.Unlock()
	defer m.env.Watch.Changed(node.Everything)
	m.unsaved = append(m.unsaved, loggedChange{c, position})
	err := m.applyUnsavedLocked()
	if len(c.Offsets) > 0 {
		m.Offsets.Apply(c.Offsets)
		err = errors.Join(err, m.Offsets.Persist())
	}
	return err
}

// ApplyUnsaved repeats the changes that a full disk has failed. Call it before newer tables are
// imported, and before the broker becomes master.
func (m *Metadata) ApplyUnsaved() error {
	m.changing.Lock()
	defer m.changing.Unlock()
	return m.applyUnsavedLocked()
}

func (m *Metadata) applyUnsavedLocked() (err error) {
	for ; len(m.unsaved) > 0; m.unsaved = m.unsaved[1:] {
		if err = errors.Join(err, m.applySettingsLocked(m.unsaved[0])); store.IsDiskFull(err) {
			return err
		}
	}
	m.unsaved = nil
	return err
}

func (m *Metadata) applySettingsLocked(c loggedChange) (err error) {
	// A copy of the topics from a later position has this change, and maybe a later one that is in no record.
	if len(c.Topics)+len(c.DeletedTopics) > 0 && c.position > m.topicsAt.Load() {
		m.applied.Add(1)
		for _, config := range c.Topics {
			m.configAt[config.Name] = c.position
		}
		err = m.editTopics(c.Topics, c.DeletedTopics)
		m.unregistered.Store(true)
	}
	if len(c.Groups)+len(c.DeletedGroups) > 0 {
		m.applied.Add(1)
		err = errors.Join(err, m.editGroups(c.Groups, c.DeletedGroups))
	}
	return err
}

// unlessApplied runs replace unless a change was applied since m.applied had the given
// value. The table that replace installs may predate that change.
func (m *Metadata) unlessApplied(before int64, replace func() error) error {
	m.changing.Lock()
	defer m.changing.Unlock()
	if m.applied.Load() != before {
		return nil
	}
	return replace()
}

// editTopics stores configs as they are, and deletes topics.
func (m *Metadata) editTopics(put []protocol.TopicConfig, deleted []string) error {
	changed, gone, err := m.Topics.Edit(time.Now(), put, deleted)
	for _, topic := range slices.Concat(changed, gone) {
		m.TopicChanged(topic.Name, topic.ReadQueues)
	}
	return err
}

func (m *Metadata) editGroups(put []protocol.GroupConfig, deleted []string) error {
	changed, err := m.Groups.Edit(time.Now(), put, deleted)
	for _, group := range changed {
		m.groupChanged(group)
	}
	return err
}
