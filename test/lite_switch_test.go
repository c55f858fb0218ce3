package pocketmq_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
)

// clusterWithBoundGroup returns a durable cluster in which G has consumed the lite topics of T, and has stopped.
func clusterWithBoundGroup(t *testing.T) (*pocketmq.Cluster, *pocketmq.Producer) {
	c := run(t, pocketmq.ClusterConfig{Dir: t.TempDir(), Durable: true, Topics: map[string]int{"T": 2}})
	co := consumer(t, c, pocketmq.ConsumerConfig{Group: "G", Subscriptions: all("T"), LiteTopics: true, Handler: new(inbox).handler("lite")})
	time.Sleep(time.Second)
	require.NoError(t, co.Shutdown(t.Context()))
	return c, producer(t, c, pocketmq.ProducerConfig{})
}

func TestFromSkipsNoBacklogWhenLiteTopicsIsTurnedOff(t *testing.T) {
	eachInBubble(t, map[string]pocketmq.ConsumerConfig{
		"pull": {From: pocketmq.FromEnd},
		"pop":  {From: pocketmq.FromEnd, Pop: true},
		"time": {From: pocketmq.FromTime(time.Date(2000, 1, 1, 0, 1, 0, 0, time.UTC))},
	}, func(t *testing.T, cfg pocketmq.ConsumerConfig) {
		c, p := clusterWithBoundGroup(t)
		require.NoError(t, second(p.Send(t.Context(), &pocketmq.Message{Topic: "T", LiteTopic: "a", Body: []byte("backlog")})))
		time.Sleep(2 * time.Minute)
		var got inbox
		cfg.Group = "G"
		cfg.Subscriptions = all("T")
		cfg.Handler = got.handler("ordinary")
		consumer(t, c, cfg)
		time.Sleep(time.Minute)
		require.Equal(t, []string{"backlog"}, got.bodies())
	})
}

func TestSendsNeedNoLiteTopicOnceLiteTopicsIsTurnedOff(t *testing.T) {
	eachInBubble(t, map[string]bool{"pull": false, "pop": true}, func(t *testing.T, pop bool) {
		c, p := clusterWithBoundGroup(t)
		var got inbox
		consumer(t, c, pocketmq.ConsumerConfig{Group: "G", Subscriptions: all("T"), Pop: pop, Handler: got.handler("ordinary")})
		time.Sleep(time.Minute)
		require.NoError(t, second(p.Send(t.Context(), text("T", "unnamed"))))
		time.Sleep(time.Second)
		require.Equal(t, []string{"unnamed"}, got.bodies())
	})
}

func TestFromSkipsNoBacklogAfterTheBindingIsRemoved(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c, p := clusterWithBoundGroup(t)
		require.NoError(t, second(p.Send(t.Context(), &pocketmq.Message{Topic: "T", LiteTopic: "a", Body: []byte("backlog")})))
		require.NoError(t, c.Admin().UpdateGroup(t.Context(), "G", pocketmq.GroupUpdate{Lite: &pocketmq.LiteGroup{}}))
		requireBacklogDespiteFromEnd(t, c)
	})
}

func TestAGroupThatReturnsToItsParentHasLostNothing(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newRemedyRig(t, nil)
		r.liteTopic = "a"
		bind := func(parent string) {
			update := pocketmq.GroupUpdate{Lite: &pocketmq.LiteGroup{Parent: parent, Wildcard: true}}
			require.NoError(t, r.c.Admin().UpdateGroup(t.Context(), "G", update))
		}
		require.NoError(t, r.start(pocketmq.ConsumerConfig{Group: "ordinary"}).Close())
		require.NoError(t, r.c.Admin().SkipBacklog(t.Context(), "ordinary", "T")) // it keeps only the parent's queues
		co := r.start(pocketmq.ConsumerConfig{Group: "G", LiteTopics: true})
		time.Sleep(time.Second)
		require.NoError(t, r.send())
		time.Sleep(time.Second)
		require.NoError(t, co.Close())
		consumer(t, r.c, pocketmq.ConsumerConfig{Group: "other", Subscriptions: all("U"), Handler: new(inbox).handler("c")})
		for range 2 * smallLimit / (32 << 10) { // so that the parent's message is moved, and its lite topic loses it
			time.Sleep(time.Second)
			require.NoError(t, second(r.p.Send(t.Context(), &pocketmq.Message{Topic: "U", LiteTopic: "b", Body: make([]byte, 32<<10)})))
		}
		bind("U")
		bind("T")
		time.Sleep(time.Second)
		require.Zero(t, r.losses.Load())
	})
}

