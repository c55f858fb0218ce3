package discarded

import (
	"strconv"
	"strings"

	"github.com/pocketmq/pocketmq/message"
)

// propDiscardedFrom is "queue:topic" in a retry or dead letter of a discarded transaction, because
// a delay replaces REAL_TOPIC. It precedes the properties that retries add. It is part of the storage format.
const propDiscardedFrom = "DISCARDED_FROM"

// Transaction is the destination of a discarded transaction, and its properties without those of the discard and of retries.
type Transaction struct {
	Topic      string
	QueueID    int
	Properties string
}

// Of reports whether v is a discarded transaction, or a retry or dead letter of one.
func Of(v message.View) (d Transaction, ok bool) {
	var queue string
	d.Properties = string(v.Properties())
	topic := string(v.Topic())
	if topic == message.DiscardedTransactionTopic {
		d.Topic, _ = message.Property(d.Properties, message.PropRealTopic)
		queue, _ = message.Property(d.Properties, message.PropRealQueueID)
	} else {
		first, _ := message.Property(d.Properties, message.PropRetryTopic)
		from, marked := message.Property(d.Properties, propDiscardedFrom)
		if !marked || first != message.DiscardedTransactionTopic || !message.HoldsCopies(topic) {
			return Transaction{}, false
		}
		queue, d.Topic, _ = strings.Cut(from, ":")
		d.Properties, _, _ = strings.Cut(d.Properties, string(message.AppendProperty(nil, propDiscardedFrom, from)))
	}
	d.QueueID, _ = strconv.Atoi(queue) // the broker wrote it
	d.Properties = string(WithoutProperties(d.Properties))
	return d, true
}

// AppendDestination adds what Of needs to the properties of a copy of v.
func AppendDestination(props []byte, v message.View) []byte {
	if string(v.Topic()) != message.DiscardedTransactionTopic {
		return props
	}
	d, _ := Of(v)
	props = WithoutDestination(string(props)) // a producer may have set it
	return message.AppendProperty(props, propDiscardedFrom, strconv.Itoa(d.QueueID)+":"+d.Topic)
}

// WithoutProperties removes the properties that a discard replaces or ends.
func WithoutProperties(props string) []byte {
	return message.AppendWithout(nil, props, message.PropRealTopic, message.PropRealQueueID, message.PropTransactionCheckTimes, message.PropCheckImmunityTime)
}

// WithoutDestination undoes AppendDestination.
func WithoutDestination(props string) []byte {
	return message.AppendWithout(nil, props, propDiscardedFrom)
}
