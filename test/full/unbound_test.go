package full_test

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// awaitKept waits until the backlog of G is a number of messages. After a burst, its outcomes may wait for the cleaner.
func awaitKept(r *rig.RemedyBroker, messages int64) {
	want := pocketmq.KeptMessages{Group: "G", Topic: "T", Messages: messages}
	isReached := func() bool { return slices.Contains(r.Cluster.Master("broker-a").Status().Kept, want) }
	require.Eventually(r.T, isReached, time.Minute, time.Second)
}

func TestAGroupThatLeavesItsParentKeepsOnlyItsBacklog(t *testing.T) {
	const (
		finished = 50 // of 32 KiB. With the later ones, they exceed the room
		later    = 40
	)
	type scenario struct {
		nextParent            string
		namesExpire, failover bool
		returnsWithLite       bool
	}
	eachVariant(t, "no parent, and back", map[string]scenario{
		"another parent":             {nextParent: "U"},
		"another parent, and back":   {nextParent: "U", returnsWithLite: true},
		"no parent":                  {},
		"no parent, and back":        {returnsWithLite: true},
		"after the expiry of a name": {nextParent: "U", namesExpire: true},
		"with a failover":            {nextParent: "U", failover: true, returnsWithLite: true},
	}, func(t *testing.T, s scenario) {
		r := rig.NewRemedyBroker(t, nil, func(cfg *pocketmq.ClusterConfig) {
			if s.failover {
				cfg.Groups = rig.Pair(1, pocketmq.BrokerConfig{})
				rig.PairWithFailover(cfg)
			}
		})
		admin := r.Cluster.Admin()
		var got rig.Inbox
		var gotLater atomic.Int64
		handle := rig.FailUntil(time.Now().Add(time.Hour), &got)
		cfg := pocketmq.ConsumerConfig{Group: "G", Subscriptions: rig.All("T"), LiteTopics: true}
		cfg.Handler = func(ctx context.Context, msgs []*pocketmq.MessageExt) error {
			if msgs[0].LiteTopic == "later" {
				gotLater.Add(1)
			}
			return handle(ctx, msgs)
		}
		co := rig.Consumer(t, r.Cluster, cfg)
		require.NoError(t, rig.ErrorOf(r.Producer.Send(t.Context(), &pocketmq.Message{Topic: "T", LiteTopic: "bad", Body: []byte("waits")})))
		for i := range finished {
			r.LiteTopic = []string{"a", "b", "c"}[i%3]
			require.NoError(t, r.Send())
		}
		awaitKept(r, 1)
		if s.namesExpire {
			require.NoError(t, admin.UpdateTopic(t.Context(), "T", pocketmq.TopicUpdate{LiteExpiration: 15 * time.Minute}))
			time.Sleep(20 * time.Minute)
		}
		require.NoError(t, co.Close())

		next := &pocketmq.LiteGroup{Parent: s.nextParent, Wildcard: s.nextParent != ""}
		require.NoError(t, admin.UpdateGroup(t.Context(), "G", pocketmq.GroupUpdate{Lite: next}))
		if s.failover {
			time.Sleep(time.Minute)
			require.NoError(t, r.Cluster.Elect(t.Context(), "broker-a", 1))
			time.Sleep(time.Minute)
		}
		require.Equal(t, []pocketmq.KeptMessages{{Group: "G", Topic: "T", Messages: 1}}, r.Cluster.Master("broker-a").Status().Kept)
		r.LiteTopic = "later"
		for range later {
			time.Sleep(time.Second)
			require.NoError(t, r.Send())
		}
		if !s.failover {
			require.NoError(t, r.Cluster.PowerOff("broker-a", 0))
			require.NoError(t, r.Cluster.Restart(t.Context(), "broker-a", 0))
		}
		require.Equal(t, []pocketmq.KeptMessages{{Group: "G", Topic: "T", Messages: 1 + later}}, r.Cluster.Master("broker-a").Status().Kept)
		require.ErrorContains(t, r.Fill(), "for consumer group G, which has no consumer: consume or skip them")
		backlog := r.Cluster.Master("broker-a").Status().Kept[0].Messages

		cfg.LiteTopics = s.returnsWithLite
		bindToLiteTopics(r, cfg, "T")
		rig.Consumer(t, r.Cluster, cfg)
		time.Sleep(2 * time.Hour)
		require.Equal(t, []string{"waits"}, got.Bodies())
		require.Equal(t, backlog-1, gotLater.Load())
		require.Empty(t, r.Cluster.Master("broker-a").Status().Kept)
		require.Zero(t, r.Losses.Load())
	})
}

