package replication_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

func TestSlavesCopyFromANewMasterThatTheFirstNameServerDoesNotKnow(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{NameServers: 3, Groups: rig.Trio(), Topics: map[string]int{"T": 1}})
		time.Sleep(time.Minute)
		require.NoError(t, c.PauseNameServer(0))
		require.NoError(t, c.Kill("broker-a", 0))
		time.Sleep(time.Minute)
		rig.SendNumbers(t, rig.Producer(t, c, pocketmq.ProducerConfig{SendTimeout: time.Minute}), 0, 5)
		rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: rig.All("T"), Handler: new(rig.Inbox).Handler("c")})
		time.Sleep(time.Minute)
		for id := int64(1); id <= 2; id++ {
			g, _ := c.Broker("broker-a", id).Group("g")
			require.NotEmpty(t, g.Queues)
			assert.Equal(t, int64(5), g.Queues[0].Committed, "member %d", id)
		}
	})
}

func TestConfiguredTopicsAreCreatedByTheInitialMaster(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		cfg := pocketmq.ClusterConfig{Groups: rig.Trio(), Topics: map[string]int{"T": 1}, Dir: t.TempDir()}
		c := rig.Run(t, cfg)
		require.NoError(t, c.Kill("broker-a", 0))
		time.Sleep(20 * time.Second)
		rig.Stop(t, c)
		cfg.Topics = map[string]int{"T": 4, "U": 2}
		c = rig.Run(t, cfg)
		require.Positive(t, rig.MasterOf(c))
		for topic, queues := range cfg.Topics {
			stats, err := c.Admin().TopicStats(t.Context(), topic)
			require.NoError(t, err)
			assert.Len(t, stats, queues)
		}
	})
}

func TestElectionsUndoNoChangeOfATopic(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Groups: rig.Trio(), Topics: map[string]int{"T": 8, "deleted": 1}})
		_, err := rig.Producer(t, c, pocketmq.ProducerConfig{}).SendTo(t.Context(), rig.Queue("T", "broker-a", 7), rig.Text("T", "x"))
		require.NoError(t, err)
		require.NoError(t, c.Admin().CreateTopic(t.Context(), pocketmq.TopicConfig{Name: "T", ReadQueues: 2}))
		require.NoError(t, c.Admin().DeleteTopic(t.Context(), "deleted"))
		for _, id := range []int64{1, 0} { // the first one before slaves have copied it
			require.NoError(t, c.Elect(t.Context(), "broker-a", id))
			time.Sleep(time.Minute)
		}
		require.NoError(t, c.Kill("broker-a", 0))
		time.Sleep(time.Minute)
		stats, err := c.Admin().TopicStats(t.Context(), "T")
		require.NoError(t, err)
		assert.Len(t, stats, 2)
		topics, err := c.Admin().Topics(t.Context())
		require.NoError(t, err)
		assert.NotContains(t, topics, "deleted")
	})
}

func TestAMasterAdvisesTheSlaveWhoseIDIs0(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Groups: rig.Duo(pocketmq.BrokerConfig{SlaveReadBytes: 1000}), Topics: map[string]int{"T": 1}})
		require.NoError(t, c.Elect(t.Context(), "broker-a", 1))
		rig.SendNumbers(t, rig.Producer(t, c, pocketmq.ProducerConfig{}), 0, 100)
		time.Sleep(10 * time.Second)
		atSlave := c.Inject(pocketmq.Fault{Code: protocol.CodePullMessage, Node: "broker-a/0"})
		var in rig.Inbox
		rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: rig.All("T"), Handler: in.Handler("c")})
		time.Sleep(10 * time.Second)
		assert.Positive(t, atSlave.Hits())
		assert.ElementsMatch(t, rig.NumbersInOrder(100), in.Bodies())
	})
}

// topicAt queries a member of broker-a for topic T.
func topicAt(t testing.TB, c *pocketmq.Cluster, id int64) error {
	t.Helper()
	conn, err := c.Transport().DialBroker(t.Context(), protocol.Dial{Node: "x", Addr: c.Broker("broker-a", id).Addr()})
	require.NoError(t, err)
	defer conn.Close()
	_, err = conn.GetTopicConfig(t.Context(), &protocol.GetTopicConfigRequest{Topic: "T"})
	return err
}

func TestATopicThatWasDeletedRightBeforeAFailoverStaysDeleted(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Groups: rig.Trio()})
		require.NoError(t, c.Admin().CreateTopic(t.Context(), pocketmq.TopicConfig{Name: "T", ReadQueues: 1}))
		p := rig.Producer(t, c, pocketmq.ProducerConfig{SendTimeout: 30 * time.Second})
		rig.SendNumbers(t, p, 0, 10)
		rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: rig.All("T"), From: pocketmq.FromFirstOffset, Handler: new(rig.Inbox).Handler("g")})
		time.Sleep(10 * time.Second)
		for id := range int64(3) {
			require.NoError(t, topicAt(t, c, id))
			require.Equal(t, int64(10), rig.CommittedOn(c, id, "g"), "at %d", id)
		}
		require.NoError(t, c.Admin().DeleteTopic(t.Context(), "T"))
		synctest.Wait()
		require.NoError(t, c.Kill("broker-a", 0))
		time.Sleep(10 * time.Second)
		m := rig.MasterOf(c)
		require.Positive(t, m)
		assert.ErrorIs(t, topicAt(t, c, m), pocketmq.ErrNoRoute)
		assert.Equal(t, int64(-1), rig.CommittedOn(c, m, "g"))
	})
}

func TestRecreatedTopicExistsAtSlaves(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Groups: rig.Pair(1, pocketmq.BrokerConfig{})})
		require.NoError(t, c.Admin().CreateTopic(t.Context(), pocketmq.TopicConfig{Name: "T", ReadQueues: 1}))
		p := rig.Producer(t, c, pocketmq.ProducerConfig{})
		rig.SendNumbers(t, p, 0, 10)
		time.Sleep(4 * time.Second)
		// The log records arrive late, after the topic's new state was copied.
		rig.Links(t, c).Drop("broker-a/0", "broker-a/1")
		time.Sleep(25 * time.Second)
		require.NoError(t, c.Admin().DeleteTopic(t.Context(), "T"))
		require.NoError(t, c.Admin().CreateTopic(t.Context(), pocketmq.TopicConfig{Name: "T", ReadQueues: 1}))
		rig.SendNumbers(t, p, 10, 1)
		rig.Links(t, c).HealAll()
		time.Sleep(30 * time.Second)
		rig.AwaitCaughtUp(t, c, 1)
		require.NoError(t, topicAt(t, c, 1))
		rig.Check(t, c)
		require.NoError(t, c.Kill("broker-a", 0))
		time.Sleep(31 * time.Second)
		co, err := c.StartPullConsumer(t.Context(), pocketmq.PullConsumerConfig{Group: "h"})
		require.NoError(t, err)
		got, err := co.Pull(t.Context(), rig.Queue("T", "broker-a", 0), 0, 32)
		require.NoError(t, err)
		require.Len(t, got.Messages, 1)
		assert.Equal(t, "10", string(got.Messages[0].Body))
	})
}
