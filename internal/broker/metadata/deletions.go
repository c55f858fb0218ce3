package metadata

import (
	"context"
	"errors"
	"math"
	"slices"
	"sort"
	"time"

	"github.com/pocketmq/pocketmq/internal/rocketmq/lite"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/store"
)

// A deletion has several steps, and takes effect with the first: the removal of the config. One log
// record precedes the steps and one follows them, so that after a crash any master can do the rest.

// Deletion names a topic or a consumer group. Its JSON encoding is part of the storage format.
type Deletion struct {
	Topic string `json:"topic,omitempty"`
	Group string `json:"group,omitempty"`
}

func (m *Metadata) hasConfig(d Deletion) bool { return m.Topics.Has(d.Topic) || m.Groups.Has(d.Group) }

// logSynced logs the start or the end of a deletion, and syncs the log.
func (m *Metadata) logSynced(begun, finished Deletion) error {
	if begun == finished {
		return nil
	}
	if _, err := m.log(begun, finished); err != nil {
		return err
	}
	return m.storage.WriteError(m.storage.Store().Sync(m.env.Tasks.Context()))
}

// Delete runs the steps of a deletion, and then replicate. Until it returns, no other begins and no snapshot is taken.
func (m *Metadata) Delete(ctx context.Context, what Deletion, steps func() error, replicate func(context.Context) error) error {
	m.deleting.Lock()
	defer m.deleting.Unlock()
	if m.hasConfig(what) {
		if err := m.logSynced(what, Deletion{}); err != nil && what.Topic != "" { // a group's steps may need no log
			return err
		}
	}
	if err := steps(); err != nil {
		return err
	}
	_ = m.logSynced(Deletion{}, what) // the next master then repeats the steps
	return replicate(ctx)
}

// BetweenDeletions runs f while no deletion is in progress. A slave must not copy the removal of
// a config before its log has the rest.
func (m *Metadata) BetweenDeletions(ctx context.Context, f func()) error {
	if err := m.deleting.LockContext(ctx); err != nil {
		return err
	}
	defer m.deleting.Unlock()
	f()
	return nil
}

// Interrupted returns the unfinished deletions, and whether each has taken effect. If a table is
// lost, a missing config proves nothing.
func (m *Metadata) Interrupted(lost TableSet) map[Deletion]bool {
	m.Machine.mu.Lock()
	begun := slices.Clone(m.Machine.state.Deletions)
	m.Machine.mu.Unlock()
	effective := make(map[Deletion]bool)
	for _, d := range append(begun, m.releasedDeletions()...) {
		effective[d] = !m.hasConfig(d) && lost&(TopicTable|GroupTable) == 0
	}
	return effective
}

// Begin is Lead before a master's first write. It also completes the result of Interrupted.
func (m *Metadata) Begin(epoch int64, interrupted map[Deletion]bool) {
	m.Lead(epoch)
	defer m.forgetReleasedDeletions()
	for d, effective := range interrupted {
		var err error
		if effective {
			err = m.finish(d)
		}
		if err != nil {
			m.env.Log.Error("an interrupted deletion was not completed: repeat it", "name", d.Topic+d.Group, "err", err)
		} else {
			_ = m.logSynced(Deletion{}, d) // as in Delete
		}
	}
}

func (m *Metadata) finish(d Deletion) error {
	if d.Group != "" {
		m.Groups.Touch(d.Group)
		m.Offsets.DeleteGroup(d.Group)
		return m.Offsets.Persist()
	}
	_, err := m.DropQueues(d.Topic)
	return errors.Join(err, m.dropDelayed(d.Topic, math.MaxInt64), m.Offsets.Persist())
}

// DropQueues deletes a topic's offsets, lite topics and queues, and returns the number of those queues.
func (m *Metadata) DropQueues(topic string) (queues int, _ error) {
	ctx, st := m.env.Tasks.Context(), m.storage.Store()
	m.DropTopic(topic) // first, or slaves would apply the old offsets to new queues
	if _, err := m.LogChanges(); err != nil {
		return 0, err
	}
	if err := m.dropLiteTopicsOf(ctx, topic); err != nil {
		return 0, err
	}
	queues = st.QueueCount(topic)
	if err := st.DropTopic(ctx, topic); !errors.Is(err, store.ErrFlushTimeout) {
		return queues, err
	}
	m.env.Log.Warn("the deletion of a topic is not synced yet", "topic", topic)
	return queues, nil
}

// TopicDropped follows at a slave the record that drops a topic's queues. Other records change the
// tables. A slave that can be elected must not deliver the topic's delayed messages. See
// applyReleased for unsaved.
func (m *Metadata) TopicDropped(topic string, position int64, unsaved bool) {
	if unsaved {
		m.dropReleased(topic, position)
	}
	if lite.IsQueue(topic) {
		return
	}
	m.hooks.TopicDropped(topic)
	if m.cfg.Failover && unsaved {
		if err := m.dropDelayed(topic, position); err != nil {
			m.env.Log.Error("delayed messages of a deleted topic stay until the next metadata sync", "topic", topic, "err", err)
		}
	}
}

// dropDelayed deletes a topic's messages before a position from the delay levels. No delay
// service may be running.
func (m *Metadata) dropDelayed(topic string, position int64) error {
	st, end := m.storage.Store(), make([]int64, m.cfg.DelayLevels)
	for level := range end {
		first := st.MinOffset(message.ScheduleTopic, level)
		end[level] = first + int64(sort.Search(int(st.MaxOffset(message.ScheduleTopic, level)-first), func(i int) bool {
			units, err := st.Units(message.ScheduleTopic, level, first+int64(i), 1)
			return err != nil || len(units) == 0 || units[0].Position > position
		}))
	}
	return m.Delays.Delete(time.Now(), topic, end)
}