func TestWhatAGroupHasFinishedBeforeItsBindingChangedIsNoLoss(t *testing.T) {
	rig.EachInBubble(t, map[string]string{"another parent": "U", "no parent": ""}, func(t *testing.T, nextParent string) {
		r := rig.NewRemedyBroker(t, nil)
		r.LiteTopic = "a"
		co := r.Start(pocketmq.ConsumerConfig{Group: "G", LiteTopics: true})
		for range 5 {
			require.NoError(t, r.Send())
		}
		time.Sleep(time.Second)
		require.NoError(t, co.Close())
		require.NoError(t, r.Send())

		admin := r.Cluster.Admin()
		require.NoError(t, admin.UpdateGroup(t.Context(), "G", pocketmq.GroupUpdate{Lite: &pocketmq.LiteGroup{Parent: nextParent}}))
		block := func(ctx context.Context, _ []*pocketmq.MessageExt) error {
			<-ctx.Done()
			return ctx.Err()
		}
		co = rig.Consumer(t, r.Cluster, pocketmq.ConsumerConfig{Group: "G", Subscriptions: rig.All("T"), Handler: block})
		time.Sleep(10 * time.Second) // it stores its first offsets in the parent
		require.NoError(t, co.Close())
		require.NoError(t, admin.UpdateTopic(t.Context(), "T", pocketmq.TopicUpdate{MaxAge: time.Minute}))
		time.Sleep(3 * time.Minute)
		require.EqualValues(t, 1, r.Losses.Load())
	})
}

// finishBehindUnnamed lets the lite consumer of G finish some messages. Its offsets in the parent stay
// before them, at the message "waits" without a lite topic.
func finishBehindUnnamed(r *rig.RemedyBroker, messages int) {
	require.NoError(r.T, r.Start(pocketmq.ConsumerConfig{Group: "G", LiteTopics: true}).Close())
	co := r.Start(pocketmq.ConsumerConfig{Group: "G"})
	time.Sleep(time.Second)
	require.NoError(r.T, co.Close())
	for id := range 2 {
		require.NoError(r.T, rig.ErrorOf(r.Producer.SendTo(r.T.Context(), rig.Queue("T", "broker-a", id), rig.Text("T", "waits"))))
	}
	r.LiteTopic = "a"
	for range messages {
		require.NoError(r.T, r.Send())
	}
	co = r.Start(pocketmq.ConsumerConfig{Group: "G", LiteTopics: true})
	awaitKept(r, 2)
	require.NoError(r.T, co.Close())
}

// nextBindings are the parents of G after its lite consumer has stopped.
var nextBindings = map[string]string{"the same parent": "T", "another parent": "V", "no parent": ""}

func rebindGroup(r *rig.RemedyBroker, parent string) {
	admin := r.Cluster.Admin()
	require.NoError(r.T, admin.CreateTopic(r.T.Context(), pocketmq.TopicConfig{Name: "V"}))
	update := pocketmq.GroupUpdate{Lite: &pocketmq.LiteGroup{Parent: parent, Wildcard: parent != ""}}
	require.NoError(r.T, admin.UpdateGroup(r.T.Context(), "G", update))
}

