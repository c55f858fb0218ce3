package pocketmq_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

var lightA, lightB = message.LightQueue("a"), message.LightQueue("b")

// toLight is a message to T and to light queues. Its tag is its body.
func toLight(body string, queues ...string) *pocketmq.Message {
	return &pocketmq.Message{Topic: "T", Tag: body, Body: []byte(body), LightQueues: queues}
}

func lightBodies(t *testing.T, c *pocketmq.Cluster, name string, id int64) []string {
	t.Helper()
	return rig.BodiesOf(rig.QueueContentAt(t, c, rig.Queue(name, "broker-a", 0), id))
}

func TestAConsumerSeesAndCommitsTheOffsetsOfItsLightQueue(t *testing.T) {
	rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
		c := rig.Run(t, pocketmq.ClusterConfig{Transport: over, Topics: map[string]int{"T": 4}})
		p, in := rig.Producer(t, c, pocketmq.ProducerConfig{}), new(rig.Inbox)
		cfg := pocketmq.ConsumerConfig{Group: "%LMQ%g", LightParent: "T", Subscriptions: rig.All(lightA), Orderly: true, Handler: in.Handler("c")}
		first, start := rig.Consumer(t, c, cfg), time.Now()
		send := func(m *pocketmq.Message) {
			_, err := p.SendTo(t.Context(), rig.Queue("T", "broker-a", 3), m)
			require.NoError(t, err)
		}
		send(toLight("neither"))
		send(toLight("b", lightB))
		send(toLight("both", lightB, lightA))
		rig.SleepUntil(start.Add(time.Second))
		require.Equal(t, []string{"both"}, in.Bodies(), "the long poll is woken")
		require.NoError(t, first.Shutdown(t.Context()))
		send(toLight("a", lightA))
		rig.Consumer(t, c, cfg)
		time.Sleep(10 * time.Second)

		require.Equal(t, []string{"a", "both"}, in.Bodies())
		for i, a := range in.Arrivals() {
			assert.Equal(t, []any{"T", rig.Queue(lightA, "broker-a", 0), int64(i)}, []any{a.Msg.Topic, a.Msg.Queue, a.Msg.QueueOffset})
		}
		committed, err := rig.Dial(t, c, "broker-a").QueryConsumerOffset(t.Context(), &protocol.QueryConsumerOffsetRequest{Group: cfg.Group, Topic: lightA})
		require.NoError(t, err)
		assert.EqualValues(t, 2, committed.Offset)
		assert.Equal(t, []string{"neither", "b", "both", "a"}, rig.BodiesOf(rig.QueueContent(t, c, rig.Queue("T", "broker-a", 3))))
		assert.EqualValues(t, 4, c.Master("broker-a").Status().WrittenPosition, "each message is stored once")
	})
}

func TestALightQueueIsReadOnEveryBrokerOfItsParent(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}, Groups: groups("broker-a", "broker-b")})
		p := rig.Producer(t, c, pocketmq.ProducerConfig{})
		for _, broker := range []string{"broker-a", "broker-b"} {
			for _, body := range []string{"skip", "take"} {
				_, err := p.SendTo(t.Context(), rig.Queue("T", broker, 0), toLight(body, lightA))
				require.NoError(t, err)
			}
		}
		cfg := pocketmq.PullConsumerConfig{Group: "g", LightParent: "T", From: pocketmq.FromFirstOffset, Subscriptions: map[string]pocketmq.Filter{lightA: pocketmq.Tags("take")}}
		puller, err := c.StartPullConsumer(t.Context(), cfg)
		require.NoError(t, err)
		var got []string
		for range 2 {
			msgs, err := puller.Poll(t.Context())
			require.NoError(t, err)
			require.Len(t, msgs, 1)
			got = append(got, fmt.Sprint(msgs[0].Queue.BrokerName, " ", msgs[0].QueueOffset))
		}
		assert.ElementsMatch(t, []string{"broker-a 1", "broker-b 1"}, got)

		orphan, err := c.StartPullConsumer(t.Context(), pocketmq.PullConsumerConfig{Group: "h"})
		require.NoError(t, err)
		_, err = orphan.Queues(t.Context(), lightA)
		assert.ErrorIs(t, err, pocketmq.ErrNoRoute)
		assert.ErrorContains(t, err, "LightParent")
	})
}

func TestARetryDoesNotEnterTheLightQueueAgain(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c, in := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}}), new(rig.Inbox)
		rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "g", LightParent: "T", Subscriptions: rig.All(lightA), MaxReconsume: 1, Handler: func(_ context.Context, msgs []*pocketmq.MessageExt) error {
			in.Put("c", msgs)
			return errors.New("failed")
		}})
		sendPlain(t, c, toLight("x", lightA))
		time.Sleep(time.Minute)
		assert.Equal(t, []string{"x", "x"}, in.Bodies())
		assert.Equal(t, []string{"x"}, lightBodies(t, c, message.DLQTopic("g"), 0))
		assert.Equal(t, []string{"x"}, lightBodies(t, c, lightA, 0))
	})
}

