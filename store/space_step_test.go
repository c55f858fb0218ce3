package store

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq/internal/disk/vfs"
	"github.com/pocketmq/pocketmq/store/internal/space"
)

// logDisk is a keeping store on a disk that holds only its log. It keeps the topics "a" and "b".
type logDisk struct {
	*Store
	t       *testing.T
	size    atomic.Int64
	probing atomic.Pointer[chan struct{}] // FreeBytes waits for it, after it has measured
}

func newLogDisk(t *testing.T, adjust ...func(*Config)) *logDisk {
	d := &logDisk{t: t}
	d.size.Store(1 << 40)
	var opened atomic.Pointer[Store]
	cfg := testConfig(t)
	cfg.FileSize, cfg.MinFreeBytes, cfg.ReplicateInReserve = 64<<10, 1<<20, true
	cfg.Rules = func() map[QueueID]Rule {
		return map[QueueID]Rule{{Topic: "a"}: {Hold: true}, {Topic: "b"}: {Hold: true}}
	}
	cfg.FreeBytes = func(string) (int64, error) {
		free := d.size.Load()
		if s := opened.Load(); s != nil {
			free -= s.log.Size()
		}
		if resume := d.probing.Swap(nil); resume != nil {
			<-*resume
		}
		return max(free, 0), nil
	}
	for _, f := range adjust {
		f(&cfg)
	}
	d.Store = mustOpen(t, cfg)
	opened.Store(d.Store)
	t.Cleanup(func() { mustClose(t, d.Store) })
	return d
}

func (d *logDisk) put(topic string, records, kib int) {
	for range records {
		require.NoError(d.t, d.try(topic, kib, AppendOptions{}))
	}
}

func (d *logDisk) try(topic string, kib int, opt AppendOptions) error {
	_, err := d.Append(d.t.Context(), batchOf(d.t, d.Store, topic, 0, strings.Repeat("x", kib<<10)), opt)
	return err
}

// leave sets the free space, and waits until the store has acted on it.
func (d *logDisk) leave(kib int64) {
	d.size.Store(d.log.Size() + kib<<10)
	pass(2 * DefaultCleanInterval)
}

// step runs Carry. An error of before fails that write.
func (d *logDisk) step(before func(isSweep bool) error) error {
	defer pass(2 * DefaultCleanInterval)
	return d.Carry(d.t.Context(), func(ctx context.Context, b *Batch) error {
		if before != nil {
			if err := before(!isCopy(b.buf[b.records[0].at:])); err != nil {
				return err
			}
		}
		_, err := d.Append(ctx, b, AppendOptions{Purpose: ForCleaning})
		return err
	})
}

func TestAStepThatLacksOnlyItsSweepNeedsNoSpaceForTheNextFile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newLogDisk(t)
		d.put("a", 2, 400)
		d.put("garbage", 20, 64)
		d.leave(600)
		for end := d.Positions().Written; d.Positions().Min < end; {
			require.NoError(t, d.step(nil))
		}
		d.leave(1 << 30)
		d.put("garbage", 20, 64)
		d.leave(600)
		first := d.Positions().Min
		require.ErrorIs(t, d.step(func(isSweep bool) error {
			if isSweep {
				return assert.AnError
			}
			return nil
		}), assert.AnError)

		require.NoError(t, d.step(nil))
		assert.Greater(t, d.Positions().Min, first)
	})
}

func TestDeliveriesLeaveTheSpaceOfAStepInProgress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newLogDisk(t)
		for range 40 {
			d.put("a", 1, 16)
			d.put("b", 1, 16)
			d.put("garbage", 1, 32)
		}
		d.put("garbage", 20, 64)
		d.leave(2800)
		require.NoError(t, d.step(func(bool) error {
			for d.try("garbage", 16, AppendOptions{Purpose: ForDelivery}) == nil {
				synctest.Wait()
			}
			return nil
		}))
		assert.Greater(t, d.Positions().Min, int64(30), "the step is larger than the share of cleaning")
	})
}

func TestASmallDeficitLeavesTheCleanerItsShare(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newLogDisk(t)
		d.put("a", 100, 16)
		d.leave(500)
		require.ErrorIs(t, d.try("b", 400, AppendOptions{Purpose: ForDelivery, Serves: 6}), ErrDiskFull, "in the second file")

		d = newLogDisk(t)
		d.put("a", 4, 400)
		d.leave(800)
		require.ErrorIs(t, d.try("b", 400, AppendOptions{Purpose: ForDelivery, Serves: 2}), ErrDiskFull)
		assert.NoError(t, d.try("b", 400, AppendOptions{Purpose: ForDelivery, Serves: 1}), "it does the work of a step")
	})
}

func TestAMovedRecordIsNotInTheFirstFile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newLogDisk(t)
		d.put("a", 1, 400)
		d.put("garbage", 20, 64)
		d.put("a", 3, 400)
		d.leave(800)
		require.NoError(t, d.step(nil))
		require.Greater(t, d.Positions().Min, int64(1))
		d.leave(800)
		assert.ErrorIs(t, d.try("b", 400, AppendOptions{Purpose: ForDelivery, Serves: 1}), ErrDiskFull)
	})
}

