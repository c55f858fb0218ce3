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
)

// tablesAt returns the topics, groups and offsets of a member of broker-a, with their subscriptions.
func tablesAt(t *testing.T, c *pocketmq.Cluster, id int64) []any {
	t.Helper()
	conn := dialMember(t, c, "broker-a", id)
	topics, err := conn.GetAllTopicConfig(t.Context(), &protocol.GetAllTopicConfigRequest{WithIncarnations: true})
	require.NoError(t, err)
	groups, err := conn.GetAllGroupConfig(t.Context(), &protocol.GetAllGroupConfigRequest{WithSubscribed: true})
	require.NoError(t, err)
	offsets, err := conn.GetAllConsumerOffset(t.Context(), &protocol.GetAllConsumerOffsetRequest{})
	require.NoError(t, err)
	return []any{topics.Topics, groups.Groups, offsets.Offsets, offsets.Resets}
}

func TestTheLogAloneBringsEachChangeToASlaveAndToItsRestart(t *testing.T) {
	t.Parallel()
	for name, groups := range map[string][]pocketmq.BrokerGroup{"pair": pair(1, pocketmq.BrokerConfig{}), "failover": trio()} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				c := run(t, pocketmq.ClusterConfig{Groups: groups, Topics: map[string]int{"T": 1}, Dir: t.TempDir(), Timings: pocketmq.Timings{OffsetPersist: time.Hour}})
				ctx, a, q := t.Context(), c.Admin(), queue("T", "broker-a", 0)
				replicated(t, producer(t, c, pocketmq.ProducerConfig{}), 0, 10)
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
					func() error { return a.SetOffset(ctx, "g", queue("U", "broker-a", 1), 0) },
					func() error { return a.CloneOffsets(ctx, "g", "h", "") },
					func() error { return a.DeleteSubscription(ctx, "h", "U") },
					func() error { return a.DeleteTopic(ctx, "U") },
					func() error { return a.CreateTopic(ctx, pocketmq.TopicConfig{Name: "U", ReadQueues: 1}) },
					func() error { return a.DeleteGroup(ctx, "g") },
				} {
					require.NoError(t, change(), "change %d", i)
					time.Sleep(time.Second)
					want := tablesAt(t, c, 0)
					require.Equal(t, want, tablesAt(t, c, 1), "change %d", i)
					require.NoError(t, c.Kill("broker-a", 1))
					require.NoError(t, c.Restart(ctx, "broker-a", 1))
					time.Sleep(3 * time.Second)
					require.Equal(t, want, tablesAt(t, c, 1), "change %d, after a crash", i)
				}
			})
		})
	}
}

func TestASlaveCopiesTheSettingsThatItsMasterCouldNotLog(t *testing.T) {
	bubble(t, func(t *testing.T) {
		cfg := withSlaves(1)
		cfg.Dir = t.TempDir()
		began := time.Now()
		cfg.Groups[0].Config.FreeBytes = func(string) (int64, error) {
			if time.Since(began) > time.Minute {
				return 1, nil
			}
			return 1 << 40, nil
		}
		c := run(t, cfg)
		fillT(t, c, 0, 3)
		time.Sleep(2 * time.Minute)
		end := c.Broker("broker-a", 0).Status().WrittenPosition
		require.NoError(t, c.Admin().CreateGroup(t.Context(), pocketmq.GroupConfig{Name: "g", RetryQueues: 2}))
		time.Sleep(15 * time.Second)
		require.Equal(t, end, c.Broker("broker-a", 0).Status().WrittenPosition)
		assert.Equal(t, tablesAt(t, c, 0), tablesAt(t, c, 1))
	})
}

func TestAReplayRepairsLostTablesWithoutASlave(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := durable(t, pair(1, pocketmq.BrokerConfig{}))
		replicated(t, producer(t, c, pocketmq.ProducerConfig{}), 0, 10)
		configure(t, c)
		require.NoError(t, c.Kill("broker-a", 1))
		require.NoError(t, c.Broker("broker-a", 0).Close())
		for _, file := range []string{"topics.json", "topics.json.bak", "subscriptionGroup.json", "subscriptionGroup.json.bak"} {
			require.NoError(t, os.RemoveAll(filepath.Join(c.Broker("broker-a", 0).Dir(), "config", file)))
		}
		require.NoError(t, c.Restart(t.Context(), "broker-a", 0))
		requireConfigured(t, c)
	})
}

func TestASubscriptionOfALargeGroupSurvivesAPowerLossAtOnce(t *testing.T) {
	t.Parallel()
	for name, groups := range map[string][]pocketmq.BrokerGroup{"lone": pair(0, pocketmq.BrokerConfig{}), "pair": pair(1, pocketmq.BrokerConfig{})} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				var declared []string
				for i := range 300 {
					declared = append(declared, fmt.Sprint("other", i))
				}
				c := run(t, pocketmq.ClusterConfig{Groups: groups, Topics: map[string]int{"T": 1}, Dir: t.TempDir(), Subscriptions: map[string][]string{"g": declared}})
				fillT(t, c, 0, 3)
				time.Sleep(10100 * time.Millisecond)
				before := c.Broker("broker-a", 0).Metrics().Store.LogBytes
				pullAt(t, dial(t, c, "broker-a"), "g", 0)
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
	bubble(t, func(t *testing.T) {
		c := durable(t, nil)
		fillT(t, c, 0, 3)
		time.Sleep(10 * time.Second)
		require.NoError(t, c.FullDisk("broker-a", 0, true))
		pullAt(t, dial(t, c, "broker-a"), "g", 0)
		dir := filepath.Join(t.TempDir(), "backup")
		require.NoError(t, c.Backup(t.Context(), dir))
		restored := run(t, pocketmq.ClusterConfig{Dir: dir})
		assert.Equal(t, []pocketmq.Subscription{{Group: "g", Topic: "T", Backlog: 3}}, subscriptionsOf(t, restored.Admin(), "g"))
	})
}

func TestACommitAtASlaveDoesNotReviveADeletedSubscription(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := run(t, withSlaves(1))
		fillT(t, c, 0, 50)
		require.NoError(t, c.Admin().CreateGroup(t.Context(), pocketmq.GroupConfig{Name: "g"}))
		commitAtMember(t, c, 0, 5)
		time.Sleep(15 * time.Second)
		links(t, c).Cut("broker-a/0", "broker-a/1")
		require.NoError(t, c.Admin().DeleteSubscription(t.Context(), "g", "T"))
		commitAtMember(t, c, 1, 10)
		links(t, c).HealAll()
		time.Sleep(time.Minute)
		assert.Empty(t, subscriptionsOf(t, c.Admin(), "g"))
	})
}
