package metadata

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"slices"
	"sort"
	"time"

	"github.com/pocketmq/pocketmq/internal/statefile"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/store"
)

// Deletion names a topic or a consumer group. Its JSON encoding is part of the storage format.
type Deletion struct {
	Topic string `json:"topic,omitempty"`
	Group string `json:"group,omitempty"`
}

// deletions are those that this master has begun and not completed. A deletion changes several
// files and the log. It takes effect with the removal of the config; after a crash,
// FinishDeletions does the rest.
type deletions struct {
	turn  statefile.Turn // held for a whole deletion; guards begun
	file  *statefile.File
	begun []Deletion
}

// saveLocked replaces the list. Memory changes even if the save fails.
func (d *deletions) saveLocked(begun []Deletion) error {
	if len(d.begun)+len(begun) == 0 {
		return nil
	}
	d.begun = begun
	data, err := json.Marshal(begun)
	if err != nil {
		return err
	}
	return d.file.Save(data)
}

func (m *Metadata) hasConfig(d Deletion) bool {
	_, topic := m.Topics.Stored(d.Topic)
	_, group := m.Groups.Get(d.Group)
	return topic || group
}

// loadDeletions keeps the deletions that have taken effect. Without its table, a missing config
// proves nothing.
func (m *Metadata) loadDeletions() error {
	d := &m.deletions
	data, found, err := d.file.Load()
	if err != nil || !found || d.file.Damaged() != nil { // a backup lists what was completed since
		return err
	}
	if err := json.Unmarshal(data, &d.begun); err != nil {
		return err
	}
	effective := slices.DeleteFunc(slices.Clone(d.begun), func(one Deletion) bool {
		return m.hasConfig(one) || m.cfg.Intact&(TopicTable|GroupTable) != TopicTable|GroupTable
	})
	if len(effective) == len(d.begun) {
		return nil
	}
	return d.saveLocked(effective)
}

// Delete runs the steps of a deletion, of which the first removes the config. Deletions do not overlap.
func (m *Metadata) Delete(what Deletion, steps func() error) error {
	d := &m.deletions
	d.turn.Lock()
	defer d.turn.Unlock()
	others := slices.DeleteFunc(slices.Clone(d.begun), func(one Deletion) bool { return one == what })
	if m.hasConfig(what) {
		if err := d.saveLocked(append(slices.Clone(others), what)); err != nil {
			return err
		}
	}
	if err := steps(); err != nil {
		return err
	}
	return d.saveLocked(others)
}

// BetweenDeletions runs f while no deletion is in progress. A slave must not copy the removal of
// a config before its log has the rest.
func (m *Metadata) BetweenDeletions(ctx context.Context, f func()) error {
	if err := m.deletions.turn.LockContext(ctx); err != nil {
		return err
	}
	defer m.deletions.turn.Unlock()
	f()
	return nil
}

// FinishDeletions completes the deletions that a crash has interrupted. Call it before a master's
// first write. It makes one attempt, because a later one could hit a new topic of the same name.
func (m *Metadata) FinishDeletions() {
	m.endDeletions(func(d Deletion) error {
		if m.cfg.Failover && m.hasConfig(d) { // created again by a master that has resigned since
			return nil
		}
		if d.Group != "" {
			m.Offsets.DeleteGroup(d.Group)
			return m.Offsets.Persist()
		}
		m.DropTopic(d.Topic)
		liteErr := m.DropLiteTopicsOf(m.env.Tasks.Context(), d.Topic, func() (bool, error) { return false, nil }) // slaves apply the drops
		err := m.storage.Store().DropTopic(m.env.Tasks.Context(), d.Topic)
		if errors.Is(err, store.ErrFlushTimeout) {
			err = nil
		}
		return errors.Join(liteErr, err, m.dropDelayed(d.Topic, math.MaxInt64), m.Offsets.Persist())
	})
}

// endDeletions passes each listed deletion to finish, and clears the list.
func (m *Metadata) endDeletions(finish func(Deletion) error) {
	d := &m.deletions
	d.turn.Lock()
	defer d.turn.Unlock()
	var errs []error
	for _, one := range d.begun {
		if err := finish(one); err != nil {
			errs = append(errs, fmt.Errorf("%s%s: %w", one.Topic, one.Group, err))
		}
	}
	if err := errors.Join(append(errs, d.saveLocked(nil))...); err != nil {
		m.env.Log.Error("an interrupted deletion was not completed: repeat it", "err", err)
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
