package pocketmq_test

import (
	"crypto/rand"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/mqtest"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// On a slow disk, one round of deliveries takes longer than the deletion.
func TestDeletingATopicDropsTheDelayedMessagesThatAreBeingDelivered(t *testing.T) {
	kinds := map[string]pocketmq.Message{"timer": {Delay: time.Second}, "delay level": {DelayLevel: 1}}
	rig.EachInBubble(t, kinds, func(t *testing.T, m pocketmq.Message) {
		c := rig.Run(t, pocketmq.ClusterConfig{Dir: t.TempDir(), Durable: true, Topics: map[string]int{"T": 1}})
		p := rig.Producer(t, c, pocketmq.ProducerConfig{})
		m.Topic, m.Body = "T", make([]byte, 12<<10)
		_, _ = rand.Read(m.Body)
		for range 80 {
			require.NoError(t, rig.ErrorOf(p.Send(t.Context(), new(m))))
		}
		require.NoError(t, c.SlowDisk("broker-a", 0, 10*time.Millisecond))
		b := c.Master("broker-a")
		for sent := b.Status().WrittenPosition; b.Status().WrittenPosition < sent+3; {
			time.Sleep(10 * time.Millisecond)
		}

		require.NoError(t, c.Admin().DeleteTopic(t.Context(), "T"))
		time.Sleep(time.Minute)
		require.NoError(t, c.Admin().CreateTopic(t.Context(), pocketmq.TopicConfig{Name: "T", ReadQueues: 1}))
		assert.Zero(t, len(mqtest.Messages(t, c, "T")))
	})
}
