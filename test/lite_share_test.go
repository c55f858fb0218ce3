package pocketmq_test

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/rocketmq/lite"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/mqtest"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// liteBacklog returns a durable cluster in which group G has the numbers below messages to consume.
// The key of each is its remainder.
func liteBacklog(t *testing.T, keys, messages int) *pocketmq.Cluster {
	l := startDurableLoad(t, durableMode{keys: keys}, 0)
	l.sendAll(min(keys, 100), messages) // each key has one sender
	return l.c
}

// litePopper pops the lite topics of T for group G, without retries.
type litePopper struct {
	t    *testing.T
	conn protocol.Conn
}

func newLitePopper(t *testing.T, c *pocketmq.Cluster) litePopper {
	p := litePopper{t, protocol.FromBrokerConn(rig.Dial(t, c, "broker-a"))}
	_, err := protocol.Call(t.Context(), p.conn, &protocol.SyncLiteRequest{Group: "G", Topic: "T", ClientID: "raw", Replace: true, Wildcard: true})
	require.NoError(t, err)
	return p
}

// pop completes q, and returns the acknowledgements of its messages.
func (p litePopper) pop(q protocol.PopMessageRequest) (acks []protocol.Ack, maxPrefetch int) {
	q.Group, q.Topic, q.QueueID, q.LiteClient = "G", "T", protocol.AllQueues, "raw"
	q.MaxMessages, q.Invisible, q.MaxReconsumeTimes = max(q.MaxMessages, 1), time.Minute, new(int32(0))
	resp, err := protocol.Call(p.t.Context(), p.conn, &q)
	require.NoError(p.t, err)
	var codec message.Codec
	for _, record := range resp.Records {
		name, _ := message.PropertyBytes(message.View(record).Properties(), lite.Property)
		ack := protocol.Ack{Group: "G", Topic: lite.Queue("T", string(name))}
		m, err := codec.DecodeExt(record, "broker-a", ack.Topic)
		require.NoError(p.t, err)
		ack.Receipt, err = resp.Resolve(ack.Topic, m)
		require.NoError(p.t, err)
		acks = append(acks, ack)
	}
	return acks, resp.MaxPrefetch
}

func writtenPosition(c *pocketmq.Cluster) int64 { return c.Master("broker-a").Status().WrittenPosition }

func TestLiteTopicsShareTheRecordsOfAPopAndOfItsAcknowledgements(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := liteBacklog(t, 20, 60)
		p := newLitePopper(t, c)
		one, _ := p.pop(protocol.PopMessageRequest{MaxMessages: 2, Prefetch: 5})
		assert.Len(t, one, 2, "the request of an older client")
		attempt, _ := p.pop(protocol.PopMessageRequest{MaxLiteTopics: 5, AttemptID: "a"})
		assert.Len(t, attempt, 1)

		before := writtenPosition(c)
		acks, _ := p.pop(protocol.PopMessageRequest{MaxMessages: 2, MaxLiteTopics: 5})
		assert.Len(t, acks, 10)
		require.NoError(t, rig.ErrorOf(protocol.Call(t.Context(), p.conn, &protocol.BatchAckRequest{Acks: acks})))
		assert.Equal(t, before+2, writtenPosition(c))
		assert.EqualValues(t, 50, agreedLag(t, c, "G"))
	})
}

func TestAFullBrokerPopsOneLiteTopicAtATime(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		cfg := pocketmq.ClusterConfig{Dir: t.TempDir(), Durable: true, Topics: map[string]int{"T": 1}, Groups: rig.Pair(0, pocketmq.BrokerConfig{MaxBytes: rig.SmallLimit})}
		c := rig.Run(t, cfg)
		p, sender := newLitePopper(t, c), rig.Producer(t, c, pocketmq.ProducerConfig{})
		var err error
		for n := 0; err == nil; n++ {
			_, err = sender.Send(t.Context(), &pocketmq.Message{Topic: "T", LiteTopic: fmt.Sprint("key", n), Body: make([]byte, 3000)})
		}
		require.ErrorIs(t, err, pocketmq.ErrDiskFull)
		time.Sleep(time.Second)
		acks, maxPrefetch := p.pop(protocol.PopMessageRequest{MaxLiteTopics: 8, Prefetch: 100})
		assert.Len(t, acks, 1)
		assert.Zero(t, maxPrefetch)
	})
}

