package admin

import (
	"context"

	"github.com/pocketmq/pocketmq/internal/rocketmq/lite"
	"github.com/pocketmq/pocketmq/protocol"
)

// resetLite moves a group in all lite topics of a parent, and returns the sum of its new offsets.
// It finds them while no pop runs, because no lite topic expires then.
func (h *Handlers) resetLite(ctx context.Context, q *protocol.ResetOffsetRequest, backwardOnly bool) (sum int64, err error) {
	ofParent := func(group, topic string, _ int) bool {
		return group == q.Group && lite.IsQueue(topic) && lite.Topic(topic).Owner() == q.Topic
	}
	if err := h.ForgetPopped(ctx, ofParent, func() {
		targets := make(map[string]int64)
		for queue := range h.Meta.LiteQueues(q.Topic) {
			if targets[queue], err = h.resetTarget(&protocol.ResetOffsetRequest{Topic: queue, Time: q.Time}, 0, 0); err != nil {
				return
			}
		}
		for queue, offset := range targets {
			committed, _ := h.Meta.Offsets.Query(q.Group, queue, 0)
			if backwardOnly {
				offset = min(offset, committed)
			}
			sum += offset
			if offset != committed {
				h.Meta.Offsets.Set(q.Group, queue, 0, offset)
				h.Meta.TopicChanged(queue, 1)
			}
		}
	}); err != nil {
		return 0, err
	}
	return sum, err
}
