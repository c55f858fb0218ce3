package pocketmq_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

func TestTagsWithEqualHashAreDistinguished(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}})
		p := rig.Producer(t, c, pocketmq.ProducerConfig{})
		send := func(n int, tag string) {
			for range n {
				m := rig.Text("T", "%s", tag)
				m.Tag = tag
				_, err := p.Send(t.Context(), m)
				require.NoError(t, err)
			}
		}
		var in rig.Inbox
		co := rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: map[string]pocketmq.Filter{"T": pocketmq.Tags("Aa")}, Handler: in.Handler("c")})
		send(100, "BB") // the same hash
		send(1, "Aa")
		send(10, "BB")
		time.Sleep(11 * time.Second)
		assert.Equal(t, []string{"Aa"}, in.Bodies())
		g, ok := c.Broker("broker-a", 0).Group("g")
		require.True(t, ok)
		require.Len(t, g.Queues, 1)
		assert.Equal(t, []int64{111, 111, 0}, []int64{g.Queues[0].Committed, g.Queues[0].Max, g.Queues[0].Lag}, "filtered messages count as finished")
		require.NoError(t, co.Close())
		rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: map[string]pocketmq.Filter{"T": pocketmq.Tags("Aa")}, Handler: in.Handler("c")})
		time.Sleep(time.Minute)
		assert.Len(t, in.Arrivals(), 1, "nothing is redelivered")
	})
}

func TestWhereAGroupStarts(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"old": 1, "empty": 1}})
		p := rig.Producer(t, c, pocketmq.ProducerConfig{})
		send := func(topic, body string) {
			_, err := p.Send(t.Context(), rig.Text(topic, "%s", body))
			require.NoError(t, err)
		}
		send("old", "before")
		inboxes := map[string]*rig.Inbox{}
		for group, from := range map[string]pocketmq.ConsumeFrom{"default": {}, "last": pocketmq.FromLastOffset, "first": pocketmq.FromFirstOffset} {
			inboxes[group] = &rig.Inbox{}
			rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: group, From: from, Subscriptions: rig.All("old", "empty"), Handler: inboxes[group].Handler("")})
			send("empty", "after start of "+group) // in the instant in which Start has returned
		}
		synctest.Wait()
		for group, in := range inboxes {
			assert.Contains(t, in.Bodies(), "before", "%s: a queue that holds its first message is read from 0, whatever From says", group)
			assert.Contains(t, in.Bodies(), "after start of "+group, "what is sent after Start is never skipped")
		}
	})
}

func TestEachGroupGetsEverything(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Groups: groups("broker-a", "broker-b"), Topics: map[string]int{"T": 3}})
		var inboxes [3]rig.Inbox
		for i := range inboxes {
			for range i + 1 {
				rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: fmt.Sprint("g", i), Subscriptions: rig.All("T"), Handler: inboxes[i].Handler("")})
			}
		}
		synctest.Wait()
		p := rig.Producer(t, c, pocketmq.ProducerConfig{})
		for i := range 300 {
			_, err := p.Send(t.Context(), rig.Text("T", "%d", i))
			require.NoError(t, err)
		}
		synctest.Wait()
		for i := range inboxes {
			assert.Equal(t, rig.Numbers(300), inboxes[i].Bodies(), "group %d", i)
		}
	})
}

func TestOneWorkerKeepsTheOrderOfAQueue(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 4}})
		var in rig.Inbox
		rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: rig.All("T"), Handler: in.Handler("c"), Concurrency: 1, BatchSize: 7})
		p := rig.Producer(t, c, pocketmq.ProducerConfig{})
		for i := range 400 {
			m := rig.Text("T", "%d", i)
			m.ShardingKey = fmt.Sprint(i % 10)
			_, err := p.Send(t.Context(), m)
			require.NoError(t, err)
		}
		synctest.Wait()
		next := make(map[pocketmq.MessageQueue]int64)
		for _, a := range in.Arrivals() {
			assert.Equal(t, next[a.Msg.Queue], a.Msg.QueueOffset)
			next[a.Msg.Queue]++
		}
		assert.Len(t, in.Arrivals(), 400)
	})
}

func TestBatchesOfOneQueue(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 2}})
		p := rig.Producer(t, c, pocketmq.ProducerConfig{})
		for i := range 200 {
			_, err := p.Send(t.Context(), rig.Text("T", "%d", i))
			require.NoError(t, err)
		}
		var mu sync.Mutex
		var sizes []int
		var in rig.Inbox
		var failed atomic.Bool
		rig.Consumer(t, c, pocketmq.ConsumerConfig{
			Group: "g", Subscriptions: rig.All("T"), BatchSize: 10, From: pocketmq.FromFirstOffset,
			Handler: func(_ context.Context, msgs []*pocketmq.MessageExt) error {
				mu.Lock()
				sizes = append(sizes, len(msgs))
				mu.Unlock()
				for _, m := range msgs {
					assert.Equal(t, msgs[0].Queue, m.Queue)
				}
				in.Put("c", msgs)
				if failed.CompareAndSwap(false, true) {
					return errors.New("the whole batch once more")
				}
				return nil
			},
		})
		synctest.Wait()
		mu.Lock()
		largest, first := slices.Max(sizes), sizes[0]
		mu.Unlock()
		assert.Equal(t, 10, largest)
		assert.Len(t, in.Arrivals(), 200)
		time.Sleep(10 * time.Second)
		synctest.Wait()
		got := in.Bodies()
		assert.Len(t, got, 200+first, "every message of the failed call is redelivered")
		assert.Equal(t, rig.Numbers(200), slices.Compact(got))
	})
}

