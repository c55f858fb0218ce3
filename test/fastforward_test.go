package pocketmq_test

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/mqtest"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

func messageBodies(msgs []*pocketmq.MessageExt) (bodies []string) {
	for _, m := range msgs {
		bodies = append(bodies, string(m.Body))
	}
	return bodies
}

func TestFastForwardDeliversWhatFallsDueInOrder(t *testing.T) {
	rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 2}, Transport: over})
		sent := mqtest.Publish(t, c,
			&pocketmq.Message{Topic: "T", Body: []byte("1h"), DelayLevel: 17},
			&pocketmq.Message{Topic: "T", Body: []byte("30m"), DelayLevel: 16},
			&pocketmq.Message{Topic: "T", Body: []byte("25m"), Delay: 25 * time.Minute},
			&pocketmq.Message{Topic: "T", Body: []byte("20m"), DelayLevel: 15},
			&pocketmq.Message{Topic: "T", Body: []byte("2h"), DeliverAt: time.Now().Add(2 * time.Hour)},
		)
		began := time.Now()
		mqtest.FastForward(t, c, 30*time.Minute)
		assert.Equal(t, []string{"20m", "25m", "30m"}, messageBodies(mqtest.Messages(t, c, "T")))
		assert.Less(t, time.Since(began), time.Second)

		mqtest.Publish(t, c, &pocketmq.Message{Topic: "T", Body: []byte("later"), DelayLevel: 17})
		var pending []string
		for _, m := range mqtest.Scheduled(t, c) {
			pending = append(pending, fmt.Sprintf("%s %s in %v", m.Topic, m.Body, time.Until(m.Due).Round(time.Second)))
		}
		assert.Equal(t, []string{"T 1h in 30m0s", "T later in 1h0m0s", "T 2h in 1h30m0s"}, pending, "a later message keeps its whole delay")

		p := rig.Producer(t, c, pocketmq.ProducerConfig{})
		_, err := p.Recall(t.Context(), "T", sent[2].RecallHandle)
		assert.ErrorIs(t, err, pocketmq.ErrIllegalOperation, "it was delivered")
		_, err = p.Recall(t.Context(), "T", sent[4].RecallHandle)
		assert.NoError(t, err)
		assert.ErrorIs(t, c.FastForward(t.Context(), -1), pocketmq.ErrInvalidConfig)
	})
}

func TestAFastForwardSurvivesRestartsFailoverAndRetention(t *testing.T) {
	t.Parallel()
	for name, groups := range map[string][]pocketmq.BrokerGroup{"lone": rig.Pair(0, pocketmq.BrokerConfig{}), "failover": rig.Trio()} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				groups[0].Config.CommitLogFileSize, groups[0].Config.Retention = 8<<10, 10*time.Second
				c := rig.RunDurable(t, groups)
				mqtest.Publish(t, c, &pocketmq.Message{Topic: "T", Body: []byte("timer"), Delay: time.Hour})
				for range 8 { // makes the timer worth moving
					mqtest.Publish(t, c, &pocketmq.Message{Topic: "filler", Body: make([]byte, 3000)})
				}
				mqtest.Publish(t, c, &pocketmq.Message{Topic: "T", Body: []byte("level"), DelayLevel: 17})
				due := time.Now().Add(5 * time.Minute)
				mqtest.FastForward(t, c, 55*time.Minute)
				for _, stop := range []func(int64) error{
					func(id int64) error { return c.Kill("broker-a", id) },
					func(id int64) error { return c.Broker("broker-a", id).Close() },
				} {
					time.Sleep(time.Minute)
					id := rig.MasterOf(c)
					require.NoError(t, stop(id))
					if c.Master("broker-a") == nil {
						assert.ErrorIs(t, c.FastForward(t.Context(), time.Hour), pocketmq.ErrNotMaster)
					}
					time.Sleep(10 * time.Second)
					require.NoError(t, c.Restart(t.Context(), "broker-a", id))
				}
				rig.SleepUntil(due.Add(-time.Second))
				assert.Empty(t, mqtest.Messages(t, c, "T"))
				rig.SleepUntil(due.Add(time.Second))
				assert.ElementsMatch(t, []string{"timer", "level"}, messageBodies(mqtest.Messages(t, c, "T")))
			})
		})
	}
}

