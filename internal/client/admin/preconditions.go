package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/pocketmq/pocketmq/protocol"
)

// ErrExists reports a topic or consumer group that a call must not replace.
var ErrExists = errors.New("already exists")

// errNoGroup has the response code of a broker that does not know a consumer group.
func errNoGroup(name string) error {
	return protocol.Tagged("no broker has a group "+name, protocol.Errorf(protocol.SubscriptionGroupNotExist, "unknown group"))
}

// RequireGroup fails for a consumer group that no broker has. It passes if the settings cannot
// be read, as without an admin account: the caller's own requests report other errors.
func (a *Admin) RequireGroup(ctx context.Context, name string) error {
	if c, err := a.groupConfig(ctx, name); c == nil && err == nil {
		return errNoGroup(name)
	}
	return nil
}

// The checks below pass without Config.Preconditions. They are not atomic with the change.

func (a *Admin) requireNewTopic(ctx context.Context, topic string) error {
	if !a.cfg.Preconditions {
		return nil
	}
	_, err := a.routedGroups(ctx, topic)
	if errors.Is(err, protocol.ErrNoRoute) {
		err = nil
		if !a.isOnStopped(ctx, topic) {
			return nil
		}
	}
	return cmp.Or(err, protocol.Tagged("topic "+topic+" exists", ErrExists))
}

// isOnStopped reports whether a stopped broker group is known to have a topic.
func (a *Admin) isOnStopped(ctx context.Context, topic string) bool {
	ctx, cancel := a.limit(ctx)
	defer cancel()
	known, _ := a.client.AbsentBrokers(ctx, topic) // RocketMQ's name servers cannot tell
	own, _ := a.absent(ctx, topic)
	return slices.ContainsFunc(known, func(name string) bool { return slices.Contains(own, name) })
}

func (a *Admin) requireNewGroup(ctx context.Context, name string) error {
	if !a.cfg.Preconditions {
		return nil
	}
	c, err := a.groupConfig(ctx, name)
	if err == nil && c != nil {
		return protocol.Tagged("group "+name+" exists", ErrExists)
	}
	return err
}

func (a *Admin) requireNoMembers(ctx context.Context, group string) error {
	if !a.cfg.Preconditions {
		return nil
	}
	g, err := a.Connections(ctx, group)
	if n := len(g.Members); err == nil && n > 0 {
		return protocol.Tagged(fmt.Sprintf("it has %d member(s), which would create it again: stop them first", n), protocol.ErrIllegalOperation)
	}
	return err
}

func (a *Admin) requireSubscription(ctx context.Context, group, topic string) error {
	if !a.cfg.Preconditions {
		return nil
	}
	list, err := a.Subscriptions(ctx, group)
	if slices.ContainsFunc(list, func(s protocol.SubscriptionBacklog) bool { return s.Record.Topic == topic }) {
		return nil
	}
	return cmp.Or(err, protocol.Tagged("the group has no subscription to topic "+topic, protocol.ErrNotFound))
}
