package bystander_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/mqtest"
)

// A sender without a pause is faster than the cleaner, which must copy the backlog for each of its passes.
func TestASendWaitsForTheCleanerOnlyIfThatMakesRoom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := mqtest.Run(t, pocketmq.ClusterConfig{
			Dir: t.TempDir(), Durable: true, MaxBytes: limit,
			Topics:        map[string]int{healthyName: 4, troubledName: 4},
			Subscriptions: map[string][]string{troubledName: {troubledName}},
		})
		p, err := c.StartProducer(t.Context(), pocketmq.ProducerConfig{CompressOver: -1})
		require.NoError(t, err)
		send := func(topic string) error {
			_, err := p.Send(t.Context(), &pocketmq.Message{Topic: topic, Body: make([]byte, healthyBody)})
			return err
		}
		handled := make(chan struct{}, 1) // one message is in flight
		_, err = c.StartConsumer(t.Context(), pocketmq.ConsumerConfig{
			Group: healthyName, Subscriptions: map[string]pocketmq.Filter{healthyName: {}},
			Handler: func(context.Context, []*pocketmq.MessageExt) error {
				handled <- struct{}{}
				return nil
			},
		})
		require.NoError(t, err)
		for range limit * 6 / 10 / healthyBody {
			require.NoError(t, send(troubledName))
		}
		for range limit / healthyBody {
			require.NoError(t, send(healthyName))
			<-handled
		}

		for send(troubledName) == nil {
			time.Sleep(time.Second)
		}
		time.Sleep(time.Minute)
		began := time.Now()
		for err == nil {
			err = send(troubledName)
		}
		assert.ErrorIs(t, err, pocketmq.ErrDiskFull)
		assert.Zero(t, time.Since(began), "a full broker refuses at once")
	})
}
