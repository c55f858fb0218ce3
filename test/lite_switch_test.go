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
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// clusterWithBoundGroup returns a durable cluster in which G has consumed the lite topics of T, and has stopped.
func clusterWithBoundGroup(t *testing.T) (*pocketmq.Cluster, *pocketmq.Producer) {
	c := rig.Run(t, pocketmq.ClusterConfig{Dir: t.TempDir(), Durable: true, Topics: map[string]int{"T": 2}})
	co := rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "G", Subscriptions: rig.All("T"), LiteTopics: true, Handler: new(rig.Inbox).Handler("lite")})
	time.Sleep(time.Second)
	require.NoError(t, co.Shutdown(t.Context()))
	return c, rig.Producer(t, c, pocketmq.ProducerConfig{})
}

func TestFromSkipsNoBacklogWhenLiteTopicsIsTurnedOff(t *testing.T) {
	rig.EachInBubble(t, map[string]pocketmq.ConsumerConfig{
		"pull": {From: pocketmq.FromEnd},
		"pop":  {From: pocketmq.FromEnd, Pop: true},
		"time": {From: pocketmq.FromTime(time.Date(2000, 1, 1, 0, 1, 0, 0, time.UTC))},
	}, func(t *testing.T, cfg pocketmq.ConsumerConfig) {
		c, p := clusterWithBoundGroup(t)
		require.NoError(t, rig.ErrorOf(p.Send(t.Context(), &pocketmq.Message{Topic: "T", LiteTopic: "a", Body: []byte("backlog")})))
		time.Sleep(2 * time.Minute)
		var got rig.Inbox
		cfg.Group = "G"
		cfg.Subscriptions = rig.All("T")
		cfg.Handler = got.Handler("ordinary")
		rig.Consumer(t, c, cfg)
		time.Sleep(time.Minute)
		require.Equal(t, []string{"backlog"}, got.Bodies())
	})
}

func TestSendsNeedNoLiteTopicOnceLiteTopicsIsTurnedOff(t *testing.T) {
	rig.EachInBubble(t, map[string]bool{"pull": false, "pop": true}, func(t *testing.T, pop bool) {
		c, p := clusterWithBoundGroup(t)
		var got rig.Inbox
		rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "G", Subscriptions: rig.All("T"), Pop: pop, Handler: got.Handler("ordinary")})
		time.Sleep(time.Minute)
		require.NoError(t, rig.ErrorOf(p.Send(t.Context(), rig.Text("T", "unnamed"))))
		time.Sleep(time.Second)
		require.Equal(t, []string{"unnamed"}, got.Bodies())
	})
}

func TestFromSkipsNoBacklogAfterTheBindingIsRemoved(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c, p := clusterWithBoundGroup(t)
		require.NoError(t, rig.ErrorOf(p.Send(t.Context(), &pocketmq.Message{Topic: "T", LiteTopic: "a", Body: []byte("backlog")})))
		require.NoError(t, c.Admin().UpdateGroup(t.Context(), "G", pocketmq.GroupUpdate{Lite: &pocketmq.LiteGroup{}}))
		requireBacklogDespiteFromEnd(t, c)
	})
}

func TestAGroupThatReturnsToItsParentHasLostNothing(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		r := rig.NewRemedyBroker(t, nil)
		r.LiteTopic = "a"
		bind := func(parent string) {
			update := pocketmq.GroupUpdate{Lite: &pocketmq.LiteGroup{Parent: parent, Wildcard: true}}
			require.NoError(t, r.Cluster.Admin().UpdateGroup(t.Context(), "G", update))
		}
		require.NoError(t, r.Start(pocketmq.ConsumerConfig{Group: "ordinary"}).Close())
		require.NoError(t, r.Cluster.Admin().SkipBacklog(t.Context(), "ordinary", "T")) // it keeps only the parent's queues
		co := r.Start(pocketmq.ConsumerConfig{Group: "G", LiteTopics: true})
		time.Sleep(time.Second)
		require.NoError(t, r.Send())
		time.Sleep(time.Second)
		require.NoError(t, co.Close())
		rig.Consumer(t, r.Cluster, pocketmq.ConsumerConfig{Group: "other", Subscriptions: rig.All("U"), Handler: new(rig.Inbox).Handler("c")})
		for range 2 * rig.SmallLimit / (32 << 10) { // so that the parent's message is moved, and its lite topic loses it
			time.Sleep(time.Second)
			require.NoError(t, rig.ErrorOf(r.Producer.Send(t.Context(), &pocketmq.Message{Topic: "U", LiteTopic: "b", Body: make([]byte, 32<<10)})))
		}
		bind("U")
		bind("T")
		time.Sleep(time.Second)
		require.Zero(t, r.Losses.Load())
	})
}

