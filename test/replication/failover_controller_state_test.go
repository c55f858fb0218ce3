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

func TestGroupWithoutControllerStateResumesWhenForced(t *testing.T) {
	t.Parallel()
	for _, row := range []struct {
		name string
		lose func(t *testing.T, path string)
		text string
	}{
		{"it is gone", func(t *testing.T, path string) {
			require.NoError(t, os.RemoveAll(filepath.Dir(path)))
		}, "controller state is missing or outdated"},
		{"both versions are damaged", func(t *testing.T, path string) {
			rig.CorruptFile(t, path)
			rig.CorruptFile(t, path+".bak")
		}, "corrupt state file"},
		{"only the version before is there", func(t *testing.T, path string) {
			require.NoError(t, os.Remove(path))
		}, "is missing or corrupt"},
	} {
		t.Run(row.name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				cfg := rig.ElectedTwice(t)
				path := filepath.Join(cfg.Dir, "controller", "broker-a.json")
				row.lose(t, path)
				for range 2 {
					_, err := rig.StartCluster(context.Background(), t, cfg)
					require.Error(t, err)
					assert.ErrorContains(t, err, row.text)
					assert.ErrorContains(t, err, path)
					assert.ErrorContains(t, err, "ElectUncleanMaster")
				}
				var events rig.EventLog
				cfg.OnEvent = events.Add
				cfg.Groups[0].Config.ElectUncleanMaster = true
				c := rig.Run(t, cfg)
				rig.AwaitInSync(t, c, 2)
				p := rig.Producer(t, c, pocketmq.ProducerConfig{SendTimeout: 30 * time.Second})
				rig.SendNumbers(t, p, 20, 1)
				assert.Equal(t, rig.NumbersInOrder(21), rig.AwaitEqualLogs(t, c, 10*time.Second), "the longest log had everything")
				synctest.Wait() // events come on a goroutine of their own
				assert.Len(t, rig.EventsOf[pocketmq.UncleanElection](&events), 1)
				epoch := c.Broker("broker-a", rig.MasterOf(c)).Epoch()
				assert.Greater(t, epoch, int64(1000))
				require.NoError(t, c.Close())

				cfg.Groups[0].Config.ElectUncleanMaster = false // it is a group like others now
				c = rig.Run(t, cfg)
				rig.AwaitInSync(t, c, 2)
				p = rig.Producer(t, c, pocketmq.ProducerConfig{SendTimeout: 30 * time.Second})
				rig.SendNumbers(t, p, 21, 1)
				assert.Equal(t, rig.NumbersInOrder(22), rig.AwaitEqualLogs(t, c, 10*time.Second))
				assert.Equal(t, epoch+1, c.Broker("broker-a", rig.MasterOf(c)).Epoch())
			})
		})
	}
}

// While the group runs an operator names the member.
func TestControllerWithoutStateElectsTheReplicaThatAnOperatorNames(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		var events rig.EventLog
		cfg := pocketmq.ClusterConfig{Groups: rig.Trio(), Topics: map[string]int{"T": 1}, Dir: t.TempDir(), OnEvent: events.Add}
		c := rig.Run(t, cfg)
		p := rig.Producer(t, c, pocketmq.ProducerConfig{SendTimeout: 30 * time.Second})
		rig.AwaitInSync(t, c, 2)
		rig.SendNumbers(t, p, 0, 10)
		require.NoError(t, c.KillController("broker-a"))
		require.NoError(t, os.RemoveAll(filepath.Join(cfg.Dir, "controller")))
		require.NoError(t, c.Kill("broker-a", 2))
		require.NoError(t, c.RestartController(t.Context(), "broker-a"))
		time.Sleep(10 * time.Second)
		assert.Equal(t, int64(-1), rig.MasterOf(c), "no replica has a lease")
		err := c.ElectUnclean(t.Context(), "broker-a", 1)
		require.ErrorIs(t, err, pocketmq.ErrUnreachable, "member 2 may have promised a later epoch")
		assert.ErrorContains(t, err, "is waiting for all replicas to register")
		require.NoError(t, c.Restart(t.Context(), "broker-a", 2))
		time.Sleep(2 * time.Second)
		err = c.Elect(t.Context(), "broker-a", 1)
		require.ErrorIs(t, err, pocketmq.ErrNotMaster)
		assert.ErrorContains(t, err, "the controller's state is missing or outdated")
		assert.Empty(t, rig.EventsOf[pocketmq.UncleanElection](&events))

		require.NoError(t, c.ElectUnclean(t.Context(), "broker-a", 1))
		assert.Equal(t, pocketmq.RoleMaster, c.Broker("broker-a", 1).Role())
		synctest.Wait() // events come on a goroutine of their own
		assert.Len(t, rig.EventsOf[pocketmq.UncleanElection](&events), 1)
		rig.AwaitInSync(t, c, 2)
		rig.SendNumbers(t, p, 10, 1)
		assert.Equal(t, rig.NumbersInOrder(11), rig.AwaitEqualLogs(t, c, 10*time.Second))
	})
}

func TestOutdatedControllerStateIsReported(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		cfg := pocketmq.ClusterConfig{Groups: rig.Trio(), Topics: map[string]int{"T": 1}, Dir: t.TempDir()}
		c := rig.Run(t, cfg)
		rig.AwaitInSync(t, c, 2)
		require.NoError(t, c.Close())
		path := filepath.Join(cfg.Dir, "controller", "broker-a.json")
		old, err := os.ReadFile(path)
		require.NoError(t, err)
		for range 3 {
			c = rig.Run(t, cfg)
			p := rig.Producer(t, c, pocketmq.ProducerConfig{SendTimeout: 30 * time.Second})
			rig.AwaitInSync(t, c, 2)
			rig.SendNumbers(t, p, 0, 1)
			require.NoError(t, c.Close())
		}
		require.NoError(t, os.WriteFile(path, old, 0o600))
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		_, err = rig.StartCluster(ctx, t, cfg)
		require.ErrorIs(t, err, pocketmq.ErrNotMaster)
		assert.ErrorContains(t, err, "controller state is missing or outdated")
	})
}
