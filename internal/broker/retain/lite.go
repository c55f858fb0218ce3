package retain

import (
	"slices"

	"github.com/pocketmq/pocketmq/internal/broker/progress"
	"github.com/pocketmq/pocketmq/internal/rocketmq/lite"
	"github.com/pocketmq/pocketmq/store"
)

// A subscription to a parent covers all of its lite topics, because a client may subscribe to any
// name later. The exception is a group without any binding that reads the parent's own queues; see
// ordinaryBacklogs. A bound group that reads only those keeps in the lite topics what it has not finished
// there, so it can return.

// deletedForExpiry is the reason in the report of an expired lite topic.
const deletedForExpiry store.DeletionReason = "expiry"

// LiteGate decides on the expiry of the lite topics of one parent.
type LiteGate struct {
	policy *Policy
	parent string
	groups []liteSubscriber
	awaits bool // see Policy.awaitsSubscription
	// inParent has the groups with offsets both in the parent's own queues and in its lite topics.
	inParent map[string]parentProgress
}

// liteSubscriber is a group whose subscription covers the lite topics of a parent.
type liteSubscriber struct {
	reader
	readerOf func(queue string) reader
}

// LiteGate collects the groups that a parent's lite topics must wait for, so that one pass can check many names.
func (p *Policy) LiteGate(parent string) LiteGate {
	g, all := LiteGate{policy: p, parent: parent, inParent: make(map[string]parentProgress)}, make(readership)
	for s := range p.ScopesIn(parent) {
		p.noteReadership(all, s)
		if r := p.Subscriptions(s).Of(parent); r.State != "" && p.Mode(s.Group, parent).CoversLite() {
			subscriber := p.subscriber(s.Group, r)
			g.groups = append(g.groups, liteSubscriber{subscriber, p.liteReaders(subscriber, parent)})
		}
		hasBothOffsets := p.Meta.HasOffsets(s.Group, parent) && p.Meta.Offsets.HasLite(s.Group, parent)
		if hasBothOffsets && p.Meta.KeepsUnconsumed() {
			g.inParent[s.Group] = p.progressInParent(s.Group, parent)
		}
	}
	g.awaits = p.awaitsSubscription(all, parent)
	return g
}

// liteReaders returns a function for a subscriber's reader of a lite topic of a parent. That omits
// what the group has finished in the parent's own queues, also if it is now bound to another parent.
func (p *Policy) liteReaders(subscriber reader, parent string) func(queue string) reader {
	group := subscriber.group
	own := func(queue string) reader { return subscriber.at(p.Queue(progress.Scope{Group: group}, queue, 0)) }
	if !p.Mode(group, parent).ReadsOnlyOwnQueues() {
		return own
	}
	inParent := p.progressInParent(group, parent)
	return func(queue string) reader { return inParent.narrow(own(queue)) }
}

// Allows reports whether a lite topic may be deleted, and what the groups would lose.
func (g LiteGate) Allows(queue string) (lost []Backlog, ok bool) {
	if g.isAheadOfParent(queue) {
		return nil, false
	}
	for _, s := range g.groups {
		r := s.readerOf(queue)
		inFlight := g.policy.Queue(progress.Scope{Group: r.group}, queue, 0).InFlight
		switch {
		case inFlight > 0 || g.policy.keepsAny(r):
			return nil, false
		case r.lag > 0:
			lost = append(lost, Backlog{r.group, g.parent, r.lag})
		}
	}
	return lost, !g.awaits || !g.policy.hasDurable(store.QueueID{Topic: queue}, 0)
}

// isAheadOfParent reports whether a group has finished a stored message only in its lite topic.
// Without that offset, the parent would keep the message again.
func (g LiteGate) isAheadOfParent(queue string) bool {
	first := g.policy.Storage.Store().MinOffset(queue, 0)
	for group, inParent := range g.inParent {
		committed, _ := g.policy.Meta.Offsets.Query(group, queue, 0)
		if inParent.firstUnread(store.QueueID{Topic: queue}, first, committed) < committed {
			return true
		}
	}
	return false
}

// Report reports results of Allows, once for each group.
func (g LiteGate) Report(lost []Backlog) {
	for _, sum := range total(slices.Values(lost)) {
		g.policy.report(sum, deletedForExpiry)
	}
}

// LiteTopics returns the lite topics by parent.
func (p *Policy) LiteTopics() map[string][]string {
	byParent := make(map[string][]string)
	for queue := range p.Meta.LiteQueues("") {
		byParent[lite.Topic(queue).Owner()] = append(byParent[lite.Topic(queue).Owner()], queue)
	}
	return byParent
}
