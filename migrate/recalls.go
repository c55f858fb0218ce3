package migrate

import (
	"context"
	"maps"
	"slices"

	"github.com/pocketmq/pocketmq/internal/rocketmq/recall"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// replayRecalls recalls the target's copies of the timers that were recalled at the source after
// an earlier run. warnOfPending counts those that remain.
func (m *migration) replayRecalls(ctx context.Context) error {
	gone := func(t *timer) bool { return t != nil && !t.atSource && m.migrates(t.pendingIn) }
	if m.DryRun || !slices.ContainsFunc(slices.Collect(maps.Values(m.timers.atTarget)), gone) {
		return nil
	}
	for _, b := range m.target.brokers {
		if err := b.scheduled(ctx, nil, func(s scheduled) error {
			o := s.origin()
			t := m.timers.get(o.timer)
			if !gone(t) || wheelDue(s.record) == 0 { // a delay level cannot be recalled
				return nil
			}
			had, err := m.source.hasScheduled(ctx, s.topic, o)
			if had {
				// As in RocketMQ's handles, the time is just after the one that was rounded down.
				h := recall.Handle{Topic: b.ns.Wrap(s.topic), Broker: b.name, Due: max(s.due.UnixMilli(), wheelDue(s.record)+1), UniqKey: s.id()}
				if _, err = call(ctx, b, &protocol.RecallMessageRequest{ProducerGroup: producerGroup, Topic: h.Topic, Handle: h.String()}); err == nil {
					t.pendingIn = ""
				}
			}
			if rejected(err) {
				return nil
			}
			return err
		}); err != nil {
			return err
		}
	}
	return nil
}

// hasScheduled reports whether the cluster's log has the original of a timer. That distinguishes a recalled
// one from an import, and from a timer of another source.
func (cl *cluster) hasScheduled(ctx context.Context, topic string, o origin) (bool, error) {
	b := cl.broker(o.scheduledBy)
	if b == nil || !b.listsTimers() {
		return false, nil
	}
	found, err := call(ctx, b, &protocol.ViewMessageRequest{Position: o.position})
	if err != nil {
		return false, err
	}
	v, err := message.ParseView(found.Record)
	if err != nil {
		return false, nil // RocketMQ returns whatever is at the position
	}
	rec := newRecord(v, topic)
	return rec.timerID(rec.origin()) == o.timer, nil
}
