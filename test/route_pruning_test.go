package pocketmq_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

func TestATopicThatOneBrokerHasDeletedLeavesItsRoute(t *testing.T) {
	for name, tc := range map[string]struct {
		strict bool
		want   []string
	}{
		"default": {want: []string{"broker-b"}},
		"strict":  {strict: true, want: []string{"broker-a", "broker-b"}},
	} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				c := rig.Run(t, pocketmq.ClusterConfig{
					Strict: tc.strict, Groups: []pocketmq.BrokerGroup{{Name: "broker-a"}, {Name: "broker-b"}}, Topics: map[string]int{"gone": 1, "kept": 1},
				})
				routed := func(topic string) (brokers []string) {
					route, err := c.Admin().Route(t.Context(), topic)
					require.NoError(t, err)
					for _, q := range route.Queues {
						brokers = append(brokers, q.BrokerName)
					}
					return brokers
				}
				_, err := rig.Dial(t, c, "broker-a").DeleteTopic(t.Context(), &protocol.DeleteTopicRequest{Topic: "gone"})
				require.NoError(t, err)
				require.NoError(t, c.Admin().CreateTopic(t.Context(), pocketmq.TopicConfig{Name: "new"}))
				assert.Equal(t, []string{"broker-a", "broker-b"}, routed("kept"), "a registration of changes removes nothing")

				time.Sleep(time.Minute)
				assert.Equal(t, tc.want, routed("gone"))
				assert.Equal(t, []string{"broker-a", "broker-b"}, routed("kept"))
			})
		})
	}
}
