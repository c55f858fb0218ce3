package pocketmq_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

func TestAnAdminChangesOneCluster(t *testing.T) {
	rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
		ctx := t.Context()
		c := rig.Run(t, pocketmq.ClusterConfig{Name: "east", Transport: over})
		b, err := pocketmq.NewBroker(pocketmq.BrokerConfig{Cluster: "west", Name: "broker-w", Dir: t.TempDir(), NameServers: c.NameServerAddrs(), Transport: over})
		require.NoError(t, err)
		require.NoError(t, b.Start(ctx))
		defer func() { assert.NoError(t, b.Close()) }()
		of := func(cluster string) *pocketmq.Admin {
			return rig.StartAdmin(t, pocketmq.AdminConfig{Cluster: cluster, NameServers: c.NameServerAddrs(), Transport: over})
		}
		east, west, both := c.Admin(), of("west"), of("")
		route := func() (brokers []string, order string) {
			r, err := both.Route(ctx, "T")
			require.NoError(t, err)
			for _, q := range r.Queues {
				brokers = append(brokers, q.BrokerName)
			}
			return brokers, r.OrderConf
		}

		require.NoError(t, west.CreateTopic(ctx, pocketmq.TopicConfig{Name: "T", ReadQueues: 1, Order: true}))
		brokers, _ := route()
		assert.Equal(t, []string{"broker-w"}, brokers)
		_, err = east.TopicStats(ctx, "T")
		assert.ErrorIs(t, err, pocketmq.ErrNoRoute)
		require.NoError(t, east.CreateTopic(ctx, pocketmq.TopicConfig{Name: "T", ReadQueues: 2, Order: true}))
		_, order := route()
		assert.Equal(t, "broker-a:2;broker-w:1", order)
		for admin, queues := range map[*pocketmq.Admin]int{east: 2, west: 1, both: 3} {
			stats, err := admin.TopicStats(ctx, "T")
			require.NoError(t, err)
			assert.Len(t, stats, queues)
		}

		_, resetErr := both.ResetOffsets(ctx, "G", "T", time.Now())
		for name, err := range map[string]error{
			"CreateTopic": both.CreateTopic(ctx, pocketmq.TopicConfig{Name: "T"}), "DeleteTopic": both.DeleteTopic(ctx, "T"),
			"CreateGroup": both.CreateGroup(ctx, pocketmq.GroupConfig{Name: "G"}), "DeleteGroup": both.DeleteGroup(ctx, "G"),
			"ResetOffsets": resetErr, "SkipBacklog": both.SkipBacklog(ctx, "G", "T"),
			"CloneOffsets": both.CloneOffsets(ctx, "G", "H", "T"), "CloneOffsets of all topics": both.CloneOffsets(ctx, "G", "H", ""),
			"WipeWritePerm of another cluster": east.WipeWritePerm(ctx, "broker-w"),
			"an unknown cluster":               of("north").CreateGroup(ctx, pocketmq.GroupConfig{Name: "G"}),
		} {
			assert.ErrorIs(t, err, pocketmq.ErrInvalidConfig, name)
			assert.ErrorContains(t, err, "AdminConfig.Cluster", name)
		}
		assert.NoError(t, both.CreateTopic(ctx, pocketmq.TopicConfig{Name: "U", Brokers: []string{"broker-a", "broker-w"}}), "named brokers")

		require.NoError(t, east.DeleteTopic(ctx, "T"))
		brokers, order = route()
		assert.Equal(t, []string{"broker-w"}, brokers)
		assert.Equal(t, "broker-w:1", order)
	})
}
