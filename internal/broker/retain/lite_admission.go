package retain

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/pocketmq/pocketmq/internal/rocketmq/lite"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/store"
)

// A lite group stores an offset in each lite topic of its parent. See docs/internals/space.md, "New lite groups".

// AdmitLiteGroup refuses a group whose offsets lack room. joining has the groups that were
// admitted for the same parent, but may not read it yet.
func (p *Policy) AdmitLiteGroup(ctx context.Context, group, parent string, joining []string) error {
	groups := append(slices.Clone(joining), group)
	subscribed, unstored := p.liteReaders(parent, groups)
	newcomers := slices.DeleteFunc(groups, func(g string) bool { return subscribed[g] })
	if subscribed[""] && len(newcomers) > 0 { // the first one gets what has awaited a subscription
		newcomers = newcomers[1:]
	}
	queues, purpose, remedy := unstored, store.ForCleaning, "give up its backlog (Admin.DeleteSubscription)"
	if slices.Contains(newcomers, group) {
		queues, purpose, remedy = slices.Repeat(p.liteQueues()[parent], len(newcomers)), store.ForOutcome, "let the other groups consume their backlog"
	}
	err := p.Storage.Store().AdmitReaders(ctx, queues, purpose)
	full, isFull := errors.AsType[*store.DiskFullError](err)
	if !isFull {
		return err
	}
	enlarge := "free %d KiB of disk space"
	if full.Max > 0 {
		enlarge = "raise BrokerConfig.MaxBytes by %d KiB"
	}
	return protocol.Errorf(protocol.ServiceNotAvailable, "%s %s has no room for the offsets of consumer group %s in the lite topics of %s: %s, or %s",
		protocol.RemarkDiskFull, p.Env.Name, group, parent, fmt.Sprintf(enlarge, (full.Min-full.Free)>>10+1), remedy)
}

// liteReaders returns the groups that keep a parent's lite topics. unstored has a lite topic for each offset that
// is yet to be stored by a bound group, or by one of some further groups in that parent.
func (p *Policy) liteReaders(parent string, further []string) (subscribed map[string]bool, unstored []string) {
	subscribed = make(map[string]bool)
	for r := range p.readers() {
		owner, _, isLite := lite.Topic(r.queue.Topic).Split()
		if !isLite || r.expired {
			continue
		}
		if owner == parent {
			subscribed[r.group] = true
		}
		joins := owner == parent && (r.group == "" || slices.Contains(further, r.group))
		if (joins || p.IsBound(r.group, owner)) && p.isNewInLightQueue(r) {
			unstored = append(unstored, r.queue.Topic)
		}
	}
	return subscribed, unstored
}
