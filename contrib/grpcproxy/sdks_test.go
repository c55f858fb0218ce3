package grpcproxy_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/contrib/grpcproxy"
	"github.com/pocketmq/pocketmq/protocol"
)

func TestRetryPolicyHasAFormThatTheSDKFollows(t *testing.T) {
	bubble(t, pocketmq.ClusterConfig{}, grpcproxy.Config{}, func(c *client) {
		listed := &pocketmq.RetryPolicy{Delays: []time.Duration{500 * time.Millisecond, time.Second, 4500 * time.Millisecond}}
		doubled := &pocketmq.RetryPolicy{Initial: 2 * time.Second, Max: 10 * time.Second, Multiplier: 2}
		for i, tc := range []struct {
			language pb.Language
			version  string
			policy   *pocketmq.RetryPolicy
			want     string
		}{
			{pb.Language_JAVA, "5.2.2", listed, "[500ms 1s 4.5s]"},
			{pb.Language_JAVA, "5.2.2", doubled, "2 s to 10 s, times 2"},
			{pb.Language_PYTHON, "5.1.2", listed, "[1s 1s 5s]"},
			{pb.Language_PYTHON, "5.1.2", doubled, "[2s 4s 8s 10s]"},
			{pb.Language_PYTHON, "5.1.2", &pocketmq.RetryPolicy{Initial: 3 * time.Second, Multiplier: 1}, "[3s]"},
			{pb.Language_NODE_JS, "1.0.8", listed, "500 s to 4500 s, times 3"},
			{pb.Language_NODE_JS, "1.0.8", doubled, "2000 s to 10000 s, times 2"},
			{pb.Language_NODE_JS, "1.0.8", &pocketmq.RetryPolicy{Delays: []time.Duration{time.Second}}, "1000 s to 1000 s, times 1"},
			{pb.Language_NODE_JS, "1.0.10", doubled, "2 s to 10 s, times 2"},
		} {
			group := fmt.Sprint("G", i)
			require.NoError(c, c.Admin().CreateGroup(c.ctx, pocketmq.GroupConfig{Name: group, RetryPolicy: tc.policy}))
			set := consumerOf(group, "T")
			set.UserAgent = &pb.UA{Language: tc.language, Version: tc.version}
			policy := must(c.as(group).settings(set)).BackoffPolicy
			var delays []time.Duration
			for _, d := range policy.GetCustomizedBackoff().GetNext() {
				delays = append(delays, d.AsDuration())
			}
			got := fmt.Sprint(delays)
			if e := policy.GetExponentialBackoff(); e != nil {
				got = fmt.Sprintf("%d s to %d s, times %v", e.Initial.Seconds, e.Max.Seconds, e.Multiplier)
			}
			assert.Equal(c, tc.want, got, "%v %s", tc.language, tc.version)
			assert.EqualValues(c, 17, policy.MaxAttempts)
		}
	})
}

func TestRouteAlternatesBrokers(t *testing.T) {
	bubble(t, pocketmq.ClusterConfig{Groups: []pocketmq.BrokerGroup{{Name: "a"}, {Name: "b"}}}, grpcproxy.Config{}, func(c *client) {
		queues := c.route("T").MessageQueues
		require.Len(c, queues, 16)
		for i, q := range queues[1:] {
			assert.NotEqual(c, queues[i].Broker.Name, q.Broker.Name)
		}
	})
}

func TestRouteLetsPythonSendTheFirstPriority(t *testing.T) {
	bubble(t, pocketmq.ClusterConfig{}, grpcproxy.Config{}, func(c *client) {
		python := c.as("python", "x-mq-language", "PYTHON")
		assert.Contains(c, python.route("T").MessageQueues[0].AcceptMessageTypes, pb.MessageType_PRIORITY)
		assert.NotContains(c, c.route("T").MessageQueues[0].AcceptMessageTypes, pb.MessageType_PRIORITY)
		require.NoError(c, c.Admin().CreateTopic(c.ctx, pocketmq.TopicConfig{Name: "M", MessageType: pocketmq.MessageTypeMixed}))
		assert.NotContains(c, python.route("M").MessageQueues[0].AcceptMessageTypes, pb.MessageType_PRIORITY)
	})
}