func TestAStoppedGroupKeepsNoFinishedLiteMessageBehindItsOffsetsInTheParent(t *testing.T) {
	rig.EachInBubble(t, nextBindings, func(t *testing.T, parent string) {
		r := rig.NewRemedyBroker(t, nil)
		finishBehindUnnamed(r, 50)
		require.NoError(t, r.Send())
		rebindGroup(r, parent)
		require.Equal(t, []pocketmq.KeptMessages{{Group: "G", Topic: "T", Messages: 3}}, r.Cluster.Master("broker-a").Status().Kept)
		r.PassOtherTopic(300 << 10)

		var got rig.Inbox
		rig.Consumer(t, r.Cluster, pocketmq.ConsumerConfig{Group: "G", Subscriptions: rig.All("T"), Handler: got.Handler("c")})
		time.Sleep(time.Minute)
		require.ElementsMatch(t, []string{"waits", "waits", string(make([]byte, 32<<10))}, got.Bodies())
		require.Zero(t, r.Losses.Load())
	})
}

func TestAResetKeepsTheLiteMessagesThatAGroupHadFinished(t *testing.T) {
	rig.EachInBubble(t, nextBindings, func(t *testing.T, parent string) {
		const finished = 10
		r := rig.NewRemedyBroker(t, nil)
		began := time.Now()
		finishBehindUnnamed(r, finished)
		rebindGroup(r, parent)
		require.Len(t, r.Cluster.Master("broker-a").Status().Kept, 1)
		require.NoError(t, rig.ErrorOf(r.Cluster.Admin().ResetOffsets(t.Context(), "G", "T", began)))
		require.Equal(t, []pocketmq.KeptMessages{{Group: "G", Topic: "T", Messages: 2 + finished}}, r.Cluster.Master("broker-a").Status().Kept)
		r.PassOtherTopic(100 << 10)

		var got rig.Inbox
		rig.Consumer(t, r.Cluster, pocketmq.ConsumerConfig{Group: "G", Subscriptions: rig.All("T"), Handler: got.Handler("c")})
		time.Sleep(time.Minute)
		require.Len(t, got.Bodies(), 2+finished)
	})
}

func TestABindingToAnotherParentDoesNotHideABacklogThatTheLiteTopicsLack(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		r := rig.NewRemedyBroker(t, nil)
		co := r.Start(pocketmq.ConsumerConfig{Group: "G"})
		time.Sleep(time.Second)
		require.NoError(t, co.Close())
		require.NoError(t, rig.ErrorOf(r.Producer.Send(t.Context(), &pocketmq.Message{Topic: "T", LiteTopic: "a", Body: []byte("waits")})))
		rig.ExpireLiteTopics(t, r.Cluster)
		rebindGroup(r, "V")
		update := pocketmq.GroupUpdate{Lite: &pocketmq.LiteGroup{Parent: "T", Wildcard: true}}
		require.ErrorContains(t, r.Cluster.Admin().UpdateGroup(t.Context(), "G", update), "that the lite topics no longer hold")
	})
}

func TestFinishedMessagesThatTheLiteTopicsLackRefuseNoBinding(t *testing.T) {
	rig.EachInBubble(t, nextBindings, func(t *testing.T, parent string) {
		r := rig.NewRemedyBroker(t, map[string][]string{"G": {"T"}, "ordinary": {"T"}})
		require.NoError(t, r.Cluster.Admin().SkipBacklog(t.Context(), "ordinary", "T")) // it keeps only the parent's queues
		finishBehindUnnamed(r, 5)
		rebindGroup(r, parent)
		r.PassOtherTopic(32 << 10)
		rebindGroup(r, "T")
	})
}