func TestFastForwardRunsEveryRetryIntoTheDeadLetterQueue(t *testing.T) {
	t.Parallel()
	for _, pop := range []bool{false, true} {
		t.Run(fmt.Sprint("pop=", pop), func(t *testing.T) {
			rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
				c := rig.Run(t, pocketmq.ClusterConfig{Groups: groups("a", "b"), Topics: map[string]int{"T": 2}, Transport: over})
				var calls atomic.Int64
				rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "G", Subscriptions: rig.All("T"), Pop: pop, Handler: func(_ context.Context, msgs []*pocketmq.MessageExt) error {
					time.Sleep(time.Duration(len(msgs[0].Body)) * time.Millisecond)
					calls.Add(1)
					return fmt.Errorf("attempt %d", msgs[0].ReconsumeTimes+1)
				}})
				assert.Nil(t, mqtest.DeadLetters(t, c, "G"))
				mqtest.Publish(t, c, rig.Text("T", "fast"), rig.Text("T", "%50s", "slow"))
				mqtest.FastForward(t, c, 41*time.Second)
				time.Sleep(100 * time.Millisecond)
				require.EqualValues(t, 2*3, calls.Load(), "after 10 s and 30 s")
				if !pop {
					assert.Equal(t, "G", mqtest.Scheduled(t, c)[0].RetryGroup)
				}
				began := time.Now()
				mqtest.FastForward(t, c, 4*time.Hour+46*time.Minute)
				mqtest.WaitConsumed(t, c, "G")
				assert.Less(t, time.Since(began), 5*time.Second)
				assert.EqualValues(t, 2*17, calls.Load())
				dead := mqtest.DeadLetters(t, c, "G")
				require.Len(t, dead, 2)
				assert.Equal(t, "attempt 17", dead[0].LastError())
			})
		})
	}
}

func TestDeadLettersCarryTheHandlersLastError(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		orderly bool
		err     error
		want    string
	}{
		"DeadLetter":         {err: pocketmq.Done(0, pocketmq.DeadLetter(errors.New("bad order"))), want: "bad order"},
		"orderly":            {orderly: true, err: errors.New("bad order"), want: "bad order"},
		"separators and cut": {err: fmt.Errorf("a\x01b\x02\xff%2000s", ""), want: fmt.Sprintf("a?b??%1019s", "")},
	} {
		t.Run(name, func(t *testing.T) {
			rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
				c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}, Transport: over})
				rig.Consumer(t, c, pocketmq.ConsumerConfig{
					Group: "G", Subscriptions: rig.All("T"), Orderly: tc.orderly, MaxReconsume: 1,
					Handler: func(context.Context, []*pocketmq.MessageExt) error { return tc.err },
				})
				mqtest.Publish(t, c, rig.Text("T", "m"))
				mqtest.WaitConsumed(t, c, "G")
				dead := mqtest.DeadLetters(t, c, "G")
				require.Len(t, dead, 1)
				assert.Equal(t, tc.want, dead[0].LastError())
				assert.Nil(t, dead[0].Properties)
			})
		})
	}
}

func TestFastForwardChecksTransactions(t *testing.T) {
	rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}, Transport: over})
		var checks atomic.Int64
		p := rig.Producer(t, c, pocketmq.ProducerConfig{CheckTransaction: func(context.Context, *pocketmq.MessageExt) (pocketmq.TransactionState, error) {
			if checks.Add(1) < 3 {
				return pocketmq.TransactionUnknown, nil
			}
			return pocketmq.TransactionCommit, nil
		}})
		time.Sleep(20 * time.Second)
		_, err := p.SendInTransaction(t.Context(), rig.Text("T", "m"), func(context.Context) (pocketmq.TransactionState, error) { return pocketmq.TransactionUnknown, nil })
		require.NoError(t, err)
		began := time.Now()
		mqtest.FastForward(t, c, 59*time.Second)
		assert.Zero(t, checks.Load())
		mqtest.FastForward(t, c, time.Second)
		assert.EqualValues(t, 1, checks.Load())
		mqtest.FastForward(t, c, time.Hour)
		assert.EqualValues(t, 3, checks.Load())
		assert.Len(t, mqtest.Messages(t, c, "T"), 1)
		assert.Less(t, time.Since(began), time.Second)
	})
}

func TestFastForwardEndsInvisibleTimesAndNothingElse(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		var events rig.EventLog
		c := rig.Run(t, pocketmq.ClusterConfig{Groups: rig.Trio(), Topics: map[string]int{"T": 1}, OnEvent: events.Add})
		co := rig.SimpleConsumer(t, c, pocketmq.SimpleConsumerConfig{InvisibleDuration: 24 * time.Hour})
		mqtest.Publish(t, c, rig.Text("T", "m"))
		first := receiveFor(t, co, time.Second)
		before := len(events.All())
		mqtest.FastForward(t, c, 23*time.Hour)
		assert.Empty(t, receiveFor(t, co, time.Second))
		mqtest.FastForward(t, c, 1000*time.Hour)
		assert.ErrorIs(t, co.Ack(t.Context(), first...), pocketmq.ErrInvalidReceipt)
		assert.Len(t, receiveFor(t, co, time.Second), 1)
		time.Sleep(time.Minute)
		assert.Empty(t, events.All()[before:], "no election, expiry or deletion")
	})
}

