package full_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// expiryRetention is the broker's in these tests. A subscription expires after that time too.
const expiryRetention = 10 * time.Minute

func newShortRetentionRig(t *testing.T) *rig.RemedyBroker {
	r := &rig.RemedyBroker{T: t}
	r.Cluster = rig.Run(t, pocketmq.ClusterConfig{
		Dir: t.TempDir(), Durable: true, MaxBytes: rig.SmallLimit, Topics: map[string]int{"T": 2, "U": 1},
		Groups: rig.Pair(0, pocketmq.BrokerConfig{Retention: expiryRetention}),
	})
	r.Producer = rig.Producer(t, r.Cluster, pocketmq.ProducerConfig{CompressOver: -1})
	return r
}

// expireSubscription runs a stopped group with topic U, until its other subscription has expired. It returns that consumer.
func expireSubscription(r *rig.RemedyBroker, cfg pocketmq.ConsumerConfig) *pocketmq.Consumer {
	bindToLiteTopics(r, cfg, "U")
	cfg.Subscriptions = rig.All("U")
	co := rig.Consumer(r.T, r.Cluster, cfg)
	time.Sleep(2 * expiryRetention)
	return co
}

func bindToLiteTopics(r *rig.RemedyBroker, cfg pocketmq.ConsumerConfig, parent string) {
	if cfg.LiteTopics {
		update := pocketmq.GroupUpdate{Lite: &pocketmq.LiteGroup{Parent: parent, Wildcard: true}}
		require.NoError(r.T, r.Cluster.Admin().UpdateGroup(r.T.Context(), cfg.Group, update))
	}
}

func TestAnExpiredSubscriptionKeepsOnlyItsBacklog(t *testing.T) {
	type scenario struct {
		cfg        pocketmq.ConsumerConfig
		topic      string
		laterNames string // the lite topic of the later messages
	}
	eachVariant(t, "POP", map[string]scenario{
		"orderly":             {cfg: pocketmq.ConsumerConfig{Orderly: true}, topic: "T"},
		"POP":                 {cfg: pocketmq.ConsumerConfig{Pop: true}, topic: "T"},
		"another lite topic":  {cfg: pocketmq.ConsumerConfig{LiteTopics: true}, topic: "T", laterNames: "b"},
		"the same lite topic": {cfg: pocketmq.ConsumerConfig{LiteTopics: true}, topic: "T", laterNames: "a"},
		"orderly, compacted":  {cfg: pocketmq.ConsumerConfig{Orderly: true}, topic: "C"},
		"POP, compacted":      {cfg: pocketmq.ConsumerConfig{Pop: true}, topic: "C"},
	}, func(t *testing.T, s scenario) {
		r := newShortRetentionRig(t)
		require.NoError(t, r.Cluster.Admin().CreateTopic(t.Context(), pocketmq.TopicConfig{Name: "C", ReadQueues: 1, Compacted: true}))
		succeed := func(context.Context, []*pocketmq.MessageExt) error { return nil }
		rig.Consumer(t, r.Cluster, pocketmq.ConsumerConfig{Group: "other", Subscriptions: rig.All(s.topic), Handler: succeed})
		var got rig.Inbox
		cfg := s.cfg
		cfg.Group = "G"
		cfg.Subscriptions = rig.All(s.topic)
		cfg.Handler = rig.FailUntil(time.Now().Add(time.Hour), &got)
		co := rig.Consumer(t, r.Cluster, cfg)
		waits := &pocketmq.Message{Topic: s.topic, Keys: []string{"0"}, Body: []byte("waits")}
		if cfg.LiteTopics {
			waits.LiteTopic = "a"
		}
		require.NoError(t, rig.ErrorOf(r.Producer.Send(t.Context(), waits)))
		time.Sleep(time.Second)
		require.NoError(t, co.Close())
		co = expireSubscription(r, cfg)

		sent := 0
		r.PassTwiceTheLimit(func() error {
			sent++
			m := &pocketmq.Message{Topic: s.topic, LiteTopic: s.laterNames, Keys: []string{fmt.Sprint(sent % 5)}, Body: make([]byte, 32<<10)}
			return rig.ErrorOf(r.Producer.Send(t.Context(), m))
		})

		require.NoError(t, co.Close())
		bindToLiteTopics(r, cfg, s.topic)
		rig.Consumer(t, r.Cluster, cfg)
		time.Sleep(time.Hour)
		require.Equal(t, []string{"waits"}, got.Bodies())
	})
}

