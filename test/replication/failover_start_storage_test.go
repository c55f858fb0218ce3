package replication_test

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

func TestAStartThatCannotStoreAnElectionFailsWithTheCause(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		cfg := pocketmq.ClusterConfig{Dir: t.TempDir(), Groups: rig.Trio()}
		rig.Stop(t, rig.Run(t, cfg))
		next := filepath.Join(cfg.Dir, "controller", "broker-a.json.tmp")
		require.NoError(t, os.MkdirAll(filepath.Join(next, "in the way"), 0o750))
		begun := time.Now()
		_, err := rig.StartCluster(t.Context(), t, cfg)
		require.ErrorIs(t, err, pocketmq.ErrFenced)
		assert.ErrorContains(t, err, "controller/broker-a cannot write")
		assert.ErrorContains(t, err, next)
		assert.Equal(t, 7*time.Second, time.Since(begun))

		require.NoError(t, os.RemoveAll(next))
		rig.SendNow(t, rig.Producer(t, rig.Run(t, cfg), pocketmq.ProducerConfig{}), rig.Text("T", "x"))
	})
}

// onFullDisks is a group with failover whose members with these IDs have no free space.
func onFullDisks(t *testing.T, ids string) pocketmq.ClusterConfig {
	gs := rig.Trio()
	gs[0].Config.FreeBytes = func(dir string) (int64, error) {
		if strings.Contains(ids, dir[len(dir)-1:]) {
			return 0, nil
		}
		return 1 << 40, nil
	}
	return pocketmq.ClusterConfig{Dir: t.TempDir(), Groups: gs}
}

func TestAFailoverGroupOnFullDisksStartsOrFailsWithTheCause(t *testing.T) {
	t.Parallel()
	for _, full := range []string{"012", "12", "01", "0", "2"} {
		t.Run(full, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
				defer cancel()
				c, err := rig.StartCluster(ctx, t, onFullDisks(t, full))
				if err != nil {
					assert.ErrorIs(t, err, pocketmq.ErrDiskFull)
					assert.NotEqual(t, "2", full, "two healthy members suffice")
					return
				}
				defer rig.Stop(t, c)
				assert.NotNil(t, c.Master("broker-a"))
			})
		})
	}
}
