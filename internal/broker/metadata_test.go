package broker

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq/internal/broker/metadata"
	"github.com/pocketmq/pocketmq/internal/disk/statefile"
	"github.com/pocketmq/pocketmq/protocol"
)

// copied is a broker, another one that copies from it what is not in the log, and a
// session with each.
type copied struct {
	*testing.T
	master, slave *Broker
	conns         [2]protocol.BrokerConn
	copy          *metadata.Syncer
}

func copying(t *testing.T, f func(c *copied)) {
	t.Helper()
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := &copied{T: t}
		c.master, c.conns[0] = startBroker(t)
		c.slave, c.conns[1] = startBroker(t)
		c.slave.meta.Demote()
		c.copy = c.slave.meta.NewSyncer(protocol.FromBrokerConn(c.conns[0]), time.Second, func() error { return nil })
		f(c)
	})
}

// send stores n messages at one of the two, as replication would at the slave.
func (c *copied) send(at, n int, topic, properties string) {
	c.Helper()
	for i := range n {
		_, err := c.conns[at].SendMessage(c.Context(), &protocol.SendMessageRequest{ProducerGroup: "p", Topic: topic, DefaultTopic: "TBW102", DefaultTopicQueues: 1, BornTime: time.Now(), Properties: properties, Body: fmt.Append(nil, i)})
		require.NoError(c, err)
	}
}

func (c *copied) commit(at int, offset int64) {
	c.Helper()
	_, err := c.conns[at].Heartbeat(c.Context(), &protocol.HeartbeatRequest{ClientID: "probe", Consumers: []protocol.ConsumerData{{Group: "g", Subscriptions: []protocol.Subscription{{Topic: "T", Expression: "*"}}}}})
	require.NoError(c, err)
	_, err = c.conns[at].UpdateConsumerOffset(c.Context(), &protocol.UpdateConsumerOffsetRequest{Group: "g", Topic: "T", Offset: offset})
	require.NoError(c, err)
}

func (c *copied) offset(r *Broker) int64 {
	at, ok := r.meta.Offsets.Query("g", "T", 0)
	if !ok {
		return -1
	}
	return at
}

func TestCopiedOffsetsNeverLeadTheLog(t *testing.T) {
	copying(t, func(c *copied) {
		c.send(0, 10, "T", "")
		c.commit(0, 8)
		c.send(1, 7, "T", "")
		require.NoError(c, c.copy.Sync(c.Context(), 0, false))
		assert.EqualValues(c, -1, c.offset(c.slave), "8 presumes a log of 10")
		c.commit(0, 9)
		c.send(0, 100, "T", "") // the slave is always a little behind
		c.send(1, 3, "T", "")
		require.NoError(c, c.copy.Sync(c.Context(), 0, false))
		assert.EqualValues(c, 8, c.offset(c.slave), "what waited is not replaced by something newer")
		c.send(1, 100, "T", "")
		require.NoError(c, c.copy.Sync(c.Context(), 0, false))
		assert.EqualValues(c, 9, c.offset(c.slave))
	})
}

func TestASlavesCommitsReachTheMaster(t *testing.T) {
	copying(t, func(c *copied) {
		c.send(0, 100, "T", "")
		c.send(1, 100, "T", "")
		c.commit(0, 40)
		require.NoError(c, c.copy.Sync(c.Context(), 0, false))
		assert.EqualValues(c, 40, c.offset(c.slave))
		c.commit(1, 100)
		require.NoError(c, c.copy.Sync(c.Context(), 0, false))
		assert.EqualValues(c, 100, c.offset(c.master))
		assert.EqualValues(c, 100, c.offset(c.slave))
		assert.Empty(c, c.slave.meta.Offsets.Own())
	})
}

