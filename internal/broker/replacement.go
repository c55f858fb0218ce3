package broker

import (
	"context"

	"github.com/pocketmq/pocketmq/internal/broker/pop"
	"github.com/pocketmq/pocketmq/message"
)

// markReplacement is send.Config.MarkReplacement.
func (b *Broker) markReplacement(ctx context.Context, group string, v message.View, write func(mark int64) error) error {
	queue, offset, ok := b.retention.OnlyPlace(group, v)
	if !ok {
		return write(0)
	}
	return b.pop.Replace(ctx, pop.Key{Group: group, Topic: queue.Topic, Queue: queue.ID}, offset, write)
}
