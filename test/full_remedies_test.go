package pocketmq_test

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
)

// remedyRig is a small durable broker with the subscriptions of a config.
type remedyRig struct {
	t *testing.T
	c *pocketmq.Cluster
	p *pocketmq.Producer

	liteTopic   string // of its sends to T
	lightQueues []string
	losses      atomic.Int64 // messages that were reported as deleted
}

func newRemedyRig(t *testing.T, subscriptions map[string][]string, changes ...func(*pocketmq.ClusterConfig)) *remedyRig {
	r := &remedyRig{t: t}
	cfg := pocketmq.ClusterConfig{
		Dir: t.TempDir(), Durable: true, MaxBytes: smallLimit, Topics: map[string]int{"T": 2, "U": 1}, Subscriptions: subscriptions,
		OnEvent: func(e pocketmq.Event) {
			if lost, isLoss := e.(pocketmq.UnconsumedDeleted); isLoss {
				r.losses.Add(lost.Messages)
			}
		},
	}
	for _, change := range changes {
		change(&cfg)
	}
	r.c = run(t, cfg)
	r.p = producer(t, r.c, pocketmq.ProducerConfig{CompressOver: -1, Credentials: r.c.Credentials()})
	return r
}

func (r *remedyRig) send() error {
	m := &pocketmq.Message{Topic: "T", LiteTopic: r.liteTopic, LightQueues: r.lightQueues, Body: make([]byte, 32<<10)}
	return second(r.p.Send(r.t.Context(), m))
}

// fill returns a refusal that has lasted a minute.
func (r *remedyRig) fill() error {
	for {
		for r.send() == nil {
		}
		time.Sleep(time.Minute)
		if err := r.send(); err != nil {
			require.ErrorIs(r.t, err, pocketmq.ErrDiskFull)
			return err
		}
	}
}

func (r *remedyRig) requireRoom() {
	time.Sleep(time.Minute)
	for range 20 {
		require.NoError(r.t, r.send())
	}
}

func (r *remedyRig) start(cfg pocketmq.ConsumerConfig) *pocketmq.Consumer {
	cfg.Subscriptions = all("T")
	cfg.Handler = func(context.Context, []*pocketmq.MessageExt) error { return nil }
	return consumer(r.t, r.c, cfg)
}

func TestAGroupThatIsBoundToAnotherParentFreesItsBacklog(t *testing.T) {
	eachInBubble(t, map[string]func(*remedyRig){
		"skip":    func(r *remedyRig) { require.NoError(r.t, r.c.Admin().SkipBacklog(r.t.Context(), "G", "T")) },
		"consume": func(r *remedyRig) { r.start(pocketmq.ConsumerConfig{Group: "G"}) },
	}, func(t *testing.T, remedy func(*remedyRig)) {
		r := newRemedyRig(t, map[string][]string{"G": {"T"}})
		r.liteTopic = "a"
		require.NoError(t, r.c.Admin().UpdateGroup(t.Context(), "G", pocketmq.GroupUpdate{Lite: &pocketmq.LiteGroup{Parent: "U", Wildcard: true}}))
		require.ErrorContains(t, r.fill(), "for consumer group G, which has no consumer: consume or skip them")
		remedy(r)
		r.requireRoom()
	})
}

func TestAFullBrokerNamesTheSubscriptionOfABroadcastingGroup(t *testing.T) {
	eachInBubble(t, map[string]func(*pocketmq.Admin, context.Context, string, string) error{
		"delete": (*pocketmq.Admin).DeleteSubscription,
		"skip":   (*pocketmq.Admin).SkipBacklog,
	}, func(t *testing.T, remedy func(*pocketmq.Admin, context.Context, string, string) error) {
		r := newRemedyRig(t, map[string][]string{"G": {"T"}, "B": {"T"}})
		r.start(pocketmq.ConsumerConfig{Group: "G"})
		r.start(pocketmq.ConsumerConfig{Group: "B", Model: pocketmq.Broadcasting})
		require.ErrorContains(t, r.fill(), "Admin.DeleteSubscription")
		require.NoError(t, remedy(r.c.Admin(), t.Context(), "B", "T"))
		r.requireRoom()
	})
}

func TestAFullBrokerNamesTheMembersOfABroadcastingGroup(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newRemedyRig(t, map[string][]string{"G": {"T"}})
		r.start(pocketmq.ConsumerConfig{Group: "G"})
		paused := r.start(pocketmq.ConsumerConfig{Group: "B", Model: pocketmq.Broadcasting})
		paused.Pause()
		require.ErrorContains(t, r.fill(), "stop them")
		require.NoError(t, paused.Close())
		r.requireRoom()
	})
}

