package pocketmq_test

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
)

// awaitKept waits until the backlog of G is a number of messages. After a burst, its outcomes may wait for the cleaner.
func (r *remedyRig) awaitKept(messages int64) {
	want := pocketmq.KeptMessages{Group: "G", Topic: "T", Messages: messages}
	isReached := func() bool { return slices.Contains(r.c.Master("broker-a").Status().Kept, want) }
	require.Eventually(r.t, isReached, time.Minute, time.Second)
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
		var gotLater atomic.Int64
		handle := failUntil(time.Now().Add(time.Hour), &got)
		cfg := pocketmq.ConsumerConfig{Group: "G", Subscriptions: all("T"), LiteTopics: true}
		cfg.Handler = func(ctx context.Context, msgs []*pocketmq.MessageExt) error {
			if msgs[0].LiteTopic == "later" {
				gotLater.Add(1)
			}
			return handle(ctx, msgs)
		}
		co := consumer(t, r.c, cfg)
		require.NoError(t, second(r.p.Send(t.Context(), &pocketmq.Message{Topic: "T", LiteTopic: "bad", Body: []byte("waits")})))
		for i := range finished {
			r.liteTopic = []string{"a", "b", "c"}[i%3]
			require.NoError(t, r.send())
		}
		r.awaitKept(1)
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
		r.liteTopic = "later"
		for range later {
			time.Sleep(time.Second)
			require.NoError(t, r.send())
		}
		if !s.failover {
			require.NoError(t, r.c.PowerOff("broker-a", 0))
			require.NoError(t, r.c.Restart(t.Context(), "broker-a", 0))
		}
		require.Equal(t, []pocketmq.KeptMessages{{Group: "G", Topic: "T", Messages: 1 + later}}, r.c.Master("broker-a").Status().Kept)
		require.ErrorContains(t, r.fill(), "for consumer group G, which has no consumer: consume or skip them")
		backlog := r.c.Master("broker-a").Status().Kept[0].Messages

		cfg.LiteTopics = s.returnsWithLite
		r.bind(cfg, "T")
		consumer(t, r.c, cfg)
		time.Sleep(2 * time.Hour)
		require.Equal(t, []string{"waits"}, got.bodies())
		require.Equal(t, backlog-1, gotLater.Load())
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

// finishBehindUnnamed lets the lite consumer of G finish some messages. Its offsets in the parent stay
// before them, at the message "waits" without a lite topic.
func (r *remedyRig) finishBehindUnnamed(messages int) {
	require.NoError(r.t, r.start(pocketmq.ConsumerConfig{Group: "G", LiteTopics: true}).Close())
	co := r.start(pocketmq.ConsumerConfig{Group: "G"})
	time.Sleep(time.Second)
	require.NoError(r.t, co.Close())
	for id := range 2 {
		require.NoError(r.t, second(r.p.SendTo(r.t.Context(), queue("T", "broker-a", id), text("T", "waits"))))
	}
	r.liteTopic = "a"
	for range messages {
		require.NoError(r.t, r.send())
	}
	co = r.start(pocketmq.ConsumerConfig{Group: "G", LiteTopics: true})
	r.awaitKept(2)
	require.NoError(r.t, co.Close())
}

// passOtherTopic sends twice the limit to topic U, which is consumed. A refusal must end within seconds.
func (r *remedyRig) passOtherTopic(size int) {
	consumer(r.t, r.c, pocketmq.ConsumerConfig{Group: "other", Subscriptions: all("U"), Handler: failUntil(time.Now(), new(inbox))})
	send := func() error {
		time.Sleep(10 * time.Second)
		return second(r.p.Send(r.t.Context(), &pocketmq.Message{Topic: "U", Body: make([]byte, size)}))
	}
	for range 2 * smallLimit / size {
		if send() != nil { // the cleaner keeps room only for the sizes that it has seen
			require.NoError(r.t, send())
		}
	}
}

// nextBindings are the parents of G after its lite consumer has stopped.
var nextBindings = map[string]string{"the same parent": "T", "another parent": "V", "no parent": ""}

func (r *remedyRig) rebind(parent string) {
	admin := r.c.Admin()
	require.NoError(r.t, admin.CreateTopic(r.t.Context(), pocketmq.TopicConfig{Name: "V"}))
	update := pocketmq.GroupUpdate{Lite: &pocketmq.LiteGroup{Parent: parent, Wildcard: parent != ""}}
	require.NoError(r.t, admin.UpdateGroup(r.t.Context(), "G", update))
}

func TestAStoppedGroupKeepsNoFinishedLiteMessageBehindItsOffsetsInTheParent(t *testing.T) {
	eachInBubble(t, nextBindings, func(t *testing.T, parent string) {
		r := newRemedyRig(t, nil)
		r.finishBehindUnnamed(50)
		require.NoError(t, r.send())
		r.rebind(parent)
		require.Equal(t, []pocketmq.KeptMessages{{Group: "G", Topic: "T", Messages: 3}}, r.c.Master("broker-a").Status().Kept)
		r.passOtherTopic(300 << 10)

		var got inbox
		consumer(t, r.c, pocketmq.ConsumerConfig{Group: "G", Subscriptions: all("T"), Handler: got.handler("c")})
		time.Sleep(time.Minute)
		require.ElementsMatch(t, []string{"waits", "waits", string(make([]byte, 32<<10))}, got.bodies())
		require.Zero(t, r.losses.Load())
	})
}

func TestAResetKeepsTheLiteMessagesThatAGroupHadFinished(t *testing.T) {
	eachInBubble(t, nextBindings, func(t *testing.T, parent string) {
		const finished = 10
		r := newRemedyRig(t, nil)
		began := time.Now()
		r.finishBehindUnnamed(finished)
		r.rebind(parent)
		require.Len(t, r.c.Master("broker-a").Status().Kept, 1)
		require.NoError(t, second(r.c.Admin().ResetOffsets(t.Context(), "G", "T", began)))
		require.Equal(t, []pocketmq.KeptMessages{{Group: "G", Topic: "T", Messages: 2 + finished}}, r.c.Master("broker-a").Status().Kept)
		r.passOtherTopic(100 << 10)

		var got inbox
		consumer(t, r.c, pocketmq.ConsumerConfig{Group: "G", Subscriptions: all("T"), Handler: got.handler("c")})
		time.Sleep(time.Minute)
		require.Len(t, got.bodies(), 2+finished)
	})
}

func TestABindingToAnotherParentDoesNotHideABacklogThatTheLiteTopicsLack(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newRemedyRig(t, nil)
		co := r.start(pocketmq.ConsumerConfig{Group: "G"})
		time.Sleep(time.Second)
		require.NoError(t, co.Close())
		require.NoError(t, second(r.p.Send(t.Context(), &pocketmq.Message{Topic: "T", LiteTopic: "a", Body: []byte("waits")})))
		expireLiteTopics(t, r.c)
		r.rebind("V")
		update := pocketmq.GroupUpdate{Lite: &pocketmq.LiteGroup{Parent: "T", Wildcard: true}}
		require.ErrorContains(t, r.c.Admin().UpdateGroup(t.Context(), "G", update), "that the lite topics no longer hold")
	})
}

