package pocketmq_test

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/testutil/testenv"
	"github.com/pocketmq/pocketmq/mqtest"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

func billingLag(t *testing.T, c *pocketmq.Cluster) (lag int64) {
	queues, err := c.Admin().Lag(t.Context(), "billing")
	require.NoError(t, err)
	for _, q := range queues {
		lag += q.Lag
	}
	return lag
}

func TestShutdownAndUnsubscribeWaitForSharedAcknowledgements(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		for _, shutdown := range []bool{true, false} {
			c, got := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"orders": 4}}), new(rig.Inbox)
			publishNumbers(t, c, 1000)
			c.Links().Delay("*", "broker-a", 2*time.Millisecond)
			co := rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "billing", Subscriptions: rig.All("orders"), Pop: true, Handler: got.Handler("")})
			time.Sleep(83 * time.Millisecond)
			if shutdown {
				require.NoError(t, co.Shutdown(t.Context()))
			} else {
				require.NoError(t, co.Unsubscribe(t.Context(), "orders"))
			}
			handled, requests := len(got.Bodies()), int64(0)
			require.Greater(t, handled, 100)
			assert.EqualValues(t, handled, co.Status().Consumed)
			if shutdown {
				assert.EqualValues(t, 1000-handled, billingLag(t, c))
			}
			for _, r := range c.Master("broker-a").Metrics().Requests {
				if r.Code == protocol.CodeAckMessage || r.Code == protocol.CodeBatchAck {
					requests += r.Time.Count
				}
			}
			assert.Less(t, requests, int64(handled/4))
		}
	})
}

func TestALostAcknowledgementDelaysNoOther(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"orders": 4}})
		publishNumbers(t, c, 16)
		finish := make(chan struct{})
		co := rig.Consumer(t, c, pocketmq.ConsumerConfig{
			Group: "billing", Subscriptions: rig.All("orders"), Pop: true,
			Handler: func(context.Context, []*pocketmq.MessageExt) error { <-finish; return nil },
		})
		time.Sleep(time.Second)
		c.Links().Drop(co.ClientID(), "broker-a")
		finish <- struct{}{}
		time.Sleep(time.Millisecond)
		c.Links().HealAll()
		close(finish)
		time.Sleep(20 * time.Millisecond)
		assert.EqualValues(t, 1, billingLag(t, c))
		time.Sleep(10 * time.Second)
		assert.Zero(t, billingLag(t, c), "the lost one is repeated")
	})
}

func TestConcurrentAcknowledgementsShareAWriteAndKeepTheirOwnResults(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"orders": 1}})
		publishNumbers(t, c, 20)
		s, err := c.StartSimpleConsumer(t.Context(), pocketmq.SimpleConsumerConfig{Group: "billing", Subscriptions: rig.All("orders")})
		require.NoError(t, err)
		expired, err := s.Receive(t.Context(), 1, 10*time.Second)
		require.NoError(t, err)
		msgs, err := s.Receive(t.Context(), 19, time.Hour)
		require.NoError(t, err)
		time.Sleep(time.Minute)
		require.NoError(t, c.SlowDisk("broker-a", 0, 100*time.Millisecond))
		began := time.Now()
		var wg sync.WaitGroup
		for _, m := range msgs[1:] {
			wg.Go(func() { assert.NoError(t, s.Ack(t.Context(), m)) })
		}
		time.Sleep(time.Millisecond)
		wg.Go(func() { assert.ErrorIs(t, s.Ack(t.Context(), expired...), pocketmq.ErrInvalidReceipt) })
		short, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
		defer cancel()
		assert.ErrorIs(t, s.Ack(short, msgs[0]), context.DeadlineExceeded)
		wg.Wait()
		assert.LessOrEqual(t, time.Since(began), 200*time.Millisecond, "two writes")
		assert.EqualValues(t, 2, billingLag(t, c))
	})
}

// The broker or the consumer is killed after a handler has returned, while acknowledgements wait
// or are in flight. Before that, a shared request or its response may be lost. Every third seed
// is durable, and its broker loses power instead.
func TestSharedAckHistories(t *testing.T) {
	t.Parallel()
	testenv.Histories(t, testenv.Seeds(1, testenv.Size(4, 200)), func(t *testing.T, r *testenv.Run) {
		const n, latency = 600, 2 * time.Millisecond
		random, killsConsumer := rand.New(rand.NewPCG(r.Seed, 0)), r.Seed%2 == 0
		cfg, crash := pocketmq.ClusterConfig{Topics: map[string]int{"orders": 4}, Logger: r.Logger()}, (*pocketmq.Cluster).Kill
		if r.Seed%3 == 0 {
			cfg.Dir, cfg.Durable, crash = t.TempDir(), true, (*pocketmq.Cluster).PowerOff
		}
		c, got := rig.Run(t, cfg), new(rig.Inbox)
		publishNumbers(t, c, n)
		var calls atomic.Int64
		returned := make(chan struct{}, 1)
		every := 100 + random.Int64N(50)
		start := func() *pocketmq.Consumer {
			return rig.Consumer(t, c, pocketmq.ConsumerConfig{
				Group: "billing", Subscriptions: rig.All("orders"), Pop: true, InvisibleDuration: 10 * time.Minute, Concurrency: 2 + random.IntN(30),
				Handler: func(_ context.Context, msgs []*pocketmq.MessageExt) error {
					call := calls.Add(1)
					time.Sleep(time.Duration(call%3) * time.Millisecond)
					if call%50 == 7 && msgs[0].ReconsumeTimes == 0 {
						return assert.AnError
					}
					got.Put("", msgs)
					if call >= every && call%every < 2 {
						select {
						case returned <- struct{}{}:
						default:
						}
					}
					return nil
				},
			})
		}
		c.Links().Delay("*", "broker-a", latency)
		co := start()
		for range 3 {
			if lost := random.IntN(3); lost > 0 {
				c.Inject(pocketmq.Fault{Code: protocol.CodeBatchAck, Times: 1, Drop: lost == 1, DropReply: lost == 2})
			}
			<-returned
			time.Sleep(time.Duration(1 + random.Int64N(int64(3*latency))))
			r.Op("kill after %d calls; the consumer: %v", calls.Load(), killsConsumer)
			if killsConsumer {
				c.Links().Cut(co.ClientID(), "*")
				require.NoError(t, co.Close())
				co = start()
				continue
			}
			require.NoError(t, crash(c, "broker-a", 0))
			time.Sleep(time.Duration(random.IntN(25)) * time.Second)
			require.NoError(t, c.Restart(t.Context(), "broker-a", 0))
		}
		mqtest.WaitConsumed(t, c, "billing")
		bodies := got.Bodies()
		if killsConsumer {
			bodies = slices.Compact(bodies)
		}
		assert.ElementsMatch(t, rig.Numbers(n), bodies, "a running consumer repeats its acknowledgements, not the messages")
		assert.Empty(t, mqtest.DeadLetters(t, c, "billing"))
	})
}
