package pocketmq_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
)

func TestAGroupThatLeavesItsParentKeepsOnlyItsBacklog(t *testing.T) {
	const (
		finished = 70 // of 32 KiB, which is most of the room
		later    = 40
	)
	type scenario struct {
		nextParent            string
		namesExpire, failover bool
		returnsWithLite       bool
	}
	eachInBubble(t, map[string]scenario{
		"another parent":             {nextParent: "U"},
		"another parent, and back":   {nextParent: "U", returnsWithLite: true},
		"no parent":                  {},
		"no parent, and back":        {returnsWithLite: true},
		"after the expiry of a name": {nextParent: "U", namesExpire: true},
		"with a failover":            {nextParent: "U", failover: true, returnsWithLite: true},
	}, func(t *testing.T, s scenario) {
		r := newRemedyRig(t, nil, func(cfg *pocketmq.ClusterConfig) {
			if s.failover {
				cfg.Groups = pair(1, pocketmq.BrokerConfig{})
				pairWithFailover(cfg)
			}
		})
		admin := r.c.Admin()
		var got inbox
		cfg := pocketmq.ConsumerConfig{Group: "G", Subscriptions: all("T"), LiteTopics: true, Handler: failUntil(time.Now().Add(time.Hour), &got)}
		co := consumer(t, r.c, cfg)
		require.NoError(t, second(r.p.Send(t.Context(), &pocketmq.Message{Topic: "T", LiteTopic: "bad", Body: []byte("waits")})))
		for i := range finished {
			r.liteTopic = []string{"a", "b", "c"}[i%3]
			require.NoError(t, r.send())
		}
		time.Sleep(time.Second)
		if s.namesExpire {
			require.NoError(t, admin.UpdateTopic(t.Context(), "T", pocketmq.TopicUpdate{LiteExpiration: 15 * time.Minute}))
			time.Sleep(20 * time.Minute)
		}
		require.NoError(t, co.Close())

		next := &pocketmq.LiteGroup{Parent: s.nextParent, Wildcard: s.nextParent != ""}
		require.NoError(t, admin.UpdateGroup(t.Context(), "G", pocketmq.GroupUpdate{Lite: next}))
		if s.failover {
			time.Sleep(time.Minute)
			require.NoError(t, r.c.Elect(t.Context(), "broker-a", 1))
			time.Sleep(time.Minute)
		}
		require.Equal(t, []pocketmq.KeptMessages{{Group: "G", Topic: "T", Messages: 1}}, r.c.Master("broker-a").Status().Kept)
		r.liteTopic = "d"
		for range later {
			time.Sleep(time.Second)
			require.NoError(t, r.send())
		}
		require.Equal(t, []pocketmq.KeptMessages{{Group: "G", Topic: "T", Messages: 1 + later}}, r.c.Master("broker-a").Status().Kept)
		require.ErrorContains(t, r.fill(), "for consumer group G: consume or skip them")

		cfg.LiteTopics = s.returnsWithLite
		r.bind(cfg, "T")
		consumer(t, r.c, cfg)
		time.Sleep(2 * time.Hour)
		require.Equal(t, []string{"waits"}, got.bodies())
		require.Empty(t, r.c.Master("broker-a").Status().Kept)
		require.Zero(t, r.losses.Load())
	})
}

func TestWhatAGroupHasFinishedBeforeItsBindingChangedIsNoLoss(t *testing.T) {
	eachInBubble(t, map[string]string{"another parent": "U", "no parent": ""}, func(t *testing.T, nextParent string) {
		r := newRemedyRig(t, nil)
		r.liteTopic = "a"
		co := r.start(pocketmq.ConsumerConfig{Group: "G", LiteTopics: true})
		for range 5 {
			require.NoError(t, r.send())
		}
		time.Sleep(time.Second)
		require.NoError(t, co.Close())
		require.NoError(t, r.send())

		admin := r.c.Admin()
		require.NoError(t, admin.UpdateGroup(t.Context(), "G", pocketmq.GroupUpdate{Lite: &pocketmq.LiteGroup{Parent: nextParent}}))
		block := func(ctx context.Context, _ []*pocketmq.MessageExt) error {
			<-ctx.Done()
			return ctx.Err()
		}
		co = consumer(t, r.c, pocketmq.ConsumerConfig{Group: "G", Subscriptions: all("T"), Handler: block})
		time.Sleep(10 * time.Second) // it stores its first offsets in the parent
		require.NoError(t, co.Close())
		require.NoError(t, admin.UpdateTopic(t.Context(), "T", pocketmq.TopicUpdate{MaxAge: time.Minute}))
		time.Sleep(3 * time.Minute)
		require.EqualValues(t, 1, r.losses.Load())
	})
}