func TestASlaveHasTopicsAndGroupsOfItsMaster(t *testing.T) {
	copying(t, func(c *copied) {
		ctx := c.Context()
		perm := protocol.PermRead | protocol.PermWrite
		_, err := c.conns[0].CreateTopic(ctx, &protocol.CreateTopicRequest{Config: protocol.TopicConfig{Name: "U", ReadQueues: 3, WriteQueues: 3, Perm: perm}})
		require.NoError(c, err)
		group := protocol.DefaultGroupConfig("g")
		group.RetryMaxTimes = 3
		_, err = c.conns[0].UpdateGroup(ctx, &protocol.UpdateGroupRequest{Config: group})
		require.NoError(c, err)
		require.NoError(c, c.copy.Sync(ctx, 0, false))
		_, ok := c.slave.meta.Topics.Get("U")
		assert.True(c, ok)
		got, _ := c.slave.meta.Groups.Get("g")
		assert.Equal(c, group, got)

		// A pull that waits at the slave learns that its topic is gone.
		_, err = c.conns[0].DeleteTopic(ctx, &protocol.DeleteTopicRequest{Topic: "U"})
		require.NoError(c, err)
		ended := make(chan error)
		go func() {
			_, err := c.conns[1].PullMessage(ctx, &protocol.PullMessageRequest{Group: "g", Topic: "U", MaxMessages: 1, Suspend: time.Hour, HasExpression: true, Expression: "*"})
			ended <- err
		}()
		synctest.Wait()
		begin := time.Now()
		c.send(1, 1, "T", "") // the deletion is a record of the log
		require.NoError(c, c.copy.Sync(ctx, 0, false))
		var e *protocol.Error
		require.ErrorAs(c, <-ended, &e)
		assert.Equal(c, protocol.TopicNotExist, e.Code)
		assert.Equal(c, begin, time.Now())
	})
}

func TestANewMasterBeginsWithinItsLog(t *testing.T) {
	copying(t, func(c *copied) {
		ctx := c.Context()
		c.send(0, 100, "T", "")
		c.send(1, 90, "T", "")
		c.commit(0, 100)
		all := c.master.meta.Offsets.Export()
		require.NoError(c, c.slave.meta.Offsets.Replace(all, nil, c.slave.meta.Offsets.Moves())) // as if it had not waited
		require.NoError(c, c.slave.meta.Delays.Replace(protocol.DelayProgress{Offsets: map[int]int64{1: 7}}))
		c.send(1, 1, "new", "")
		c.send(1, 1, "%DLQ%g", "")
		_, version := c.slave.meta.Topics.Snapshot()
		_, err := c.slave.meta.Topics.Replace(statefile.Copy[protocol.TopicConfig]{Version: version}, c.slave.meta.Topics.Revision()) // and its topics come too late
		require.NoError(c, err)

		for range 2 {
			require.NoError(c, c.slave.meta.Promote(3, 0))
			assert.EqualValues(c, 90, c.offset(c.slave))
			assert.Zero(c, c.slave.meta.Delays.Offset(0))
			for _, name := range []string{"T", "new", "%DLQ%g"} {
				topic, ok := c.slave.meta.Topics.Get(name)
				assert.True(c, ok, name)
				assert.Equal(c, metadata.PlainTopic(name, 1), topic)
			}
			_, version = c.slave.meta.Topics.Snapshot()
			_, groups := c.slave.meta.Groups.Snapshot()
			offsets := c.slave.meta.Offsets.Export()
			assert.Equal(c, []int64{3, 3, 3, 3}, []int64{version.StateVersion, groups.StateVersion, offsets.Version.StateVersion, c.slave.meta.Delays.Snapshot().Version.StateVersion})
		}
		c.send(1, 20, "T", "")
		assert.EqualValues(c, 90, c.offset(c.slave), "all 20 are to come")

		// The former master's tables are older now, and it follows.
		err = c.copy.Sync(ctx, 0, false)
		assert.ErrorIs(c, err, protocol.ErrStaleVersion)
		c.master.meta.Demote()
		c.send(0, 50, "T", "")
		back := c.master.meta.NewSyncer(protocol.FromBrokerConn(c.conns[1]), time.Second, func() error { return nil })
		require.NoError(c, back.Sync(ctx, 0, false))
		assert.EqualValues(c, 90, c.offset(c.master))
	})
}

func TestACopyContinuesAfterOnePartFails(t *testing.T) {
	copying(t, func(c *copied) {
		c.commit(0, 0)
		c.copy = c.slave.meta.NewSyncer(protocol.FromBrokerConn(withoutTopics{c.conns[0]}), time.Second, func() error { return nil })
		assert.ErrorContains(c, c.copy.Sync(c.Context(), 0, false), "topics: ")
		assert.Zero(c, c.offset(c.slave))
	})
}

type withoutTopics struct{ protocol.BrokerConn }

func (withoutTopics) GetAllTopicConfig(context.Context, *protocol.GetAllTopicConfigRequest) (*protocol.GetAllTopicConfigResponse, error) {
	return nil, protocol.ErrUnreachable
}
