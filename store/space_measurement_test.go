package store

import (
	"bytes"
	"log/slog"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/store/internal/commitlog"
	"github.com/pocketmq/pocketmq/store/internal/space"
)

// measureAround runs act during a measurement, after the disk was measured. The next measurement lasts until the test ends.
func (d *logDisk) measureAround(act func()) {
	first, second := make(chan struct{}), make(chan struct{})
	d.t.Cleanup(func() { close(second) })
	defer synctest.Wait()
	defer close(first)
	synctest.Wait()
	d.probing.Store(&first)
	d.runJanitor()
	act()
	d.probing.Store(&second)
}

func (d *logDisk) runJanitor() {
	d.DeleteExpired()
	synctest.Wait()
}

// putKeys appends records whose keys take far more space in the index than in the log. It returns that space.
func (d *logDisk) putKeys() (indexBytes int64) {
	const records, keys = 5, 10_000
	r := record("garbage", 0, "x", "")
	r.Properties = string(message.AppendProperty(nil, message.PropKeys, strings.Repeat("k ", keys)))
	b := d.NewBatch()
	for range records {
		require.NoError(d.t, b.Add(r))
	}
	_, err := d.Append(d.t.Context(), b, AppendOptions{})
	require.NoError(d.t, err)
	return records * keys * keyBytes
}

func TestTheKeysOfARecordCountUntilItIsDispatched(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newLogDisk(t, func(c *Config) { c.Confirming = true })
		d.leave(4000)
		before := d.guard.ledger.room()
		indexBytes := d.putKeys()
		d.measureAround(func() {})
		assert.Less(t, d.guard.ledger.room(), before-indexBytes)
	})
}

func TestKeysCountIfTheyAreWrittenDuringAMeasurement(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newLogDisk(t)
		d.leave(5200)
		before := d.guard.ledger.room()
		indexBytes := d.putKeys()
		d.measureAround(func() {
			require.Greater(t, d.index.Size().Unwritten, indexBytes)
			require.NoError(t, d.Sync(t.Context()))
			d.runJanitor()
			require.Less(t, d.index.Size().Unwritten, indexBytes/4)
		})
		assert.Less(t, d.guard.ledger.room(), before-indexBytes)
	})
}

func TestAWriteInFlightDoesNotMakeEarlierAppendsCountTwice(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var isSlow atomic.Bool
		d := newLogDisk(t, func(c *Config) {
			c.ReplicateInReserve = false
			c.Written = func(int64) { // delays the next write, but no measurement
				if isSlow.Swap(false) {
					time.Sleep(time.Millisecond)
				}
			}
		})
		d.leave(1324) // 556 KiB more than a burst must leave
		resume := make(chan struct{})
		d.probing.Store(&resume)
		d.runJanitor() // its measurement waits, so the ledger sums up the next two appends
		isSlow.Store(true)
		results := make(chan error, 2)
		for _, kib := range []int{200, 1} {
			go func() { results <- d.try("a", kib, AppendOptions{}) }()
			synctest.Wait()
		}
		close(resume)
		synctest.Wait()
		d.runJanitor() // this measurement sees the first append, but not the second

		assert.NoError(t, d.try("a", 250, AppendOptions{}))
		assert.NoError(t, <-results)
		assert.NoError(t, <-results)
	})
}

// Until Measure, the owner is still loading its pins, and may list delivered messages too.
func TestTheWarningOfAnUncleanableDiskWaitsForMeasure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const warning = "too full to move the kept messages"
		var log bytes.Buffer
		d := newLogDisk(t, func(c *Config) { c.Logger = slog.New(slog.NewTextHandler(&log, nil)) })
		d.put("a", 2, 400)
		d.guard.earlier.Store(earlierUnknown)
		d.leave(200)
		assert.NotContains(t, log.String(), warning)

		require.NoError(t, d.Measure(t.Context()))
		d.leave(200)
		assert.Equal(t, 1, strings.Count(log.String(), warning))
	})
}

// Above RetentionBytes each attempt would wake the janitor, which would spin until the next measurement.
func TestAMeasurementStartsAtMostOneFile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newLogDisk(t)
		d.put("a", 1, 1)
		d.put("garbage", 1, 400)
		require.NoError(t, d.Sync(t.Context()))
		d.size.Store(d.log.Size() + 900<<10)
		d.measureAround(func() {})
		require.Len(t, d.log.Files(), 2, "the first file can be cleaned now")

		require.NoError(t, d.try("garbage", 1, AppendOptions{Purpose: ForReceipt}))
		d.runJanitor()
		assert.Len(t, d.log.Files(), 2)
	})
}

// That file names each empty queue.
func TestTheSizeOfTheDirectoryIncludesTheStartOfTheLog(t *testing.T) {
	t.Parallel()
	s := mustOpen(t, testConfig(t))
	defer mustClose(t, s)
	before := s.Usage().DirBytes
	require.NoError(t, os.WriteFile(filepath.Join(s.log.Dir, commitlog.FirstName), make([]byte, 1<<20), 0o600))
	assert.GreaterOrEqual(t, s.Usage().DirBytes, before+1<<20)
}

// The debt covers the replacement of one of the owner's files, so a running replacement must not count twice.
func TestTheReplacementOfAnOwnersFileCausesNoDeficit(t *testing.T) {
	const fileKiB = 2000
	for name, endsDuringProbe := range map[string]bool{"it outlasts the measurement": false, "it ends during the measurement": true} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				d := newLogDisk(t)
				path := filepath.Join(d.cfg.Dir, configName, "groups.json")
				require.NoError(t, os.MkdirAll(filepath.Dir(path), 0o700))
				write := func(suffix string) { require.NoError(t, os.WriteFile(path+suffix, make([]byte, fileKiB<<10), 0o600)) }
				write("")
				write(".bak")
				d.put("a", 2, 10)
				d.leave(10 * fileKiB)
				pass(10 * time.Minute) // the reserve grows with the files
				d.leave(fileKiB + 1200)
				require.Equal(t, space.NoDeficit, d.guard.ledger.state().Floors[0].Deficit)

				write(".tmp")
				if endsDuringProbe {
					d.size.Add(-fileKiB << 10)
					d.measureAround(func() { require.NoError(t, os.Rename(path+".tmp", path)) })
				} else {
					d.leave(1200)
				}
				state := d.guard.ledger.state()
				require.Less(t, state.Limits[0].Free, int64(fileKiB<<10))
				assert.Equal(t, space.NoDeficit, state.Floors[0].Deficit)
			})
		})
	}
}

// A disk frees a deleted file only when its last reader closes it.
func TestADeletedFileThatIsStillReadCausesNoDeficit(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("Windows removes no open file")
	}
	synctest.Test(t, func(t *testing.T) {
		d := newLogDisk(t)
		d.put("a", 2, 400)
		d.leave(2000)
		path := filepath.Join(t.TempDir(), "deleted")
		require.NoError(t, os.WriteFile(path, nil, 0o600))
		reader, err := d.log.Handles.Acquire(path)
		require.NoError(t, err)
		require.NoError(t, d.log.Handles.Remove(d.log.Disk, path, path))

		d.leave(200)
		assert.Equal(t, space.NoDeficit, d.guard.ledger.state().Floors[0].Deficit)
		d.log.Handles.Release(reader)
		d.leave(200)
		assert.Equal(t, space.Uncleanable, d.guard.ledger.state().Floors[0].Deficit, "another program has the space")
	})
}
