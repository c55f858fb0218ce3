package message

import (
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pocketmq/pocketmq/internal/rocketmq/lite"
)

// Message is what a producer sends. The library does not retain it after the send returns,
// so the caller may modify and resend it. Java: Message.
type Message struct {
	// Topic is the destination. See ValidateTopic for the naming rules.
	Topic string

	// Tag is an optional label that consumers filter by (property TAGS).
	Tag string

	// Keys are indexed for message lookup (property KEYS). They are stored separated by
	// spaces, so a key must not contain one.
	Keys []string

	// ShardingKey selects the queue, so that messages with equal keys keep their order
	// (property __SHARDINGKEY).
	ShardingKey string

	// LiteTopic sends the message to a lite topic of Topic: an ordered channel for one key, such as
	// a customer (property __LITE_TOPIC). A message that waits blocks only its own lite topic; see
	// pocketmq.ConsumerConfig.LiteTopics. The name has 1 to 64 of the characters a-z A-Z 0-9 _ -.
	// It selects the queue, so leave ShardingKey empty.
	//
	// With several broker groups, a name can move while one of them has no master. Consumers get its old
	// and new messages, but no longer in order.
	LiteTopic string

	// Priority makes consumers that pop get the message before those with a lower one. The topic needs
	// the type pocketmq.MessageTypePriority. With n queues it has the priorities 0 to n-1, and a higher
	// one counts as n-1. It selects the queue, so leave ShardingKey and LiteTopic empty: a
	// message with one of them gets the lowest priority.
	//
	// RocketMQ's routes do not show a topic's type. There, messages with 0 go to all queues in turn,
	// so count from 1.
	Priority int

	// Properties are user-defined. Names must not be reserved: see IsReserved. Names and
	// values must be non-empty UTF-8 without the bytes 0x01 and 0x02.
	Properties map[string]string

	// Body is the payload. Official clients require at least one byte.
	Body []byte

	// Flag is an application-defined number that brokers do not interpret.
	Flag int32

	// DelayLevel delays delivery by an entry of the broker's delay levels, counted from 1
	// (property DELAY). A level above the highest selects the highest. At most one of
	// DelayLevel, Delay and DeliverAt may be set.
	DelayLevel int

	// Delay requests delivery this long after the broker stores the message,
	// rounded up to milliseconds: property TIMER_DELAY_MS. Brokers limit it, to
	// 3 days by default.
	//
	// A delayed message waits in the commit log, and enters its queue once, however often the broker
	// crashes. After a restart, overdue timers go out in time order. Lookups by MsgID or key find a
	// delayed message after its delivery. SendResult.OffsetMsgID identifies the waiting record.
	Delay time.Duration

	// DeliverAt requests delivery at this time on the broker's clock, rounded up to
	// milliseconds: property TIMER_DELIVER_MS. A past time means immediately. The limit of
	// Delay applies.
	DeliverAt time.Time

	// NoWait makes the broker acknowledge right after its own append, even if it is
	// configured to wait for a flush or for slaves: property WAIT with the value "false".
	NoWait bool

	// Tombstone deletes the message's key from a compacted topic: property
	// __TOMBSTONE with the value "true". Body may then be empty. Consumers receive
	// it like any other message.
	//
	// Java clients set the user property __TOMBSTONE to true, and need a body. As in RocketMQ, an empty
	// message in a batch is a tombstone too.
	Tombstone bool

	// LightQueues lists additional queues that receive the message on the broker that
	// stores it: property INNER_MULTI_DISPATCH. Build their names with LightQueue. The
	// message is stored only once.
	//
	// A bad or repeated name is refused with ErrIllegalMessage. The names and their offsets count
	// towards the limit of 32,767 bytes for properties, which allows several hundred per message. Each
	// message of a batch has its own list. A delayed message enters its light queues when it is due,
	// and a transactional one when it is committed. Retries and dead letters do not enter them again.
	//
	// MessageExt.Queue and MessageExt.QueueOffset refer to the light queue, and so do committed
	// offsets. Topic is the parent's name, also with POP. A SendResult has only the parent's offset.
	// PocketMQ also returns the light queue's ID and offset in the message itself, so Java's push
	// consumer commits the right offsets. RocketMQ returns the parent's.
	LightQueues []string
}