func TestSendsNeedNoLiteTopicOnceABoundGroupPolls(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c, p := clusterWithBoundGroup(t)
		co, err := c.StartPullConsumer(t.Context(), pocketmq.PullConsumerConfig{Group: "G", Subscriptions: all("T")})
		require.NoError(t, err)
		time.Sleep(time.Second)
		require.NoError(t, second(p.Send(t.Context(), text("T", "unnamed"))))
		require.NoError(t, co.Close())
		var got inbox
		consumer(t, c, pocketmq.ConsumerConfig{Group: "G", Subscriptions: all("T"), Handler: got.handler("ordinary")})
		time.Sleep(time.Second)
		require.Equal(t, []string{"unnamed"}, got.bodies())
	})
}

func TestASendWithoutALiteTopicIsRefusedOrKeptWhileItsLastReaderLeaves(t *testing.T) {
	eachInBubble(t, map[string]bool{"first binding": false, "LiteTopics again": true}, func(t *testing.T, wasBound bool) {
		c := run(t, pocketmq.ClusterConfig{Dir: t.TempDir(), Durable: true})
		p := producer(t, c, pocketmq.ProducerConfig{Retries: pocketmq.NoRetries})
		for round := range 100 {
			name := fmt.Sprint("race", round)
			require.NoError(t, c.Admin().CreateTopic(t.Context(), pocketmq.TopicConfig{Name: name, ReadQueues: 1}))
			ordinary := pocketmq.ConsumerConfig{Group: name, Subscriptions: all(name), Handler: new(inbox).handler("c")}
			lite := ordinary
			lite.LiteTopics = true
			if wasBound {
				require.NoError(t, consumer(t, c, lite).Close())
				co := consumer(t, c, ordinary)
				time.Sleep(time.Second)
				require.NoError(t, co.Close())
			}
			var co *pocketmq.Consumer
			var starting sync.WaitGroup
			starting.Go(func() { co, _ = c.StartConsumer(t.Context(), lite) }) // the binding may be refused
			for range round * 10 {
				runtime.Gosched()
			}
			_, err := p.Send(t.Context(), text(name, "unnamed"))
			starting.Wait()
			time.Sleep(time.Second)
			isKept := slices.ContainsFunc(c.Master("broker-a").Status().Kept, func(k pocketmq.KeptMessages) bool { return k.Topic == name })
			require.True(t, err != nil || isKept, "round %d", round)
			if co != nil {
				require.NoError(t, co.Close())
			}
		}
	})
}

func TestWhatLiteConsumersHaveFinishedIsNoLossInTheParent(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newRemedyRig(t, nil)
		lite := pocketmq.ConsumerConfig{Group: "G", LiteTopics: true}
		require.NoError(t, r.start(lite).Close())
		co := r.start(pocketmq.ConsumerConfig{Group: "G"})
		time.Sleep(time.Second)
		require.NoError(t, co.Close())
		require.NoError(t, r.send()) // without a lite topic, so the offsets in the parent stay

		co = r.start(lite)
		r.liteTopic = "a"
		for range 5 {
			require.NoError(t, r.send())
		}
		time.Sleep(time.Second)
		require.NoError(t, co.Close())
		require.NoError(t, r.c.Admin().UpdateTopic(t.Context(), "T", pocketmq.TopicUpdate{MaxAge: time.Minute}))
		time.Sleep(3 * time.Minute)
		require.EqualValues(t, 1, r.losses.Load())
	})
}

// returnPastUnnamed runs a group with lite consumers after ordinary ones. A message without a lite topic arrives between them.
func (r *remedyRig) returnPastUnnamed(group string) *pocketmq.Consumer {
	lite := pocketmq.ConsumerConfig{Group: group, LiteTopics: true}
	require.NoError(r.t, r.start(lite).Close())
	co := r.start(pocketmq.ConsumerConfig{Group: group})
	time.Sleep(time.Second)
	require.NoError(r.t, co.Close())
	require.NoError(r.t, r.send())
	return r.start(lite)
}

func failoverPairIf(failsOver bool) func(*pocketmq.ClusterConfig) {
	return func(cfg *pocketmq.ClusterConfig) {
		if failsOver {
			cfg.Groups = pair(0, pocketmq.BrokerConfig{})
			withFailover(cfg)
		}
	}
}

