package store

import (
	"context"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// A crash after the report repeats it. A crash between a deletion and a later report would lose it.
func TestOffsetsAreReportedOnceAndBeforeTheyAreRemoved(t *testing.T) {
	t.Parallel()
	q := QueueID{"T", 0}
	for name, rule := range map[string]Rule{"files": {}, "expiry": {Retention: time.Second}, "carrying": {Hold: true, From: 2}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var s *Store
				var mu sync.Mutex
				var reported, early int64
				cfg := testConfig(t)
				cfg.FileSize, cfg.Retention = MinFileSize, time.Minute
				cfg.Rules = func() map[QueueID]Rule { return map[QueueID]Rule{q: rule} }
				cfg.Removed = func(_ DeletionReason, gone map[QueueID]Range) {
					mu.Lock()
					defer mu.Unlock()
					if r, ok := gone[q]; ok {
						reported += r.Max - r.Min
						early += r.Max - s.MinOffset(q.Topic, q.ID)
					}
				}
				mu.Lock()
				s = mustOpen(t, cfg)
				mu.Unlock()
				for i := range 3 {
					require.NoError(t, tryPut(t, s, strings.Repeat("x", 1+3000*((i+1)%2)*(2-i))))
				}
				for range 12 {
					pass(DefaultCleanInterval)
					require.NoError(t, s.Carry(t.Context(), func(ctx context.Context, b *Batch) error {
						_, err := s.Append(ctx, b, AppendOptions{})
						return err
					}))
				}
				synctest.Wait()
				gone := s.MinOffset(q.Topic, q.ID)
				require.Positive(t, gone)
				assert.Equal(t, gone, reported)
				assert.Equal(t, gone, early, "reported while they were readable")
				require.NoError(t, s.Close())
			})
		})
	}
}
