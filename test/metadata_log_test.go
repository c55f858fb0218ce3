package pocketmq_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

func TestTheLogAloneBringsEachChangeToASlaveAndToItsRestart(t *testing.T) {
	t.Parallel()
	for name, groups := range map[string][]pocketmq.BrokerGroup{"pair": rig.Pair(1, pocketmq.BrokerConfig{}), "failover": rig.Trio()} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				c := rig.Run(t, pocketmq.ClusterConfig{Groups: groups, Topics: map[string]int{"T": 1}, Dir: t.TempDir(), Timings: pocketmq.Timings{OffsetPersist: time.Hour}})
				ctx, a, q := t.Context(), c.Admin(), rig.Queue("T", "broker-a", 0)
				rig.SendNumbers(t, rig.Producer(t, c, pocketmq.ProducerConfig{}), 0, 10)
				time.Sleep(10 * time.Second)
				c.Inject(pocketmq.Fault{Code: protocol.CodeReadSnapshot, Err: errors.New("only the log")})
				for _, file := range []string{"topics", "subscriptionGroup", "consumerOffset"} { // the slave can save none
					require.NoError(t, os.MkdirAll(filepath.Join(c.Broker("broker-a", 1).Dir(), "config", file+".json.tmp", "full"), 0o755))
				}
				defer func() { assert.NoError(t, c.Kill("broker-a", 1)) }()
				for i, change := range []func() error{
					func() error { return a.CreateTopic(ctx, pocketmq.TopicConfig{Name: "U", ReadQueues: 3, Retention: -1}) },
					func() error { return a.CreateGroup(ctx, pocketmq.GroupConfig{Name: "g", RetryQueues: 2}) },
					func() error { return a.CreateSubscription(ctx, "g", "U") },
					func() error { return a.SetOffset(ctx, "g", q, 7) },
					func() error { return a.SetOffset(ctx, "g", rig.Queue("U", "broker-a", 1), 0) },
					func() error { return a.CloneOffsets(ctx, "g", "h", "") },
					func() error { return a.DeleteSubscription(ctx, "h", "U") },
					func() error { return a.DeleteTopic(ctx, "U") },
					func() error { return a.CreateTopic(ctx, pocketmq.TopicConfig{Name: "U", ReadQueues: 1}) },
					func() error { return a.DeleteGroup(ctx, "g") },
				} {
					require.NoError(t, change(), "change %d", i)
					time.Sleep(time.Second)
					want := rig.TablesAt(t, c, 0)
					require.Equal(t, want, rig.TablesAt(t, c, 1), "change %d", i)
					require.NoError(t, c.Kill("broker-a", 1))
					require.NoError(t, c.Restart(ctx, "broker-a", 1))
					time.Sleep(3 * time.Second)
					require.Equal(t, want, rig.TablesAt(t, c, 1), "change %d, after a crash", i)
				}
			})
		})
	}
}

func TestASlaveCopiesTheSettingsThatItsMasterCouldNotLog(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		cfg := rig.WithSlaves(1)
		cfg.Dir = t.TempDir()
		began := time.Now()
		cfg.Groups[0].Config.FreeBytes = func(string) (int64, error) {
			if time.Since(began) > time.Minute {
				return 1, nil
			}
			return 1 << 40, nil
		}
		c := rig.Run(t, cfg)
		rig.FillT(t, c, 0, 3)
		time.Sleep(2 * time.Minute)
		end := c.Broker("broker-a", 0).Status().WrittenPosition
		require.NoError(t, c.Admin().CreateGroup(t.Context(), pocketmq.GroupConfig{Name: "g", RetryQueues: 2}))
		time.Sleep(15 * time.Second)
		require.Equal(t, end, c.Broker("broker-a", 0).Status().WrittenPosition)
		assert.Equal(t, rig.TablesAt(t, c, 0), rig.TablesAt(t, c, 1))
	})
}

func TestAReplayRepairsLostTablesWithoutASlave(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.RunDurable(t, rig.Pair(1, pocketmq.BrokerConfig{}))
		rig.SendNumbers(t, rig.Producer(t, c, pocketmq.ProducerConfig{}), 0, 10)
		rig.Configure(t, c)
		require.NoError(t, c.Kill("broker-a", 1))
		require.NoError(t, c.Broker("broker-a", 0).Close())
		for _, file := range []string{"topics.json", "topics.json.bak", "subscriptionGroup.json", "subscriptionGroup.json.bak"} {
			require.NoError(t, os.RemoveAll(filepath.Join(c.Broker("broker-a", 0).Dir(), "config", file)))
		}
		require.NoError(t, c.Restart(t.Context(), "broker-a", 0))
		rig.RequireConfigured(t, c)
	})
}

func TestASubscriptionOfALargeGroupSurvivesAPowerLossAtOnce(t *testing.T) {
	t.Parallel()
	for name, groups := range map[string][]pocketmq.BrokerGroup{"lone": rig.Pair(0, pocketmq.BrokerConfig{}), "pair": rig.Pair(1, pocketmq.BrokerConfig{})} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				var declared []string
				for i := range 300 {
					declared = append(declared, fmt.Sprint("other", i))
				}
				c := rig.Run(t, pocketmq.ClusterConfig{Groups: groups, Topics: map[string]int{"T": 1}, Dir: t.TempDir(), Subscriptions: map[string][]string{"g": declared}})
				rig.FillT(t, c, 0, 3)
				time.Sleep(10100 * time.Millisecond)
				before := c.Broker("broker-a", 0).Metrics().Store.LogBytes
				pullAt(t, rig.Dial(t, c, "broker-a"), "g", 0)
				synctest.Wait()
				assert.Less(t, c.Broker("broker-a", 0).Metrics().Store.LogBytes-before, int64(1<<10), "the record has only the new subscription")
				require.NoError(t, c.PowerOff("broker-a", 0))
				require.NoError(t, c.Restart(t.Context(), "broker-a", 0))
				assert.Contains(t, subscriptionsOf(t, c.Admin(), "g"), pocketmq.Subscription{Group: "g", Topic: "T", Backlog: 3})
			})
		})
	}
}

func TestABackupHasASubscriptionThatAFullDiskHasNotSaved(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.RunDurable(t, nil)
		rig.FillT(t, c, 0, 3)
		time.Sleep(10 * time.Second)
		require.NoError(t, c.FullDisk("broker-a", 0, true))
		pullAt(t, rig.Dial(t, c, "broker-a"), "g", 0)
		dir := filepath.Join(t.TempDir(), "backup")
		require.NoError(t, c.Backup(t.Context(), dir))
		restored := rig.Run(t, pocketmq.ClusterConfig{Dir: dir})
		assert.Equal(t, []pocketmq.Subscription{{Group: "g", Topic: "T", Backlog: 3}}, subscriptionsOf(t, restored.Admin(), "g"))
	})
}

func TestACommitAtASlaveDoesNotReviveADeletedSubscription(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, rig.WithSlaves(1))
		rig.FillT(t, c, 0, 50)
		require.NoError(t, c.Admin().CreateGroup(t.Context(), pocketmq.GroupConfig{Name: "g"}))
		rig.CommitAtMember(t, c, 0, 5)
		time.Sleep(15 * time.Second)
		rig.Links(t, c).Cut("broker-a/0", "broker-a/1")
		require.NoError(t, c.Admin().DeleteSubscription(t.Context(), "g", "T"))
		rig.CommitAtMember(t, c, 1, 10)
		rig.Links(t, c).HealAll()
		time.Sleep(time.Minute)
		assert.Empty(t, subscriptionsOf(t, c.Admin(), "g"))
	})
}
