package interop_test

import (
	"context"
	"flag"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/apache/rocketmq-client-go/v2/consumer"
	"github.com/apache/rocketmq-client-go/v2/primitive"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/interop/go/rmqtest"
	"github.com/pocketmq/pocketmq/mqtest"
)

var waitRuns = flag.Int("waitruns", 2, "how often the tests of FastForward and WaitConsumed are repeated")

// repeatWait runs f in parallel subtests, each with its own cluster.
func repeatWait(t *testing.T, topics map[string]int, f func(*testing.T, *pocketmq.Cluster)) {
	t.Parallel()
	for i := range *waitRuns {
		t.Run(fmt.Sprint(i), func(t *testing.T) {
			t.Parallel()
			f(t, mqtest.Run(t, pocketmq.ClusterConfig{Transport: pocketmq.TCP("127.0.0.1"), Topics: topics}))
		})
	}
}

// handleTopic starts a consumer group that is named after its topic.
func handleTopic(t *testing.T, c *pocketmq.Cluster, topic string, handle func(context.Context, *primitive.MessageExt) error) {
	co := rmqtest.Consumer(t, c, topic)
	require.NoError(t, co.Subscribe(topic, consumer.MessageSelector{}, func(ctx context.Context, msgs ...*primitive.MessageExt) (consumer.ConsumeResult, error) {
		if err := handle(ctx, msgs[0]); err != nil {
			return consumer.ConsumeRetryLater, err
		}
		return consumer.ConsumeSuccess, nil
	}))
	require.NoError(t, co.Start())
}

func TestFastForwardWaitsForAChainOfGroups(t *testing.T) {
	repeatWait(t, map[string]int{"orders": 2, "billing": 2, "mail": 2, "reminders": 2}, func(t *testing.T, c *pocketmq.Cluster) {
		p := rmqtest.Producer(t, c)
		for topic, next := range map[string]string{"orders": "billing", "billing": "mail", "mail": "reminders"} {
			handleTopic(t, c, topic, func(ctx context.Context, _ *primitive.MessageExt) error {
				time.Sleep(50 * time.Millisecond)
				m := primitive.NewMessage(next, []byte("m"))
				if next == "reminders" {
					m.WithDelayTimestamp(time.Now().Add(30 * time.Minute))
				}
				_, err := p.SendSync(ctx, m)
				return err
			})
		}
		mqtest.Publish(t, c, &pocketmq.Message{Topic: "orders", Body: []byte("m")})
		stalled, err := c.FastForwardAndReport(t.Context(), time.Hour)
		require.NoError(t, err)
		require.Empty(t, stalled)
		require.Len(t, mqtest.Messages(t, c, "reminders"), 1)
		require.Empty(t, mqtest.Scheduled(t, c))
	})
}

func TestWaitConsumedAfterARestart(t *testing.T) {
	repeatWait(t, map[string]int{"orders": 4}, func(t *testing.T, c *pocketmq.Cluster) {
		var seen sync.Map
		handleTopic(t, c, "orders", func(_ context.Context, m *primitive.MessageExt) error {
			seen.Store(string(m.Body), true)
			return nil
		})
		consume := func(body string) {
			mqtest.Publish(t, c, &pocketmq.Message{Topic: "orders", Body: []byte(body)})
			mqtest.WaitConsumed(t, c, "orders")
			_, ok := seen.Load(body)
			require.True(t, ok, "WaitConsumed returned before the handler had %q", body)
		}
		consume("before")
		require.NoError(t, c.Kill("broker-a", 0))
		require.NoError(t, c.Restart(t.Context(), "broker-a", 0))
		consume("after")
	})
}
