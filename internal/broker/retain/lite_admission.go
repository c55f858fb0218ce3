package retain

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/pocketmq/pocketmq/internal/rocketmq/remark"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/store"
)

// A lite group stores an offset in each lite topic of its parent. No share covers any number of groups, so the
// broker admits a group before it binds it. One with a subscription keeps the backlog anyway, so it may take the room
// of the other subscriptions, and exceed MaxBytes. One without must leave their room.

// AdmitLiteGroup refuses a group whose offsets lack room. joining has the groups that were admitted for the
// same parent, but do not read it yet.
func (p *Policy) AdmitLiteGroup(ctx context.Context, group, parent string, joining []string) error {
	gate := p.LiteGate(parent)
	holds := func(name string) bool {
		return slices.ContainsFunc(gate.groups, func(s liteSubscriber) bool { return s.group == name && !s.expired })
	}
	isFirst := len(joining) == 0 && !slices.ContainsFunc(gate.groups, func(s liteSubscriber) bool { return p.IsBound(s.group, parent) })
	if isFirst && holds(group) { // sends have left its room, and nothing else would free its backlog
		return nil
	}
	remedy := "try again when the other groups have consumed. If it still does not fit, give up its backlog (Admin.DeleteSubscription)"
	if !holds(group) {
		joining = slices.DeleteFunc(slices.Clone(joining), holds)
		remedy = "let the other groups consume their backlog"
	}
	readers := len(joining) + 1
	if gate.awaits { // the rules count the first one
		readers--
	}
	err := p.Storage.Store().AdmitReaders(ctx, parent, readers, holds(group))
	full, isFull := errors.AsType[*store.DiskFullError](err)
	if !isFull {
		return err
	}
	missingKiB := (full.Min-full.Free)>>10 + 1
	enlarge := fmt.Sprintf("free %d KiB of disk space", missingKiB)
	if full.Max > 0 { // the shares grow with the limit
		enlarge = fmt.Sprintf("raise BrokerConfig.MaxBytes by %d KiB", missingKiB*5/4+64)
	}
	return protocol.Errorf(protocol.ServiceNotAvailable, "%s %s %s offsets of consumer group %s in the lite topics of %s: %s, or %s",
		protocol.RemarkDiskFull, p.Env.Name, remark.NoRoom, group, parent, enlarge, remedy)
}
