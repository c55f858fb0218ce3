package pocketmq_test

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/store"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

func TestASecondClusterGetsErrInUseAndChangesNothing(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		dir := t.TempDir()
		c := rig.Run(t, pocketmq.ClusterConfig{Dir: dir, Groups: groups("b")})
		synctest.Wait()
		before := tree(t, dir)
		_, err := rig.StartCluster(t.Context(), t, pocketmq.ClusterConfig{
			Dir: dir, Groups: groups("a", "b"), CompactedTopics: map[string]int{"KV": 1},
			Transport: c.Transport(), NameServerAddrs: c.NameServerAddrs(),
		})
		assert.ErrorIs(t, err, pocketmq.ErrInUse)
		assert.ErrorIs(t, err, store.ErrInUse)
		assert.Equal(t, before, tree(t, dir))
	})
}

func TestAClusterReleasesItsDirectoryLast(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		dir := t.TempDir()
		proceed := make(chan struct{})
		c, err := rig.StartCluster(t.Context(), t, pocketmq.ClusterConfig{Dir: dir, OnEvent: func(pocketmq.Event) { <-proceed }})
		require.NoError(t, err)
		closed := make(chan error)
		go func() { closed <- c.Close() }()
		synctest.Wait() // the servers have stopped
		_, err = store.Inspect(t.Context(), c.Broker("broker-a", 0).Dir())
		assert.ErrorIs(t, err, pocketmq.ErrInUse)
		close(proceed)
		require.NoError(t, <-closed)
	})
}

func TestWaitForDirWaitsUntilTheDirectoryIsFreeOrTheContextEnds(t *testing.T) {
	for _, group := range []string{"broker-a", "renamed"} {
		t.Run(group, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				var log logText
				cfg := pocketmq.ClusterConfig{Dir: t.TempDir(), Groups: groups(group), WaitForDir: true, Logger: slog.New(slog.NewTextHandler(&log, nil))}
				first := rig.Run(t, pocketmq.ClusterConfig{Dir: cfg.Dir})
				ctx, cancel := context.WithTimeout(t.Context(), time.Second)
				defer cancel()
				_, err := rig.StartCluster(ctx, t, cfg)
				require.ErrorIs(t, err, pocketmq.ErrInUse)
				require.ErrorIs(t, err, context.DeadlineExceeded)
				assert.NoDirExists(t, filepath.Join(cfg.Dir, "renamed-0"))
				assert.Equal(t, 1, log.count("waiting for the directory"))

				free := time.Now().Add(time.Second)
				time.AfterFunc(time.Second, func() { assert.NoError(t, first.Close()) })
				rig.Run(t, cfg)
				assert.WithinRange(t, time.Now(), free, free.Add(100*time.Millisecond))
			})
		})
	}
}

func TestClustersWithDifferentBrokerGroupsStillShareADirectory(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		dir := t.TempDir()
		a := rig.Run(t, pocketmq.ClusterConfig{Dir: dir, Groups: groups("a")})
		b := rig.Run(t, pocketmq.ClusterConfig{Dir: dir, Groups: groups("b")})
		assert.ErrorIs(t, b.AddGroup(t.Context(), pocketmq.BrokerGroup{Name: "a"}), pocketmq.ErrInUse)
		for _, c := range []*pocketmq.Cluster{a, b} {
			assert.NoError(t, rig.ErrorOf(rig.Producer(t, c, pocketmq.ProducerConfig{}).Send(t.Context(), rig.Text("T", "x"))))
		}
	})
}

func TestAClusterStartsWhereItCannotCreateItsLockFile(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		cfg := pocketmq.ClusterConfig{Dir: t.TempDir()}
		require.NoError(t, os.Mkdir(filepath.Join(cfg.Dir, "cluster.lock"), 0o750))
		rig.Run(t, cfg)
		_, err := rig.StartCluster(t.Context(), t, cfg)
		assert.ErrorIs(t, err, pocketmq.ErrInUse)
	})
}

// A removed lock file stands for a file system whose locks do not exclude.
func TestASecondOwnerFencesTheFirstBeforeItOverwritesAMessage(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("Windows removes no locked file")
	}
	for _, durable := range []bool{true, false} {
		t.Run(fmt.Sprint("durable=", durable), func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				cfg := pocketmq.ClusterConfig{Dir: t.TempDir(), Durable: durable, Topics: map[string]int{"T": 1}}
				send := func(c *pocketmq.Cluster, body string) error {
					time.Sleep(time.Millisecond)
					return rig.ErrorOf(rig.Producer(t, c, pocketmq.ProducerConfig{}).Send(t.Context(), rig.Text("T", "%s", body)))
				}
				first, err := rig.StartCluster(t.Context(), t, cfg)
				require.NoError(t, err)
				defer first.Close()
				dir := first.Broker("broker-a", 0).Dir()
				require.NoError(t, os.Remove(filepath.Join(dir, "LOCK")))
				require.NoError(t, send(first, "1"), "a missing file shows no other owner")

				next := rig.Run(t, cfg)
				require.NoError(t, send(next, "2"))
				rig.Stop(t, next)
				before := tree(t, dir)
				assert.ErrorIs(t, send(first, "refused"), pocketmq.ErrFenced)
				assert.ErrorIs(t, first.Broker("broker-a", 0).Status().Err, pocketmq.ErrInUse)
				time.Sleep(time.Minute)
				assert.ErrorIs(t, first.Close(), pocketmq.ErrInUse)
				assert.Equal(t, before, tree(t, dir))
				assert.Equal(t, []string{"1", "2"}, rig.ContentAt(t, rig.Run(t, cfg), 0))
			})
		})
	}
}
