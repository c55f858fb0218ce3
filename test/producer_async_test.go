package pocketmq_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/testutil/pipenet"
	"github.com/pocketmq/pocketmq/mqtest"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/remoting"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// asyncOutcome is filled by the callback of an asynchronous send.
type asyncOutcome struct {
	res  *pocketmq.SendResult
	err  error
	at   time.Time
	done chan struct{}
}

func startSend(t *testing.T, ctx context.Context, p *pocketmq.Producer, m *pocketmq.Message) *asyncOutcome {
	t.Helper()
	o := &asyncOutcome{done: make(chan struct{})}
	require.NoError(t, p.SendAsync(ctx, m, func(res *pocketmq.SendResult, err error) {
		o.res, o.err, o.at = res, err, time.Now()
		close(o.done)
	}))
	return o
}

func (o *asyncOutcome) wait() *asyncOutcome { <-o.done; return o }

// busyLane returns a producer whose one queue of T has a request in flight for a second.
func busyLane(t *testing.T, c *pocketmq.Cluster, cfg pocketmq.ProducerConfig, key string) (*pocketmq.Producer, *pocketmq.FaultHandle) {
	p := rig.Producer(t, c, cfg)
	_, err := p.Queues(t.Context(), "T")
	require.NoError(t, err)
	slow := c.Inject(pocketmq.Fault{Code: protocol.CodeSendMessage, Delay: 900 * time.Millisecond})
	startSend(t, t.Context(), p, &pocketmq.Message{Topic: "T", Body: []byte("first"), Keys: []string{"k"}, ShardingKey: key})
	synctest.Wait()
	return p, slow
}

func TestWaitingAsyncSendsShareABatchAndKeepTheirOwnResults(t *testing.T) {
	rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}, Transport: over})
		p, requests := busyLane(t, c, pocketmq.ProducerConfig{}, "")
		var sends []*asyncOutcome
		m := &pocketmq.Message{Topic: "T", Body: make([]byte, 1)}
		for i := range 50 {
			m.Body[0], m.Tag, m.Flag, m.Properties = byte(i), fmt.Sprint("t", i), int32(i), map[string]string{"n": fmt.Sprint(i)}
			sends = append(sends, startSend(t, t.Context(), p, m))
		}
		for i, s := range sends {
			require.NoError(t, s.wait().err)
			got, err := c.Admin().MessageByID(t.Context(), s.res.OffsetMsgID)
			require.NoError(t, err)
			want := pocketmq.Message{Topic: "T", Body: []byte{byte(i)}, Tag: fmt.Sprint("t", i), Flag: int32(i), Properties: map[string]string{"n": fmt.Sprint(i)}}
			assert.Equal(t, want, got.Message)
			assert.Equal(t, &pocketmq.SendResult{MsgID: got.MsgID, OffsetMsgID: got.OffsetMsgID, Queue: got.Queue, QueueOffset: int64(i + 1)}, s.res)
		}
		assert.Equal(t, 2, requests.Hits())
		assert.Equal(t, pocketmq.ProducerStatus{Sent: 51}, p.Status())
	})
}

func TestAsyncSendsSpreadOverTheQueuesWithoutDelay(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Groups: groups("a", "b"), Topics: map[string]int{"T": 2}})
		p, begin := rig.Producer(t, c, pocketmq.ProducerConfig{}), time.Now()
		var sends []*asyncOutcome
		for i := range 400 {
			sends = append(sends, startSend(t, t.Context(), p, rig.Text("T", "%d", i)))
		}
		perQueue := make(map[pocketmq.MessageQueue]int)
		for _, s := range sends {
			require.NoError(t, s.wait().err)
			perQueue[s.res.Queue]++
		}
		assert.Zero(t, time.Since(begin))
		require.Len(t, perQueue, 4)
		// A burst fills a queue for a run of up to 1/24 of its share. Scheduling decides where the last run ends.
		const longestRun, rotation = 100 / 24, 1
		counts := slices.Collect(maps.Values(perQueue))
		assert.LessOrEqual(t, slices.Max(counts)-slices.Min(counts), longestRun+rotation, "%v", counts)
	})
}

