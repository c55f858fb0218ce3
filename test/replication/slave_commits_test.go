package replication_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// committedAtSlave starts a cluster whose master is dead, and whose last slave has 50 messages of
// T and the commit of them by group g.
func committedAtSlave(t *testing.T, cfg pocketmq.ClusterConfig) *pocketmq.Cluster {
	c := rig.Run(t, cfg)
	rig.FillT(t, c, 0, 50)
	require.NoError(t, c.Admin().CreateGroup(t.Context(), pocketmq.GroupConfig{Name: "g"}))
	rig.CommitAtMember(t, c, 0, 0)
	time.Sleep(15 * time.Second)
	require.NoError(t, c.Kill("broker-a", 0))
	rig.CommitAtMember(t, c, int64(cfg.Groups[0].Slaves), 50)
	return c
}

func TestAReturningMasterHasTheCommitsOfItsSlavesBeforeItServes(t *testing.T) {
	rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
		cfg := rig.WithSlaves(2)
		cfg.Transport = over
		c := committedAtSlave(t, cfg)
		c.Inject(pocketmq.Fault{Code: protocol.CodeGetAllConsumerOffset, Node: "broker-a/0", Delay: 500 * time.Millisecond}) // the slaves' own sync
		began := time.Now()
		require.NoError(t, c.Restart(t.Context(), "broker-a", 0))
		assert.Less(t, time.Since(began), 100*time.Millisecond)
		var in rig.Inbox
		rig.WaysToRead["push"](t, c, &in)
		time.Sleep(time.Minute)
		assert.Empty(t, in.Bodies())
	})
}

func TestAReturningMasterWaitsAtMostASecondForASlave(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		fail func(*pocketmq.Cluster, string, int64) error
		wait time.Duration
	}{"killed": {(*pocketmq.Cluster).Kill, 0}, "paused": {(*pocketmq.Cluster).Pause, time.Second}} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				c := committedAtSlave(t, rig.WithSlaves(2))
				require.NoError(t, tc.fail(c, "broker-a", 1))
				c.Inject(pocketmq.Fault{Code: protocol.CodeGetAllConsumerOffset, Node: "broker-a/0", Drop: true})
				began := time.Now()
				require.NoError(t, c.Restart(t.Context(), "broker-a", 0))
				assert.InDelta(t, tc.wait, time.Since(began), float64(100*time.Millisecond))
				assert.EqualValues(t, 50, rig.CommittedOn(c, 0, "g"), "from the other slave")
			})
		})
	}
}

func TestARestartedClusterHasTheCommitsOfItsSlavesWithoutAWait(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		cfg := rig.WithSlaves(1)
		cfg.Dir = t.TempDir()
		require.NoError(t, committedAtSlave(t, cfg).Close())
		began := time.Now()
		c := rig.Run(t, cfg)
		assert.Less(t, time.Since(began), 100*time.Millisecond)
		assert.EqualValues(t, 50, rig.CommittedOn(c, 0, "g"))
	})
}

func TestAReturningMasterKeepsARewindThatItsSlaveHasMissed(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := committedAtSlave(t, rig.WithSlaves(1))
		require.NoError(t, c.Restart(t.Context(), "broker-a", 0))
		time.Sleep(16500 * time.Millisecond) // between two syncs
		rig.Links(t, c).Cut("broker-a/0", "broker-a/1")
		rig.CommitAtMember(t, c, 0, 10)
		require.NoError(t, c.Kill("broker-a", 0))
		require.EqualValues(t, 50, rig.CommittedOn(c, 1, "g"))
		rig.Links(t, c).HealAll()
		require.NoError(t, c.Restart(t.Context(), "broker-a", 0))
		assert.EqualValues(t, 10, rig.CommittedOn(c, 0, "g"))
	})
}
