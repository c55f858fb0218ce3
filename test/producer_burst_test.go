package pocketmq_test

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/fault"
	"github.com/pocketmq/pocketmq/internal/testutil/pipenet"
	"github.com/pocketmq/pocketmq/internal/testutil/testenv"
	"github.com/pocketmq/pocketmq/mqtest"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/remoting"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// burstProducer has a round trip of 2 ms to 8 queues of T, and knows their route.
func burstProducer(t *testing.T, cfg pocketmq.ProducerConfig, brokers ...string) (*pocketmq.Cluster, *pocketmq.Producer) {
	c := rig.Run(t, pocketmq.ClusterConfig{
		Topics: map[string]int{"T": 8 / len(brokers)}, Groups: groups(brokers...), Transport: remoting.NewTransport("127.0.0.1", pipenet.New()),
	})
	p := rig.Producer(t, c, cfg)
	sendBurst(t, p, 1, 8, nil)
	c.Links().Delay(p.ClientID(), "*", time.Millisecond)
	return c, p
}

// sendBurst returns the queue of each of n messages. With no senders it uses SendAsync.
func sendBurst(t *testing.T, p *pocketmq.Producer, senders, n int, before func(i int)) []pocketmq.MessageQueue {
	queues := make([]pocketmq.MessageQueue, n)
	var next atomic.Int64
	var wg sync.WaitGroup
	wg.Add(n)
	for range max(senders, 1) {
		wg.Go(func() {
			for i := int(next.Add(1)) - 1; i < n; i = int(next.Add(1)) - 1 {
				done := func(res *pocketmq.SendResult, err error) {
					if assert.NoError(t, err) {
						queues[i] = res.Queue
					}
					wg.Done()
				}
				if before != nil {
					before(i)
				}
				if senders > 0 {
					done(p.Send(t.Context(), rig.Text("T", "x")))
				} else if err := p.SendAsync(t.Context(), rig.Text("T", "x"), done); err != nil {
					done(nil, err)
				}
			}
		})
	}
	wg.Wait()
	return queues
}

func TestABurstFillsOneQueueAtATimeAndStaysEven(t *testing.T) {
	t.Parallel()
	for _, senders := range []int{0, 64} {
		for _, brokers := range [][]string{{"a"}, {"a", "b"}, {"a", "b", "c", "d"}} {
			t.Run(fmt.Sprint(senders, brokers), func(t *testing.T) {
				rig.Bubble(t, func(t *testing.T) {
					// With a full window the brokers even out only over many windows.
					n, window := testenv.Size(10_000, 200_000), testenv.Size(20_000, 0)
					_, p := burstProducer(t, pocketmq.ProducerConfig{MaxInFlight: window}, brokers...)
					queues, counts := sendBurst(t, p, senders, n, nil), make(map[pocketmq.MessageQueue]int)
					for _, q := range queues {
						counts[q]++
					}
					require.Len(t, counts, 8)
					for _, count := range counts {
						assert.InEpsilon(t, n/8, count, 0.1, "%v", slices.Collect(maps.Values(counts)))
					}
					assert.Less(t, len(slices.Compact(queues)), n/2, "changes of the queue")

					rotated := sendBurst(t, p, 1, 16, nil)
					assert.Equal(t, rotated[:8], rotated[8:], "sends that do not overlap")
					assert.Len(t, slices.Compact(rotated), 16)
					time.Sleep(time.Second)
					assert.Len(t, slices.Compact(sendBurst(t, p, 0, 100, nil)), 100, "a short burst")
				})
			})
		}
	}
}

func TestASlowStreamKeepsItsRunsShort(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		for pause, longest := range map[time.Duration]int{20 * time.Millisecond: 1, time.Millisecond: 10} {
			c, p := burstProducer(t, pocketmq.ProducerConfig{}, "a")
			c.Links().Delay(p.ClientID(), "*", 200*time.Millisecond) // many sends overlap
			last := sendBurst(t, p, 0, 1000+400*longest, func(int) { time.Sleep(pause) })[400*longest:]
			assert.GreaterOrEqual(t, len(slices.Compact(last)), 1000/longest)
		}
	})
}

func TestABurstLeavesAnUnresponsiveBroker(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		for senders, cfg := range map[int]pocketmq.ProducerConfig{0: {}, 64: {Fault: fault.V5()}} {
			c, p := burstProducer(t, cfg, "a", "b")
			began := time.Now()
			queues := sendBurst(t, p, senders, 20_000, func(i int) {
				if i == 10_000 {
					c.Links().Drop(p.ClientID(), "b")
				}
			})
			assert.False(t, slices.ContainsFunc(queues[15_000:], func(q pocketmq.MessageQueue) bool { return q.BrokerName == "b" }))
			assert.Less(t, time.Since(began), 3*time.Second, "one timeout, and not one for each run")
		}
	})
}

// Sends share a few contexts, which end while their messages wait, are in flight or have ended.
func TestAsyncContextHistories(t *testing.T) {
	t.Parallel()
	testenv.Histories(t, testenv.Seeds(1, testenv.Size(5, 200)), func(t *testing.T, r *testenv.Run) {
		random := rand.New(rand.NewPCG(r.Seed, 0))
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 2}})
		p := rig.Producer(t, c, pocketmq.ProducerConfig{})
		c.Inject(pocketmq.Fault{Code: protocol.CodeSendMessage, Delay: 5 * time.Millisecond})
		type scope struct {
			ctx     context.Context
			cancel  context.CancelFunc
			pending atomic.Int64
		}
		var scopes [3]*scope
		ids := make([]string, 1000)
		for i := range ids {
			at := random.IntN(len(scopes))
			if scopes[at] == nil {
				scopes[at] = new(scope)
				scopes[at].ctx, scopes[at].cancel = context.WithCancel(t.Context())
			}
			s, m := scopes[at], rig.Text("T", "%d", i)
			m.ShardingKey, m.NoWait = []string{"", "k"}[random.IntN(2)], random.IntN(20) == 0
			s.pending.Add(1)
			require.NoError(t, p.SendAsync(s.ctx, m, func(res *pocketmq.SendResult, err error) {
				s.pending.Add(-1)
				if err == nil {
					ids[i] = res.MsgID
				} else {
					assert.ErrorIs(t, err, s.ctx.Err(), "only its own context fails a send")
				}
			}))
			switch random.IntN(40) {
			case 0:
				s.cancel()
				synctest.Wait()
				require.Zero(t, s.pending.Load(), "each callback has run once, at once")
				scopes[at] = nil
			case 1, 2, 3:
				time.Sleep(time.Duration(random.IntN(12)) * time.Millisecond)
			}
		}
		require.NoError(t, p.Shutdown(t.Context()))
		stored := make(map[string]string)
		for _, m := range mqtest.Messages(t, c, "T") {
			stored[m.MsgID] = string(m.Body)
		}
		for i, id := range ids {
			if id != "" {
				require.Equal(t, fmt.Sprint(i), stored[id])
			}
		}
	})
}
