package grpc

import (
	"testing"
	"time"

	rmq "github.com/apache/rocketmq-clients/golang/v5"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
)

// The SDK retries a failed message itself, and asks for no renewal meanwhile.
func TestLitePushConsumerKeepsOrderBeyondItsInvisibleTime(t *testing.T) {
	const invisible, retryDelay = time.Second, 3 * time.Second
	s := begin(t, pocketmq.ClusterConfig{})
	require.NoError(t, s.Admin().CreateTopic(s.ctx, pocketmq.TopicConfig{Name: "T", MessageType: pocketmq.MessageTypeLite}))
	require.NoError(t, s.Admin().CreateGroup(s.ctx, pocketmq.GroupConfig{
		Name: "G", FIFO: true, Lite: pocketmq.LiteGroup{Parent: "T"}, RetryPolicy: &pocketmq.RetryPolicy{Delays: []time.Duration{retryDelay}},
	}))
	p := s.producer("T")
	for _, body := range numbered("m", 3) {
		s.send(p, "T", body, func(m *rmq.Message) { m.SetLiteTopic("a") })
	}
	c, err := rmq.NewLitePushConsumer(s.config("G"), rmq.NewLitePushConsumerConfig("T", invisible),
		rmq.WithPushMessageListener(&rmq.FuncMessageListener{Consume: func(m *rmq.MessageView) rmq.ConsumerResult {
			s.note(m)
			if len(s.deliveries()) == 1 {
				return rmq.FAILURE
			}
			return rmq.SUCCESS
		}}))
	require.NoError(t, started(s, c, err).SubscribeLite("a"))
	s.finished("G")
	assert.Never(t, func() bool { return len(s.deliveries()) > 4 }, retryDelay, 100*time.Millisecond)
	assert.Equal(t, []string{"m0", "m0", "m1", "m2"}, bodies(s.deliveries()))
}
