package pocketmq_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/testutil/testenv"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

func groupSettingsAt(t *testing.T, c *pocketmq.Cluster, broker string, id int64, group string) (found protocol.GroupConfig) {
	all, err := rig.DialMember(t, c, broker, id).GetAllGroupConfig(t.Context(), &protocol.GetAllGroupConfigRequest{})
	require.NoError(t, err)
	for _, g := range all.Groups {
		if g.Name == group {
			found = g
		}
	}
	return found
}

func TestAnAddedBrokerGroupGetsTheSettingsOfConsumerGroups(t *testing.T) {
	t.Parallel()
	for name, added := range map[string]pocketmq.BrokerGroup{"lone": {}, "pair": {Slaves: 1}, "failover": rig.Trio()[0]} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 2}})
				a, ctx := c.Admin(), t.Context()
				require.NoError(t, a.CreateGroup(ctx, pocketmq.GroupConfig{Name: "g", MaxReconsume: 100, RetryQueues: 2, BroadcastDisabled: true}))
				require.NoError(t, a.SetConsumeMode(ctx, "g", "T", pocketmq.ConsumeMode{Pop: true, ShareQueues: 2}))
				require.NoError(t, a.CreateTopic(ctx, pocketmq.TopicConfig{Name: "T", ReadQueues: 2, MessageType: pocketmq.MessageTypePriority, Perm: pocketmq.PermRead}))
				want := groupSettingsAt(t, c, "broker-a", 0, "g")
				require.NotEmpty(t, want.RequestModes)
				require.NoError(t, c.Kill("broker-a", 0))
				added.Name = "broker-b"
				require.NoError(t, c.AddGroup(ctx, added))
				time.Sleep(10 * time.Second)
				for id := range int64(1 + added.Slaves) {
					assert.Equal(t, want, groupSettingsAt(t, c, "broker-b", id, "g"))
				}
				topic, err := rig.Dial(t, c, "broker-b").GetTopicConfig(ctx, &protocol.GetTopicConfigRequest{Topic: "T"})
				require.NoError(t, err)
				assert.Equal(t, "PRIORITY", topic.Config.Attributes.Map()["message.type"])
				assert.Equal(t, pocketmq.PermRead|pocketmq.PermWrite, topic.Config.Perm, "it may replace a drained broker")

				require.NoError(t, a.CreateGroup(ctx, pocketmq.GroupConfig{Name: "g", MaxReconsume: 5}))
				time.Sleep(10 * time.Second)
				require.NoError(t, c.Kill("broker-b", 0))
				require.NoError(t, c.Restart(ctx, "broker-b", 0))
				time.Sleep(10 * time.Second)
				assert.Equal(t, 5, groupSettingsAt(t, c, "broker-b", 0, "g").RetryMaxTimes, "a restart copies nothing")
			})
		})
	}
}

func TestABrokerGroupAddedAtARestartGetsTheSettingsOfConsumerGroups(t *testing.T) {
	t.Parallel()
	for name, added := range map[string]pocketmq.BrokerGroup{"lone": {}, "failover": rig.Trio()[0]} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				cfg := pocketmq.ClusterConfig{Dir: t.TempDir(), Groups: rig.Trio()}
				c := rig.Run(t, cfg)
				require.NoError(t, c.Admin().CreateGroup(t.Context(), pocketmq.GroupConfig{Name: "g", MaxReconsume: 100}))
				require.NoError(t, c.Close())
				added.Name = "broker-b"
				cfg.Groups = append([]pocketmq.BrokerGroup{added}, cfg.Groups...)
				assert.Equal(t, 100, groupSettingsAt(t, rig.Run(t, cfg), "broker-b", 0, "g").RetryMaxTimes)
			})
		})
	}
}

