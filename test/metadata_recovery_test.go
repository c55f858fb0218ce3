package pocketmq_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

func hasTopicAt(t *testing.T, c *pocketmq.Cluster, id int64, topic string) bool {
	_, err := rig.DialMember(t, c, "broker-a", id).GetTopicConfig(t.Context(), &protocol.GetTopicConfigRequest{Topic: topic})
	return err == nil
}

// These are the requests with which migrate copies subscriptions.
func TestTheLastRequestSavesAllDeferredSubscriptions(t *testing.T) {
	t.Parallel()
	for _, n := range []int{200, 300} {
		t.Run(fmt.Sprint(n), func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				c := rig.RunDurable(t, nil)
				rig.FillT(t, c, 0, 3)
				conn := rig.Dial(t, c, "broker-a")
				for i := range n {
					_, err := protocol.Call(t.Context(), protocol.FromBrokerConn(conn), &protocol.UpdateSubscriptionRequest{
						Group: "g", Topic: fmt.Sprint("topic", i), State: protocol.SubscriptionActive, Deferred: i < n-1})
					require.NoError(t, err)
				}
				count := func() int {
					all, err := rig.Dial(t, c, "broker-a").GetAllGroupConfig(t.Context(), &protocol.GetAllGroupConfigRequest{WithSubscribed: true})
					require.NoError(t, err)
					for _, g := range all.Groups {
						if g.Name == "g" {
							return len(g.Records)
						}
					}
					return 0
				}
				require.Equal(t, n, count())
				require.NoError(t, c.Kill("broker-a", 0))
				require.NoError(t, c.Restart(t.Context(), "broker-a", 0))
				assert.Equal(t, n, count())
			})
		})
	}
}

func TestARestoreDoesNotRepeatAnOldReset(t *testing.T) {
	t.Parallel()
	for name, pattern := range map[string]string{"empty directory": "*", "lost file": "config/consumerOffset.json*"} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				c := rig.RunDurable(t, rig.Pair(1, pocketmq.BrokerConfig{}))
				rig.FillT(t, c, 0, 50)
				rig.Configure(t, c) // resets g to 5
				pullAt(t, rig.Dial(t, c, "broker-a"), "g", 0)
				rig.CommitAtMember(t, c, 0, 40)
				time.Sleep(time.Minute)
				require.EqualValues(t, 40, rig.CommittedOn(c, 1, "g"))
				require.NoError(t, c.Kill("broker-a", 0))
				rig.RemoveAtMember(t, c, 0, pattern)
				require.NoError(t, c.Restart(t.Context(), "broker-a", 0))
				time.Sleep(time.Minute)
				assert.EqualValues(t, 40, rig.CommittedOn(c, 0, "g"), "master")
				assert.EqualValues(t, 40, rig.CommittedOn(c, 1, "g"), "slave")
			})
		})
	}
}

func TestARestoredLogDoesNotRepeatOldDeletions(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.RunDurable(t, rig.Pair(1, pocketmq.BrokerConfig{}))
		ctx, a := t.Context(), c.Admin()
		create := func() {
			require.NoError(t, a.CreateTopic(ctx, pocketmq.TopicConfig{Name: "U", ReadQueues: 3}))
			require.NoError(t, a.CreateGroup(ctx, pocketmq.GroupConfig{Name: "g", RetryQueues: 2}))
		}
		rig.FillT(t, c, 0, 3)
		create()
		require.NoError(t, a.DeleteTopic(ctx, "U"))
		require.NoError(t, a.DeleteGroup(ctx, "g"))
		time.Sleep(time.Minute)
		require.NoError(t, c.Kill("broker-a", 1))
		require.NoError(t, c.Kill("broker-a", 0))
		rig.RemoveAtMember(t, c, 0, "*")
		require.NoError(t, c.Restart(ctx, "broker-a", 0))
		require.ErrorContains(t, a.CreateTopic(ctx, pocketmq.TopicConfig{Name: "U", ReadQueues: 3}), "start its slaves")
		require.NoError(t, c.Restart(ctx, "broker-a", 1))
		rig.AwaitGroup(t, c)
		create()
		time.Sleep(time.Minute)
		require.Len(t, rig.ContentAt(t, c, 0), 3)
		assert.True(t, hasTopicAt(t, c, 0, "U"), "topic")
		assert.Equal(t, 2, groupSettingsAt(t, c, "broker-a", 0, "g").RetryQueues, "group")
	})
}

