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

func TestAGroupThatIsBoundToAnotherParentFreesItsBacklog(t *testing.T) {
	rig.EachInBubble(t, map[string]func(*rig.RemedyBroker){
		"skip": func(r *rig.RemedyBroker) {
			require.NoError(r.T, r.Cluster.Admin().SkipBacklog(r.T.Context(), "G", "T"))
		},
		"consume": func(r *rig.RemedyBroker) { r.Start(pocketmq.ConsumerConfig{Group: "G"}) },
	}, func(t *testing.T, remedy func(*rig.RemedyBroker)) {
		r := rig.NewRemedyBroker(t, map[string][]string{"G": {"T"}})
		r.LiteTopic = "a"
		require.NoError(t, r.Cluster.Admin().UpdateGroup(t.Context(), "G", pocketmq.GroupUpdate{Lite: &pocketmq.LiteGroup{Parent: "U", Wildcard: true}}))
		require.ErrorContains(t, r.Fill(), "for consumer group G, which has no consumer: consume or skip them")
		remedy(r)
		r.RequireRoom()
	})
}

func TestAFullBrokerNamesTheSubscriptionOfABroadcastingGroup(t *testing.T) {
	rig.EachInBubble(t, map[string]func(*pocketmq.Admin, context.Context, string, string) error{
		"delete": (*pocketmq.Admin).DeleteSubscription,
		"skip":   (*pocketmq.Admin).SkipBacklog,
	}, func(t *testing.T, remedy func(*pocketmq.Admin, context.Context, string, string) error) {
		r := rig.NewRemedyBroker(t, map[string][]string{"G": {"T"}, "B": {"T"}})
		r.Start(pocketmq.ConsumerConfig{Group: "G"})
		r.Start(pocketmq.ConsumerConfig{Group: "B", Model: pocketmq.Broadcasting})
		require.ErrorContains(t, r.Fill(), "Admin.DeleteSubscription")
		require.NoError(t, remedy(r.Cluster.Admin(), t.Context(), "B", "T"))
		r.RequireRoom()
	})
}

func TestAFullBrokerNamesTheMembersOfABroadcastingGroup(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		r := rig.NewRemedyBroker(t, map[string][]string{"G": {"T"}})
		r.Start(pocketmq.ConsumerConfig{Group: "G"})
		paused := r.Start(pocketmq.ConsumerConfig{Group: "B", Model: pocketmq.Broadcasting})
		paused.Pause()
		require.ErrorContains(t, r.Fill(), "stop them")
		require.NoError(t, paused.Close())
		r.RequireRoom()
	})
}

func TestRegularCommitsFreeWhatAFilterSkips(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		r := rig.NewRemedyBroker(t, map[string][]string{"G": {"T"}})
		co, err := r.Cluster.StartPullConsumer(t.Context(), pocketmq.PullConsumerConfig{
			Group: "G", Subscriptions: map[string]pocketmq.Filter{"T": pocketmq.Tags("rare")}, ManualCommit: true,
		})
		require.NoError(t, err)
		for range 2 * rig.SmallLimit / (32 << 10) {
			require.NoError(t, r.Send())
			time.Sleep(2 * time.Second)
			require.NoError(t, co.Commit(t.Context()))
		}
	})
}

func TestABroadcastingGroupCanSkipItsFormerRetries(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := clusterWithRetries(t)
		rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "G", Subscriptions: rig.All("U"), Model: pocketmq.Broadcasting, Handler: new(rig.Inbox).Handler("c")})
		require.NoError(t, c.Admin().SkipBacklog(t.Context(), "G", "%RETRY%G"))
		time.Sleep(time.Minute)
		require.Empty(t, c.Master("broker-a").Status().Kept)
	})
}

