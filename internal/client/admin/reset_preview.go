package admin

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/pocketmq/pocketmq/internal/client"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// PreviewLite turns the new offsets in a topic's own queues into those of a consumer group that may
// be bound to its lite topics. Such a group moves in these, whose sum is protocol.AllQueues, and
// in the parent's queues only if it has offsets there. The zero time means the end.
func (a *Admin) PreviewLite(ctx context.Context, group, topic string, to time.Time, offsets map[message.Queue]int64) error {
	if to.IsZero() {
		to = time.UnixMilli(1 << 53)
	}
	results, err := onTopicMasters(ctx, a, topic, func(ctx context.Context, m master) (map[int]int64, error) {
		info, err := callMaster(ctx, a, m, &protocol.GetLiteGroupInfoRequest{Group: group, At: max(to.UnixMilli(), 1)})
		noProgress := err == nil && (info.Topic != topic || info.Progress == nil)
		if client.IsServerError(err) || errors.Is(err, protocol.ErrNotSupported) || noProgress {
			return nil, nil // it is not bound there, or the broker is RocketMQ or an older release
		} else if err != nil {
			return nil, err
		}
		committed, err := a.committedAt(ctx, m, group, topic)
		if err == nil {
			committed[protocol.AllQueues] = info.Progress.ConsumerOffset
		}
		return committed, err
	})
	for _, r := range results {
		if sum, bound := r.value[protocol.AllQueues]; bound {
			hasOwn := slices.Max(slices.Collect(maps.Keys(r.value))) >= 0
			maps.DeleteFunc(offsets, func(q message.Queue, _ int64) bool { return q.BrokerName == r.from.name && !hasOwn })
			offsets[message.Queue{Topic: topic, BrokerName: r.from.name, QueueID: protocol.AllQueues}] = sum
		}
	}
	return err
}

// PreviewOffset fails if SetOffset would, because the consumer group reads only the lite topics of q's topic.
func (a *Admin) PreviewOffset(ctx context.Context, group string, q message.Queue) error {
	offsets := map[message.Queue]int64{q: 0}
	_ = a.PreviewLite(ctx, group, q.Topic, time.Time{}, offsets) // other broker groups do not matter
	if _, moves := offsets[q]; !moves {
		return invalid("group %s reads the lite topics of %s, not its queues: reset it to a time", group, q.Topic)
	}
	return nil
}
