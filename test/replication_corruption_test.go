package pocketmq_test

import (
	"context"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

func TestACorruptPendingMessageComesFromAReplica(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		group pocketmq.BrokerGroup
		m     pocketmq.Message
		want  []string
	}{
		"delay level":          {trio()[0], pocketmq.Message{DelayLevel: 5}, numbered(0, 50)},
		"timer":                {pocketmq.BrokerGroup{Slaves: 1}, pocketmq.Message{Delay: time.Minute}, numbered(0, 50)},
		"delay level, no copy": {pocketmq.BrokerGroup{}, pocketmq.Message{DelayLevel: 5}, slices.Delete(numbered(0, 50), 10, 11)},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				tc.group.Name, tc.group.Config.CommitLogFileSize, tc.group.Config.CacheBytes = "broker-a", 4<<10, -1
				// mqtest would report the corruption.
				c, err := startCluster(context.Background(), t, pocketmq.ClusterConfig{Dir: t.TempDir(), Topics: map[string]int{"T": 1}, Groups: []pocketmq.BrokerGroup{tc.group}})
				require.NoError(t, err)
				defer func() { assert.NoError(t, c.Close()) }()
				p := producer(t, c, pocketmq.ProducerConfig{})
				for _, body := range numbered(0, 50) {
					tc.m.Topic, tc.m.Body = "T", []byte(body)
					_, err := p.Send(t.Context(), &tc.m)
					require.NoError(t, err)
				}
				time.Sleep(30 * time.Second)
				corruptBodies(t, c.Master("broker-a"), 10)
				time.Sleep(time.Minute)
				require.Error(t, c.Master("broker-a").Status().Damage)
				assert.Equal(t, tc.want, contentAt(t, c, 0))
			})
		})
	}
}

func TestANewSlaveGetsWhatIsCorruptAtTheMasterFromAnotherSlave(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := withCorruptRecords(t, new(eventLog), trio()[0], map[int64][]int{0: {10}})
		require.NoError(t, c.Kill("broker-a", 1))
		require.NoError(t, os.RemoveAll(c.Broker("broker-a", 1).Dir()))
		require.NoError(t, c.Restart(t.Context(), "broker-a", 1))
		awaitGroup(t, c)
		time.Sleep(time.Second)
		assert.Equal(t, numbered(0, 100), contentAt(t, c, 1))
	})
}

func TestAMasterServesAndRepairsACorruptRecordFromAReplica(t *testing.T) {
	t.Parallel()
	for name, filter := range map[string][2]string{"tag": {"TAG", "x"}, "SQL": {"SQL92", "TAGS = 'x'"}} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				c := withCorruptRecords(t, new(eventLog), pocketmq.BrokerGroup{Slaves: 2}, map[int64][]int{0: {10, 11}, 1: {10, 12}, 2: {11, 12}})
				conn := dial(t, c, "broker-a")
				readAll := func() (bodies []string) { // as an official client, which reads only the master
					for offset := int64(0); offset < 100; {
						resp, err := conn.PullMessage(t.Context(), &protocol.PullMessageRequest{
							Group: "g", Topic: "T", Offset: offset, MaxMessages: 32, HasExpression: true, ExpressionType: filter[0], Expression: filter[1],
						})
						require.NoError(t, err)
						for _, record := range resp.Records {
							bodies = append(bodies, string(message.View(record).Body()))
						}
						offset = resp.NextBeginOffset
					}
					return bodies
				}
				assert.Equal(t, numbered(0, 100), readAll())
				require.NoError(t, c.Kill("broker-a", 1))
				require.NoError(t, c.Kill("broker-a", 2))
				assert.Equal(t, numbered(0, 100), readAll(), "its own log is intact again")
			})
		})
	}
}

func TestANewSlavePassesARecordOfWhichNoCopyIsIntact(t *testing.T) {
	bubble(t, func(t *testing.T) {
		var events eventLog
		c := withCorruptRecords(t, &events, pocketmq.BrokerGroup{Slaves: 2}, map[int64][]int{0: {10, 11, 30}, 2: {10, 11}})
		for _, id := range []int64{1, 2} {
			require.NoError(t, c.Kill("broker-a", id))
		}
		require.NoError(t, os.RemoveAll(c.Broker("broker-a", 1).Dir()))
		require.NoError(t, c.Restart(t.Context(), "broker-a", 1))
		time.Sleep(time.Minute)
		assert.Equal(t, int64(10), c.Broker("broker-a", 1).Status().WrittenPosition, "the other slave may have the record")
		require.NoError(t, c.Restart(t.Context(), "broker-a", 2))
		awaitGroup(t, c)
		want := slices.Delete(numbered(0, 100), 10, 12)

		var in inbox
		consumer(t, c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: map[string]pocketmq.Filter{"T": pocketmq.SQL("TAGS = 'x'")}, Handler: in.handler("")})
		time.Sleep(time.Second)
		assert.Equal(t, want, in.bodies())
		assert.Equal(t, []string{"10 false", "11 false"}, unreadableAt(t, &events))

		require.NoError(t, c.Kill("broker-a", 2))
		require.NoError(t, c.Kill("broker-a", 0))
		n, _ := pullAround(t, c, 0)
		assert.Equal(t, len(want), n, "at the new slave")
	})
}

func TestAConsumerReportsARecordThatItsReplicaHasLost(t *testing.T) {
	t.Parallel()
	filters := map[string]pocketmq.Filter{"concurrent": pocketmq.Tags("x"), "polled": pocketmq.SQL("TAGS = 'x'"), "broadcasting": {}}
	for kind, filter := range filters {
		t.Run(kind, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				var events eventLog
				var in inbox
				c := withCorruptRecords(t, &events, pocketmq.BrokerGroup{Slaves: 1}, map[int64][]int{0: {10, 11}})
				require.NoError(t, c.Kill("broker-a", 1))
				require.NoError(t, os.RemoveAll(c.Broker("broker-a", 1).Dir()))
				require.NoError(t, c.Restart(t.Context(), "broker-a", 1))
				awaitGroup(t, c)
				time.Sleep(10 * time.Second)
				require.NoError(t, c.Kill("broker-a", 0))
				readerKinds[kind](t, c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: map[string]pocketmq.Filter{"T": filter}, From: pocketmq.FromFirstOffset}, &in)
				time.Sleep(time.Minute)
				assert.Equal(t, slices.Delete(numbered(0, 100), 10, 12), in.bodies())
				assert.Equal(t, []string{"10 false", "11 false"}, unreadableAt(t, &events))
			})
		})
	}
}
