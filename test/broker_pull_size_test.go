package pocketmq_test

import (
	"math"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

func TestPullReturnsTheRequestedCountUpToMaxPullMessages(t *testing.T) {
	rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
		group := pocketmq.BrokerGroup{Name: "a", Config: pocketmq.BrokerConfig{MaxPullMessages: 50}}
		c := rig.Run(t, pocketmq.ClusterConfig{Groups: []pocketmq.BrokerGroup{group}, Topics: map[string]int{"T": 1}, Transport: over})
		p := rig.Producer(t, c, pocketmq.ProducerConfig{})
		for i := range 60 {
			_, err := p.Send(t.Context(), rig.Text("T", "%d", i))
			require.NoError(t, err)
		}
		co := puller(t, c, pocketmq.PullConsumerConfig{})
		for asked, want := range map[int]int{32: 32, 40: 40, 60: 50, math.MaxInt: 50} {
			res, err := co.Pull(t.Context(), rig.Queue("T", "a", 0), 0, asked)
			require.NoError(t, err)
			assert.Len(t, res.Messages, want)
		}
	})
}
