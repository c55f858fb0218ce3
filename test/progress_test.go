package pocketmq_test

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/cluster/clusterwait"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// requireLagViewsAgree fails if two views of a group's lag differ. The group must be at rest,
// and every broker group must have a master that the Admin can reach.
func requireLagViewsAgree(t testing.TB, c *pocketmq.Cluster, group string) {
	t.Helper()
	agreedLag(t, c, group)
}

// agreedLag is requireLagViewsAgree, and returns the lag.
func agreedLag(t testing.TB, c *pocketmq.Cluster, group string) (total int64) {
	t.Helper()
	if clusterwait.InBubble() {
		synctest.Wait() // work that is due at this instant would run between two views
	}
	ctx := context.Background()
	queues, err := c.Admin().Lag(ctx, group)
	require.NoError(t, err, "Admin.Lag")
	byTopic, fromMetrics := map[string]int64{}, map[string]int64{}
	for _, q := range queues {
		total += q.Lag
		if q.Lag > 0 {
			byTopic[q.Queue.Topic] += q.Lag
		}
	}
	var fromBrokers []pocketmq.QueueLag
	for b := range c.Brokers() {
		for _, g := range b.Metrics().Groups {
			if g.Group == group && g.Lag > 0 {
				fromMetrics[g.Topic] += g.Lag
			}
		}
		if st, _ := b.Group(group); b == c.Master(b.Name()) {
			require.Empty(t, st.LagUnknown, "Broker.Group")
			for _, q := range st.Queues { // without those of topics that the group has left
				if q.Lag > 0 || slices.ContainsFunc(queues, func(counted pocketmq.QueueLag) bool { return counted.Queue == q.Queue }) {
					fromBrokers = append(fromBrokers, q)
				}
			}
		}
	}
	require.Equal(t, byTopic, fromMetrics, "Admin.Lag and Broker.Metrics")
	require.ElementsMatch(t, queues, fromBrokers, "Admin.Lag and Broker.Group")
	require.Equal(t, queues, mergedGroup(t, c, group).Queues, "Admin.Lag and WaitGroup")
	require.NotContains(t, c.UnknownLag(), group)

	if total > 0 { // a longer wait would let the group advance
		require.Error(t, waitConsumedFor(c, group, time.Nanosecond), "WaitConsumed with a lag of %d", total)
		return total
	}
	for s, err := range c.Scheduled(ctx) {
		require.NoError(t, err)
		if s.RetryGroup == group {
			return total // not lag yet, but WaitConsumed waits for it
		}
	}
	if len(queues) > 0 {
		require.NoError(t, waitConsumedFor(c, group, time.Second), "WaitConsumed without lag")
	}
	return total
}

func waitConsumedFor(c *pocketmq.Cluster, group string, d time.Duration) error {
	ctx, cancel := context.WithTimeout(context.Background(), d)
	defer cancel()
	return c.WaitConsumed(ctx, group)
}

func mergedGroup(t testing.TB, c *pocketmq.Cluster, group string) (st pocketmq.GroupStatus) {
	t.Helper()
	require.NoError(t, c.WaitGroup(context.Background(), group, func(s pocketmq.GroupStatus) bool { st = s; return true }))
	return st
}

// toolLag is the lag that mqadmin shows: the sum of brokerOffset - consumerOffset.
func toolLag(t *testing.T, c *pocketmq.Cluster, group string) (lag int64) {
	t.Helper()
	for b := range c.Brokers() {
		if b != c.Master(b.Name()) {
			continue
		}
		conn := rig.DialMember(t, c, b.Name(), b.ID())
		stats, err := conn.GetConsumeStats(t.Context(), &protocol.GetConsumeStatsRequest{Group: group})
		require.NoError(t, err)
		all, err := protocol.Call(t.Context(), protocol.FromBrokerConn(conn), &protocol.GetBrokerConsumeStatsRequest{})
		require.NoError(t, err)
		var listed []protocol.ConsumeStats
		for _, topic := range all.Groups[group] {
			listed = append(listed, topic.Queues...)
		}
		assert.Equal(t, stats.Queues, listed)
		for _, q := range stats.Queues {
			lag += q.Lag()
		}
	}
	return lag
}

// During a rebalance the former owner may pull once more after the new one has.
func TestAQueueKeepsItsOwnerWhenAFormerOneStopsPulling(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}})
		rig.StartReceiving(t, c, "T")
		time.Sleep(time.Second)
		former, stop := context.WithTimeout(t.Context(), time.Second)
		defer stop()
		_, err := rig.Dial(t, c, "broker-a").PullMessage(former, &protocol.PullMessageRequest{Group: "g", Topic: "T", MaxMessages: 1, Suspend: time.Minute, HasExpression: true, Expression: "*"})
		require.Error(t, err)
		time.Sleep(time.Millisecond)
		g, _ := c.Master("broker-a").Group("g")
		assert.Len(t, g.Members[0].Assigned, 1)
	})
}

// Retention clears LastConsumed, so two views differ if it runs between them.
func TestViewsOfLagAgreeAtTheInstantOfRetention(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1, "filler": 1}, Groups: rig.Pair(0, pocketmq.BrokerConfig{CommitLogFileSize: rig.SmallFile, Retention: 35 * time.Second})})
		tick, p := time.Now().Add(40*time.Second), rig.Producer(t, c, pocketmq.ProducerConfig{})
		rig.SendNumbers(t, p, 0, 1)
		require.NoError(t, c.Admin().CreateGroup(t.Context(), pocketmq.GroupConfig{Name: "g"}))
		require.NoError(t, c.Admin().SetOffset(t.Context(), "g", rig.Queue("T", "broker-a", 0), 1))
		for range 5 {
			_, err := p.Send(t.Context(), &pocketmq.Message{Topic: "filler", Body: make([]byte, 3000)})
			require.NoError(t, err)
		}
		rig.SleepUntil(tick.Add(-time.Nanosecond))
		before := mergedGroup(t, c, "g").Queues
		time.Sleep(time.Nanosecond)
		requireLagViewsAgree(t, c, "g")
		require.Len(t, before, 1)
		require.NotZero(t, before[0].LastConsumed)
		before[0].LastConsumed = time.Time{}
		assert.Equal(t, before, mergedGroup(t, c, "g").Queues)
	})
}