func TestAFullBrokerNamesMaxAgeForWhatOnlyBroadcastingGroupsRead(t *testing.T) {
	rig.EachInBubble(t, map[string]string{"topic": "T", "light queue": "%LMQ%a"}, func(t *testing.T, topic string) {
		r := rig.NewRemedyBroker(t, nil)
		cfg := pocketmq.ConsumerConfig{Group: "B", Model: pocketmq.Broadcasting, Subscriptions: rig.All(topic), Handler: new(rig.Inbox).Handler("c")}
		if topic != "T" {
			cfg.LightParent = "T"
			r.LightQueues = []string{topic}
		}
		rig.Consumer(t, r.Cluster, cfg)
		require.ErrorContains(t, r.Fill(), "give "+topic+" a maximum age (TopicUpdate.MaxAge)")
		require.NoError(t, r.Cluster.Admin().UpdateTopic(t.Context(), topic, pocketmq.TopicUpdate{MaxAge: 10 * time.Second}))
		r.RequireRoom()
	})
}

func TestARefusedResendNamesTheTopicOfTheMessage(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		r := rig.NewRemedyBroker(t, nil)
		giveUp := func(context.Context, []*pocketmq.MessageExt) error { return pocketmq.DeadLetter(rig.ErrTrial) }
		co := rig.Consumer(t, r.Cluster, pocketmq.ConsumerConfig{Group: "G", Subscriptions: rig.All("T"), Handler: giveUp})
		require.NoError(t, r.Send())
		time.Sleep(time.Minute)
		require.NoError(t, co.Close())
		r.Start(pocketmq.ConsumerConfig{Group: "G", Model: pocketmq.Broadcasting})
		require.ErrorContains(t, rig.ErrorOf(r.Cluster.Admin().ResendAndDeleteDeadLetters(t.Context(), "G", nil)), "to topic T again")
	})
}

func TestAFullBrokerNamesFirstTheDeadLettersThatHoldUpConsumers(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		r := rig.NewRemedyBroker(t, map[string][]string{"G": {"T"}, "H": {"T"}})
		_ = r.Fill()
		giveUp := func(context.Context, []*pocketmq.MessageExt) error { return pocketmq.DeadLetter(rig.ErrTrial) }
		rig.Consumer(t, r.Cluster, pocketmq.ConsumerConfig{Group: "G", Subscriptions: rig.All("T"), Handler: giveUp})
		time.Sleep(time.Minute)
		require.Regexp(t, `dead letters of consumer group G: resend .*; repeat that while consumers wait for space`, r.Send().Error())
	})
}

// The retries of the stopped group use up the share of outcomes, and the running group has the larger backlog.
func TestAFullBrokerNamesFirstTheStoppedGroupThatHoldsUpConsumers(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		r := rig.NewRemedyBroker(t, map[string][]string{"G": {"T"}, "H": {"T"}})
		_ = r.Fill()
		postpone := func(context.Context, []*pocketmq.MessageExt) error { return pocketmq.RetryIn(rig.ErrTrial, time.Hour) }
		h := rig.Consumer(t, r.Cluster, pocketmq.ConsumerConfig{Group: "H", Subscriptions: rig.All("T"), Handler: postpone})
		time.Sleep(time.Minute)
		require.NoError(t, h.Close())
		rig.Consumer(t, r.Cluster, pocketmq.ConsumerConfig{Group: "G", Subscriptions: rig.All("T"), Handler: postpone})
		time.Sleep(time.Minute)
		require.Regexp(t, `for consumer group H, which has no consumer: consume .*; repeat that while consumers wait for space`, r.Send().Error())
	})
}

func TestABroadcastingConsumerWithAssignedQueuesBeginsNoSubscription(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		r := rig.NewRemedyBroker(t, nil)
		r.Start(pocketmq.ConsumerConfig{Group: "G"})
		co, err := r.Cluster.StartPullConsumer(t.Context(), pocketmq.PullConsumerConfig{Group: "B", Model: pocketmq.Broadcasting})
		require.NoError(t, err)
		require.NoError(t, co.Assign(t.Context(), rig.Queue("T", "broker-a", 0), rig.Queue("T", "broker-a", 1)))
		r.PassTwiceTheLimit(func() error {
			if err := r.Send(); err != nil {
				return err
			}
			return rig.ErrorOf(co.Poll(t.Context()))
		})
		subscriptions, err := r.Cluster.Admin().Subscriptions(t.Context(), "B")
		require.NoError(t, err)
		require.Empty(t, subscriptions)
	})
}

