package full_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// retryTomorrow is a handler whose retries outlast a test.
func retryTomorrow(context.Context, []*pocketmq.MessageExt) error {
	return pocketmq.RetryIn(rig.ErrTrial, 20*time.Hour)
}

// newRetiredGroupRig returns a broker that the popped messages of the stopped group "retired" have filled. Group G keeps up.
func newRetiredGroupRig(t *testing.T, cfg pocketmq.ClusterConfig, retired pocketmq.ConsumerConfig) *rig.LimitedBroker {
	r := rig.NewLimitedBroker(t, cfg)
	if retired.LiteTopics {
		r.Names = 1000
	}
	r.Consume(pocketmq.ConsumerConfig{}, 0)
	retired.Group, retired.Subscriptions, retired.Handler = "retired", rig.All("T"), retryTomorrow
	co := rig.Consumer(t, r.Cluster, retired)
	for range 3 {
		_ = r.Fill(16 << 10)
		time.Sleep(time.Minute)
	}
	require.NoError(t, co.Close())
	require.ErrorIs(t, r.Send(16<<10), pocketmq.ErrDiskFull)
	return r
}

func TestGivingUpABacklogFreesItsPoppedMessages(t *testing.T) {
	type retirement struct {
		durable, keepsOffsets, restarts bool
		consumer                        pocketmq.ConsumerConfig
	}
	pop, lite := pocketmq.ConsumerConfig{Pop: true}, pocketmq.ConsumerConfig{LiteTopics: true}
	eachVariant(t, "subscription", map[string]retirement{
		"subscription":          {durable: true, consumer: pop},
		"restart":               {durable: true, consumer: pop, restarts: true},
		"group":                 {durable: true, consumer: pop, keepsOffsets: true},
		"lite subscription":     {durable: true, consumer: lite},
		"lite group":            {durable: true, consumer: lite, keepsOffsets: true},
		"without Durable":       {consumer: pop},
		"group without Durable": {consumer: pop, keepsOffsets: true},
	}, func(t *testing.T, tc retirement) {
		r := newRetiredGroupRig(t, pocketmq.ClusterConfig{Dir: t.TempDir(), Durable: tc.durable, Groups: rig.Pair(0, pocketmq.BrokerConfig{})}, tc.consumer)
		assert.ErrorContains(t, r.Send(16<<10), "of topic T for consumer group retired")
		if tc.keepsOffsets {
			require.NoError(t, r.Cluster.Admin().DeleteGroupKeepingOffsets(t.Context(), "retired"))
		} else {
			require.NoError(t, r.Cluster.Admin().DeleteSubscription(t.Context(), "retired", "T"))
		}
		if tc.restarts {
			rig.CrashAndRestart(t, r.Cluster)
		}
		for range 2 * rig.SmallLimit / (16 << 10) {
			rig.RequireWithin(t, time.Minute, "sends are refused", func() error { return r.Send(16 << 10) })
			time.Sleep(100 * time.Millisecond)
		}
		assert.Empty(t, rig.EventsOf[pocketmq.UnconsumedDeleted](&r.Events))
	})
}

// The offsets and the state of POP stay.
func TestAGroupThatReturnsGetsThePoppedMessagesThatAreLeft(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		r := newRetiredGroupRig(t, rig.KeepingConfig(1), pocketmq.ConsumerConfig{Pop: true})
		require.NoError(t, r.Cluster.Admin().DeleteSubscription(t.Context(), "retired", "T"))
		rig.RequireWithin(t, time.Minute, "sends are refused", func() error { return r.Send(16 << 10) })
		time.Sleep(time.Minute)

		got := new(rig.Inbox)
		rig.Consumer(t, r.Cluster, pocketmq.ConsumerConfig{Group: "retired", Pop: true, Subscriptions: rig.All("T"), Handler: got.Handler("c")})
		require.NoError(t, r.Cluster.FastForward(t.Context(), 21*time.Hour))
		require.NoError(t, r.Cluster.WaitConsumed(t.Context(), "retired"))
		assert.Greater(t, len(got.Arrivals()), r.Sent/2)
	})
}
