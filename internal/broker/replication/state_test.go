package replication

import (
	"encoding/json"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq/internal/concurrency/slowlock"
	"github.com/pocketmq/pocketmq/internal/disk/statefile"
	"github.com/pocketmq/pocketmq/internal/disk/vfs"
	"github.com/pocketmq/pocketmq/store"
)

// A life that begins on a full disk is not stored, and what its end stores says nothing
// of the life before it, which was killed and had not synced.
func TestAnUnsavedIncarnationKeepsThePreviousOne(t *testing.T) {
	for name, x := range map[string]struct {
		end   func(*State) error
		clean bool
	}{
		"closed":         {func(s *State) error { return s.MarkClosed(false) }, bootID != ""}, // the kernel still has it
		"power was lost": {(*State).MarkPowerLost, false},
		"stored later, then closed": {func(r *State) error {
			if err := r.saveElection(*r.saved.Load().Failover); err != nil {
				return err
			}
			return r.MarkClosed(false)
		}, bootID != ""},
	} {
		t.Run(name, func(t *testing.T) {
			disk := new(store.Disk)
			r := &State{file: statefile.New(filepath.Join(t.TempDir(), "replication.json"), false), turn: slowlock.New()}
			faulty := vfs.Durable().On(disk)
			r.file.On(&faulty)
			r.saved.Store(new(savedState))
			before, stored, err := r.nextIncarnation(false, 10)
			require.NoError(t, err)
			require.True(t, stored)
			file, _, err := r.file.Load()
			require.NoError(t, err)

			disk.Full(true)
			r.newLog = true
			_, _, err = r.nextIncarnation(true, 10)
			r.newLog = false
			require.Error(t, err, "its log was recreated")
			life, stored, err := r.nextIncarnation(true, 10)
			require.NoError(t, err)
			assert.False(t, stored)
			assert.Equal(t, life.Incarnation, r.incarnation())
			assert.Contains(t, life.Before, before.Incarnation)

			disk.Full(false)
			require.NoError(t, x.end(r))
			again, _, err := r.file.Load()
			require.NoError(t, err)
			if name == "closed" {
				assert.Equal(t, string(file), string(again))
			}
			var s savedState
			require.NoError(t, json.Unmarshal(again, &s))
			r.saved.Store(&s)
			r.incarnationUnsaved = false
			next, _, err := r.nextIncarnation(true, 10)
			require.NoError(t, err)
			assert.Equal(t, x.clean, next.Clean)
		})
	}
}
