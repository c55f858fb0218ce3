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
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

func TestAKeyGetsTheLowestPriorityAndKeepsItsBroker(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"plain": 3}, Groups: []pocketmq.BrokerGroup{
			{Name: "broker-a"}, {Name: "broker-b", Config: pocketmq.BrokerConfig{ReversePriorities: true}},
		}})
		createPriorityTopic(t, c, 3)
		lowest := map[string]int{"broker-a": 0, "broker-b": 2}
		ctx := t.Context()
		commit := func(context.Context) (pocketmq.TransactionState, error) { return pocketmq.TransactionCommit, nil }
		p := rig.Producer(t, c, pocketmq.ProducerConfig{Group: "P",
			CheckTransaction: func(ctx context.Context, _ *pocketmq.MessageExt) (pocketmq.TransactionState, error) {
				return commit(ctx)
			}})
		var sends sync.WaitGroup
		for i := range 20 {
			key, body := fmt.Sprint("k", i), []byte("x")
			plain, err := p.Send(ctx, &pocketmq.Message{Topic: "plain", ShardingKey: key, Body: body})
			require.NoError(t, err)
			want := pocketmq.MessageQueue{Topic: "T", BrokerName: plain.Queue.BrokerName, QueueID: lowest[plain.Queue.BrokerName]}
			check := func(res *pocketmq.SendResult, err error) {
				defer sends.Done()
				if assert.NoError(t, err) {
					assert.Equal(t, want, res.Queue, key)
				}
			}
			m := &pocketmq.Message{Topic: "T", ShardingKey: key, Body: body}
			sends.Add(6)
			require.NoError(t, p.SendAsync(ctx, m, check))
			check(p.Send(ctx, m))
			check(p.SendBatch(ctx, []*pocketmq.Message{m, m}))
			check(p.Send(ctx, &pocketmq.Message{Topic: "T", ShardingKey: key, Body: body, Delay: time.Second}))
			check(p.Send(ctx, &pocketmq.Message{Topic: "T", LiteTopic: key, Body: body}))
			check(p.SendInTransaction(ctx, m, commit))
		}
		sends.Wait()
	})
}

func TestTheKeysOfACompactedPriorityTopicKeepTheirQueues(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"plain": 3}})
		topic := pocketmq.TopicConfig{Name: "T", ReadQueues: 3, Compacted: true, MessageType: pocketmq.MessageTypePriority}
		require.NoError(t, c.Admin().CreateTopic(t.Context(), topic))
		p := rig.Producer(t, c, pocketmq.ProducerConfig{})
		queueOf := func(topic, key string) int {
			res, err := p.Send(t.Context(), &pocketmq.Message{Topic: topic, ShardingKey: key, Keys: []string{key}, Body: []byte("x")})
			require.NoError(t, err)
			return res.Queue.QueueID
		}
		for _, key := range []string{"a", "b", "c", "d"} {
			assert.Equal(t, queueOf("plain", key), queueOf("T", key))
		}
	})
}
