package pocketmq_test

import (
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/remoting"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// sendConcurrently sends n bodies of 1,000 bytes to T at once, and counts the failures.
func sendConcurrently(t *testing.T, p *pocketmq.Producer, async bool, n int) int64 {
	var wg sync.WaitGroup
	var failed atomic.Int64
	done := func(_ *pocketmq.SendResult, err error) {
		if err != nil {
			failed.Add(1)
		}
		wg.Done()
	}
	wg.Add(n)
	for range n {
		if m := (&pocketmq.Message{Topic: "T", Body: make([]byte, 1000)}); async {
			require.NoError(t, p.SendAsync(t.Context(), m, done))
		} else {
			go func() { done(p.Send(t.Context(), m)) }()
		}
	}
	wg.Wait()
	return failed.Load()
}

func TestAutomaticBatchesShrinkToTheLimitOfRocketMQ5(t *testing.T) {
	t.Parallel()
	for name, async := range map[string]bool{"SendAsync": true, "Send": false} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				var refusals atomic.Int64
				n := imitate(t, rocketMQ5, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}}, func(req *remoting.Frame) *remoting.Frame {
					time.Sleep(time.Millisecond)
					if len(req.Body) <= 8<<10 {
						return nil
					}
					refusals.Add(1)
					return &remoting.Frame{Code: int32(protocol.SystemError), Remark: "java.lang.RuntimeException: message body size exceeded, org.apache.rocketmq.store.MessageExtEncoder.encode(MessageExtEncoder.java:290)"}
				})
				p := n.producer(t)
				assert.Zero(t, sendConcurrently(t, p, async, 200))
				assert.Positive(t, refusals.Load())
				assert.Len(t, rig.ContentAt(t, n.cluster, 0), 200)
				for range 5 { // each refusal at least halves the limit
					sendConcurrently(t, p, async, 50)
				}
				refusals.Store(0)
				assert.Zero(t, sendConcurrently(t, p, async, 100))
				assert.Zero(t, refusals.Load(), "the limit is remembered")

				big := &pocketmq.Message{Topic: "T", Body: make([]byte, 3000)}
				_, err := p.SendBatch(t.Context(), []*pocketmq.Message{big, big, big})
				assert.ErrorIs(t, err, pocketmq.ErrMessageTooLarge)
				assert.Equal(t, int64(1), refusals.Load(), "a retry cannot help")
			})
		})
	}
}

func TestAsyncSendsAvoidAnUnresponsiveBroker(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		noWait bool // keeps a message out of batches
		pause  time.Duration
	}{"batched": {false, time.Millisecond}, "single": {true, time.Millisecond}, "burst": {false, 0}} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				c := rig.Run(t, pocketmq.ClusterConfig{Groups: groups("broker-a", "broker-b"), Topics: map[string]int{"T": 4}})
				p := rig.Producer(t, c, pocketmq.ProducerConfig{MaxInFlight: 100})
				require.Zero(t, sendConcurrently(t, p, true, 8))
				require.NoError(t, c.Pause("broker-a", 0))
				var wg sync.WaitGroup
				begin := time.Now()
				const n = 1500
				for range n {
					wg.Add(1)
					require.NoError(t, p.SendAsync(t.Context(), &pocketmq.Message{Topic: "T", Body: []byte("x"), NoWait: tc.noWait}, func(_ *pocketmq.SendResult, err error) {
						assert.NoError(t, err)
						wg.Done()
					}))
					time.Sleep(tc.pause)
				}
				assert.Equal(t, n*tc.pause, time.Since(begin), "SendAsync never blocks")
				wg.Wait()

				require.NoError(t, c.Resume("broker-a", 0))
				time.Sleep(time.Second)
				before := len(rig.QueueContent(t, c, rig.Queue("T", "broker-a", 0)))
				require.Zero(t, sendConcurrently(t, p, true, 16))
				assert.Len(t, rig.QueueContent(t, c, rig.Queue("T", "broker-a", 0)), before+2)
			})
		})
	}
}

func TestDisableBatchingGivesEachMessageItsOwnRequest(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		var sends atomic.Int64
		n := imitate(t, rocketMQ5, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}}, func(req *remoting.Frame) *remoting.Frame {
			time.Sleep(time.Millisecond)
			if len(req.Body) == 1000 {
				sends.Add(1)
			}
			return nil
		})
		p, err := pocketmq.NewProducer(pocketmq.ProducerConfig{NameServers: n.cluster.NameServerAddrs(), Transport: n.transport(), DisableBatching: true})
		require.NoError(t, err)
		require.NoError(t, p.Start(t.Context()))
		defer func() { assert.NoError(t, p.Close()) }()
		assert.Zero(t, sendConcurrently(t, p, true, 50)+sendConcurrently(t, p, false, 50))
		assert.Equal(t, int64(100), sends.Load())
	})
}

func TestAsynchronousSendsFindTheOnlyResponsiveBroker(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Groups: groups("a", "b", "c"), Topics: map[string]int{"T": 4}})
		p := rig.Producer(t, c, pocketmq.ProducerConfig{})
		require.NoError(t, rig.ErrorOf(p.Send(t.Context(), rig.Text("T", "route"))))
		require.NoError(t, c.Pause("b", 0))
		require.NoError(t, c.Pause("c", 0))
		assert.Zero(t, sendConcurrently(t, p, true, 200))
	})
}

func TestAsyncSendsLoadUnequalBrokerGroupsByTheirQueues(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		const n = 36_000
		c, queues := rig.Run(t, pocketmq.ClusterConfig{Groups: groups("broker-a", "broker-b")}), map[string]int{"broker-a": 16, "broker-b": 2}
		for name, count := range queues {
			require.NoError(t, c.Admin().CreateTopic(t.Context(), pocketmq.TopicConfig{Name: "T", ReadQueues: count, Brokers: []string{name}}))
			c.Links().Delay("*", name, time.Millisecond)
		}
		p := rig.Producer(t, c, pocketmq.ProducerConfig{})
		for range n {
			require.NoError(t, p.SendAsync(t.Context(), rig.Text("T", "x"), func(_ *pocketmq.SendResult, err error) { assert.NoError(t, err) }))
		}
		require.NoError(t, p.Shutdown(t.Context()))
		stats, err := c.Admin().TopicStats(t.Context(), "T")
		require.NoError(t, err)
		require.Len(t, stats, 18)
		for q, s := range stats {
			assert.InEpsilon(t, n/18, s.MaxOffset, 0.25, q)
		}
	})
}
