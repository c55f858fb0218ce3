package clients

import (
	"log/slog"

	"github.com/pocketmq/pocketmq/internal/rocketmq/apache"
	"github.com/pocketmq/pocketmq/message"
)

// TopicChanged follows the creation, change or deletion of a topic. It warns about one that
// is created again under its subscribers, except a retry topic, which the broker creates itself.
func (h *Handlers) TopicChanged(topic string) {
	if message.IsRetryTopic(topic) {
		return
	}
	if _, exists := h.Meta.Topics.Get(topic); !exists {
		if len(h.Members.Subscribers(topic)) > 0 {
			h.deleted.Store(topic, struct{}{})
		}
	} else if _, was := h.deleted.LoadAndDelete(topic); was {
		if groups := h.Members.Subscribers(topic); len(groups) > 0 {
			h.env.Warnings.Warn(apache.RecreatedTopic(), topic, slog.String("group", groups[0]))
		}
	}
}

func (h *Handlers) forgetDeletedTopics() {
	for topic := range h.deleted.Range {
		if len(h.Members.Subscribers(topic.(string))) == 0 {
			h.deleted.Delete(topic)
		}
	}
}