// blockOffsetSaves makes broker-a fail to save its consumer offsets, until unblock is called.
func blockOffsetSaves(t *testing.T, clusterDir string) (unblock func()) {
	obstacle := filepath.Join(clusterDir, "broker-a-0", "config", "consumerOffset.json.tmp")
	require.NoError(t, os.MkdirAll(filepath.Join(obstacle, "x"), 0o700))
	return func() { require.NoError(t, os.RemoveAll(obstacle)) }
}

func TestSkipBacklogEndsWhatLiteConsumersDoNotGet(t *testing.T) {
	type variant struct{ hasPending, losesPower, hasFullDisk bool }
	eachInBubble(t, map[string]variant{
		"plain":         {},
		"pending":       {hasPending: true},
		"power failure": {losesPower: true},
		"full disk":     {hasFullDisk: true},
	}, func(t *testing.T, v variant) {
		r := newRemedyRig(t, nil)
		r.start(pocketmq.ConsumerConfig{Group: "ordinary"})
		r.returnPastUnnamed("G")
		if v.hasPending {
			require.NoError(t, second(r.p.Send(t.Context(), &pocketmq.Message{Topic: "T", Body: []byte("later"), Delay: time.Hour})))
		}
		require.ErrorContains(t, r.fill(), "Admin.SkipBacklog")

		require.NoError(t, r.c.FullDisk("broker-a", 0, v.hasFullDisk))
		require.NoError(t, r.c.Admin().SkipBacklog(t.Context(), "G", "T"))
		require.NoError(t, r.c.FullDisk("broker-a", 0, false))
		if v.losesPower {
			require.NoError(t, r.c.PowerOff("broker-a", 0))
			require.NoError(t, r.c.Restart(t.Context(), "broker-a", 0))
		}
		for began := time.Now(); r.send() != nil; time.Sleep(100 * time.Millisecond) { // a producer that repeats its send
			require.Less(t, time.Since(began), time.Minute)
		}
		r.passTwiceTheLimit(r.send)
		require.Zero(t, r.losses.Load())
	})
}

func TestSkipBacklogKeepsAPendingMessageThatNoOtherGroupGets(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newRemedyRig(t, nil)
		r.returnPastUnnamed("G")
		require.NoError(t, second(r.p.Send(t.Context(), &pocketmq.Message{Topic: "T", Body: []byte("later"), Delay: time.Minute})))
		require.NoError(t, r.c.Admin().SkipBacklog(t.Context(), "G", "T"))
		time.Sleep(2 * time.Minute)
		kept := r.c.Master("broker-a").Status().Kept
		require.Len(t, kept, 1)
		require.Equal(t, "G", kept[0].Group)
		require.EqualValues(t, 1, kept[0].Messages)
	})
}

func TestAFailureKeepsTheFirstSendAfterLiteTopicsIsTurnedOff(t *testing.T) {
	type variant struct {
		pop, failover bool
		diskDelay     time.Duration
	}
	eachInBubble(t, map[string]variant{
		"pull": {}, "pull, slow disk": {diskDelay: 50 * time.Millisecond}, "pull, failover": {failover: true},
		"pop": {pop: true}, "pop, slow disk": {pop: true, diskDelay: 50 * time.Millisecond}, "pop, failover": {pop: true, failover: true},
	}, func(t *testing.T, v variant) {
		r := newRemedyRig(t, map[string][]string{"G": {"T"}}, failoverPairIf(v.failover))
		require.NoError(t, r.start(pocketmq.ConsumerConfig{Group: "G", LiteTopics: true}).Close())
		time.Sleep(time.Minute + time.Second) // between two periodic saves
		require.NoError(t, r.c.SlowDisk("broker-a", 0, v.diskDelay))
		neverFinishes := func(ctx context.Context, _ []*pocketmq.MessageExt) error {
			<-ctx.Done()
			return ctx.Err()
		}
		co := consumer(t, r.c, pocketmq.ConsumerConfig{Group: "G", Subscriptions: all("T"), Pop: v.pop, Handler: neverFinishes})
		for began := time.Now(); r.send() != nil; time.Sleep(time.Millisecond) {
			require.Less(t, time.Since(began), time.Second)
		}

		require.NoError(t, r.c.PowerOff("broker-a", 0))
		_ = co.Close() // its broker is down
		if !v.failover {
			require.NoError(t, r.c.Restart(t.Context(), "broker-a", 0))
		}
		time.Sleep(time.Minute)
		kept := r.c.Master("broker-a").Status().Kept
		require.Len(t, kept, 1)
		require.Equal(t, pocketmq.KeptMessages{Group: "G", Topic: "T", Messages: 1}, kept[0])
	})
}

