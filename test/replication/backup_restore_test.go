package replication_test

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// replaceMastersDir gives the stopped master of broker-a its directory from a backup.
func replaceMastersDir(t *testing.T, c *pocketmq.Cluster, backup string) {
	dir := c.Broker("broker-a", 0).Dir()
	require.NoError(t, errors.Join(os.RemoveAll(dir), os.Rename(filepath.Join(backup, "broker-a-0"), dir)))
}

func TestASendThatARestoringMasterRefusesCreatesNoTopic(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		ctx := t.Context()
		c, _ := keptT(t, 1, pocketmq.AsyncReplication)
		require.NoError(t, errors.Join(c.Kill("broker-a", 0), c.Kill("broker-a", 1)))
		removeFiles(t, c.Broker("broker-a", 0), "*")
		require.NoError(t, c.Restart(ctx, "broker-a", 0))
		require.ErrorContains(t, rig.ErrorOf(rig.Producer(t, c, rig.OneTry).Send(ctx, rig.Text("T", "early"))), "start its slaves")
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
			rig.Bubble(t, func(t *testing.T) {
				ctx := t.Context()
				c := rig.Run(t, pocketmq.ClusterConfig{Dir: t.TempDir(), Topics: map[string]int{"T": 1}, Groups: rig.Pair(1, pocketmq.BrokerConfig{Replication: mode})})
				time.Sleep(10 * time.Second)
				backup := rig.BackUp(t, c)
				rig.FillT(t, c, 0, 10)
				require.NoError(t, rig.ErrorOf(c.WaitInSync(ctx, "broker-a")))
				require.NoError(t, errors.Join(c.Broker("broker-a", 0).Close(), c.Broker("broker-a", 1).Close()))
				replaceMastersDir(t, c, backup)
				require.NoError(t, c.Restart(ctx, "broker-a", 0))
				assert.False(t, c.Broker("broker-a", 0).Status().Writable)
				require.NoError(t, c.Restart(ctx, "broker-a", 1))
				time.Sleep(time.Minute)
				sent, err := rig.Producer(t, c, rig.OneTry).Send(ctx, rig.Text("T", "next"))
				require.NoError(t, err)
				assert.EqualValues(t, 10, sent.QueueOffset)
			})
		})
	}
}

// A master that has never had a slave logs no change, so both logs are equal.
func TestAMasterWithABackupTakesTheSettingsOfASlaveWithTheSameLog(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		ctx, cfg := t.Context(), pocketmq.ClusterConfig{Dir: t.TempDir()}
		c := rig.Run(t, cfg)
		require.NoError(t, c.Admin().CreateTopic(ctx, pocketmq.TopicConfig{Name: "T", ReadQueues: 1}))
		rig.FillT(t, c, 0, 10)
		backup := rig.BackUp(t, c)
		require.NoError(t, c.Admin().CreateTopic(ctx, pocketmq.TopicConfig{Name: "T", ReadQueues: 1, Retention: -1}))
		rig.Stop(t, c)

		cfg.Groups = rig.Pair(1, pocketmq.BrokerConfig{})
		c = rig.Run(t, cfg)
		time.Sleep(time.Minute)
		require.NoError(t, c.Broker("broker-a", 0).Close())
		replaceMastersDir(t, c, backup)
		require.NoError(t, c.Restart(ctx, "broker-a", 0))
		time.Sleep(time.Minute)
		assert.Equal(t, map[string]time.Duration{"broker-a": -1}, rig.RetentionsOf(t, c, "T"))
	})
}

func TestAMasterWithABackupKeepsLaterRewindsAndDeletions(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		slavesAtFirst int
		masterFirst   bool
	}{"logged": {1, false}, "logged, master first": {1, true}, "not logged": {0, false}, "not logged, master first": {0, true}} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				ctx, cfg := t.Context(), pocketmq.ClusterConfig{Dir: t.TempDir(), Groups: rig.Pair(tc.slavesAtFirst, pocketmq.BrokerConfig{})}
				c := rig.Run(t, cfg)
				for _, topic := range []string{"T", "U"} {
					require.NoError(t, c.Admin().CreateTopic(ctx, pocketmq.TopicConfig{Name: topic, ReadQueues: 1}))
				}
				rig.FillT(t, c, 0, 10)
				for _, group := range []string{"g", "h"} {
					require.NoError(t, c.Admin().CreateGroup(ctx, pocketmq.GroupConfig{Name: group}))
					require.NoError(t, c.Admin().SetOffset(ctx, group, rig.Queue("T", "broker-a", 0), 10))
				}
				backup := rig.BackUp(t, c)
				require.NoError(t, c.Admin().SetOffset(ctx, "g", rig.Queue("T", "broker-a", 0), 2))
				require.NoError(t, errors.Join(c.Admin().DeleteTopic(ctx, "U"), c.Admin().DeleteGroup(ctx, "h")))
				rig.Stop(t, c)

				cfg.Groups = rig.Pair(1, pocketmq.BrokerConfig{})
				c = rig.Run(t, cfg)
				time.Sleep(time.Minute)
				require.NoError(t, c.Broker("broker-a", 0).Close())
				replaceMastersDir(t, c, backup)
				if tc.masterFirst {
					require.NoError(t, errors.Join(c.Broker("broker-a", 1).Close(), c.Restart(ctx, "broker-a", 0), c.Restart(ctx, "broker-a", 1)))
				} else {
					require.NoError(t, c.Restart(ctx, "broker-a", 0))
				}
				time.Sleep(time.Minute)
				for id := range int64(2) {
					assert.EqualValues(t, 2, rig.CommittedOn(c, id, "g"))
					assert.NotEqualValues(t, 10, rig.CommittedOn(c, id, "h"))
				}
				assert.Error(t, rig.ErrorOf(c.Admin().TopicSettings(ctx, "U")))
			})
		})
	}
}

