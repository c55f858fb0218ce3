package store

import (
	"context"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq/internal/testutil/testenv"
)

// Steps 3 and 4 of docs/internals/space.md. A directory may be any amount above MaxBytes. A disk has what admission has left.
func TestTheLargestRecordFitsWheneverTheCleanerRests(t *testing.T) {
	t.Parallel()
	rng := rand.New(rand.NewPCG(testenv.Seed(t), 0))
	for range 10_000 {
		l := limit{min: 1 + rng.Int64N(256<<20), ofDir: rng.IntN(2) == 0, keeps: true}
		ld := load{live: 1 + rng.Int64N(1<<30), debt: rng.Int64N(1 << 28), largest: rng.Int64N(4 << 20), gain: rng.Int64N(l.unit())}
		ld.step = ld.largest + rng.Int64N(5<<20)
		room := l.shares(ld).belowOutcomes() + rng.Int64N(2*l.shares(ld).outcomes)
		if l.ofDir {
			room -= rng.Int64N(1 << 30)
		}
		l.free = room + ld.debt - ld.gain
		f := l.floors(ld, l.room(ld))
		require.LessOrEqual(t, ld.gain, f.gain)
		require.GreaterOrEqual(t, l.free-f.delivery, ld.largest+copySlack, "%+v %+v", l, ld)
		require.Less(t, f.receipt, f.delivery)
		if l.ofDir || room >= l.shares(ld).total() {
			require.GreaterOrEqual(t, l.free-f.outcome, ld.largest+copySlack, "%+v %+v", l, ld)
		}
		if !l.ofDir {
			require.GreaterOrEqual(t, f.receipt, ld.debt+ld.step, "the cleaner keeps its share")
		}
	}
}

func TestStoredOutcomesDoNotExtendTheirShare(t *testing.T) {
	t.Parallel()
	l := limit{free: -5 << 20, min: 1 << 20, ofDir: true, keeps: true}
	ld := load{live: 9 << 20, step: 100 << 10, largest: 1 << 10}
	share := l.shares(ld).outcomes + ld.live/8 // far above the limit
	for l.free-ld.largest >= l.floors(ld, l.room(ld)).outcome {
		l.free -= ld.largest
		ld.live += ld.largest
		ld.outcomes += ld.largest
		require.LessOrEqual(t, ld.outcomes, share)
	}
	assert.Greater(t, ld.outcomes, share-ld.largest)
}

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

func TestASmallDeficitLeavesAStepWithinMaxBytes(t *testing.T) {
	t.Parallel()
	l := limit{min: 700 << 10, ofDir: true, keeps: true}
	ld := load{live: 3 << 20, debt: 230 << 10, step: 90 << 10, largest: 2 << 10}
	for missing := int64(0); missing <= ld.debt; missing += 1 << 10 {
		l.free = ld.debt + l.shares(ld).belowOutcomes() - missing
		require.GreaterOrEqual(t, l.floors(ld, l.room(ld)).receipt, ld.step, "%d bytes are missing", missing)
	}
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
