package replication_test

import (
	"context"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// electsNow starts a group that has not elected before, and wants n messages in it, at
// each member, and one more to be taken.
func electsNow(t *testing.T, cfg pocketmq.ClusterConfig, n int) *pocketmq.Cluster {
	t.Helper()
	c := rig.Run(t, cfg)
	assert.Equal(t, int64(0), rig.MasterOf(c))
	p := rig.Producer(t, c, pocketmq.ProducerConfig{SendTimeout: 30 * time.Second})
	rig.AwaitInSync(t, c, cfg.Groups[0].Slaves)
	rig.SendNumbers(t, p, n, 1)
	assert.Equal(t, rig.NumbersInOrder(n+1), rig.AwaitEqualLogs(t, c, 10*time.Second))
	return c
}

func TestFailoverIsTurnedOnOverWhatWasReplicatedWithoutIt(t *testing.T) {
	t.Parallel()
	for _, row := range []struct {
		name   string
		slaves int
		mode   pocketmq.ReplicationMode
	}{{"one master", 0, pocketmq.AsyncReplication}, {"async", 2, pocketmq.AsyncReplication}, {"sync", 2, pocketmq.SyncReplication}} {
		t.Run(row.name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				cfg := rig.WithoutFailover(t, row.slaves, row.mode)
				rig.RunWithoutFailover(t, cfg, 0, 20, nil)
				rig.RunWithoutFailover(t, cfg, 20, 20, nil)
				with := rig.Electing(cfg)
				c := electsNow(t, with, 40)
				epoch := c.Broker("broker-a", 0).Epoch()
				assert.Positive(t, epoch)
				// From here on the group has failover.
				require.NoError(t, c.Kill("broker-a", 0))
				p := rig.Producer(t, c, pocketmq.ProducerConfig{SendTimeout: 30 * time.Second})
				rig.SendNumbers(t, p, 41, 1)
				assert.Greater(t, c.Broker("broker-a", rig.MasterOf(c)).Epoch(), epoch)
				require.NoError(t, c.Close())
				for n := 42; n < 44; n++ { // and stays one
					c = rig.Run(t, with)
					p = rig.Producer(t, c, pocketmq.ProducerConfig{SendTimeout: 30 * time.Second})
					rig.AwaitInSync(t, c, 2)
					rig.SendNumbers(t, p, n, 1)
					assert.Equal(t, rig.NumbersInOrder(n+1), rig.AwaitEqualLogs(t, c, 10*time.Second))
					require.NoError(t, c.Close())
				}
			})
		})
	}
}

func TestFailoverIsTurnedOnWhileSlavesAreBehind(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		cfg := rig.WithoutFailover(t, 2, pocketmq.AsyncReplication)
		rig.RunWithoutFailover(t, cfg, 0, 10, func(c *pocketmq.Cluster, p *pocketmq.Producer) {
			require.NoError(t, c.Kill("broker-a", 1))
			rig.SendNumbers(t, p, 10, 10)
			require.NoError(t, c.Kill("broker-a", 2))
			rig.SendNumbers(t, p, 20, 10) // only the master has them
		})
		electsNow(t, rig.Electing(cfg), 30)
	})
}

// The master lost records with its power and restarted without them. A slave still has them, and
// has not seen the master's later writes.
func TestFailoverIsTurnedOnAndASlaveHasATailOfAnOldEpoch(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		cfg := rig.WithoutFailover(t, 2, pocketmq.AsyncReplication)
		lostTail(t, cfg)
		require.NoError(t, os.Rename(rig.MemberDir(cfg, 1), rig.MemberDir(cfg, 1)+"-away"))
		rig.RunWithoutFailover(t, cfg, 10, 10, nil)
		require.NoError(t, os.RemoveAll(rig.MemberDir(cfg, 1)))
		require.NoError(t, os.Rename(rig.MemberDir(cfg, 1)+"-away", rig.MemberDir(cfg, 1)))
		var events rig.EventLog
		with := rig.Electing(cfg)
		with.OnEvent = events.Add
		electsNow(t, with, 20)
		cut := rig.EventsOf[pocketmq.Truncated](&events)
		require.Len(t, cut, 1)
		assert.Equal(t, "broker-a/1", cut[0].Node)
	})
}

// lostTail leaves a master with 10 messages, and slaves with 5 more, which it had
// acknowledged and lost with its power.
func lostTail(t *testing.T, cfg pocketmq.ClusterConfig) {
	t.Helper()
	rig.RunWithoutFailover(t, cfg, 0, 10, func(c *pocketmq.Cluster, p *pocketmq.Producer) {
		rig.SendNumbers(t, p, 100, 5)
		time.Sleep(50 * time.Millisecond)
		require.NoError(t, c.PowerOff("broker-a", 0))
	})
}

