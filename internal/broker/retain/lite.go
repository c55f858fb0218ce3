package retain

import (
	"slices"
	"time"

	"github.com/pocketmq/pocketmq/internal/broker/progress"
	"github.com/pocketmq/pocketmq/internal/rocketmq/lite"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/store"
)

// A subscription to a parent covers all of its lite topics, because a client may subscribe to any
// name later. The exception is a group without any binding that reads the parent's own queues. A bound
// group that reads only those keeps in the lite topics what it has not finished there, so it can return.

// deletedForExpiry is the reason in the report of an expired lite topic.
const deletedForExpiry store.DeletionReason = "expiry"

// LiteGate decides on the expiry of the lite topics of one parent.
type LiteGate struct {
	policy *Policy
	parent string
	groups []liteSubscriber
	awaits bool // see Policy.awaitsSubscription
}

// liteSubscriber is a group whose subscription covers the lite topics of a parent.
type liteSubscriber struct {
	reader
	progressIn func(queue string) protocol.ConsumeStats
}

// LiteGate returns the gate for the present subscriptions.
func (p *Policy) LiteGate(parent string) LiteGate {
	g, all := LiteGate{policy: p, parent: parent}, make(readership)
	for s := range p.ScopesIn(parent) {
		p.noteReadership(all, s)
		if r := p.Subscriptions(s).Of(parent); r.State != "" && p.coversLite(s.Group, parent) {
			g.groups = append(g.groups, liteSubscriber{p.subscriber(s.Group, r), p.liteProgress(s.Group, parent)})
		}
	}
	g.awaits = p.awaitsSubscription(all, parent)
	return g
}

func (p *Policy) coversLite(group, parent string) bool {
	return p.Meta.Groups.Lite(group).Parent != "" || !p.Meta.HasOffsets(group, parent)
}

// liteProgress returns a function for a group's progress in a lite topic of a parent. It includes
// what the group has finished in the parent's own queues, also if it is now bound to another parent.
func (p *Policy) liteProgress(group, parent string) func(queue string) protocol.ConsumeStats {
	own := func(queue string) protocol.ConsumeStats { return p.Queue(progress.Scope{Group: group}, queue, 0) }
	if !p.Meta.HasOffsets(group, parent) || p.ReadsLite(group, parent) {
		return own
	}
	since := p.unfinishedSince(group, parent)
	return func(queue string) protocol.ConsumeStats {
		q := own(queue)
		if q.Lag() == 0 {
			return q
		}
		next, err := p.Storage.Store().OffsetByTime(queue, 0, since, store.LowerBoundary)
		if err != nil || next <= q.Next() {
			return q
		}
		return protocol.ConsumeStats{Topic: queue, ConsumerOffset: next, BrokerOffset: max(q.BrokerOffset, next), InFlight: q.InFlight}
	}
}

// unfinishedSince returns a time before which a group has finished all messages in a topic's own queues.
func (p *Policy) unfinishedSince(group, topic string) time.Time {
	st, since := p.Storage.Store(), time.Now().Add(-time.Second) // an append gets its time before its position
	if at := st.Positions().Dispatched; at < st.Assigned() {     // the later records are in no queue yet
		var known bool
		if since, known = st.LoggedAt(at); !known {
			return time.UnixMilli(0)
		}
	}
	for id := range p.Meta.BacklogQueues(topic) {
		q := p.Queue(progress.Scope{Group: group}, topic, id)
		if q.Lag() == 0 {
			continue
		}
		stored, err := st.StoreTime(topic, id, q.Next())
		if err != nil {
			return time.UnixMilli(0)
		}
		if stored.Before(since) {
			since = stored
		}
	}
	return since
}

// Allows reports whether a lite topic may be deleted, and what the groups would lose.
func (g LiteGate) Allows(queue string) (lost []Backlog, ok bool) {
	for _, s := range g.groups {
		switch q := s.progressIn(queue); {
		case q.InFlight > 0 || g.policy.keepsAny(s.at(q)):
			return nil, false
		case q.Lag() > 0:
			lost = append(lost, Backlog{s.group, g.parent, q.Lag()})
		}
	}
	return lost, !g.awaits || !g.policy.hasDurable(store.QueueID{Topic: queue}, 0)
}

// Report reports results of Allows, once for each group.
func (g LiteGate) Report(lost []Backlog) {
	for _, sum := range total(slices.Values(lost)) {
		g.policy.report(sum, deletedForExpiry)
	}
}

// liteQueues returns the lite topics by parent.
func (p *Policy) liteQueues() map[string][]string {
	byParent := make(map[string][]string)
	for queue := range p.Meta.LiteQueues("") {
		byParent[lite.Topic(queue).Owner()] = append(byParent[lite.Topic(queue).Owner()], queue)
	}
	return byParent
}
