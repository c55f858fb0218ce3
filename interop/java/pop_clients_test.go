package java

//lint:file-ignore SA1019 RetryAfter must keep working

import (
	"context"
	"errors"
	"maps"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
)

// deliveries counts how often each body was delivered.
type deliveries struct {
	mu     sync.Mutex // guards counts
	counts map[string]int
}

func (d *deliveries) add(m *pocketmq.MessageExt) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.counts == nil {
		d.counts = make(map[string]int)
	}
	d.counts[m.Topic+" "+string(m.Body)]++
}

// await waits for a number of distinct messages, each delivered a number of times.
func (d *deliveries) await(t *testing.T, messages, times int) {
	t.Helper()
	require.EventuallyWithT(t, func(t *assert.CollectT) {
		d.mu.Lock()
		defer d.mu.Unlock()
		assert.Len(t, d.counts, messages)
		for body, n := range d.counts {
			assert.Equal(t, times, n, body)
		}
	}, 2*time.Minute, 100*time.Millisecond)
}

func TestOurPopConsumersAndTableAtRocketMQ(t *testing.T) {
	needKit(t)
	r, ctx := startRocketMQ(t), t.Context()
	require.NoError(t, r.admin.CreateTopic(ctx, pocketmq.TopicConfig{Name: "T", ReadQueues: 2}))
	subscriptions := map[string]pocketmq.Filter{"T": {}}
	simple, err := pocketmq.NewSimpleConsumer(pocketmq.SimpleConsumerConfig{
		Group: "simple", Subscriptions: subscriptions, From: pocketmq.FromFirstOffset, NameServers: r.servers, Transport: r.transport, Timings: r.timings,
	})
	require.NoError(t, err)
	defer simple.Close()
	if rocketMQ4() {
		assert.ErrorIs(t, simple.Start(ctx), pocketmq.ErrNotSupported)
		return
	}
	require.NoError(t, simple.Start(ctx))
	r.send(t, "T", 0, 20)

	t.Run("simple", func(t *testing.T) {
		summary(t, "rocketmq/simple-consumer")
		ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
		defer cancel()
		var got deliveries
		for acked := 0; acked < 20; { // each message is postponed once, and then acknowledged
			msgs, err := simple.Receive(ctx, 8, time.Minute)
			require.NoError(t, err)
			var done []*pocketmq.ReceivedMessage
			for _, m := range msgs {
				got.add(m.MessageExt)
				if m.ReconsumeTimes == 0 {
					require.NoError(t, simple.ChangeInvisibleDuration(ctx, m, 2*time.Second))
				} else {
					require.NoError(t, simple.ChangeInvisibleDuration(ctx, m, 5*time.Second))
					done = append(done, m)
				}
			}
			require.NoError(t, simple.Ack(ctx, done...))
			acked += len(done)
		}
		got.await(t, 20, 2)
		quiet, cancel := context.WithTimeout(ctx, 12*time.Second)
		defer cancel()
		_, err := simple.Receive(quiet, 8, 0)
		assert.ErrorIs(t, err, context.DeadlineExceeded, "acknowledged messages do not return")
	})

	t.Run("push", func(t *testing.T) {
		summary(t, "rocketmq/push-on-pop")
		var got, dead deliveries
		r.consumer(t, pocketmq.ConsumerConfig{
			Group: "push", Subscriptions: subscriptions, From: pocketmq.FromFirstOffset, Pop: true, MaxReconsume: 1,
			Handler: func(_ context.Context, msgs []*pocketmq.MessageExt) error {
				got.add(msgs[0])
				return pocketmq.RetryAfter(errors.New("failure"), 16)
			},
		})
		got.await(t, 20, 2)
		r.consumer(t, pocketmq.ConsumerConfig{
			Group: "dead", Subscriptions: map[string]pocketmq.Filter{"%DLQ%push": {}}, From: pocketmq.FromFirstOffset,
			Handler: func(_ context.Context, msgs []*pocketmq.MessageExt) error { dead.add(msgs[0]); return nil },
		})
		dead.await(t, 20, 1)
	})

	for name, orderly := range map[string]bool{"slow": false, "orderly": true} {
		t.Run(name, func(t *testing.T) {
			var got deliveries
			r.consumer(t, pocketmq.ConsumerConfig{
				Group: name, Subscriptions: subscriptions, From: pocketmq.FromFirstOffset, Pop: true, Orderly: orderly, BatchSize: 5, InvisibleDuration: 3 * time.Second,
				Handler: func(_ context.Context, msgs []*pocketmq.MessageExt) error {
					time.Sleep(4 * time.Second)
					for _, m := range msgs {
						got.add(m)
					}
					return nil
				},
			})
			got.await(t, 20, 1)
			time.Sleep(12 * time.Second)
			got.await(t, 20, 1)
		})
	}

	t.Run("resend", func(t *testing.T) {
		ctx, cancel := context.WithTimeout(ctx, time.Minute)
		defer cancel()
		former := r.consumer(t, pocketmq.ConsumerConfig{
			Group: "resend", Subscriptions: subscriptions, From: pocketmq.FromFirstOffset,
			Handler: func(context.Context, []*pocketmq.MessageExt) error { return pocketmq.DeadLetter(errors.New("failure")) },
		})
		var dead []*pocketmq.MessageExt
		require.Eventually(t, func() bool {
			dead, _ = r.admin.MessagesByTime(ctx, "%DLQ%resend", time.Time{}, time.Time{}, 20)
			return len(dead) == 20
		}, time.Minute, 100*time.Millisecond)
		require.NoError(t, former.Shutdown(ctx))
		co, err := pocketmq.NewSimpleConsumer(pocketmq.SimpleConsumerConfig{Group: "resend", Subscriptions: subscriptions, NameServers: r.servers, Transport: r.transport, Timings: r.timings})
		require.NoError(t, err)
		defer co.Close()
		require.NoError(t, co.Start(ctx))
		require.NoError(t, r.admin.ResendDeadLetter(ctx, dead[0]))
		msgs, err := co.Receive(ctx, 8, 3*time.Second)
		require.NoError(t, err)
		assert.Equal(t, []string{"T", dead[0].MsgID}, []string{msgs[0].Topic, msgs[0].MsgID})
		require.NoError(t, co.Ack(ctx, msgs...))
		quiet, cancel := context.WithTimeout(ctx, 12*time.Second)
		defer cancel()
		_, err = co.Receive(quiet, 8, 0)
		assert.ErrorIs(t, err, context.DeadlineExceeded, "the acknowledged message does not return")
	})

	t.Run("assignment", func(t *testing.T) {
		summary(t, "rocketmq/broker-assignment")
		var got deliveries
		co := r.consumer(t, pocketmq.ConsumerConfig{
			Group: "assigned", Subscriptions: subscriptions, From: pocketmq.FromFirstOffset, BrokerAssignment: true,
			Handler: func(_ context.Context, msgs []*pocketmq.MessageExt) error { got.add(msgs[0]); return nil },
		})
		got.await(t, 20, 1)
		assert.Len(t, co.Assignment(), 2)
		require.NoError(t, r.admin.SetConsumeMode(ctx, "assigned", "T", pocketmq.ConsumeMode{Pop: true}))
		require.Eventually(t, func() bool { return len(co.Assignment()) == 1 && co.Assignment()[0].QueueID == -1 }, time.Minute, 100*time.Millisecond)
		r.send(t, "T", 20, 40)
		got.await(t, 40, 1)
	})

	t.Run("table", func(t *testing.T) {
		summary(t, "rocketmq/table")
		require.NoError(t, r.admin.CreateTopic(ctx, pocketmq.TopicConfig{Name: "KV", ReadQueues: 2, Compacted: true}))
		start := func() *pocketmq.Table {
			table, err := pocketmq.NewTable(pocketmq.TableConfig{Topic: "KV", NameServers: r.servers, Transport: r.transport, Timings: r.timings})
			require.NoError(t, err)
			require.NoError(t, table.Start(ctx))
			t.Cleanup(func() { assert.NoError(t, table.Close()) })
			return table
		}
		table := start()
		for _, key := range []string{"a", "b", "two words", "a"} {
			require.NoError(t, table.Put(ctx, key, []byte(key)))
		}
		require.NoError(t, table.Put(ctx, "empty", nil))
		require.NoError(t, table.Delete(ctx, "b"))
		want := map[string][]byte{"a": []byte("a"), "two words": []byte("two words"), "empty": {}}
		assert.Equal(t, want, maps.Collect(table.All()))
		assert.Equal(t, want, maps.Collect(start().All()))
	})
}
