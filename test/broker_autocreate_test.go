package pocketmq_test

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// queuesByGroup returns a topic's write queues as each running master has them.
func queuesByGroup(t *testing.T, c *pocketmq.Cluster, topic string) map[string]int {
	t.Helper()
	queues := make(map[string]int)
	for b := range c.Brokers() {
		if !b.Status().Writable {
			continue
		}
		if resp, err := rig.DialMember(t, c, b.Name(), b.ID()).GetTopicConfig(t.Context(), &protocol.GetTopicConfigRequest{Topic: topic}); err == nil {
			queues[b.Name()] = resp.Config.WriteQueues
		}
	}
	return queues
}

// sendRaw sends to one broker, as any client does that knows only the template's route.
func sendRaw(t *testing.T, c *pocketmq.Cluster, group, topic string) {
	t.Helper()
	_, err := rig.Dial(t, c, group).SendMessage(t.Context(), &protocol.SendMessageRequest{
		ProducerGroup: "P", Topic: topic, DefaultTopic: message.AutoCreateTopic, DefaultTopicQueues: 4, BornTime: time.Now(), Body: []byte("x"),
	})
	assert.NoError(t, err)
}

func TestOneSendCreatesItsTopicOnEveryMasterThatAllowsIt(t *testing.T) {
	rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
		c := rig.Run(t, pocketmq.ClusterConfig{Transport: over, NameServers: 2, Groups: []pocketmq.BrokerGroup{
			{Name: "a"},
			{Name: "b", Slaves: 2, Config: pocketmq.BrokerConfig{Failover: true, Replication: pocketmq.SyncReplication, DefaultTopicQueues: 2}},
			{Name: "strict", Config: pocketmq.BrokerConfig{DisableAutoCreateTopic: true}},
		}})
		sendRaw(t, c, "a", "T")
		assert.Equal(t, map[string]int{"a": 4, "b": 2}, queuesByGroup(t, c, "T"))

		p, used := rig.Producer(t, c, pocketmq.ProducerConfig{}), make(map[string]int)
		for range 6 {
			sent, err := p.Send(t.Context(), rig.Text("T", "x"))
			require.NoError(t, err)
			used[sent.Queue.BrokerName]++
		}
		assert.Equal(t, map[string]int{"a": 4, "b": 2}, used)
	})
}

func TestShardingKeysDoNotMoveWhileATopicIsAutoCreated(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Groups: groups("a", "b")})
		early := rig.Producer(t, c, pocketmq.ProducerConfig{})
		rig.SendNow(t, early, rig.Text("other", "x")) // it caches the template's route
		require.NoError(t, c.AddGroup(t.Context(), pocketmq.BrokerGroup{Name: "c"}))
		c.Inject(pocketmq.Fault{Code: protocol.CodeCreateTopic, Delay: 100 * time.Millisecond})

		var queues sync.Map
		var senders sync.WaitGroup
		for i := range 4 {
			p := early
			if i > 0 {
				p = rig.Producer(t, c, pocketmq.ProducerConfig{})
			}
			senders.Go(func() {
				for round := range 3 {
					for k := range 8 {
						key := fmt.Sprint("k", k)
						sent, err := p.Send(t.Context(), &pocketmq.Message{Topic: "T", Body: []byte("x"), ShardingKey: key})
						if assert.NoError(t, err) {
							first, _ := queues.LoadOrStore(key, sent.Queue)
							assert.Equal(t, first, sent.Queue, "key %s, producer %d, round %d", key, i, round)
						}
					}
					time.Sleep(31 * time.Second)
				}
			})
			time.Sleep(30 * time.Millisecond) // the next producer finds the creation in progress
		}
		senders.Wait()
	})
}

func TestConcurrentFirstSendsAtSeveralMastersDoNotWaitForEachOther(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Groups: groups("a", "b", "c")})
		begun := time.Now()
		var senders sync.WaitGroup
		for _, group := range []string{"a", "a", "b", "b"} {
			senders.Go(func() { sendRaw(t, c, group, "T") })
		}
		senders.Wait()
		assert.Zero(t, time.Since(begun))
		assert.Equal(t, map[string]int{"a": 4, "b": 4, "c": 4}, queuesByGroup(t, c, "T"))
	})
}

func TestMastersThatMissedAnAutoCreationCatchUp(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Groups: groups("a", "killed", "paused")})
		require.NoError(t, c.Kill("killed", 0))
		require.NoError(t, c.Pause("paused", 0))
		begun := time.Now()
		sendRaw(t, c, "a", "T")
		assert.Equal(t, 250*time.Millisecond, time.Since(begun), "the wait for the paused master")
		time.Sleep(10 * time.Second)
		require.NoError(t, c.Restart(t.Context(), "killed", 0))
		require.NoError(t, c.Resume("paused", 0))
		require.NoError(t, c.AddGroup(t.Context(), pocketmq.BrokerGroup{Name: "new"}))
		time.Sleep(30 * time.Second)
		assert.Equal(t, map[string]int{"a": 4, "killed": 4, "paused": 4, "new": 4}, queuesByGroup(t, c, "T"))

		creations := c.Inject(pocketmq.Fault{Code: protocol.CodeCreateTopic})
		time.Sleep(time.Minute)
		assert.Zero(t, creations.Hits())
	})
}

func TestAutoCreationRespectsAdministrativeChanges(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Groups: groups("a", "b")})
		admin := c.Admin()
		require.NoError(t, admin.CreateTopic(t.Context(), pocketmq.TopicConfig{Name: "existing", ReadQueues: 6, Brokers: []string{"b"}}))
		for _, topic := range []string{"existing", "deleted", "changed"} {
			sendRaw(t, c, "a", topic)
		}
		assert.Equal(t, map[string]int{"a": 4, "b": 6}, queuesByGroup(t, c, "existing"))
		require.NoError(t, admin.DeleteTopic(t.Context(), "deleted"))
		require.NoError(t, admin.CreateTopic(t.Context(), pocketmq.TopicConfig{Name: "changed", ReadQueues: 5}))
		require.NoError(t, c.AddGroup(t.Context(), pocketmq.BrokerGroup{Name: "new"}))
		time.Sleep(time.Minute)
		assert.Empty(t, queuesByGroup(t, c, "deleted"))
		assert.Equal(t, map[string]int{"a": 5, "b": 5}, queuesByGroup(t, c, "changed"))
	})
}

func TestANewTopicReachesABrokerWhoseWritesWereEnabledAgain(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Groups: groups("a", "b")})
		require.NoError(t, c.Admin().WipeWritePerm(t.Context(), "b"))
		require.NoError(t, c.Admin().AddWritePerm(t.Context(), "b"))
		p := rig.Producer(t, c, pocketmq.ProducerConfig{})
		for i := range 8 { // the first send goes to either broker
			topic := fmt.Sprint("T", i)
			_, err := p.Send(t.Context(), rig.Text(topic, "x"))
			require.NoError(t, err)
			time.Sleep(time.Second)
			route, err := c.Admin().Route(t.Context(), topic)
			require.NoError(t, err)
			assert.Len(t, route.Queues, 2, topic)
		}
	})
}