func TestAPowerFailureFreesNoPoppedLiteTopic(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := liteBacklog(t, 10, 20)
		require.NoError(t, c.SlowDisk("broker-a", 0, time.Second))
		p := newLitePopper(t, c)
		acks, _ := p.pop(protocol.PopMessageRequest{MaxLiteTopics: 2, Prefetch: 8})
		require.Len(t, acks, 10)
		var unsynced sync.WaitGroup
		unsynced.Go(func() {
			assert.Error(t, rig.ErrorOf(protocol.Call(t.Context(), p.conn, &protocol.BatchAckRequest{Acks: acks, Deferrable: true})))
		})
		time.Sleep(1500 * time.Millisecond)
		next, _ := p.pop(protocol.PopMessageRequest{MaxLiteTopics: 10})
		assert.Empty(t, next, "the acknowledgements are written, but not synced")

		require.NoError(t, c.PowerOff("broker-a", 0))
		unsynced.Wait()
		require.NoError(t, c.SlowDisk("broker-a", 0, 0))
		require.NoError(t, c.Restart(t.Context(), "broker-a", 0))
		p = newLitePopper(t, c)
		next, _ = p.pop(protocol.PopMessageRequest{MaxLiteTopics: 10})
		assert.Empty(t, next, "the leases were synced")
		require.NoError(t, rig.ErrorOf(protocol.Call(t.Context(), p.conn, &protocol.BatchAckRequest{Acks: acks})))
		next, _ = p.pop(protocol.PopMessageRequest{MaxLiteTopics: 10})
		assert.Len(t, next, 10)
	})
}

// startHangingLite is startHanging for the lite topics of T.
func startHangingLite(t *testing.T, c *pocketmq.Cluster) *hanging {
	h := new(hanging)
	cfg := liteConsumer(&h.got)
	cfg.Concurrency, cfg.MaxReconsume = 2, pocketmq.NoRetries
	cfg.Handler = func(ctx context.Context, msgs []*pocketmq.MessageExt) error {
		h.got.Put("", msgs)
		if h.calls.Add(1) > 300 {
			<-ctx.Done()
		}
		time.Sleep(time.Microsecond)
		return ctx.Err()
	}
	h.Consumer = rig.Consumer(t, c, cfg)
	time.Sleep(50 * time.Millisecond)
	require.EqualValues(t, 302, h.calls.Load())
	require.Greater(t, h.waiting(), int64(32))
	return h
}

func TestAPrefetchedLiteTopicUsesUpNoAttempt(t *testing.T) {
	t.Parallel()
	cut := func(c *pocketmq.Cluster, h *hanging) { c.Links().Cut(h.ClientID(), "broker-a") }
	for name, tt := range map[string]struct {
		fault  func(*testing.T, *pocketmq.Cluster, *hanging)
		within time.Duration
	}{
		"its member hangs":   {func(*testing.T, *pocketmq.Cluster, *hanging) {}, 150 * time.Millisecond},
		"its member crashes": {func(_ *testing.T, c *pocketmq.Cluster, h *hanging) { cut(c, h) }, time.Minute},
		"the broker also loses power": {func(t *testing.T, c *pocketmq.Cluster, h *hanging) {
			cut(c, h)
			require.NoError(t, c.PowerOff("broker-a", 0))
			require.NoError(t, c.Restart(t.Context(), "broker-a", 0))
		}, time.Minute},
	} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				c := liteBacklog(t, 1000, 1000)
				h := startHangingLite(t, c)
				tt.fault(t, c, h)
				var other rig.Inbox
				cfg := liteConsumer(&other)
				cfg.MaxReconsume = pocketmq.NoRetries
				rig.Consumer(t, c, cfg)
				time.Sleep(tt.within)
				handled := slices.Sorted(slices.Values(append(h.got.Bodies(), other.Bodies()...)))
				assert.ElementsMatch(t, rig.Numbers(1000), slices.Compact(handled))
				for _, a := range other.Arrivals() {
					require.Zero(t, a.Msg.ReconsumeTimes)
				}
			})
		})
	}
}

