package store

import (
	"context"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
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

func TestAGapIsReportedOnceAndWhenItArises(t *testing.T) {
	t.Parallel()
	const records = 40
	q := QueueID{"T", 0}
	for name, rule := range map[string]Rule{
		"ranges":  {Hold: true, Within: []Range{{0, 1}, {7, 8}, {20, 21}}},
		"offsets": {Hold: true, SparseTo: records, Needed: []int64{0, 7, 20}},
		"both":    {Hold: true, SparseTo: 20, Needed: []int64{0, 7, 15}, Within: []Range{{0, 10}, {20, 21}}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var reports [records]atomic.Int64
				cfg := testConfig(t)
				cfg.FileSize, cfg.Retention = MinFileSize, time.Minute
				cfg.Rules = func() map[QueueID]Rule { return map[QueueID]Rule{q: rule} }
				cfg.Removed = func(_ DeletionReason, gone map[QueueID]Range) {
					for offset := gone[q].Min; offset < gone[q].Max; offset++ {
						reports[offset].Add(1)
					}
				}
				unreportedAfterRetention := func(s *Store) (offsets []int) {
					for range 20 {
						pass(DefaultCleanInterval)
						require.NoError(t, s.Carry(t.Context(), func(ctx context.Context, b *Batch) error {
							_, err := s.Append(ctx, b, AppendOptions{})
							return err
						}))
					}
					mustClose(t, s)
					for offset := range reports {
						require.LessOrEqual(t, reports[offset].Load(), int64(1), "offset %d", offset)
						if reports[offset].Load() == 0 {
							offsets = append(offsets, offset)
						}
					}
					return offsets
				}
				s := mustOpen(t, cfg)
				for range records {
					require.NoError(t, tryPut(t, s, strings.Repeat("x", 500)))
				}
				assert.Equal(t, []int{0, 7, 20}, unreportedAfterRetention(s))
				cfg.Rules = func() map[QueueID]Rule { return nil }
				assert.Empty(t, unreportedAfterRetention(mustOpen(t, cfg)))
			})
		})
	}
}

func TestPausesAreMergedAndSurviveACrash(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := testConfig(t)
		s := mustOpen(t, cfg)
		ago := func(hours time.Duration) time.Time {
			return time.UnixMilli(time.Now().Add(-hours * time.Hour).UnixMilli())
		}
		s.AddPauses([]Period{{ago(5), ago(3)}, {ago(20), ago(10)}, {ago(4), ago(2)}, {ago(1), ago(30)}})
		mustKill(t, s)
		s = mustOpen(t, cfg)
		assert.Equal(t, []Period{{ago(20), ago(10)}, {ago(5), ago(2)}}, s.Pauses())
		for retention, hours := range map[time.Duration]time.Duration{1: 1, 3: 6, 8: 21} {
			assert.Equal(t, ago(hours).UnixMilli(), s.pauses.cutoff(retention*time.Hour), "%d h", retention)
		}
		mustClose(t, s)
	})
}

func TestACorruptFileOfPausesRestartsTheAgeOfAllRecords(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := testConfig(t)
		cfg.Retention = time.Minute
		s := mustOpen(t, cfg)
		put(t, s, "T", 0, "a")
		mustClose(t, s)
		writeFile(t, filepath.Join(cfg.Dir, pausesName), []byte("corrupt"))
		time.Sleep(time.Hour)
		s = mustOpen(t, cfg)
		pass(50 * time.Second)
		assert.Zero(t, s.MinOffset("T", 0))
		pass(time.Minute)
		assert.EqualValues(t, 1, s.MinOffset("T", 0))
		mustClose(t, s)
	})
}

func FuzzParsePauses(f *testing.F) {
	f.Add(encodePauses(1, []pause{{2, 3}}))
	f.Fuzz(func(t *testing.T, data []byte) {
		if at, list, ok := parsePauses(data); ok {
			assert.Equal(t, data, encodePauses(at, list))
		}
	})
}

