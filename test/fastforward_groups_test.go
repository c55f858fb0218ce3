package pocketmq_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/testutil/testenv"
	"github.com/pocketmq/pocketmq/mqtest"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// forwardThroughChain sends one message through three groups, of which the last sets a timer.
func forwardThroughChain(t *testing.T, cfg pocketmq.ConsumerConfig, work time.Duration, createdBySend ...string) {
	topics := map[string]int{"orders": 2, "billing": 2, "mail": 2, "reminders": 2}
	for _, name := range createdBySend {
		delete(topics, name)
	}
	c := rig.Run(t, pocketmq.ClusterConfig{Topics: topics})
	p := rig.Producer(t, c, pocketmq.ProducerConfig{})
	for topic, next := range map[string]pocketmq.Message{
		"orders": {Topic: "billing"}, "billing": {Topic: "mail"}, "mail": {Topic: "reminders", Delay: 30 * time.Minute},
	} {
		cfg.Group, cfg.Subscriptions, next.Body = topic, rig.All(topic), []byte("m")
		cfg.Handler = func(ctx context.Context, _ []*pocketmq.MessageExt) error {
			time.Sleep(work)
			_, err := p.Send(ctx, &next)
			return err
		}
		rig.Consumer(t, c, cfg)
	}
	mqtest.Publish(t, c, rig.Text("orders", "m"))
	mqtest.FastForward(t, c, time.Hour)
	assert.Len(t, mqtest.Messages(t, c, "reminders"), 1)
	assert.Empty(t, mqtest.Scheduled(t, c))
}

func TestFastForwardWaitsForAChainOfGroups(t *testing.T) {
	t.Parallel()
	for name, cfg := range map[string]pocketmq.ConsumerConfig{
		"clustering": {}, "orderly": {Orderly: true}, "broadcasting": {Model: pocketmq.Broadcasting}, "pop": {Pop: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			for range testenv.Size(2, 20) {
				synctest.Test(t, func(t *testing.T) { forwardThroughChain(t, cfg, 4*time.Second) })
			}
			synctest.Test(t, func(t *testing.T) { forwardThroughChain(t, cfg, time.Second, "billing", "mail") })
		})
	}
}

func TestFastForwardWaitsForAChainInRealTime(t *testing.T) {
	t.Parallel()
	for i := range testenv.Size(2, 200) {
		t.Run(fmt.Sprint(i), func(t *testing.T) {
			t.Parallel()
			forwardThroughChain(t, pocketmq.ConsumerConfig{}, 50*time.Millisecond)
		})
	}
}

func TestWaitConsumedAfterARestartInRealTime(t *testing.T) {
	t.Parallel()
	for i := range testenv.Size(2, 200) {
		t.Run(fmt.Sprint(i), func(t *testing.T) {
			t.Parallel()
			c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 4}})
			var got rig.Inbox
			rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "G", Subscriptions: rig.All("T"), Handler: func(_ context.Context, msgs []*pocketmq.MessageExt) error {
				got.Put("", msgs)
				return nil
			}})
			mqtest.Publish(t, c, rig.Text("T", "before"))
			mqtest.WaitConsumed(t, c, "G")
			require.Contains(t, got.Bodies(), "before")
			require.NoError(t, c.Kill("broker-a", 0))
			require.NoError(t, c.Restart(t.Context(), "broker-a", 0))
			mqtest.Publish(t, c, rig.Text("T", "after"))
			mqtest.WaitConsumed(t, c, "G")
			assert.Contains(t, got.Bodies(), "after")
		})
	}
}

