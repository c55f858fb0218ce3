package pocketmq_test

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// likeRocketMQ513 reports success for a batch of ordered receipts, and commits none.
func likeRocketMQ513(ctx context.Context, request protocol.Request, broker protocol.Handler) (any, error) {
	batch, isBatch := request.(*protocol.BatchAckRequest)
	if !isBatch {
		return likeRocketMQ511(ctx, request, broker)
	}
	if batch.Acks[0].Receipt.ReviveQueueID == protocol.OrderedReviveQueueID {
		return &protocol.BatchAckResponse{}, nil
	}
	return broker.Handle(ctx, request)
}

func TestOnlyOrderedReceiptsOfRocketMQAreAcknowledgedOneByOne(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct{ rocketMQ, orderly, wantBatches bool }{
		"ordered at RocketMQ":   {rocketMQ: true, orderly: true},
		"unordered at RocketMQ": {rocketMQ: true, wantBatches: true},
		"ordered at PocketMQ":   {orderly: true, wantBatches: true},
	} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}})
				var batched atomic.Bool
				edit := func(ctx context.Context, request protocol.Request, broker protocol.Handler) (any, error) {
					_, isBatch := request.(*protocol.BatchAckRequest)
					if isBatch {
						batched.Store(true)
					}
					if tc.rocketMQ {
						return likeRocketMQ513(ctx, request, broker)
					}
					return broker.Handle(ctx, request)
				}
				sendBodies(t, c, rig.Numbers(8)...)
				var got rig.Inbox
				rig.Consumer(t, c, pocketmq.ConsumerConfig{
					Group: "G", Subscriptions: rig.All("T"), Transport: rig.EditedTransport{Transport: c.Transport(), Edit: edit},
					Pop: true, Orderly: tc.orderly, BatchSize: 4,
					Handler: func(_ context.Context, msgs []*pocketmq.MessageExt) error {
						got.Put("", msgs)
						return nil
					},
				})
				time.Sleep(150 * time.Second)
				assert.Equal(t, rig.Numbers(8), got.Bodies())
				assert.Equal(t, tc.wantBatches, batched.Load())
			})
		})
	}
}
