package pocketmq_test

import (
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

func TestADeletionBeforeATopicsOwnRetentionIsReportedWithoutAGroup(t *testing.T) {
	t.Parallel()
	for name, retention := range map[string]time.Duration{"forever": -1, "an hour": time.Hour} {
		for _, reason := range []string{"size", "space"} {
			t.Run(name+" "+reason, func(t *testing.T) {
				rig.Bubble(t, func(t *testing.T) {
					var free atomic.Int64
					free.Store(1 << 30)
					broker := pocketmq.BrokerConfig{MinFreeBytes: 16 << 10, FreeBytes: func(string) (int64, error) { return free.Load(), nil }}
					if reason == "size" {
						broker.RetentionBytes = 4 * rig.SmallFile
					}
					r := newRetentionRig(t, broker, inDir(t), func(cfg *pocketmq.ClusterConfig) {
						cfg.TopicRetention, cfg.Groups[0].Slaves = map[string]time.Duration{"T": retention}, 1
					})
					r.send("T", 0, 10, 5)
					if reason == "space" {
						free.Store(48 << 10)
					}
					time.Sleep(30 * time.Second)
					gone := 10 - r.stored("T")
					require.Positive(t, gone)
					assert.Equal(t, map[string]int64{" T " + reason: gone}, r.lost())
				})
			})
		}
	}
}

func TestAReplicaWithOldTablesDeletesNothingWithoutItsMaster(t *testing.T) {
	t.Parallel()
	for name, change := range map[string]func(*pocketmq.ClusterConfig){
		"slave":    func(cfg *pocketmq.ClusterConfig) { cfg.Groups[0].Slaves = 1 },
		"failover": rig.WithFailover,
	} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				r := newRetentionRig(t, pocketmq.BrokerConfig{}, inDir(t), change)
				r.send("T", 0, 10, 2)
				time.Sleep(15 * time.Second)
				members := int64(len(slices.Collect(r.c.Brokers())))
				require.NoError(t, r.c.Kill("broker-a", 1))
				time.Sleep(20 * time.Second)
				require.NoError(t, r.c.Admin().CreateTopic(t.Context(), pocketmq.TopicConfig{Name: "T", ReadQueues: 1, Retention: -1}))
				for id := range members {
					if id != 1 {
						require.NoError(t, r.c.Kill("broker-a", id))
					}
				}
				require.NoError(t, r.c.Restart(t.Context(), "broker-a", 1))
				time.Sleep(2 * rig.PastRetention)
				assert.EqualValues(t, 1, r.c.Broker("broker-a", 1).Status().MinPosition)

				require.NoError(t, r.c.Restart(t.Context(), "broker-a", 0))
				time.Sleep(2 * rig.PastRetention)
				assert.Equal(t, rig.Numbers(10), rig.ContentAt(t, r.c, 1))
				assert.Less(t, r.c.Broker("broker-a", 1).Metrics().Store.LogBytes, int64(3*rig.SmallFile), "it follows its master's deletions")
			})
		})
	}
}

func TestASlaveWithLittleSpaceKeepsWhatItsMasterHas(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		r := newRetentionRig(t, pocketmq.BrokerConfig{Retention: 2 * time.Minute, MinFreeBytes: 16 << 10, FreeBytes: func(dir string) (int64, error) {
			if strings.HasSuffix(dir, "-0") {
				return 1 << 30, nil
			}
			return 48 << 10, nil
		}}, inDir(t), rig.WithFailover)
		r.send("T", 0, 10, 5)
		time.Sleep(time.Minute)
		assert.Equal(t, rig.Numbers(10), rig.ContentAt(t, r.c, 1))
		time.Sleep(2 * time.Minute)
		assert.Less(t, r.c.Broker("broker-a", 1).Metrics().Store.LogBytes, int64(rig.SmallFile))
	})
}

// Only a master moves kept messages, so they would keep all later files of the slave.
func TestASlaveKeepsNothingThatItsMasterHasDeleted(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		r := newRetentionRig(t, pocketmq.BrokerConfig{KeepUnconsumed: true}, inDir(t), rig.WithFailover)
		r.send("T", 0, 10, 5)
		time.Sleep(time.Second)
		require.NoError(t, r.c.Kill("broker-a", 1))
		time.Sleep(5 * time.Minute)
		require.Zero(t, r.stored("T"))
		require.NoError(t, r.c.Admin().CreateSubscription(t.Context(), "g", "T"))
		require.NoError(t, r.c.Restart(t.Context(), "broker-a", 1))
		r.send("T", 10, 11, 5)
		time.Sleep(5 * time.Minute)
		assert.Less(t, r.c.Broker("broker-a", 1).Metrics().Store.LogBytes, int64(rig.SmallFile))
		assert.Equal(t, []pocketmq.KeptMessages{{Group: "g", Topic: "T", Messages: 1}}, r.c.Broker("broker-a", 1).Status().Kept)
	})
}

func TestAbandonedPoppedMessagesAreReportedOnceWhenTheirFilesAreDeleted(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		r := newRetentionRig(t, pocketmq.BrokerConfig{}, inDir(t))
		popper, err := r.c.StartSimpleConsumer(t.Context(), pocketmq.SimpleConsumerConfig{Group: "g", Subscriptions: rig.All("T"), From: pocketmq.FromFirstOffset})
		require.NoError(t, err)
		r.send("T", 0, 10, 2)
		popped, err := popper.Receive(t.Context(), 4, 20*time.Second)
		require.NoError(t, err)
		require.Len(t, popped, 4)
		require.NoError(t, popper.Ack(t.Context(), popped[1]))
		require.NoError(t, popper.Close())
		time.Sleep(10 * time.Minute)
		assert.Zero(t, r.stored("T"))
		assert.Equal(t, map[string]int64{"g T age": 9}, r.lost())
		assert.Less(t, r.logBytes(), int64(rig.SmallFile))
	})
}
