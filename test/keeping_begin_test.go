package pocketmq_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

func TestASubscriptionIsOlderThanItsRecreatedTopic(t *testing.T) {
	t.Parallel()
	for name, cfg := range map[string]pocketmq.ConsumerConfig{
		"pull":    {From: pocketmq.FromEnd},
		"pop":     {From: pocketmq.FromEnd, Pop: true},
		"by time": {From: pocketmq.FromTime(time.Date(2100, 1, 1, 0, 0, 0, 0, time.UTC))},
	} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				r := newKeepingRig(t)
				cfg.Group, cfg.Subscriptions = "g", rig.All("U")
				require.Empty(t, r.consume(cfg))
				require.NoError(t, r.c.Admin().DeleteTopic(t.Context(), "U"))
				rig.CrashAndRestart(t, r.c) // the config creates it again
				r.send("U", 0, 8, 0)
				assert.ElementsMatch(t, rig.Numbers(8), r.consume(cfg))
			})
		})
	}
}

func TestACommitAtASlaveBeginsASubscription(t *testing.T) {
	t.Parallel()
	for name, before := range map[string]func(*retentionRig){
		"of a new group": func(*retentionRig) {},
		"after its deletion": func(r *retentionRig) {
			r.receive("U")
			require.NoError(r.t, r.c.Admin().DeleteSubscription(r.t.Context(), "g", "U"))
		},
	} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				r := newKeepingRig(t, func(cfg *pocketmq.ClusterConfig) { cfg.Groups[0].Slaves = 1 })
				before(r)
				r.send("U", 100, 104, 0)
				time.Sleep(15 * time.Second)
				require.NoError(t, r.c.Kill("broker-a", 0))
				time.Sleep(2 * time.Second)
				r.runFor(8*time.Second, "U")
				require.NoError(t, r.c.Restart(t.Context(), "broker-a", 0))
				r.p = rig.Producer(t, r.c, pocketmq.ProducerConfig{})
				r.send("U", 0, 8, 1)
				r.outlastRetention()
				assert.ElementsMatch(t, rig.Numbers(8), r.receive("U"))
			})
		})
	}
}

func TestASlaveSavesAGroupsFirstCommitAtOnce(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		ctx, r := t.Context(), newKeepingRig(t, func(cfg *pocketmq.ClusterConfig) { cfg.Groups[0].Slaves = 1 })
		r.send("U", 100, 104, 0)
		time.Sleep(15 * time.Second)
		require.NoError(t, r.c.Kill("broker-a", 0))
		time.Sleep(2 * time.Second)
		c, err := r.c.StartPullConsumer(ctx, pocketmq.PullConsumerConfig{Group: "g", Subscriptions: rig.All("U"), ManualCommit: true})
		require.NoError(t, err)
		_, err = c.Poll(ctx)
		require.NoError(t, err)
		require.NoError(t, c.Commit(ctx))
		require.NoError(t, r.c.Kill("broker-a", 1))
		_ = c.Close() // no broker is left
		require.NoError(t, errors.Join(r.c.Restart(ctx, "broker-a", 1), r.c.Restart(ctx, "broker-a", 0)))
		time.Sleep(15 * time.Second)
		list, err := r.c.Admin().Subscriptions(ctx, "g")
		require.NoError(t, err)
		assert.Len(t, list, 1)
	})
}

