package store

import (
	"bytes"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/tidwall/wal"

	"github.com/pocketmq/pocketmq/store/internal/commitlog"
)

func zerosConfig(t *testing.T) Config {
	cfg := testConfig(t)
	cfg.SyncFlush, cfg.FileSize = true, 256<<10
	return cfg
}

// zerosIn returns by how many bytes the files of a directory are longer than the log of s.
func zerosIn(t *testing.T, dir string, s *Store) int64 {
	size := -s.log.Size()
	for _, path := range segments(t, dir) {
		info, err := os.Stat(path)
		require.NoError(t, err)
		size += info.Size()
	}
	return size
}

// putUntilZeros appends single records to queue 0 of T, after those with the given bodies.
func putUntilZeros(t *testing.T, s *Store, texts []string) []string {
	for range 200 {
		texts = append(texts, fmt.Sprint("m", len(texts)))
		put(t, s, "T", 0, texts[len(texts)-1])
		if zerosIn(t, s.cfg.Dir, s) > 1<<10 {
			return texts
		}
	}
	require.FailNow(t, "the log has no zeros")
	return nil
}

func TestOnlyTheOpenLastFileHasZeros(t *testing.T) {
	t.Parallel()
	cfg := zerosConfig(t)
	s := mustOpen(t, cfg)
	var writes, extensions int
	for size := int64(0); len(s.log.Files()) < 3; writes++ {
		put(t, s, "T", 0, "record")
		zeros := zerosIn(t, cfg.Dir, s)
		require.LessOrEqual(t, zeros, min(s.log.Size(), cfg.FileSize/16), "a small log stays small")
		if grown := s.log.Size() + zeros; grown != size {
			size = grown
			extensions++
		}
	}
	assert.Less(t, extensions, writes/20, "writes that have changed a file's size")

	putUntilZeros(t, s, nil)
	require.NoError(t, s.BeginEpoch(t.Context(), 2))
	assert.Zero(t, zerosIn(t, cfg.Dir, s), "after an early roll")
	putUntilZeros(t, s, nil)
	assert.Zero(t, zerosIn(t, extract(t, snapshotOf(t, s), func() {}), s), "in a snapshot")
	mustClose(t, s)
	assert.Zero(t, zerosIn(t, cfg.Dir, s), "after Close")

	var entries int64
	for _, path := range segments(t, cfg.Dir) {
		log, err := wal.Open(filepath.Dir(path), commitlog.WALOptions())
		require.NoError(t, err)
		last, err := log.LastIndex()
		require.NoError(t, err)
		require.NoError(t, log.Close())
		entries += int64(last) - 1 // the header
	}
	assert.Equal(t, s.log.Written(), entries, "as the WAL alone reads them")
}

func TestZerosAreWrittenOnlyWhereTheyHelp(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		change func(*Config)
		bodies []int // sizes, in turn
	}{
		"no caller waits":    {change: func(c *Config) { c.SyncFlush = false }},
		"ephemeral":          {change: func(c *Config) { c.Throwaway = true }},
		"large writes":       {change: func(*Config) {}, bodies: []int{4 << 10}},
		"mostly large bytes": {change: func(*Config) {}, bodies: []int{8 << 10, 1, 1, 1, 1, 1, 1, 1}},
		"little space": {change: func(c *Config) {
			c.MinFreeBytes = 64 << 20
			c.FreeBytes = func(string) (int64, error) { return 70 << 20, nil }
		}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				cfg := zerosConfig(t)
				tc.change(&cfg)
				s := mustOpen(t, cfg)
				sizes := tc.bodies
				if sizes == nil {
					sizes = []int{1}
				}
				for i := range 200 {
					put(t, s, "T", 0, strings.Repeat("x", sizes[i%len(sizes)]))
					require.Zero(t, zerosIn(t, cfg.Dir, s))
				}
			})
		})
	}
}

