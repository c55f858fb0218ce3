package send

import (
	"slices"
	"strings"

	"github.com/pocketmq/pocketmq/internal/broker/topics"
	"github.com/pocketmq/pocketmq/internal/rocketmq/apache"
	"github.com/pocketmq/pocketmq/internal/rocketmq/lite"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// liteQueues returns the light queues of a message with a lite topic. Only the property selects the
// lite topic, because the list of a forwarded message names that of its former parent.
//
// Differs: without light queues, RocketMQ stores the message where no lite consumer finds it.
func (h *Handlers) liteQueues(topic, name, list string) (string, error) {
	config, _ := h.Meta.Topics.Get(topic)
	switch err := lite.CheckName(name); {
	case err != nil:
		return "", illegalMessage(err)
	case message.IsLightQueue(topic) || topics.IsCompacted(config.Attributes):
		return "", protocol.Errorf(protocol.MessageIllegal, "topic %s is compacted or a light queue, and can't have lite topics: use an ordinary topic", topic)
	case !h.env.Warnings.Use(h.env.Policy.LightQueues, apache.LightQueue(), topic):
		return "", protocol.Errorf(protocol.RequestCodeNotSupported, "lite topics need light queues: set %s=true and %s=true",
			apache.KeyLightQueues, apache.KeyMultiDispatch)
	case list == "":
		return lite.Queue(topic, name), nil
	}
	return strings.Join(append(slices.DeleteFunc(strings.Split(list, ","), lite.IsQueue), lite.Queue(topic, name)), ","), nil
}

func errLiteQueue() error {
	return protocol.Errorf(protocol.MessageIllegal, "a send can't name the queue of a lite topic: send to its parent with the property %s", lite.Property)
}