func TestRegularCommitsFreeWhatAFilterSkips(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newRemedyRig(t, map[string][]string{"G": {"T"}})
		co, err := r.c.StartPullConsumer(t.Context(), pocketmq.PullConsumerConfig{
			Group: "G", Subscriptions: map[string]pocketmq.Filter{"T": pocketmq.Tags("rare")}, ManualCommit: true,
		})
		require.NoError(t, err)
		for range 2 * smallLimit / (32 << 10) {
			require.NoError(t, r.send())
			time.Sleep(2 * time.Second)
			require.NoError(t, co.Commit(t.Context()))
		}
	})
}

func TestABroadcastingGroupCanSkipItsFormerRetries(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := clusterWithRetries(t)
		consumer(t, c, pocketmq.ConsumerConfig{Group: "G", Subscriptions: all("U"), Model: pocketmq.Broadcasting, Handler: new(inbox).handler("c")})
		require.NoError(t, c.Admin().SkipBacklog(t.Context(), "G", "%RETRY%G"))
		time.Sleep(time.Minute)
		require.Empty(t, c.Master("broker-a").Status().Kept)
	})
}

func TestAFullBrokerNamesMaxAgeForWhatOnlyBroadcastingGroupsRead(t *testing.T) {
	eachInBubble(t, map[string]string{"topic": "T", "light queue": "%LMQ%a"}, func(t *testing.T, topic string) {
		r := newRemedyRig(t, nil)
		cfg := pocketmq.ConsumerConfig{Group: "B", Model: pocketmq.Broadcasting, Subscriptions: all(topic), Handler: new(inbox).handler("c")}
		if topic != "T" {
			cfg.LightParent = "T"
			r.lightQueues = []string{topic}
		}
		consumer(t, r.c, cfg)
		require.ErrorContains(t, r.fill(), "give "+topic+" a maximum age (TopicUpdate.MaxAge)")
		require.NoError(t, r.c.Admin().UpdateTopic(t.Context(), topic, pocketmq.TopicUpdate{MaxAge: 10 * time.Second}))
		r.requireRoom()
	})
}

func TestARefusedResendNamesTheTopicOfTheMessage(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newRemedyRig(t, nil)
		giveUp := func(context.Context, []*pocketmq.MessageExt) error { return pocketmq.DeadLetter(errTrial) }
		co := consumer(t, r.c, pocketmq.ConsumerConfig{Group: "G", Subscriptions: all("T"), Handler: giveUp})
		require.NoError(t, r.send())
		time.Sleep(time.Minute)
		require.NoError(t, co.Close())
		r.start(pocketmq.ConsumerConfig{Group: "G", Model: pocketmq.Broadcasting})
		require.ErrorContains(t, second(r.c.Admin().ResendAndDeleteDeadLetters(t.Context(), "G", nil)), "to topic T again")
	})
}

func TestAFullBrokerNamesFirstTheDeadLettersThatHoldUpConsumers(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newRemedyRig(t, map[string][]string{"G": {"T"}, "H": {"T"}})
		_ = r.fill()
		giveUp := func(context.Context, []*pocketmq.MessageExt) error { return pocketmq.DeadLetter(errTrial) }
		consumer(t, r.c, pocketmq.ConsumerConfig{Group: "G", Subscriptions: all("T"), Handler: giveUp})
		time.Sleep(time.Minute)
		require.Regexp(t, `dead letters of consumer group G: resend .*; repeat that while consumers wait for space`, r.send().Error())
	})
}

// The retries of the stopped group use up the share of outcomes, and the running group has the larger backlog.
func TestAFullBrokerNamesFirstTheStoppedGroupThatHoldsUpConsumers(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newRemedyRig(t, map[string][]string{"G": {"T"}, "H": {"T"}})
		_ = r.fill()
		postpone := func(context.Context, []*pocketmq.MessageExt) error { return pocketmq.RetryIn(errTrial, time.Hour) }
		h := consumer(t, r.c, pocketmq.ConsumerConfig{Group: "H", Subscriptions: all("T"), Handler: postpone})
		time.Sleep(time.Minute)
		require.NoError(t, h.Close())
		consumer(t, r.c, pocketmq.ConsumerConfig{Group: "G", Subscriptions: all("T"), Handler: postpone})
		time.Sleep(time.Minute)
		require.Regexp(t, `for consumer group H, which has no consumer: consume .*; repeat that while consumers wait for space`, r.send().Error())
	})
}

