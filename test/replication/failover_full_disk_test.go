package replication_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/disk/vfs"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// cannotJoin starts members of a broker group on full disks, and expects that no acknowledgement or
// election depends on them.
func cannotJoin(t *testing.T, c *pocketmq.Cluster, ids ...int64) {
	t.Helper()
	for _, id := range ids {
		require.NoError(t, c.FullDisk("broker-a", id, true))
		require.NoError(t, c.Kill("broker-a", id))
	}
	for _, id := range ids {
		require.NoError(t, c.Restart(t.Context(), "broker-a", id))
	}
	time.Sleep(20 * time.Second)
	for _, id := range ids {
		st := c.Broker("broker-a", id).Status()
		assert.False(t, st.Writable)
		assert.Contains(t, st.Reason, "takes no part in elections until it can store its state")
		assert.Contains(t, st.Reason, vfs.ErrNoSpace.Error())
		assert.NotEqual(t, pocketmq.RoleMaster, st.Role)
		assert.False(t, st.Master.Connected)
		if m := rig.MasterOf(c); m >= 0 {
			assert.False(t, rig.InSyncAt(c, m, id))
		}
	}
}

func TestAMemberThatStartsOnAFullDiskJoinsOnceThereIsSpace(t *testing.T) {
	t.Parallel()
	for name, id := range map[string]int64{"a slave": 2, "the former master": 0} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				var events rig.EventLog
				c := rig.Run(t, pocketmq.ClusterConfig{Groups: rig.Trio(), Topics: map[string]int{"T": 1}, OnEvent: events.Add})
				rig.AwaitInSync(t, c, 2)
				p := rig.Producer(t, c, pocketmq.ProducerConfig{SendTimeout: time.Minute, Retries: 100})
				rig.SendNumbers(t, p, 0, 3)
				cannotJoin(t, c, id)
				assert.Len(t, rig.EventsOf[pocketmq.StoreFenced](&events), 1)
				rig.SendNumbers(t, p, 3, 3)
				rig.AwaitInSync(t, c, 1)
				require.ErrorIs(t, c.Elect(t.Context(), "broker-a", id), pocketmq.ErrUnreachable)

				require.NoError(t, c.FullDisk("broker-a", id, false))
				rig.AwaitInSync(t, c, 2)
				rig.SendNumbers(t, p, 6, 3)
				assert.Equal(t, rig.NumbersInOrder(9), rig.AwaitEqualLogs(t, c, 30*time.Second))
				require.NoError(t, c.Elect(t.Context(), "broker-a", id))
				rig.SendNumbers(t, p, 9, 1)
			})
		})
	}
}

func TestAGroupWhoseMembersAllStartOnFullDisksElectsOnceThereIsSpace(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Groups: rig.Trio(), Topics: map[string]int{"T": 1}})
		rig.AwaitInSync(t, c, 2)
		p := rig.Producer(t, c, pocketmq.ProducerConfig{SendTimeout: time.Minute, Retries: 100})
		rig.SendNumbers(t, p, 0, 3)
		cannotJoin(t, c, 0, 1, 2)
		assert.Equal(t, int64(-1), rig.MasterOf(c))
		_, err := rig.Producer(t, c, rig.OneTry).Send(t.Context(), rig.Text("T", "x"))
		require.Error(t, err)
		for id := range int64(3) {
			require.NoError(t, c.FullDisk("broker-a", id, false))
		}
		rig.AwaitInSync(t, c, 2)
		rig.SendNumbers(t, p, 3, 3)
		assert.Equal(t, rig.NumbersInOrder(6), rig.AwaitEqualLogs(t, c, 30*time.Second))
	})
}