func TestASendWithoutALiteTopicAwaitsTheSaveOfItsReadersOffsets(t *testing.T) {
	bubble(t, func(t *testing.T) {
		dir := t.TempDir()
		r := newRemedyRig(t, map[string][]string{"G": {"T"}}, func(cfg *pocketmq.ClusterConfig) { cfg.Dir = dir })
		require.NoError(t, r.start(pocketmq.ConsumerConfig{Group: "G", LiteTopics: true}).Close())
		unblock := blockOffsetSaves(t, dir)
		r.start(pocketmq.ConsumerConfig{Group: "G"})
		time.Sleep(time.Second)
		require.ErrorContains(t, r.send(), "consumer offsets")
		unblock()
		require.NoError(t, r.send())
	})
}

func TestABindingAwaitsTheSaveOfTheRemainingReadersOffsets(t *testing.T) {
	bubble(t, func(t *testing.T) {
		dir := t.TempDir()
		r := newRemedyRig(t, map[string][]string{"G": {"T"}, "H": {"T"}}, func(cfg *pocketmq.ClusterConfig) { cfg.Dir = dir })
		require.NoError(t, r.start(pocketmq.ConsumerConfig{Group: "G", LiteTopics: true}).Close())
		require.NoError(t, r.send()) // only H keeps it
		unblock := blockOffsetSaves(t, dir)
		neverFinishes := func(ctx context.Context, _ []*pocketmq.MessageExt) error {
			<-ctx.Done()
			return ctx.Err()
		}
		co := consumer(t, r.c, pocketmq.ConsumerConfig{Group: "G", Subscriptions: all("T"), Handler: neverFinishes})
		time.Sleep(time.Second)
		binding := pocketmq.GroupUpdate{Lite: &pocketmq.LiteGroup{Parent: "T", Wildcard: true}}
		require.ErrorContains(t, r.c.Admin().UpdateGroup(t.Context(), "H", binding), "consumer offsets")
		unblock()
		require.NoError(t, r.c.Admin().UpdateGroup(t.Context(), "H", binding))

		require.NoError(t, r.c.PowerOff("broker-a", 0))
		_ = co.Close() // its broker is down
		require.NoError(t, r.c.Restart(t.Context(), "broker-a", 0))
		time.Sleep(time.Minute)
		require.Contains(t, r.c.Master("broker-a").Status().Kept, pocketmq.KeptMessages{Group: "G", Topic: "T", Messages: 1})
	})
}

func TestWhatSkipBacklogEndsForALiteGroupOutlastsAFailure(t *testing.T) {
	type variant struct{ failsOver, failsToSave bool }
	eachInBubble(t, map[string]variant{
		"restart": {}, "failover": {failsOver: true}, "repeated after a failed save": {failsToSave: true},
	}, func(t *testing.T, v variant) {
		dir := t.TempDir()
		r := newRemedyRig(t, nil, failoverPairIf(v.failsOver), func(cfg *pocketmq.ClusterConfig) { cfg.Dir = dir })
		r.start(pocketmq.ConsumerConfig{Group: "ordinary"})
		co := r.returnPastUnnamed("G")
		time.Sleep(time.Minute + time.Second) // between two periodic saves
		if v.failsToSave {
			unblock := blockOffsetSaves(t, dir)
			require.ErrorContains(t, r.c.Admin().SkipBacklog(t.Context(), "G", "T"), "consumer offsets")
			unblock()
		}
		require.NoError(t, r.c.Admin().SkipBacklog(t.Context(), "G", "T"))

		require.NoError(t, r.c.PowerOff("broker-a", 0))
		_ = co.Close() // a running lite consumer would have the next master delete the offsets again
		if !v.failsOver {
			require.NoError(t, r.c.Restart(t.Context(), "broker-a", 0))
		}
		time.Sleep(time.Minute)
		require.NoError(t, r.send())
		time.Sleep(time.Minute)
		require.Empty(t, r.c.Master("broker-a").Status().Kept)
	})
}
