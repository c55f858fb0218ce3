package pocketmq_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
)

// retryTomorrow is a handler whose retries outlast a test.
func retryTomorrow(context.Context, []*pocketmq.MessageExt) error {
	return pocketmq.RetryIn(errTrial, 20*time.Hour)
}

// newRetiredGroupRig returns a broker that the popped messages of the stopped group "retired" have filled. Group G keeps up.
func newRetiredGroupRig(t *testing.T, cfg pocketmq.ClusterConfig, retired pocketmq.ConsumerConfig) *limitRig {
	r := newLimitRig(t, cfg)
	if retired.LiteTopics {
		r.names = 1000
	}
	r.consume(pocketmq.ConsumerConfig{}, 0)
	retired.Group, retired.Subscriptions, retired.Handler = "retired", all("T"), retryTomorrow
	co := consumer(t, r.c, retired)
	for range 3 {
		_ = r.fill(16 << 10)
		time.Sleep(time.Minute)
	}
	require.NoError(t, co.Close())
	require.ErrorIs(t, r.send(16<<10), pocketmq.ErrDiskFull)
	return r
}

func TestGivingUpABacklogFreesItsPoppedMessages(t *testing.T) {
	type retirement struct {
		durable, keepsOffsets, restarts bool
		consumer                        pocketmq.ConsumerConfig
	}
	pop, lite := pocketmq.ConsumerConfig{Pop: true}, pocketmq.ConsumerConfig{LiteTopics: true}
	eachInBubble(t, map[string]retirement{
		"subscription":          {durable: true, consumer: pop},
		"restart":               {durable: true, consumer: pop, restarts: true},
		"group":                 {durable: true, consumer: pop, keepsOffsets: true},
		"lite subscription":     {durable: true, consumer: lite},
		"lite group":            {durable: true, consumer: lite, keepsOffsets: true},
		"without Durable":       {consumer: pop},
		"group without Durable": {consumer: pop, keepsOffsets: true},
	}, func(t *testing.T, tc retirement) {
		r := newRetiredGroupRig(t, pocketmq.ClusterConfig{Dir: t.TempDir(), Durable: tc.durable, Groups: pair(0, pocketmq.BrokerConfig{})}, tc.consumer)
		assert.ErrorContains(t, r.send(16<<10), "of topic T for consumer group retired")
		if tc.keepsOffsets {
			require.NoError(t, r.c.Admin().DeleteGroupKeepingOffsets(t.Context(), "retired"))
		} else {
			require.NoError(t, r.c.Admin().DeleteSubscription(t.Context(), "retired", "T"))
		}
		if tc.restarts {
			crashAndRestart(t, r.c)
		}
		for range 2 * smallLimit / (16 << 10) {
			requireWithin(t, time.Minute, "sends are refused", func() error { return r.send(16 << 10) })
			time.Sleep(100 * time.Millisecond)
		}
		assert.Empty(t, eventsOf[pocketmq.UnconsumedDeleted](&r.events))
	})
}

// The offsets and the state of POP stay.
func TestAGroupThatReturnsGetsThePoppedMessagesThatAreLeft(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newRetiredGroupRig(t, keeping(1), pocketmq.ConsumerConfig{Pop: true})
		require.NoError(t, r.c.Admin().DeleteSubscription(t.Context(), "retired", "T"))
		requireWithin(t, time.Minute, "sends are refused", func() error { return r.send(16 << 10) })
		time.Sleep(time.Minute)

		got := new(inbox)
		consumer(t, r.c, pocketmq.ConsumerConfig{Group: "retired", Pop: true, Subscriptions: all("T"), Handler: got.handler("c")})
		require.NoError(t, r.c.FastForward(t.Context(), 21*time.Hour))
		require.NoError(t, r.c.WaitConsumed(t.Context(), "retired"))
		assert.Greater(t, len(got.arrivals()), r.sent/2)
	})
}