// A durable topic keeps its messages again once its last subscription has ended.
func TestAFullBrokerDoesNotAdviseEndingTheLastSubscription(t *testing.T) {
	requireAdvice := func(r *rig.RemedyBroker, advice string) {
		refusal := r.Fill()
		require.ErrorContains(r.T, refusal, advice)
		require.NotContains(r.T, refusal.Error(), "DeleteSubscription")
	}
	rig.EachInBubble(t, map[string]func(*testing.T) *rig.RemedyBroker{
		"a light queue": func(t *testing.T) *rig.RemedyBroker {
			r := rig.NewRemedyBroker(t, map[string][]string{"G": {"%LMQ%a"}})
			r.LightQueues = []string{"%LMQ%a"}
			requireAdvice(r, "for consumer group G: consume or skip them (Admin.SkipBacklog)")
			require.NoError(t, r.Cluster.Admin().SkipBacklog(t.Context(), "G", "%LMQ%a"))
			return r
		},
		"a broadcasting group": func(t *testing.T) *rig.RemedyBroker {
			r := rig.NewRemedyBroker(t, map[string][]string{"B": {"T"}})
			r.Start(pocketmq.ConsumerConfig{Group: "B", Model: pocketmq.Broadcasting})
			requireAdvice(r, "give T a maximum age (TopicUpdate.MaxAge)")
			require.NoError(t, r.Cluster.Admin().UpdateTopic(t.Context(), "T", pocketmq.TopicUpdate{MaxAge: 10 * time.Second}))
			return r
		},
		"an expired subscription": func(t *testing.T) *rig.RemedyBroker {
			r := newShortRetentionRig(t)
			cfg := pocketmq.ConsumerConfig{Group: "G", Handler: func(context.Context, []*pocketmq.MessageExt) error { return nil }}
			require.NoError(t, r.Start(cfg).Close())
			_ = r.Fill()
			expireSubscription(r, cfg)
			requireAdvice(r, "consume them, or delete the topic (Admin.DeleteTopic)")
			r.Start(pocketmq.ConsumerConfig{Group: "G"})
			return r
		},
	}, func(t *testing.T, followAdvice func(*testing.T) *rig.RemedyBroker) {
		followAdvice(t).RequireRoom()
	})
}

// No single topic takes as much as the settings, or as the backlog of the other group.
func TestAFullBrokerAddsUpABacklogInManyTopics(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		topics := make([]string, 100)
		for i := range topics {
			topics[i] = fmt.Sprint("t", i)
		}
		r := rig.NewRemedyBroker(t, map[string][]string{"G": topics, "H": {"T"}}, func(cfg *pocketmq.ClusterConfig) {
			for _, topic := range topics {
				cfg.Topics[topic] = 1
			}
		})
		for _, topic := range topics {
			require.NoError(t, rig.ErrorOf(r.Producer.Send(t.Context(), &pocketmq.Message{Topic: topic, Body: make([]byte, 20<<10)})))
		}
		require.Regexp(t, `topic t\d+ for consumer group G, which has no consumer: consume or skip .* 0.1 MiB, and 1.9 MiB in 99 other topics in the same way`, r.Fill())
	})
}

func TestAFullBrokerReportsThatOtherGroupsKeepTheSameTopic(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		r := rig.NewRemedyBroker(t, map[string][]string{"G": {"T"}, "H": {"T"}})
		require.Regexp(t, `for consumer group G, which has no consumer: .*; 2 consumer groups have a backlog in that topic`, r.Fill())
		require.NoError(t, r.Cluster.Admin().SkipBacklog(t.Context(), "G", "T"))
		time.Sleep(time.Minute)
		require.NotContains(t, r.Fill().Error(), "consumer groups have")
	})
}
