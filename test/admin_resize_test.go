package pocketmq_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
)

func TestAQueueThatTakesAMessageBecomesReadable(t *testing.T) {
	t.Parallel()
	for name, groups := range map[string][]pocketmq.BrokerGroup{"lone broker": nil, "failover": trio()} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				c := run(t, pocketmq.ClusterConfig{Groups: groups})
				readQueues := func() int {
					route, err := c.Admin().Route(t.Context(), "T")
					require.NoError(t, err)
					return route.Queues[0].ReadQueues
				}
				require.NoError(t, c.Admin().CreateTopic(t.Context(), pocketmq.TopicConfig{Name: "T", ReadQueues: 1, WriteQueues: 3}))
				var in inbox
				consumer(t, c, pocketmq.ConsumerConfig{Group: "g", From: pocketmq.FromEnd, Subscriptions: all("T"), Handler: in.handler("")})
				p := producer(t, c, pocketmq.ProducerConfig{})
				want := sendLabelled(t, p, "first", "broker-a", 1)
				assert.Equal(t, 1, readQueues(), "nothing is out of reach")
				want = append(want, sendLabelled(t, p, "second", "broker-a", 3)...)
				if groups != nil {
					require.NoError(t, c.Kill("broker-a", masterOf(c)))
				}
				time.Sleep(time.Minute)
				assert.Equal(t, 3, readQueues())
				assert.Subset(t, in.bodies(), want)
			})
		})
	}
}

func TestReadQueuesThatABroadcastingMemberStillNeedsAreNotRemoved(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 2}})
		shrink := func() error {
			return c.Admin().CreateTopic(t.Context(), pocketmq.TopicConfig{Name: "T", ReadQueues: 1})
		}
		release := make(chan struct{})
		cfg := pocketmq.ConsumerConfig{Group: "b", InstanceName: "fast", Model: pocketmq.Broadcasting, Subscriptions: all("T"), Handler: new(inbox).handler("")}
		consumer(t, c, cfg)
		cfg.InstanceName, cfg.Handler = "slow", func(context.Context, []*pocketmq.MessageExt) error {
			<-release
			return nil
		}
		slow := consumer(t, c, cfg)
		sendEach(t, producer(t, c, pocketmq.ProducerConfig{}), 3, 0, queue("T", "broker-a", 1))
		time.Sleep(time.Second)
		err := shrink()
		close(release)
		assert.ErrorIs(t, err, pocketmq.ErrIllegalOperation)
		assert.ErrorContains(t, err, "consumer "+slow.ClientID()+" of group b has 3 unconsumed messages in queue 1")
		time.Sleep(time.Second)
		links(t, c).Drop("broker-a/0", slow.ClientID())
		assert.ErrorContains(t, shrink(), "does not report its offsets")
		links(t, c).HealAll()
		time.Sleep(time.Minute)
		assert.NoError(t, shrink())
	})
}
