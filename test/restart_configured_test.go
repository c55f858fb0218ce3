package pocketmq_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/mqtest"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

func TestAConfiguredInvisibleDurationOutlastsARestart(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		cfg := jobsCluster(t)
		simple := pocketmq.SimpleConsumerConfig{Group: "G", Subscriptions: rig.All("T"), InvisibleDuration: time.Hour}
		c := rig.Run(t, cfg)
		mqtest.Publish(t, c, rig.Text("T", "job"))
		co, err := c.StartSimpleConsumer(t.Context(), simple)
		require.NoError(t, err)
		got, err := co.Receive(t.Context(), 1, 0)
		require.NoError(t, err)
		rig.Stop(t, c)

		co, err = rig.Run(t, cfg).StartSimpleConsumer(t.Context(), simple)
		require.NoError(t, err)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		_, err = co.Receive(ctx, 1, 0)
		assert.ErrorIs(t, err, context.DeadlineExceeded)
		assert.NoError(t, co.Ack(t.Context(), got...))
	})
}

func TestAConfiguredTransactionImmunityOutlastsARestart(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		cfg := jobsCluster(t)
		cfg.Timings.TransactionImmunity = time.Hour
		c := rig.Run(t, cfg)
		transacting(t, c, true)
		killCluster(t, c)
		c = rig.Run(t, cfg)
		transacting(t, c, false)
		time.Sleep(59 * time.Minute)
		assert.Empty(t, mqtest.Messages(t, c, "T"))
		time.Sleep(3 * time.Minute)
		assert.Len(t, mqtest.Messages(t, c, "T"), 1)
	})
}
