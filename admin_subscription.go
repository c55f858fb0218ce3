package pocketmq

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/pocketmq/pocketmq/internal/broker/groups"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// Subscription is the durable record that a consumer group reads a topic. With
// BrokerConfig.KeepUnconsumed, brokers keep its backlog. Otherwise they report its deletion.
// docs/reference/retention.md says when it begins and ends. RocketMQ has no equivalent.
type Subscription struct {
	Group, Topic string
	Backlog      int64 // stored messages that the group has not finished, without retries
	Declared     bool  // by CreateSubscription or a config; it does not expire
	// Unused is how long the group's consumers have run since one of them read the topic, counted in steps.
	Unused time.Duration
	// Expired means that Unused has reached the retention time. Only the durable messages that
	// were stored until then are still kept.
	Expired bool
}

// Subscriptions returns the subscriptions of a consumer group, or with "" of all groups, sorted by
// group and topic. If some masters fail, the results of the others are returned with an error.
//
// Errors: ErrIllegalName, ErrUnreachable, ErrTimeout; ErrNotSupported at RocketMQ.
func (a *Admin) Subscriptions(ctx context.Context, group string) (list []Subscription, _ error) {
	if group != "" {
		if err := a.requireGroup(ctx, group); err != nil {
			return nil, err
		}
	}
	found, err := resultWithin(ctx, a, "list subscriptions", func(ctx context.Context) ([]protocol.SubscriptionBacklog, error) {
		return a.impl.Subscriptions(ctx, group)
	})
	for _, s := range found {
		list = append(list, Subscription{
			Group: s.Group, Topic: s.Record.Topic, Backlog: s.Backlog, Unused: time.Duration(s.Record.UnusedMillis) * time.Millisecond,
			Declared: s.Record.State == protocol.SubscriptionDeclared, Expired: s.Record.State == protocol.SubscriptionExpired,
		})
	}
	return list, err
}

// CreateSubscription declares that a consumer group reads a topic, before its first consumer runs.
// The topic need not exist. In queues without a committed offset, the group starts at the oldest
// message. The subscription lasts until DeleteSubscription or DeleteGroup.
//
// Errors: those of Subscriptions; ErrInvalidConfig for a system group; ErrNotFound for an unknown
// group with DisableAutoCreateGroup.
func (a *Admin) CreateSubscription(ctx context.Context, group, topic string) error {
	return a.setSubscription(ctx, "create", group, topic, protocol.SubscriptionDeclared)
}

// DeleteSubscription gives up a group's backlog in a topic, including its popped messages: retention deletes
// it without a report. The retries of pulled messages stay until DeleteGroup. A durable topic without
// another subscription keeps all its messages.
//
// The offsets stay, and the group's next consumer of the topic begins the subscription again. So do
// a consumer that is still assigned one of its queues, commits that a returning slave hands over, and
// the restart of a broker whose config declares it. Deleting a missing subscription succeeds.
//
// Errors: those of Subscriptions; ErrIllegalOperation while a member subscribes to the topic.
func (a *Admin) DeleteSubscription(ctx context.Context, group, topic string) error {
	return a.setSubscription(ctx, "delete", group, topic, protocol.SubscriptionDeleted)
}

func (a *Admin) setSubscription(ctx context.Context, verb, group, topic string, state protocol.SubscriptionState) error {
	if err := cmp.Or(a.checkGroup(group), message.CheckTopic(topic)); err != nil {
		return err
	}
	if err := groups.CheckRecordable(group, topic); err != nil {
		return fmt.Errorf("%w: %w", ErrInvalidConfig, err)
	}
	return a.withTimeout(ctx, fmt.Sprintf("%s subscription of group %s to topic %s", verb, group, topic), func(ctx context.Context) error {
		return a.impl.SetSubscription(ctx, group, topic, state)
	})
}
