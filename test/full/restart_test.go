package full_test

import (
	"os"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/store"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// A process can die while it replaces a file. Cluster.Kill lets such a replacement finish.
func TestAnUnfinishedReplacementTakesNoRoomAfterARestart(t *testing.T) {
	files := map[string]string{
		"checkpoint": "checkpoint.tmp",
		"snapshot":   "state/snapshot.tmp",
		"table":      "config/delayOffset.json.tmp",
		"backup":     "config/delayOffset.json.bak.tmp",
	}
	rig.EachInBubble(t, files, func(t *testing.T, file string) {
		const size = 1 << 20
		c := rig.Run(t, pocketmq.ClusterConfig{Dir: t.TempDir(), Durable: true, MaxBytes: rig.SmallLimit, Topics: map[string]int{"T": 1}})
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

// A step of the cleaner indexes the keys of its copies. Waiting messages are not indexed, so the log's average has too few.
func TestARestartKeepsTheRoomForTheKeysOfWaitingMessages(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		r := rig.NewRemedyBroker(t, nil, func(cfg *pocketmq.ClusterConfig) { cfg.MaxBytes = 2 * rig.SmallLimit })
		keys := shortKeys()
		for i := range 280 {
			m := &pocketmq.Message{Topic: "T", Keys: keys, Body: []byte("x"), Delay: time.Duration(i%2) * time.Hour}
			require.NoError(t, rig.ErrorOf(r.Producer.Send(t.Context(), m)))
			time.Sleep(100 * time.Millisecond)
		}
		room := func() int64 {
			time.Sleep(time.Minute)
			return r.Cluster.Master("broker-a").Metrics().Store.RoomBytes
		}
		before := room()
		require.Positive(t, before)

		rig.CrashAndRestart(t, r.Cluster)
		assert.InDelta(t, before, room(), 100<<10)
	})
}

// Otherwise sends and new metadata take the room by which the cleaner's share grows when they are due.
func TestTheCleanersShareIncludesTheKeysOfWaitingMessages(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		r := rig.NewRemedyBroker(t, nil)
		for range 30 {
			m := &pocketmq.Message{Topic: "T", Keys: shortKeys(), Body: []byte("x"), Delay: time.Hour}
			require.NoError(t, rig.ErrorOf(r.Producer.Send(t.Context(), m)))
		}
		for range 50 { // near the limit, the room is counted and not estimated
			require.NoError(t, r.Send())
		}
		time.Sleep(time.Minute)
		before := r.Cluster.Master("broker-a").Metrics().Store.RoomBytes
		require.Positive(t, before)
		time.Sleep(time.Hour)
		assert.Less(t, before-r.Cluster.Master("broker-a").Metrics().Store.RoomBytes, int64(48<<10), "bytes of room that the deliveries have taken")
	})
}

func shortKeys() []string {
	keys := make([]string, manyKeys)
	for i := range keys {
		keys[i] = strconv.FormatInt(int64(i), 36)
	}
	return keys
}
