package pocketmq_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// closeForReads leaves a topic on broker-a without read queues, as mqadmin updateTopic -r 0 does.
func closeForReads(t *testing.T, c *pocketmq.Cluster, topic string, writeQueues int) {
	conn, err := c.Transport().DialBroker(t.Context(), protocol.Dial{Addr: c.Master("broker-a").Addr()})
	require.NoError(t, err)
	defer conn.Close()
	config := protocol.TopicConfig{Name: topic, WriteQueues: writeQueues, Perm: protocol.PermRead | protocol.PermWrite}
	_, err = conn.CreateTopic(t.Context(), &protocol.CreateTopicRequest{Config: config})
	require.NoError(t, err)
}

func TestATopicWithoutReadQueuesKeepsOrReportsItsBacklog(t *testing.T) {
	t.Parallel()
	for _, keep := range []bool{true, false} {
		for _, writeQueues := range []int{0, 4} {
			t.Run(fmt.Sprintf("KeepUnconsumed=%v,writeQueues=%d", keep, writeQueues), func(t *testing.T) {
				rig.Bubble(t, func(t *testing.T) {
					ctx, r := t.Context(), newKeepingRig(t, func(cfg *pocketmq.ClusterConfig) { cfg.Groups[0].Config.KeepUnconsumed, cfg.Topics["U"] = keep, 4 })
					require.Empty(t, r.receive("U"))
					for _, body := range rig.Numbers(8) {
						_, err := r.p.Send(ctx, &pocketmq.Message{Topic: "U", Body: []byte(body), Delay: time.Second})
						require.NoError(t, err)
					}
					closeForReads(t, r.c, "U", writeQueues)
					time.Sleep(2 * time.Second)
					assert.ErrorIs(t, r.c.Admin().CreateTopic(ctx, pocketmq.TopicConfig{Name: "U", ReadQueues: 2}), pocketmq.ErrIllegalOperation)
					r.outlastRetention()
					require.NoError(t, r.c.Admin().CreateTopic(ctx, pocketmq.TopicConfig{Name: "U", ReadQueues: 4}))
					if keep {
						assert.ElementsMatch(t, rig.Numbers(8), r.receive("U"))
					} else {
						assert.Equal(t, map[string]int64{"g U age": 8}, r.lost())
					}
				})
			})
		}
	}
}
