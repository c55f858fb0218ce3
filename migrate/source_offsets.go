package migrate

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/pocketmq/pocketmq/internal/client"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// groupProgress is a group's progress in a source queue.
type groupProgress struct {
	*group
	name string

	end        int64 // every message below it is finished, except those in unfinished and group.retries
	unfinished map[int64]*unfinished
	popped     bool // the group uses POP
	unstarted  bool // the group has no offset in the queue, and gets none at the target

	remaining int64 // unfinished messages that were read
	missing   int64 // those that should have a copy at the target, and were not read back
}

// unfinished is a message that a group has received and will receive again.
type unfinished struct {
	attempts int32       // that are used up, besides the message's own ReconsumeTimes
	due      time.Time   // zero = at once
	atTarget atomic.Bool // the target has the message; only of group.retries
}

// state reports whether the group has yet to finish the message at a source offset. u is nil
// unless it has received the message before.
func (gp *groupProgress) state(rec record, offset int64) (u *unfinished, open bool) {
	if offset >= gp.end {
		return nil, true
	}
	if u = gp.unfinished[offset]; u == nil && len(gp.retries) > 0 {
		u = gp.retries[[2]string{rec.topic, rec.id()}]
	}
	return u, u != nil
}

func (q queue) key() message.Queue {
	return message.Queue{Topic: q.topic, BrokerName: q.name, QueueID: q.id}
}

// committed returns a group's offset, or -1.
func (q queue) committed(ctx context.Context, group string) (int64, error) {
	r, err := call(ctx, q.broker, &protocol.QueryConsumerOffsetRequest{Group: q.ns.Wrap(group), Topic: q.wireTopic(), QueueID: q.id, CommittedOnly: true})
	if client.ErrorCode(err) == protocol.QueryNotFound {
		return -1, nil
	} else if err != nil {
		return 0, err
	}
	return r.Offset, nil
}

// readProgress reads the progress of the groups, with that beyond their committed offsets.
func (m *migration) readProgress(ctx context.Context) error {
	m.sourceProgress = make(map[message.Queue][]*groupProgress)
	type queueProgress struct {
		*groupProgress
		queue
	}
	var all []queueProgress
	for _, name := range sortedKeys(m.groups) {
		g := m.groups[name]
		for q, offset := range g.offsets {
			gp := &groupProgress{group: g, name: name, end: offset, unfinished: make(map[int64]*unfinished), popped: g.modes[q.topic].Pop}
			m.sourceProgress[q.key()], all = append(m.sourceProgress[q.key()], gp), append(all, queueProgress{gp, q})
		}
		m.addReader(name, message.RetryTopic(name)) // also before its first commit there
		for topic := range g.reads {
			for _, q := range m.source.queues(topic) {
				if _, started := g.offsets[q]; !started {
					gp := &groupProgress{group: g, name: name, unfinished: make(map[int64]*unfinished), unstarted: true}
					m.sourceProgress[q.key()] = append(m.sourceProgress[q.key()], gp)
				}
			}
		}
	}
	if err := each(ctx, all, func(p queueProgress, ctx context.Context) error { return p.readWindow(ctx, p.queue) }); err != nil {
		return err
	}
	for _, b := range m.source.brokers {
		if b.apache {
			if err := m.readPopState(ctx, b); err != nil {
				return err
			}
		}
	}
	return nil
}

// progressOf returns a group's progress in a source queue.
func (m *migration) progressOf(name string, q message.Queue) *groupProgress {
	for _, gp := range m.sourceProgress[q] {
		if gp.name == name {
			return gp
		}
	}
	return &groupProgress{group: m.groups[name], name: name, unfinished: make(map[int64]*unfinished)} // without an offset, everything is unfinished
}

// readWindow adds what PocketMQ knows beyond the committed offset.
func (gp *groupProgress) readWindow(ctx context.Context, q queue) error {
	first := true
	for r := (protocol.ListUnfinishedRequest{Group: q.ns.Wrap(gp.name), Topic: q.wireTopic(), QueueID: q.id}); q.hasMigrationAPI; first = false {
		page, err := call(ctx, q.broker, new(r))
		if err != nil {
			return err
		}
		if first {
			gp.end, gp.popped = max(gp.end, page.End), gp.popped || page.Popped
		} else if page.End == 0 { // the state has ended meanwhile
			gp.end = r.From
		}
		for _, u := range page.Messages {
			gp.unfinished[u.Offset] = &unfinished{attempts: u.Failures, due: u.Due}
		}
		if r.From = page.Next; r.From == 0 {
			break
		}
	}
	return nil
}

// readPopState adds the messages that RocketMQ's POP will deliver again. It has committed offsets
// beyond them, and keeps a copy of each expired one in a retry topic.
func (m *migration) readPopState(ctx context.Context, b *broker) error {
	if b.settings["popConsumerKVServiceEnable"] == "true" || b.settings["enablePopBufferMerge"] == "true" {
		m.warn("%s does not show which popped messages are unacknowledged: stop POP consumers for their invisible time before the last run", b.name)
	}
	if err := b.invisible(ctx, func(name string, q message.Queue, offset int64, u *unfinished) {
		gp := m.progressOf(name, q)
		gp.unfinished[offset], gp.popped = u, true
	}); err != nil {
		return err
	}
	if err := b.scheduled(ctx, nil, func(s scheduled) error { // retries that an earlier migration has copied
		if time.Until(s.due) > 0 {
			m.addRetry(s.record, 0, s.due)
		}
		return nil
	}); err != nil {
		return err
	}
	for retryTopic, c := range b.topics {
		name, topic, ok := m.popRetriesIn(retryTopic)
		if !ok || m.groups[name] == nil || !m.migrates(topic) {
			continue
		}
		for q := range m.groups[name].offsets {
			if q.topic == topic {
				m.progressOf(name, q.key()).popped = true
			}
		}
		for id := range c.ReadQueues {
			q := queue{b, retryTopic, id}
			gp := m.progressOf(name, q.key())
			from := gp.end
			for offset := range gp.unfinished {
				from = min(from, offset)
			}
			if err := q.scan(ctx, from, func(rec record) error {
				if u := gp.unfinished[rec.offset]; u != nil {
					m.addRetry(rec, u.attempts, u.due)
				} else if rec.offset >= gp.end {
					m.addRetry(rec, 0, time.Time{})
				}
				return nil
			}); err != nil {
				return err
			}
		}
	}
	return nil
}

// addRetry notes a message as unfinished if it belongs to a POP retry topic.
func (m *migration) addRetry(rec record, attempts int32, due time.Time) {
	if name, topic, ok := m.popRetriesIn(rec.topic); ok && m.groups[name] != nil {
		m.groups[name].retries[[2]string{topic, rec.id()}] = &unfinished{attempts: rec.ReconsumeTimes() + attempts, due: due}
	}
}
