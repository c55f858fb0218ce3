package migrate

import (
	"context"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/pocketmq/pocketmq/message"
)

// A message enters the target's light queues as the copy of its parent's message.

// lightQueueHas reports whether a light queue has a message of one of the parents.
func (cl *cluster) lightQueueHas(ctx context.Context, name string, parents map[string]bool) (bool, error) {
	for _, b := range cl.brokers {
		r, err := queue{b, name, 0}.reader(ctx, 0)
		if err != nil {
			return false, err
		}
		rec, err := r.peek(ctx)
		for ; rec.View != nil && !parents[rec.topic]; rec, err = r.peek(ctx) {
			r.pop()
		}
		if rec.View != nil || err != nil {
			return err == nil, err
		}
	}
	return false, nil
}

// translateLightOffsets is readBack for the light queues in which groups have offsets.
func (m *migration) translateLightOffsets(ctx context.Context) (offsets []*targetOffset, _ error) {
	byName := make(map[string]map[string]*groupProgress) // one entry for each light queue and group
	for q, consumers := range m.sourceProgress {
		for _, gp := range consumers {
			if message.IsLightQueue(q.Topic) {
				if byName[q.Topic] == nil {
					byName[q.Topic] = make(map[string]*groupProgress)
				}
				byName[q.Topic][gp.name] = gp
			}
		}
	}
	for name, consumers := range byName {
		for _, b := range m.target.brokers {
			to := queue{b, name, 0}
			r, err := to.reader(ctx, 0)
			if err != nil {
				return nil, err
			}
			if r.end <= 0 {
				continue
			}
			all, err := newTargetOffsets(ctx, to, slices.Collect(maps.Values(consumers)))
			if err != nil {
				return nil, err
			}
			if err := r.each(ctx, func(rec record) error {
				from, offset := m.lightSource(rec, to)
				for _, p := range all {
					u, open := (*unfinished)(nil), true
					for _, gp := range m.sourceProgress[from] {
						if gp.name == p.name {
							if u, open = gp.state(rec, offset); open {
								gp.remaining++
							}
						}
					}
					if from == (message.Queue{}) && rec.offset >= p.from {
						p.extra++
					}
					p.add(rec, u, open)
				}
				return nil
			}); err != nil {
				return nil, err
			}
			for _, p := range all {
				p.queueEnd = r.end
			}
			offsets = append(offsets, all...)
		}
	}
	return offsets, nil
}

// lightSource returns where a message of a target's light queue is at the source, or a zero queue.
func (m *migration) lightSource(rec record, in queue) (message.Queue, int64) {
	o := rec.origin()
	i, offsets := slices.Index(strings.Split(rec.property(message.PropInnerMultiDispatch), ","), in.wireTopic()), strings.Split(o.light, ",")
	if i >= 0 && i < len(offsets) && slices.ContainsFunc(m.copiers[rec.topic], func(qc *queueCopier) bool { return qc.sourceID() == o.sourceID }) {
		if offset, err := strconv.ParseInt(offsets[i], 10, 64); err == nil {
			return message.Queue{Topic: in.topic, BrokerName: o.broker}, offset
		}
	}
	return message.Queue{}, 0
}
