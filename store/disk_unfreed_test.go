package store

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestUnfreedDeletionsAreTestedEverMoreRarely(t *testing.T) {
	t.Parallel()
	const file = 100
	var u unfreed
	now := time.Now()
	u.measured(1000, now)
	u.deleted(3*file, now)
	assert.EqualValues(t, file, u.allow(4*file, false, now), "deleted bytes count as free")
	now = now.Add(freeDelay)
	require.True(t, u.measured(1000, now))
	assert.Zero(t, u.allow(4*file, false, now))

	tests := 0
	for end := now.Add(time.Hour); now.Before(end); now = now.Add(time.Second) {
		u.measured(1000, now)
		if u.allow(4*file, true, now) > 0 {
			u.deleted(file, now)
			tests++
		}
	}
	assert.Equal(t, 4, tests)
	u.measured(1000+file, now)
	assert.EqualValues(t, 4*file, u.allow(4*file, false, now), "the disk has shown the last one")
}

func TestAStepUsesTheCopiesOfAnInterruptedOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := testConfig(t)
		cfg.RetentionBytes = 4 * MinFileSize
		cfg.Rules = func() map[QueueID]Rule { return map[QueueID]Rule{{Topic: "kept"}: {Hold: true}} }
		s := mustOpen(t, cfg)
		put(t, s, "kept", 0, "a")
		putMany(t, s, "T", 0, 300)
		copies := 0
		carry := func(sweeps bool) error {
			pass(2 * DefaultCleanInterval)
			return s.Carry(t.Context(), func(ctx context.Context, b *Batch) error {
				if isCopy(b.buf[b.records[0].at:]) {
					copies += b.Len()
				} else if !sweeps {
					return assert.AnError
				}
				_, err := s.Append(ctx, b, AppendOptions{Purpose: ForCleaning})
				return err
			})
		}
		require.ErrorIs(t, carry(false), assert.AnError)
		require.NoError(t, s.Kill())
		s = mustOpen(t, cfg)
		require.NoError(t, carry(true))
		pass(2 * DefaultCleanInterval)
		assert.Equal(t, 1, copies)
		assert.Greater(t, s.Positions().Min, int64(1))
		assertBodies(t, s, "kept", 0, []string{"a"})
		require.NoError(t, s.Check(t.Context()))
		mustClose(t, s)
	})
}

func TestGrowingFilesDoNotHideTheSpaceOfADeletion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const growth = 1 << 20
		cfg := testConfig(t)
		s := mustOpen(t, cfg)
		require.NoError(t, s.Close())
		before := s.guard.beginMeasurement().grown
		s.guard.configBytes.Add(growth)
		assert.EqualValues(t, before+growth, s.guard.beginMeasurement().grown)
		s.guard.configBytes.Add(-growth)
		assert.EqualValues(t, before+growth, s.guard.beginMeasurement().grown, "a file that shrinks frees space like a deletion")
	})
}