func TestADeletionDuringAMeasurementCausesNoDeficit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var keepFrom atomic.Int64
		d := newLogDisk(t, func(cfg *Config) {
			cfg.RetentionBytes = 256 << 10
			cfg.KeepFrom = func(Deletion) int64 { return keepFrom.Load() }
		})
		d.put("garbage", 30, 64)
		d.put("a", 2, 400)
		d.leave(300)
		first, second := make(chan struct{}), make(chan struct{})
		defer close(second)
		d.probing.Store(&first)
		d.DeleteExpired()
		synctest.Wait()
		keepFrom.Store(1 << 20)
		d.DeleteExpired()
		synctest.Wait()
		d.probing.Store(&second)
		close(first)
		synctest.Wait()

		require.Greater(t, d.Positions().Min, int64(1))
		assert.Greater(t, d.guard.ledger.state().Floors[0].Receipt, int64(400<<10))
		assert.Nil(t, d.probing.Load(), "the store measures again")
	})
}

// The debt includes the file that replaces the checkpoint, so a measurement that sees it counts it twice.
func TestACheckpointDuringAMeasurementCausesNoDeficit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newLogDisk(t, func(cfg *Config) { cfg.CheckpointInterval = time.Second })
		d.put("a", 100, 16)
		d.leave(1200)
		d.put("a", 1, 1)
		require.NoError(t, d.Sync(t.Context()))
		synctest.Wait()
		measured := make(chan struct{})
		d.probing.Store(&measured)
		d.size.Add(-1 << 20)
		d.DeleteExpired()
		pass(2 * time.Second)
		d.size.Add(1 << 20)
		close(measured)
		synctest.Wait()

		assert.Equal(t, space.NoDeficit, d.guard.ledger.state().Floors[0].Deficit)
	})
}

func TestAStepDoesNotLendTheDebtToDeliveries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newLogDisk(t)
		putMany(t, d.Store, "a", 0, 4000) // their first copies are larger
		d.put("garbage", 20, 64)
		d.leave(1200)
		before := d.guard.ledger.state().Load.Debt
		require.NoError(t, d.step(func(isSweep bool) error {
			if isSweep {
				pass(DefaultCleanInterval)
				assert.GreaterOrEqual(t, d.guard.ledger.state().Load.Debt, before-space.MinUnit/2, "the overhead of files is an estimate")
			}
			return nil
		}))
		assert.Greater(t, d.Positions().Min, int64(1))
	})
}

func TestAReadThatOverlapsTheFirstStepSkipsNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newLogDisk(t)
		d.put("a", 2, 10)
		d.put("garbage", 20, 64)
		d.leave(600)
		moveAll := func(int64) bool {
			for d.Positions().Min <= 2 {
				require.NoError(t, d.step(nil))
			}
			return true
		}
		got, err := d.Get(GetRequest{Topic: "a", MaxMessages: 2, Match: moveAll})
		require.NoError(t, err)
		assert.Equal(t, GetFound, got.Status)
		assert.Len(t, got.Records, 2)
	})
}

func TestALookupThatOverlapsASecondMoveFindsItsRecord(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newLogDisk(t)
		moveAll := func() {
			end := d.Positions().Written
			d.leave(1 << 30)
			d.put("garbage", 20, 64)
			d.leave(600)
			for d.Positions().Min <= end {
				require.NoError(t, d.step(nil))
			}
		}
		d.put("a", 1, 10)
		moveAll()
		moveAgain := sync.OnceFunc(moveAll)
		assert.NotNil(t, d.reader.carriedFrom(1, func(position int64) ([]byte, error) {
			moveAgain()
			return d.reader.messageEntry(position)
		}))
	})
}

func TestAFailedCheckpointReturnsItsSpace(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	err := replaceCheckpoint(dir, vfs.Volatile(), func(*os.File) error { return assert.AnError })
	require.ErrorIs(t, err, assert.AnError)
	assert.NoFileExists(t, filepath.Join(dir, checkpointName+tempSuffix))
}

// Such a measurement sees the bytes on the disk, and the ledger counts them too.
func TestAppendsDuringAMeasurementRefuseNoDeletion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const appended = 1200 // KiB
		d := newLogDisk(t)
		d.put("a", 10, 16)
		d.leave(2000)
		first, second := make(chan struct{}), make(chan struct{})
		defer close(second)
		d.probing.Store(&first)
		d.size.Add(-appended << 10)
		d.DeleteExpired()
		synctest.Wait()
		d.size.Add(appended << 10)
		for range appended / 16 {
			require.NoError(t, d.try("a", 16, AppendOptions{Purpose: ForDelivery}))
		}
		d.probing.Store(&second)
		close(first)
		synctest.Wait()

		assert.NoError(t, d.try("c", 1, AppendOptions{Purpose: ForCleaning}))
	})
}

func TestABurstLeavesTheSharesOfARecordThatNoSurveyHasCounted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const large = 1200 // KiB
		d := newLogDisk(t)
		d.put("a", 1, large)
		d.leave(8000)
		require.False(t, d.guard.near.Load())
		measured := make(chan struct{})
		defer close(measured)
		d.probing.Store(&measured)
		for d.try("b", 16, AppendOptions{}) == nil {
		}
		assert.Greater(t, d.size.Load()-d.log.Size(), int64(3*large<<10), "for a step, a delivery and an outcome")
	})
}
