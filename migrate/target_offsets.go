package migrate

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// targetOffset finds a group's offset in a target queue. It is given the queue's messages in order,
// and never skips one that the group has not finished. Finished messages after the first
// unfinished one form a window, so that they are not delivered again.
type targetOffset struct {
	*groupProgress // one of the group's
	to             queue
	from           int64 // the group's offset at the target, or -1
	queueEnd       int64

	first    *entry  // the first unfinished message
	entries  []entry // unfinished messages; the first `inWindow` lie below end
	inWindow int
	end      int64 // of the window; 0 = none
	closed   bool  // the window cannot grow

	commits bool // the group has an offset in a source queue of these messages

	remaining, redeliveries int64
	extra                   int64 // remaining messages that are not at the source
	// Messages that are unfinished at the source and lie below from: because a run has
	// skipped them, or because the group has consumed them at the target.
	reset, ahead int64
	lostAttempts int64 // messages whose attempts count from 0 again
}

// entry is an unfinished message at the target.
type entry struct {
	offset, position int64
	attempts         int32 // its next ReconsumeTimes
	failed           bool  // the record does not show all of them
	due              time.Time
}

// add takes the next message. Unless the broker stores windows, one
// can only hold messages that the group has received before: they become retries.
func (p *targetOffset) add(rec record, u *unfinished, open bool) {
	switch {
	case rec.offset < p.from:
		return
	case !open && p.first == nil:
		return
	case !open && p.closed:
		p.redeliveries++
		return
	case !open:
		p.inWindow, p.end = len(p.entries), rec.offset+1
		return
	}
	p.remaining++
	e := entry{offset: rec.offset, position: rec.Position(), attempts: rec.ReconsumeTimes()}
	if u != nil {
		e.attempts, e.failed, e.due = e.attempts+u.attempts, u.attempts > 0, u.due
	}
	if p.first == nil {
		p.first = new(e)
	}
	if !p.closed {
		isFull := len(p.entries) == protocol.MaxBatchAcks
		canHold := p.to.hasMigrationAPI || u != nil && p.mayRetry()
		p.closed = isFull || !canHold
	}
	if p.closed {
		if e.failed {
			p.lostAttempts++
		}
		return
	}
	// An ordered POP finishes nothing after its first message, so only this rule could reorder a key.
	keyed := !p.to.hasMigrationAPI && rec.has(message.PropShardingKey)
	p.entries = append(p.entries, e)
	if (e.failed || time.Until(e.due) > 0) && !keyed {
		p.inWindow, p.end = len(p.entries), rec.offset+1
	}
}

// mayRetry reports whether the group gets a message from a retry topic as it would from the queue.
func (p *targetOffset) mayRetry() bool {
	c := p.to.topics[p.to.topic]
	_, hasPop := p.to.settings["reviveQueueNum"]
	hasRetryTopic := p.to.apache && (!p.popped || hasPop) && p.config.RetryQueues > 0
	if !hasRetryTopic || message.IsLightQueue(p.to.topic) {
		return false
	}
	ordered := p.config.ConsumeMessageOrderly || c.Order || c.Attributes.Map()[attrType] == "FIFO"
	return !ordered
}

// translateOffsets reads the target queues, counts the copies and commits the offsets. It returns the queues by topic.
func (m *migration) translateOffsets(ctx context.Context) (map[string][]*queueCheck, error) {
	byTopic := make(map[string][]*queueCheck)
	var checks []*queueCheck
	for _, topic := range m.topics {
		for _, q := range m.target.queues(topic) {
			check := m.newQueueCheck(q)
			byTopic[topic], checks = append(byTopic[topic], check), append(checks, check)
		}
	}
	if err := each(ctx, checks, (*queueCheck).readBack); err != nil {
		return nil, err
	}
	all, err := m.translateLightOffsets(ctx)
	if err != nil {
		return nil, err
	}
	for _, check := range checks {
		all = append(all, check.offsets...)
	}
	retries := &retrier{migration: m, scanned: make(map[queue]bool)}
	for _, p := range all {
		if p.end > 0 && !p.to.hasMigrationAPI {
			if err := retries.sendWindow(ctx, p); err != nil {
				return nil, err
			}
		}
	}
	m.reportGroups(all)
	return byTopic, each(ctx, slices.DeleteFunc(all, func(p *targetOffset) bool { return !p.commits }), m.commit)
}

