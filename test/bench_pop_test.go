package pocketmq_test

import (
	"context"
	"fmt"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/protocol"
)

func popBacklog(b *testing.B, over pocketmq.Transport, messages int) *pocketmq.Cluster {
	c, p := benchProducer(b, over)
	ms := benchMessages(benchBody(128))
	for range messages / benchBatch {
		_, err := p.SendBatch(b.Context(), ms)
		require.NoError(b, err)
	}
	return c
}

// BenchmarkPopBesidePush reads a backlog of four queues. Four goroutines of a
// SimpleConsumer receive batches of 32 and acknowledge 32 or 256 at a time;
// raw_msgs/s is a push consumer with its defaults.
func BenchmarkPopBesidePush(b *testing.B) {
	for name, over := range map[string]pocketmq.Transport{"memory": nil, "tcp": pocketmq.TCP("127.0.0.1")} {
		for _, perAck := range []int{32, 256} {
			b.Run(fmt.Sprint(name, "/ack=", perAck), func(b *testing.B) {
				const messages = 200 * benchBatch
				c, round := popBacklog(b, over, messages), 0
				pop := func() (int, time.Duration) {
					round++
					got, begin := newCounter(), time.Now()
					co, err := c.StartSimpleConsumer(b.Context(), pocketmq.SimpleConsumerConfig{Group: fmt.Sprint("g", round), Subscriptions: all("T"), From: pocketmq.FromFirstOffset})
					require.NoError(b, err)
					var wg sync.WaitGroup
					var left atomic.Int64
					left.Store(messages)
					for range 4 {
						wg.Go(func() {
							assert.ErrorIs(b, receiveAndAckAll(b.Context(), co, perAck, &left, got.add), pocketmq.ErrClosed)
						})
					}
					got.wait(messages)
					took := time.Since(begin)
					require.NoError(b, co.Close())
					wg.Wait()
					return messages, took
				}
				push := func() (int, time.Duration) {
					round++
					got, begin := newCounter(), time.Now()
					co := consumer(b, c, pocketmq.ConsumerConfig{
						Group: fmt.Sprint("g", round), Subscriptions: all("T"), From: pocketmq.FromFirstOffset,
						Handler: func(_ context.Context, msgs []*pocketmq.MessageExt) error { got.add(len(msgs)); return nil },
					})
					got.wait(messages)
					took := time.Since(begin)
					require.NoError(b, co.Close())
					return messages, took
				}
				beside(b, pop, push)
			})
		}
	}
}

// receiveAndAckAll works until co is closed. left counts the messages that nobody has
// received; near the end each batch is acknowledged at once.
func receiveAndAckAll(ctx context.Context, co *pocketmq.SimpleConsumer, perAck int, left *atomic.Int64, count func(int)) error {
	var held []*pocketmq.ReceivedMessage
	for {
		msgs, err := co.Receive(ctx, 32, 0)
		if err != nil {
			return err
		}
		if held = append(held, msgs...); left.Add(-int64(len(msgs))) > 4096 && len(held) < perAck {
			continue
		}
		if err := co.Ack(ctx, held...); err != nil {
			return err
		}
		count(len(held))
		held = held[:0]
	}
}

// BenchmarkMillionUnacknowledged reports the growth of the process's live heap from the
// first pop on. Run it with -benchtime 1x.
func BenchmarkMillionUnacknowledged(b *testing.B) {
	const messages = 1_000_000
	heap := func() float64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.GC()
		runtime.ReadMemStats(&m)
		return float64(m.HeapAlloc) / (1 << 20)
	}
	for b.Loop() {
		c := popBacklog(b, nil, messages+benchBatch-1)
		time.Sleep(6 * time.Second) // until the store has released its write buffers
		p, before := newRawPopper(b, c), heap()
		for len(p.pop(protocol.PopMessageRequest{Invisible: time.Hour})) > 0 {
		}
		time.Sleep(6 * time.Second) // until the log is flushed and the snapshot written
		g, _ := c.Master("broker-a").Group("g")
		var inFlight int64
		for _, q := range g.Queues {
			inFlight += q.InFlight
		}
		require.GreaterOrEqual(b, inFlight, int64(messages))
		b.ReportMetric(heap()-before, "heap-MiB")
	}
}
