package main

import (
	"context"
	"fmt"
	"time"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/examples/internal/walk"
)

// die: a member becomes unresponsive. Its connections stay open, as when a host loses its network or a
// process hangs. (Network().Cut would reset them, as the end of a process does: brokers notice that at once.)
func die(ctx context.Context, t *team, h *walk.Owners, mail *mail) error {
	clock := t.story.Clock
	producer, err := t.cluster.StartProducer(ctx, pocketmq.ProducerConfig{})
	if err != nil {
		return err
	}
	t.story.Step("A consumer dies without notice")
	t.story.Say(`From now on all traffic to and from carla is dropped. To the brokers she is just a quiet member. Only
		after ClientExpire, 120 s, without a heartbeat does the next scan, every 10 s, remove her. Heartbeats
		are sent every 30 s, so that is 90 to 130 s after her death.`)
	t.story.Line("")
	if err := clock.Until(ctx, 60*time.Second); err != nil {
		return err
	}
	since := t.log.Len()
	carla := t.members["carla"]
	hers := carla.Assignment()
	died := clock.Now()
	t.cluster.Network().Drop(carla.ClientID(), "*")
	h.Silent["carla"] = died
	h.Note(died, "carla becomes unresponsive")
	delete(t.members, "carla")

	// One message to each queue. Those in carla's queues, and in queues that the strategy leaves
	// unassigned, wait.
	held := t.holders()
	var waiting, served []pocketmq.MessageQueue
	for _, q := range ordersQueues() {
		if held[q] == "" || held[q] == "carla" {
			waiting = append(waiting, q)
		} else {
			served = append(served, q)
		}
	}
	if err := mail.send(ctx, producer, ordersQueues()); err != nil {
		return err
	}
	sent := clock.Now()
	err = t.log.Await(ctx, 10*time.Second, "the others consume what is in their queues", func() bool { return len(mail.unread(served)) == 0 })
	if err != nil {
		return err
	}
	t.story.At(sent, "a message went to each queue; %d are consumed, %d wait: %s", len(served), len(waiting), short(waiting))

	left, err := t.leftSince(ctx, since, "carla")
	if err != nil {
		return err
	}
	h.Note(clock.At(left.Time), "the brokers drop carla")
	if err := t.settle(ctx, since, 30*time.Second, ordersQueues()); err != nil {
		return err
	}
	return judgeDeath(ctx, t, mail, left, died, hers, waiting)
}

// judgeDeath checks when the brokers expired carla, and what happened to the messages.
func judgeDeath(ctx context.Context, t *team, mail *mail, left pocketmq.MemberLeft, died time.Duration, hers, waiting []pocketmq.MessageQueue) error {
	clock := t.story.Clock
	after := clock.At(left.Time) - died
	if left.Reason != "silent" || after < 90*time.Second-clock.Slack()/2 || after > 130*time.Second+clock.Slack() {
		return fmt.Errorf("carla left for the reason %q, %s after her death; expected: silent, 90 to 130 s", left.Reason, walk.Seconds(after))
	}
	t.story.Checked("a scan expired carla %s after her death", walk.Seconds(after))

	var taken []pocketmq.MessageQueue
	held := t.holders()
	for _, q := range waiting {
		if _, ok := t.members[held[q]]; ok {
			taken = append(taken, q)
		}
	}
	err := t.log.Await(ctx, 10*time.Second, "the new owners consume what waited", func() bool { return len(mail.unread(taken)) == 0 })
	if err != nil {
		return err
	}
	if len(taken) > 0 {
		waited := clock.At(mail.last(taken)) - died
		if waited < after {
			return fmt.Errorf("a message of carla's was consumed %s after her death, before she was out of the group", walk.Seconds(waited))
		}
		t.story.Checked("the messages in her queues waited that long too, then the new owners had them")
	}
	if left := len(waiting) - len(taken); left > 0 {
		if !t.strategy.gaps {
			return fmt.Errorf("%d of carla's queues (%s) have no owner", left, short(hers))
		}
		if n := len(mail.unread(waiting)); n != left {
			return fmt.Errorf("%d messages wait in %d queues without an owner", n, left)
		}
		t.story.Checked("%d queues have no owner, and their messages wait: %s reassigns nothing", left, t.strategy.name)
	}
	return nil
}