// reportGroups reports every difference between what a group gets at the two sides.
func (m *migration) reportGroups(all []*targetOffset) {
	sums := make(map[string]*targetOffset)
	for name := range m.groups {
		sums[name] = new(targetOffset)
	}
	for _, p := range all {
		if p.onlyLite(p.to.topic, m.source) {
			continue
		}
		m.countGroup(p.name, 0, p.remaining+p.redeliveries)
		sum := sums[p.name]
		sum.redeliveries += p.redeliveries
		sum.lostAttempts += p.lostAttempts
		sum.extra += p.extra
		sum.reset, sum.ahead = sum.reset+p.reset, sum.ahead+p.ahead
		for _, e := range p.entries[p.inWindow:] {
			if e.failed {
				sum.lostAttempts++
			}
		}
	}
	for name, g := range m.groups {
		sum := sums[name]
		if sum.redeliveries > 0 {
			m.warn("group %s gets %d messages again that it has finished: they follow an unfinished one in their queue", name, sum.redeliveries)
		}
		if sum.extra > 0 {
			m.warn("group %s gets %d more messages at the target: the target's own, or repeats of messages that the source no longer has", name, sum.extra)
		}
		if sum.ahead > 0 {
			m.warn("group %s does not get %d messages that are unfinished at the source: it has already passed them at the target", name, sum.ahead)
		}
		if sum.reset > 0 {
			m.reportMissing("group %s does not get %d messages: its offsets at the source are lower than in an earlier run; "+
				"reset them at the target too, and run again",
				name, sum.reset)
		}
		if sum.lostAttempts > 0 {
			m.warn("group %s: the failed attempts of %d messages do not count at the target", name, sum.lostAttempts)
		}
		for key, u := range g.retries {
			if !u.atTarget.Load() && m.copiers[key[0]] != nil {
				m.reportMissingMessage("the POP retry of message %s for group %s: topic %s no longer has the message", key[1], name, key[0])
			}
		}
	}
}

// newTargetOffsets starts a targetOffset in a queue for each consumer group.
func newTargetOffsets(ctx context.Context, to queue, consumers []*groupProgress) (all []*targetOffset, _ error) {
	for _, gp := range consumers {
		from, err := to.committed(ctx, gp.name)
		if err != nil {
			return nil, err
		}
		all = append(all, &targetOffset{groupProgress: gp, to: to, from: from, commits: !gp.unstarted})
	}
	return all, nil
}

// holdsOffsetsOf reports whether the broker can store a group's offset in each queue of a topic.
// RocketMQ has one number for all of them if the group's name is like a light queue's.
func (b *broker) holdsOffsetsOf(group, topic string) bool {
	return !b.apache || b.settings["enableLmq"] != "true" || !message.IsLightQueue(group) || b.topics[topic].ReadQueues <= 1
}

// reportLostOffsets reports the offsets that the target cannot store.
func (m *migration) reportLostOffsets() {
	for name, g := range m.groups {
		for q := range g.offsets {
			if m.migrates(q.topic) && slices.ContainsFunc(m.target.brokers, func(b *broker) bool { return !b.holdsOffsetsOf(name, q.topic) }) {
				m.reportMissing("the offsets of group %s in topic %s: RocketMQ keeps one for all queues of a group whose name starts with %s; "+
					"clone them to a group with another name", name, q.topic, message.LightQueuePrefix)
			}
		}
	}
}

