package pocketmq_test

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
)

// replaceMastersDir gives the stopped master of broker-a its directory from a backup.
func replaceMastersDir(t *testing.T, c *pocketmq.Cluster, backup string) {
	dir := c.Broker("broker-a", 0).Dir()
	require.NoError(t, errors.Join(os.RemoveAll(dir), os.Rename(filepath.Join(backup, "broker-a-0"), dir)))
}

func TestASendThatARestoringMasterRefusesCreatesNoTopic(t *testing.T) {
	bubble(t, func(t *testing.T) {
		ctx := t.Context()
		c, _ := keptT(t, 1, pocketmq.AsyncReplication)
		require.NoError(t, errors.Join(c.Kill("broker-a", 0), c.Kill("broker-a", 1)))
		removeFiles(t, c.Broker("broker-a", 0), "*")
		require.NoError(t, c.Restart(ctx, "broker-a", 0))
		require.ErrorContains(t, second(producer(t, c, oneTry).Send(ctx, text("T", "early"))), "start its slaves")
		require.NoError(t, c.Restart(ctx, "broker-a", 1))
		time.Sleep(time.Minute)
		settings, err := c.Admin().TopicSettings(ctx, "T")
		require.NoError(t, err)
		assert.Equal(t, 1, settings[0].ReadQueues)
	})
}

func TestAMasterWithTheBackupOfAnEmptyLogCopiesItsSlavesLog(t *testing.T) {
	t.Parallel()
	for name, mode := range map[string]pocketmq.ReplicationMode{"async": pocketmq.AsyncReplication, "sync": pocketmq.SyncReplication} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				ctx := t.Context()
				c := run(t, pocketmq.ClusterConfig{Dir: t.TempDir(), Topics: map[string]int{"T": 1}, Groups: pair(1, pocketmq.BrokerConfig{Replication: mode})})
				time.Sleep(10 * time.Second)
				backup := backUp(t, c)
				fillT(t, c, 0, 10)
				require.NoError(t, second(c.WaitInSync(ctx, "broker-a")))
				require.NoError(t, errors.Join(c.Broker("broker-a", 0).Close(), c.Broker("broker-a", 1).Close()))
				replaceMastersDir(t, c, backup)
				require.NoError(t, c.Restart(ctx, "broker-a", 0))
				assert.False(t, c.Broker("broker-a", 0).Status().Writable)
				require.NoError(t, c.Restart(ctx, "broker-a", 1))
				time.Sleep(time.Minute)
				sent, err := producer(t, c, oneTry).Send(ctx, text("T", "next"))
				require.NoError(t, err)
				assert.EqualValues(t, 10, sent.QueueOffset)
			})
		})
	}
}

// A master that has never had a slave logs no change, so both logs are equal.
func TestAMasterWithABackupTakesTheSettingsOfASlaveWithTheSameLog(t *testing.T) {
	bubble(t, func(t *testing.T) {
		ctx, cfg := t.Context(), pocketmq.ClusterConfig{Dir: t.TempDir()}
		c := run(t, cfg)
		require.NoError(t, c.Admin().CreateTopic(ctx, pocketmq.TopicConfig{Name: "T", ReadQueues: 1}))
		fillT(t, c, 0, 10)
		backup := backUp(t, c)
		require.NoError(t, c.Admin().CreateTopic(ctx, pocketmq.TopicConfig{Name: "T", ReadQueues: 1, Retention: -1}))
		stop(t, c)

		cfg.Groups = pair(1, pocketmq.BrokerConfig{})
		c = run(t, cfg)
		time.Sleep(time.Minute)
		require.NoError(t, c.Broker("broker-a", 0).Close())
		replaceMastersDir(t, c, backup)
		require.NoError(t, c.Restart(ctx, "broker-a", 0))
		time.Sleep(time.Minute)
		assert.Equal(t, map[string]time.Duration{"broker-a": -1}, retentionsOf(t, c, "T"))
	})
}
