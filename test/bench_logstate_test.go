package pocketmq_test

import (
	"context"
	"runtime"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

func benchProducer(b *testing.B, over pocketmq.Transport) (*pocketmq.Cluster, *pocketmq.Producer) {
	c, err := pocketmq.StartCluster(b.Context(), pocketmq.ClusterConfig{Dir: b.TempDir(), Transport: over, Topics: map[string]int{"T": 4}})
	require.NoError(b, err)
	b.Cleanup(func() { require.NoError(b, c.Close()) })
	return c, rig.Producer(b, c, pocketmq.ProducerConfig{Group: "shop", CheckTransaction: func(context.Context, *pocketmq.MessageExt) (pocketmq.TransactionState, error) {
		return pocketmq.TransactionUnknown, nil
	}})
}

// BenchmarkTransactionalSend alternates rounds of plain and committed sends, and reports
// the median ratio of their rates.
func BenchmarkTransactionalSend(b *testing.B) {
	commit := func(context.Context) (pocketmq.TransactionState, error) { return pocketmq.TransactionCommit, nil }
	for name, over := range map[string]pocketmq.Transport{"memory": nil, "tcp": pocketmq.TCP("127.0.0.1")} {
		b.Run(name, func(b *testing.B) {
			_, p := benchProducer(b, over)
			ctx, m := b.Context(), &pocketmq.Message{Topic: "T", Body: make([]byte, 128)}
			round := func(send func() (*pocketmq.SendResult, error)) float64 {
				start := time.Now()
				for range 1000 {
					if _, err := send(); err != nil {
						b.Fatal(err)
					}
				}
				return time.Since(start).Seconds()
			}
			var ratios []float64
			for b.Loop() {
				plain := round(func() (*pocketmq.SendResult, error) { return p.Send(ctx, m) })
				ratios = append(ratios, plain/round(func() (*pocketmq.SendResult, error) { return p.SendInTransaction(ctx, m, commit) }))
			}
			slices.Sort(ratios)
			b.ReportMetric(ratios[len(ratios)/2], "x-plain")
		})
	}
}

// BenchmarkMillionPending reports the growth of the process's live heap, which includes
// the store's buffers. Run it with -benchtime 1x.
func BenchmarkMillionPending(b *testing.B) {
	heap := func() float64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.GC()
		runtime.ReadMemStats(&m)
		return float64(m.HeapAlloc) / (1 << 20)
	}
	for name, q := range map[string]*protocol.SendMessageRequest{
		"timers": rig.RawMessage("T", "x", message.PropTimerDelaySec, "3600"), "transactions": rig.RawPrepare("T", "x"),
	} {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				c, _ := benchProducer(b, nil)
				conn, before := rig.Dial(b, c, "broker-a"), heap()
				for range 1_000_000 {
					if _, err := conn.SendMessage(b.Context(), q); err != nil {
						b.Fatal(err)
					}
				}
				time.Sleep(6 * time.Second) // until the log is flushed and the snapshot written
				s := c.Master("broker-a").Status()
				require.Equal(b, 1_000_000, s.PendingTimers+s.OpenTransactions)
				b.ReportMetric(heap()-before, "heap-MiB")
			}
		})
	}
}

// BenchmarkTimerLateness measures from the due time to the consumer's handler, with
// 10,000 timers due per second for 10 s. Run it with -benchtime 1x.
func BenchmarkTimerLateness(b *testing.B) {
	const n = 100_000
	for b.Loop() {
		c, p := benchProducer(b, nil)
		start, arrived := time.Now().Add(3*time.Second).Truncate(time.Millisecond), make(chan time.Duration, n)
		due := func(i int32) time.Time { return start.Add(time.Duration(i/10) * time.Millisecond) }
		rig.Consumer(b, c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: rig.All("T"), Handler: func(_ context.Context, msgs []*pocketmq.MessageExt) error {
			for _, m := range msgs {
				arrived <- time.Since(due(m.Flag))
			}
			return nil
		}})
		for i := range int32(n) {
			_, err := p.Send(b.Context(), &pocketmq.Message{Topic: "T", Body: make([]byte, 128), Flag: i, DeliverAt: due(i)})
			require.NoError(b, err)
		}
		late := make([]float64, n)
		for i := range late {
			late[i] = (<-arrived).Seconds() * 1000
		}
		slices.Sort(late)
		require.GreaterOrEqual(b, late[0], 0.0)
		b.ReportMetric(late[n/2], "p50-ms")
		b.ReportMetric(late[n*99/100], "p99-ms")
	}
}
