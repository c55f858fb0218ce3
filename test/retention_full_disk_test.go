package pocketmq_test

import (
	"context"
	"crypto/rand"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// fullDiskCase is one way in which a backlog of group g in topic T ends on a disk without a free byte.
type fullDiskCase struct {
	failover, slave, pop, restart bool
	end                           func(*retentionRig) error
}

func fullDiskCases() map[string]fullDiskCase {
	admin := func(f func(context.Context, *pocketmq.Admin) error) func(*retentionRig) error {
		return func(r *retentionRig) error { return f(r.t.Context(), r.c.Admin()) }
	}
	cases := make(map[string]fullDiskCase)
	for name, end := range map[string]func(*retentionRig) error{
		"consume":             func(r *retentionRig) error { assert.Len(r.t, r.receive("T"), fullDiskBacklog); return nil },
		"skip":                admin(func(ctx context.Context, a *pocketmq.Admin) error { return a.SkipBacklog(ctx, "g", "T") }),
		"delete group":        admin(func(ctx context.Context, a *pocketmq.Admin) error { return a.DeleteGroup(ctx, "g") }),
		"delete topic":        admin(func(ctx context.Context, a *pocketmq.Admin) error { return a.DeleteTopic(ctx, "T") }),
		"delete subscription": admin(func(ctx context.Context, a *pocketmq.Admin) error { return a.DeleteSubscription(ctx, "g", "T") }),
	} {
		cases[name] = fullDiskCase{end: end}
		cases[name+" after a restart"] = fullDiskCase{end: end, restart: true}
		cases[name+" with failover"] = fullDiskCase{end: end, failover: true}
		cases[name+" after a restart with a slave"] = fullDiskCase{end: end, slave: true, restart: true}
		cases[name+" after a restart with failover"] = fullDiskCase{end: end, failover: true, restart: true}
		if name != "consume" { // POP writes to the log
			cases[name+" with POP"] = fullDiskCase{end: end, pop: true}
		}
	}
	return cases
}

const fullDiskBacklog = 100

// run fills the disks of all members, and expects the broker group to accept sends again by itself.
func (tc fullDiskCase) run(t *testing.T, dir string, fill func(*retentionRig)) {
	r := newRetentionRig(t, pocketmq.BrokerConfig{KeepUnconsumed: true, MinFreeBytes: 256 << 10}, func(cfg *pocketmq.ClusterConfig) {
		cfg.Dir = dir
		if tc.failover {
			rig.WithFailover(cfg)
		} else if tc.slave {
			cfg.Groups[0].Slaves = 1
		}
	})
	r.consume(pocketmq.ConsumerConfig{Group: "g", Pop: tc.pop})
	body := make([]byte, 12<<10)
	_, _ = rand.Read(body) // it must not compress
	for range fullDiskBacklog {
		_, err := r.p.Send(t.Context(), &pocketmq.Message{Topic: "T", Body: body})
		require.NoError(t, err)
	}
	if tc.pop {
		popper, err := r.c.StartSimpleConsumer(t.Context(), pocketmq.SimpleConsumerConfig{Group: "g", Subscriptions: rig.All("T")})
		require.NoError(t, err)
		_, err = popper.Receive(t.Context(), 2, 20*time.Second)
		require.NoError(t, err)
		require.NoError(t, popper.Close())
	}
	time.Sleep(20 * time.Second)
	fill(r)
	if tc.restart {
		members := int64(len(slices.Collect(r.c.Brokers())))
		for id := range members {
			require.NoError(t, r.c.Kill("broker-a", id))
		}
		for id := range members {
			require.NoError(t, r.c.Restart(t.Context(), "broker-a", id))
		}
	}
	time.Sleep(rig.PastRetention)
	_, err := r.p.Send(t.Context(), rig.Text("noise", "refused"))
	require.ErrorIs(t, err, pocketmq.ErrDiskFull)
	require.EqualValues(t, fullDiskBacklog, r.stored("T"))

	require.NoError(t, tc.end(r))
	time.Sleep(2 * rig.PastRetention)
	r.noise(5)
	for b := range r.c.Brokers() {
		assert.Less(t, b.Metrics().Store.LogBytes, int64(fullDiskBacklog*len(body)/2), "member %d", b.ID())
	}
}

func TestADiskWithoutAFreeByteRecoversOnceItsMessagesMayGo(t *testing.T) {
	t.Parallel()
	for name, tc := range fullDiskCases() {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				tc.run(t, t.TempDir(), func(r *retentionRig) {
					for b := range r.c.Brokers() {
						require.NoError(t, r.c.FullDisk("broker-a", b.ID(), true))
					}
				})
			})
		})
	}
}

// .ci/long smalldisk mounts the file system. The cases share it, so they run one by one.
func TestARealDiskWithoutAFreeByteRecoversOnceItsMessagesMayGo(t *testing.T) {
	disk := os.Getenv("POCKETMQ_SMALL_DISK")
	if disk == "" {
		t.Skip("set POCKETMQ_SMALL_DISK to a small file system that the test may fill")
	}
	for name, tc := range fullDiskCases() {
		t.Run(name, func(t *testing.T) {
			dir, err := os.MkdirTemp(disk, "")
			require.NoError(t, err)
			defer os.RemoveAll(dir)
			synctest.Test(t, func(t *testing.T) {
				tc.run(t, filepath.Join(dir, "cluster"), func(*retentionRig) {
					ballast, err := os.Create(filepath.Join(dir, "ballast"))
					require.NoError(t, err)
					defer ballast.Close()
					for written := 0; err == nil; written += 4 << 10 {
						require.Less(t, written, 256<<20, "the file system is not small")
						_, err = ballast.Write(make([]byte, 4<<10))
					}
				})
			})
		})
	}
}

func TestRetentionFreesADiskWithoutAFreeByte(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		change  func(*pocketmq.ClusterConfig)
		restart bool
	}{
		"ephemeral":                {change: func(cfg *pocketmq.ClusterConfig) { cfg.Dir, cfg.Groups[0].Config.MinFreeBytes = "", 0 }},
		"without a guard":          {change: func(cfg *pocketmq.ClusterConfig) { cfg.Groups[0].Config.MinFreeBytes = -1 }},
		"in one file":              {change: func(cfg *pocketmq.ClusterConfig) { cfg.Groups[0].Config.CommitLogFileSize = 0 }},
		"restart with a slave":     {change: func(cfg *pocketmq.ClusterConfig) { cfg.Groups[0].Slaves = 1 }, restart: true},
		"restart without a master": {change: rig.WithFailover, restart: true},
	} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				r := newRetentionRig(t, pocketmq.BrokerConfig{MinFreeBytes: 64 << 10}, inDir(t), tc.change)
				r.noise(400)
				time.Sleep(11 * time.Second) // between two runs of retention
				brokers := slices.Collect(r.c.Brokers())
				for _, b := range brokers {
					require.NoError(t, r.c.FullDisk("broker-a", b.ID(), true))
				}
				if tc.restart {
					for _, b := range brokers {
						require.NoError(t, r.c.Kill("broker-a", b.ID()))
					}
					for _, b := range brokers {
						require.NoError(t, r.c.Restart(t.Context(), "broker-a", b.ID()))
					}
				} else {
					_, err := r.p.Send(t.Context(), rig.Text("T", "refused"))
					require.ErrorIs(t, err, pocketmq.ErrDiskFull)
				}
				time.Sleep(3 * rig.PastRetention)
				r.noise(5)
			})
		})
	}
}
