package pocketmq_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
)

// clusterWithBoundGroup returns a durable cluster in which G has consumed the lite topics of T, and has stopped.
func clusterWithBoundGroup(t *testing.T) (*pocketmq.Cluster, *pocketmq.Producer) {
	c := run(t, pocketmq.ClusterConfig{Dir: t.TempDir(), Durable: true, Topics: map[string]int{"T": 2}})
	co := consumer(t, c, pocketmq.ConsumerConfig{Group: "G", Subscriptions: all("T"), LiteTopics: true, Handler: new(inbox).handler("lite")})
	time.Sleep(time.Second)
	require.NoError(t, co.Shutdown(t.Context()))
	return c, producer(t, c, pocketmq.ProducerConfig{})
}

func TestFromSkipsNoBacklogWhenLiteTopicsIsTurnedOff(t *testing.T) {
	eachInBubble(t, map[string]pocketmq.ConsumerConfig{
		"pull": {From: pocketmq.FromEnd},
		"pop":  {From: pocketmq.FromEnd, Pop: true},
		"time": {From: pocketmq.FromTime(time.Date(2000, 1, 1, 0, 1, 0, 0, time.UTC))},
	}, func(t *testing.T, cfg pocketmq.ConsumerConfig) {
		c, p := clusterWithBoundGroup(t)
		require.NoError(t, second(p.Send(t.Context(), &pocketmq.Message{Topic: "T", LiteTopic: "a", Body: []byte("backlog")})))
		time.Sleep(2 * time.Minute)
		var got inbox
		cfg.Group = "G"
		cfg.Subscriptions = all("T")
		cfg.Handler = got.handler("ordinary")
		consumer(t, c, cfg)
		time.Sleep(time.Minute)
		require.Equal(t, []string{"backlog"}, got.bodies())
	})
}

func TestSendsNeedNoLiteTopicOnceLiteTopicsIsTurnedOff(t *testing.T) {
	eachInBubble(t, map[string]bool{"pull": false, "pop": true}, func(t *testing.T, pop bool) {
		c, p := clusterWithBoundGroup(t)
		var got inbox
		consumer(t, c, pocketmq.ConsumerConfig{Group: "G", Subscriptions: all("T"), Pop: pop, Handler: got.handler("ordinary")})
		time.Sleep(time.Minute)
		require.NoError(t, second(p.Send(t.Context(), text("T", "unnamed"))))
		time.Sleep(time.Second)
		require.Equal(t, []string{"unnamed"}, got.bodies())
	})
}

func TestFromSkipsNoBacklogAfterTheBindingIsRemoved(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c, p := clusterWithBoundGroup(t)
		require.NoError(t, second(p.Send(t.Context(), &pocketmq.Message{Topic: "T", LiteTopic: "a", Body: []byte("backlog")})))
		require.NoError(t, c.Admin().UpdateGroup(t.Context(), "G", pocketmq.GroupUpdate{Lite: &pocketmq.LiteGroup{}}))
		requireBacklogDespiteFromEnd(t, c)
	})
}
