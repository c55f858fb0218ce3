package pocketmq_test

import (
	"encoding/json"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/acl"
	"github.com/pocketmq/pocketmq/internal/namesrv/brokerlist"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

func twoBrokerGroups(t *testing.T) *pocketmq.Cluster {
	return rig.Run(t, pocketmq.ClusterConfig{Groups: []pocketmq.BrokerGroup{{Name: "broker-a"}, {Name: "broker-b"}}})
}

// startBeside starts a broker outside a cluster that uses its name servers.
func startBeside(t *testing.T, c *pocketmq.Cluster, name string) *pocketmq.Broker {
	b, err := pocketmq.NewBroker(pocketmq.BrokerConfig{Name: name, Dir: t.TempDir(), NameServers: c.NameServerAddrs(), Transport: c.Transport(), MinFreeBytes: -1})
	require.NoError(t, err)
	require.NoError(t, b.Start(t.Context()))
	t.Cleanup(func() { assert.NoError(t, b.Close()) })
	return b
}

// retriesAt returns the RetryMaxTimes of group g at a broker, or the default.
func retriesAt(t *testing.T, c *pocketmq.Cluster, b *pocketmq.Broker) int {
	conn, err := c.Transport().DialBroker(t.Context(), protocol.Dial{Node: "probe", Addr: b.Addr()})
	require.NoError(t, err)
	defer conn.Close()
	resp, err := protocol.Call(t.Context(), protocol.FromBrokerConn(conn), &protocol.GetGroupConfigRequest{Group: "g"})
	require.NoError(t, err)
	return int(resp.Config.RetryMaxTimes)
}

func TestAnUpdateReachesABrokerThatIsMissingFromTheTopicsRoute(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		ctx, c := t.Context(), twoBrokerGroups(t)
		c.Links().Drop("broker-a/0", "ns-0")
		require.NoError(t, c.Admin().CreateTopic(ctx, pocketmq.TopicConfig{Name: "T"}))
		require.NoError(t, c.Admin().UpdateTopic(ctx, "T", pocketmq.TopicUpdate{Retention: time.Hour}))
		c.Links().HealAll()
		time.Sleep(time.Minute)
		settings, err := c.Admin().TopicSettings(ctx, "T")
		require.NoError(t, err)
		require.Len(t, settings, 2)
		assert.Equal(t, time.Hour, settings[0].Retention)
	})
}

func TestAnUpdateReachesAnUnresponsiveBrokerThatIsMissingFromTheTopicsRoute(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		ctx, c := t.Context(), twoBrokerGroups(t)
		c.Links().Drop("broker-a/0", "ns-0")
		require.NoError(t, c.Admin().CreateTopic(ctx, pocketmq.TopicConfig{Name: "T"}))
		c.Inject(pocketmq.Fault{Code: protocol.CodeGetTopicConfig, Node: "broker-a/0", Delay: time.Minute, Times: 2})
		require.NoError(t, c.Admin().UpdateTopic(ctx, "T", pocketmq.TopicUpdate{Retention: time.Hour}))
		c.Links().HealAll()
		time.Sleep(2 * time.Minute)
		settings, err := c.Admin().TopicSettings(ctx, "T")
		require.NoError(t, err)
		require.Len(t, settings, 2)
		assert.Equal(t, time.Hour, settings[0].Retention)
	})
}

func TestAnUnreachableBrokerWithoutTheTopicFailsNoUpdate(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		ctx, c := t.Context(), twoBrokerGroups(t)
		require.NoError(t, c.Admin().CreateTopic(ctx, pocketmq.TopicConfig{Name: "T", Brokers: []string{"broker-a"}}))
		require.NoError(t, c.Admin().CreateGroup(ctx, pocketmq.GroupConfig{Name: "g"}))
		c.Links().Drop("*", "broker-b/0")
		require.NoError(t, c.Admin().UpdateTopic(ctx, "T", pocketmq.TopicUpdate{Retention: time.Hour}))
		c.Links().HealAll()
		require.NoError(t, c.Admin().UpdateGroup(ctx, "g", pocketmq.GroupUpdate{MaxReconsume: new(3)}))
		settings, err := c.Admin().TopicSettings(ctx, "T")
		require.NoError(t, err)
		assert.Len(t, settings, 1)
	})
}

