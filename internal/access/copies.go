package access

import (
	"slices"
	"strings"

	"github.com/pocketmq/pocketmq/acl"
	"github.com/pocketmq/pocketmq/internal/rocketmq/lite"
	"github.com/pocketmq/pocketmq/internal/text/truncate"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// Retry topics and light queues hold messages of other topics. An account that reaches one only
// through its defaults gets no message there that it may not read where it was sent. The
// exception is a member of a group, whose retries may be of a topic that the group has left:
// one such message would block all later retries. An entry that denies the original topic stops
// everyone, wherever the copy is, except in a light queue that the account lists.
// A lite topic has only the permissions of its parent.

// checksCopies reports whether the caller's permission on a topic does not extend to its messages.
func (c *Caller) checksCopies(topic string) bool {
	if group, ok := strings.CutPrefix(topic, message.RetryPrefix); ok {
		return c.perm(topicKind, topic, len(message.RetryPrefix), acl.Sub) == 0 && !c.listsGroup(group)
	}
	return message.IsLightQueue(topic) && !lite.IsQueue(topic) && c.perm(topicKind, topic, len(message.LightQueuePrefix), acl.Sub) == 0
}

// origins returns the names that the original topic of a message may have. holder is the topic
// through which the caller has reached it. Official clients omit the namespace in a retry.
func origins(holder, topic, properties string) []string {
	if real, ok := message.Property(properties, message.PropRealTopic); ok && isInternal(topic) {
		holder, topic = real, real
	}
	origin, ok := message.Property(properties, message.PropRetryTopic)
	if !ok || !message.HoldsCopies(topic) {
		return []string{topic}
	}
	group, isRetry := strings.CutPrefix(holder, message.RetryPrefix)
	if namespace, _, found := strings.Cut(group, "%"); isRetry && found && !strings.HasPrefix(origin, namespace+"%") {
		return []string{origin, namespace + "%" + origin}
	}
	return []string{origin}
}

// deniesOrigin reports whether an entry other than "*" denies a message's original topic.
func (c *Caller) deniesOrigin(holder, topic, properties string) bool {
	return !c.listsLightQueue(properties) && slices.ContainsFunc(origins(holder, topic, properties), func(origin string) bool {
		return c.perm(topicKind, origin, 1, acl.Sub) == acl.Deny
	})
}

// mayReadOrigin reports whether the caller may read a message in its original topic, or in a light
// queue that the account lists.
func (c *Caller) mayReadOrigin(holder, topic, properties string) bool {
	return c.listsLightQueue(properties) || !c.deniesOrigin(holder, topic, properties) &&
		slices.ContainsFunc(origins(holder, topic, properties), func(origin string) bool { return c.Topic(origin, acl.Sub) == nil })
}

// mayRead reports whether the caller may read a message in a topic that it may read.
func (c *Caller) mayRead(holder, topic, properties string, ownRetries bool) bool {
	if c.checksCopies(holder) && !ownRetries {
		return c.mayReadOrigin(holder, topic, properties)
	}
	return !message.HoldsCopies(holder) || !c.deniesOrigin(holder, topic, properties)
}

func (c *Caller) listsLightQueue(properties string) bool {
	list, _ := message.Property(properties, message.PropInnerMultiDispatch)
	for queue := range strings.SplitSeq(list, ",") {
		if !lite.IsQueue(queue) && c.perm(topicKind, queue, len(message.LightQueuePrefix), acl.Sub)&acl.Sub != 0 {
			return true
		}
	}
	return false
}

func (c *Caller) denyCopy(holder string) error {
	return c.deny("SUB on the original topic of a message in %q; unless an entry denies that topic, one that names this topic or its group suffices",
		truncate.Name(holder))
}

// AuthorizeRecords checks the messages that an authorized request has read. isMember reports
// whether the caller's connection is a member of a group. A nil Caller is allowed.
func (c *Caller) AuthorizeRecords(q protocol.Info, records [][]byte, isMember func(group string) bool) error {
	if c == nil || c.account == nil || len(records) == 0 {
		return nil
	}
	if c = c.current(); c.account == nil {
		return c.deny("SUB on topic %q", truncate.Name(q.Topic))
	} else if !c.checksCopies(q.Topic) && !message.HoldsCopies(q.Topic) {
		return nil
	}
	ownRetries := q.Topic == message.RetryTopic(q.Group) && isMember(q.Group)
	for _, record := range records {
		if v := message.View(record); !c.mayRead(q.Topic, string(v.Topic()), string(v.Properties()), ownRetries) {
			return c.denyCopy(q.Topic)
		}
	}
	return nil
}

// AuthorizeJobs checks the jobs that an authorized request has read. Unless the caller is an administrator,
// it needs SUB or Get on the topic to which each was sent. A nil Caller is allowed.
func (c *Caller) AuthorizeJobs(jobs []protocol.JobRecord) error {
	if c == nil || c.account == nil {
		return nil
	}
	c = c.current()
	if c.IsAdmin() {
		return nil
	}
	readable := func(topic string) bool { return c.Topic(topic, acl.Sub|actGet) == nil }
	for _, job := range jobs {
		v := message.View(job.Record)
		topic, properties := string(v.Topic()), string(v.Properties())
		if c.account == nil || c.deniesOrigin(topic, topic, properties) || !slices.ContainsFunc(origins(topic, topic, properties), readable) {
			return c.deny("SUB on the topic of a job of group %q", truncate.Name(job.Group))
		}
	}
	return nil
}

// RecordAt requires the permission to read a stored message, through its topic or one of
// its light queues. The denial does not name the topic, because the caller may be guessing
// positions. An error of read is returned too: the record could exist a moment later.
//
// A send-back names its group in into. It may return any message of that group's retry topic,
// because the copy stays with the group.
func (c *Caller) RecordAt(position int64, into string, read func(int64) ([]byte, error)) error {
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
	need := acl.Sub
	if into == "" {
		need |= actGet
	}
	readable := func(topic string) bool {
		return c.Topic(topic, need) == nil && c.mayRead(topic, topic, properties, false)
	}
	if into != "" && topic == message.RetryTopic(into) && c.Topic(topic, acl.Sub) == nil {
		return nil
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