func TestAConsumerThatStartsAtAWaitingMasterSkipsNoMessage(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		ctx := t.Context()
		c := rig.Run(t, pocketmq.ClusterConfig{Dir: t.TempDir(), Topics: map[string]int{"T": 1}, Groups: rig.Pair(1, pocketmq.BrokerConfig{})})
		rig.FillT(t, c, 0, 10)
		backup := rig.BackUp(t, c)
		require.NoError(t, c.Admin().CreateGroup(ctx, pocketmq.GroupConfig{Name: "g"}))
		rig.CommitAtMember(t, c, 0, 2)
		time.Sleep(time.Minute)
		require.NoError(t, errors.Join(c.Broker("broker-a", 0).Close(), c.Broker("broker-a", 1).Close()))
		replaceMastersDir(t, c, backup)
		require.NoError(t, c.Restart(ctx, "broker-a", 0))
		time.AfterFunc(time.Minute, func() { assert.NoError(t, c.Restart(ctx, "broker-a", 1)) })
		var got rig.Inbox
		rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: rig.All("T"), From: pocketmq.FromEnd, Handler: got.Handler("")})
		time.Sleep(2 * time.Minute)
		assert.Len(t, got.Bodies(), 8)
	})
}

func TestARestoredTopicHasARouteAtOnce(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		ctx, cfg := t.Context(), pocketmq.ClusterConfig{Dir: t.TempDir(), Groups: rig.Pair(1, pocketmq.BrokerConfig{})}
		c := rig.Run(t, cfg)
		require.NoError(t, c.Admin().CreateTopic(ctx, pocketmq.TopicConfig{Name: "T", ReadQueues: 1}))
		rig.FillT(t, c, 0, 1)
		time.Sleep(time.Minute)
		master := c.Broker("broker-a", 0)
		rig.Stop(t, c)
		removeFiles(t, master, "*")

		cfg.Topics = map[string]int{"U": 1} // the waiting master registers a version of its own
		c = rig.Run(t, cfg)
		time.Sleep(2 * time.Second)
		assert.NoError(t, rig.ErrorOf(c.Admin().Route(ctx, "T")))
	})
}

// The slave's tables are from an earlier epoch than the backup's, so they cannot replace them.
func TestAMasterWithABackupThatIsNewerThanItsSlavesTablesServesAgain(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		ctx := t.Context()
		c := rig.Run(t, pocketmq.ClusterConfig{Dir: t.TempDir(), Groups: rig.Pair(1, pocketmq.BrokerConfig{})})
		require.NoError(t, c.Admin().CreateTopic(ctx, pocketmq.TopicConfig{Name: "T", ReadQueues: 1, Retention: -1}))
		rig.FillT(t, c, 0, 10)
		require.NoError(t, c.Admin().CreateGroup(ctx, pocketmq.GroupConfig{Name: "g"}))
		rig.CommitAtMember(t, c, 0, 2)
		time.Sleep(time.Minute)
		require.NoError(t, errors.Join(c.Broker("broker-a", 1).Close(), c.Broker("broker-a", 0).Close(), c.Restart(ctx, "broker-a", 0)))
		backup := rig.BackUp(t, c)
		require.NoError(t, c.Broker("broker-a", 0).Close())
		replaceMastersDir(t, c, backup)
		require.NoError(t, errors.Join(c.Restart(ctx, "broker-a", 0), c.Restart(ctx, "broker-a", 1)))
		time.Sleep(time.Minute)

		sent, err := rig.Producer(t, c, rig.OneTry).Send(ctx, rig.Text("T", "next"))
		require.NoError(t, err)
		assert.EqualValues(t, 10, sent.QueueOffset)
		assert.EqualValues(t, 2, rig.CommittedOn(c, 0, "g"))
		assert.Equal(t, map[string]time.Duration{"broker-a": -1}, rig.RetentionsOf(t, c, "T"))
	})
}
