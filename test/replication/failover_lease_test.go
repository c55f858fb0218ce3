package replication_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// cutOff partitions member 0 of broker-a from all nodes but the test's probe.
func cutOff(t *testing.T, c *pocketmq.Cluster) {
	t.Helper()
	for _, other := range []string{"broker-a/1", "broker-a/2", "controller/broker-a", "ns-0"} {
		rig.Links(t, c).Drop("broker-a/0", other)
	}
}

// ofAMaster are the requests that a master without a lease must refuse.
var ofAMaster = map[string]func(t *testing.T, conn protocol.BrokerConn) error{
	"pull": func(t *testing.T, conn protocol.BrokerConn) error {
		_, err := conn.PullMessage(t.Context(), &protocol.PullMessageRequest{Group: "g", Topic: "T", MaxMessages: 32, HasExpression: true, Expression: "*"})
		return err
	},
	"pull with a commit": func(t *testing.T, conn protocol.BrokerConn) error {
		_, err := conn.PullMessage(t.Context(), &protocol.PullMessageRequest{Group: "g", Topic: "T", MaxMessages: 32, Commit: true, CommitOffset: 7, HasExpression: true, Expression: "*"})
		return err
	},
	"long poll": func(t *testing.T, conn protocol.BrokerConn) error {
		_, err := conn.PullMessage(t.Context(), &protocol.PullMessageRequest{Group: "g", Topic: "T", Offset: 10, Suspend: 15 * time.Second, MaxMessages: 32, HasExpression: true, Expression: "*"})
		return err
	},
	"committed offset": func(t *testing.T, conn protocol.BrokerConn) error {
		_, err := conn.QueryConsumerOffset(t.Context(), &protocol.QueryConsumerOffsetRequest{Group: "g", Topic: "T"})
		return err
	},
	"commit": func(t *testing.T, conn protocol.BrokerConn) error {
		_, err := conn.UpdateConsumerOffset(t.Context(), &protocol.UpdateConsumerOffsetRequest{Group: "g", Topic: "T", Offset: 9})
		return err
	},
	"end of a queue": func(t *testing.T, conn protocol.BrokerConn) error {
		_, err := conn.GetMaxOffset(t.Context(), &protocol.GetMaxOffsetRequest{Topic: "T"})
		return err
	},
	"lock": func(t *testing.T, conn protocol.BrokerConn) error {
		_, err := conn.LockQueues(t.Context(), &protocol.LockQueuesRequest{Group: "g", ClientID: "me", Queues: []pocketmq.MessageQueue{rig.Queue("T", "broker-a", 0)}})
		return err
	},
	"topic": func(t *testing.T, conn protocol.BrokerConn) error {
		_, err := conn.GetTopicConfig(t.Context(), &protocol.GetTopicConfigRequest{Topic: "T"})
		return err
	},
	"offsets for a slave": func(t *testing.T, conn protocol.BrokerConn) error {
		_, err := conn.GetAllConsumerOffset(t.Context(), &protocol.GetAllConsumerOffsetRequest{Own: []protocol.OwnOffset{{GroupOffset: protocol.GroupOffset{Group: "g", Topic: "T", Offset: 8}}}})
		return err
	},
	"statistics": func(t *testing.T, conn protocol.BrokerConn) error {
		_, err := conn.GetConsumeStats(t.Context(), &protocol.GetConsumeStatsRequest{Group: "g", Topic: "T"})
		return err
	},
}

// (L): only one member at a time serves the requests that need no replica's acknowledgement.
func TestMasterWithAnExpiredLeaseServesNothing(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Groups: rig.Trio(), Topics: map[string]int{"T": 1}})
		rig.SendNumbers(t, rig.Producer(t, c, pocketmq.ProducerConfig{}), 0, 10)
		synctest.Wait() // they are readable
		require.NoError(t, c.Admin().CreateGroup(t.Context(), pocketmq.GroupConfig{Name: "g"}))
		require.NoError(t, c.Admin().SetOffset(t.Context(), "g", rig.Queue("T", "broker-a", 0), 3))
		cutOff(t, c)
		time.Sleep(30 * time.Second)
		require.Positive(t, rig.MasterOf(c))
		old := rig.DialMember(t, c, "broker-a", 0)
		for name, ask := range ofAMaster {
			assert.ErrorIs(t, ask(t, old), pocketmq.ErrNotMaster, name)
		}
		assert.Equal(t, int64(3), rig.CommittedOn(c, 0, "g"), "nothing of it was carried out")

		// Queries about the broker itself and its connections need no lease.
		_, err := old.GetHAStatus(t.Context(), &protocol.GetHAStatusRequest{})
		assert.NoError(t, err)
		_, err = old.Heartbeat(t.Context(), &protocol.HeartbeatRequest{ClientID: "me", Consumers: []protocol.ConsumerData{{Group: "g"}}})
		assert.NoError(t, err)
		_, err = old.GetConsumerList(t.Context(), &protocol.GetConsumerListRequest{Group: "g"})
		assert.NoError(t, err)

		for _, id := range []int64{1, 2} { // a slave has no lease and needs none
			assert.NoError(t, ofAMaster["pull"](t, rig.DialMember(t, c, "broker-a", id)))
			assert.NoError(t, ofAMaster["committed offset"](t, rig.DialMember(t, c, "broker-a", id)))
		}
	})
}

