package full_test

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// A lite group that leaves its parent gains the messages without a lite topic. The slow disk lets
// that change fall between the cleaner's decision and its removal.
func TestTheCleanerSparesABacklogThatGrowsDuringAStep(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := rig.NewRemedyBroker(t, nil)
		lite := pocketmq.ConsumerConfig{Group: "G", LiteTopics: true}
		r.Start(pocketmq.ConsumerConfig{Group: "other"})
		require.NoError(t, r.Start(lite).Close())
		require.NoError(t, r.Cluster.SlowDisk("broker-a", 0, 10*time.Millisecond))

		for round := range 40 {
			var sender sync.WaitGroup
			sender.Go(func() {
				for range 30 {
					_ = r.Send() // the grown backlog may fill the broker
				}
			})
			time.Sleep(time.Duration(round) * 13 * time.Millisecond)
			bindToLiteTopics(r, lite, "U")
			sender.Wait()
			time.Sleep(time.Second)
			require.Zero(t, r.Losses.Load(), "round %d", round)

			bindToLiteTopics(r, lite, "T")
			time.Sleep(time.Second)
			waiting := &pocketmq.Message{Topic: "T", LiteTopic: "a", Body: []byte("waits")}
			rig.RequireWithin(t, time.Minute, "sends are refused", func() error { return rig.ErrorOf(r.Producer.Send(t.Context(), waiting)) })
		}
		r.RequireRoom()
	})
}

// The slow disk lets a binding fall between the cleaner's decision and its removal from the lite topics.
func TestABindingDuringAStepIsRefusedOrKeepsTheBacklog(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const backlog = 8
		r := rig.NewRemedyBroker(t, nil)
		admin := r.Cluster.Admin()
		bind := func(to pocketmq.LiteGroup) error {
			return admin.UpdateGroup(t.Context(), "G", pocketmq.GroupUpdate{Lite: &to})
		}
		rig.Consumer(t, r.Cluster, pocketmq.ConsumerConfig{Group: "other", Subscriptions: rig.All("U"), Handler: new(rig.Inbox).Handler("c")})
		require.NoError(t, r.Start(pocketmq.ConsumerConfig{Group: "G"}).Close())
		require.NoError(t, r.Cluster.SlowDisk("broker-a", 0, 10*time.Millisecond))
		sendBacklog := func() {
			require.NoError(t, admin.SkipBacklog(t.Context(), "G", "T"))
			for i := range backlog {
				m := &pocketmq.Message{Topic: "T", LiteTopic: fmt.Sprint(i), Body: []byte("waits")}
				rig.RequireWithin(t, time.Minute, "sends are refused", func() error { return rig.ErrorOf(r.Producer.Send(t.Context(), m)) })
			}
		}

		ctx, stop := context.WithCancel(t.Context())
		var sender sync.WaitGroup
		defer sender.Wait()
		defer stop()
		sender.Go(func() {
			for ctx.Err() == nil {
				_, _ = r.Producer.Send(ctx, &pocketmq.Message{Topic: "U", Body: make([]byte, 128<<10)}) // it keeps the cleaner busy
				time.Sleep(10 * time.Millisecond)
			}
		})
		sendBacklog()
		for round := range 60 {
			time.Sleep(time.Duration(round%30) * 7 * time.Millisecond)
			if err := bind(pocketmq.LiteGroup{Parent: "T", Wildcard: true}); err != nil {
				require.ErrorContains(t, err, "no longer hold")
				sendBacklog()
				continue
			}
			time.Sleep(100 * time.Millisecond)
			lags, err := admin.LiteLag(t.Context(), "G", backlog)
			require.NoError(t, err)
			require.Len(t, lags, backlog, "round %d: the lite topics have lost the backlog", round)
			require.NoError(t, bind(pocketmq.LiteGroup{}))
		}
	})
}
