package pocketmq_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
)

// expiryRetention is the broker's in these tests. A subscription expires after that time too.
const expiryRetention = 10 * time.Minute

func newShortRetentionRig(t *testing.T) *remedyRig {
	r := &remedyRig{t: t}
	r.c = run(t, pocketmq.ClusterConfig{
		Dir: t.TempDir(), Durable: true, MaxBytes: smallLimit, Topics: map[string]int{"T": 2, "U": 1},
		Groups: pair(0, pocketmq.BrokerConfig{Retention: expiryRetention}),
	})
	r.p = producer(t, r.c, pocketmq.ProducerConfig{CompressOver: -1})
	return r
}

// expire runs a stopped group with topic U, until its other subscription has expired. It returns that consumer.
func (r *remedyRig) expire(cfg pocketmq.ConsumerConfig) *pocketmq.Consumer {
	r.bind(cfg, "U")
	cfg.Subscriptions = all("U")
	co := consumer(r.t, r.c, cfg)
	time.Sleep(2 * expiryRetention)
	return co
}

func (r *remedyRig) bind(cfg pocketmq.ConsumerConfig, parent string) {
	if cfg.LiteTopics {
		update := pocketmq.GroupUpdate{Lite: &pocketmq.LiteGroup{Parent: parent, Wildcard: true}}
		require.NoError(r.t, r.c.Admin().UpdateGroup(r.t.Context(), cfg.Group, update))
	}
}

func TestAnExpiredSubscriptionKeepsOnlyItsBacklog(t *testing.T) {
	type scenario struct {
		cfg        pocketmq.ConsumerConfig
		topic      string
		laterNames string // the lite topic of the later messages
	}
	eachInBubble(t, map[string]scenario{
		"orderly":             {cfg: pocketmq.ConsumerConfig{Orderly: true}, topic: "T"},
		"POP":                 {cfg: pocketmq.ConsumerConfig{Pop: true}, topic: "T"},
		"another lite topic":  {cfg: pocketmq.ConsumerConfig{LiteTopics: true}, topic: "T", laterNames: "b"},
		"the same lite topic": {cfg: pocketmq.ConsumerConfig{LiteTopics: true}, topic: "T", laterNames: "a"},
		"orderly, compacted":  {cfg: pocketmq.ConsumerConfig{Orderly: true}, topic: "C"},
		"POP, compacted":      {cfg: pocketmq.ConsumerConfig{Pop: true}, topic: "C"},
	}, func(t *testing.T, s scenario) {
		r := newShortRetentionRig(t)
		require.NoError(t, r.c.Admin().CreateTopic(t.Context(), pocketmq.TopicConfig{Name: "C", ReadQueues: 1, Compacted: true}))
		succeed := func(context.Context, []*pocketmq.MessageExt) error { return nil }
		consumer(t, r.c, pocketmq.ConsumerConfig{Group: "other", Subscriptions: all(s.topic), Handler: succeed})
		var got inbox
		cfg := s.cfg
		cfg.Group = "G"
		cfg.Subscriptions = all(s.topic)
		cfg.Handler = failUntil(time.Now().Add(time.Hour), &got)
		co := consumer(t, r.c, cfg)
		waits := &pocketmq.Message{Topic: s.topic, Keys: []string{"0"}, Body: []byte("waits")}
		if cfg.LiteTopics {
			waits.LiteTopic = "a"
		}
		require.NoError(t, second(r.p.Send(t.Context(), waits)))
		time.Sleep(time.Second)
		require.NoError(t, co.Close())
		co = r.expire(cfg)

		sent := 0
		r.passTwiceTheLimit(func() error {
			sent++
			m := &pocketmq.Message{Topic: s.topic, LiteTopic: s.laterNames, Keys: []string{fmt.Sprint(sent % 5)}, Body: make([]byte, 32<<10)}
			return second(r.p.Send(t.Context(), m))
		})

		require.NoError(t, co.Close())
		r.bind(cfg, s.topic)
		consumer(t, r.c, cfg)
		time.Sleep(time.Hour)
		require.Equal(t, []string{"waits"}, got.bodies())
	})
}