func TestAMasterReportsWhatItDeletedBeforeASlaveBroughtAFirstCommit(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		ctx, r := t.Context(), newKeepingRig(t, func(cfg *pocketmq.ClusterConfig) { cfg.Groups[0].Slaves = 1 })
		r.send("U", 0, 10, 1)
		time.Sleep(15 * time.Second)
		require.NoError(t, r.c.Kill("broker-a", 0))
		time.Sleep(2 * time.Second)
		c, err := r.c.StartPullConsumer(ctx, pocketmq.PullConsumerConfig{Group: "g", Subscriptions: rig.All("U"), ManualCommit: true, PullBatchSize: 4})
		require.NoError(t, err)
		got, err := c.Poll(ctx)
		require.NoError(t, err)
		require.NoError(t, c.Commit(ctx))
		require.NoError(t, r.c.Kill("broker-a", 1))
		require.Len(t, got, 4)
		_ = c.Close() // no broker is left
		require.NoError(t, r.c.Restart(ctx, "broker-a", 0))
		time.Sleep(3 * rig.PastRetention)
		require.Zero(t, r.stored("U"))
		require.NoError(t, r.c.Restart(ctx, "broker-a", 1))
		time.Sleep(rig.PastRetention)
		assert.Equal(t, map[string]int64{"g U ": 6}, r.lost())
	})
}

func TestAGroupsFirstConsumerStartsOnAFullDisk(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		r := newKeepingRig(t)
		require.NoError(t, r.c.Admin().CreateSubscription(t.Context(), "g", "U"))
		r.send("U", 0, 500, 0)
		require.NoError(t, r.c.FullDisk("broker-a", 0, true))
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		var in rig.Inbox
		c, err := r.c.StartConsumer(ctx, pocketmq.ConsumerConfig{Group: "g", Subscriptions: rig.All("U"), Handler: in.Handler("c")})
		require.NoError(t, err)
		time.Sleep(5 * time.Second)
		assert.Len(t, in.Bodies(), 500)

		require.NoError(t, r.c.FullDisk("broker-a", 0, false))
		time.Sleep(time.Minute)
		_, err = r.c.Admin().TopicStats(t.Context(), "%RETRY%g")
		assert.NoError(t, err, "a later heartbeat creates the retry topic")
		require.NoError(t, c.Close())
	})
}

func TestAPausedAssignmentDoesNotExpire(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		r := newKeepingRig(t)
		c, err := r.c.StartPullConsumer(t.Context(), pocketmq.PullConsumerConfig{Group: "g"})
		require.NoError(t, err)
		require.NoError(t, c.Assign(t.Context(), rig.Queue("U", "broker-a", 0)))
		c.Pause(rig.Queue("U", "broker-a", 0))
		r.runFor(3*rig.ShortRetention, "T")
		require.NoError(t, c.Close())
		r.send("U", 0, 8, 1)
		r.outlastRetention()
		assert.ElementsMatch(t, rig.Numbers(8), r.receive("U"))
	})
}

func TestCloningOffsetsClonesTheSubscription(t *testing.T) {
	t.Parallel()
	for _, topic := range []string{"U", ""} {
		t.Run(topic, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				r := newKeepingRig(t)
				r.send("U", 100, 102, 5)
				r.outlastRetention() // the queue no longer starts at 0
				require.NoError(t, r.c.Admin().CreateSubscription(t.Context(), "old", "U"))
				r.send("U", 0, 8, 1)
				time.Sleep(time.Second)
				require.NoError(t, r.c.Admin().CloneOffsets(t.Context(), "old", "g", topic))
				require.NoError(t, r.c.Admin().DeleteGroup(t.Context(), "old"))
				r.outlastRetention()
				assert.ElementsMatch(t, rig.Numbers(8), r.receive("U"))
			})
		})
	}
}

func TestASlaveReplicatesAfterItsMasterWasDownForTheRetentionTime(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		r := newRetentionRig(t, pocketmq.BrokerConfig{}, inDir(t), func(cfg *pocketmq.ClusterConfig) { cfg.Groups[0].Slaves = 1 })
		r.noise(20)
		time.Sleep(10 * time.Second)
		require.NoError(t, r.c.Kill("broker-a", 0))
		time.Sleep(2 * rig.PastRetention)
		require.NoError(t, r.c.Restart(t.Context(), "broker-a", 0))
		r.p = rig.Producer(t, r.c, pocketmq.ProducerConfig{})
		r.noise(1)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		_, err := r.c.WaitInSync(ctx, "broker-a")
		require.NoError(t, err)
	})
}
