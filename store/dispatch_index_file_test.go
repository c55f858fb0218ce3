package store

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq/internal/disk/vfs"
	"github.com/pocketmq/pocketmq/store/internal/keyindex"
)

// indexedDir fills a store with several index files of several runs, sealed
// tables and a table, and closes it.
func indexedDir(t *testing.T, cfg Config) *keyedLog {
	t.Helper()
	l := &keyedLog{t: t, rng: newSeed(t)}
	s := mustOpen(t, cfg)
	for range 3 {
		l.append(s, 400)
		settle(t, s)
	}
	l.append(s, 150)
	for unsealedEntries(s) < 20 { // by chance it has just been sealed
		l.append(s, 1)
	}
	require.Greater(t, len(indexState(s).Files), 2)
	require.NoError(t, s.Close())
	return l
}

func TestEmptyIndexFilesDoNotStopOpen(t *testing.T) {
	zeros := make([]byte, 1<<16)
	synctest.Test(t, func(t *testing.T) {
		original := indexConfig(t)
		l := indexedDir(t, original)
		last := uint32(len(indexFiles(t, original.Dir)) - 1)
		for name, change := range map[string]func(cfg Config){
			"zero-filled next":  func(cfg Config) { writeFile(t, indexPath(cfg, last+1), zeros) },
			"zero-length next":  func(cfg Config) { writeFile(t, indexPath(cfg, last+1), nil) },
			"zero-filled last":  func(cfg Config) { writeFile(t, indexPath(cfg, last), zeros) },
			"zero-length last":  func(cfg Config) { writeFile(t, indexPath(cfg, last), nil) },
			"zero-filled first": func(cfg Config) { writeFile(t, indexPath(cfg, 0), zeros) },
			"of another making": func(cfg Config) { flip(t, indexPath(cfg, 1), 10) },
			"cut short":         func(cfg Config) { require.NoError(t, os.Truncate(indexPath(cfg, 1), 5000)) },
			"deleted first":     func(cfg Config) { require.NoError(t, os.Remove(indexPath(cfg, 0))) },
			"deleted last":      func(cfg Config) { require.NoError(t, os.Remove(indexPath(cfg, last))) },
			"deleted folder":    func(cfg Config) { require.NoError(t, os.RemoveAll(filepath.Join(cfg.Dir, indexName))) },
			"a foreign file":    func(cfg Config) { writeFile(t, filepath.Join(cfg.Dir, indexName, "notes.txt"), nil) },
		} {
			for _, clean := range []bool{true, false} {
				cfg := original
				cfg.Dir = copyDir(t, original.Dir)
				here := &keyedLog{t: t, rng: l.rng, all: slices.Clone(l.all)}
				if !clean {
					s := mustOpen(t, cfg)
					here.append(s, 50)
					mustKill(t, s)
				}
				change(cfg)
				s := mustOpen(t, cfg)
				require.NoError(t, s.Err(), name)
				here.compare(s)
				here.append(s, 200)
				settle(t, s)
				here.compare(s)
				mustClose(t, s)
			}
		}
	})
}

// Derived files may be replaced by older copies, one or all of them.
func TestOlderCopiesOfDerivedFilesAreRejected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := indexConfig(t)
		l := indexedDir(t, cfg)
		old := copyDir(t, cfg.Dir)
		s := mustOpen(t, cfg)
		l.append(s, 300)
		settle(t, s)
		l.append(s, 50)
		mustClose(t, s)
		for mask := range 1 << 3 {
			unclean := mask%3 == 0
			mixed := cfg
			mixed.Dir = copyDir(t, cfg.Dir)
			for i, name := range []string{indexName, checkpointName, queuesName} {
				if mask>>i&1 == 1 {
					require.NoError(t, os.RemoveAll(filepath.Join(mixed.Dir, name)))
					if info, err := os.Stat(filepath.Join(old, name)); err == nil && info.IsDir() {
						require.NoError(t, os.CopyFS(filepath.Join(mixed.Dir, name), os.DirFS(filepath.Join(old, name))))
					} else {
						data, err := os.ReadFile(filepath.Join(old, name))
						require.NoError(t, err)
						writeFile(t, filepath.Join(mixed.Dir, name), data)
					}
				}
			}
			here := &keyedLog{t: t, rng: l.rng, all: slices.Clone(l.all)}
			for range 2 {
				s := mustOpen(t, mixed)
				require.NoError(t, s.Err())
				here.compare(s)
				require.NoError(t, s.Check(t.Context()), "mask %b", mask)
				here.append(s, 120)
				settle(t, s)
				here.compare(s)
				if unclean {
					mustKill(t, s)
				} else {
					mustClose(t, s)
				}
			}
		}
	})
}