// SkipBacklog would begin the subscription again.
func TestAFullBrokerNamesTheDeletionOfAnExpiredSubscription(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newShortRetentionRig(t)
		r.start(pocketmq.ConsumerConfig{Group: "other"})
		cfg := pocketmq.ConsumerConfig{Group: "G", Handler: func(context.Context, []*pocketmq.MessageExt) error { return nil }}
		require.NoError(t, r.start(cfg).Close())
		require.ErrorContains(t, r.fill(), "Admin.SkipBacklog")
		r.expire(cfg)
		require.ErrorContains(t, r.fill(), "consume them, or end its subscription (Admin.DeleteSubscription)")
		require.NoError(t, r.c.Admin().DeleteSubscription(t.Context(), "G", "T"))
		time.Sleep(time.Minute)
		r.passTwiceTheLimit(r.send)
	})
}

func TestAnExpiredSubscriptionKeepsItsRetriesBesideThoseOfOtherGroups(t *testing.T) {
	bubble(t, func(t *testing.T) {
		const messages = 5
		r := newShortRetentionRig(t)
		holdFirst := pocketmq.EachMessage(func(_ context.Context, m *pocketmq.MessageExt) error {
			if m.QueueOffset == 0 {
				return pocketmq.RetryIn(errTrial, 24*time.Hour)
			}
			return nil
		})
		for _, group := range []string{"A", "Z"} {
			consumer(t, r.c, pocketmq.ConsumerConfig{Group: group, Subscriptions: all("T"), Pop: true, Handler: holdFirst})
		}
		var got inbox
		cfg := pocketmq.ConsumerConfig{Group: "G", Subscriptions: all("T"), Pop: true, Handler: failUntil(time.Now().Add(time.Minute), &got)}
		co := consumer(t, r.c, cfg)
		for range messages {
			require.NoError(t, second(r.p.SendTo(t.Context(), queue("T", "broker-a", 0), text("T", "waits"))))
		}
		time.Sleep(time.Second)
		require.NoError(t, co.Close())
		r.expire(cfg)
		r.passTwiceTheLimit(r.send)

		consumer(t, r.c, cfg)
		time.Sleep(time.Minute)
		require.Len(t, got.bodies(), messages)
	})
}

func TestARetryDoesNotPostponeTheExpiryOfItsLightQueue(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newShortRetentionRig(t)
		r.lightQueues = []string{"%LMQ%a"}
		cfg := pocketmq.ConsumerConfig{
			Group: "other", Subscriptions: all(r.lightQueues...), LightParent: "T", Handler: failUntil(time.Now().Add(time.Hour), new(inbox)),
		}
		consumer(t, r.c, cfg)
		cfg.Group = "G"
		co := consumer(t, r.c, cfg)
		require.NoError(t, second(r.p.Send(t.Context(), &pocketmq.Message{Topic: "T", LightQueues: r.lightQueues, Body: []byte("waits")})))
		time.Sleep(time.Second)
		require.NoError(t, co.Close())
		r.expire(cfg)
		r.passTwiceTheLimit(r.send)
	})
}

func TestAGapInALiteTopicKeepsNothingInItsParent(t *testing.T) {
	eachInBubble(t, map[string]int{"one message": 1, "many messages": 1000}, func(t *testing.T, gap int) {
		r := newShortRetentionRig(t)
		r.liteTopic = "good"
		r.start(pocketmq.ConsumerConfig{Group: "other"})
		var got inbox
		cfg := pocketmq.ConsumerConfig{Group: "G", Subscriptions: all("T"), LiteTopics: true, Handler: failUntil(time.Now().Add(time.Hour), &got)}
		co := consumer(t, r.c, cfg)
		sendBad := func(body string) {
			require.NoError(t, second(r.p.Send(t.Context(), &pocketmq.Message{Topic: "T", LiteTopic: "bad", Body: []byte(body)})))
		}
		sendBad("waits")
		time.Sleep(time.Second)
		require.NoError(t, co.Close())
		co = r.expire(cfg)
		for range gap {
			sendBad("not kept")
		}
		r.passTwiceTheLimit(r.send)

		require.NoError(t, co.Close())
		r.bind(cfg, "T")
		consumer(t, r.c, cfg)
		time.Sleep(time.Minute)
		r.passTwiceTheLimit(r.send)
		time.Sleep(time.Hour)
		require.Equal(t, []string{"waits"}, got.bodies())
	})
}
