package pocketmq_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/testutil/testenv"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// TestTableAgainstAMap writes through two tables under kills, power loss, failover,
// compaction and retention. Every table, and a map kept from a watch, must equal the model.
func TestTableAgainstAMap(t *testing.T) {
	t.Parallel()
	testenv.Histories(t, testenv.Seeds(1, testenv.Size(1, 3)), runTableModel)
}

func runTableModel(t *testing.T, rec *testenv.Run) {
	rng, members := rand.New(rand.NewPCG(rec.Seed, 0)), int64(rec.Seed%3)+1
	cfg := pocketmq.BrokerConfig{Flush: pocketmq.SyncFlush, CommitLogFileSize: 8 << 10, Retention: 30 * time.Second, MinFreeBytes: -1, TombstoneRetention: time.Second}
	if members == 3 {
		cfg.Failover, cfg.Replication = true, pocketmq.SyncReplication
	}
	c := tableCluster(t, pocketmq.ClusterConfig{Logger: rec.Logger(), Dir: t.TempDir(), Groups: rig.Pair(int(members-1), cfg)}, 2)
	writers, follower := []*pocketmq.Table{startTable(t, c), startTable(t, c)}, startTable(t, c)

	var wg sync.WaitGroup
	var mu sync.Mutex // guards watched
	watched, model := map[string]string{}, map[string]string{}
	ctx, cancel := context.WithCancel(t.Context())
	defer wg.Wait()
	defer cancel()
	wg.Go(func() {
		for change, err := range follower.Watch(ctx) {
			mu.Lock()
			if change.Deleted {
				delete(watched, change.Key)
			} else if err == nil && !change.CaughtUp {
				watched[change.Key] = string(change.Value)
			}
			mu.Unlock()
		}
	})

	// write repeats a change until it is acknowledged, so that the model is exact.
	write := func(step int) {
		table, key, deletes := writers[rng.IntN(2)], fmt.Sprint("key ", rng.IntN(12)), rng.IntN(4) == 0
		value := fmt.Sprint(step, strings.Repeat("x", rng.IntN(600)))
		change := func() error { return table.Put(ctx, key, []byte(value)) }
		model[key] = value
		if deletes {
			delete(model, key)
			change = func() error { return table.Delete(ctx, key) }
		}
		for attempt := 0; ; attempt++ {
			err := change()
			rec.Op("step %d: write %s, deleting: %t: %v", step, key, deletes, err)
			if err == nil {
				break
			}
			require.Less(t, attempt, 20, "step %d: %v", step, err)
			time.Sleep(time.Second)
		}
		got, ok := table.Get(key)
		require.Equal(t, !deletes, ok, "step %d", step)
		require.Equal(t, model[key], string(got), "step %d", step)
	}
	for step := range 80 {
		switch rng.IntN(16) {
		case 0:
			id, stop, down := rng.Int64N(members), c.Kill, time.Duration(rng.IntN(15))*time.Second
			if rng.IntN(2) == 0 {
				id = c.Master("broker-a").ID()
			}
			if rng.IntN(2) == 0 {
				stop = c.PowerOff
			}
			rec.Op("step %d: stop member %d for %v", step, id, down)
			require.NoError(t, stop("broker-a", id))
			var restart sync.WaitGroup
			restart.Go(func() {
				time.Sleep(down)
				assert.NoError(t, c.Restart(ctx, "broker-a", id))
			})
			write(step)
			restart.Wait()
			rig.AwaitGroup(t, c)
		case 1:
			rec.Op("step %d: compact", step)
			time.Sleep(2 * time.Second) // expires the tombstones
			require.NoError(t, c.Admin().Compact(ctx, "KV"))
		case 2:
			time.Sleep(time.Duration(rng.IntN(60)) * time.Second)
		case 3:
			rec.Op("step %d: replace the first table", step)
			require.NoError(t, writers[0].Close())
			writers[0] = startTable(t, c)
			require.Equal(t, model, tableContent(writers[0]), "step %d: a new table", step)
		case 4:
			rec.Op("step %d: sync the second table", step)
			require.NoError(t, writers[1].Sync(ctx))
			require.Equal(t, model, tableContent(writers[1]), "step %d: after Sync", step)
		default:
			write(step)
		}
	}
	time.Sleep(time.Minute)
	synctest.Wait()
	assert.Equal(t, model, tableContent(follower), "a table that only follows")
	assert.Equal(t, model, tableContent(startTable(t, c)), "a new table")
	mu.Lock()
	defer mu.Unlock()
	assert.Equal(t, model, watched, "the watch")
}
