package store

import (
	"context"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq/message"
)

// The debt covers a checkpoint and its replacement, so neither may count twice after a crash.
func TestARestartKeepsTheRoom(t *testing.T) {
	for name, file := range map[string]string{
		"the log has passed the checkpoint": checkpointName,
		"an unfinished checkpoint":          checkpointName + tempSuffix,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				cfg := holdingConfig(t, 4<<20)
				s := mustOpen(t, cfg)
				fillWith(t, s, message.Record{Topic: "a"}, ForMessage)
				moveWholeLog(t, s, func() {})
				outdated, err := os.ReadFile(filepath.Join(cfg.Dir, checkpointName))
				require.NoError(t, err)
				moveWholeLog(t, s, func() {})
				before, unit := measuredRoom(t, s)
				require.Greater(t, int64(len(outdated)), 2*unit)
				require.NoError(t, s.Kill())
				require.NoError(t, os.WriteFile(filepath.Join(cfg.Dir, file), outdated, 0o600))

				s = mustOpen(t, cfg)
				defer mustClose(t, s)
				after, _ := measuredRoom(t, s)
				assert.Less(t, before-after, unit/2, "bytes of room that the restart has taken")
			})
		})
	}
}

// The debt covers one extent file, so a replay must not write a larger one.
func TestTheDebtCoversRebuiltQueues(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		cfg := holdingConfig(t, 16<<20)
		s := mustOpen(t, cfg)
		fillWith(t, s, message.Record{Topic: "a", Properties: message.PropUniqKey + "\x01id\x02"}, ForMessage)
		require.NoError(t, s.Kill())
		require.NoError(t, os.Remove(filepath.Join(cfg.Dir, checkpointName)))

		s = mustOpen(t, cfg)
		defer mustClose(t, s)
		before, unit := measuredRoom(t, s)
		moveWholeLog(t, s, func() {
			after, _ := measuredRoom(t, s)
			require.Less(t, before-after, unit/2, "bytes of room that the moves have taken")
		})
	})
}

// holdingConfig keeps all records of topic "a" under a limit.
func holdingConfig(t *testing.T, maxBytes int64) Config {
	cfg := testConfig(t)
	cfg.MaxBytes = maxBytes
	cfg.FileSize = maxBytes / filesPerLimit
	cfg.MinFreeBytes = -1
	cfg.ReplicateInReserve = true
	cfg.Rules = func() map[QueueID]Rule { return map[QueueID]Rule{{Topic: "a"}: {Hold: true}} }
	return cfg
}

// measuredRoom returns the room and the unit of a store's only limit.
func measuredRoom(t *testing.T, s *Store) (room, unit int64) {
	require.NoError(t, s.Measure(t.Context()))
	state := s.guard.ledger.state()
	return state.Limits[0].Room(state.Load), state.Limits[0].Unit()
}

// moveWholeLog appends garbage to a full store until the cleaner has passed all present records.
func moveWholeLog(t *testing.T, s *Store, afterStep func()) {
	for end := s.Positions().Written; s.Positions().Min <= end; {
		fillWith(t, s, message.Record{Topic: "garbage", Body: make([]byte, 1000)}, ForDelivery)
		require.NoError(t, s.Carry(t.Context(), func(ctx context.Context, b *Batch) error {
			_, err := s.Append(ctx, b, AppendOptions{Purpose: ForCleaning})
			return err
		}))
		pass(2 * DefaultCleanInterval)
		afterStep()
	}
}
