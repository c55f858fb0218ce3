package pocketmq_test

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// restoreRig has ten messages in T, with the broker's retention of 10 min, and ten in U, with its own of 20 min.
type restoreRig struct {
	*retentionRig
	cfg pocketmq.ClusterConfig
}

func newRestoreRig(t *testing.T, change func(*pocketmq.ClusterConfig)) *restoreRig {
	r := new(restoreRig)
	r.retentionRig = newRetentionRig(t, pocketmq.BrokerConfig{Retention: 10 * time.Minute}, inDir(t), change, func(cfg *pocketmq.ClusterConfig) {
		cfg.Topics["U"], cfg.TopicRetention = 1, map[string]time.Duration{"U": 20 * time.Minute}
		r.cfg = *cfg
	})
	r.send("T", 0, 10, 2)
	r.send("U", 0, 10, 2)
	return r
}

// restoreAfterAWeek takes a backup, and starts from it a week later.
func (r *restoreRig) restoreAfterAWeek(edit ...func(dir string)) {
	r.cfg.Dir = r.t.TempDir()
	require.NoError(r.t, r.c.Backup(r.t.Context(), r.cfg.Dir))
	rig.Stop(r.t, r.c)
	for _, f := range edit {
		f(filepath.Join(r.cfg.Dir, "broker-a-0"))
	}
	time.Sleep(7 * 24 * time.Hour)
	r.c = rig.Run(r.t, r.cfg)
	r.p = rig.Producer(r.t, r.c, pocketmq.ProducerConfig{})
}

// expectAfter waits, and compares the numbers of messages in T and U.
func (r *restoreRig) expectAfter(d time.Duration, inT, inU int64) {
	r.t.Helper()
	time.Sleep(d)
	assert.Equal(r.t, []int64{inT, inU}, []int64{r.stored("T"), r.stored("U")})
}

func TestTimeThatABackupWasUnusedDoesNotCountAsAge(t *testing.T) {
	t.Parallel()
	single := func(*pocketmq.ClusterConfig) {}
	for name, tc := range map[string]struct {
		change func(*pocketmq.ClusterConfig)
		then   func(*restoreRig)
	}{
		"running":        {single, func(*restoreRig) {}},
		"restart":        {single, func(r *restoreRig) { rig.CrashAndRestart(r.t, r.c) }},
		"another backup": {single, func(r *restoreRig) { r.restoreAfterAWeek() }},
		"failover":       {rig.WithFailover, func(r *restoreRig) { require.NoError(r.t, r.c.Kill("broker-a", r.c.Master("broker-a").ID())) }},
		"master restored from its slave": {func(cfg *pocketmq.ClusterConfig) { cfg.Groups[0].Slaves = 1 }, func(r *restoreRig) {
			require.NoError(r.t, r.c.Kill("broker-a", 0))
			require.NoError(r.t, os.RemoveAll(r.c.Broker("broker-a", 0).Dir()))
			require.NoError(r.t, r.c.Restart(r.t.Context(), "broker-a", 0))
		}},
	} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				r := newRestoreRig(t, tc.change)
				time.Sleep(4 * time.Minute)
				r.restoreAfterAWeek()
				time.Sleep(time.Second)
				tc.then(r)
				r.expectAfter(5*time.Minute, 10, 10)
				r.expectAfter(2*time.Minute, 0, 10)
				r.send("T", 0, 1, 5)
				r.expectAfter(8*time.Minute, 1, 10)
				r.expectAfter(3*time.Minute, 0, 0)
			})
		})
	}
}

func TestABackupWithoutItsTimeCountsAsTakenAtItsLastRecord(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		r := newRestoreRig(t, func(*pocketmq.ClusterConfig) {})
		r.restoreAfterAWeek(func(dir string) { require.NoError(t, os.RemoveAll(filepath.Join(dir, "pauses"))) }) // as earlier releases wrote it
		assert.Equal(t, 6, storageFormat(t, r.c.Master("broker-a")), "an earlier release would delete the messages")
		r.expectAfter(5*time.Minute, 10, 10)
		rig.CrashAndRestart(t, r.c)
		r.expectAfter(4*time.Minute, 10, 10)
		r.expectAfter(2*time.Minute, 0, 10)
	})
}

func TestTheTimeForWhichABrokerWasStoppedCountsAsAge(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		r := newRestoreRig(t, func(*pocketmq.ClusterConfig) {})
		r.restoreAfterAWeek()
		rig.Stop(t, r.c)
		time.Sleep(time.Hour)
		r.c = rig.Run(t, r.cfg)
		r.expectAfter(time.Minute, 0, 0)
	})
}
