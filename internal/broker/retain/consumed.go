package retain

import (
	"github.com/pocketmq/pocketmq/internal/broker/topics"
	"github.com/pocketmq/pocketmq/internal/rocketmq/lite"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/store"
)

// AllConsumed reports whether every message in the queues has a reader, and all its readers have finished
// it. The values of a compacted topic are never finished. It also works after the broker has stopped serving.
func (p *Policy) AllConsumed() bool {
	read := make(map[store.QueueID]bool)
	for r := range p.unrestrictedReaders() {
		if r.lag > 0 {
			return false
		}
		read[r.queue] = true
	}
	unread := make(map[string]int64) // by topic; a lite topic's messages are also its parent's
	for q, stored := range p.Storage.Store().Queues() {
		config, _ := p.Meta.Topics.Get(q.Topic)
		system := message.IsSystemTopic(q.Topic, p.Env.Cluster, p.Env.Name) && q.Topic != message.DiscardedTransactionTopic
		finished := system || read[q] && !topics.IsCompacted(config.Attributes)
		isLite := lite.IsQueue(q.Topic)
		switch {
		case isLite && finished:
			unread[lite.Topic(q.Topic).Owner()] -= stored.Max - stored.Min
		case !isLite && !finished:
			unread[q.Topic] += stored.Max - stored.Min
		}
	}
	for _, n := range unread {
		if n > 0 {
			return false
		}
	}
	return true
}
