package pocketmq_test

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

func TestATopicMayHaveTheInheritBit(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{})
		for _, perm := range []pocketmq.Perm{protocol.PermInherit, pocketmq.PermRead | pocketmq.PermWrite | protocol.PermInherit} {
			require.NoError(t, c.Admin().CreateTopic(t.Context(), pocketmq.TopicConfig{Name: "T", Perm: perm}))
			assert.Equal(t, map[string]pocketmq.Perm{"broker-a": perm}, permsOf(t, c, "T"))
		}
	})
}

func TestPendingMessagesOfRemovedQueuesAreDelivered(t *testing.T) {
	t.Parallel()
	for name, steps := range map[string][][2]int{ // read and write queues
		"write, then read": {{4, 2}, {2, 2}},
		"both at once":     {{2, 2}},
		"only read":        {{2, 4}},
	} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 4}})
				var got rig.Inbox
				rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "G", Subscriptions: rig.All("T"), Handler: got.Handler("")})
				due := time.Now().Add(5 * time.Minute)
				p := rig.Producer(t, c, pocketmq.ProducerConfig{Group: "P", CheckTransaction: func(context.Context, *pocketmq.MessageExt) (pocketmq.TransactionState, error) {
					if time.Now().Before(due) {
						return pocketmq.TransactionUnknown, nil
					}
					return pocketmq.TransactionCommit, nil
				}})
				for i := range 12 { // one of each kind to each queue
					var err error
					switch m := rig.Text("T", "%d", i); i / 4 {
					case 0:
						m.DelayLevel = 9
						_, err = p.Send(t.Context(), m)
					case 1:
						m.DeliverAt = due
						_, err = p.Send(t.Context(), m)
					default:
						_, err = p.SendInTransaction(t.Context(), m, localReturns(pocketmq.TransactionUnknown))
					}
					require.NoError(t, err)
				}
				for _, n := range steps {
					require.NoError(t, c.Admin().CreateTopic(t.Context(), pocketmq.TopicConfig{Name: "T", ReadQueues: n[0], WriteQueues: n[1]}))
					time.Sleep(time.Minute)
				}
				assert.Empty(t, got.Bodies())
				rig.SleepUntil(due.Add(2 * time.Minute))
				assert.Equal(t, rig.Numbers(12), got.Bodies())
			})
		})
	}
}

func TestReadQueuesWithABacklogAreNotRemoved(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 4}})
		ctx, admin := t.Context(), c.Admin()
		resize := func(read, write int) error {
			return admin.CreateTopic(ctx, pocketmq.TopicConfig{Name: "T", ReadQueues: read, WriteQueues: write})
		}
		require.NoError(t, admin.CreateGroup(ctx, pocketmq.GroupConfig{Name: "stopped"}))
		require.NoError(t, admin.SetOffset(ctx, "stopped", rig.Queue("T", "broker-a", 0), 0))
		sendEach(t, rig.Producer(t, c, pocketmq.ProducerConfig{}), 3, 0, rig.Queue("T", "broker-a", 2))

		err := resize(2, 2)
		assert.ErrorIs(t, err, pocketmq.ErrIllegalOperation)
		assert.ErrorContains(t, err, "group stopped has 3 unconsumed messages in queue 2")
		require.NoError(t, resize(3, 2), "queue 3 is empty")
		require.NoError(t, admin.SkipBacklog(ctx, "stopped", "T"))

		var got rig.Inbox
		release := make(chan struct{})
		rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "running", Subscriptions: rig.All("T"), Handler: func(_ context.Context, msgs []*pocketmq.MessageExt) error {
			<-release
			got.Put("", msgs)
			return nil
		}})
		rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "broadcast", Model: pocketmq.Broadcasting, Subscriptions: rig.All("T"), Handler: new(rig.Inbox).Handler("")})
		assert.ErrorContains(t, resize(2, 2), "group running has 3")
		close(release)
		time.Sleep(time.Minute)
		assert.Len(t, got.Bodies(), 3)
		assert.NoError(t, resize(2, 2))
	})
}

func TestABroadcastingConsumerReadsARecreatedTopicFromItsStart(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}})
		var in rig.Inbox
		rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "g", Model: pocketmq.Broadcasting, Subscriptions: rig.All("T"), Handler: in.Handler("")})
		p := rig.Producer(t, c, pocketmq.ProducerConfig{})
		rig.SendNumbers(t, p, 0, 10)
		time.Sleep(time.Second)
		require.NoError(t, c.Admin().DeleteTopic(t.Context(), "T"))
		require.NoError(t, c.Admin().CreateTopic(t.Context(), pocketmq.TopicConfig{Name: "T", ReadQueues: 1, WriteQueues: 1}))
		rig.SendNumbers(t, p, 10, 20)
		time.Sleep(time.Minute)
		assert.Equal(t, rig.Numbers(30), slices.Compact(in.Bodies()))
	})
}
