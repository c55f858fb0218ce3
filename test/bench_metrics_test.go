package pocketmq_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/broker/stats"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/internal/node/metrics"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// BenchmarkMetricsPerSend compares an in-memory send of 128 bytes with the counting that
// it includes. Metrics cannot be turned off, so the second loop repeats that counting alone.
func BenchmarkMetricsPerSend(b *testing.B) {
	ctx := b.Context()
	c, err := pocketmq.StartCluster(ctx, pocketmq.ClusterConfig{Topics: map[string]int{"orders": 4}})
	require.NoError(b, err)
	defer rig.Stop(b, c)
	p, m := rig.Producer(b, c, pocketmq.ProducerConfig{}), &pocketmq.Message{Topic: "orders", Body: make([]byte, 128)}
	for b.Loop() {
		if _, err := p.Send(ctx, m); err != nil {
			b.Fatal(err)
		}
	}

	var (
		broker   stats.Stats
		sendTime metrics.Histogram
	)
	began := time.Now()
	mux := node.Mux{protocol.CodeSendMessage: {Serve: func(context.Context, *node.Session, protocol.Request) (any, error) {
		broker.Stored(began, "orders", stats.Normal, 1, 300) // a send reuses its store time
		return nil, nil
	}}}
	mux.Measure()
	serve := mux[protocol.CodeSendMessage].Serve
	for range b.N {
		_, _ = serve(ctx, nil, nil)
		sendTime.Observe(time.Since(began) & 4095) // a few microseconds, as for a send
	}
	counting := time.Since(began)
	b.ReportMetric(float64(counting)/float64(b.N), "metrics-ns/op")
	b.ReportMetric(100*float64(counting)/float64(b.Elapsed()-counting), "metrics-%")
}
