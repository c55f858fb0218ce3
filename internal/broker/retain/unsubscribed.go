package retain

import (
	"github.com/pocketmq/pocketmq/internal/broker/groups"
	"github.com/pocketmq/pocketmq/internal/broker/progress"
	"github.com/pocketmq/pocketmq/internal/broker/topics"
	"github.com/pocketmq/pocketmq/internal/lite"
	"github.com/pocketmq/pocketmq/message"
)

// readership holds how consumer groups read each topic. It is filled only at a durable broker.
type readership map[string]struct{ subscribed, broadcast bool }

func (p *Policy) noteReadership(all readership, s progress.Scope) {
	if !p.Meta.Durable() {
		return
	}
	for _, record := range p.Subscriptions(s) {
		r := all[record.Topic]
		r.subscribed = r.subscribed || groups.Keeps(record)
		all[record.Topic] = r
	}
	for _, topic := range s.Topics {
		r := all[topic]
		r.broadcast = r.broadcast || s.Broadcasting
		all[topic] = r
	}
}

// awaitsSubscription reports whether a durable broker keeps all messages of a topic for its first
// subscription. A compacted topic keeps its latest values instead. A broadcasting group never
// subscribes, so its topic follows its own retention if it has one.
func (p *Policy) awaitsSubscription(all readership, topic string) bool {
	topic = lite.Topic(topic).Owner()
	if !p.Meta.Durable() || all[topic].subscribed || message.HoldsCopies(topic) || message.IsSystemTopic(topic, p.Env.Cluster, p.Env.Name) {
		return false
	}
	config, _ := p.Meta.Topics.Get(topic)
	return !topics.IsCompacted(config.Attributes) && !(all[topic].broadcast && topics.Retention(config.Attributes) > 0)
}
