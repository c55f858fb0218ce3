package consume

import (
	"context"
	"errors"
	"time"

	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// maxAwaitedRecords is for how many topics a consumer awaits the save. Each save writes all of them.
const maxAwaitedRecords = 256

// recorder has brokers record the subscriptions that no heartbeat shows them: assigned queues, and
// topics without a route. Only the rebalancing goroutine uses it.
type recorder struct {
	shared
	recorded    map[string]time.Time // by topic
	unsupported bool                 // the brokers are RocketMQ's, or of an earlier release
}

// record is called in every round. It repeats the request, because a consumer that is paused or has
// no route sends nothing else that renews the subscription. The next round retries a failure.
func (r *recorder) record(ctx context.Context, sub subscription, routed bool) {
	at, done := r.recorded[sub.topic]
	switch {
	case r.unsupported || sub.internal || r.cfg.Model != protocol.Clustering || r.cfg.Group == message.ToolsGroup:
		return
	case routed && sub.queues == nil:
		return
	case done && !at.Before(sub.since) && time.Since(at) < r.cfg.Rebalance/2:
		return
	}
	err := r.cfg.client.RecordSubscription(ctx, r.cfg.Group, sub.topic, len(r.recorded) >= maxAwaitedRecords)
	if r.unsupported = errors.Is(err, protocol.ErrNotSupported); err != nil {
		r.log.Debug("subscription not recorded", "topic", sub.topic, "error", err)
		if !permanent(err) {
			return
		}
	}
	if r.recorded == nil {
		r.recorded = make(map[string]time.Time)
	}
	r.recorded[sub.topic] = time.Now()
}

// forget discards the topics that are no longer subscribed.
func (r *recorder) forget() {
	for topic := range r.recorded {
		if _, subscribed := r.subs.get(topic); !subscribed {
			delete(r.recorded, topic)
		}
	}
}
