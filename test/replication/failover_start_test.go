package replication_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// powerless is a cluster of one broker group with failover, all of whose members lose power a
// minute after the last of 20 messages.
func powerless(t *testing.T, cfg pocketmq.ClusterConfig) {
	c := rig.Run(t, cfg)
	p := rig.Producer(t, c, pocketmq.ProducerConfig{})
	rig.AwaitInSync(t, c, 2)
	rig.SendNumbers(t, p, 0, 20)
	time.Sleep(time.Minute)
	for id := range int64(3) {
		require.NoError(t, c.PowerOff("broker-a", id))
	}
	require.NoError(t, c.Close())
}

// With AsyncFlush a member that lost power cannot know whether it has what it acknowledged. When
// that is true of all, an operator must decide.
func TestGroupThatLostPowerStartsWhenForced(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		var events rig.EventLog
		cfg := pocketmq.ClusterConfig{Groups: rig.Trio(), Topics: map[string]int{"T": 1}, Dir: t.TempDir(), OnEvent: events.Add}
		powerless(t, cfg)

		begun := time.Now()
		_, err := rig.StartCluster(context.Background(), t, cfg)
		require.ErrorIs(t, err, pocketmq.ErrNotMaster)
		assert.Less(t, time.Since(begun), time.Second)
		assert.ErrorContains(t, err, "elect master of broker-a: broker-a/")
		assert.ErrorContains(t, err, "ElectUncleanMaster")
		assert.Empty(t, rig.EventsOf[pocketmq.UncleanElection](&events))

		cfg.Groups[0].Config.ElectUncleanMaster = true
		c := rig.Run(t, cfg)
		p := rig.Producer(t, c, pocketmq.ProducerConfig{})
		rig.AwaitInSync(t, c, 2)
		rig.SendNumbers(t, p, 20, 1)
		assert.Equal(t, rig.NumbersInOrder(21), rig.AwaitEqualLogs(t, c, time.Second), "everything was synced long before")
		synctest.Wait() // events come on a goroutine of their own
		assert.Len(t, rig.EventsOf[pocketmq.UncleanElection](&events), 1)
	})
}

func TestAGroupThatSyncsStartsAfterALossOfPower(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		cfg := pocketmq.ClusterConfig{Groups: rig.Trio(), Topics: map[string]int{"T": 1}, Dir: t.TempDir()}
		cfg.Groups[0].Config.Flush = pocketmq.SyncFlush
		powerless(t, cfg)
		c := rig.Run(t, cfg)
		p := rig.Producer(t, c, pocketmq.ProducerConfig{})
		rig.AwaitInSync(t, c, 2)
		rig.SendNumbers(t, p, 20, 1)
		assert.Equal(t, rig.NumbersInOrder(21), rig.AwaitEqualLogs(t, c, time.Second))
	})
}

// The flush mode of the previous run counts, because that run may have lost records.
func TestAnotherFlushModeAfterALossOfPowerChangesNothing(t *testing.T) {
	t.Parallel()
	for name, modes := range map[string][2]pocketmq.FlushMode{
		"it synced":       {pocketmq.SyncFlush, pocketmq.AsyncFlush},
		"it did not sync": {pocketmq.AsyncFlush, pocketmq.SyncFlush},
	} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				cfg := pocketmq.ClusterConfig{Groups: rig.Trio(), Topics: map[string]int{"T": 1}, Dir: t.TempDir()}
				cfg.Groups[0].Config.Flush = modes[0]
				powerless(t, cfg)
				cfg.Groups[0].Config.Flush = modes[1]
				if modes[0] == pocketmq.AsyncFlush {
					_, err := rig.StartCluster(context.Background(), t, cfg)
					require.ErrorIs(t, err, pocketmq.ErrNotMaster)
					assert.ErrorContains(t, err, "may lack acknowledged messages")
					return
				}
				c := rig.Run(t, cfg)
				rig.AwaitInSync(t, c, 2)
				assert.Equal(t, rig.NumbersInOrder(20), rig.AwaitEqualLogs(t, c, 10*time.Second))
			})
		})
	}
}

// A cluster that has started loses its master without losing its service.
func TestAGroupThatHasStartedSurvivesItsMaster(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		for range rig.Rounds(50) {
			c := rig.Run(t, pocketmq.ClusterConfig{Groups: rig.Trio(), Topics: map[string]int{"T": 1}})
			require.NoError(t, c.Kill("broker-a", rig.MasterOf(c)))
			rig.SendNumbers(t, rig.Producer(t, c, pocketmq.ProducerConfig{SendTimeout: 30 * time.Second}), 0, 1)
			require.NoError(t, c.Close())
		}
	})
}

// A slave that has something to catch up on delays no start.
func TestASlaveThatIsBehindDelaysNoStart(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		cfg := pocketmq.ClusterConfig{Groups: rig.Trio(), Topics: map[string]int{"T": 1}, Dir: t.TempDir()}
		c := rig.Run(t, cfg)
		require.NoError(t, c.Broker("broker-a", 2).Close())
		rig.SendNumbers(t, rig.Producer(t, c, pocketmq.ProducerConfig{SendTimeout: 30 * time.Second}), 0, 1000)
		require.NoError(t, c.Close())
		begin := time.Now()
		c = rig.Run(t, cfg)
		assert.Less(t, time.Since(begin), time.Second)
		rig.AwaitInSync(t, c, 2)
	})
}
