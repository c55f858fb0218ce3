package replication_test

import (
	"context"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// twoKnowMore is a group of which members 0 and 1 know messages as confirmed that member 2, which
// was down, does not have.
func twoKnowMore(t *testing.T, x *rig.EventLog) (*pocketmq.Cluster, *pocketmq.Producer) {
	c := rig.Run(t, pocketmq.ClusterConfig{Groups: rig.Trio(), Topics: map[string]int{"T": 1}, OnEvent: x.Add})
	p := rig.Producer(t, c, pocketmq.ProducerConfig{SendTimeout: 5 * time.Second, Retries: 2})
	rig.SendNumbers(t, p, 0, 10)
	time.Sleep(10 * time.Second)
	require.NoError(t, c.Kill("broker-a", 2))
	rig.SendUntilStored(t, p, 10)
	time.Sleep(10 * time.Second) // it is out of the set
	rig.SendNumbers(t, p, 11, 20)
	return c, p
}

// backAndBehind starts member 2 again, which reaches the controller and cannot catch up.
func backAndBehind(t *testing.T, c *pocketmq.Cluster) {
	rig.Links(t, c).Cut("broker-a/2", "broker-a/0")
	require.NoError(t, c.Restart(t.Context(), "broker-a", 2))
	time.Sleep(time.Second)
}

func TestElectionRequestForAnAbsentReplicaIsRefusedAtOnce(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		var x rig.EventLog
		c, p := twoKnowMore(t, &x)
		begun := time.Now()
		err := c.ElectUnclean(t.Context(), "broker-a", 2)
		require.ErrorIs(t, err, pocketmq.ErrUnreachable)
		assert.ErrorContains(t, err, "broker broker-a/2 is not connected to the controller")
		err = c.Elect(t.Context(), "broker-a", 2)
		require.ErrorIs(t, err, pocketmq.ErrUnreachable)
		for _, elect := range []func(context.Context, string, int64) error{c.Elect, c.ElectUnclean} {
			err = elect(t.Context(), "broker-a", 7)
			require.ErrorIs(t, err, pocketmq.ErrNotFound)
			assert.ErrorContains(t, err, "group broker-a has no broker 7")
		}
		assert.Zero(t, time.Since(begun))
		rig.SendNumbers(t, p, 20, 30) // nothing has changed
		assert.Empty(t, rig.EventsOf[pocketmq.UncleanElection](&x))
	})
}

func TestAbandonedElectionRequestHasNoLaterEffect(t *testing.T) {
	t.Parallel()
	for _, controller := range []string{"stays", "dies"} {
		t.Run(controller, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				var x rig.EventLog
				c, p := twoKnowMore(t, &x)
				backAndBehind(t, c)
				require.NoError(t, c.Pause("broker-a", 2)) // it is connected but unresponsive
				ctx, cancel := context.WithTimeout(t.Context(), time.Second)
				defer cancel()
				if controller == "dies" {
					time.AfterFunc(500*time.Millisecond, func() { _ = c.KillController("broker-a") })
				}
				err := c.ElectUnclean(ctx, "broker-a", 2)
				require.Error(t, err)
				t.Log(err)
				if controller == "dies" {
					require.ErrorIs(t, err, pocketmq.ErrUnreachable)
					require.NoError(t, c.RestartController(t.Context(), "broker-a"))
				} else {
					require.ErrorIs(t, err, context.DeadlineExceeded)
					assert.ErrorContains(t, err, "the election request is withdrawn")
				}
				rig.SendUntilStored(t, p, 20)
				require.NoError(t, c.Resume("broker-a", 2))
				time.Sleep(time.Minute)
				rig.SendUntilStored(t, p, 21)
				assert.Empty(t, rig.EventsOf[pocketmq.UncleanElection](&x))
				assert.NotEqual(t, int64(2), rig.MasterOf(c))
			})
		})
	}
}

func TestAfterAnUncleanElectionTheOthersFollow(t *testing.T) {
	t.Parallel()
	for _, others := range []string{"living", "restarted"} {
		t.Run(others, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				var x rig.EventLog
				c, p := twoKnowMore(t, &x)
				backAndBehind(t, c)
				require.NoError(t, c.ElectUnclean(t.Context(), "broker-a", 2))
				synctest.Wait() // events come on a goroutine of their own
				require.Len(t, rig.EventsOf[pocketmq.UncleanElection](&x), 1)
				if others == "restarted" {
					for _, id := range []int64{0, 1} {
						require.NoError(t, c.Kill("broker-a", id))
					}
				}
				rig.Links(t, c).HealAll()
				if others == "restarted" {
					for _, id := range []int64{0, 1} {
						require.NoError(t, c.Restart(t.Context(), "broker-a", id))
					}
				}
				time.Sleep(10 * time.Second)
				rig.SendUntilStored(t, p, 20)
				assert.Len(t, rig.EventsOf[pocketmq.Truncated](&x), 2)
				assert.Equal(t, int64(2), rig.MasterOf(c))
				st := c.Broker("broker-a", 2).Status()
				require.Len(t, st.Slaves, 2)
				for _, s := range st.Slaves {
					assert.True(t, s.InSync, "broker %d", s.ID)
				}
			})
		})
	}
}

func TestControllerWithoutItsFileReportsThatItsBackupIsNotUsed(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		cfg := pocketmq.ClusterConfig{Groups: rig.Trio(), Topics: map[string]int{"T": 1}, Dir: t.TempDir()}
		c, err := pocketmq.StartCluster(t.Context(), cfg)
		require.NoError(t, err)
		require.NoError(t, c.Close())
		path := filepath.Join(cfg.Dir, "controller", "broker-a.json")
		require.FileExists(t, path+".bak")
		require.NoError(t, os.Remove(path))
		_, err = pocketmq.StartCluster(t.Context(), cfg)
		require.ErrorContains(t, err, path+" is missing or corrupt, and its .bak backup may lack the latest epoch")
		assert.NotContains(t, err.Error(), "was used")
	})
}