func TestCorruptRunIsReportedAndRebuiltAfterAnyKindOfStop(t *testing.T) {
	query := func(s *Store, l *keyedLog) (err error) {
		for i := 0; i < len(l.all) && err == nil; i++ {
			_, err = s.QueryKey(context.Background(), KeyQuery{Topic: "T", Key: fmt.Sprint("U", i), Max: 5})
		}
		return err
	}
	check := func(s *Store, _ *keyedLog) error { return s.Check(context.Background()) }
	synctest.Test(t, func(t *testing.T) {
		original := indexConfig(t)
		l := indexedDir(t, original)
		// The header of the first run, its only data block, and the next run.
		for i, at := range []int{vfs.BlockSize + 9, vfs.BlockSize + 50, 2*vfs.BlockSize - 5, 2*vfs.BlockSize + 1, 2*vfs.BlockSize + 300, 3*vfs.BlockSize + 20, 4*vfs.BlockSize + 40} {
			find, end := query, (*Store).Close
			if i%2 == 1 {
				find = check
			}
			if i/2%2 == 1 {
				end = (*Store).Kill
			}
			cfg := original
			cfg.Dir = copyDir(t, original.Dir)
			flip(t, indexPath(cfg, 1), at)
			s := mustOpen(t, cfg)
			err := find(s, l)
			require.ErrorIs(t, err, ErrDamaged, "byte %d", at)
			assert.Contains(t, err.Error(), indexPath(cfg, 1), "byte %d", at)
			require.NoError(t, end(s))
			s = mustOpen(t, cfg)
			l.compare(s)
			mustClose(t, s)
		}
	})
}

func TestErrorNamesAnIndexFileDeletedWhileOpen(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := indexConfig(t)
		l := indexedDir(t, cfg)
		s := mustOpen(t, cfg)
		require.NoError(t, os.Rename(indexPath(cfg, 0), indexPath(cfg, 0)+"-"))
		_, err := s.QueryKey(t.Context(), KeyQuery{Topic: "T", Key: "missing"})
		require.ErrorIs(t, err, keyindex.ErrCorrupt)
		assert.Contains(t, err.Error(), indexPath(cfg, 0))
		require.ErrorIs(t, s.Check(t.Context()), keyindex.ErrCorrupt)
		require.NoError(t, s.Kill())
		s = mustOpen(t, cfg)
		l.compare(s)
	})
}

// The directory is copied at each step of a workload and each copy opened.
func TestKeysAreTheSameAfterACrashAtAnyPoint(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := indexConfig(t)
		cfg.tableEntries = 20
		l := &keyedLog{t: t, rng: newSeed(t)}
		s := mustOpen(t, cfg)
		crash := func() {
			copied := cfg
			copied.Dir = copyDir(t, cfg.Dir)
			s := mustOpen(t, copied)
			l.compare(s)
			require.NoError(t, s.Check(t.Context()))
			require.NoError(t, s.Kill())
		}
		for range 12 {
			l.append(s, 1+l.rng.IntN(60))
			crash()
			require.NoError(t, s.Sync(t.Context()))
			crash()
			settle(t, s)
			crash()
			l.append(s, l.rng.IntN(5))
			if l.rng.IntN(3) == 0 {
				time.Sleep(DefaultCheckpointInterval)
				synctest.Wait()
				crash()
			}
		}
	})
}

