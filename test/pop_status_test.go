package pocketmq_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/mqtest"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

func TestAConsumersStatusListsItsPoppedQueuesApart(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 2}})
		release := make(chan struct{})
		defer close(release)
		member, err := c.StartConsumer(t.Context(), pocketmq.ConsumerConfig{
			Group: "g", Pop: true, Subscriptions: map[string]pocketmq.Filter{"T": {}},
			Handler: func(context.Context, []*pocketmq.MessageExt) error {
				<-release
				return nil
			},
		})
		require.NoError(t, err)
		mqtest.Publish(t, c, rig.Text("T", "1"), rig.Text("T", "2"))
		time.Sleep(time.Second)

		info, err := rig.Dial(t, c, "broker-a").GetConsumerRunningInfo(t.Context(), &protocol.GetConsumerRunningInfoRequest{Group: "g", ClientID: member.ClientID()})
		require.NoError(t, err)
		assert.Empty(t, info.Queues)
		require.Len(t, info.PopQueues, 2)
		assert.Equal(t, "%RETRY%g", info.PopQueues[0].Topic)
		got := info.PopQueues[1]
		assert.Equal(t, protocol.PopQueueInfo{Topic: "T", BrokerName: "broker-a", QueueID: protocol.AllQueues, Unacknowledged: 2, LastPop: got.LastPop}, got)
		assert.WithinDuration(t, time.Now(), got.LastPop, 2*time.Second)
	})
}
