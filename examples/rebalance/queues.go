package main

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/examples/internal/walk"
)

// tooMany: 5 consumers on 4 queues, and the remedy.
func tooMany(ctx context.Context, first *team, h *walk.Owners) error {
	t := *first
	t.group, t.topic, t.strategy = "auditors", audit, strategyOf("AVG")
	t.members, t.printed = make(map[string]*pocketmq.Consumer), make(map[string]bool)
	t.handler = func(context.Context, []*pocketmq.MessageExt) error { return nil }

	t.story.Step("Five consumers on four queues")
	t.story.Say(`A queue is not divided further, so a group never has more active consumers than the topic has queues.
		The fifth of this other group, with AVG, is a standby. It takes over when another one leaves.`)
	t.story.Line("")
	if err := t.story.Clock.Sleep(ctx, 15*time.Second); err != nil {
		return err
	}
	since := t.log.Len()
	h.Note(t.story.Clock.Now(), "5 consumers, 4 queues")
	if err := t.hire(ctx, "ed", "fay", "gus", "hope", "ivo"); err != nil {
		return err
	}
	if err := t.idles(ctx, since, "ivo"); err != nil {
		return err
	}
	if err := t.settle(ctx, since, 30*time.Second, queuesOf(audit, 2)); err != nil {
		return err
	}
	t.story.Checked("ivo holds nothing, and the event ConsumerIdle reported it")

	t.story.Step("The remedy: more queues")
	t.story.Say(`Queues can be added at run time, here up to 4 on each broker. Each consumer sees them at its next route
		refresh, every RouteRefresh, 30 s. Until all have refreshed, a queue may have two owners. Make the number of
		queues a multiple of the number of consumers, with room to grow: 8 for 5 are 2 2 2 1 1.`)
	t.story.Line("")
	if err := t.story.Clock.Sleep(ctx, 15*time.Second); err != nil {
		return err
	}
	since = t.log.Len()
	h.Note(t.story.Clock.Now(), "audit gets 8 queues")
	if err := t.cluster.Admin().CreateTopic(ctx, pocketmq.TopicConfig{Name: audit, ReadQueues: 4}); err != nil {
		return err
	}
	if err := t.settle(ctx, since, time.Minute, queuesOf(audit, 4)); err != nil {
		return err
	}
	return t.story.Clock.Sleep(ctx, 10*time.Second)
}

// autoCreated: an auto-created topic, compared with one created on all brokers.
func autoCreated(ctx context.Context, t *team) error {
	const surprise = "surprise"
	t.story.Step("A topic created by its first message is on every broker")
	t.story.Say(`"surprise" does not exist. The producer finds no route and sends to any broker, which creates the topic
		and has the other brokers create it too. In RocketMQ it can stay on the first one. "orders" was created beforehand.`)
	t.story.Line("")
	producer, err := t.cluster.StartProducer(ctx, pocketmq.ProducerConfig{InstanceName: "shop"})
	if err != nil {
		return err
	}
	since := t.log.Len()
	went := make(map[string]map[string]int)
	for _, topic := range []string{surprise, orders} {
		went[topic] = make(map[string]int)
		for range 40 {
			result, err := producer.Send(ctx, &pocketmq.Message{Topic: topic, Body: []byte("hello")})
			if err != nil {
				return err
			}
			went[topic][result.Queue.BrokerName]++
		}
		t.story.Line("40 messages to %-10s  broker-a %2d  broker-b %2d", topic, went[topic]["broker-a"], went[topic]["broker-b"])
	}
	if len(went[surprise]) != 2 || len(went[orders]) != 2 {
		return fmt.Errorf("%q is on %d brokers and %q on %d, expected 2 each", surprise, len(went[surprise]), orders, len(went[orders]))
	}
	route, err := t.cluster.Admin().Route(ctx, surprise)
	if err != nil {
		return err
	}
	if len(route.Queues) != 2 {
		return fmt.Errorf("the route of %q has %d brokers", surprise, len(route.Queues))
	}
	err = t.log.Await(ctx, 10*time.Second, "the route of the new topic is reported as an event", func() bool {
		_, ok := walk.Find(t.log.Since(since), func(e pocketmq.RouteChanged) bool { return slices.Contains(e.Topics, surprise) })
		return ok
	})
	if err != nil {
		return err
	}
	t.story.Line("")
	t.story.Checked("%q has %d queues on each broker. Admin.CreateTopic chooses another number", surprise, route.Queues[0].WriteQueues)
	return nil
}
