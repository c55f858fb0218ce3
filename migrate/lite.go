package migrate

import (
	"context"
	"slices"

	"github.com/pocketmq/pocketmq/internal/broker/topics"
	"github.com/pocketmq/pocketmq/internal/rocketmq/lite"
)

// Lite topics move as light queues, but they also expire.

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

// dropExpiredMarks forgets the progress in lite topics that have expired during the run. It would
// count for the messages of a new one with the same name.
func (m *migration) dropExpiredMarks(ctx context.Context) error {
	for key, marks := range m.marks {
		q := queue{m.source.broker(key.BrokerName), key.Topic, 0}
		if !lite.IsQueue(q.topic) || !q.expiresLite(lite.Topic(q.topic).Owner()) {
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
