package replication_test

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

func TestAPausedMasterIsReplacedAndFollowsAfterwards(t *testing.T) {
	rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
		c := rig.Run(t, pocketmq.ClusterConfig{Transport: over, Groups: rig.Trio(), Topics: map[string]int{"T": 1}})
		synctest.Wait()
		p := rig.Producer(t, c, rig.OneTry)
		old := c.Broker("broker-a", 0)
		var want []string
		send := func(n int) { // each until it is acknowledged
			for range n {
				want = append(want, fmt.Sprint(len(want)))
				for rig.PatientSend(p, want[len(want)-1]) != nil {
					time.Sleep(time.Second / 10)
				}
			}
		}
		send(10)
		require.NoError(t, c.Pause("broker-a", 0))
		begin := time.Now()
		send(1)
		took := time.Since(begin)
		t.Log("the next send was acknowledged after", took)
		assert.LessOrEqual(t, took, 32*time.Second, "nothing notifies the producer before it refreshes its route")
		send(9)
		assert.Positive(t, rig.MasterOf(c))
		require.NoError(t, c.Resume("broker-a", 0))
		time.Sleep(20 * time.Second)
		assert.Equal(t, pocketmq.RoleSlave, old.Role(), "it has learnt that it was replaced")
		send(5)
		time.Sleep(10 * time.Second) // the confirmed position is sent with the next heartbeat
		for b := range c.Brokers() {
			got := slices.Compact(rig.BodiesAt(t, c, b)) // one of unknown outcome may be there twice
			assert.Equal(t, want, got, "at %d", b.ID())
		}
	})
}

func TestAPausedSlaveIsWaitedForAndCatchesUp(t *testing.T) {
	rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
		c := rig.Run(t, pocketmq.ClusterConfig{Transport: over, Groups: rig.Pair(1, pocketmq.BrokerConfig{Replication: pocketmq.SyncReplication}), Topics: map[string]int{"T": 1}})
		p := rig.Producer(t, c, pocketmq.ProducerConfig{SendTimeout: 30 * time.Second, Retries: pocketmq.NoRetries})
		synctest.Wait()
		rig.SendNumbers(t, p, 0, 3)
		require.NoError(t, c.Pause("broker-a", 1))
		sent := make(chan error, 1)
		begin := time.Now()
		go func() { sent <- rig.PatientSend(p, "3") }()
		time.Sleep(time.Second)
		require.NoError(t, c.Resume("broker-a", 1))
		require.NoError(t, <-sent)
		assert.Equal(t, time.Second, time.Since(begin))

		require.NoError(t, c.Pause("broker-a", 1))
		require.ErrorIs(t, rig.PatientSend(p, "4"), pocketmq.ErrFlushSlaveTimeout)
		time.Sleep(5 * time.Minute)
		require.ErrorIs(t, rig.PatientSend(p, "5"), pocketmq.ErrSlaveNotAvailable, "its master has dropped it")
		require.NoError(t, c.Resume("broker-a", 1))
		time.Sleep(10 * time.Second)
		rig.AwaitCaughtUp(t, c, 0, 1)
		require.NoError(t, rig.PatientSend(p, "6"))
	})
}

func TestASlaveWithASlowDiskMakesSendsSlow(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Groups: rig.Pair(1, pocketmq.BrokerConfig{Replication: pocketmq.SyncReplication}), Topics: map[string]int{"T": 1}})
		p := rig.Producer(t, c, pocketmq.ProducerConfig{SendTimeout: 30 * time.Second, Retries: pocketmq.NoRetries})
		synctest.Wait()
		rig.SendNumbers(t, p, 0, 3)
		require.NoError(t, c.SlowDisk("broker-a", 1, time.Second))
		begin := time.Now()
		require.NoError(t, rig.PatientSend(p, "slow"))
		assert.Equal(t, time.Second, time.Since(begin))
	})
}

func TestAMasterWithAFullDiskRefusesAndASlaveOneFallsBehind(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Groups: rig.Pair(1, pocketmq.BrokerConfig{}), Topics: map[string]int{"T": 1}})
		p := rig.Producer(t, c, rig.OneTry)
		rig.SendNumbers(t, p, 0, 3)
		rig.AwaitCaughtUp(t, c, 0, 1)
		require.NoError(t, c.FullDisk("broker-a", 0, true))
		require.ErrorIs(t, rig.PatientSend(p, "refused"), pocketmq.ErrDiskFull)
		require.NoError(t, c.FullDisk("broker-a", 0, false))
		time.Sleep(30 * time.Second)
		require.NoError(t, rig.PatientSend(p, "3"))
		rig.AwaitCaughtUp(t, c, 0, 1)

		require.NoError(t, c.FullDisk("broker-a", 1, true))
		require.NoError(t, rig.PatientSend(p, "4"))
		time.Sleep(time.Minute)
		assert.Equal(t, int64(4), c.Broker("broker-a", 1).Status().WrittenPosition)
		require.NoError(t, c.FullDisk("broker-a", 1, false))
		time.Sleep(time.Minute)
		rig.AwaitCaughtUp(t, c, 0, 1)
	})
}

// A slave whose attempt to connect is dropped retries in time.
func TestASlaveIsBackSoonAfterABlackHole(t *testing.T) {
	t.Parallel()
	for _, gone := range []time.Duration{30 * time.Second, 47 * time.Second, 61 * time.Second, 75 * time.Second} {
		t.Run(gone.String(), func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				c := rig.Run(t, pocketmq.ClusterConfig{Groups: rig.Pair(1, pocketmq.BrokerConfig{Replication: pocketmq.SyncReplication}), Topics: map[string]int{"T": 1}})
				p := rig.Producer(t, c, pocketmq.ProducerConfig{})
				rig.SendNumbers(t, p, 0, 1)
				rig.Links(t, c).Drop("broker-a/0", "broker-a/1")
				time.Sleep(gone)
				rig.Links(t, c).HealAll()
				healed := time.Now()
				require.Eventually(t, func() bool { return c.Broker("broker-a", 1).Status().Master.Connected }, time.Minute, 10*time.Millisecond)
				assert.LessOrEqual(t, time.Since(healed), 2*pocketmq.DefaultTimings().HARedial, "one attempt that was lost, and the pause after it")
			})
		})
	}
}
