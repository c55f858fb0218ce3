package grpcproxy_test

import (
	"fmt"
	"runtime"
	"slices"
	"testing"
	"time"

	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/contrib/grpcproxy"
	"github.com/pocketmq/pocketmq/mqtest"
)

// BenchmarkLiteTopics reports the cost of 100,000 lite topics with one message each, and of a client
// with 2,000 of them, as multiples of the cost of a tenth.
func BenchmarkLiteTopics(b *testing.B) {
	small, large := map[string]float64{}, map[string]float64{}
	for b.Loop() {
		addLiteCosts(b, 10_000, small)
		addLiteCosts(b, 100_000, large)
	}
	for phase := range small {
		b.ReportMetric(large[phase]/small[phase], "x-"+phase)
	}
	b.ReportMetric(large["memory"]/100_000/float64(b.N), "B/name")
}

func addLiteCosts(b *testing.B, n int, costs map[string]float64) {
	heap := func() float64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.GC() // for the pools
		runtime.ReadMemStats(&m)
		return float64(m.HeapAlloc)
	}
	timed := func(phase string, f func()) {
		began := time.Now()
		f()
		costs[phase] += time.Since(began).Seconds()
	}
	c := connect(b, mqtest.Run(b, pocketmq.ClusterConfig{Dir: b.TempDir()}), grpcproxy.Config{})
	consume := func(n int) {
		for n > 0 {
			var handles []string
			for _, m := range c.receive().messages {
				handles, n = append(handles, handleOf(m)), n-1
			}
			require.Equal(b, pb.Code_OK, c.ack(handles...).Status.Code)
		}
		require.Zero(b, c.lag())
	}
	c.setUpLite(pocketmq.LiteGroup{})
	before := heap()
	timed("send", func() {
		messages := make([]*pb.Message, n)
		for i := range messages {
			messages[i] = liteMsg(fmt.Sprint(i), fmt.Sprint(i))
		}
		for batch := range slices.Chunk(messages, 100) {
			c.send(batch...)
		}
	})
	timed("consume", func() {
		for i := range n / 50 {
			c.sync(subscribe, fmt.Sprint(i))
		}
		consume(n / 50)
	})
	costs["memory"] += heap() - before
	timed("restart", func() {
		require.NoError(b, c.Kill("broker-a", 0))
		require.NoError(b, c.Restart(c.ctx, "broker-a", 0))
	})
	timed("wildcard", func() {
		c.setUpLite(pocketmq.LiteGroup{Wildcard: true})
		consume(n - n/50)
	})
	timed("expire", func() { require.NoError(b, c.FastForward(c.ctx, time.Hour)) })
	require.Zero(b, must(c.Admin().Lag(c.ctx, "G"))[0].Max)
	require.NoError(b, c.Close())
}