func TestARefusedMessageDoesNotFailItsBatch(t *testing.T) {
	rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
		gs := groups("broker-a")
		gs[0].Config.MaxMessageSize = 1000
		c := rig.Run(t, pocketmq.ClusterConfig{Groups: gs, Topics: map[string]int{"T": 1}, Transport: over})
		p, slow := busyLane(t, c, pocketmq.ProducerConfig{}, "key")
		slow.Remove()
		var sends []*asyncOutcome
		for i := range 40 { // together they exceed the broker's limit too
			m := &pocketmq.Message{Topic: "T", Body: fmt.Append(nil, i), ShardingKey: "key"}
			if i%13 == 5 {
				m.Body = make([]byte, 2000)
			}
			sends = append(sends, startSend(t, t.Context(), p, m))
		}
		next := int64(1)
		for i, s := range sends {
			if i%13 == 5 {
				assert.ErrorIs(t, s.wait().err, pocketmq.ErrMessageTooLarge)
			} else if assert.NoError(t, s.wait().err) {
				assert.Equal(t, next, s.res.QueueOffset)
				next++
			}
		}
		assert.Len(t, mqtest.Messages(t, c, "T"), 38)
	})
}

// Requests and responses are lost, queues are added, and some messages cannot be batched.
func TestAsyncSendsOfAShardingKeyAreStoredInCallOrder(t *testing.T) {
	t.Parallel()
	for seed := range uint64(4) {
		t.Run(fmt.Sprint("seed", seed), func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				rnd := rand.New(rand.NewPCG(seed, 0))
				c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 2}, Timings: mqtest.Fast()})
				p := rig.Producer(t, c, pocketmq.ProducerConfig{SendTimeout: 3 * time.Second})
				sends := make(map[string][]*asyncOutcome)
				for i := range 600 {
					switch key := fmt.Sprint("k", rnd.IntN(7)); {
					case i%150 == 100:
						require.NoError(t, c.Admin().CreateTopic(t.Context(), pocketmq.TopicConfig{Name: "T", ReadQueues: 3 + i/150}))
					case rnd.IntN(40) == 0:
						n := rnd.IntN(3)
						c.Inject(pocketmq.Fault{Code: protocol.CodeSendMessage, Times: 1, Drop: n == 0, DropReply: n == 1, Delay: 50 * time.Millisecond})
					case rnd.IntN(10) == 0:
						time.Sleep(100 * time.Millisecond)
					case rnd.IntN(50) == 0:
						res, err := p.Send(t.Context(), &pocketmq.Message{Topic: "T", Body: []byte("sync"), ShardingKey: key})
						o := &asyncOutcome{res: res, err: err, done: make(chan struct{})}
						close(o.done)
						sends[key] = append(sends[key], o)
					default:
						m := &pocketmq.Message{Topic: "T", Body: []byte("x"), ShardingKey: key, NoWait: rnd.IntN(10) == 0}
						sends[key] = append(sends[key], startSend(t, t.Context(), p, m))
					}
				}
				require.NoError(t, p.Shutdown(t.Context()))
				position := make(map[string]int64) // of the first copy
				for _, m := range mqtest.Messages(t, c, "T") {
					if at, seen := position[m.MsgID]; !seen || m.CommitLogOffset < at {
						position[m.MsgID] = m.CommitLogOffset
					}
				}
				stored := 0
				for key, list := range sends {
					last := int64(0)
					for i, s := range list {
						if s.wait().err == nil {
							require.Greater(t, position[s.res.MsgID], last, "send %d of %s", i, key)
							last = position[s.res.MsgID]
							stored++
						}
					}
				}
				assert.Greater(t, stored, 300)
			})
		})
	}
}

func TestAnAsyncSendEndsWithItsOwnContext(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}})
		p, _ := busyLane(t, c, pocketmq.ProducerConfig{}, "")
		begin := time.Now()
		send := func(body string, limit time.Duration) *asyncOutcome {
			ctx, cancel := context.WithTimeout(t.Context(), limit)
			t.Cleanup(cancel)
			return startSend(t, ctx, p, rig.Text("T", "%s", body))
		}
		waiting, inFlight, patient := send("waiting", 100*time.Millisecond), send("in flight", time.Second), send("patient", time.Hour)
		for s, after := range map[*asyncOutcome]time.Duration{waiting: 100 * time.Millisecond, inFlight: time.Second} {
			assert.ErrorIs(t, s.wait().err, context.DeadlineExceeded)
			assert.ErrorIs(t, s.err, pocketmq.ErrTimeout)
			assert.Equal(t, s == inFlight, errors.Is(s.err, pocketmq.ErrUnknownOutcome))
			assert.Equal(t, after, s.at.Sub(begin))
		}
		require.NoError(t, patient.wait().err)
		assert.Equal(t, int64(2), patient.res.QueueOffset, "after the first and the abandoned one")
		assert.Equal(t, pocketmq.ProducerStatus{Sent: 2, Failed: 2}, p.Status())
	})
}

