package pocketmq_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/mqtest"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

func liteMessage(name string, n int) *pocketmq.Message {
	return &pocketmq.Message{Topic: "T", LiteTopic: name, Body: fmt.Append(nil, n)}
}

func liteConsumer(in *rig.Inbox) pocketmq.ConsumerConfig {
	return pocketmq.ConsumerConfig{Group: "G", Subscriptions: rig.All("T"), LiteTopics: true, Handler: in.Handler("")}
}

func byLiteTopic(in *rig.Inbox) map[string][]string {
	bodies := make(map[string][]string)
	for _, a := range in.Arrivals() {
		bodies[a.Msg.LiteTopic] = append(bodies[a.Msg.LiteTopic], string(a.Msg.Body))
	}
	return bodies
}

func TestAWaitingLiteTopicBlocksNoOther(t *testing.T) {
	rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
		c := rig.Run(t, pocketmq.ClusterConfig{Transport: over, Topics: map[string]int{"T": 2}, Groups: groups("broker-a", "broker-b")})
		p, want := rig.Producer(t, c, pocketmq.ProducerConfig{}), make(map[string][]string)
		for n := range 3 {
			for i := range 30 {
				name := fmt.Sprint("c", i)
				require.NoError(t, rig.ErrorOf(p.Send(t.Context(), liteMessage(name, n))))
				if i >= 5 {
					want[name] = append(want[name], fmt.Sprint(n))
				}
			}
		}
		var done rig.Inbox
		cfg := liteConsumer(&done)
		cfg.Concurrency, cfg.Handler = 2, pocketmq.EachMessage(func(_ context.Context, m *pocketmq.MessageExt) error {
			assert.Equal(t, "T", m.Topic)
			if want[m.LiteTopic] == nil && m.ReconsumeTimes == 0 && string(m.Body) == "0" {
				return pocketmq.RetryIn(rig.ErrTrial, time.Hour)
			}
			done.Put("", []*pocketmq.MessageExt{m})
			return nil
		})
		rig.Consumer(t, c, cfg)
		rig.Consumer(t, c, cfg)
		time.Sleep(time.Second)
		assert.Equal(t, want, byLiteTopic(&done))
		assert.EqualValues(t, 15, agreedLag(t, c, "G"))

		mqtest.FastForward(t, c, time.Hour)
		mqtest.WaitConsumed(t, c, "G")
		assert.Equal(t, []string{"0", "1", "2"}, byLiteTopic(&done)["c0"])
		assert.Len(t, done.Arrivals(), 90)
	})
}

func TestALiteConsumerFollowsItsBrokers(t *testing.T) {
	t.Parallel()
	for name, change := range map[string]func(*testing.T, *pocketmq.Cluster){
		"restart": func(t *testing.T, c *pocketmq.Cluster) { rig.CrashAndRestart(t, c) },
		"added broker group": func(t *testing.T, c *pocketmq.Cluster) {
			require.NoError(t, c.AddGroup(t.Context(), pocketmq.BrokerGroup{Name: "broker-b"}))
		},
		"topic created again": func(t *testing.T, c *pocketmq.Cluster) {
			require.NoError(t, c.Admin().DeleteTopic(t.Context(), "T"))
			require.NoError(t, c.Admin().CreateTopic(t.Context(), pocketmq.TopicConfig{Name: "T", ReadQueues: 1}))
		},
		"group deleted": func(t *testing.T, c *pocketmq.Cluster) {
			require.NoError(t, c.Admin().DeleteGroup(t.Context(), "G"))
		},
	} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				c := rig.Run(t, pocketmq.ClusterConfig{Dir: t.TempDir(), Durable: true, Topics: map[string]int{"T": 1}})
				var in rig.Inbox
				rig.Consumer(t, c, liteConsumer(&in))
				change(t, c)
				time.Sleep(35 * time.Second)
				p := rig.Producer(t, c, pocketmq.ProducerConfig{})
				for i := range 20 {
					require.NoError(t, rig.ErrorOf(p.Send(t.Context(), liteMessage(fmt.Sprint("c", i), i))))
					time.Sleep(time.Millisecond)
					assert.Len(t, in.Arrivals(), i+1)
				}
			})
		})
	}
}

