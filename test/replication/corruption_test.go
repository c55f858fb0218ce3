package replication_test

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
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

func TestACorruptPendingMessageComesFromAReplica(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		group pocketmq.BrokerGroup
		m     pocketmq.Message
		want  []string
	}{
		"delay level":          {rig.Trio()[0], pocketmq.Message{DelayLevel: 5}, rig.NumberedBodies(0, 50)},
		"timer":                {pocketmq.BrokerGroup{Slaves: 1}, pocketmq.Message{Delay: time.Minute}, rig.NumberedBodies(0, 50)},
		"delay level, no copy": {pocketmq.BrokerGroup{}, pocketmq.Message{DelayLevel: 5}, slices.Delete(rig.NumberedBodies(0, 50), 10, 11)},
	} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				tc.group.Name, tc.group.Config.CommitLogFileSize, tc.group.Config.CacheBytes = "broker-a", 4<<10, -1
				// mqtest would report the corruption.
				c, err := rig.StartCluster(context.Background(), t, pocketmq.ClusterConfig{Dir: t.TempDir(), Topics: map[string]int{"T": 1}, Groups: []pocketmq.BrokerGroup{tc.group}})
				require.NoError(t, err)
				defer func() { assert.NoError(t, c.Close()) }()
				p := rig.Producer(t, c, pocketmq.ProducerConfig{})
				for _, body := range rig.NumberedBodies(0, 50) {
					tc.m.Topic, tc.m.Body = "T", []byte(body)
					_, err := p.Send(t.Context(), &tc.m)
					require.NoError(t, err)
				}
				time.Sleep(30 * time.Second)
				rig.CorruptBodies(t, c.Master("broker-a"), 10)
				time.Sleep(time.Minute)
				require.Error(t, c.Master("broker-a").Status().Damage)
				assert.Equal(t, tc.want, rig.ContentAt(t, c, 0))
			})
		})
	}
}

func TestANewSlaveGetsWhatIsCorruptAtTheMasterFromAnotherSlave(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.WithCorruptRecords(t, new(rig.EventLog), rig.Trio()[0], map[int64][]int{0: {10}})
		require.NoError(t, c.Kill("broker-a", 1))
		require.NoError(t, os.RemoveAll(c.Broker("broker-a", 1).Dir()))
		require.NoError(t, c.Restart(t.Context(), "broker-a", 1))
		rig.AwaitGroup(t, c)
		time.Sleep(time.Second)
		assert.Equal(t, rig.NumberedBodies(0, 100), rig.ContentAt(t, c, 1))
	})
}

func TestAMasterServesAndRepairsACorruptRecordFromAReplica(t *testing.T) {
	t.Parallel()
	for name, filter := range map[string][2]string{"tag": {"TAG", "x"}, "SQL": {"SQL92", "TAGS = 'x'"}} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				c := rig.WithCorruptRecords(t, new(rig.EventLog), pocketmq.BrokerGroup{Slaves: 2}, map[int64][]int{0: {10, 11}, 1: {10, 12}, 2: {11, 12}})
				conn := rig.Dial(t, c, "broker-a")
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
				assert.Equal(t, rig.NumberedBodies(0, 100), readAll())
				require.NoError(t, c.Kill("broker-a", 1))
				require.NoError(t, c.Kill("broker-a", 2))
				assert.Equal(t, rig.NumberedBodies(0, 100), readAll(), "its own log is intact again")
			})
		})
	}
}

func TestANewSlavePassesARecordOfWhichNoCopyIsIntact(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		var events rig.EventLog
		c := rig.WithCorruptRecords(t, &events, pocketmq.BrokerGroup{Slaves: 2}, map[int64][]int{0: {10, 11, 30}, 2: {10, 11}})
		for _, id := range []int64{1, 2} {
			require.NoError(t, c.Kill("broker-a", id))
		}
		require.NoError(t, os.RemoveAll(c.Broker("broker-a", 1).Dir()))
		require.NoError(t, c.Restart(t.Context(), "broker-a", 1))
		time.Sleep(time.Minute)
		assert.Equal(t, int64(10), c.Broker("broker-a", 1).Status().WrittenPosition, "the other slave may have the record")
		require.NoError(t, c.Restart(t.Context(), "broker-a", 2))
		rig.AwaitGroup(t, c)
		want := slices.Delete(rig.NumberedBodies(0, 100), 10, 12)

		var in rig.Inbox
		rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: map[string]pocketmq.Filter{"T": pocketmq.SQL("TAGS = 'x'")}, Handler: in.Handler("")})
		time.Sleep(time.Second)
		assert.Equal(t, want, in.Bodies())
		assert.Equal(t, []string{"10 false", "11 false"}, rig.UnreadableAt(t, &events))

		require.NoError(t, c.Kill("broker-a", 2))
		require.NoError(t, c.Kill("broker-a", 0))
		n, _ := rig.PullAround(t, c, 0)
		assert.Equal(t, len(want), n, "at the new slave")
	})
}

func TestAConsumerReportsARecordThatItsReplicaHasLost(t *testing.T) {
	t.Parallel()
	filters := map[string]pocketmq.Filter{"concurrent": pocketmq.Tags("x"), "polled": pocketmq.SQL("TAGS = 'x'"), "broadcasting": {}}
	for kind, filter := range filters {
		t.Run(kind, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				var events rig.EventLog
				var in rig.Inbox
				c := rig.WithCorruptRecords(t, &events, pocketmq.BrokerGroup{Slaves: 1}, map[int64][]int{0: {10, 11}})
				require.NoError(t, c.Kill("broker-a", 1))
				require.NoError(t, os.RemoveAll(c.Broker("broker-a", 1).Dir()))
				require.NoError(t, c.Restart(t.Context(), "broker-a", 1))
				rig.AwaitGroup(t, c)
				time.Sleep(10 * time.Second)
				require.NoError(t, c.Kill("broker-a", 0))
				rig.ReaderKinds[kind](t, c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: map[string]pocketmq.Filter{"T": filter}, From: pocketmq.FromFirstOffset}, &in)
				time.Sleep(time.Minute)
				assert.Equal(t, slices.Delete(rig.NumberedBodies(0, 100), 10, 12), in.Bodies())
				assert.Equal(t, []string{"10 false", "11 false"}, rig.UnreadableAt(t, &events))
			})
		})
	}
}