func TestAsyncSendsWaitAsLongAsTheirQueueMakesProgress(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}})
		p, slow := busyLane(t, c, pocketmq.ProducerConfig{}, "key")
		send := func() (sends []*asyncOutcome) {
			for range 10 {
				sends = append(sends, startSend(t, t.Context(), p, &pocketmq.Message{Topic: "T", Body: []byte("x"), ShardingKey: "key", NoWait: true}))
			}
			return sends
		}
		for _, s := range send() {
			assert.NoError(t, s.wait().err)
		}
		slow.Remove()
		c.Inject(pocketmq.Fault{Code: protocol.CodeSendMessage, Drop: true})
		begin := time.Now()
		for i, s := range send() {
			assert.ErrorIs(t, s.wait().err, pocketmq.ErrTimeout)
			assert.Equal(t, i == 0, errors.Is(s.err, pocketmq.ErrUnknownOutcome), "only the first was sent")
		}
		assert.Equal(t, 3*time.Second, time.Since(begin))
	})
}

func TestCancelledAsyncSendsDoNotSplitTheBatchOfTheOthers(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}})
		p, requests := busyLane(t, c, pocketmq.ProducerConfig{Retries: pocketmq.NoRetries}, "key")
		doomed, cancel := context.WithCancel(t.Context())
		var sends []*asyncOutcome
		for i := range 40 { // the last one is cancelled
			ctx := []context.Context{t.Context(), doomed}[i%2]
			sends = append(sends, startSend(t, ctx, p, &pocketmq.Message{Topic: "T", Body: []byte("x"), ShardingKey: "key"}))
		}
		cancel()
		time.Sleep(time.Second) // the batch is in flight
		last, err := p.Send(t.Context(), &pocketmq.Message{Topic: "T", Body: []byte("x"), ShardingKey: "key"})
		require.NoError(t, err)
		assert.EqualValues(t, 21, last.QueueOffset, "it waits for the batch")
		for i, s := range sends {
			s.wait()
			if i%2 == 1 {
				assert.ErrorIs(t, s.err, context.Canceled)
			} else if assert.NoError(t, s.err) {
				assert.EqualValues(t, 1+i/2, s.res.QueueOffset)
			}
		}
		assert.Equal(t, 3, requests.Hits())
	})
}

func TestBlockedCallbacksDoNotKeepTheirBodies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}})
		p := rig.Producer(t, c, pocketmq.ProducerConfig{MaxInFlight: 4, CompressOver: -1, Retries: pocketmq.NoRetries})
		c.Inject(pocketmq.Fault{Code: protocol.CodeSendMessage, Err: errors.New("no")}) // so the broker keeps none
		release, before := make(chan struct{}), liveHeap()
		defer close(release)
		for i := range 400 {
			m := &pocketmq.Message{Topic: "T", Body: make([]byte, 60<<10), NoWait: i%2 == 0} // 24 MiB
			require.NoError(t, p.SendAsync(t.Context(), m, func(*pocketmq.SendResult, error) { <-release }))
		}
		time.Sleep(time.Minute)
		assert.Less(t, liveHeap()-before, int64(6<<20))
	})
}

func TestABlockedCallbackDelaysNoOtherSendOrCallback(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}})
		p := rig.Producer(t, c, pocketmq.ProducerConfig{MaxInFlight: 20})
		var all sync.WaitGroup
		all.Add(200)
		for range 200 {
			require.NoError(t, p.SendAsync(t.Context(), rig.Text("T", "x"), func(_ *pocketmq.SendResult, err error) {
				assert.NoError(t, err)
				all.Done()
				all.Wait()
			}))
		}
		require.NoError(t, p.Shutdown(t.Context()))
		assert.Equal(t, int64(200), p.Status().Sent)
	})
}

func TestMaxInFlightBytesLimitsAsyncSends(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}})
		p := rig.Producer(t, c, pocketmq.ProducerConfig{MaxInFlightBytes: 3000})
		require.NoError(t, startSend(t, t.Context(), p, rig.Text("T", "%s", strings.Repeat("x", 4000))).wait().err, "a larger one goes alone")
		c.Inject(pocketmq.Fault{Code: protocol.CodeSendMessage, Drop: true})
		m := rig.Text("T", "%s", strings.Repeat("x", 1000))
		sends := []*asyncOutcome{startSend(t, t.Context(), p, m), startSend(t, t.Context(), p, m), startSend(t, t.Context(), p, m)}
		blocked := make(chan error, 1)
		go func() {
			blocked <- p.SendAsync(t.Context(), m, func(*pocketmq.SendResult, error) { t.Error("it was not accepted") })
		}()
		synctest.Wait()
		assert.Empty(t, blocked)
		require.NoError(t, p.Close())
		assert.ErrorIs(t, <-blocked, pocketmq.ErrClosed)
		for _, s := range sends {
			assert.ErrorIs(t, s.wait().err, pocketmq.ErrClosed)
		}
	})
}