func TestEveryKindOfSendKeepsTheLiteTopic(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		ctx, c := t.Context(), rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 4}, Groups: groups("broker-a", "broker-b")})
		var in rig.Inbox
		rig.Consumer(t, c, liteConsumer(&in))
		p := rig.Producer(t, c, pocketmq.ProducerConfig{})
		require.NoError(t, rig.ErrorOf(p.SendBatch(ctx, []*pocketmq.Message{liteMessage("a", 0), liteMessage("a", 1)})))
		for n := 2; n < 8; n++ {
			require.NoError(t, p.SendAsync(ctx, liteMessage("a", n), func(_ *pocketmq.SendResult, err error) { assert.NoError(t, err) }))
		}
		delayed := liteMessage("a", 8)
		delayed.Delay = time.Second
		require.NoError(t, rig.ErrorOf(p.Send(ctx, delayed)))
		time.Sleep(2 * time.Second)
		forwarded := in.Arrivals()[0].Msg.Message
		forwarded.LiteTopic = "b"
		require.NoError(t, rig.ErrorOf(p.Send(ctx, &forwarded)))
		time.Sleep(time.Second)
		assert.Equal(t, map[string][]string{"a": rig.Numbers(9), "b": {"0"}}, byLiteTopic(&in))

		for _, bad := range []*pocketmq.Message{liteMessage("a@b", 0), {Topic: "T", LiteTopic: "a", ShardingKey: "b", Body: []byte("0")}} {
			assert.ErrorIs(t, rig.ErrorOf(p.Send(ctx, bad)), pocketmq.ErrIllegalMessage)
		}
		assert.ErrorIs(t, rig.ErrorOf(p.SendBatch(ctx, []*pocketmq.Message{liteMessage("a", 0), liteMessage("b", 1)})), pocketmq.ErrIllegalMessage)
	})
}

func TestALiteConsumerRefusesWhatItCannotHonour(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		ctx, c := t.Context(), rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1, "U": 1}})
		require.NoError(t, c.Admin().CreateGroup(ctx, pocketmq.GroupConfig{Name: "named", Lite: pocketmq.LiteGroup{Parent: "T"}}))
		require.NoError(t, c.Admin().CreateGroup(ctx, pocketmq.GroupConfig{Name: "other", Lite: pocketmq.LiteGroup{Parent: "U", Wildcard: true}}))
		for want, change := range map[string]func(*pocketmq.ConsumerConfig){
			"reads one topic":           func(cfg *pocketmq.ConsumerConfig) { cfg.Subscriptions = rig.All("T", "U") },
			"remove From":               func(cfg *pocketmq.ConsumerConfig) { cfg.From = pocketmq.FromEnd },
			"Broadcasting excludes":     func(cfg *pocketmq.ConsumerConfig) { cfg.Model = pocketmq.Broadcasting },
			"lite.sub.wildcard":         func(cfg *pocketmq.ConsumerConfig) { cfg.Group = "named" },
			"bound to parent topic U, ": func(cfg *pocketmq.ConsumerConfig) { cfg.Group = "other" },
		} {
			cfg := liteConsumer(new(rig.Inbox))
			change(&cfg)
			assert.ErrorContains(t, rig.ErrorOf(c.StartConsumer(ctx, cfg)), want)
		}
		limited, cancel := context.WithTimeout(ctx, time.Minute)
		defer cancel()
		assert.ErrorContains(t, rig.Consumer(t, c, liteConsumer(new(rig.Inbox))).Subscribe(limited, "U", pocketmq.Filter{}), "one group per parent")
	})
}