func TestFinishedMessagesThatTheLiteTopicsLackRefuseNoBinding(t *testing.T) {
	eachInBubble(t, nextBindings, func(t *testing.T, parent string) {
		r := newRemedyRig(t, map[string][]string{"G": {"T"}, "ordinary": {"T"}})
		require.NoError(t, r.c.Admin().SkipBacklog(t.Context(), "ordinary", "T")) // it keeps only the parent's queues
		r.finishBehindUnnamed(5)
		r.rebind(parent)
		r.passOtherTopic(32 << 10)
		r.rebind("T")
	})
}

func TestALiteTopicExpiresOnlyOnceItsParentNeedsNoOffsetOfIt(t *testing.T) {
	eachInBubble(t, nextBindings, func(t *testing.T, parent string) {
		r := newRemedyRig(t, nil)
		require.NoError(t, r.c.Admin().UpdateTopic(t.Context(), "T", pocketmq.TopicUpdate{LiteExpiration: 15 * time.Minute}))
		r.finishBehindUnnamed(10)
		r.rebind(parent)
		time.Sleep(30 * time.Minute)
		require.NoError(t, r.c.PowerOff("broker-a", 0))
		require.NoError(t, r.c.Restart(t.Context(), "broker-a", 0))
		require.Equal(t, []pocketmq.KeptMessages{{Group: "G", Topic: "T", Messages: 2}}, r.c.Master("broker-a").Status().Kept)

		r.start(pocketmq.ConsumerConfig{Group: "G"})
		time.Sleep(5 * time.Minute)
		var got inbox
		consumer(t, r.c, pocketmq.ConsumerConfig{Group: "later", Subscriptions: all("T"), LiteTopics: true, Handler: got.handler("c")})
		time.Sleep(time.Minute)
		require.Zero(t, len(got.bodies()), "the lite topic has expired")
	})
}

