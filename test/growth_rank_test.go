package pocketmq_test

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/rebalance"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// Members that use the rank and members that sort the list must agree.
func TestAMembersRankIsItsIndexInTheSortedList(t *testing.T) {
	rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
		c := rig.Run(t, pocketmq.ClusterConfig{Transport: over})
		ids := []string{"b", "\uffff", "\U00010000", "a10", "a9"} // UTF-8 and UTF-16 order them differently
		var conn protocol.BrokerConn
		for _, id := range ids {
			conn = rig.Dial(t, c, "broker-a")
			_, err := conn.Heartbeat(t.Context(), &protocol.HeartbeatRequest{ClientID: id, Consumers: []protocol.ConsumerData{{Group: "g"}}})
			require.NoError(t, err)
		}
		rebalance.SortMembers(ids)
		for rank, id := range ids {
			resp, err := conn.GetConsumerList(t.Context(), &protocol.GetConsumerListRequest{Group: "g", RankOf: id})
			require.NoError(t, err)
			assert.Equal(t, &protocol.GetConsumerListResponse{Rank: rank, Members: len(ids)}, resp)
		}
		resp, err := conn.GetConsumerList(t.Context(), &protocol.GetConsumerListRequest{Group: "g", RankOf: "no member"})
		require.NoError(t, err)
		assert.Equal(t, &protocol.GetConsumerListResponse{ClientIDs: ids}, resp)
	})
}
