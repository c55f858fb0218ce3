package pocketmq_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

func TestBrokerAssignsQueues(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Groups: groups("broker-a", "broker-b"), Topics: map[string]int{"T": 2}})
		conn, members := protocol.FromBrokerConn(rig.Dial(t, c, "broker-a")), 0
		query := func(q protocol.QueryAssignmentRequest) string {
			resp, err := protocol.Call(t.Context(), conn, &q)
			require.NoError(t, err)
			if !resp.Decided {
				return "?"
			}
			var text string
			for _, a := range resp.Assignments {
				text += fmt.Sprint(strings.TrimPrefix(a.Queue.BrokerName, "broker-"), a.Queue.QueueID, map[bool]string{true: "p"}[a.Pop])
			}
			return text
		}
		shares := func(n int, strategy string, mode pocketmq.ConsumeMode) (all []string) {
			for ; members < n; members++ {
				_, err := rig.Dial(t, c, "broker-a").Heartbeat(t.Context(), &protocol.HeartbeatRequest{ClientID: fmt.Sprint(members), Consumers: []protocol.ConsumerData{{Group: "g"}}})
				require.NoError(t, err)
			}
			require.NoError(t, c.Admin().SetConsumeMode(t.Context(), "g", "T", mode))
			for i := range n {
				all = append(all, query(protocol.QueryAssignmentRequest{Group: "g", Topic: "T", ClientID: fmt.Sprint(i), Strategy: strategy}))
			}
			return all
		}
		assert.Equal(t, "?", query(protocol.QueryAssignmentRequest{Group: "g", Topic: "T", ClientID: "0", Strategy: "AVG"}), "no members")
		assert.Equal(t, []string{"a0a1", "b0b1"}, shares(2, "AVG", pocketmq.ConsumeMode{}))
		assert.Equal(t, []string{"a0b0", "a1b1"}, shares(2, "AVG_BY_CIRCLE", pocketmq.ConsumeMode{}))
		assert.Equal(t, "?", query(protocol.QueryAssignmentRequest{Group: "g", Topic: "missing", ClientID: "0", Strategy: "AVG"}))
		assert.Equal(t, "a0", query(protocol.QueryAssignmentRequest{Group: "g", Topic: "%LMQ%x", ClientID: "0", Strategy: "AVG"}))
		assert.Empty(t, query(protocol.QueryAssignmentRequest{Group: "g", Topic: "T", ClientID: "stranger", Strategy: "AVG"}))
		_, err := protocol.Call(t.Context(), conn, &protocol.QueryAssignmentRequest{Group: "g", Topic: "T", ClientID: "0", Strategy: "CONFIG"})
		assert.ErrorIs(t, err, pocketmq.ErrNotSupported)

		assert.Equal(t, []string{"a-1pb-1p", "a-1pb-1p"}, shares(2, "AVG", pocketmq.ConsumeMode{Pop: true}))
		assert.Equal(t, "a0a1b0b1", query(protocol.QueryAssignmentRequest{Group: "g", Topic: "T", Model: protocol.Broadcasting}))
		assert.Equal(t, []string{"a0pa1pb0p", "b0pb1p", "a0pa1pb1p"}, shares(3, "AVG", pocketmq.ConsumeMode{Pop: true, ShareQueues: 1}))
		assert.Equal(t, []string{"a0p", "a1p", "b0p", "b1p", "a0p"}, shares(5, "AVG", pocketmq.ConsumeMode{Pop: true, ShareQueues: 1}))
	})
}

func TestConsumeModeIsAGroupSetting(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}, Groups: rig.Pair(2, pocketmq.BrokerConfig{Failover: true, Replication: pocketmq.SyncReplication})})
		time.Sleep(10 * time.Second)
		ctx, a := t.Context(), c.Admin()
		modes := func() []protocol.GroupRequestMode {
			resp, err := protocol.Call(ctx, newRawPopper(t, c).conn, &protocol.GetAllRequestModesRequest{})
			require.NoError(t, err)
			return resp.Modes
		}
		assert.ErrorIs(t, a.SetConsumeMode(ctx, "g", "missing", pocketmq.ConsumeMode{}), pocketmq.ErrNoRoute)
		assert.ErrorIs(t, a.SetConsumeMode(ctx, "g g", "T", pocketmq.ConsumeMode{}), pocketmq.ErrIllegalName)
		assert.ErrorIs(t, a.SetConsumeMode(ctx, "g", "T", pocketmq.ConsumeMode{ShareQueues: 1}), pocketmq.ErrInvalidConfig)
		_, err := protocol.Call(ctx, newRawPopper(t, c).conn, &protocol.SetRequestModeRequest{GroupRequestMode: protocol.GroupRequestMode{Group: "g", Topic: "%RETRY%g"}})
		assert.ErrorIs(t, err, pocketmq.ErrNoPermission)

		require.NoError(t, a.SetConsumeMode(ctx, "g", "T", pocketmq.ConsumeMode{Pop: true, ShareQueues: 2}))
		want := []protocol.GroupRequestMode{{Group: "g", Topic: "T", RequestMode: protocol.RequestMode{Pop: true, ShareQueues: 2}}}
		first := c.Master("broker-a").ID()
		require.NoError(t, c.Kill("broker-a", first))
		time.Sleep(30 * time.Second)
		assert.Equal(t, want, modes(), "after a failover")
		require.NoError(t, a.CreateGroup(ctx, pocketmq.GroupConfig{Name: "g", MaxReconsume: 3}))
		assert.Equal(t, want, modes(), "after an update")
		for id := range int64(3) {
			if id != first {
				require.NoError(t, c.Kill("broker-a", id))
			}
		}
		for id := range int64(3) {
			require.NoError(t, c.Restart(ctx, "broker-a", id))
		}
		time.Sleep(30 * time.Second)
		assert.Equal(t, want, modes(), "after a restart")
		require.NoError(t, a.DeleteGroup(ctx, "g"))
		assert.Empty(t, modes())
	})
}
