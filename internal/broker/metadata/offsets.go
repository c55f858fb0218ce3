package metadata

import (
	"context"
	"errors"
	"fmt"

	"github.com/pocketmq/pocketmq/internal/broker/groups"
	"github.com/pocketmq/pocketmq/internal/broker/offsets"
	"github.com/pocketmq/pocketmq/internal/broker/storage"
	"github.com/pocketmq/pocketmq/internal/text/risk"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/store"
)

// Commit stores a consumer offset, lowered to its OffsetLimit. It ignores the offset while a
// reset is pending, and leaves none for a topic that is being deleted.
func (m *Metadata) Commit(o Offset) (stored bool, err error) {
	had, ok := m.Offsets.Query(o.Group, o.Topic, o.Queue)
	first := !ok && !m.HasOffsets(o.Group, o.Topic)
	stored, err = m.commit(o, (*offsets.Table).Commit)
	// Losing a first or a lowered offset could skip messages.
	switch {
	case !stored || ok && o.Offset >= had:
	case m.isSlave():
		if first { // it is the only trace of a subscription
			m.offsetsChanged(o.Group)
		}
	default:
		if m.replicated() {
			m.Offsets.Decide(o.Group, o.Topic, o.Queue)
		}
		if first || ok { // with one offset in a topic, a group reads its other queues from the start
			m.offsetsChanged(o.Group)
		}
	}
	return stored, err
}

// HasOffsets reports whether a group has a committed offset in any queue of a topic.
func (m *Metadata) HasOffsets(group, topic string) bool {
	config, _ := m.Topics.Get(topic)
	for id := range config.ReadQueues {
		if _, ok := m.Offsets.Query(group, topic, id); ok {
			return true
		}
	}
	return false
}

// Advance is Commit, but never lowers the stored offset.
func (m *Metadata) Advance(o Offset) (stored bool, err error) {
	return m.commit(o, (*offsets.Table).Advance)
}

func (m *Metadata) commit(o Offset, store func(t *offsets.Table, group, topic string, queue int, offset int64) bool) (stored bool, err error) {
	limit, err := m.OffsetLimit(o, true)
	if err != nil {
		return false, m.storage.ReadError(err)
	}
	if message.IsLightQueue(o.Topic) && m.storage.Store().NextOffset(o.Topic, o.Queue) == 0 {
		limit = 0 // a commit that was in flight when the queue was deleted
	}
	stored = store(m.Offsets, o.Group, o.Topic, o.Queue, min(o.Offset, limit))
	if _, ok := m.Topics.Get(o.Topic); !ok {
		m.Offsets.Drop(o.Group, o.Topic, o.Queue)
		return false, NoTopic(o.Topic)
	}
	if stored {
		m.env.Watch.Changed(o.Group)
	}
	return stored, nil
}

// ResetOffset moves a group in one queue. The group's next pull, or its waiting
// long poll, is redirected there; commits are ignored until then.
func (m *Metadata) ResetOffset(group, topic string, queue int, offset int64) {
	m.Offsets.Reset(group, topic, queue, offset)
	m.hooks.QueueChanged(topic, queue)
}

// SaveOffsets saves offsets that an administrator changed, and wakes the watchers of a group or
// of node.Everything. The group is saved too, because its first use may have created
// it in memory only. After an error the change stays in effect, and Persist repeats the save.
func (m *Metadata) SaveOffsets(group string) error {
	defer m.env.Watch.Changed(group)
	if err := errors.Join(m.Groups.Persist(), m.Offsets.Persist()); err != nil {
		return fmt.Errorf("the change is in effect at %s but not saved, so a crash would undo it until it is repeated: %w", m.env.Node(), err)
	}
	return nil
}

// offsetsChanged saves offsets and wakes the group's watchers. It only logs an error, so that
// consumption continues on a full disk. Persist repeats the save.
func (m *Metadata) offsetsChanged(group string) {
	if err := m.Offsets.Persist(); err != nil {
		m.env.Log.Error("consumer offsets not persisted", "err", err)
	}
	m.env.Watch.Changed(group)
}

// ClampOffsets lowers offsets that lie beyond the log. Unconfirmed records count
// as part of the log: after a crash they include messages already consumed.
func (m *Metadata) ClampOffsets() (lowered bool) {
	n := m.Offsets.Clamp(m.storage.Store().NextOffset)
	if n > 0 {
		m.lowered.Store(true)
		m.env.Log.Warn("committed offsets beyond the end of their queues were lowered", "offsets", n)
	}
	return n > 0
}