func TestABatchWithNoWaitDoesNotWaitForSlaves(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		group := pocketmq.BrokerGroup{Name: "a", Slaves: 1, Config: pocketmq.BrokerConfig{Replication: pocketmq.SyncReplication}}
		c := rig.Run(t, pocketmq.ClusterConfig{Groups: []pocketmq.BrokerGroup{group}, Topics: map[string]int{"T": 1}})
		p, begin := rig.Producer(t, c, pocketmq.ProducerConfig{}), time.Now()
		require.NoError(t, c.Pause("a", 1))
		m := &pocketmq.Message{Topic: "T", Body: []byte("x"), NoWait: true}
		_, err := p.SendBatch(t.Context(), []*pocketmq.Message{m, m})
		require.NoError(t, err)
		assert.Zero(t, time.Since(begin))
	})
}

func TestConcurrentSendsOverTheWireShareRequests(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		gs := groups("broker-a")
		gs[0].Config.MaxMessageSize = 3500
		c := rig.Run(t, pocketmq.ClusterConfig{Groups: gs, Topics: map[string]int{"T": 1}, Transport: remoting.NewTransport("127.0.0.1", pipenet.New())})
		p := rig.Producer(t, c, pocketmq.ProducerConfig{Retries: pocketmq.NoRetries})
		require.NoError(t, rig.ErrorOf(p.Send(t.Context(), rig.Text("T", "route"))))
		c.Links().Delay(p.ClientID(), "broker-a", 500*time.Millisecond)
		send := func(odd func(ctx context.Context)) time.Duration {
			begin := time.Now()
			var all sync.WaitGroup
			for i := range 30 {
				all.Go(func() {
					if i == 15 {
						odd(t.Context())
					} else if res, err := p.Send(t.Context(), rig.Text("T", "%d", i)); assert.NoError(t, err) {
						got, err := c.Admin().MessageByID(t.Context(), res.OffsetMsgID)
						require.NoError(t, err)
						assert.Equal(t, []any{fmt.Sprint(i), res.MsgID, res.QueueOffset}, []any{string(got.Body), got.MsgID, got.QueueOffset})
					}
				})
				synctest.Wait()
			}
			all.Wait()
			return time.Since(begin)
		}
		assert.Equal(t, time.Second+time.Millisecond, send(func(ctx context.Context) {
			ctx, cancel := context.WithCancel(ctx)
			time.AfterFunc(10*time.Millisecond, cancel)
			_, err := p.Send(ctx, rig.Text("T", "impatient"))
			assert.ErrorIs(t, err, context.Canceled)
			assert.ErrorIs(t, err, pocketmq.ErrUnknownOutcome)
		}))
		assert.EqualValues(t, 1+9, sendRequests(c), "seven alone, one that finds no request to wait for, and the rest together")
		send(func(ctx context.Context) {
			_, err := p.Send(ctx, &pocketmq.Message{Topic: "T", Body: make([]byte, 4000)})
			assert.ErrorIs(t, err, pocketmq.ErrMessageTooLarge)
		})
	})
}

func TestASendWithAnEarlierDeadlineGetsTheBrokersResponse(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		gs := []pocketmq.BrokerGroup{{Name: "a", Slaves: 1, Config: pocketmq.BrokerConfig{Replication: pocketmq.SyncReplication}}}
		c := rig.Run(t, pocketmq.ClusterConfig{Groups: gs, Topics: map[string]int{"T": 1}, Transport: remoting.NewTransport("127.0.0.1", pipenet.New())})
		p := rig.Producer(t, c, pocketmq.ProducerConfig{})
		sendCounted(t, p, 1)
		require.NoError(t, c.Pause("a", 1))
		var all sync.WaitGroup
		for i := range 40 {
			all.Go(func() {
				ctx, cancel := context.WithTimeout(t.Context(), []time.Duration{900 * time.Millisecond, time.Minute}[i%2])
				defer cancel()
				res, err := p.Send(ctx, rig.Text("T", "%d", i))
				assert.ErrorIs(t, err, pocketmq.ErrFlushSlaveTimeout)
				assert.NotNil(t, res)
			})
			synctest.Wait()
		}
		all.Wait()
		assert.Len(t, mqtest.Messages(t, c, "T"), 41, "no send was repeated")
	})
}