func TestWaitConsumedDoesNotWaitForPeriodicCommits(t *testing.T) {
	t.Parallel()
	for name, cfg := range map[string]pocketmq.ConsumerConfig{
		"clustering": {}, "orderly": {Orderly: true}, "broadcasting": {Model: pocketmq.Broadcasting}, "pop": {Pop: true},
	} {
		t.Run(name, func(t *testing.T) {
			rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
				c := rig.Run(t, pocketmq.ClusterConfig{Groups: rig.Pair(1, pocketmq.BrokerConfig{}), Topics: map[string]int{"T": 2}, Transport: over})
				var got rig.Inbox
				cfg := cfg
				cfg.Group, cfg.Subscriptions = "G", map[string]pocketmq.Filter{"T": pocketmq.Tags("a")}
				cfg.Handler = func(_ context.Context, msgs []*pocketmq.MessageExt) error {
					time.Sleep(100 * time.Millisecond)
					got.Put("", msgs)
					return nil
				}
				rig.Consumer(t, c, cfg)
				began := time.Now()
				for _, tag := range []string{"a", "b", "a", "b"} {
					mqtest.Publish(t, c, &pocketmq.Message{Topic: "T", Tag: tag, Body: []byte(tag)})
				}
				mqtest.WaitConsumed(t, c, "G")
				assert.Equal(t, []string{"a", "a"}, got.Bodies())
				assert.Less(t, time.Since(began), time.Second)
			})
		})
	}
}

func TestWaitConsumedExplainsATimeout(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}})
		rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "G", InstanceName: "x", Subscriptions: rig.All("T"), Handler: func(ctx context.Context, msgs []*pocketmq.MessageExt) error {
			if string(msgs[0].Body) == "hangs" {
				<-ctx.Done()
			}
			return errors.New("failure")
		}})
		mqtest.Publish(t, c, rig.Text("T", "fails"), rig.Text("T", "hangs"))
		wait := func(group string) error {
			ctx, cancel := context.WithTimeout(t.Context(), 4*time.Second)
			defer cancel()
			return c.WaitConsumed(ctx, group)
		}
		err := wait("G")
		assert.ErrorIs(t, err, context.DeadlineExceeded)
		assert.EqualError(t, err, `group G has not consumed everything: context deadline exceeded
  member "127.0.0.1@x" pulls [%RETRY%G@broker-a:0 T@broker-a:0]
  queue T@broker-a:0: lag 1 of 2 messages
  queues with lag: 1 of 1
  pending retries: 1, the next in 6s; Cluster.FastForward skips the wait`)
		assert.ErrorContains(t, wait("g"), "members: none; other groups are online: G")
	})
}

func TestFastForwardWaitsForTheConsumerOfATopicThatWasJustCreated(t *testing.T) {
	rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
		c := rig.Run(t, pocketmq.ClusterConfig{Transport: over})
		rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "G", Subscriptions: rig.All("T"), Handler: func(context.Context, []*pocketmq.MessageExt) error {
			return errors.New("failure")
		}})
		began := time.Now()
		mqtest.Publish(t, c, rig.Text("T", "m"))
		mqtest.FastForward(t, c, 5*time.Hour)
		mqtest.WaitConsumed(t, c, "G")
		assert.Len(t, mqtest.DeadLetters(t, c, "G"), 1)
		assert.Less(t, time.Since(began), 3*time.Second)
	})
}

func TestFastForwardWaitsForSlowHandlersAndReconnectingConsumers(t *testing.T) {
	rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}, Transport: over})
		var got rig.Inbox
		rig.Consumer(t, c, popConfig(func(_ context.Context, msgs []*pocketmq.MessageExt) error {
			time.Sleep(1200 * time.Millisecond)
			got.Put("", msgs)
			return nil
		}))
		rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "failing", Subscriptions: rig.All("T"), Handler: func(context.Context, []*pocketmq.MessageExt) error {
			return errors.New("failure")
		}})
		require.NoError(t, c.Kill("broker-a", 0))
		require.NoError(t, c.Restart(t.Context(), "broker-a", 0))
		mqtest.Publish(t, c, rig.Text("T", "m"))
		mqtest.FastForward(t, c, 5*time.Hour)
		time.Sleep(10 * time.Second)
		assert.Equal(t, []string{"m"}, got.Bodies())
		assert.Len(t, mqtest.DeadLetters(t, c, "failing"), 1)

		c.Links().Cut("broker-a", "*")
		time.Sleep(time.Second)
		c.Links().HealAll()
		mqtest.Publish(t, c, rig.Text("T", "after a cut"))
		assert.Len(t, mqtest.Messages(t, c, "T"), 2)
	})
}
