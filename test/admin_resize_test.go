package pocketmq_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

func TestAQueueThatTakesAMessageBecomesReadable(t *testing.T) {
	t.Parallel()
	for name, groups := range map[string][]pocketmq.BrokerGroup{"lone broker": nil, "failover": rig.Trio()} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				c := rig.Run(t, pocketmq.ClusterConfig{Groups: groups})
				readQueues := func() int {
					route, err := c.Admin().Route(t.Context(), "T")
					require.NoError(t, err)
					return route.Queues[0].ReadQueues
				}
				require.NoError(t, c.Admin().CreateTopic(t.Context(), pocketmq.TopicConfig{Name: "T", ReadQueues: 1, WriteQueues: 3}))
				var in rig.Inbox
				rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "g", From: pocketmq.FromEnd, Subscriptions: rig.All("T"), Handler: in.Handler("")})
				p := rig.Producer(t, c, pocketmq.ProducerConfig{})
				want := sendLabelled(t, p, "first", "broker-a", 1)
				assert.Equal(t, 1, readQueues(), "nothing is out of reach")
				want = append(want, sendLabelled(t, p, "second", "broker-a", 3)...)
				if groups != nil {
					require.NoError(t, c.Kill("broker-a", rig.MasterOf(c)))
				}
				time.Sleep(time.Minute)
				assert.Equal(t, 3, readQueues())
				assert.Subset(t, in.Bodies(), want)
			})
		})
	}
}

func TestReadQueuesThatABroadcastingMemberStillNeedsAreNotRemoved(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 2}})
		shrink := func() error {
			return c.Admin().CreateTopic(t.Context(), pocketmq.TopicConfig{Name: "T", ReadQueues: 1})
		}
		release := make(chan struct{})
		cfg := pocketmq.ConsumerConfig{Group: "b", InstanceName: "fast", Model: pocketmq.Broadcasting, Subscriptions: rig.All("T"), Handler: new(rig.Inbox).Handler("")}
		rig.Consumer(t, c, cfg)
		cfg.InstanceName, cfg.Handler = "slow", func(context.Context, []*pocketmq.MessageExt) error {
			<-release
			return nil
		}
		slow := rig.Consumer(t, c, cfg)
		sendEach(t, rig.Producer(t, c, pocketmq.ProducerConfig{}), 3, 0, rig.Queue("T", "broker-a", 1))
		time.Sleep(time.Second)
		err := shrink()
		close(release)
		assert.ErrorIs(t, err, pocketmq.ErrIllegalOperation)
		assert.ErrorContains(t, err, "consumer "+slow.ClientID()+" of group b has 3 unconsumed messages in queue 1")
		time.Sleep(time.Second)
		rig.Links(t, c).Drop("broker-a/0", slow.ClientID())
		assert.ErrorContains(t, shrink(), "does not report its offsets")
		rig.Links(t, c).HealAll()
		time.Sleep(time.Minute)
		assert.NoError(t, shrink())
	})
}
