package grpcproxy_test

import (
	"fmt"
	"testing"
	"time"

	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/contrib/grpcproxy"
	"github.com/pocketmq/pocketmq/mqtest"
)

func TestAMessageWithoutAPriorityGetsTheLowest(t *testing.T) {
	for _, jumpHash := range []bool{false, true} {
		t.Run(fmt.Sprint("jump hash ", jumpHash), func(t *testing.T) {
			bubble(t, pocketmq.ClusterConfig{}, grpcproxy.Config{JumpHash: jumpHash}, func(c *client) {
				topic := pocketmq.TopicConfig{Name: "jobs", ReadQueues: 3, MessageType: pocketmq.MessageTypePriority}
				require.NoError(c, c.Admin().CreateTopic(c.ctx, topic))
				for i := range 6 {
					c.send(msg("jobs", "low"))
					c.send(msg("jobs", "low", after(time.Second)))
					c.send(msg("jobs", "low", func(p *pb.SystemProperties) { p.MessageGroup = new(fmt.Sprint("key", i)) }))
				}
				c.send(msg("jobs", "high", urgent))
				time.Sleep(time.Minute)
				got := make(map[string]int)
				for _, m := range mqtest.Messages(c, c.Cluster, "jobs") {
					got[fmt.Sprint(string(m.Body), " in ", m.Queue.QueueID)]++
				}
				assert.Equal(c, map[string]int{"low in 0": 18, "high in 2": 1}, got)
			})
		})
	}
}