func TestSendsNeedNoLiteTopicOnceABoundGroupPolls(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c, p := clusterWithBoundGroup(t)
		co, err := c.StartPullConsumer(t.Context(), pocketmq.PullConsumerConfig{Group: "G", Subscriptions: rig.All("T")})
		require.NoError(t, err)
		time.Sleep(time.Second)
		require.NoError(t, rig.ErrorOf(p.Send(t.Context(), rig.Text("T", "unnamed"))))
		require.NoError(t, co.Close())
		var got rig.Inbox
		rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "G", Subscriptions: rig.All("T"), Handler: got.Handler("ordinary")})
		time.Sleep(time.Second)
		require.Equal(t, []string{"unnamed"}, got.Bodies())
	})
}

func TestASendWithoutALiteTopicIsRefusedOrKeptWhileItsLastReaderLeaves(t *testing.T) {
	rig.EachInBubble(t, map[string]bool{"first binding": false, "LiteTopics again": true}, func(t *testing.T, wasBound bool) {
		c := rig.Run(t, pocketmq.ClusterConfig{Dir: t.TempDir(), Durable: true})
		p := rig.Producer(t, c, pocketmq.ProducerConfig{Retries: pocketmq.NoRetries})
		for round := range 100 {
			name := fmt.Sprint("race", round)
			require.NoError(t, c.Admin().CreateTopic(t.Context(), pocketmq.TopicConfig{Name: name, ReadQueues: 1}))
			ordinary := pocketmq.ConsumerConfig{Group: name, Subscriptions: rig.All(name), Handler: new(rig.Inbox).Handler("c")}
			lite := ordinary
			lite.LiteTopics = true
			if wasBound {
				require.NoError(t, rig.Consumer(t, c, lite).Close())
				co := rig.Consumer(t, c, ordinary)
				time.Sleep(time.Second)
				require.NoError(t, co.Close())
			}
			var co *pocketmq.Consumer
			var starting sync.WaitGroup
			starting.Go(func() { co, _ = c.StartConsumer(t.Context(), lite) }) // the binding may be refused
			for range round * 10 {
				runtime.Gosched()
			}
			_, err := p.Send(t.Context(), rig.Text(name, "unnamed"))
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
	rig.Bubble(t, func(t *testing.T) {
		r := rig.NewRemedyBroker(t, nil)
		lite := pocketmq.ConsumerConfig{Group: "G", LiteTopics: true}
		require.NoError(t, r.Start(lite).Close())
		co := r.Start(pocketmq.ConsumerConfig{Group: "G"})
		time.Sleep(time.Second)
		require.NoError(t, co.Close())
		require.NoError(t, r.Send()) // without a lite topic, so the offsets in the parent stay

		co = r.Start(lite)
		r.LiteTopic = "a"
		for range 5 {
			require.NoError(t, r.Send())
		}
		time.Sleep(time.Second)
		require.NoError(t, co.Close())
		require.NoError(t, r.Cluster.Admin().UpdateTopic(t.Context(), "T", pocketmq.TopicUpdate{MaxAge: time.Minute}))
		time.Sleep(3 * time.Minute)
		require.EqualValues(t, 1, r.Losses.Load())
	})
}

// returnPastUnnamed runs a group with lite consumers after ordinary ones. A message without a lite topic arrives between them.
func returnPastUnnamed(r *rig.RemedyBroker, group string) *pocketmq.Consumer {
	lite := pocketmq.ConsumerConfig{Group: group, LiteTopics: true}
	require.NoError(r.T, r.Start(lite).Close())
	co := r.Start(pocketmq.ConsumerConfig{Group: group})
	time.Sleep(time.Second)
	require.NoError(r.T, co.Close())
	require.NoError(r.T, r.Send())
	return r.Start(lite)
}

func failoverPairIf(failsOver bool) func(*pocketmq.ClusterConfig) {
	return func(cfg *pocketmq.ClusterConfig) {
		if failsOver {
			cfg.Groups = rig.Pair(0, pocketmq.BrokerConfig{})
			rig.WithFailover(cfg)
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
	rig.EachInBubble(t, map[string]variant{
		"plain":         {},
		"pending":       {hasPending: true},
		"power failure": {losesPower: true},
		"full disk":     {hasFullDisk: true},
	}, func(t *testing.T, v variant) {
		r := rig.NewRemedyBroker(t, nil)
		r.Start(pocketmq.ConsumerConfig{Group: "ordinary"})
		returnPastUnnamed(r, "G")
		if v.hasPending {
			require.NoError(t, rig.ErrorOf(r.Producer.Send(t.Context(), &pocketmq.Message{Topic: "T", Body: []byte("later"), Delay: time.Hour})))
		}
		require.ErrorContains(t, r.Fill(), "Admin.SkipBacklog")

		require.NoError(t, r.Cluster.FullDisk("broker-a", 0, v.hasFullDisk))
		require.NoError(t, r.Cluster.Admin().SkipBacklog(t.Context(), "G", "T"))
		require.NoError(t, r.Cluster.FullDisk("broker-a", 0, false))
		if v.losesPower {
			require.NoError(t, r.Cluster.PowerOff("broker-a", 0))
			require.NoError(t, r.Cluster.Restart(t.Context(), "broker-a", 0))
		}
		for began := time.Now(); r.Send() != nil; time.Sleep(100 * time.Millisecond) { // a producer that repeats its send
			require.Less(t, time.Since(began), time.Minute)
		}
		r.PassTwiceTheLimit(r.Send)
		require.Zero(t, r.Losses.Load())
	})
}

func TestSkipBacklogKeepsAPendingMessageThatNoOtherGroupGets(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		r := rig.NewRemedyBroker(t, nil)
		returnPastUnnamed(r, "G")
		require.NoError(t, rig.ErrorOf(r.Producer.Send(t.Context(), &pocketmq.Message{Topic: "T", Body: []byte("later"), Delay: time.Minute})))
		require.NoError(t, r.Cluster.Admin().SkipBacklog(t.Context(), "G", "T"))
		time.Sleep(2 * time.Minute)
		kept := r.Cluster.Master("broker-a").Status().Kept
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
	rig.EachInBubble(t, map[string]variant{
		"pull": {}, "pull, slow disk": {diskDelay: 50 * time.Millisecond}, "pull, failover": {failover: true},
		"pop": {pop: true}, "pop, slow disk": {pop: true, diskDelay: 50 * time.Millisecond}, "pop, failover": {pop: true, failover: true},
	}, func(t *testing.T, v variant) {
		r := rig.NewRemedyBroker(t, map[string][]string{"G": {"T"}}, failoverPairIf(v.failover))
		require.NoError(t, r.Start(pocketmq.ConsumerConfig{Group: "G", LiteTopics: true}).Close())
		time.Sleep(time.Minute + time.Second) // between two periodic saves
		require.NoError(t, r.Cluster.SlowDisk("broker-a", 0, v.diskDelay))
		neverFinishes := func(ctx context.Context, _ []*pocketmq.MessageExt) error {
			<-ctx.Done()
			return ctx.Err()
		}
		co := rig.Consumer(t, r.Cluster, pocketmq.ConsumerConfig{Group: "G", Subscriptions: rig.All("T"), Pop: v.pop, Handler: neverFinishes})
		for began := time.Now(); r.Send() != nil; time.Sleep(time.Millisecond) {
			require.Less(t, time.Since(began), time.Second)
		}

		require.NoError(t, r.Cluster.PowerOff("broker-a", 0))
		_ = co.Close() // its broker is down
		if !v.failover {
			require.NoError(t, r.Cluster.Restart(t.Context(), "broker-a", 0))
		}
		time.Sleep(time.Minute)
		kept := r.Cluster.Master("broker-a").Status().Kept
		require.Len(t, kept, 1)
		require.Equal(t, pocketmq.KeptMessages{Group: "G", Topic: "T", Messages: 1}, kept[0])
	})
}

func TestASendWithoutALiteTopicAwaitsTheSaveOfItsReadersOffsets(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		dir := t.TempDir()
		r := rig.NewRemedyBroker(t, map[string][]string{"G": {"T"}}, func(cfg *pocketmq.ClusterConfig) { cfg.Dir = dir })
		require.NoError(t, r.Start(pocketmq.ConsumerConfig{Group: "G", LiteTopics: true}).Close())
		unblock := blockOffsetSaves(t, dir)
		r.Start(pocketmq.ConsumerConfig{Group: "G"})
		time.Sleep(time.Second)
		require.ErrorContains(t, r.Send(), "consumer offsets")
		unblock()
		require.NoError(t, r.Send())
	})
}

func TestABindingAwaitsTheSaveOfTheRemainingReadersOffsets(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		dir := t.TempDir()
		r := rig.NewRemedyBroker(t, map[string][]string{"G": {"T"}, "H": {"T"}}, func(cfg *pocketmq.ClusterConfig) { cfg.Dir = dir })
		require.NoError(t, r.Start(pocketmq.ConsumerConfig{Group: "G", LiteTopics: true}).Close())
		require.NoError(t, r.Send()) // only H keeps it
		unblock := blockOffsetSaves(t, dir)
		neverFinishes := func(ctx context.Context, _ []*pocketmq.MessageExt) error {
			<-ctx.Done()
			return ctx.Err()
		}
		co := rig.Consumer(t, r.Cluster, pocketmq.ConsumerConfig{Group: "G", Subscriptions: rig.All("T"), Handler: neverFinishes})
		time.Sleep(time.Second)
		binding := pocketmq.GroupUpdate{Lite: &pocketmq.LiteGroup{Parent: "T", Wildcard: true}}
		require.ErrorContains(t, r.Cluster.Admin().UpdateGroup(t.Context(), "H", binding), "consumer offsets")
		unblock()
		require.NoError(t, r.Cluster.Admin().UpdateGroup(t.Context(), "H", binding))

		require.NoError(t, r.Cluster.PowerOff("broker-a", 0))
		_ = co.Close() // its broker is down
		require.NoError(t, r.Cluster.Restart(t.Context(), "broker-a", 0))
		time.Sleep(time.Minute)
		require.Contains(t, r.Cluster.Master("broker-a").Status().Kept, pocketmq.KeptMessages{Group: "G", Topic: "T", Messages: 1})
	})
}

func TestWhatSkipBacklogEndsForALiteGroupOutlastsAFailure(t *testing.T) {
	type variant struct{ failsOver, failsToSave bool }
	rig.EachInBubble(t, map[string]variant{
		"restart": {}, "failover": {failsOver: true}, "repeated after a failed save": {failsToSave: true},
	}, func(t *testing.T, v variant) {
		dir := t.TempDir()
		r := rig.NewRemedyBroker(t, nil, failoverPairIf(v.failsOver), func(cfg *pocketmq.ClusterConfig) { cfg.Dir = dir })
		r.Start(pocketmq.ConsumerConfig{Group: "ordinary"})
		co := returnPastUnnamed(r, "G")
		time.Sleep(time.Minute + time.Second) // between two periodic saves
		if v.failsToSave {
			unblock := blockOffsetSaves(t, dir)
			require.ErrorContains(t, r.Cluster.Admin().SkipBacklog(t.Context(), "G", "T"), "consumer offsets")
			unblock()
		}
		require.NoError(t, r.Cluster.Admin().SkipBacklog(t.Context(), "G", "T"))

		require.NoError(t, r.Cluster.PowerOff("broker-a", 0))
		_ = co.Close() // a running lite consumer would have the next master delete the offsets again
		if !v.failsOver {
			require.NoError(t, r.Cluster.Restart(t.Context(), "broker-a", 0))
		}
		time.Sleep(time.Minute)
		require.NoError(t, r.Send())
		time.Sleep(time.Minute)
		require.Empty(t, r.Cluster.Master("broker-a").Status().Kept)
	})
}
