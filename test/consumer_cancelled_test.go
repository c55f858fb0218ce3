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

// consumerKinds are the kinds of push consumer. publishRange gives each one queue or lite topic.
var consumerKinds = map[string]pocketmq.ConsumerConfig{
	"pulls":       {},
	"orderly":     {Orderly: true},
	"pop":         {Pop: true},
	"orderly pop": {Pop: true, Orderly: true},
	"lite topics": {LiteTopics: true},
}

// publishRange sends the bodies from first to end-1 to T, for a consumer with cfg.
func publishRange(t *testing.T, c *pocketmq.Cluster, cfg pocketmq.ConsumerConfig, first, end int) {
	t.Helper()
	var msgs []*pocketmq.Message
	for i := first; i < end; i++ {
		m := rig.Text("T", "%d", i)
		if cfg.LiteTopics {
			m.LiteTopic = "key"
		}
		msgs = append(msgs, m)
	}
	mqtest.Publish(t, c, msgs...)
}

func TestAStopThatCancelsAHandlerRepeatsNoFinishedMessage(t *testing.T) {
	t.Parallel()
	stops := map[string]func(context.Context, *pocketmq.Cluster, *pocketmq.Consumer) error{
		"Shutdown":         func(ctx context.Context, _ *pocketmq.Cluster, co *pocketmq.Consumer) error { return co.Shutdown(ctx) },
		"Cluster.Shutdown": func(ctx context.Context, c *pocketmq.Cluster, _ *pocketmq.Consumer) error { return c.Shutdown(ctx) },
		"Unsubscribe": func(ctx context.Context, _ *pocketmq.Cluster, co *pocketmq.Consumer) error {
			return co.Unsubscribe(ctx, "T")
		},
	}
	for name, stopWith := range stops {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				cluster := pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}, Dir: t.TempDir(), Durable: true}
				c := rig.Run(t, cluster)
				cfg := pocketmq.ConsumerConfig{Group: "G", Subscriptions: rig.All("T")}
				takes := map[string]time.Duration{"0": time.Minute, "7": 3 * time.Second, "90": time.Minute}
				cfg.Handler = func(ctx context.Context, msgs []*pocketmq.MessageExt) error {
					return succeedAfter(takes[string(msgs[0].Body)])(ctx, "")
				}
				co := rig.Consumer(t, c, cfg)
				publishRange(t, c, cfg, 0, 200)
				time.Sleep(2 * time.Second)
				ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
				defer cancel()
				require.ErrorIs(t, stopWith(ctx, c, co), pocketmq.ErrHandlersRunning)
				require.NoError(t, c.Close())

				var in rig.Inbox
				cfg.Handler = in.Handler("")
				rig.Consumer(t, rig.Run(t, cluster), cfg)
				time.Sleep(time.Minute)
				assert.Equal(t, []string{"0", "90"}, in.Bodies())
			})
		})
	}
}
