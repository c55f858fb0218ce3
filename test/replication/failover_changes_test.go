package replication_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// withoutCopies starts a group with failover whose slaves copy the metadata only when they
// connect, so that nothing but the log carries a change.
func withoutCopies(t *testing.T) *pocketmq.Cluster {
	return rig.Run(t, pocketmq.ClusterConfig{Groups: rig.Trio(), Topics: map[string]int{"T": 1, "wide": 4}, Dir: t.TempDir(), Timings: pocketmq.Timings{SlaveSync: time.Hour}})
}

func TestAcknowledgedChangesSurviveAFailover(t *testing.T) {
	t.Parallel()
	for name, crash := range map[string]func(*testing.T, *pocketmq.Cluster){
		"master killed": func(t *testing.T, c *pocketmq.Cluster) { killAndElect(t, c) },
		"all killed, slaves return": func(t *testing.T, c *pocketmq.Cluster) {
			for id := range int64(3) {
				require.NoError(t, c.Kill("broker-a", id))
			}
			require.NoError(t, c.Restart(t.Context(), "broker-a", 1))
			require.NoError(t, c.Restart(t.Context(), "broker-a", 2))
		},
	} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				c, ctx := withoutCopies(t), t.Context()
				p, conn := rig.Producer(t, c, pocketmq.ProducerConfig{}), rig.Dial(t, c, "broker-a")
				rig.SendNumbers(t, p, 0, 20)
				_, err := p.Send(ctx, rig.Text("auto", "x"))
				require.NoError(t, err)
				for _, group := range []string{"first", "rewound", "deleted"} {
					require.NoError(t, c.Admin().CreateGroup(ctx, pocketmq.GroupConfig{Name: group}))
				}
				for _, commit := range []protocol.UpdateConsumerOffsetRequest{{Group: "first", Offset: 7}, {Group: "deleted", Offset: 9}, {Group: "rewound", Offset: 20}, {Group: "rewound", Offset: 2}} {
					commit.Topic = "T"
					_, err := conn.UpdateConsumerOffset(ctx, &commit)
					require.NoError(t, err)
				}
				require.NoError(t, c.Admin().DeleteGroup(ctx, "deleted"))
				require.NoError(t, c.Admin().CloneOffsets(ctx, "first", "clone", "T"))
				require.NoError(t, c.Admin().DeleteTopic(ctx, "wide"))
				rig.Configure(t, c)

				crash(t, c)
				time.Sleep(10 * time.Second)
				rig.RequireConfigured(t, c)
				offsets, err := rig.MasterTables(t, c).GetAllConsumerOffset(ctx, &protocol.GetAllConsumerOffsetRequest{})
				require.NoError(t, err)
				got := make(map[string]int64)
				for _, o := range offsets.Offsets {
					got[o.Group] = o.Offset
				}
				assert.Equal(t, map[string]int64{"first": 7, "clone": 7, "rewound": 2, "g": 5}, got)
				stats, err := c.Admin().TopicStats(ctx, "auto")
				require.NoError(t, err)
				assert.Len(t, stats, 4)
				_, err = c.Admin().Route(ctx, "wide")
				assert.ErrorIs(t, err, pocketmq.ErrNoRoute)
			})
		})
	}
}

func TestAChangeIsNotAcknowledgedWithoutEnoughReplicas(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := withoutCopies(t)
		require.NoError(t, c.Kill("broker-a", 1))
		require.NoError(t, c.Kill("broker-a", 2))
		assert.ErrorIs(t, c.Admin().CreateTopic(t.Context(), pocketmq.TopicConfig{Name: "U"}), pocketmq.ErrFlushSlaveTimeout)
	})
}

// An update reads the settings and writes them back. Its name server lists a former master, which has
// missed a change, until the update has begun.
func TestAnUpdateKeepsAChangeThatAFormerMasterHasMissed(t *testing.T) {
	t.Parallel()
	for name, update := range map[string]func(context.Context, *pocketmq.Admin) error{
		"topic": func(ctx context.Context, admin *pocketmq.Admin) error {
			return admin.UpdateTopic(ctx, "wide", pocketmq.TopicUpdate{Retention: time.Hour})
		},
		"group": func(ctx context.Context, admin *pocketmq.Admin) error {
			return admin.UpdateGroup(ctx, "g", pocketmq.GroupUpdate{RetryQueues: new(2)})
		},
	} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				c := rig.Run(t, pocketmq.ClusterConfig{NameServers: 2, Groups: rig.Trio(), Topics: map[string]int{"wide": 4}})
				ctx := t.Context()
				require.NoError(t, c.Admin().CreateGroup(ctx, pocketmq.GroupConfig{Name: "g"}))
				c.Links().Drop("broker-a/0", "ns-1")
				c.Links().Drop("broker-a/1", "ns-1")
				require.NoError(t, c.Elect(ctx, "broker-a", 1))
				c.Links().Cut("broker-a/0", "broker-a/1")
				time.Sleep(30 * time.Second) // the former master leaves the in-sync set

				master := rig.DialMember(t, c, "broker-a", 1)
				topic := protocol.TopicConfig{Name: "wide", ReadQueues: 8, WriteQueues: 8, Perm: protocol.PermRead | protocol.PermWrite}
				_, err := master.CreateTopic(ctx, &protocol.CreateTopicRequest{Config: topic})
				require.NoError(t, err)
				group := protocol.DefaultGroupConfig("g")
				group.RetryMaxTimes = 99
				_, err = master.UpdateGroup(ctx, &protocol.UpdateGroupRequest{Config: group})
				require.NoError(t, err)

				time.AfterFunc(time.Second, c.Links().HealAll)
				admin := rig.StartAdmin(t, pocketmq.AdminConfig{NameServers: c.NameServerAddrs()[1:], Transport: c.Transport(), Timeout: time.Minute})
				require.NoError(t, update(ctx, admin))

				gotTopic, err := master.GetTopicConfig(ctx, &protocol.GetTopicConfigRequest{Topic: "wide"})
				require.NoError(t, err)
				assert.Equal(t, 8, gotTopic.Config.WriteQueues)
				gotGroup, err := protocol.Call(ctx, protocol.FromBrokerConn(master), &protocol.GetGroupConfigRequest{Group: "g"})
				require.NoError(t, err)
				assert.Equal(t, 99, gotGroup.Config.RetryMaxTimes)
			})
		})
	}
}
