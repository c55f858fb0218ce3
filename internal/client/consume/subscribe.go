package consume

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/internal/rocketmq/lite"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// CheckLightParent refuses a light queue that could never be found.
func CheckLightParent(topic, parent string) error {
	if !lite.Topic(topic).HasRoute() && parent == "" {
		return protocol.Tagged(fmt.Sprintf("%s is a light queue and has no route: set LightParent to the topic that its messages are sent to",
			topic), protocol.ErrInvalidConfig)
	}
	return nil
}

// Subscribe adds a topic or changes its filter. Before Start it only records the change.
// Afterwards it returns like Start: the brokers know the subscription, queues are taken and start
// offsets are resolved by From. It is refused after Assign. A strategy must not call it.
//
// With a new filter, cached messages that no handler has had are pulled again. Messages that the
// old filter skipped stay skipped.
//
// It retries until ctx ends. The error then names the last failure, and the subscription
// continues in the background until Unsubscribe.
func (c *Consumer) Subscribe(ctx context.Context, topic string, f Filter) error {
	op := fmt.Sprintf("subscription to topic %q", topic)
	if err := cmp.Or(CheckLightParent(topic, c.clientCfg.LightParent), c.checkChange(ctx, op)); err != nil {
		return err
	}
	if err := c.checkSubscription(ctx, topic, f); err != nil {
		return err
	}
	before, subscribed := c.subs.get(topic)
	if !c.subs.set(topic, f, time.Now()) {
		return protocol.Tagged(fmt.Sprintf("%s: %s: the consumer has assigned queues and cannot also subscribe; use another PullConsumer",
			c.Life.Name, op), protocol.ErrInvalidConfig)
	}
	err := c.awaitTopics(ctx, op, topic)
	switch {
	case !errors.Is(err, protocol.ErrAccessDenied):
	case subscribed && !before.internal:
		c.subs.set(topic, before.filter, time.Now()) // the rebalancer repeats the denied round
	default:
		_ = c.Unsubscribe(ctx, topic) // or brokers would deny every heartbeat; the denial matters more
	}
	return err
}

// Unsubscribe removes a topic and starts no more handlers for it. It returns once its running
// handlers have returned, the offsets are committed and the brokers are notified. Before Start it
// only records the change. It ignores a topic that the user has not subscribed to.
//
// If ctx ends while handlers run, the queues are released anyway, the handlers' results are
// ignored, and the error matches protocol.ErrHandlersRunning. An error that names queues means
// that their last offsets may not be stored. A strategy must not call it. A handler of the topic
// waits for itself until ctx ends.
func (c *Consumer) Unsubscribe(ctx context.Context, topic string) error {
	op := fmt.Sprintf("unsubscription from topic %q", topic)
	if err := c.checkChange(ctx, op); err != nil {
		return err
	}
	if sub, _ := c.subs.get(topic); sub.internal {
		return nil
	}
	// Retire first, or a rebalance could release the queues without waiting for their handlers.
	early := c.run.Load()
	if early != nil {
		early.flow.retire(topic, 1)
	}
	c.subs.remove(topic, time.Now())
	r, err := c.awaitStart(ctx)
	if r != nil {
		r.flow.retire(topic, 1)
	}
	if early != nil {
		early.flow.retire(topic, -1)
	}
	if r == nil {
		return err
	}
	defer r.meteredTopics() // drops the topic's meters
	left := r.workers.awaitHandlers(ctx, topic)
	if left > 0 {
		r.popper.abandon(topic)
	}
	r.flow.retire(topic, -1)
	if left > 0 {
		r.rebalancer.trigger(subscribed)
		return c.cfg.opError(op, fmt.Errorf("%d handlers still run, their messages will be redelivered: %w: %w", left, protocol.ErrHandlersRunning, ctx.Err()))
	}
	if err := r.rebalancer.await(ctx, "its last offsets may not be stored", topic); err != nil {
		return c.cfg.opError(op, err)
	}
	return nil
}

// Assign replaces the queues of a polled consumer, which then consumes them regardless of the
// group's members. It is refused if there are subscriptions. Queues that stay keep their
// position, and the others are committed as far as Poll has finished them. A queue that is in no
// route is consumed once it is, and is then kept. Before Start, Assign only records the change.
//
// It returns when the start offsets of new queues are resolved. It retries until ctx ends, and
// then continues in the background. Java: assign.
func (c *Consumer) Assign(ctx context.Context, queues []message.Queue) error {
	const op = "queue assignment"
	if err := c.checkChange(ctx, op); err != nil {
		return err
	}
	topics, ok := c.subs.assign(queues, time.Now())
	if !ok {
		return protocol.Tagged(fmt.Sprintf("%s: %s: the consumer has Subscriptions and cannot also be assigned queues; use another PullConsumer",
			c.Life.Name, op), protocol.ErrInvalidConfig)
	}
	return c.awaitTopics(ctx, op, topics...)
}

// Assignment returns the assigned queues, or else the held ones, sorted. The caller owns the result.
func (c *Consumer) Assignment() []message.Queue {
	if c.Life.State() >= node.Closing {
		return nil
	}
	if queues := c.subs.assignedQueues(); queues != nil {
		return queues
	}
	if r, err := c.running(); err == nil {
		return r.table.assignment("")
	}
	return nil
}

// checkChange refuses a change of the subscriptions after Close, or if it would have to wait and
// ctx has ended.
func (c *Consumer) checkChange(ctx context.Context, op string) error {
	switch {
	case c.Life.State() >= node.Closing:
		return c.Life.ErrClosed()
	case ctx.Err() != nil && c.run.Load() != nil:
		return c.cfg.opError(op, ctx.Err())
	}
	return nil
}

// awaitTopics waits until a started consumer has rebalanced topics.
func (c *Consumer) awaitTopics(ctx context.Context, op string, topics ...string) error {
	r, err := c.awaitStart(ctx)
	if r == nil {
		return err
	}
	if err := r.rebalancer.await(ctx, "the rebalance continues in the background", topics...); err != nil {
		return c.cfg.opError(op, err)
	}
	return nil
}
