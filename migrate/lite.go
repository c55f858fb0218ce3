package migrate

import (
	"context"
	"math"
	"slices"
	"strings"

	"github.com/pocketmq/pocketmq/internal/broker/topics"
	"github.com/pocketmq/pocketmq/internal/lite"
	"github.com/pocketmq/pocketmq/message"
)

// Lite topics move as light queues, except for expired ones. Their messages are still in the parent
// but their offsets are gone, so plain copies would be delivered again.

// expiresLite reports whether a broker deletes the idle lite topics of a parent.
func (b *broker) expiresLite(parent string) bool {
	return topics.LiteExpiration(b.topics[parent].Attributes) > 0
}

// coversLite reports whether a group that subscribes to a parent may read any of its lite topics,
// by the rule of the brokers' retention.
func (g *group) coversLite(parent string, source *site) bool {
	return g.config.Attributes[lite.AttrParent] != "" || !slices.ContainsFunc(source.queues(parent), func(q queue) bool {
		_, started := g.offsets[q]
		return started
	})
}

// noteLite records the lite topic of a message. No request lists them.
func (s *stream) noteLite(rec record) {
	if rec.lightOffsets == nil || !rec.has(lite.Property) {
		return
	}
	if s.liteQueues == nil {
		s.liteQueues = make(map[string]bool)
	}
	s.liteQueues[lite.Queue(rec.topic, rec.property(lite.Property))] = true
}

// leaveExpired takes a copy out of its lite topic if the original is no longer in it.
func (s *stream) leaveExpired(ctx context.Context, rec record, out *outgoing) error {
	if rec.lightOffsets == nil || !rec.has(lite.Property) {
		return nil
	}
	name := rec.property(lite.Property)
	first, known := s.liteStarts[name]
	if !known {
		r, err := queue{s.from.broker, lite.Queue(rec.topic, name), 0}.reader(ctx, 0)
		if err != nil {
			return err
		}
		if first = math.MaxInt64; r.end > 0 {
			oldest, err := r.at(ctx, r.first)
			if first = 0; err != nil {
				return err
			} else if oldest.View != nil {
				first = oldest.StoreTime()
			}
		}
		s.liteStarts[name] = first
	}
	if rec.StoreTime() >= first {
		return nil
	}
	s.warn("topic %s has messages of expired lite topics: their copies are in no lite topic, and lack the property %s", rec.topic, lite.Property)
	list, _ := message.Property(string(out.properties), message.PropInnerMultiDispatch)
	out.properties = message.AppendWithout(nil, string(out.properties), lite.Property, message.PropInnerMultiDispatch)
	if others := slices.DeleteFunc(strings.Split(list, ","), lite.IsQueue); len(others) > 0 {
		out.properties = message.AppendProperty(out.properties, message.PropInnerMultiDispatch, strings.Join(others, ","))
	}
	return nil
}

// dropExpiredMarks forgets the progress in lite topics that have expired during the run. It would
// count for the messages of a new one with the same name.
func (m *migration) dropExpiredMarks(ctx context.Context) error {
	for key, marks := range m.marks {
		q := queue{m.source.broker(key.BrokerName), key.Topic, 0}
		if !lite.IsQueue(q.topic) || !q.expiresLite(lite.Parent(q.topic)) {
			continue
		}
		for _, k := range marks {
			if now, err := q.committed(ctx, k.name); err != nil {
				return err
			} else if now < k.offsets[q] {
				k.end = 0
			}
		}
	}
	return nil
}

// onlyLite reports whether a mark is in the parent of a group that reads only its lite topics.
func (k *mark) onlyLite(topic string, source *site) bool {
	return k.unstarted && k.config.Attributes[lite.AttrParent] == source.ns.Wrap(topic)
}