// A long poll ends with the lease, before its own timeout, and when its master becomes a slave.
func TestALongPollEndsWithTheLease(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Groups: rig.Trio(), Topics: map[string]int{"T": 1}})
		rig.SendNumbers(t, rig.Producer(t, c, pocketmq.ProducerConfig{}), 0, 10)
		synctest.Wait() // they are readable
		old := rig.DialMember(t, c, "broker-a", 0)
		held := func() time.Duration {
			begun := time.Now()
			assert.ErrorIs(t, ofAMaster["long poll"](t, old), pocketmq.ErrNotMaster)
			return time.Since(begun)
		}
		cutOff(t, c)
		assert.LessOrEqual(t, held(), 5*time.Second)
		assert.Zero(t, held())
		rig.Links(t, c).HealAll()
		time.Sleep(30 * time.Second)
		require.NoError(t, c.Elect(t.Context(), "broker-a", 0))

		ended := make(chan time.Duration, 1)
		go func() { ended <- held() }()
		synctest.Wait()
		time.Sleep(time.Second)
		require.NoError(t, c.Elect(t.Context(), "broker-a", 1))
		assert.Less(t, <-ended, 2*time.Second)
	})
}

// A response that a pause of the master delayed depends on the master's role when it resumes.
func TestResponseDelayedByAPauseNeedsALease(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Groups: rig.Trio(), Topics: map[string]int{"T": 1}})
		rig.SendNumbers(t, rig.Producer(t, c, pocketmq.ProducerConfig{}), 0, 10)
		synctest.Wait() // they are readable
		old := rig.DialMember(t, c, "broker-a", 0)
		done := make(chan error, 1)
		go func() {
			_, err := old.PullMessage(t.Context(), &protocol.PullMessageRequest{Group: "g", Topic: "T", Offset: 10, Suspend: time.Second, MaxMessages: 32, HasExpression: true, Expression: "*"})
			done <- err
		}()
		synctest.Wait()
		require.NoError(t, c.Pause("broker-a", 0))
		time.Sleep(30 * time.Second)
		require.NoError(t, c.Resume("broker-a", 0))
		require.ErrorIs(t, <-done, pocketmq.ErrNotMaster)
	})
}

// Lease renewals are invisible to clients.
func TestALongPollOutlivesManyLeases(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Groups: rig.Trio(), Topics: map[string]int{"T": 1}})
		rig.SendNumbers(t, rig.Producer(t, c, pocketmq.ProducerConfig{}), 0, 10)
		synctest.Wait() // they are readable
		begun := time.Now()
		require.NoError(t, ofAMaster["long poll"](t, rig.DialMember(t, c, "broker-a", 0)))
		assert.Equal(t, 15*time.Second, time.Since(begun))
	})
}

// A group that cannot elect a master, without its controller, still serves reads: at its slaves.
func TestConsumersReadFromASlaveWhenNoMasterHasALease(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		var in rig.Inbox
		c := rig.Run(t, pocketmq.ClusterConfig{Groups: rig.Trio(), Topics: map[string]int{"T": 1}})
		rig.SendNumbers(t, rig.Producer(t, c, pocketmq.ProducerConfig{}), 0, 10)
		synctest.Wait() // they are readable
		rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: rig.All("T"), From: pocketmq.FromFirstOffset, MaxCached: 2, Handler: func(ctx context.Context, m []*pocketmq.MessageExt) error {
			time.Sleep(2 * time.Second)
			return in.Handler("g")(ctx, m)
		}})
		time.Sleep(time.Second)
		require.NoError(t, c.KillController("broker-a"))
		time.Sleep(time.Minute)
		assert.True(t, rig.EachOnce(t, &in, 10))
	})
}
