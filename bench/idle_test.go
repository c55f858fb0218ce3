//go:build unix

package main

import (
	"context"
	"fmt"
	"syscall"
	"testing"
	"time"

	"github.com/pocketmq/pocketmq"
	"github.com/stretchr/testify/require"
)

// BenchmarkIdleConsumer reports the CPU that a broker and a consumer of 2,000 topics with 4
// queues use together while no message arrives.
func BenchmarkIdleConsumer(b *testing.B) {
	topics, subscriptions := make(map[string]int), make(map[string]pocketmq.Filter)
	for i := range 2000 {
		topics[fmt.Sprint("T", i)], subscriptions[fmt.Sprint("T", i)] = 4, pocketmq.Filter{}
	}
	c, err := pocketmq.StartCluster(b.Context(), pocketmq.ClusterConfig{Dir: b.TempDir(), Topics: topics})
	require.NoError(b, err)
	defer c.Close()
	_, err = c.StartConsumer(b.Context(), pocketmq.ConsumerConfig{
		Group: "g", Subscriptions: subscriptions, Handler: func(context.Context, []*pocketmq.MessageExt) error { return nil },
	})
	require.NoError(b, err)
	time.Sleep(20 * time.Second) // for the first commits
	used := func() time.Duration {
		var u syscall.Rusage
		require.NoError(b, syscall.Getrusage(syscall.RUSAGE_SELF, &u))
		return time.Duration(u.Utime.Nano() + u.Stime.Nano())
	}
	before := used()
	for b.Loop() {
		time.Sleep(time.Minute) // the longest period of the default timings
	}
	b.ReportMetric(100*float64(used()-before)/float64(b.Elapsed()), "%core")
}
