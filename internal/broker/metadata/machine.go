package metadata

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pocketmq/pocketmq/internal/broker/groups"
	"github.com/pocketmq/pocketmq/internal/broker/statemark"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/internal/text/risk"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// Machine is the logstate.Machine that applies metadata records. The tables have their own files,
// which Persist must save before a snapshot of the Machine is saved.
type Machine struct {
	meta    *Metadata
	unsaved atomic.Bool // a record was applied since BeforeRetention
	saving  atomic.Bool // saveSoon has started a task that has not begun its save

	mu    sync.Mutex // guards the rest; a leaf
	state machineState
	last  applied // see Notify
}

// machineState is derived from the log alone. Its JSON encoding is part of the storage format.
type machineState struct {
	TopicRevision int64      `json:"topicRevision,omitempty"` // of the last records
	GroupRevision int64      `json:"groupRevision,omitempty"`
	Move          int64      `json:"move,omitempty"`
	Deletions     []Deletion `json:"deletions,omitempty"` // begun and not finished
}

// applied is a record and what it has changed.
type applied struct {
	change   *change
	position int64
	topics   []protocol.TopicConfig
	groups   []protocol.GroupConfig
	moved    bool
}

func (*Machine) Kind() statemark.Kind { return statemark.Metadata }
func (*Machine) Name() string         { return "metadata" }
func (*Machine) DropTopic(string)     {}
func (*Machine) Oldest() int64        { return 0 }

// Apply changes the tables in memory. Those of a master are ahead of its records, also of any that it
// restores from a slave, so there it changes only the Machine's state.
func (a *Machine) Apply(v message.View) {
	c, last := new(change), applied{}
	err := json.Unmarshal(v.Body(), c)
	if err == nil && !a.meta.isMaster() {
		last, err = a.meta.apply(c)
	}
	last.position = v.Position()
	if err != nil {
		a.meta.env.Log.Error("a metadata record is invalid, and is skipped", "position", last.position, "err", err, risk.Unprotected())
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.last = last
	a.unsaved.Store(true)
	s := &a.state
	s.TopicRevision, s.GroupRevision = max(s.TopicRevision, c.TopicRevision), max(s.GroupRevision, c.GroupRevision)
	if n := len(c.Offsets); n > 0 {
		s.Move = max(s.Move, c.Offsets[n-1].Number)
	}
	s.Deletions = slices.DeleteFunc(s.Deletions, func(d Deletion) bool { return d == c.Begun || d == c.Finished })
	if c.Begun != (Deletion{}) {
		s.Deletions = append(s.Deletions, c.Begun)
	}
}

func (m *Metadata) apply(c *change) (applied, error) {
	now, moves := time.Now(), m.Offsets.Moves()
	topics, topicsErr := m.Topics.Apply(now, c.TopicRevision, c.Topics, c.DeletedTopics, nil)
	settings, groupsErr := m.Groups.Apply(now, c.GroupRevision, c.Groups, c.DeletedGroups, groups.Merging(c.Subscriptions))
	m.Offsets.Apply(c.Offsets)
	return applied{change: c, topics: topics.All(), groups: settings.All(), moved: m.Offsets.Moves() != moves}, errors.Join(topicsErr, groupsErr)
}

// Notify runs the hooks for the record at a position. Apply does not, because it runs under the
// lock of all machines. See applyReleased for unsaved.
func (a *Machine) Notify(position int64, unsaved bool) {
	a.mu.Lock()
	last := a.last
	a.last = applied{}
	a.mu.Unlock()
	if last.position != position || last.change == nil {
		return
	}
	a.meta.notify(last)
	if unsaved {
		a.meta.applyReleased(last.change, position)
	}
	if len(last.topics)+len(last.groups) > 0 { // like the master, so that a power loss does not take it
		a.saveSoon()
	}
}

// saveSoon saves the tables in the background, so that a slave's replication does not wait.
func (a *Machine) saveSoon() {
	if !a.saving.Swap(true) {
		a.meta.env.Tasks.Go(func(ctx context.Context) {
			a.saving.Store(false)
			if ctx.Err() == nil {
				_ = a.meta.saveTables() // Persist reports the error
			}
		})
	}
}

func (m *Metadata) notify(a applied) {
	for _, topic := range a.topics {
		m.TopicChanged(topic.Name, topic.ReadQueues)
		m.unregistered.Store(true)
	}
	for _, group := range a.groups {
		m.hooks.GroupChanged(group.Name)
	}
	if a.moved || len(a.topics)+len(a.groups) > 0 {
		m.env.Watch.Changed(node.Everything)
	}
}

// BeforeRetention saves the tables if they may lack a record, which retention is about to delete. A
// failure must not keep a full disk from being freed, and Persist reports it.
func (a *Machine) BeforeRetention() {
	if a.unsaved.Swap(false) {
		_ = a.meta.saveTables()
	}
}

func (a *Machine) Snapshot() []byte {
	a.mu.Lock()
	defer a.mu.Unlock()
	data, _ := json.Marshal(a.state) // strings and numbers
	return data
}

// Restore refuses a snapshot that is ahead of a table, so that a replay repairs a lost file.
func (a *Machine) Restore(data []byte) error {
	var s machineState
	if len(data) > 0 {
		if err := json.Unmarshal(data, &s); err != nil {
			return err
		}
	}
	if have := a.meta.revisions(); s.TopicRevision > have.Topics || s.GroupRevision > have.Groups || s.Move > have.Offsets {
		return errors.New("the metadata files lack changes that it covers")
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.state = s
	return nil
}