func TestADurableClusterAcceptsNoMessageThatALiteConsumerWouldSkip(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		ctx, c := t.Context(), rig.Run(t, pocketmq.ClusterConfig{Dir: t.TempDir(), Durable: true, Topics: map[string]int{"T": 1}})
		p := rig.Producer(t, c, pocketmq.ProducerConfig{})
		require.NoError(t, rig.ErrorOf(p.Send(ctx, rig.Text("T", "before the binding"))))
		require.ErrorContains(t, rig.ErrorOf(c.StartConsumer(ctx, liteConsumer(new(rig.Inbox)))), "has messages without a lite topic")

		require.NoError(t, c.Admin().CreateSubscription(ctx, "ordinary", "T"))
		rig.Consumer(t, c, liteConsumer(new(rig.Inbox)))
		require.NoError(t, rig.ErrorOf(p.Send(ctx, rig.Text("T", "for the ordinary group"))))
		assert.Contains(t, strings.Join(c.Warnings(), "\n"), "topic T: a message has no lite topic")

		require.NoError(t, c.Admin().DeleteGroup(ctx, "ordinary"))
		assert.ErrorContains(t, rig.ErrorOf(p.Send(ctx, rig.Text("T", "for no group"))), "set Message.LiteTopic")
		assert.NoError(t, rig.ErrorOf(p.Send(ctx, liteMessage("a", 0))))
	})
}

func TestADurableClusterBindsNoGroupWhileAnUnnamedMessageIsPending(t *testing.T) {
	t.Parallel()
	for name, m := range map[string]pocketmq.Message{"timer": {Delay: time.Minute}, "delay level": {DelayLevel: 5}, "transaction": {}} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				ctx, c := t.Context(), rig.Run(t, pocketmq.ClusterConfig{Dir: t.TempDir(), Durable: true, Topics: map[string]int{"T": 1}})
				unknown := func(context.Context) (pocketmq.TransactionState, error) { return pocketmq.TransactionUnknown, nil }
				p := rig.Producer(t, c, pocketmq.ProducerConfig{Group: "P",
					CheckTransaction: func(ctx context.Context, _ *pocketmq.MessageExt) (pocketmq.TransactionState, error) {
						return unknown(ctx)
					}})
				m.Topic, m.Body = "T", []byte("unnamed")
				if name == "transaction" {
					require.NoError(t, rig.ErrorOf(p.SendInTransaction(ctx, &m, unknown)))
				} else {
					require.NoError(t, rig.ErrorOf(p.Send(ctx, &m)))
				}
				assert.ErrorContains(t, rig.ErrorOf(c.StartConsumer(ctx, liteConsumer(new(rig.Inbox)))), "has messages without a lite topic")
			})
		})
	}
}

func TestAnOperatorCannotBindAGroupPastAnUnnamedMessage(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		ctx, c := t.Context(), rig.Run(t, pocketmq.ClusterConfig{Dir: t.TempDir(), Durable: true, Topics: map[string]int{"T": 1}})
		binding := pocketmq.LiteGroup{Parent: "T", Wildcard: true}
		mqtest.Publish(t, c, rig.Text("T", "unnamed"))
		assert.ErrorContains(t, c.Admin().CreateGroup(ctx, pocketmq.GroupConfig{Name: "new", Lite: binding}), "has messages without a lite topic")
		require.NoError(t, c.Admin().CreateGroup(ctx, pocketmq.GroupConfig{Name: "G"}))
		assert.ErrorContains(t, c.Admin().UpdateGroup(ctx, "G", pocketmq.GroupUpdate{Lite: &binding}), "has messages without a lite topic")

		require.NoError(t, c.Admin().CreateSubscription(ctx, "ordinary", "T"))
		require.NoError(t, c.Admin().UpdateGroup(ctx, "G", pocketmq.GroupUpdate{Lite: &binding}))
		require.NoError(t, c.Admin().DeleteGroup(ctx, "ordinary"))
		binding.Exclusive = true
		assert.NoError(t, c.Admin().UpdateGroup(ctx, "G", pocketmq.GroupUpdate{Lite: &binding}), "it is bound already")
	})
}

