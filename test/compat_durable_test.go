package pocketmq_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
)

// writeOnceDurable leaves a durable message, a flagged copy of one, and a message that is not durable.
func writeOnceDurable(t *testing.T, dir string, group pocketmq.BrokerGroup) fixture {
	cfg := fixtureConfig(t, dir, group)
	cfg.Durable = true
	c, err := pocketmq.StartCluster(t.Context(), cfg)
	require.NoError(t, err)
	f := newFixture(t, c)
	for _, topic := range []string{"orders", "noise"} {
		require.NoError(t, f.Admin().CreateTopic(t.Context(), pocketmq.TopicConfig{Name: topic, ReadQueues: 1}))
	}
	f.send(pocketmq.Message{Topic: "orders", Body: []byte("stored")})
	f.send(pocketmq.Message{Topic: "orders", Body: []byte("flagged"), Delay: 5 * time.Second})
	require.NoError(t, f.Close())
	f = startFixture(t, dir, group)
	f.send(pocketmq.Message{Topic: "orders", Body: []byte("weak")})
	f.sendNoise(20)
	time.Sleep(5 * time.Second)
	return f
}

func verifyOnceDurable(t *testing.T, dir string, group pocketmq.BrokerGroup) {
	time.Sleep(time.Minute) // beyond the end of the fixture
	f := openFixture(t, dir, group).reopenAfter(2*movedRetention, dir, group)
	assert.Equal(t, []string{"stored/0", "flagged/0"}, f.consume("first", "orders", nil))
}
