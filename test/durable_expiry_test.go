package pocketmq_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
)

func TestASubscriptionExpiresOnlyAfterItsScheduledMessages(t *testing.T) {
	bubble(t, func(t *testing.T) {
		ctx := t.Context()
		c := run(t, pocketmq.ClusterConfig{
			Dir: t.TempDir(), Durable: true, Topics: map[string]int{"T": 1, "U": 1}, Groups: pair(0, pocketmq.BrokerConfig{Retention: time.Minute}),
		})
		start := func(group, topic string) *pocketmq.Consumer {
			return consumer(t, c, pocketmq.ConsumerConfig{
				Group: group, Subscriptions: all(topic), Handler: func(context.Context, []*pocketmq.MessageExt) error { return nil },
			})
		}
		p := producer(t, c, pocketmq.ProducerConfig{})
		schedule := func(delay time.Duration) {
			require.NoError(t, second(p.Send(ctx, &pocketmq.Message{Topic: "T", Body: []byte("scheduled"), Delay: delay})))
		}
		start("other", "T")
		require.NoError(t, start("G", "T").Close())
		schedule(20 * time.Minute)
		start("G", "U")
		time.Sleep(10 * time.Minute)
		schedule(20 * time.Minute) // after the expiry was due, so it does not postpone that
		time.Sleep(30 * time.Minute)

		kept := c.Master("broker-a").Status().Kept
		require.Len(t, kept, 1)
		require.Equal(t, "G", kept[0].Group)
		require.EqualValues(t, 1, kept[0].Messages)
	})
}