// commit stores the offset and its window, unless the group has a higher offset.
func (m *migration) commit(p *targetOffset, ctx context.Context) error {
	if !p.to.holdsOffsetsOf(p.name, p.to.topic) {
		return nil // see nameLostOffsets
	}
	q := &protocol.UpdateConsumerOffsetRequest{Group: p.to.ns.Wrap(p.name), Topic: p.to.wireTopic(), QueueID: p.to.id, Offset: p.queueEnd}
	if p.first != nil {
		q.Offset = p.first.offset
	}
	if p.end > 0 {
		q.Window = &protocol.Window{Position: p.first.position, End: p.end, Unfinished: make(map[int64]int32), Due: make(map[int64]time.Time)}
		for _, e := range p.entries[:p.inWindow] {
			q.Window.Unfinished[e.offset] = e.attempts
			if time.Until(e.due) > 0 {
				q.Window.Due[e.offset] = e.due
			}
		}
	}
	now, err := p.to.committed(ctx, p.name) // a consumer may have committed meanwhile
	if err == nil && (q.Offset > now || q.Offset == now && q.Window != nil) {
		_, err = call(ctx, p.to.broker, q)
	}
	if rejected(err) {
		m.reportMissing("the offset of group %s in %v: %v", p.name, p.to, err)
	} else if err != nil {
		return fmt.Errorf("set the offset of group %s in %v: %w", p.name, p.to, err)
	}
	return nil
}

// retrier sends the unfinished messages of windows to RocketMQ's retry topics.
type retrier struct {
	*migration
	scanned map[queue]bool
}

// sendWindow replaces the window of p by retries, and moves its offset to the window's end.
func (r *retrier) sendWindow(ctx context.Context, p *targetOffset) error {
	to := queue{p.to.broker, message.RetryTopic(p.name), 0}
	original := p.to.topic
	if p.popped {
		to.topic = r.target.popRetryTopic(p.name, original)
	}
	if err := r.prepare(ctx, to, p); err != nil {
		return err
	}
	w := newWriter(r.reporter, false)
	for _, e := range p.entries[:p.inWindow] {
		rec, err := p.to.at(ctx, e.offset)
		if err != nil {
			return err
		}
		if rec.View == nil { // deleted by retention meanwhile
			continue
		}
		out := copyOf(rec, r.target, to, nil)
		out.attempts = e.attempts
		if !rec.has(message.PropRetryTopic) {
			out.addProperty(message.PropRetryTopic, original, to)
		}
		rec.topic = to.topic
		if c, err := r.timers.copy(ctx, w, to, origin{timer: rec.timerID(origin{})}, out, e.due); c.Target == 0 {
			p.end = 0 // the offset stays at the first unfinished message
			return err
		}
	}
	p.first, p.end = &entry{offset: p.end}, 0
	return nil
}

// prepare creates a retry queue, and finds the retries that an interrupted run has sent to it.
func (r *retrier) prepare(ctx context.Context, to queue, p *targetOffset) error {
	if r.scanned[to] {
		return nil
	}
	r.scanned[to] = true
	counts := make([]int, len(r.target.brokers))
	counts[slices.Index(r.target.brokers, to.broker)] = 1
	if err := r.target.ensureTopic(ctx, r.reporter, protocol.TopicConfig{Name: to.topic}, counts, false); err != nil {
		return err
	}
	if owner, _ := groupOf(to.topic); p.popped { // the broker takes the topic for a group's, and refuses a send without that group
		if _, err := call(ctx, to.broker, &protocol.UpdateGroupRequest{Config: protocol.DefaultGroupConfig(to.ns.Wrap(owner))}); err != nil && !rejected(err) {
			return err
		}
	}
	if err := (&targetScan{queue: to}).read(ctx, r.timers, nil); err != nil {
		return err
	}
	return r.commit(&targetOffset{groupProgress: p.groupProgress, to: to}, ctx) // offset 0, unless the group has one
}
