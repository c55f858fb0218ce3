package pocketmq_test

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

func TestAGroupConsumesOnlyOnceItIsCreated(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := loneBroker(t, "", pocketmq.BrokerConfig{DisableAutoCreateGroup: true})
		_, err := rig.Producer(t, c, pocketmq.ProducerConfig{}).Send(t.Context(), &pocketmq.Message{Topic: "T", Body: []byte("x")})
		require.NoError(t, err)
		var received atomic.Int32
		start := func(group string, pop bool) error {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			_, err := c.StartConsumer(ctx, pocketmq.ConsumerConfig{
				Group: group, Pop: pop, From: pocketmq.FromFirstOffset, Subscriptions: map[string]pocketmq.Filter{"T": {}},
				Handler: func(context.Context, []*pocketmq.MessageExt) error { received.Add(1); return nil },
			})
			assert.NoError(t, ctx.Err())
			return err
		}
		for group, pop := range map[string]bool{"pulls": false, "pops": true} {
			assert.ErrorContains(t, start(group, pop), "autoCreateSubscriptionGroup is false", group)
			require.NoError(t, c.Admin().CreateGroup(t.Context(), pocketmq.GroupConfig{Name: group}))
			require.NoError(t, start(group, pop))
		}
		time.Sleep(1500 * time.Millisecond)
		assert.EqualValues(t, 2, received.Load())
	})
}
