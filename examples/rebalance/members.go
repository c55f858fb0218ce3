package main

import (
	"context"
	"fmt"
	"time"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/examples/internal/walk"
)

// start: 16 queues and 3 consumers.
func start(ctx context.Context, t *team, h *walk.Owners) error {
	t.story.Step("Three consumers share 16 queues")
	t.story.Say(`A topic is a number of queues on its brokers; "orders" has 8 on broker-a and 8 on broker-b, a0 to b7
		for short. Within a group each queue belongs to one consumer. There is no coordinator: each member queries
		a broker for the group's members, sorts the queues, sorts the members, and computes its own assignment.
		The results agree because of two rules: all see the same lists, and all use the same strategy, %s here.`, t.strategy.name)
	t.story.Line("")
	if err := t.hire(ctx, "anna", "bert", "carla"); err != nil {
		return err
	}
	h.Note(t.story.Clock.Now(), "3 consumers start")
	for _, e := range t.log.Since(0) {
		if e, ok := e.(pocketmq.BrokerRegistered); ok {
			t.story.At(t.story.Clock.At(e.Time), "%s registered at the name server %s; so clients find it", e.Broker, e.Node)
		}
	}
	return t.settle(ctx, 0, time.Minute, ordersQueues())
}

// join: a fourth one.
func join(ctx context.Context, t *team, h *walk.Owners) error {
	t.story.Step("A fourth one joins")
	t.story.Say(`A consumer that starts sends heartbeats to the brokers. They notify the members, and all rebalance.
		The old owner of a queue commits its offset, and the new owner resumes there. Messages that were being
		handled meanwhile are redelivered: make handlers idempotent.`)
	t.story.Line("")
	if err := t.story.Clock.Until(ctx, 20*time.Second); err != nil {
		return err
	}
	since := t.log.Len()
	h.Note(t.story.Clock.Now(), "dora joins")
	if err := t.hire(ctx, "dora"); err != nil {
		return err
	}
	return t.settle(ctx, since, 30*time.Second, ordersQueues())
}

// leave: a member closes, and unregisters.
func leave(ctx context.Context, t *team, h *walk.Owners) error {
	t.story.Step("One leaves")
	t.story.Say(`bert is closed: he commits his offsets and unregisters, so the others are notified at once.`)
	t.story.Line("")
	if err := t.story.Clock.Until(ctx, 40*time.Second); err != nil {
		return err
	}
	since := t.log.Len()
	h.Note(t.story.Clock.Now(), "bert leaves")
	bert := t.members["bert"]
	delete(t.members, "bert")
	if err := bert.Close(); err != nil {
		return err
	}
	left, err := t.leftSince(ctx, since, "bert")
	if err != nil {
		return err
	}
	if left.Reason != "unregistered" {
		return fmt.Errorf("bert left for the reason %q", left.Reason)
	}
	return t.settle(ctx, since, 30*time.Second, ordersQueues())
}