// An owner that is still starting knows no rules and allows no deletion. It may finish starting
// between the two questions.
func TestRulesThatTheOwnerLearnsBeforeItAllowsADeletionApply(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var started atomic.Bool
		cfg := testConfig(t)
		cfg.FileSize, cfg.Retention = MinFileSize, time.Minute
		cfg.Rules = func() map[QueueID]Rule {
			if !started.Load() {
				return nil
			}
			return map[QueueID]Rule{{"T", 0}: {Hold: true}}
		}
		cfg.KeepFrom = func(wanted Deletion) int64 {
			started.Store(true)
			return wanted.Last + 1
		}
		s := mustOpen(t, cfg)
		for range 3 {
			require.NoError(t, tryPut(t, s, strings.Repeat("x", 3000)))
		}
		pass(cfg.Retention + 3*DefaultCleanInterval)
		require.True(t, started.Load())
		assert.Zero(t, s.MinOffset("T", 0))
		mustClose(t, s)
	})
}

func TestAPeriodicCheckReadsTheRulesOnlyForRetentions(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var hasRetentions atomic.Bool
		var reads atomic.Int64
		cfg := testConfig(t)
		cfg.HasRetentions = hasRetentions.Load
		cfg.Rules = func() map[QueueID]Rule {
			reads.Add(1)
			return map[QueueID]Rule{{"T", 0}: {Hold: true}}
		}
		s := mustOpen(t, cfg)
		require.NoError(t, tryPut(t, s, "x"))
		pass(3 * DefaultCleanInterval)
		assert.Zero(t, reads.Load())
		hasRetentions.Store(true)
		pass(DefaultCleanInterval)
		assert.EqualValues(t, 1, reads.Load())
		mustClose(t, s)
	})
}

func TestARemovalThatTheOwnerRefusesWaits(t *testing.T) {
	t.Parallel()
	const records = 40
	q := QueueID{"T", 0}
	for name, tc := range map[string]struct {
		rule Rule
		kept int
	}{
		"files":                {},
		"the start of a queue": {rule: Rule{Retention: time.Second}},
		"gaps":                 {rule: Rule{Hold: true, SparseTo: records, Needed: []int64{0, 7, 20}}, kept: 3},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var allows atomic.Bool
				var reported atomic.Int64
				cfg := testConfig(t)
				cfg.FileSize, cfg.Retention = MinFileSize, time.Minute
				cfg.Rules = func() map[QueueID]Rule { return map[QueueID]Rule{q: tc.rule} }
				cfg.RemovedRanges = func(DeletionReason, map[QueueID][]Range) bool { return allows.Load() }
				cfg.Removed = func(_ DeletionReason, gone map[QueueID]Range) { reported.Add(gone[q].Max - gone[q].Min) }
				s := mustOpen(t, cfg)
				storedAfterRetention := func() (stored int) {
					for range 20 {
						pass(DefaultCleanInterval)
						require.NoError(t, s.Carry(t.Context(), func(ctx context.Context, b *Batch) error {
							_, err := s.Append(ctx, b, AppendOptions{})
							return err
						}))
					}
					for offset := s.MinOffset("T", 0); offset < records; {
						got, err := s.Get(GetRequest{Topic: "T", Offset: offset, MaxMessages: records, MaxBytes: 1 << 20})
						require.NoError(t, err)
						stored += len(got.Records)
						offset = got.Next
					}
					return stored
				}
				for range records {
					require.NoError(t, tryPut(t, s, strings.Repeat("x", 500)))
				}
				assert.Equal(t, records, storedAfterRetention())
				assert.Zero(t, reported.Load())

				allows.Store(true)
				assert.Equal(t, tc.kept, storedAfterRetention())
				assert.EqualValues(t, records-tc.kept, reported.Load())
				mustClose(t, s)
			})
		})
	}
}
