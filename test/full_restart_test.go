package pocketmq_test

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/store"
)

// A process can die while it replaces a file. Cluster.Kill lets such a replacement finish.
func TestAnUnfinishedReplacementTakesNoRoomAfterARestart(t *testing.T) {
	files := map[string]string{
		"checkpoint": "checkpoint.tmp",
		"snapshot":   "state/snapshot.tmp",
		"table":      "config/delayOffset.json.tmp",
		"backup":     "config/delayOffset.json.bak.tmp",
	}
	eachInBubble(t, files, func(t *testing.T, file string) {
		const size = 1 << 20
		c := run(t, pocketmq.ClusterConfig{Dir: t.TempDir(), Durable: true, MaxBytes: smallLimit, Topics: map[string]int{"T": 1}})
		time.Sleep(time.Minute)
		before := c.Master("broker-a").Metrics().Store.RoomBytes
		path := filepath.Join(c.Master("broker-a").Dir(), file)
		require.NoError(t, c.Kill("broker-a", 0))
		require.NoError(t, os.MkdirAll(filepath.Dir(path), 0o700))
		require.NoError(t, os.WriteFile(path, make([]byte, size), 0o600))

		require.NoError(t, c.Restart(t.Context(), "broker-a", 0))
		assert.NoFileExists(t, path)
		time.Sleep(store.DefaultCleanInterval) // far from the limit, the next measurement is the periodic one
		assert.InDelta(t, before, c.Master("broker-a").Metrics().Store.RoomBytes, size/8)
	})
}
