package retain

import (
	"slices"

	"github.com/pocketmq/pocketmq/internal/broker/groups"
	"github.com/pocketmq/pocketmq/internal/broker/progress"
	"github.com/pocketmq/pocketmq/internal/lite"
	"github.com/pocketmq/pocketmq/store"
)

// A subscription to a parent covers all of its lite topics, because a client may subscribe to any
// name later. The exception is a group without any binding that reads the parent's own queues.

// deletedForExpiry is the reason in the report of an expired lite topic.
const deletedForExpiry store.DeletionReason = "expiry"

// LiteGate decides on the expiry of the lite topics of one parent.
type LiteGate struct {
	policy *Policy
	parent string
	keeps  map[string]bool // by subscribed group: KeepUnconsumed spares its backlog
	awaits bool            // see Policy.awaitsSubscription
}

// LiteGate returns the gate for the present subscriptions.
func (p *Policy) LiteGate(parent string) LiteGate {
	g, all := LiteGate{policy: p, parent: parent, keeps: make(map[string]bool)}, make(readership)
	for s := range p.ScopesIn(parent) {
		p.noteReadership(all, s)
		if r := p.Subscriptions(s).Of(parent); r.State != "" && p.coversLite(s.Group, parent) {
			g.keeps[s.Group] = groups.Keeps(r) && p.Meta.KeepsUnconsumed()
		}
	}
	g.awaits = p.awaitsSubscription(all, parent)
	return g
}

func (p *Policy) coversLite(group, parent string) bool {
	return p.Meta.Groups.Lite(group).Parent != "" || !p.Meta.HasOffsets(group, parent)
}

// Allows reports whether a lite topic may be deleted, and what the groups would lose.
func (g LiteGate) Allows(queue string) (lost []Backlog, ok bool) {
	for group, keeps := range g.keeps {
		switch q := g.policy.Queue(progress.Scope{Group: group}, queue, 0); {
		case q.InFlight > 0 || keeps && q.Lag() > 0:
			return nil, false
		case q.Lag() > 0:
			lost = append(lost, Backlog{group, g.parent, q.Lag()})
		}
	}
	return lost, !g.awaits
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