// A slow disk spreads the steps of a deletion over time, so each crash falls between two others.
func TestACrashLeavesADeletionCompleteOrUndone(t *testing.T) {
	t.Parallel()
	for name, group := range map[string][]pocketmq.BrokerGroup{"lone": rig.Pair(0, pocketmq.BrokerConfig{}), "pair": rig.Pair(1, pocketmq.BrokerConfig{}), "re-elected": rig.Trio(), "replaced": rig.Trio()} {
		for step := range testenv.Size(8, 24) {
			t.Run(fmt.Sprint(name, "/", step), func(t *testing.T) {
				rig.Bubble(t, func(t *testing.T) {
					c := rig.RunDurable(t, group)
					a, ctx, q := adminWithin(t, c, time.Second), t.Context(), rig.Queue("D", "broker-a", 0)
					config := pocketmq.TopicConfig{Name: "D", ReadQueues: 3}
					require.NoError(t, a.CreateTopic(ctx, config))
					p := rig.Producer(t, c, pocketmq.ProducerConfig{})
					require.NoError(t, rig.ErrorOf(p.SendTo(ctx, q, rig.Text("D", "old"))))
					require.NoError(t, rig.ErrorOf(p.SendTo(ctx, q, &pocketmq.Message{Topic: "D", Body: []byte("timer"), Delay: time.Minute})))
					require.NoError(t, rig.ErrorOf(p.SendTo(ctx, q, &pocketmq.Message{Topic: "D", Body: []byte("delayed"), DelayLevel: 5})))
					require.NoError(t, a.CreateGroup(ctx, pocketmq.GroupConfig{Name: "g"}))
					require.NoError(t, a.SetOffset(ctx, "g", q, 1))
					time.Sleep(10500 * time.Millisecond)

					require.NoError(t, c.SlowDisk("broker-a", 0, 20*time.Millisecond))
					conn, done := rig.Dial(t, c, "broker-a"), make(chan error)
					go func() { done <- rig.ErrorOf(conn.DeleteTopic(ctx, &protocol.DeleteTopicRequest{Topic: "D"})) }()
					time.Sleep(time.Duration(10+testenv.Size(60, 20)*step) * time.Millisecond)
					require.NoError(t, c.PowerOff("broker-a", 0))
					<-done
					require.NoError(t, c.SlowDisk("broker-a", 0, 0))
					if name == "replaced" {
						time.Sleep(10 * time.Second)
					}
					require.NoError(t, c.Restart(ctx, "broker-a", 0))
					time.Sleep(10 * time.Second)

					want, offsets := []string{"old", "delayed", "timer"}, map[pocketmq.MessageQueue]int64{q: 1}
					master := rig.DialMember(t, c, "broker-a", rig.MasterOf(c))
					if topic, err := master.GetTopicConfig(ctx, &protocol.GetTopicConfigRequest{Topic: "D"}); err == nil {
						assert.Equal(t, 3, topic.Config.ReadQueues)
					} else {
						require.NoError(t, a.CreateTopic(ctx, config))
						want, offsets = nil, map[pocketmq.MessageQueue]int64{}
					}
					got, err := a.Offsets(ctx, "g", "D")
					require.NoError(t, err)
					assert.Equal(t, offsets, got)
					time.Sleep(time.Minute)
					assert.ElementsMatch(t, want, rig.BodiesOf(rig.QueueContentAt(t, c, q, rig.MasterOf(c))))
				})
			})
		}
	}
}

func TestACrashLeavesAGroupWithItsSettingsAndOffsetsOrNeither(t *testing.T) {
	t.Parallel()
	for step := range 12 {
		t.Run(fmt.Sprint(step), func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				c := rig.RunDurable(t, rig.Pair(0, pocketmq.BrokerConfig{}))
				a, ctx := c.Admin(), t.Context()
				rig.SendNumbers(t, rig.Producer(t, c, pocketmq.ProducerConfig{}), 0, 1)
				require.NoError(t, a.CreateGroup(ctx, pocketmq.GroupConfig{Name: "g", MaxReconsume: 100}))
				require.NoError(t, a.SetOffset(ctx, "g", rig.Queue("T", "broker-a", 0), 1))
				time.Sleep(10500 * time.Millisecond)
				require.NoError(t, c.SlowDisk("broker-a", 0, 20*time.Millisecond))
				done := make(chan error)
				go func() { done <- a.DeleteGroup(ctx, "g") }()
				time.Sleep(time.Duration(10+20*step) * time.Millisecond)
				require.NoError(t, c.PowerOff("broker-a", 0))
				<-done
				require.NoError(t, c.SlowDisk("broker-a", 0, 0))
				require.NoError(t, c.Restart(ctx, "broker-a", 0))
				kept := groupSettingsAt(t, c, "broker-a", 0, "g").RetryMaxTimes == 100
				offsets, err := a.Offsets(ctx, "g", "T")
				require.NoError(t, err)
				assert.Equal(t, kept, len(offsets) > 0)
			})
		})
	}
}