func TestAMessageThatALiteConsumerSkipsIsWarnedOf(t *testing.T) {
	t.Parallel()
	bind := func(t *testing.T, c *pocketmq.Cluster) { rig.Consumer(t, c, liteConsumer(new(rig.Inbox))) }
	bindAndStop := func(t *testing.T, c *pocketmq.Cluster) {
		require.NoError(t, rig.Consumer(t, c, liteConsumer(new(rig.Inbox))).Shutdown(t.Context()))
	}
	send := func(t *testing.T, c *pocketmq.Cluster) { mqtest.Publish(t, c, rig.Text("T", "unnamed")) }
	oneway := func(t *testing.T, c *pocketmq.Cluster) {
		require.NoError(t, rig.Producer(t, c, pocketmq.ProducerConfig{}).SendOneway(t.Context(), rig.Text("T", "unnamed")))
	}
	ordinary := func(t *testing.T, c *pocketmq.Cluster) {
		require.NoError(t, c.Admin().CreateSubscription(t.Context(), "ordinary", "T"))
	}
	type steps []func(*testing.T, *pocketmq.Cluster)
	for name, tc := range map[string]struct {
		durable, keeps bool
		steps          steps
	}{
		"default, with the group stopped": {steps: steps{bindAndStop, send}},
		"default, before the binding":     {steps: steps{send, bind}},
		"default":                         {steps: steps{bind, send}},
		"kept, with the group stopped":    {keeps: true, steps: steps{bindAndStop, send}},
		"kept, before the binding":        {keeps: true, steps: steps{send, bind}},
		"durable, one-way":                {durable: true, steps: steps{bind, oneway}},
		"durable, with an ordinary group": {durable: true, steps: steps{ordinary, send, bind}},
	} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				c := rig.Run(t, pocketmq.ClusterConfig{Dir: t.TempDir(), Durable: tc.durable, Topics: map[string]int{"T": 1},
					Groups: []pocketmq.BrokerGroup{{Name: "broker-a", Config: pocketmq.BrokerConfig{KeepUnconsumed: tc.keeps}}}})
				for _, step := range tc.steps {
					assert.NotContains(t, strings.Join(c.Warnings(), "\n"), "has no lite topic")
					step(t, c)
					time.Sleep(time.Second)
				}
				assert.Contains(t, strings.Join(c.Warnings(), "\n"), "topic T: a message has no lite topic")
			})
		})
	}
}

func TestAResentDeadLetterThatWaitsBlocksNoOtherLiteTopic(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c, done := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}}), new(rig.Inbox)
		cfg := liteConsumer(done)
		cfg.Handler = pocketmq.EachMessage(func(_ context.Context, m *pocketmq.MessageExt) error {
			switch {
			case m.ReconsumeTimes == 0:
				return pocketmq.DeadLetter(rig.ErrTrial)
			case m.LiteTopic == "a" && m.ReconsumeTimes < 3:
				return pocketmq.RetryIn(rig.ErrTrial, 10*time.Minute)
			}
			done.Put("", []*pocketmq.MessageExt{m})
			return nil
		})
		rig.Consumer(t, c, cfg)
		for _, name := range []string{"a", "b"} {
			mqtest.Publish(t, c, liteMessage(name, 0))
			time.Sleep(time.Second)
			require.NoError(t, rig.ErrorOf(c.Admin().ResendAndDeleteDeadLetters(t.Context(), "G", nil)))
			time.Sleep(time.Minute)
		}
		assert.Equal(t, map[string][]string{"b": {"0"}}, byLiteTopic(done))
		time.Sleep(10 * time.Minute)
		assert.Equal(t, map[string][]string{"a": {"0"}, "b": {"0"}}, byLiteTopic(done))
	})
}