func TestExpiredLiteTopicsLeaveNoBacklogAfterTheirGroupLeaves(t *testing.T) {
	eachInBubble(t, nextBindings, func(t *testing.T, parent string) {
		r := newRemedyRig(t, nil)
		r.liteTopic = "a"
		require.NoError(t, r.c.Admin().UpdateTopic(t.Context(), "T", pocketmq.TopicUpdate{LiteExpiration: 15 * time.Minute}))
		co := r.start(pocketmq.ConsumerConfig{Group: "G", LiteTopics: true})
		for range 10 {
			require.NoError(t, r.send())
		}
		time.Sleep(20 * time.Minute)
		require.NoError(t, co.Close())
		r.rebind(parent)
		require.NoError(t, r.send())
		require.NoError(t, r.c.PowerOff("broker-a", 0))
		require.NoError(t, r.c.Restart(t.Context(), "broker-a", 0))
		require.Equal(t, []pocketmq.KeptMessages{{Group: "G", Topic: "T", Messages: 1}}, r.c.Master("broker-a").Status().Kept)
	})
}

// The cleaner moves the backlog of an ordinary group before the topic has a lite group.
func TestALateLiteGroupGetsTheBacklogOfAnOrdinaryGroup(t *testing.T) {
	eachInBubble(t, map[string]func(*remedyRig){
		"undeclared": func(*remedyRig) {},
		"declared":   func(r *remedyRig) { require.NoError(r.t, r.c.Admin().CreateSubscription(r.t.Context(), "G", "T")) },
		"in place of the ordinary group": func(r *remedyRig) {
			require.NoError(r.t, r.c.Admin().DeleteGroup(r.t.Context(), "ordinary"))
		},
	}, func(t *testing.T, prepare func(*remedyRig)) {
		r := newRemedyRig(t, nil)
		var want []string
		send := func(body string) {
			m := &pocketmq.Message{Topic: "T", LiteTopic: fmt.Sprint("n", len(want)%7), Body: []byte(body)}
			require.NoError(t, second(r.p.Send(t.Context(), m)))
		}
		co := r.start(pocketmq.ConsumerConfig{Group: "ordinary"})
		send("finished")
		time.Sleep(time.Minute)
		require.NoError(t, co.Close())
		for i := range 20 {
			want = append(want, fmt.Sprint("waits ", i))
			send(want[i])
		}
		r.passOtherTopic(32 << 10)

		prepare(r)
		var got inbox
		consumer(t, r.c, pocketmq.ConsumerConfig{Group: "G", LiteTopics: true, Subscriptions: all("T"), Handler: got.handler("c")})
		time.Sleep(time.Minute)
		require.ElementsMatch(t, want, got.bodies())
	})
}