func TestALiteTopicExpiresOnlyOnceItsParentNeedsNoOffsetOfIt(t *testing.T) {
	rig.EachInBubble(t, nextBindings, func(t *testing.T, parent string) {
		r := rig.NewRemedyBroker(t, nil)
		require.NoError(t, r.Cluster.Admin().UpdateTopic(t.Context(), "T", pocketmq.TopicUpdate{LiteExpiration: 15 * time.Minute}))
		finishBehindUnnamed(r, 10)
		rebindGroup(r, parent)
		time.Sleep(30 * time.Minute)
		require.NoError(t, r.Cluster.PowerOff("broker-a", 0))
		require.NoError(t, r.Cluster.Restart(t.Context(), "broker-a", 0))
		require.Equal(t, []pocketmq.KeptMessages{{Group: "G", Topic: "T", Messages: 2}}, r.Cluster.Master("broker-a").Status().Kept)

		r.Start(pocketmq.ConsumerConfig{Group: "G"})
		time.Sleep(5 * time.Minute)
		var got rig.Inbox
		rig.Consumer(t, r.Cluster, pocketmq.ConsumerConfig{Group: "later", Subscriptions: rig.All("T"), LiteTopics: true, Handler: got.Handler("c")})
		time.Sleep(time.Minute)
		require.Zero(t, len(got.Bodies()), "the lite topic has expired")
	})
}

func TestExpiredLiteTopicsLeaveNoBacklogAfterTheirGroupLeaves(t *testing.T) {
	rig.EachInBubble(t, nextBindings, func(t *testing.T, parent string) {
		r := rig.NewRemedyBroker(t, nil)
		r.LiteTopic = "a"
		require.NoError(t, r.Cluster.Admin().UpdateTopic(t.Context(), "T", pocketmq.TopicUpdate{LiteExpiration: 15 * time.Minute}))
		co := r.Start(pocketmq.ConsumerConfig{Group: "G", LiteTopics: true})
		for range 10 {
			require.NoError(t, r.Send())
		}
		time.Sleep(20 * time.Minute)
		require.NoError(t, co.Close())
		rebindGroup(r, parent)
		require.NoError(t, r.Send())
		require.NoError(t, r.Cluster.PowerOff("broker-a", 0))
		require.NoError(t, r.Cluster.Restart(t.Context(), "broker-a", 0))
		require.Equal(t, []pocketmq.KeptMessages{{Group: "G", Topic: "T", Messages: 1}}, r.Cluster.Master("broker-a").Status().Kept)
	})
}

// The cleaner moves the backlog of an ordinary group before the topic has a lite group.
func TestALateLiteGroupGetsTheBacklogOfAnOrdinaryGroup(t *testing.T) {
	rig.EachInBubble(t, map[string]func(*rig.RemedyBroker){
		"undeclared": func(*rig.RemedyBroker) {},
		"declared": func(r *rig.RemedyBroker) {
			require.NoError(r.T, r.Cluster.Admin().CreateSubscription(r.T.Context(), "G", "T"))
		},
		"in place of the ordinary group": func(r *rig.RemedyBroker) {
			require.NoError(r.T, r.Cluster.Admin().DeleteGroup(r.T.Context(), "ordinary"))
		},
	}, func(t *testing.T, prepare func(*rig.RemedyBroker)) {
		r := rig.NewRemedyBroker(t, nil)
		var want []string
		send := func(body string) {
			m := &pocketmq.Message{Topic: "T", LiteTopic: fmt.Sprint("n", len(want)%7), Body: []byte(body)}
			require.NoError(t, rig.ErrorOf(r.Producer.Send(t.Context(), m)))
		}
		co := r.Start(pocketmq.ConsumerConfig{Group: "ordinary"})
		send("finished")
		time.Sleep(time.Minute)
		require.NoError(t, co.Close())
		for i := range 20 {
			want = append(want, fmt.Sprint("waits ", i))
			send(want[i])
		}
		r.PassOtherTopic(32 << 10)

		prepare(r)
		var got rig.Inbox
		rig.Consumer(t, r.Cluster, pocketmq.ConsumerConfig{Group: "G", LiteTopics: true, Subscriptions: rig.All("T"), Handler: got.Handler("c")})
		time.Sleep(time.Minute)
		require.ElementsMatch(t, want, got.Bodies())
	})
}
