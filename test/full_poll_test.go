package pocketmq_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
)

func TestPollWaitsForTheRoomToPassOnTheRetriesOfOtherTopics(t *testing.T) {
	bubble(t, func(t *testing.T) {
		ctx := t.Context()
		c := run(t, pocketmq.ClusterConfig{Dir: t.TempDir(), Durable: true, MaxBytes: smallLimit, Topics: map[string]int{"T": 1, "U": 1}})
		failing := consumer(t, c, pocketmq.ConsumerConfig{
			Group: "G", Subscriptions: all("T", "U"),
			Handler: func(context.Context, []*pocketmq.MessageExt) error { return pocketmq.RetryIn(errTrial, time.Minute) },
		})
		p := producer(t, c, pocketmq.ProducerConfig{CompressOver: -1})
		unread := make(map[string]bool)
		for i := 0; ; i++ {
			topic := []string{"U", "U", "U", "T"}[i%4]
			result, err := p.Send(ctx, &pocketmq.Message{Topic: topic, Body: make([]byte, 20<<10)})
			if err != nil {
				require.ErrorIs(t, err, pocketmq.ErrDiskFull)
				break
			}
			if topic == "T" {
				unread[result.MsgID] = true
			}
			time.Sleep(200 * time.Millisecond)
		}
		_ = failing.Close() // a full broker may not take its last outcomes

		polled, err := c.StartPullConsumer(ctx, pocketmq.PullConsumerConfig{Group: "G", Subscriptions: all("T")})
		require.NoError(t, err)
		ctx, cancel := context.WithTimeout(ctx, 10*time.Minute)
		defer cancel()
		for len(unread) > 0 {
			messages, err := polled.Poll(ctx)
			require.NoError(t, err)
			for _, m := range messages {
				delete(unread, m.MsgID)
			}
		}
	})
}