func TestPendingMessagesEnterTheirLightQueuesWhenDelivered(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}})
		p := rig.Producer(t, c, pocketmq.ProducerConfig{Group: "shop", CheckTransaction: func(context.Context, *pocketmq.MessageExt) (pocketmq.TransactionState, error) {
			return pocketmq.TransactionUnknown, nil
		}})
		timer, level := toLight("timer", lightA), toLight("level", lightA)
		timer.Delay, level.DelayLevel = 2*time.Second, 1
		sendPlain(t, c, timer)
		sendPlain(t, c, level)
		for _, state := range []pocketmq.TransactionState{pocketmq.TransactionRollback, pocketmq.TransactionCommit} {
			_, err := p.SendInTransaction(t.Context(), toLight("transaction", lightA), func(context.Context) (pocketmq.TransactionState, error) { return state, nil })
			require.NoError(t, err)
		}
		time.Sleep(time.Millisecond)
		_, err := p.SendBatch(t.Context(), []*pocketmq.Message{toLight("first", lightA), toLight("neither"), toLight("last", lightB, lightA)})
		require.NoError(t, err)
		time.Sleep(3 * time.Second)
		assert.Equal(t, []string{"transaction", "first", "last", "level", "timer"}, lightBodies(t, c, lightA, 0))
	})
}

func TestBadLightQueuesAreRefused(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}})
		p, conn := rig.Producer(t, c, pocketmq.ProducerConfig{}), rig.Dial(t, c, "broker-a")
		for _, names := range [][]string{{"a"}, {"%LMQ%"}, {"%LMQ%a/b"}, {lightA, lightB, lightA}} {
			m := toLight("x", names...)
			_, err := p.Send(t.Context(), m)
			assert.ErrorIs(t, err, pocketmq.ErrIllegalMessage, names)
			_, err = conn.SendMessage(t.Context(), &protocol.SendMessageRequest{Topic: "T", Body: m.Body, Properties: string(m.AppendProperties(nil, ""))})
			assert.ErrorIs(t, err, pocketmq.ErrIllegalMessage, names)
		}
		many := toLight("x")
		for i := range 2000 {
			many.LightQueues = append(many.LightQueues, message.LightQueue(fmt.Sprint(i)))
		}
		_, err := p.Send(t.Context(), many)
		assert.ErrorContains(t, err, "use fewer light queues")
		assert.Zero(t, c.Master("broker-a").Status().WrittenPosition)
	})
}

func TestLightQueuesSurviveFailoverAndCanBeDeleted(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Dir: t.TempDir(), Topics: map[string]int{"T": 1}, Groups: rig.Pair(2, pocketmq.BrokerConfig{Failover: true, Replication: pocketmq.SyncReplication})})
		sendPlain(t, c, toLight("before", lightA, lightB))
		require.NoError(t, c.Admin().DeleteTopic(t.Context(), lightB))
		require.NoError(t, c.Kill("broker-a", 0))
		time.Sleep(10 * time.Second)
		sendPlain(t, c, toLight("after", lightA, lightB))
		require.NoError(t, c.Restart(t.Context(), "broker-a", 0))
		time.Sleep(10 * time.Second)
		for id := range int64(3) {
			assert.Equal(t, []string{"before", "after"}, lightBodies(t, c, lightA, id))
			assert.Equal(t, []string{"after"}, lightBodies(t, c, lightB, id))
		}
		topics, err := c.Admin().Topics(t.Context())
		require.NoError(t, err)
		assert.NotContains(t, topics, lightA)
		assert.NotContains(t, topics, lightB)
	})
}

func TestPopOfALightQueue(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c, p := popCluster(t, "neither")
		p.topic = lightA
		sendPlain(t, c, toLight("x", lightA))
		sendPlain(t, c, toLight("y", lightA))
		require.NoError(t, p.ack(p.next(32)[0]))
		time.Sleep(70 * time.Second)
		assert.Equal(t, []string{"y'"}, poppedBodies(p.next(32)))
	})
}

func TestABatchCQTopicStoresEachMessageOfABatch(t *testing.T) {
	rig.OnWire(t, pocketmq.ClusterConfig{}, func(t *testing.T, w *rig.Wire) {
		config := protocol.TopicConfig{Name: "T", ReadQueues: 1, WriteQueues: 1, Perm: protocol.PermRead | protocol.PermWrite, Attributes: `{"+queue.type":"BatchCQ"}`}
		_, err := rig.Dial(t, w.Cluster, "broker-a").CreateTopic(t.Context(), &protocol.CreateTopicRequest{Config: config})
		require.NoError(t, err)
		body := message.AppendBatch(message.AppendBatch(nil, 0, []byte("x"), ""), 0, []byte("y"), "")
		reply := w.ToBroker(t).Java().OK(320, rig.Fields("a", "P", "b", "T", "c", "TBW102", "d", 4, "e", 0, "f", 0, "g", 1, "h", 0, "i", "UNIQ_KEY\x01U\x02", "m", true), string(body))
		assert.Len(t, rig.FieldOf(reply, "msgId"), 2*32+1, "an ID for each")
		assert.Empty(t, rig.FieldOf(reply, "batchUniqId"))
		assert.Equal(t, []string{"x", "y"}, rig.ContentAt(t, w.Cluster, 0))
	})
}