// assigned is the receive of a push consumer for one of its assignments.
func assigned(queue int32) func(*pb.ReceiveMessageRequest) {
	return func(q *pb.ReceiveMessageRequest) {
		q.AutoRenew, q.MessageQueue.Id, q.MessageQueue.Broker = true, queue, &pb.Broker{Name: "broker-a"}
	}
}

// A push consumer works through each response in order, so one message could stop all queues.
func TestAFIFOAssignmentReceivesOnlyItsQueue(t *testing.T) {
	bubble(t, pocketmq.ClusterConfig{}, grpcproxy.Config{}, func(c *client) {
		require.NoError(c, c.Admin().CreateGroup(c.ctx, pocketmq.GroupConfig{Name: "G", FIFO: true}))
		for i := range 16 {
			c.send(msg("T", fmt.Sprint(i)))
		}
		queuesOf := func(r received) (ids []int32) {
			for _, m := range r.messages {
				ids = append(ids, m.SystemProperties.QueueId)
			}
			return ids
		}
		for id := range int32(6) {
			assert.Equal(c, []int32{id, id}, queuesOf(c.receive(assigned(id))))
		}
		assert.ElementsMatch(c, []int32{6, 6, 7, 7}, queuesOf(c.receive(assigned(8))), "an outdated assignment reads all queues")
	})
}

func TestSDKsThatMishandleAFIFOBatchGetSingleMessages(t *testing.T) {
	for language, want := range map[string][2]int{"GO": {1, 2}, "DOTNET": {1, 2}, "CPP": {1, 2}, "JAVA": {2, 2}} {
		for i, strict := range []bool{false, true} {
			t.Run(fmt.Sprint(language, " strict ", strict), func(t *testing.T) {
				bubble(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}}, grpcproxy.Config{Strict: strict}, func(c *client) {
					require.NoError(c, c.Admin().CreateGroup(c.ctx, pocketmq.GroupConfig{Name: "G", FIFO: true}))
					c.send(msg("T", "1"), msg("T", "2"))
					c = c.as("consumer", "x-mq-language", language)
					must(c.settings(consumerOf("G", "T")))
					assert.Len(c, c.receive(assigned(0)).messages, want[i])
				})
			})
		}
	}
}

// Apache's end-to-end tests match these phrases.
func TestRefusalsContainApachesPhrases(t *testing.T) {
	bubble(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}, Strict: true}, grpcproxy.Config{}, func(c *client) {
		require.NoError(c, c.Admin().CreateGroup(c.ctx, pocketmq.GroupConfig{Name: "G"}))
		must(c.settings(consumerOf("G", "T")))
		c.is(pb.Code_ILLEGAL_INVISIBLE_TIME, c.receive(invisible(9999*time.Millisecond)), "the invisibleTime is too small", "9.999s", "10s")
		c.is(pb.Code_ILLEGAL_INVISIBLE_TIME, c.receive(invisible(12*time.Hour+time.Millisecond)), "the invisibleTime is too large", "12h0m0.001s")
		c.send(msg("T", "m"))
		handle := handleOf(c.receiveOne())
		time.Sleep(time.Minute)
		c.is(pb.Code_INVALID_RECEIPT_HANDLE, c.ack(handle), "INVALID_RECEIPT_HANDLE", "expired")
	})
}

// Apache's proxy stores a consumer's settings before it calls a broker. Some SDKs receive without
// waiting for the response.
func TestAStrictEndpointServesAReceiveWhileItRegistersTheConsumer(t *testing.T) {
	bubble(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}, Strict: true}, grpcproxy.Config{}, func(c *client) {
		c.as("producer").send(msg("T", "m"))
		c.Inject(pocketmq.Fault{Code: protocol.CodeHeartbeat, From: "client-1", Times: 1, Delay: 500 * time.Millisecond})
		stream, cancel := c.open(consumerOf("G", "T"))
		defer cancel()
		synctest.Wait()
		c.receiveOne()
		must(stream.Recv())
	})
}
