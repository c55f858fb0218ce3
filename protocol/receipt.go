package protocol

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pocketmq/pocketmq/message"
)

// PopSource identifies the topic that holds a popped message. PocketMQ's broker redelivers
// from the original queue, so it only uses FromTopic.
type PopSource int

// The sources, numbered as on the wire.
const (
	FromTopic   PopSource = iota
	FromRetry             // %RETRY%<group>_<topic>
	FromRetryV2           // %RETRY%<group>+<topic>
)

// TopicPrefix returns the prefix that turns the popped topic into the source's topic.
func (s PopSource) TopicPrefix(group string) string {
	switch s {
	case FromRetry:
		return message.RetryTopic(group) + "_"
	case FromRetryV2:
		return message.RetryTopic(group) + "+"
	}
	return ""
}

// OrderedReviveQueueID is the ReviveQueueID of an ordered pop.
const OrderedReviveQueueID = 999

// Receipt identifies one delivery of a popped message. Java: ExtraInfoUtil, POP_CK.
type Receipt struct {
	StartOffset   int64     // where the pop began to read the queue
	PopTime       time.Time // on the broker's clock
	Invisible     time.Duration
	ReviveQueueID int
	Source        PopSource
	BrokerName    string
	QueueID       int
	Offset        int64
}

// ParseReceipt parses the text of Receipt.String. The error matches ErrInvalidReceipt.
func ParseReceipt(text string) (Receipt, error) {
	const brokerField = 5
	var (
		r       Receipt
		numbers [8]int64
		limits  = [8]int64{1<<63 - 1, 1<<63 - 1, int64((1<<63 - 1) / time.Millisecond), 1<<31 - 1, int64(FromRetryV2), 0, 1<<31 - 1, 1<<63 - 1}
	)
	rest := text // RocketMQ's proxy appends a ninth field
	for i := range numbers {
		var field string
		field, rest, _ = strings.Cut(rest, " ")
		if i == brokerField {
			r.BrokerName = field
			continue
		}
		n, err := strconv.ParseInt(field, 10, 64)
		if err != nil || n < 0 || n > limits[i] {
			return Receipt{}, Errorf(NoMessage, "malformed receipt %.128q: field %d is missing or out of range; pass the receipt as it was received", text, i+1)
		}
		numbers[i] = n
	}
	r.StartOffset, r.PopTime, r.Invisible = numbers[0], time.UnixMilli(numbers[1]), time.Duration(numbers[2])*time.Millisecond
	r.ReviveQueueID = int(numbers[3])
	r.Source = PopSource(numbers[4])
	r.QueueID = int(numbers[6])
	r.Offset = numbers[7]
	return r, nil
}

// String returns RocketMQ's text form: eight fields separated by spaces.
func (r Receipt) String() string {
	b := make([]byte, 0, 96)
	for _, n := range [...]int64{r.StartOffset, r.PopTime.UnixMilli(), r.Invisible.Milliseconds(), int64(r.ReviveQueueID), int64(r.Source)} {
		b = append(strconv.AppendInt(b, n, 10), ' ')
	}
	b = append(append(b, r.BrokerName...), ' ')
	b = append(strconv.AppendInt(b, int64(r.QueueID), 10), ' ')
	return string(strconv.AppendInt(b, r.Offset, 10))
}

// Changed returns the receipt that replaces r after a ChangeInvisibleTimeRequest.
func (r Receipt) Changed(c *ChangeInvisibleTimeResponse) Receipt {
	r.StartOffset = r.Offset
	r.PopTime = c.PopTime
	r.Invisible = c.Invisible
	r.ReviveQueueID = c.ReviveQueueID
	return r
}

// Resolve returns the receipt of m, which was decoded from one of r.Records with the popped
// topic. It also sets m.Topic to topic, and m.ReconsumeTimes if r holds the count.
// Java: MQClientAPIImpl.processPopResponse.
func (r *PopMessageResponse) Resolve(topic string, m *message.Ext) (Receipt, error) {
	m.Topic = topic
	if text := m.Property(message.PropPopCK); text != "" {
		return ParseReceipt(text)
	}
	receipt := Receipt{
		PopTime: r.PopTime, Invisible: r.Invisible, ReviveQueueID: r.ReviveQueueID,
		BrokerName: m.Queue.BrokerName, QueueID: m.Queue.QueueID, Offset: m.QueueOffset,
	}
	if stored := m.Queue.Topic; message.IsRetryTopic(stored) {
		receipt.Source = FromRetry
		if strings.Contains(stored, "+") {
			receipt.Source = FromRetryV2
		}
	}
	for _, q := range r.Queues {
		i := slices.Index(q.Offsets, receipt.Offset)
		// RocketMQ's versions differ in the source that they give a retry topic that is popped itself.
		sameSource := q.Source == receipt.Source || m.Queue.Topic == topic && message.IsRetryTopic(topic)
		if i < 0 || !sameSource || q.QueueID != receipt.QueueID {
			continue
		}
		if i < len(q.Redeliveries) && q.Redeliveries[i] > 0 {
			m.ReconsumeTimes = q.Redeliveries[i]
		}
		receipt.StartOffset = q.StartOffset
		return receipt, nil
	}
	return Receipt{}, fmt.Errorf("%w: the pop response does not list offset %d of queue %d of topic %q",
		ErrInvalidReceipt, receipt.Offset, receipt.QueueID, topic)
}