func TestZerosAfterACrashAreNoTornWrite(t *testing.T) {
	t.Parallel()
	for name, crash := range map[string]func(*Store) error{"kill": (*Store).Kill, "power off": (*Store).PowerOff} {
		t.Run(name, func(t *testing.T) {
			var warnings bytes.Buffer
			cfg := zerosConfig(t)
			cfg.Logger = slog.New(slog.NewTextHandler(&warnings, &slog.HandlerOptions{Level: slog.LevelWarn}))
			s := mustOpen(t, cfg)
			var texts []string
			for range 3 {
				texts = putUntilZeros(t, s, texts)
				require.NoError(t, crash(s))
				require.Positive(t, zerosIn(t, cfg.Dir, s))

				found, err := Inspect(t.Context(), cfg.Dir)
				require.NoError(t, err)
				assert.Empty(t, found.Findings)
				assert.Nil(t, found.Salvage)
				assert.Equal(t, OpensClean, found.Opens)
				assert.Equal(t, s.log.Size(), found.Bytes)

				s = mustOpen(t, cfg)
				require.NoError(t, s.Err())
				assert.Zero(t, s.Cut())
				assertBodies(t, s, "T", 0, texts)
			}
			assert.Empty(t, warnings.String())
		})
	}
}

func TestZerosInPlaceOfSyncedRecordsAreCorruption(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		cfg := zerosConfig(t)
		s := mustOpen(t, cfg)
		texts := putUntilZeros(t, s, nil)
		end := s.log.Size()
		put(t, s, "T", 0, "zeroed")
		sleepThroughCheckpoints()
		require.NoError(t, s.PowerOff())
		overwrite(t, lastSegment(t, cfg.Dir), int(end), make([]byte, s.log.Size()-end))

		s = mustOpen(t, cfg)
		require.ErrorIs(t, s.Err(), ErrReadOnly)
		require.NoError(t, s.Close())
		found, err := Inspect(t.Context(), cfg.Dir)
		require.NoError(t, err)
		assert.Equal(t, OpensReadOnly, found.Opens)

		plan, err := PlanSalvage(t.Context(), cfg.Dir)
		require.NoError(t, err)
		_, err = plan.Apply(t.Context())
		require.NoError(t, err)
		s = mustOpen(t, cfg)
		require.NoError(t, s.Err())
		kept, err := s.Get(GetRequest{Topic: "T", MaxMessages: 1000})
		require.NoError(t, err)
		assert.Len(t, kept.Records, len(texts))
		assert.EqualValues(t, len(texts)+1, s.Positions().Written, "the lost record keeps its position")
	})
}

func TestACopyOfTheSameSizeFencesItsOriginal(t *testing.T) {
	t.Parallel()
	cfg := zerosConfig(t)
	cfg.Dir = filepath.Join(cfg.Dir, "data")
	s := mustOpen(t, cfg)
	putUntilZeros(t, s, nil)
	require.NoError(t, os.Rename(cfg.Dir, cfg.Dir+".old"))
	require.NoError(t, os.CopyFS(cfg.Dir, os.DirFS(cfg.Dir+".old")))

	_, err := s.Append(t.Context(), batchOf(t, s, "T", 0, "lost"), AppendOptions{})
	assert.ErrorContains(t, err, "renamed or removed")
	mustKill(t, s)
}

func TestARepairedLogGetsZerosAgain(t *testing.T) {
	t.Parallel()
	cfg := zerosConfig(t)
	var disk faultyDisk
	s := mustOpenOn(t, cfg, disk.syncer())
	texts := putUntilZeros(t, s, nil)
	disk.fail.Store(&errFaulty)
	_, err := s.Append(t.Context(), batchOf(t, s, "T", 0, "unsynced"), AppendOptions{})
	require.ErrorIs(t, err, ErrFenced)
	disk.fail.Store(nil)
	require.NoError(t, s.Repair(t.Context()))

	texts = putUntilZeros(t, s, append(texts, "unsynced"))
	require.NoError(t, s.PowerOff())
	assertBodies(t, mustOpen(t, cfg), "T", 0, texts)
}

func TestASlaveWithZerosIsTruncatedAndFollowsAgain(t *testing.T) {
	t.Parallel()
	master, cfg := mustOpen(t, zerosConfig(t)), zerosConfig(t)
	cfg.ID = 1
	slave := mustOpen(t, cfg)
	texts := putUntilZeros(t, master, nil)
	follow(t, master, slave, 1)
	require.Positive(t, zerosIn(t, cfg.Dir, slave))
	mustKill(t, slave)

	cut, err := CutEnd(cfg, int64(len(texts))-2)
	require.NoError(t, err)
	assert.EqualValues(t, 2, cut)
	slave = mustOpen(t, cfg)
	follow(t, master, slave, 1)
	assertSameLog(t, master, slave)
}
