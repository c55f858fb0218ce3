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
)

// forwardThroughChain sends one message through three groups, of which the last sets a timer.
func forwardThroughChain(t *testing.T, cfg pocketmq.ConsumerConfig, work time.Duration, createdBySend ...string) {
	topics := map[string]int{"orders": 2, "billing": 2, "mail": 2, "reminders": 2}
	for _, name := range createdBySend {
		delete(topics, name)
	}
	c := run(t, pocketmq.ClusterConfig{Topics: topics})
	p := producer(t, c, pocketmq.ProducerConfig{})
	for topic, next := range map[string]pocketmq.Message{
		"orders": {Topic: "billing"}, "billing": {Topic: "mail"}, "mail": {Topic: "reminders", Delay: 30 * time.Minute},
	} {
		cfg.Group, cfg.Subscriptions, next.Body = topic, all(topic), []byte("m")
		cfg.Handler = func(ctx context.Context, _ []*pocketmq.MessageExt) error {
			time.Sleep(work)
			_, err := p.Send(ctx, &next)
			return err
		}
		consumer(t, c, cfg)
	}
	mqtest.Publish(t, c, text("orders", "m"))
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
			c := run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 4}})
			var got inbox
			consumer(t, c, pocketmq.ConsumerConfig{Group: "G", Subscriptions: all("T"), Handler: func(_ context.Context, msgs []*pocketmq.MessageExt) error {
				got.put("", msgs)
				return nil
			}})
			mqtest.Publish(t, c, text("T", "before"))
			mqtest.WaitConsumed(t, c, "G")
			require.Contains(t, got.bodies(), "before")
			require.NoError(t, c.Kill("broker-a", 0))
			require.NoError(t, c.Restart(t.Context(), "broker-a", 0))
			mqtest.Publish(t, c, text("T", "after"))
			mqtest.WaitConsumed(t, c, "G")
			assert.Contains(t, got.bodies(), "after")
		})
	}
}

func TestFastForwardTakesOneStepOverTimersThatNoConsumerReads(t *testing.T) {
	t.Parallel()
	for _, brokers := range [][]string{{"a"}, {"a", "b"}} {
		synctest.Test(t, func(t *testing.T) {
			c := run(t, pocketmq.ClusterConfig{Groups: groups(brokers...), Topics: map[string]int{"unread": 1, "T": 1}})
			consumer(t, c, pocketmq.ConsumerConfig{Group: "G", Subscriptions: all("T"), MaxReconsume: 2, Handler: func(context.Context, []*pocketmq.MessageExt) error {
				return errors.New("failure")
			}})
			n, p := testenv.Size(1000, 30000), producer(t, c, pocketmq.ProducerConfig{})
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
	bubble(t, func(t *testing.T) {
		c := run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}})
		p := producer(t, c, pocketmq.ProducerConfig{})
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
	bubble(t, func(t *testing.T) {
		c := run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1, "loop": 1, "later": 1}})
		p := producer(t, c, pocketmq.ProducerConfig{})
		hang := func(ctx context.Context, _ []*pocketmq.MessageExt) error { <-ctx.Done(); return ctx.Err() }
		consumer(t, c, pocketmq.ConsumerConfig{Group: "hung", Subscriptions: all("T"), Handler: hang})
		consumer(t, c, pocketmq.ConsumerConfig{Group: "hung2", Subscriptions: all("T"), Handler: hang, Model: pocketmq.Broadcasting})
		consumer(t, c, pocketmq.ConsumerConfig{Group: "sound", Subscriptions: all("T"), Handler: func(context.Context, []*pocketmq.MessageExt) error { return nil }})
		consumer(t, c, pocketmq.ConsumerConfig{Group: "loop", Subscriptions: all("loop"), Handler: func(ctx context.Context, _ []*pocketmq.MessageExt) error {
			time.Sleep(100 * time.Millisecond)
			_, err := p.Send(ctx, text("loop", "m"))
			return err
		}})
		simpleConsumer(t, c, pocketmq.SimpleConsumerConfig{})
		mqtest.Publish(t, c, text("T", "1"), text("T", "2"), text("loop", "m"), &pocketmq.Message{Topic: "later", Body: []byte("m"), Delay: time.Minute})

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
	bubble(t, func(t *testing.T) {
		c := run(t, pocketmq.ClusterConfig{Groups: groups("a", "b"), Topics: map[string]int{"T": 1}})
		consumer(t, c, pocketmq.ConsumerConfig{Group: "G", Subscriptions: all("T"), Handler: func(context.Context, []*pocketmq.MessageExt) error { return nil }})
		require.NoError(t, c.Kill("b", 0))
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		assert.ErrorContains(t, c.WaitGroup(ctx, "G", func(st pocketmq.GroupStatus) bool { return st.LagUnknown == "" }), "lag unknown: ")
	})
}
