package store

import (
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func putEverySecond(t *testing.T, s *Store, records int) {
	t.Helper()
	for range records {
		put(t, s, "T", 0, "record")
		time.Sleep(time.Second)
		synctest.Wait()
	}
}

// A shortened log has lost its own evidence, so neither file may wait for more records.
func TestCheckpointOrSyncedMarkAloneRevealsAShortenedLog(t *testing.T) {
	for name, lost := range map[string]func(Config) string{"mark lost": syncedPath, "checkpoint lost": checkpointPath} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				cfg := testConfig(t)
				cfg.SyncFlush = true
				cfg.FileSize = DefaultFileSize
				s := mustOpen(t, cfg)
				putEverySecond(t, s, 60)
				path := lastSegment(t, cfg.Dir)
				earlier := s.log.Size()
				putEverySecond(t, s, int(DefaultCheckpointInterval/time.Second)+1)
				require.NoError(t, s.PowerOff())
				require.NoError(t, os.Remove(lost(cfg)))
				require.NoError(t, os.Truncate(path, earlier))

				s = mustOpen(t, cfg)
				assert.ErrorIs(t, s.Err(), ErrReadOnly)
				require.NoError(t, s.Close())
			})
		})
	}
}
