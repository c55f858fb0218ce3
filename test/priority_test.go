package pocketmq_test

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/mqtest"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

func createPriorityTopic(t *testing.T, c *pocketmq.Cluster, queues int, brokers ...string) {
	t.Helper()
	cfg := pocketmq.TopicConfig{Name: "T", ReadQueues: queues, MessageType: pocketmq.MessageTypePriority, Brokers: brokers}
	require.NoError(t, c.Admin().CreateTopic(t.Context(), cfg))
}

func withPriority(n int, m pocketmq.Message) *pocketmq.Message {
	m.Topic, m.Body, m.Priority = "T", fmt.Append(nil, n), n
	return &m
}

func TestEveryKindOfSendHonoursThePriority(t *testing.T) {
	rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
		c := rig.Run(t, pocketmq.ClusterConfig{Transport: over, Groups: []pocketmq.BrokerGroup{
			{Name: "broker-a"}, {Name: "broker-b", Config: pocketmq.BrokerConfig{ReversePriorities: true}},
		}})
		createPriorityTopic(t, c, 2, "broker-a")
		createPriorityTopic(t, c, 3, "broker-b")
		want := map[string][]int{"broker-a": {0, 1, 1, 1}, "broker-b": {2, 1, 0, 0}}
		ctx := t.Context()
		p := rig.Producer(t, c, pocketmq.ProducerConfig{})
		sendAll := func() {
			var sends sync.WaitGroup
			for i := range 200 {
				n := i % 4
				check := func(res *pocketmq.SendResult, err error) {
					defer sends.Done()
					if assert.NoError(t, err) {
						assert.Equal(t, want[res.Queue.BrokerName][n], res.Queue.QueueID, "priority %d at %s", n, res.Queue.BrokerName)
					}
				}
				plain := withPriority(n, pocketmq.Message{})
				sends.Add(5)
				require.NoError(t, p.SendAsync(ctx, plain, check))
				require.NoError(t, p.SendAsync(ctx, withPriority(n, pocketmq.Message{Delay: time.Second}), check))
				go func() { check(p.Send(ctx, plain)) }()
				go func() { check(p.Send(ctx, withPriority(n, pocketmq.Message{DelayLevel: 1}))) }()
				go func() { check(p.SendBatch(ctx, []*pocketmq.Message{plain, plain})) }()
			}
			sends.Wait()
		}
		sendAll()
		require.NoError(t, c.Kill("broker-a", 0))
		sendAll() // retries move to the other broker's queues
	})
}

func TestUrgentMessagesAndTheirRetriesPassABacklog(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{})
		createPriorityTopic(t, c, 2)
		for range 6 {
			mqtest.Publish(t, c, withPriority(0, pocketmq.Message{}))
		}
		mqtest.Publish(t, c, withPriority(1, pocketmq.Message{}))
		mqtest.Publish(t, c, withPriority(2, pocketmq.Message{Delay: 3500 * time.Millisecond}))
		got := make(chan string, 9)
		rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: rig.All("T"), Pop: true, Concurrency: 1, From: pocketmq.FromFirstOffset,
			Handler: func(_ context.Context, ms []*pocketmq.MessageExt) error {
				got <- string(ms[0].Body)
				time.Sleep(time.Second)
				if string(ms[0].Body) == "1" && ms[0].ReconsumeTimes == 0 {
					return pocketmq.RetryIn(assert.AnError, 500*time.Millisecond)
				}
				return nil
			}})
		order := ""
		for range cap(got) {
			order += <-got
		}
		assert.Equal(t, "101020000", order)
		mqtest.WaitConsumed(t, c, "g")
	})
}

func TestAPriorityThatCannotApplyIsRefused(t *testing.T) {
	for _, strict := range []bool{false, true} {
		t.Run(fmt.Sprint("strict ", strict), func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				c := rig.Run(t, pocketmq.ClusterConfig{Strict: strict, Topics: map[string]int{"plain": 2}})
				createPriorityTopic(t, c, 2)
				ctx := t.Context()
				p := rig.Producer(t, c, pocketmq.ProducerConfig{})
				for _, m := range []*pocketmq.Message{
					withPriority(-1, pocketmq.Message{}),
					withPriority(1, pocketmq.Message{ShardingKey: "k"}),
					withPriority(1, pocketmq.Message{LiteTopic: "k"}),
					withPriority(1, pocketmq.Message{Properties: map[string]string{"_SYS_MSG_PRIORITY_": "0"}}),
					{Topic: "plain", Body: []byte("x"), Priority: 1},
					{Topic: "missing", Body: []byte("x"), Priority: 1},
				} {
					_, err := p.Send(ctx, m)
					assert.ErrorIs(t, err, pocketmq.ErrIllegalMessage, "%+v", m)
				}
				urgent := withPriority(1, pocketmq.Message{})
				_, err := p.SendTo(ctx, rig.Queue("T", "broker-a", 0), urgent)
				assert.ErrorIs(t, err, pocketmq.ErrIllegalMessage)
				_, err = p.SendBatch(ctx, []*pocketmq.Message{urgent, rig.Text("T", "bulk")})
				assert.ErrorIs(t, err, pocketmq.ErrIllegalMessage)

				res, err := p.Send(ctx, urgent)
				require.NoError(t, err)
				assert.Equal(t, 1, res.Queue.QueueID)
				res, err = p.SendTo(ctx, res.Queue, rig.Text("T", "by queue"))
				require.NoError(t, err)
				assert.Equal(t, 1, res.Queue.QueueID)
			})
		})
	}
}