func TestNoHandlerGetsAPrefetchedLiteTopicThatArrivesAfterItsInvisibleTime(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := liteBacklog(t, 1000, 1000)
		var calls atomic.Int64
		cfg := liteConsumer(new(rig.Inbox))
		cfg.Concurrency, cfg.InvisibleDuration = 2, time.Second
		cfg.Handler = func(context.Context, []*pocketmq.MessageExt) error {
			calls.Add(1)
			time.Sleep(10 * time.Microsecond)
			return nil
		}
		co := rig.Consumer(t, c, cfg)
		time.Sleep(2 * time.Millisecond)
		c.Links().Delay(co.ClientID(), "broker-a", 2*time.Second)
		time.Sleep(time.Second)
		called, received := calls.Load(), co.Status().Received
		time.Sleep(4 * time.Second)
		require.Greater(t, co.Status().Received-received, int64(32))
		assert.LessOrEqual(t, calls.Load()-called, int64(cfg.Concurrency))
		c.Links().HealAll()
	})
}

func TestALiteMessageThatCrashesEveryConsumerBecomesADeadLetter(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := liteBacklog(t, 5, 5)
		p, q := newLitePopper(t, c), protocol.PopMessageRequest{MaxLiteTopics: 1, Prefetch: 4}
		first, _ := p.pop(q)
		require.Len(t, first, 5)
		time.Sleep(30 * time.Second)
		sender := rig.Producer(t, c, pocketmq.ProducerConfig{})
		require.NoError(t, rig.ErrorOf(sender.Send(t.Context(), liteMessage("new", 0))))
		time.Sleep(31 * time.Second)
		for range 6 {
			again, _ := p.pop(q)
			assert.Len(t, again, 1, "no redelivery is prefetched")
		}
		time.Sleep(2 * time.Minute)
		assert.Len(t, mqtest.DeadLetters(t, c, "G"), 6)
	})
}

func TestMembersWithSlowHandlersShareTheLiteTopics(t *testing.T) {
	t.Parallel()
	for _, batchSize := range []int{1, 32} {
		t.Run(fmt.Sprint("BatchSize ", batchSize), func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				const members, workers, rounds = 4, 2, 10
				c := liteBacklog(t, members*workers*rounds, members*workers*rounds)
				var calls [members]atomic.Int64
				for i := range members {
					cfg := liteConsumer(new(rig.Inbox))
					cfg.Concurrency, cfg.BatchSize = workers, batchSize
					cfg.Handler = func(context.Context, []*pocketmq.MessageExt) error {
						time.Sleep(time.Second)
						calls[i].Add(1)
						return nil
					}
					rig.Consumer(t, c, cfg)
				}
				time.Sleep(rounds*time.Second + 500*time.Millisecond)
				for i := range members {
					assert.EqualValues(t, workers*rounds, calls[i].Load(), "member %d", i)
				}
				assert.Zero(t, requestsAt(c, protocol.CodeChangeInvisibleTime), "hand-backs")
			})
		})
	}
}

func TestALiteTopicsNextMessageWaitsForNoDeferredAcknowledgement(t *testing.T) {
	rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
		c := rig.Run(t, pocketmq.ClusterConfig{Transport: over, Dir: t.TempDir(), Durable: true, Topics: map[string]int{"T": 1}})
		sender := rig.Producer(t, c, pocketmq.ProducerConfig{})
		for n := range 200 {
			require.NoError(t, rig.ErrorOf(sender.Send(t.Context(), liteMessage("key0", n))))
		}
		var in rig.Inbox
		cfg := liteConsumer(&in)
		cfg.Handler = func(ctx context.Context, msgs []*pocketmq.MessageExt) error {
			in.Put("", msgs)
			offset := int(msgs[0].QueueOffset)
			if msgs[0].LiteTopic == "key0" && offset%10 == 0 { // nothing waits for its acknowledgement
				assert.NoError(t, rig.ErrorOf(sender.Send(ctx, liteMessage(fmt.Sprint("single", offset), 0))))
				time.Sleep(time.Microsecond)
			}
			return nil
		}
		rig.Consumer(t, c, cfg)
		time.Sleep(4 * time.Millisecond)
		assert.Equal(t, 220, len(in.Arrivals()))
	})
}