func TestATruncatedDeletionDoesNotHideLaterMessages(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.RunDurable(t, rig.Duo(pocketmq.BrokerConfig{Replication: pocketmq.SyncReplication}))
		rig.FillT(t, c, 0, 3)
		time.Sleep(10 * time.Second)
		rig.Links(t, c).Cut("broker-a/0", "broker-a/1")
		ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		defer cancel()
		require.Error(t, c.Admin().DeleteTopic(ctx, "T"))
		require.NoError(t, c.Kill("broker-a", 0))
		rig.Links(t, c).HealAll()
		time.Sleep(20 * time.Second)
		require.Equal(t, pocketmq.RoleMaster, c.Broker("broker-a", 1).Role())
		fault := c.Inject(pocketmq.Fault{Code: protocol.CodeReadSnapshot, Err: errors.New("the master dies before the first copy")})
		require.NoError(t, c.Restart(t.Context(), "broker-a", 0))
		rig.AwaitGroup(t, c)
		rig.FillT(t, c, 3, 3)
		require.NoError(t, c.Kill("broker-a", 1))
		time.Sleep(20 * time.Second)
		require.Equal(t, pocketmq.RoleMaster, c.Broker("broker-a", 0).Role())
		fault.Remove()
		require.NoError(t, c.Restart(t.Context(), "broker-a", 1))
		time.Sleep(time.Minute)
		assert.True(t, hasTopicAt(t, c, 0, "T"), "master")
		assert.True(t, hasTopicAt(t, c, 1, "T"), "slave")
	})
}

func TestAReplayDoesNotRepeatADeletionAfterALostOffsetFile(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.RunDurable(t, nil)
		rig.FillT(t, c, 0, 10)
		for range 5 {
			rig.Configure(t, c)
		}
		require.NoError(t, c.Admin().DeleteGroup(t.Context(), "g"))
		for _, pattern := range []string{"config/consumerOffset.json*", "state/snapshot"} {
			rig.Configure(t, c)
			require.NoError(t, c.Broker("broker-a", 0).Close())
			rig.RemoveAtMember(t, c, 0, pattern)
			require.NoError(t, c.Restart(t.Context(), "broker-a", 0))
		}
		assert.EqualValues(t, 5, rig.CommittedOn(c, 0, "g"))
	})
}

// The fault stands in for a custom transport without Handle.
func TestASlaveWithoutSnapshotRequestsGetsAConfiguredTopic(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.RunDurable(t, rig.Pair(1, pocketmq.BrokerConfig{}))
		c.Inject(pocketmq.Fault{Code: protocol.CodeReadSnapshot, Err: protocol.Errorf(protocol.RequestCodeNotSupported, "no Handle")})
		rig.FillT(t, c, 0, 3)
		time.Sleep(10 * time.Second)
		require.NoError(t, c.Kill("broker-a", 1))
		for range 5 { // each epoch delays the slave's log
			require.NoError(t, c.Broker("broker-a", 0).Close())
			require.NoError(t, c.Restart(t.Context(), "broker-a", 0))
			rig.FillT(t, c, 0, 1)
		}
		require.NoError(t, c.Admin().DeleteTopic(t.Context(), "T"))
		require.NoError(t, c.Admin().CreateGroup(t.Context(), pocketmq.GroupConfig{Name: "g"}))
		require.NoError(t, c.Broker("broker-a", 0).Close())
		require.NoError(t, c.Restart(t.Context(), "broker-a", 0)) // the config creates T, without a record
		require.NoError(t, c.SlowDisk("broker-a", 1, 10*time.Millisecond))
		require.NoError(t, c.Restart(t.Context(), "broker-a", 1))
		time.Sleep(10 * time.Minute)
		require.NoError(t, c.SlowDisk("broker-a", 1, 0))
		require.True(t, hasTopicAt(t, c, 0, "T"))
		assert.True(t, hasTopicAt(t, c, 1, "T"))
	})
}

