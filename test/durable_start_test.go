package pocketmq_test

import (
	"io"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// requireBacklogDespiteFromEnd expects a consumer of G to get the one message of T.
func requireBacklogDespiteFromEnd(t *testing.T, c *pocketmq.Cluster) {
	var got rig.Inbox
	rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "G", Subscriptions: rig.All("T"), From: pocketmq.FromEnd, Handler: got.Handler("later")})
	time.Sleep(time.Minute)
	require.Equal(t, []string{"backlog"}, got.Bodies())
}

func TestFromDoesNotApplyAgainAfterARunWithoutMessages(t *testing.T) {
	type starter = func(*testing.T, *pocketmq.Cluster) (io.Closer, error)
	push := func(pop bool) starter {
		return func(t *testing.T, c *pocketmq.Cluster) (io.Closer, error) {
			return c.StartConsumer(t.Context(), pocketmq.ConsumerConfig{Group: "G", Subscriptions: rig.All("T"), Pop: pop, Handler: new(rig.Inbox).Handler("first")})
		}
	}
	rig.EachInBubble(t, map[string]starter{
		"pull": push(false),
		"pop":  push(true),
		"poll": func(t *testing.T, c *pocketmq.Cluster) (io.Closer, error) {
			return c.StartPullConsumer(t.Context(), pocketmq.PullConsumerConfig{Group: "G", Subscriptions: rig.All("T")})
		},
		"receive": func(t *testing.T, c *pocketmq.Cluster) (io.Closer, error) {
			return c.StartSimpleConsumer(t.Context(), pocketmq.SimpleConsumerConfig{Group: "G", Subscriptions: rig.All("T")})
		},
	}, func(t *testing.T, start starter) {
		c := rig.Run(t, pocketmq.ClusterConfig{Dir: t.TempDir(), Durable: true, Topics: map[string]int{"T": 2}})
		first, err := start(t, c)
		require.NoError(t, err)
		time.Sleep(time.Second)
		require.NoError(t, first.Close())
		require.NoError(t, rig.ErrorOf(rig.Producer(t, c, pocketmq.ProducerConfig{}).Send(t.Context(), rig.Text("T", "backlog"))))
		time.Sleep(time.Minute)
		require.NoError(t, c.PowerOff("broker-a", 0))
		require.NoError(t, c.Restart(t.Context(), "broker-a", 0))
		requireBacklogDespiteFromEnd(t, c)
	})
}