func TestQueriesAndResetsReachABrokerThatIsMissingFromTheTopicsRoute(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		ctx, c := t.Context(), twoBrokerGroups(t)
		c.Links().Drop("broker-a/0", "ns-0")
		require.NoError(t, c.Admin().CreateTopic(ctx, pocketmq.TopicConfig{Name: "T", ReadQueues: 1}))
		require.NoError(t, c.Admin().CreateGroup(ctx, pocketmq.GroupConfig{Name: "g"}))
		send := &protocol.SendMessageRequest{ProducerGroup: "p", Topic: "T", Body: []byte("x"), BornTime: time.Now()}
		require.NoError(t, rig.CallAs(t, c.Transport(), c.Broker("broker-a", 0), acl.Credentials{}, send))
		stats, err := c.Admin().TopicStats(ctx, "T")
		require.NoError(t, err)
		assert.EqualValues(t, 1, stats[rig.Queue("T", "broker-a", 0)].MaxOffset)
		require.NoError(t, c.Admin().SkipBacklog(ctx, "g", "T"))
		c.Links().HealAll()
		time.Sleep(time.Minute)
		offsets, err := c.Admin().Offsets(ctx, "g", "T")
		require.NoError(t, err)
		assert.EqualValues(t, 1, offsets[rig.Queue("T", "broker-a", 0)])
	})
}

func TestAnAddedGroupInheritsNothingThatOnlyTheNameServersKnowToBeDeleted(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		ctx, c := t.Context(), twoBrokerGroups(t)
		startBeside(t, c, "outside")
		require.NoError(t, c.Admin().CreateGroup(ctx, pocketmq.GroupConfig{Name: "g", MaxReconsume: 99}))
		require.NoError(t, c.Kill("broker-a", 0))
		require.NoError(t, c.Kill("broker-b", 0))
		require.NoError(t, c.Admin().DeleteGroup(ctx, "g"))
		require.NoError(t, c.AddGroup(ctx, pocketmq.BrokerGroup{Name: "broker-c"}))
		assert.NotEqual(t, 99, retriesAt(t, c, c.Broker("broker-c", 0)))
	})
}

func TestANewGroupCopiesNoSettingsThatItHasDeletedMeanwhile(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		ctx, c := t.Context(), twoBrokerGroups(t)
		require.NoError(t, c.Admin().CreateGroup(ctx, pocketmq.GroupConfig{Name: "g", MaxReconsume: 99}))
		fault := c.Inject(pocketmq.Fault{Code: protocol.CodeGetAllGroupConfig, From: "outside", Err: rig.ErrTrial})
		b := startBeside(t, c, "outside")
		require.NoError(t, rig.CallAs(t, c.Transport(), b, acl.Credentials{}, &protocol.DeleteGroupRequest{Group: "g"})) // the others are next
		fault.Remove()
		require.NoError(t, rig.CallAs(t, c.Transport(), b, acl.Credentials{}, &protocol.CatchUpRequest{List: []byte(`{"broker-a":{}}`)}))
		time.Sleep(time.Minute)
		assert.NotEqual(t, 99, retriesAt(t, c, b))
	})
}

func TestALateDeclarationUndoesNoNewerDeletionAtAnotherGroup(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		p := rig.StartProcesses(t, pocketmq.InMemory(), nil)
		update := func(state protocol.SubscriptionState) *protocol.UpdateSubscriptionRequest {
			return &protocol.UpdateSubscriptionRequest{Group: "g", Topic: "T", State: state}
		}
		p.Stop("b")
		require.NoError(t, p.Call(p.Brokers["a"], acl.Credentials{}, update(protocol.SubscriptionDeclared)))
		change, _ := json.Marshal(brokerlist.NewChange(update(protocol.SubscriptionDeclared), false))
		require.NoError(t, p.Call(p.Brokers["a"], acl.Credentials{}, &protocol.DeferChangeRequest{BrokerNames: []string{"b"}, Change: change}))
		time.Sleep(time.Second)
		require.NoError(t, p.Call(p.Brokers["a"], acl.Credentials{}, update(protocol.SubscriptionDeleted))) // b is next
		time.Sleep(time.Second)
		p.Start("b")
		time.Sleep(time.Minute)
		assert.Empty(t, subscriptionsOf(t, p.Admin, ""))
	})
}
