package retain

import (
	"maps"
	"math"
	"slices"
	"time"

	"github.com/pocketmq/pocketmq/internal/broker/pop"
	"github.com/pocketmq/pocketmq/internal/text/risk"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/store"
)

// stuckPatience is how long a broker with a full disk waits for a role before it deletes on its own.
const stuckPatience = time.Minute

// KeepFrom returns the first position that the broker's role requires it to keep. The tables of a
// replica may be outdated, so it deletes only what its master has deleted and reported. The
// exception is a replica whose full disk keeps it from getting a role.
func (p *Policy) KeepFrom(wanted store.Deletion) int64 {
	role := p.Replica.Role()
	decides := p.isStuck(role.Fenced) || role.Master
	p.decided.Store(decides)
	switch {
	case decides:
		return math.MaxInt64
	case role.Fenced:
		return 0
	}
	return p.Replica.MasterFirst(wanted)
}

func (p *Policy) isStuck(fenced bool) bool {
	if !fenced || !store.IsDiskFull(p.Storage.Store().Err()) && !store.IsDiskFull(p.Replica.StateErr()) {
		p.stuckAt.Store(nil)
		return false
	}
	now := time.Now()
	p.stuckAt.CompareAndSwap(nil, &now)
	since := p.stuckAt.Load()
	return since != nil && now.Sub(*since) >= stuckPatience
}

// RemovedRanges is the store's hook of that name. It reports what consumer groups have not finished, and
// what a topic loses before its own retention ends. It refuses the removal if a backlog has grown into
// the ranges since the store read the rules, as after an offset reset or a change of a binding.
func (p *Policy) RemovedRanges(why store.DeletionReason, queues map[store.QueueID][]store.Range) (allowed bool) {
	if role := p.Replica.Role(); !role.Master && !role.Fenced && !p.decided.Load() {
		return true // the master has reported them
	}
	losses := p.sum(func(r reader) int64 { return p.lostBy(r, queues[r.queue]) })
	if len(losses) > 0 && p.holdsAny(queues) {
		return false
	}
	for _, lost := range losses {
		p.report(lost, why)
	}
	p.LogLosses(LossInterval)
	if why == store.DeletedForSize || why == store.DeletedForSpace {
		p.reportEarly(why, queues)
	}
	return true
}

// holdsAny reports whether the rules hold an offset of the ranges. The store's next attempt obeys
// the same rules, so a refusal that rests on them cannot repeat.
func (p *Policy) holdsAny(queues map[store.QueueID][]store.Range) bool {
	rules := p.Rules()
	for q, gone := range queues {
		rule := rules[q]
		if rule.Hold && len(holdIn(rule).offsets().intersect(gone)) > 0 {
			return true
		}
	}
	return false
}

// reportEarly reports the messages that leave before their topic's own retention ends.
func (p *Policy) reportEarly(why store.DeletionReason, queues map[store.QueueID][]store.Range) {
	early, retentions := make(map[string]int64), p.Meta.Retentions()
	for q, gone := range queues {
		if retentions[q.Topic] != 0 {
			early[q.Topic] += ranges(gone).count()
		}
	}
	for _, topic := range slices.Sorted(maps.Keys(early)) {
		p.Env.Log.Warn("messages deleted before their topic's retention ended: raise RetentionBytes or free disk space",
			"topic", topic, "messages", early[topic], "reason", why, risk.Lost())
		p.Events.UnconsumedDeleted("", topic, early[topic], string(why))
	}
}

// lostBy counts the removed offsets of a reader's queue that the reader has not finished.
func (p *Policy) lostBy(r reader, gone ranges) int64 {
	gone = gone.clip(r.next, math.MaxInt64)
	if len(gone) == 0 || !p.expectsAll(r) {
		return 0
	}
	if r.listed != nil {
		return r.listed.intersect(gone).count()
	}
	offsets, next := p.Pops.Outstanding(pop.Key{Group: r.finisher(), Topic: r.queue.Topic, Queue: r.queue.ID})
	unfinished := offsetsAndFrom(offsets, next)
	lost := unfinished.intersect(gone).count()
	if lost > 0 {
		lost -= p.finishedInLiteTopics(r, gone, unfinished)
	}
	return lost
}

// finishedInLiteTopics counts the unfinished messages in some ranges of a parent that the group's lite consumers
// have finished. A group that has changed to ordinary consumers does not lose those.
func (p *Policy) finishedInLiteTopics(r reader, gone, unfinished ranges) (n int64) {
	parent := r.queue.Topic
	if !p.Meta.KeepsUnconsumed() || !p.MayHaveReadLite(r.group, parent) {
		return 0
	}
	end := gone[len(gone)-1].Max
	for v := range p.Storage.Messages(parent, r.queue.ID, gone[0].Min) {
		offset := v.QueueOffset()
		if offset >= end {
			break
		}
		if gone.contains(offset) && unfinished.contains(offset) && p.hasFinishedInLiteTopic(r.group, v) {
			n++
		}
	}
	return n
}

// expectsAll reports whether every message that a reader has not finished is a loss. Only durable
// messages await a subscription, and a reader of an event log may save its position elsewhere.
func (p *Policy) expectsAll(r reader) bool {
	topic := r.queue.Topic
	switch {
	case r.group == "":
		return r.keeps == nil
	case p.Meta.MaxAge(topic) == 0 || message.HoldsCopies(topic) || message.IsLightQueue(topic):
		return true
	}
	declared := p.Records(r.group).Of(topic).State == protocol.SubscriptionDeclared
	config, _ := p.Meta.Groups.Get(r.group)
	hadMembers := slices.Contains(config.Subscribed.Topics, topic) // a POP group has no offset before its first message
	return declared || hadMembers || r.next > 0 || p.Meta.HasOffsets(r.group, topic)
}

// Missed is the metadata's hook of that name. The reason for the deletion is no longer known.
func (p *Policy) Missed(group, topic string, messages int64) {
	p.report(Backlog{group, topic, messages}, "")
	p.LogLosses(LossInterval)
}

func (p *Policy) report(lost Backlog, why store.DeletionReason) {
	p.lossLog.add(lossKey{lost.Group, lost.Topic, why}, lost.Messages)
	p.Stats.Group(lost.Group, lost.Topic).Deleted.Add(lost.Messages)
	p.Events.UnconsumedDeleted(lost.Group, lost.Topic, lost.Messages, string(why))
}
