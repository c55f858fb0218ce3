package access

import (
	"strings"

	"github.com/pocketmq/pocketmq/acl"
	"github.com/pocketmq/pocketmq/internal/clip"
	"github.com/pocketmq/pocketmq/message"
)

// Retry topics and light queues hold messages of other topics. An account that reaches one only
// through its defaults gets no message there that it may not read where it was sent.

// checksCopies reports whether the caller's permission on a topic does not extend to its messages.
func (c *Caller) checksCopies(topic string) bool {
	if group, ok := strings.CutPrefix(topic, message.RetryPrefix); ok {
		return c.account.topics.listed(topic, len(message.RetryPrefix)) == 0 && !c.listsGroup(group)
	}
	return strings.HasPrefix(topic, message.LightQueuePrefix) && c.account.topics.listed(topic, len(message.LightQueuePrefix)) == 0
}

// mayReadOrigin reports whether the caller may read a message in its original topic, or in a light
// queue that the account lists. holder is the topic through which the caller has reached it.
func (c *Caller) mayReadOrigin(holder, topic, properties string) bool {
	if origin, ok := message.Property(properties, message.PropRetryTopic); ok && message.HoldsCopies(topic) {
		topic = origin
	}
	if c.Topic(topic, acl.Sub) == nil || c.listsLightQueue(properties) {
		return true
	}
	// Official clients name the origin of a retry without the namespace of its group.
	group, isRetry := strings.CutPrefix(holder, message.RetryPrefix)
	namespace, _, found := strings.Cut(group, "%")
	return isRetry && found && c.account.topics.listed(topic, 1) == 0 && c.account.topics.listed(namespace+"%"+topic, 1)&acl.Sub != 0
}

func (c *Caller) listsLightQueue(properties string) bool {
	list, _ := message.Property(properties, message.PropInnerMultiDispatch)
	for queue := range strings.SplitSeq(list, ",") {
		if c.account.topics.listed(queue, len(message.LightQueuePrefix))&acl.Sub != 0 {
			return true
		}
	}
	return false
}

func (c *Caller) denyCopy(holder string) error {
	return c.deny("SUB on the original topic of a message in %q, or an entry that names this topic or its group", clip.Name(holder))
}

// AuthorizeRecords checks the messages that an authorized request has read from a topic. A nil
// Caller is allowed.
func (c *Caller) AuthorizeRecords(topic string, records [][]byte) error {
	if c == nil || c.account == nil || !c.checksCopies(topic) {
		return nil
	}
	for _, record := range records {
		if v := message.View(record); !c.mayReadOrigin(topic, string(v.Topic()), string(v.Properties())) {
			return c.denyCopy(topic)
		}
	}
	return nil
}

// RecordAt requires the permission to read a stored message, through its topic or one of
// its light queues. The denial does not name the topic, because the caller may be guessing
// positions. An error of read is returned too: the record could exist a moment later.
func (c *Caller) RecordAt(position int64, read func(int64) ([]byte, error)) error {
	denial := func() error { return c.deny("SUB on the topic of the message at position %d", position) }
	if c.account == nil {
		return denial()
	}
	record, err := read(position)
	if err != nil {
		return err
	}
	v, err := message.ParseView(record)
	if err != nil {
		return err
	}
	topic, properties := string(v.Topic()), string(v.Properties())
	readable := func(topic string) bool {
		return c.Topic(topic, acl.Sub) == nil && (!c.checksCopies(topic) || c.mayReadOrigin(topic, topic, properties))
	}
	if readable(topic) || !message.HoldsCopies(topic) && c.listsLightQueue(properties) {
		return nil
	}
	if topic == message.ScheduleTopic || topic == message.DiscardedTransactionTopic {
		if target, _ := message.Property(properties, message.PropRealTopic); readable(target) {
			return nil
		}
	}
	return denial()
}