func TestABroadcastingConsumerWithAssignedQueuesBeginsNoSubscription(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newRemedyRig(t, nil)
		r.start(pocketmq.ConsumerConfig{Group: "G"})
		co, err := r.c.StartPullConsumer(t.Context(), pocketmq.PullConsumerConfig{Group: "B", Model: pocketmq.Broadcasting})
		require.NoError(t, err)
		require.NoError(t, co.Assign(t.Context(), queue("T", "broker-a", 0), queue("T", "broker-a", 1)))
		r.passTwiceTheLimit(func() error {
			if err := r.send(); err != nil {
				return err
			}
			return second(co.Poll(t.Context()))
		})
		subscriptions, err := r.c.Admin().Subscriptions(t.Context(), "B")
		require.NoError(t, err)
		require.Empty(t, subscriptions)
	})
}

// A durable topic keeps its messages again once its last subscription has ended.
func TestAFullBrokerDoesNotAdviseEndingTheLastSubscription(t *testing.T) {
	requireAdvice := func(r *remedyRig, advice string) {
		refusal := r.fill()
		require.ErrorContains(r.t, refusal, advice)
		require.NotContains(r.t, refusal.Error(), "DeleteSubscription")
	}
	eachInBubble(t, map[string]func(*testing.T) *remedyRig{
		"a light queue": func(t *testing.T) *remedyRig {
			r := newRemedyRig(t, map[string][]string{"G": {"%LMQ%a"}})
			r.lightQueues = []string{"%LMQ%a"}
			requireAdvice(r, "for consumer group G: consume or skip them (Admin.SkipBacklog)")
			require.NoError(t, r.c.Admin().SkipBacklog(t.Context(), "G", "%LMQ%a"))
			return r
		},
		"a broadcasting group": func(t *testing.T) *remedyRig {
			r := newRemedyRig(t, map[string][]string{"B": {"T"}})
			r.start(pocketmq.ConsumerConfig{Group: "B", Model: pocketmq.Broadcasting})
			requireAdvice(r, "give T a maximum age (TopicUpdate.MaxAge)")
			require.NoError(t, r.c.Admin().UpdateTopic(t.Context(), "T", pocketmq.TopicUpdate{MaxAge: 10 * time.Second}))
			return r
		},
		"an expired subscription": func(t *testing.T) *remedyRig {
			r := newShortRetentionRig(t)
			cfg := pocketmq.ConsumerConfig{Group: "G", Handler: func(context.Context, []*pocketmq.MessageExt) error { return nil }}
			require.NoError(t, r.start(cfg).Close())
			_ = r.fill()
			r.expire(cfg)
			requireAdvice(r, "consume them, or delete the topic (Admin.DeleteTopic)")
			r.start(pocketmq.ConsumerConfig{Group: "G"})
			return r
		},
	}, func(t *testing.T, followAdvice func(*testing.T) *remedyRig) {
		followAdvice(t).requireRoom()
	})
}

// No single topic takes as much as the settings, or as the backlog of the other group.
func TestAFullBrokerAddsUpABacklogInManyTopics(t *testing.T) {
	bubble(t, func(t *testing.T) {
		topics := make([]string, 100)
		for i := range topics {
			topics[i] = fmt.Sprint("t", i)
		}
		r := newRemedyRig(t, map[string][]string{"G": topics, "H": {"T"}}, func(cfg *pocketmq.ClusterConfig) {
			for _, topic := range topics {
				cfg.Topics[topic] = 1
			}
		})
		for _, topic := range topics {
			require.NoError(t, second(r.p.Send(t.Context(), &pocketmq.Message{Topic: topic, Body: make([]byte, 20<<10)})))
		}
		require.Regexp(t, `topic t\d+ for consumer group G, which has no consumer: consume or skip .* 0.1 MiB, and 1.9 MiB in 99 other topics in the same way`, r.fill())
	})
}

func TestAFullBrokerReportsThatOtherGroupsKeepTheSameTopic(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newRemedyRig(t, map[string][]string{"G": {"T"}, "H": {"T"}})
		require.Regexp(t, `for consumer group G, which has no consumer: .*; 2 consumer groups have a backlog in that topic`, r.fill())
		require.NoError(t, r.c.Admin().SkipBacklog(t.Context(), "G", "T"))
		time.Sleep(time.Minute)
		require.NotContains(t, r.fill().Error(), "consumer groups have")
	})
}
