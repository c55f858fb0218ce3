package grpcproxy_test

import (
	"testing"
	"time"

	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/contrib/grpcproxy"
)

func TestClientsContinueAfterAClusterReset(t *testing.T) {
	bubble(t, pocketmq.ClusterConfig{}, grpcproxy.Config{}, func(c *client) {
		for _, body := range []string{"first", "second", "third"} {
			for range 8 { // every queue
				c.send(msg("T", body))
			}
			for range 8 {
				assert.Equal(c, body, string(c.receiveOne(renewing, waiting(time.Second), func(q *pb.ReceiveMessageRequest) { q.BatchSize = 1 }).Body))
			}
			require.NoError(c, c.Reset(c.Context()))
			assert.Empty(c, c.receive(waiting(time.Second)).bodies())
		}
	})
}

func TestAClusterResetDropsCachedSettings(t *testing.T) {
	bubble(t, pocketmq.ClusterConfig{}, grpcproxy.Config{}, func(c *client) {
		fifo := func(p *pb.SystemProperties) { p.MessageType, p.MessageGroup = pb.MessageType_FIFO, new("key") }
		c.send(msg("T", "x", fifo))
		require.NoError(c, c.Reset(c.Context()))
		require.NoError(c, c.Admin().CreateTopic(c.Context(), pocketmq.TopicConfig{Name: "T", MessageType: pocketmq.MessageTypeNormal}))
		c.is(pb.Code_MESSAGE_PROPERTY_CONFLICT_WITH_TYPE, c.trySend(msg("T", "x", fifo)))
	})
}

func TestAConsumerFromBeforeAResetIsReported(t *testing.T) {
	bubble(t, pocketmq.ClusterConfig{}, grpcproxy.Config{}, func(c *client) {
		c.as("leftover").receive(waiting(time.Second))
		require.NoError(c, c.Reset(c.Context()))
		c.as("newer").receive(waiting(time.Second))
		c.as("leftover").receive(waiting(time.Second))
		assert.Regexp(c, `before the reset.*client=leftover`, c.Warnings())
	})
}
