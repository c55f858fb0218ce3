package bystander_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
)

// BenchmarkSendsBesideABacklog is the stopped group at a limit of 2 GiB, in real time. Its bodies take half of the
// limit. The same amount as the limit is then sent to the healthy group, at up to 20 MiB per second.
func BenchmarkSendsBesideABacklog(b *testing.B) {
	const (
		maxBytes   = 2 << 30
		body       = 1 << 10
		batchSize  = 128
		batchBytes = batchSize * body
		batches    = maxBytes / batchBytes
		interval   = time.Second * batchBytes / (20 << 20)
	)
	ctx := b.Context()
	c, err := pocketmq.StartCluster(ctx, pocketmq.ClusterConfig{
		Dir: b.TempDir(), Durable: true, MaxBytes: maxBytes,
		Topics:        map[string]int{healthyName: 4, troubledName: 4},
		Subscriptions: map[string][]string{troubledName: {troubledName}},
	})
	require.NoError(b, err)
	defer c.Close()
	p, err := c.StartProducer(ctx, pocketmq.ProducerConfig{})
	require.NoError(b, err)
	send := func(topic string) error {
		batch := make([]*pocketmq.Message, batchSize)
		for i := range batch {
			batch[i] = &pocketmq.Message{Topic: topic, Body: make([]byte, body)}
		}
		_, err := p.SendBatch(ctx, batch)
		return err
	}
	consume := func(name string) *atomic.Int64 {
		handled := new(atomic.Int64)
		_, err := c.StartConsumer(ctx, pocketmq.ConsumerConfig{
			Group: name, Subscriptions: map[string]pocketmq.Filter{name: {}}, BatchSize: 32,
			Handler: func(_ context.Context, msgs []*pocketmq.MessageExt) error {
				handled.Add(int64(len(msgs)))
				return nil
			},
		})
		require.NoError(b, err)
		return handled
	}
	for range batches / 2 {
		require.NoError(b, send(troubledName))
	}
	flowed := consume(healthyName)

	var sent, refusals int
	var longest time.Duration
	before := writtenBytes()
	for b.Loop() {
		for range batches {
			began := time.Now()
			err := send(healthyName)
			for errors.Is(err, pocketmq.ErrDiskFull) && time.Since(began) < time.Minute {
				refusals++
				time.Sleep(20 * time.Millisecond)
				err = send(healthyName)
			}
			require.NoError(b, err)
			sent++
			longest = max(longest, time.Since(began))
			time.Sleep(interval - time.Since(began))
		}
	}
	written := float64(writtenBytes()-before) / float64(sent*batchBytes)
	b.ReportMetric(float64(sent*batchBytes>>20)/b.Elapsed().Seconds(), "MiB/s")
	b.ReportMetric(float64(refusals), "refusals")
	b.ReportMetric(longest.Seconds(), "s-longest-send")
	b.ReportMetric(written, "written/byte")
	require.LessOrEqual(b, written, 9.0)

	drained := consume(troubledName)
	require.NoError(b, c.WaitConsumed(ctx, troubledName))
	require.NoError(b, c.WaitConsumed(ctx, healthyName))
	require.EqualValues(b, batches/2*batchSize, drained.Load())
	require.EqualValues(b, sent*batchSize, flowed.Load())
}
