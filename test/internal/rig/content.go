package rig

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// Stored is a message as stored in a queue.
type Stored struct {
	offset int64
	Body   string
	Key    string
	ID     string
}

// QueueContent reads a queue of a broker from its start by typed pulls and requires that its
// offsets are dense.
func QueueContent(t testing.TB, c *pocketmq.Cluster, q pocketmq.MessageQueue) []Stored {
	t.Helper()
	return QueueContentAt(t, c, q, 0)
}

// ContentAt are the bodies in queue 0 of T at a member of broker-a.
func ContentAt(t testing.TB, c *pocketmq.Cluster, id int64) []string {
	t.Helper()
	return BodiesOf(QueueContentAt(t, c, Queue("T", "broker-a", 0), id))
}

// QueueContentAt is QueueContent at any member of a group.
func QueueContentAt(t testing.TB, c *pocketmq.Cluster, q pocketmq.MessageQueue, id int64) []Stored {
	t.Helper()
	conn := DialMember(t, c, q.BrokerName, id)
	codec := message.NewCodec()
	defer codec.Close()
	var out []Stored
	for next := int64(0); ; {
		resp, err := conn.PullMessage(context.Background(), &protocol.PullMessageRequest{
			Group: "probe", Topic: q.Topic, QueueID: q.QueueID, Offset: next, MaxMessages: 32, HasExpression: true, Expression: "*",
		})
		require.NoError(t, err, "pull %v at %d", q, next)
		if resp.Code != protocol.Success {
			require.Equal(t, protocol.PullNotFound, resp.Code, "pull %v at %d of %d to %d", q, next, resp.MinOffset, resp.MaxOffset)
			require.Equal(t, resp.MaxOffset, next, "end of %v", q)
			return out
		}
		for _, rec := range resp.Records {
			m, err := codec.DecodeExt(rec, q.BrokerName, q.Topic)
			require.NoError(t, err)
			require.Equal(t, next, m.QueueOffset, "offsets of %v are dense", q)
			s := Stored{offset: m.QueueOffset, Body: string(m.Body), ID: m.MsgID}
			if len(m.Keys) > 0 {
				s.Key = m.Keys[0]
			}
			out = append(out, s)
			next++
		}
		require.Equal(t, next, resp.NextBeginOffset)
	}
}

// BodiesOf are the bodies of a queue in order.
func BodiesOf(list []Stored) []string {
	out := make([]string, len(list))
	for i, s := range list {
		out[i] = s.Body
	}
	return out
}

// BodiesAt is what one broker gives of queue 0 of T.
func BodiesAt(t *testing.T, c *pocketmq.Cluster, b *pocketmq.Broker) []string {
	t.Helper()
	conn, err := c.Transport().DialBroker(context.Background(), DialTo(b.Addr()))
	require.NoError(t, err)
	defer conn.Close()
	var all []string
	for {
		r, err := LongPoll(t.Context(), conn, int64(len(all)), "*")
		require.NoError(t, err)
		if len(r.Records) == 0 {
			return all
		}
		for _, rec := range r.Records {
			v, err := message.ParseView(rec)
			require.NoError(t, err)
			all = append(all, string(v.Body()))
		}
	}
}

// CommittedOn is what a group has committed in queue 0 of T, as a member of broker-a sees
// it; -1 for nothing.
func CommittedOn(c *pocketmq.Cluster, id int64, group string) int64 {
	st, _ := c.Broker("broker-a", id).Group(group)
	for _, q := range st.Queues {
		if q.Queue == Queue("T", "broker-a", 0) {
			return q.Committed
		}
	}
	return -1
}

// TablesAt returns the topics, groups and offsets of a member of broker-a, with their subscriptions.
func TablesAt(t *testing.T, c *pocketmq.Cluster, id int64) []any {
	t.Helper()
	conn := DialMember(t, c, "broker-a", id)
	topics, err := conn.GetAllTopicConfig(t.Context(), &protocol.GetAllTopicConfigRequest{WithIncarnations: true})
	require.NoError(t, err)
	groups, err := conn.GetAllGroupConfig(t.Context(), &protocol.GetAllGroupConfigRequest{WithSubscribed: true})
	require.NoError(t, err)
	offsets, err := conn.GetAllConsumerOffset(t.Context(), &protocol.GetAllConsumerOffsetRequest{})
	require.NoError(t, err)
	return []any{topics.Topics, groups.Groups, offsets.Offsets, offsets.Resets}
}

// RetentionsOf returns a topic's retention by broker group.
func RetentionsOf(t *testing.T, c *pocketmq.Cluster, topic string) map[string]time.Duration {
	settings, err := c.Admin().TopicSettings(t.Context(), topic)
	require.NoError(t, err)
	found := make(map[string]time.Duration)
	for _, s := range settings {
		found[s.Brokers[0]] = s.Retention
	}
	return found
}

// Configure makes changes of every table, and RequireConfigured checks that they are there.
func Configure(t *testing.T, c *pocketmq.Cluster) {
	require.NoError(t, c.Admin().CreateTopic(t.Context(), pocketmq.TopicConfig{Name: "empty", ReadQueues: 3, WriteQueues: 3}))
	require.NoError(t, c.Admin().CreateGroup(t.Context(), pocketmq.GroupConfig{Name: "g", RetryQueues: 2}))
	require.NoError(t, c.Admin().SetOffset(t.Context(), "g", Queue("T", "broker-a", 0), 5))
}

func RequireConfigured(t *testing.T, c *pocketmq.Cluster) {
	t.Helper()
	stats, err := c.Admin().TopicStats(t.Context(), "empty")
	require.NoError(t, err)
	assert.Len(t, stats, 3)
	committed, err := c.Admin().Offsets(t.Context(), "g", "T")
	require.NoError(t, err)
	assert.Equal(t, int64(5), committed[Queue("T", "broker-a", 0)])
	groups, err := MasterTables(t, c).GetAllGroupConfig(t.Context(), &protocol.GetAllGroupConfigRequest{})
	require.NoError(t, err)
	assert.True(t, slices.ContainsFunc(groups.Groups, func(g protocol.GroupConfig) bool { return g.Name == "g" && g.RetryQueues == 2 }))
}