func TestAnUnloggedTopicDoesNotKeepTheDiskFull(t *testing.T) {
	t.Parallel()
	for _, create := range []bool{false, true} {
		t.Run(fmt.Sprint("create ", create), func(t *testing.T) {
			eachPendingKind(t, func(t *testing.T, k pendingKind) {
				const minFree = 1 << 20
				var tight atomic.Bool
				c := rig.Run(t, pocketmq.ClusterConfig{Dir: t.TempDir(), Topics: map[string]int{"T": 1, "filler": 1},
					Groups: rig.Duo(pocketmq.BrokerConfig{CommitLogFileSize: 4 << 10, MinFreeBytes: minFree, FreeBytes: func(dir string) (int64, error) {
						if tight.Load() && strings.Contains(dir, "broker-a-0") {
							return minFree / 3, nil
						}
						return 1 << 30, nil
					}})})
				require.NoError(t, c.Kill("broker-a", 1))
				time.Sleep(time.Minute)
				k.send(t, c, rig.Text("T", "pending"))
				rig.FillLog(t, c)
				tight.Store(true)
				time.Sleep(15 * time.Second)
				if create {
					t.Log(c.Admin().CreateTopic(t.Context(), pocketmq.TopicConfig{Name: "U", ReadQueues: 1}))
				}
				time.Sleep(32 * time.Minute)
				assert.Equal(t, []string{"pending"}, rig.ContentAt(t, c, 0), "the record that releases the pin")
			})
		})
	}
}

func TestAnAdminChangeSurvivesAPowerLossOfTheWholeGroup(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.RunDurable(t, rig.Duo(pocketmq.BrokerConfig{Replication: pocketmq.SyncReplication}))
		rig.FillT(t, c, 0, 10)
		require.NoError(t, c.Elect(t.Context(), "broker-a", 1))
		time.Sleep(10100 * time.Millisecond)
		rig.Configure(t, c)
		time.Sleep(50 * time.Millisecond)
		require.True(t, hasTopicAt(t, c, 0, "empty"))
		for id := range int64(2) {
			require.NoError(t, c.PowerOff("broker-a", id))
		}
		for id := range int64(2) {
			require.NoError(t, c.Restart(t.Context(), "broker-a", id))
		}
		time.Sleep(time.Minute)
		require.NoError(t, c.ElectUnclean(t.Context(), "broker-a", 0)) // no log is known to be whole
		time.Sleep(time.Minute)
		assert.True(t, hasTopicAt(t, c, rig.MasterOf(c), "empty"), "topic")
		assert.Equal(t, 2, groupSettingsAt(t, c, "broker-a", rig.MasterOf(c), "g").RetryQueues, "group")
	})
}

func TestAStaleSlaveDoesNotUndoWhatAReplayHasRepaired(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.RunDurable(t, rig.Pair(1, pocketmq.BrokerConfig{}))
		ctx, a := t.Context(), c.Admin()
		rig.FillT(t, c, 0, 10)
		rig.Configure(t, c)
		time.Sleep(time.Minute)
		require.NoError(t, c.Kill("broker-a", 1))
		require.NoError(t, a.DeleteTopic(ctx, "empty"))
		require.NoError(t, a.CreateGroup(ctx, pocketmq.GroupConfig{Name: "g", RetryQueues: 5}))
		require.NoError(t, c.Broker("broker-a", 0).Close())
		rig.RemoveAtMember(t, c, 0, "config/topics.json*")
		rig.RemoveAtMember(t, c, 0, "config/subscriptionGroup.json*")
		require.NoError(t, c.Restart(ctx, "broker-a", 0))
		require.False(t, hasTopicAt(t, c, 0, "empty"))
		require.NoError(t, c.Restart(ctx, "broker-a", 1))
		time.Sleep(time.Minute)
		assert.False(t, hasTopicAt(t, c, 0, "empty"), "the deleted topic is back")
		assert.Equal(t, 5, groupSettingsAt(t, c, "broker-a", 0, "g").RetryQueues)
	})
}
