package pocketmq_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

func TestInSyncGroupSurvivesRepeatedMasterFailures(t *testing.T) {
	rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
		c := rig.Run(t, pocketmq.ClusterConfig{Groups: rig.Duo(pocketmq.BrokerConfig{}), Topics: map[string]int{"T": 1}, Transport: over})
		p := rig.Producer(t, c, pocketmq.ProducerConfig{})
		wait := func(limit time.Duration) *pocketmq.Broker {
			ctx, cancel := context.WithTimeout(t.Context(), limit)
			defer cancel()
			master, err := c.WaitInSync(ctx, "broker-a")
			require.NoError(t, err)
			return master
		}
		for round := range 4 {
			rig.SendNumbers(t, p, 10*round, 10)
			old := wait(time.Second)
			require.NoError(t, c.Kill("broker-a", old.ID()))
			assert.Nil(t, c.Master("broker-a"))
			master := wait(7 * time.Second)
			assert.Equal(t, rig.NumbersInOrder(10*round+10), rig.ContentAt(t, c, master.ID()), "though no send has waited for it")
			require.NoError(t, c.Restart(t.Context(), "broker-a", old.ID()))
		}
	})
}

func TestWaitInSyncNamesMissingReplicas(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Groups: rig.Pair(1, pocketmq.BrokerConfig{}), Topics: map[string]int{"T": 1}})
		_, err := c.WaitInSync(t.Context(), "nobody")
		assert.ErrorIs(t, err, pocketmq.ErrNotFound)
		require.NoError(t, c.Pause("broker-a", 1))
		rig.SendNumbers(t, rig.Producer(t, c, pocketmq.ProducerConfig{}), 0, 3)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		_, err = c.WaitInSync(ctx, "broker-a")
		assert.ErrorIs(t, err, context.DeadlineExceeded)
		assert.ErrorContains(t, err, "broker-a/1")

		time.AfterFunc(time.Second, func() { assert.NoError(t, c.Kill("broker-a", 1)) })
		ctx, cancel = context.WithTimeout(t.Context(), 2*time.Second)
		defer cancel()
		_, err = c.WaitInSync(ctx, "broker-a")
		assert.NoError(t, err, "a dead replica is not waited for")
	})
}

// waitInSync is WaitInSync for broker-a, for a minute at most.
func waitInSync(t *testing.T, c *pocketmq.Cluster) error {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	_, err := c.WaitInSync(ctx, "broker-a")
	return err
}

func TestASlaveThatLostPowerCanBeElectedAfterWaitInSync(t *testing.T) {
	rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
		c := rig.Run(t, pocketmq.ClusterConfig{Groups: rig.Duo(pocketmq.BrokerConfig{}), Topics: map[string]int{"T": 1}, Dir: t.TempDir(), Transport: over})
		rig.SendNumbers(t, rig.Producer(t, c, pocketmq.ProducerConfig{}), 0, 10)
		time.Sleep(2100 * time.Millisecond) // the master has just heard from the controller
		require.NoError(t, c.PowerOff("broker-a", 1))
		require.NoError(t, c.Restart(t.Context(), "broker-a", 1))
		require.NoError(t, waitInSync(t, c))
		require.NoError(t, c.Kill("broker-a", 0))
		require.NoError(t, waitInSync(t, c))
		assert.Equal(t, rig.NumbersInOrder(10), rig.ContentAt(t, c, 1))
	})
}

func TestWaitInSyncTakesNoDeposedMaster(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Groups: rig.Duo(pocketmq.BrokerConfig{})})
		rig.Links(t, c).Drop("broker-a/0", "*")
		time.Sleep(10 * time.Second)
		require.NoError(t, c.Kill("broker-a", 1))
		assert.ErrorContains(t, waitInSync(t, c), "the epoch of broker-a/0 has ended")
	})
}

func TestWaitInSyncWaitsForTheController(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Groups: rig.Duo(pocketmq.BrokerConfig{})})
		require.NoError(t, c.KillController("broker-a"))
		assert.ErrorContains(t, waitInSync(t, c), "its controller is not running")
		time.AfterFunc(time.Second, func() { assert.NoError(t, c.RestartController(t.Context(), "broker-a")) })
		assert.NoError(t, waitInSync(t, c))
	})
}

func TestOfTwoMastersTheLaterOneCounts(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Groups: rig.Trio()})
		rig.Links(t, c).Drop("broker-a/0", "*")
		time.Sleep(10 * time.Second)
		require.Equal(t, pocketmq.RoleMaster, c.Broker("broker-a", 0).Role())
		assert.Equal(t, int64(2), c.Master("broker-a").Epoch())
	})
}

func TestHAMaxLagDecidesWhenASlaveIsOutOfSync(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Groups: rig.Pair(1, pocketmq.BrokerConfig{}), Topics: map[string]int{"T": 1}, Timings: pocketmq.Timings{HAMaxLag: 2 * time.Second}})
		rig.Links(t, c).Drop("broker-a/0", "broker-a/1")
		rig.SendNumbers(t, rig.Producer(t, c, pocketmq.ProducerConfig{}), 0, 1)
		time.Sleep(time.Second)
		assert.True(t, rig.InSyncAt(c, 0, 1))
		time.Sleep(2 * time.Second)
		assert.False(t, rig.InSyncAt(c, 0, 1))
	})
}