func TestCheckFindsEveryKindOfWrongIndex(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := indexConfig(t)
		indexedDir(t, cfg)
		for name, row := range map[string]struct {
			corrupt func(st *keyindex.State, x *keyindex.Table)
			says    string
		}{
			"another hash":     {func(st *keyindex.State, x *keyindex.Table) { x.Chunks()[0][3].Hash++ }, "the index has key hashes"},
			"another position": {func(st *keyindex.State, x *keyindex.Table) { x.Chunks()[0][0].Position += 2 }, "the index has key hashes"},
			"another time":     {func(st *keyindex.State, x *keyindex.Table) { x.Chunks()[0][3].Time++ }, "store time"},
			"entry missing": {func(st *keyindex.State, x *keyindex.Table) {
				*x = keyindex.NewTable(x.First, x.FirstTime, x.Chunks()[0][1:])
			}, "the index has key hashes"},
			"entry too many":      {func(st *keyindex.State, x *keyindex.Table) { x.Add(x.Last, x.LastTime, []uint32{7}) }, "the index has key hashes"},
			"run missing":         {func(st *keyindex.State, x *keyindex.Table) { st.Runs = slices.Delete(st.Runs, 1, 2) }, "the index has key hashes"},
			"table missing":       {func(st *keyindex.State, x *keyindex.Table) { *x = keyindex.Table{} }, "the index has key hashes"},
			"run of other bounds": {func(st *keyindex.State, x *keyindex.Table) { st.Runs[len(st.Runs)-1].Span.Last++ }, "not the header"},
			"run of another file": {func(st *keyindex.State, x *keyindex.Table) { st.Runs[0].File = st.Files[1].Number }, "not the header"},
		} {
			copied := cfg
			copied.Dir = copyDir(t, cfg.Dir)
			s := mustOpen(t, copied)
			require.NotZero(t, unsealedEntries(s))
			require.NoError(t, s.Check(t.Context()))
			synctest.Wait() // the janitor is idle
			st := indexState(s)
			row.corrupt(&st, &st.Tables[len(st.Tables)-1])
			require.NoError(t, s.index.Close())
			require.True(t, s.index.LoadReadOnly(st, 1), name)
			err := s.Check(t.Context())
			require.ErrorIs(t, err, ErrDamaged, name)
			assert.Contains(t, err.Error(), row.says, name)
			require.NoError(t, s.Kill())
		}
	})
}

func TestIndexFollowsTheDeletionOfOldFiles(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := indexConfig(t)
		cfg.Retention, cfg.FileSize = time.Hour, MinFileSize
		l := indexedDir(t, cfg)
		s := mustOpen(t, cfg)
		time.Sleep(50 * time.Minute)
		l.append(s, 600)
		settle(t, s)
		before := len(indexFiles(t, cfg.Dir))
		time.Sleep(20 * time.Minute)
		synctest.Wait()
		first := s.Positions().Min
		require.Greater(t, first, int64(1))
		kept := &keyedLog{t: t, rng: l.rng, all: slices.Clone(l.all[first-1:])}
		kept.compare(s)
		require.NoError(t, s.Check(t.Context()))
		assert.Less(t, len(indexFiles(t, cfg.Dir)), before)
		for _, r := range indexState(s).Runs {
			assert.GreaterOrEqual(t, r.Span.Last, first)
		}
		copied := cfg // before a checkpoint that does not name the removed files
		copied.Dir = copyDir(t, cfg.Dir)
		for _, cfg := range []Config{copied, cfg} {
			if cfg.Dir == s.cfg.Dir {
				mustClose(t, s)
			}
			s := mustOpen(t, cfg)
			require.GreaterOrEqual(t, s.checkpointer.last.position.Load(), int64(len(indexedBefore(l))), "the checkpoint is used")
			kept.compare(s)
			mustClose(t, s)
		}

		s = mustOpen(t, cfg)
		time.Sleep(2 * time.Hour)
		synctest.Wait()
		assert.Empty(t, indexState(s).Runs)
		assert.Zero(t, unsealedEntries(s))
		assert.LessOrEqual(t, len(indexFiles(t, cfg.Dir)), 1)
		rest := &keyedLog{t: t, rng: l.rng}
		rest.append(s, 300)
		settle(t, s)
		rest.compare(s)
		mustClose(t, s)
		rest.compare(mustOpen(t, cfg))
	})
}

// indexedBefore are the records of indexedDir.
func indexedBefore(l *keyedLog) []keyed { return l.all[:1350] }

func TestFailedSyncOfTheIndexStaysAFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := indexConfig(t)
		var disk faultyDisk
		s := mustOpenOn(t, cfg, disk.syncer())
		l := &keyedLog{t: t, rng: newSeed(t)}
		l.append(s, 300)
		settle(t, s)
		cause := errors.New("no medium found")
		disk.fail.Store(&cause)
		require.ErrorIs(t, s.index.Sync(), cause)
		disk.fail.Store(nil)
		require.ErrorIs(t, s.index.Sync(), cause, "the kernel may have dropped the run")
		require.ErrorIs(t, s.Close(), cause)
		l.compare(mustOpen(t, cfg))
	})
}
