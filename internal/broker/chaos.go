package broker

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/pocketmq/pocketmq/internal/faultinject/chaos"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/protocol"
)

// ChaosDelays reports whether an injected fault may be keeping a consumer group from its messages.
func (b *Broker) ChaosDelays(group string) bool { return b.cfg.Chaos.Delays(group) }

// chaosTarget implements chaos.Broker.
type chaosTarget struct{ *Broker }

func (b chaosTarget) Env() *node.Env { return &b.env }

func (b chaosTarget) NextOffset(topic string, queue int) int64 {
	return b.storage.Store().NextOffset(topic, queue)
}

func (b chaosTarget) Reader(group, topic string, queue int, s *node.Session) (r chaos.Reader) {
	r.Committed, _ = b.meta.Offsets.Query(group, topic, queue)
	if s != nil && b.members.Subscribes(group, s.ID) && !b.members.Broadcasts(group) {
		r.Member, r.Orderly = b.members.ClientID(group, s.ID), b.locks.Holds(group, time.Now())
	}
	return r
}

func (b chaosTarget) Members(group string) map[string]protocol.Handler {
	members := make(map[string]protocol.Handler)
	for _, master := range mastersOf(b.cluster()) {
		maps.Copy(members, master.members.Peers(group))
	}
	return members
}

func (b chaosTarget) CheckTransaction(ctx context.Context, position int64, sender *node.Session) int {
	return b.transactions.CheckTwice(ctx, position, sender)
}

func (b chaosTarget) HasOfficialClients() bool { return b.unnamedConns.Load() > 0 }

func (b chaosTarget) HasLocks() bool {
	return slices.ContainsFunc(b.members.Names(), func(group string) bool { return b.locks.Holds(group, time.Now()) })
}

func (b chaosTarget) Quiesce(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, 500*time.Millisecond) // half of a send's first attempt
	defer cancel()
	b.pop.Drain(ctx)
	b.send.Wait(ctx)
}
