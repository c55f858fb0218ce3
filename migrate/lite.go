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
func (g *group) coversLite(parent string, source *cluster) bool {
	return g.config.Attributes[lite.AttrParent] != "" || !slices.ContainsFunc(source.queues(parent), func(q queue) bool {
		_, started := g.offsets[q]
		return started
	})
}

// dropExpiredProgress forgets the progress in lite topics that have expired during the run. It would
// count for the messages of a new one with the same name.
func (m *migration) dropExpiredProgress(ctx context.Context) error {
	for key, consumers := range m.sourceProgress {
		q := queue{m.source.broker(key.BrokerName), key.Topic, 0}
		if !lite.IsQueue(q.topic) || !q.expiresLite(lite.Topic(q.topic).Owner()) {
			continue
		}
		for _, gp := range consumers {
			if now, err := q.committed(ctx, gp.name); err != nil {
				return err
			} else if now < gp.offsets[q] {
				gp.end = 0
			}
		}
	}
	return nil
}

// onlyLite reports whether the progress is in the parent of a group that reads only its lite topics.
func (gp *groupProgress) onlyLite(topic string, source *cluster) bool {
	return gp.unstarted && gp.config.Attributes[lite.AttrParent] == source.ns.Wrap(topic)
}