// Without failover these would be lost at the next start. With it, that needs an operator's decision.
func TestFailoverIsNotTurnedOnWhenTheMasterLacksWhatASlaveHas(t *testing.T) {
	for _, row := range []struct {
		name string
		mode pocketmq.ReplicationMode
		live func(*testing.T, pocketmq.ClusterConfig)
		kept int
	}{
		{"it lost power", pocketmq.AsyncReplication, lostTail, 15},
		{"it lost power, and slaves had acknowledged", pocketmq.SyncReplication, lostTail, 15},
		{"its directory is gone", pocketmq.AsyncReplication, func(t *testing.T, cfg pocketmq.ClusterConfig) {
			rig.RunWithoutFailover(t, cfg, 0, 15, nil)
			require.NoError(t, os.RemoveAll(rig.MemberDir(cfg, 0)))
		}, 15},
		{"its directory is an older one", pocketmq.AsyncReplication, func(t *testing.T, cfg pocketmq.ClusterConfig) {
			rig.RunWithoutFailover(t, cfg, 0, 10, nil)
			require.NoError(t, os.CopyFS(rig.MemberDir(cfg, 0)+"-old", os.DirFS(rig.MemberDir(cfg, 0))))
			rig.RunWithoutFailover(t, cfg, 10, 5, nil)
			require.NoError(t, os.RemoveAll(rig.MemberDir(cfg, 0)))
			require.NoError(t, os.Rename(rig.MemberDir(cfg, 0)+"-old", rig.MemberDir(cfg, 0)))
		}, 15},
	} {
		t.Run(row.name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				cfg := rig.WithoutFailover(t, 2, row.mode)
				row.live(t, cfg)
				with := rig.Electing(cfg)
				var events rig.EventLog
				with.OnEvent = events.Add
				for range 2 {
					_, err := rig.StartCluster(context.Background(), t, with)
					require.ErrorIs(t, err, pocketmq.ErrNotMaster)
					assert.ErrorContains(t, err, "the initial master broker-a/0 (log at")
					assert.ErrorContains(t, err, "ElectUncleanMaster")
				}
				assert.Empty(t, rig.EventsOf[pocketmq.Elected](&events))
				with.Groups[0].Config.ElectUncleanMaster = true
				c := rig.Run(t, with)
				rig.AwaitInSync(t, c, 2)
				p := rig.Producer(t, c, pocketmq.ProducerConfig{SendTimeout: 30 * time.Second})
				rig.SendNumbers(t, p, 200, 1)
				assert.Len(t, rig.AwaitEqualLogs(t, c, 10*time.Second), row.kept+1, "the longest log")
				synctest.Wait() // events come on a goroutine of their own
				assert.Len(t, rig.EventsOf[pocketmq.UncleanElection](&events), 1)
			})
		})
	}
}

// The failed starts elected no master, so the group can continue as before.
func TestAStartThatCouldNotTurnFailoverOnLeavesTheGroupAsItWas(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		cfg := rig.WithoutFailover(t, 2, pocketmq.AsyncReplication)
		lostTail(t, cfg)
		_, err := rig.StartCluster(context.Background(), t, rig.Electing(cfg))
		require.ErrorIs(t, err, pocketmq.ErrNotMaster)
		rig.RunWithoutFailover(t, cfg, 10, 10, nil)
		electsNow(t, rig.Electing(cfg), 20)
	})
}

func TestFailoverIsTurnedOnByAStartThatIsKilledMidway(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		cfg := rig.WithoutFailover(t, 2, pocketmq.AsyncReplication)
		rig.RunWithoutFailover(t, cfg, 0, 10, func(c *pocketmq.Cluster, p *pocketmq.Producer) {
			require.NoError(t, c.Kill("broker-a", 1))
			rig.SendNumbers(t, p, 10, 10)
		})
		with := rig.Electing(cfg)
		for range 2 {
			c := rig.Run(t, with)
			for id := range int64(3) { // the master is elected, and the slaves have not all
				require.NoError(t, c.Kill("broker-a", id))
			}
			require.NoError(t, c.Close())
		}
		c := rig.Run(t, with)
		p := rig.Producer(t, c, pocketmq.ProducerConfig{SendTimeout: 30 * time.Second})
		rig.AwaitInSync(t, c, 2)
		rig.SendNumbers(t, p, 20, 1)
		assert.Equal(t, rig.NumbersInOrder(21), rig.AwaitEqualLogs(t, c, 10*time.Second))
	})
}

// Without failover, broker 0 would be the master again, and it lacks acknowledged messages.
func TestFailoverIsNotTurnedOff(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		cfg := pocketmq.ClusterConfig{Groups: rig.Trio(), Topics: map[string]int{"T": 1}, Dir: t.TempDir()}
		c := rig.Run(t, cfg)
		p := rig.Producer(t, c, pocketmq.ProducerConfig{SendTimeout: 30 * time.Second})
		rig.SendNumbers(t, p, 0, 10)
		require.NoError(t, c.Kill("broker-a", 0))
		rig.SendNumbers(t, p, 10, 10)
		require.NoError(t, c.Close())

		without := cfg
		for _, slaves := range []int{2, 0} {
			without.Groups = rig.Pair(slaves, pocketmq.BrokerConfig{})
			_, err := rig.StartCluster(context.Background(), t, without)
			require.ErrorIs(t, err, pocketmq.ErrNotMaster)
			assert.ErrorContains(t, err, "broker-a/0: cannot start without Failover: its broker group has elected masters")
		}

		c = rig.Run(t, cfg)
		rig.AwaitInSync(t, c, 2)
		p = rig.Producer(t, c, pocketmq.ProducerConfig{SendTimeout: 30 * time.Second})
		rig.SendNumbers(t, p, 20, 1)
		assert.Equal(t, rig.NumbersInOrder(21), rig.AwaitEqualLogs(t, c, 10*time.Second))
	})
}
