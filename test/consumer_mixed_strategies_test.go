package pocketmq_test

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/rebalance"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// risksAbout returns the texts of a cluster's risks that contain a phrase.
func risksAbout(c *pocketmq.Cluster, phrase string) (texts []string) {
	for _, r := range c.Status().Risks {
		texts = append(texts, r.Text)
	}
	return slices.DeleteFunc(texts, func(text string) bool { return !strings.Contains(text, phrase) })
}

func sendToFourQueues(t *testing.T, c *pocketmq.Cluster, namespace string) {
	p := rig.Producer(t, c, pocketmq.ProducerConfig{Namespace: namespace})
	for id := range 4 {
		require.NoError(t, rig.ErrorOf(p.SendTo(t.Context(), rig.Queue("T", "broker-a", id), rig.Text("T", "x"))))
	}
}

func TestABrokerWarnsOfQueuesThatMixedStrategiesLeaveUnread(t *testing.T) {
	rig.EachInBubble(t, map[string]string{"plain": "", "namespace": "ns"}, func(t *testing.T, namespace string) {
		var log rig.WarningLines
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 4, "ns%T": 4}, Logger: log.Logger()})
		for instance, strategy := range map[string]rebalance.Strategy{"one": rebalance.Averagely, "two": rebalance.AveragelyByCircle} {
			rig.Consumer(t, c, pocketmq.ConsumerConfig{
				Group: "g", Namespace: namespace, InstanceName: instance, Strategy: strategy, Subscriptions: rig.All("T"), Handler: new(rig.Inbox).Handler(""),
			})
		}
		time.Sleep(time.Second)
		sendToFourQueues(t, c, namespace)
		time.Sleep(2 * time.Minute)
		risks := risksAbout(c, "same strategy")
		require.Len(t, risks, 1)
		assert.Contains(t, risks[0], "T, queues=[2]")
		time.Sleep(5 * time.Minute)
		assert.Equal(t, 1, strings.Count(log.String(), "same strategy"))
	})
}

func TestStuckHandlersAndRebalancesCauseNoWarningOfUnreadQueues(t *testing.T) {
	rig.EachInBubble(t, map[string]pocketmq.ConsumerConfig{
		"pulls": {}, "orderly": {Orderly: true}, "POP": {Pop: true}, "namespace": {Namespace: "ns"}, "broadcasting": {Model: pocketmq.Broadcasting},
	}, func(t *testing.T, cfg pocketmq.ConsumerConfig) {
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 4, "ns%T": 4}})
		release := make(chan struct{})
		defer close(release)
		cfg.Group, cfg.Subscriptions = "g", rig.All("T")
		cfg.Handler = func(context.Context, []*pocketmq.MessageExt) error {
			<-release
			return nil
		}
		for _, instance := range []string{"b", "c", "a"} { // b regains a queue whose handler still runs
			cfg.InstanceName = instance
			rig.Consumer(t, c, cfg)
			sendToFourQueues(t, c, cfg.Namespace)
			time.Sleep(3 * time.Minute)
		}
		assert.Empty(t, risksAbout(c, "same strategy"))
	})
}
