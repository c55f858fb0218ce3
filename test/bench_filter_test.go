package pocketmq_test

import (
	"context"
	"fmt"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// BenchmarkSQLVersusTags consumes the same part of a backlog with an SQL filter (msgs/s)
// and with a tag filter (raw_msgs/s). All four terms are evaluated for every message.
func BenchmarkSQLVersusTags(b *testing.B) {
	for _, every := range []int{1, 2, 16} {
		b.Run(fmt.Sprint("1 in ", every), func(b *testing.B) {
			const messages = 200 * benchBatch
			c := rig.Run(b, pocketmq.ClusterConfig{Topics: map[string]int{"T": 4}, Dir: b.TempDir()})
			p := rig.Producer(b, c, pocketmq.ProducerConfig{})
			ms := benchMessages(benchBody(128))
			for i, m := range ms {
				m.Tag = fmt.Sprint("tag", i%every)
				m.Properties = map[string]string{"region": "eu", "amount": strconv.Itoa(100 + i), "express": "true"}
			}
			for range messages / benchBatch {
				_, err := p.SendBatch(b.Context(), ms)
				require.NoError(b, err)
			}
			round := 0
			consume := func(f pocketmq.Filter) func() (int, time.Duration) {
				return func() (int, time.Duration) {
					round++
					got := newCounter()
					begin := time.Now()
					co := rig.Consumer(b, c, pocketmq.ConsumerConfig{
						Group: fmt.Sprint("g", round), Subscriptions: map[string]pocketmq.Filter{"T": f}, BatchSize: 32, From: pocketmq.FromFirstOffset,
						Handler: func(_ context.Context, msgs []*pocketmq.MessageExt) error { got.add(len(msgs)); return nil },
					})
					got.wait(int64(messages / every))
					took := time.Since(begin)
					require.NoError(b, co.Close())
					return messages / every, took
				}
			}
			versusRaw(b, consume(pocketmq.SQL("region IN ('us', 'eu') AND amount >= 100 AND express = TRUE AND TAGS = 'tag0'")), consume(pocketmq.Tags("tag0")))
		})
	}
}
