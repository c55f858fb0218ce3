package pocketmq_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/mqtest"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

func TestAPopConsumerAtRocketMQReadsItsGroupsLimitWithEitherQuery(t *testing.T) {
	t.Parallel()
	for name, refused := range map[string]protocol.Code{"without an administrator's account": protocol.CodeGetAllGroupConfig, "without the query for one group": protocol.CodeGetGroupConfig} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}})
				group := protocol.DefaultGroupConfig("g")
				group.RetryMaxTimes = 1
				rocketMQ := rig.EditedTransport{Transport: c.Transport(), Edit: func(ctx context.Context, q protocol.Request, broker protocol.Handler) (any, error) {
					switch q.Info().Code {
					case refused:
						return nil, protocol.Errorf(protocol.NoPermission, "refused")
					case protocol.CodeGetGroupConfig:
						return &protocol.GetGroupConfigResponse{Config: group}, nil
					case protocol.CodeGetAllGroupConfig:
						return &protocol.GetAllGroupConfigResponse{Groups: []protocol.GroupConfig{group}}, nil
					}
					return likeRocketMQ511(ctx, q, broker)
				}}
				var in rig.Inbox
				rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: rig.All("T"), Transport: rocketMQ, Pop: true, Handler: func(_ context.Context, msgs []*pocketmq.MessageExt) error {
					in.Put("g", msgs)
					return errors.New("bad")
				}})
				mqtest.Publish(t, c, rig.Text("T", "x"))
				time.Sleep(10 * time.Minute)
				assert.Len(t, in.Bodies(), 2)
				assert.Len(t, mqtest.DeadLetters(t, c, "g"), 1)
			})
		})
	}
}