// A handler may use everything: it holds no lock of the library.
func TestHandlersMayUseTheLibrary(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"in": 2, "out": 2}})
		p := rig.Producer(t, c, pocketmq.ProducerConfig{})
		var in rig.Inbox
		var co *pocketmq.Consumer
		started := make(chan struct{})
		co = rig.Consumer(t, c, pocketmq.ConsumerConfig{
			Group: "g", Subscriptions: rig.All("in"),
			Handler: func(ctx context.Context, msgs []*pocketmq.MessageExt) error {
				<-started
				assert.Len(t, co.Assignment(), 2)
				assert.Positive(t, co.Status().Running)
				_, ok := c.Broker("broker-a", 0).Group("g")
				assert.True(t, ok)
				_, err := c.Admin().Topics(ctx)
				assert.NoError(t, err)
				_, err = p.Send(ctx, rig.Text("out", "%s", msgs[0].Body))
				return err
			},
		})
		close(started)
		rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "h", Subscriptions: rig.All("out"), Handler: in.Handler("h")})
		for i := range 50 {
			_, err := p.Send(t.Context(), rig.Text("in", "%d", i))
			require.NoError(t, err)
		}
		synctest.Wait()
		assert.Equal(t, rig.Numbers(50), in.Bodies())
	})
}

func TestLargeAndCompressedMessages(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}, Dir: t.TempDir()})
		var in rig.Inbox
		rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: rig.All("T"), Handler: in.Handler("c")})
		var want []string
		for _, cfg := range []pocketmq.ProducerConfig{{CompressOver: -1}, {Compression: pocketmq.Zlib}, {Compression: pocketmq.LZ4}, {Compression: pocketmq.Zstd}} {
			p := rig.Producer(t, c, cfg)
			for _, size := range []int{1, 4095, 4096, 4097, 300_000, 4 << 20} {
				body := strings.Repeat("0123456789abcdef", size/16+1)[:size]
				_, err := p.Send(t.Context(), rig.Text("T", "%s", body))
				require.NoError(t, err, "%d bytes, %+v", size, cfg)
				want = append(want, body)
			}
			_, err := p.Send(t.Context(), &pocketmq.Message{Topic: "T", Body: make([]byte, 4<<20+1)})
			assert.ErrorIs(t, err, pocketmq.ErrMessageTooLarge)
		}
		time.Sleep(time.Minute)
		got := in.Bodies()
		slices.Sort(want)
		require.Len(t, got, len(want))
		for i := range want {
			assert.True(t, want[i] == got[i], "body %d of %d bytes", i, len(want[i]))
		}
	})
}

// An acknowledged message reaches its consumers, even if it would inflate beyond their limit.
func TestNoBodyIsAcknowledgedThatConsumersDoNotInflate(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}})
		var in rig.Inbox
		rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: rig.All("T"), Handler: in.Handler("c")})
		p := rig.Producer(t, c, pocketmq.ProducerConfig{MaxMessageSize: 64 << 20})
		const size = 20 << 20
		_, err := p.Send(t.Context(), &pocketmq.Message{Topic: "T", Body: make([]byte, size)})
		_, after := p.Send(t.Context(), rig.Text("T", "after"))
		require.NoError(t, after)
		time.Sleep(time.Minute)
		var sizes []int
		for _, a := range in.Arrivals() {
			sizes = append(sizes, len(a.Msg.Body))
		}
		if err != nil {
			assert.ErrorIs(t, err, pocketmq.ErrMessageTooLarge)
			assert.Equal(t, []int{len("after")}, sizes)
			return
		}
		assert.ElementsMatch(t, []int{size, len("after")}, sizes, "acknowledged, so delivered")
	})
}

func TestAConsumerWithoutSubscriptionsIsLegal(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{})
		co := rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "g", Handler: (&rig.Inbox{}).Handler("")})
		time.Sleep(time.Minute)
		assert.Empty(t, co.Assignment())
		_, err := c.StartConsumer(t.Context(), pocketmq.ConsumerConfig{Group: "g"})
		assert.ErrorIs(t, err, pocketmq.ErrInvalidConfig, "without a handler it is not")
	})
}