// Rewind durably lowers the offsets to where the queues of an empty log start. A slave's own commits stay.
func (m *Metadata) Rewind(queues []store.QueueStart) error {
	starts := make(map[offsets.Key]int64, len(queues))
	for _, q := range queues {
		starts[offsets.Key{Topic: q.Topic, Queue: q.ID}] = q.Next
	}
	m.Offsets.Clamp(func(topic string, queue int) int64 { return starts[offsets.Key{Topic: topic, Queue: queue}] }, m.Offsets.Own()...)
	return m.storage.Store().WithReserve(m.Offsets.Persist)
}

// SaveLowered saves the offsets if ClampOffsets has lowered any. After new appends, a start could not lower them.
func (m *Metadata) SaveLowered() (err error) {
	if m.lowered.Load() {
		err = m.storage.Store().WithReserve(m.Offsets.Persist)
		m.lowered.Store(err != nil)
	}
	return err
}

// MergeOffsets takes over offsets committed at a slave whose log has the given
// epoch. They are saved before it returns, because the slave then forgets them.
func (m *Metadata) MergeOffsets(own []protocol.OwnOffset, epoch int64) error {
	return m.mergeOffsets(own, epoch, m.Offsets.Persist)
}

// AcceptOffsets merges the offsets of a slave's request, and stops waiting for their save when ctx ends. In
// memory, the request runs on the slave's goroutine, so the slave could not stop while this disk is stalled.
func (m *Metadata) AcceptOffsets(ctx context.Context, own []protocol.OwnOffset, epoch int64) error {
	return m.mergeOffsets(own, epoch, func() error {
		saved := make(chan error, 1)
		m.env.Tasks.Go(func(context.Context) { saved <- m.Offsets.Persist() })
		select {
		case err := <-saved:
			return err
		case <-ctx.Done():
			return ctx.Err()
		case <-m.env.Tasks.Context().Done(): // the task may not have started
			return protocol.ErrClosed
		}
	})
}

func (m *Metadata) mergeOffsets(own []protocol.OwnOffset, epoch int64, save func() error) error {
	if len(own) == 0 {
		return nil
	}
	first := make(map[Offset]bool) // by group and queue: this master had no offset, and has reported nothing
	for _, o := range own {
		_, had := m.Offsets.Query(o.Group, o.Topic, o.QueueID)
		first[Offset{Group: o.Group, Topic: o.Topic, Queue: o.QueueID}] = !had && !groups.Keeps(m.Records(o.Group).Of(o.Topic))
	}
	merged, err := m.Offsets.Merge(own, func(topic string, queue int) int64 {
		if config, ok := m.Topics.Get(topic); !ok || queue >= config.ReadQueues {
			return -1
		}
		st := m.storage.Store()
		end, err := storage.EpochEnd(st, topic, queue, epoch)
		if err != nil {
			m.env.Log.Warn("offset from a slave skipped", "topic", topic, "queue", queue, "err", err)
			return -1
		}
		return min(end, st.NextOffset(topic, queue))
	})
	if errors.Is(err, offsets.ErrFollowing) {
		return protocol.Errorf(protocol.SystemError, "%s is a slave: send the offsets of a slave to the master", m.env.Node())
	}
	if err != nil {
		return err
	}
	for _, o := range merged {
		if _, ok := m.Topics.Get(o.Topic); !ok { // deleted meanwhile
			m.Offsets.Drop(o.Group, o.Topic, o.QueueID)
		} else if err := m.beginSubscription(o.Group, o.Topic); err != nil {
			m.env.Log.Warn("the subscription of a commit at a slave is not saved", "group", o.Group, "topic", o.Topic, "err", err, risk.Unprotected())
		}
		if gone := m.storage.Store().MinOffset(o.Topic, o.QueueID) - o.Offset; gone > 0 && first[Offset{Group: o.Group, Topic: o.Topic, Queue: o.QueueID}] {
			m.hooks.Missed(o.Group, o.Topic, gone)
		}
		m.hooks.QueueChanged(o.Topic, o.QueueID) // the merge may have ended a reset
		m.env.Watch.Changed(o.Group)
	}
	if len(merged) > 0 {
		m.env.Log.Info("offsets merged from a slave", "offsets", len(merged))
	}
	if err := save(); err != nil { // also those of an earlier request whose save failed
		return protocol.Errorf(protocol.SystemError, "offsets of a slave are not saved: %v", err)
	}
	return nil
}