func TestFastForwardTakesOneStepOverTimersThatNoConsumerReads(t *testing.T) {
	t.Parallel()
	for _, brokers := range [][]string{{"a"}, {"a", "b"}} {
		synctest.Test(t, func(t *testing.T) {
			c := rig.Run(t, pocketmq.ClusterConfig{Groups: groups(brokers...), Topics: map[string]int{"unread": 1, "T": 1}})
			rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "G", Subscriptions: rig.All("T"), MaxReconsume: 2, Handler: func(context.Context, []*pocketmq.MessageExt) error {
				return errors.New("failure")
			}})
			n, p := testenv.Size(1000, 30000), rig.Producer(t, c, pocketmq.ProducerConfig{})
			send := func(m *pocketmq.Message) {
				_, err := p.Send(t.Context(), m)
				require.NoError(t, err)
			}
			var want []string
			for i := range n {
				send(&pocketmq.Message{Topic: "unread", Body: fmt.Append(nil, n-i), Delay: time.Duration(n-i) * time.Second})
				want = append(want, fmt.Sprint(i+1))
			}
			send(&pocketmq.Message{Topic: "T", Body: []byte("read"), Delay: time.Duration(n-50) * time.Second})
			began := time.Now()
			mqtest.FastForward(t, c, time.Duration(n-1)*time.Second)
			assert.Less(t, time.Since(began), time.Duration(len(brokers))*100*time.Millisecond, "a step takes 1 ms")
			assert.Len(t, mqtest.DeadLetters(t, c, "G"), 1, "its retries take 40 s")
			got := messageBodies(mqtest.Messages(t, c, "unread"))
			require.Len(t, got, n-1)
			if len(brokers) == 1 {
				assert.Equal(t, want[:n-1], got)
			}
			assert.Equal(t, want[:50], got[:50], "the first steps also keep the order between brokers")
		})
	}
}

func TestFastForwardTakesOneStepOverADelayLevelThatNoConsumerReads(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}})
		p := rig.Producer(t, c, pocketmq.ProducerConfig{})
		var want []string
		for i := range 300 {
			m := &pocketmq.Message{Topic: "T", Body: fmt.Append(nil, i), DelayLevel: 16}
			if i%100 == 50 {
				m.DelayLevel, m.Delay = 0, 30*time.Minute
			}
			_, err := p.Send(t.Context(), m)
			require.NoError(t, err)
			want = append(want, string(m.Body))
			time.Sleep(100 * time.Millisecond)
		}
		began := time.Now()
		mqtest.FastForward(t, c, 1000*time.Hour)
		assert.Less(t, time.Since(began), 50*time.Millisecond)
		assert.Equal(t, want, messageBodies(mqtest.Messages(t, c, "T")))
	})
}

func TestFastForwardReportsTheGroupsThatItGaveUpOn(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1, "loop": 1, "later": 1}})
		p := rig.Producer(t, c, pocketmq.ProducerConfig{})
		hang := func(ctx context.Context, _ []*pocketmq.MessageExt) error { <-ctx.Done(); return ctx.Err() }
		rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "hung", Subscriptions: rig.All("T"), Handler: hang})
		rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "hung2", Subscriptions: rig.All("T"), Handler: hang, Model: pocketmq.Broadcasting})
		rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "sound", Subscriptions: rig.All("T"), Handler: func(context.Context, []*pocketmq.MessageExt) error { return nil }})
		rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "loop", Subscriptions: rig.All("loop"), Handler: func(ctx context.Context, _ []*pocketmq.MessageExt) error {
			time.Sleep(100 * time.Millisecond)
			_, err := p.Send(ctx, rig.Text("loop", "m"))
			return err
		}})
		rig.SimpleConsumer(t, c, pocketmq.SimpleConsumerConfig{})
		mqtest.Publish(t, c, rig.Text("T", "1"), rig.Text("T", "2"), rig.Text("loop", "m"), &pocketmq.Message{Topic: "later", Body: []byte("m"), Delay: time.Minute})

		began := time.Now()
		stalled, err := c.FastForwardAndReport(t.Context(), time.Hour)
		require.NoError(t, err)
		assert.Equal(t, []pocketmq.StalledGroup{
			{Group: "G", Reason: "it has no handler and made no progress for 100ms, with a lag of 2"},
			{Group: "hung", Reason: "it made no progress for 5s, with a lag of 2"},
			{Group: "hung2", Reason: "it made no progress for 5s, with a lag of 2"},
			{Group: "loop", Reason: "it kept receiving new messages for 5s"},
		}, stalled)
		assert.Less(t, time.Since(began), 12*time.Second, "it waits for all groups at once")
		assert.Len(t, mqtest.Messages(t, c, "later"), 1)
		assert.NoError(t, c.FastForward(t.Context(), time.Hour))
	})
}

func TestWaitGroupShowsThatALagIsUnknown(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Groups: groups("a", "b"), Topics: map[string]int{"T": 1}})
		rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "G", Subscriptions: rig.All("T"), Handler: func(context.Context, []*pocketmq.MessageExt) error { return nil }})
		require.NoError(t, c.Kill("b", 0))
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		assert.ErrorContains(t, c.WaitGroup(ctx, "G", func(st pocketmq.GroupStatus) bool { return st.LagUnknown == "" }), "lag unknown: ")
	})
}
