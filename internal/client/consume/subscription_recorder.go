package consume

import (
	"context"
	"errors"
	"maps"
	"time"

	"github.com/pocketmq/pocketmq/internal/text/risk"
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
	failed      map[string]error     // by topic, unless it has been recorded
	unsupported bool                 // the brokers are RocketMQ's, or of an earlier release
}

func newRecorder(s shared) recorder {
	return recorder{shared: s, recorded: make(map[string]time.Time), failed: make(map[string]error)}
}

// record is called in every round. It repeats the request, because a consumer that is paused or has
// no route sends nothing else that renews the subscription. The next round retries a failure; soon
// requests an early one, because the master is changing.
func (r *recorder) record(ctx context.Context, sub subscription, routed bool) (soon bool) {
	at, done := r.recorded[sub.topic]
	switch {
	case r.unsupported || sub.internal || r.cfg.Model != protocol.Clustering || r.cfg.Group == message.ToolsGroup:
		return false
	case routed && sub.queues == nil:
		delete(r.failed, sub.topic)
		return false
	case done && !at.Before(sub.since) && time.Since(at) < r.cfg.Rebalance/2:
		return false
	}
	err := r.request(ctx, sub.topic)
	r.unsupported = errors.Is(err, protocol.ErrNotSupported)
	if err != nil {
		r.log.Debug("subscription not recorded", "topic", sub.topic, "error", err)
		if !permanent(err) {
			if !done && ctx.Err() == nil {
				r.failed[sub.topic] = err
			}
			return !done && errors.Is(err, protocol.ErrNotMaster)
		}
	}
	delete(r.failed, sub.topic)
	r.recorded[sub.topic] = time.Now()
	return false
}

// request follows a change of master for the first request of a topic. A commit that came
// before the record would wait at the former master, which then reports the subscription as unconfirmed.
func (r *recorder) request(ctx context.Context, topic string) error {
	_, done := r.recorded[topic]
	isFirst := !done && r.failed[topic] == nil
	for retry := newHandoverRetry(); ; retry.backOff() {
		err := r.cfg.client.RecordSubscription(ctx, r.cfg.Group, topic, len(r.recorded) >= maxAwaitedRecords)
		if !isFirst || !retry.wait(ctx, err) {
			return err
		}
	}
}

// warn names the subscriptions that no master has recorded when the consumer stops.
func (r *recorder) warn() {
	r.table.mu.Lock()
	for q, h := range r.table.held {
		if h.commitAccepted { // the broker of that commit has recorded the subscription, or reports it
			delete(r.failed, q.Topic)
		}
	}
	r.table.mu.Unlock()
	for topic, err := range r.failed {
		r.log.Warn("a subscription is not confirmed, so its backlog may be deleted without a report: run a consumer again when the broker group is complete",
			"topic", topic, "error", err, risk.Unprotected())
		if r.cfg.OnUnconfirmed != nil {
			r.cfg.OnUnconfirmed(topic, err)
		}
	}
}

// forget discards the topics that are no longer subscribed.
func (r *recorder) forget() {
	gone := func(topic string) bool {
		_, subscribed := r.subs.get(topic)
		return !subscribed
	}
	maps.DeleteFunc(r.recorded, func(topic string, _ time.Time) bool { return gone(topic) })
	maps.DeleteFunc(r.failed, func(topic string, _ error) bool { return gone(topic) })
}