// SkipBacklog would begin the subscription again.
func TestAFullBrokerNamesTheDeletionOfAnExpiredSubscription(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		r := newShortRetentionRig(t)
		r.Start(pocketmq.ConsumerConfig{Group: "other"})
		cfg := pocketmq.ConsumerConfig{Group: "G", Handler: func(context.Context, []*pocketmq.MessageExt) error { return nil }}
		require.NoError(t, r.Start(cfg).Close())
		require.ErrorContains(t, r.Fill(), "Admin.SkipBacklog")
		expireSubscription(r, cfg)
		require.ErrorContains(t, r.Fill(), "consume them, or end its subscription (Admin.DeleteSubscription)")
		require.NoError(t, r.Cluster.Admin().DeleteSubscription(t.Context(), "G", "T"))
		time.Sleep(time.Minute)
		r.PassTwiceTheLimit(r.Send)
	})
}

func TestAnExpiredSubscriptionKeepsItsRetriesBesideThoseOfOtherGroups(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		const messages = 5
		r := newShortRetentionRig(t)
		holdFirst := pocketmq.EachMessage(func(_ context.Context, m *pocketmq.MessageExt) error {
			if m.QueueOffset == 0 {
				return pocketmq.RetryIn(rig.ErrTrial, 24*time.Hour)
			}
			return nil
		})
		for _, group := range []string{"A", "Z"} {
			rig.Consumer(t, r.Cluster, pocketmq.ConsumerConfig{Group: group, Subscriptions: rig.All("T"), Pop: true, Handler: holdFirst})
		}
		var got rig.Inbox
		cfg := pocketmq.ConsumerConfig{Group: "G", Subscriptions: rig.All("T"), Pop: true, Handler: rig.FailUntil(time.Now().Add(time.Minute), &got)}
		co := rig.Consumer(t, r.Cluster, cfg)
		for range messages {
			require.NoError(t, rig.ErrorOf(r.Producer.SendTo(t.Context(), rig.Queue("T", "broker-a", 0), rig.Text("T", "waits"))))
		}
		time.Sleep(time.Second)
		require.NoError(t, co.Close())
		expireSubscription(r, cfg)
		r.PassTwiceTheLimit(r.Send)

		rig.Consumer(t, r.Cluster, cfg)
		time.Sleep(time.Minute)
		require.Len(t, got.Bodies(), messages)
	})
}

func TestARetryDoesNotPostponeTheExpiryOfItsLightQueue(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		r := newShortRetentionRig(t)
		r.LightQueues = []string{"%LMQ%a"}
		cfg := pocketmq.ConsumerConfig{
			Group: "other", Subscriptions: rig.All(r.LightQueues...), LightParent: "T", Handler: rig.FailUntil(time.Now().Add(time.Hour), new(rig.Inbox)),
		}
		rig.Consumer(t, r.Cluster, cfg)
		cfg.Group = "G"
		co := rig.Consumer(t, r.Cluster, cfg)
		require.NoError(t, rig.ErrorOf(r.Producer.Send(t.Context(), &pocketmq.Message{Topic: "T", LightQueues: r.LightQueues, Body: []byte("waits")})))
		time.Sleep(time.Second)
		require.NoError(t, co.Close())
		expireSubscription(r, cfg)
		r.PassTwiceTheLimit(r.Send)
	})
}

func TestAGapInALiteTopicKeepsNothingInItsParent(t *testing.T) {
	rig.EachInBubble(t, map[string]int{"one message": 1, "many messages": 1000}, func(t *testing.T, gap int) {
		r := newShortRetentionRig(t)
		r.LiteTopic = "good"
		r.Start(pocketmq.ConsumerConfig{Group: "other"})
		var got rig.Inbox
		cfg := pocketmq.ConsumerConfig{Group: "G", Subscriptions: rig.All("T"), LiteTopics: true, Handler: rig.FailUntil(time.Now().Add(time.Hour), &got)}
		co := rig.Consumer(t, r.Cluster, cfg)
		sendBad := func(body string) {
			require.NoError(t, rig.ErrorOf(r.Producer.Send(t.Context(), &pocketmq.Message{Topic: "T", LiteTopic: "bad", Body: []byte(body)})))
		}
		sendBad("waits")
		time.Sleep(time.Second)
		require.NoError(t, co.Close())
		co = expireSubscription(r, cfg)
		for range gap {
			sendBad("not kept")
		}
		r.PassTwiceTheLimit(r.Send)

		require.NoError(t, co.Close())
		bindToLiteTopics(r, cfg, "T")
		rig.Consumer(t, r.Cluster, cfg)
		time.Sleep(time.Minute)
		r.PassTwiceTheLimit(r.Send)
		time.Sleep(time.Hour)
		require.Equal(t, []string{"waits"}, got.Bodies())
	})
}