// AppendProperties appends the encoded properties of m: the user properties sorted by
// name, then those derived from m's fields, then uniqKey as UNIQ_KEY unless it is "". It
// does not validate them: see Validate.
//
// Differs: Java also sends WAIT=true, which is the default.
func (m *Message) AppendProperties(dst []byte, uniqKey string) []byte {
	if len(m.Properties) > 0 {
		var few [8]property // sorted on the stack
		list := few[:0]
		for name, value := range m.Properties {
			if m.LiteTopic == "" || name != lite.Property {
				list = append(list, property{name, value})
			}
		}
		slices.SortFunc(list, func(a, b property) int { return strings.Compare(a.name, b.name) })
		for _, p := range list {
			dst = AppendProperty(dst, p.name, p.value)
		}
	}
	dst = appendList(dst, PropKeys, m.Keys, ' ')
	dst = appendList(dst, PropInnerMultiDispatch, m.LightQueues, ',')
	if m.Tag != "" {
		dst = AppendProperty(dst, PropTags, m.Tag)
	}
	if m.ShardingKey != "" {
		dst = AppendProperty(dst, PropShardingKey, m.ShardingKey)
	}
	if m.LiteTopic != "" {
		dst = AppendProperty(dst, lite.Property, m.LiteTopic)
	}
	if m.NoWait {
		dst = AppendProperty(dst, PropWait, "false")
	}
	if m.Tombstone {
		dst = AppendProperty(dst, PropTombstone, "true")
	}
	switch {
	case m.DelayLevel > 0:
		dst = appendNumber(dst, PropDelay, int64(m.DelayLevel))
	case m.Delay > 0:
		dst = appendNumber(dst, PropTimerDelayMs, ceilMillis(m.Delay))
	case !m.DeliverAt.IsZero():
		dst = appendNumber(dst, PropTimerDeliverMs, deliverMillis(m.DeliverAt))
	}
	if uniqKey != "" {
		dst = AppendProperty(dst, PropUniqKey, uniqKey)
	}
	return dst
}

type property struct{ name, value string }

// fieldsSize is what AppendProperties adds for m without its Properties.
func (m *Message) fieldsSize() int {
	n := listSize(PropKeys, m.Keys) + listSize(PropInnerMultiDispatch, m.LightQueues)
	if m.Tag != "" {
		n += propertySize(PropTags, m.Tag)
	}
	if m.ShardingKey != "" {
		n += propertySize(PropShardingKey, m.ShardingKey)
	}
	if m.LiteTopic != "" {
		n += propertySize(lite.Property, m.LiteTopic)
	}
	if m.NoWait {
		n += propertySize(PropWait, "false")
	}
	if m.Tombstone {
		n += propertySize(PropTombstone, "true")
	}
	switch {
	case m.DelayLevel > 0:
		n += numberSize(PropDelay, int64(m.DelayLevel))
	case m.Delay > 0:
		n += numberSize(PropTimerDelayMs, ceilMillis(m.Delay))
	case !m.DeliverAt.IsZero():
		n += numberSize(PropTimerDeliverMs, deliverMillis(m.DeliverAt))
	}
	return n
}

// appendList appends a property of separated values, unless there are none.
func appendList(dst []byte, name string, values []string, separator byte) []byte {
	if len(values) == 0 {
		return dst
	}
	dst = append(append(dst, name...), nameEnd)
	for _, value := range values {
		dst = append(append(dst, value...), separator)
	}
	dst[len(dst)-1] = valueEnd
	return dst
}

func listSize(name string, values []string) int {
	if len(values) == 0 {
		return 0
	}
	n := len(name) + 1
	for _, value := range values {
		n += len(value) + 1
	}
	return n
}

func appendNumber(dst []byte, name string, n int64) []byte {
	dst = append(dst, name...)
	dst = append(dst, nameEnd)
	dst = strconv.AppendInt(dst, n, 10)
	return append(dst, valueEnd)
}

func numberSize(name string, n int64) int {
	var digits [20]byte
	return len(name) + 2 + len(strconv.AppendInt(digits[:0], n, 10))
}

// ceilMillis rounds up: a delay is never shorter than requested.
func ceilMillis(d time.Duration) int64 {
	ms := d.Milliseconds()
	if d%time.Millisecond > 0 {
		ms++
	}
	return ms
}

func deliverMillis(t time.Time) int64 {
	switch seconds := t.Unix(); { // UnixMilli would overflow
	case seconds >= math.MaxInt64/1000:
		return math.MaxInt64
	case seconds <= math.MinInt64/1000:
		return 0
	}
	ms := t.UnixMilli()
	if t.Nanosecond()%int(time.Millisecond) != 0 {
		ms++
	}
	return ms
}
