package message

import (
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Ext is a stored message, as a consumer or a query receives it. The library neither
// modifies nor reuses it, unless it comes from an ExtBuffer, as with
// pocketmq.ConsumerConfig.ReuseMessages. Concurrent reads are safe. Java: MessageExt.
type Ext struct {
	// Message is the content. Topic is the original topic, even for a retried message.
	// Properties holds only user properties and is nil if there are none. Use Property to
	// read reserved ones. The send options Priority, DelayLevel, Delay, DeliverAt, NoWait and
	// LightQueues are zero.
	Message

	// LiteTopic is the lite topic that the message was sent to. It hides Message.LiteTopic, which is
	// empty: in Message the name is the property __LITE_TOPIC.
	LiteTopic string

	Queue           Queue  // the queue that was read: %RETRY%group for a retried message, or a light queue
	QueueOffset     int64  // offset in Queue, from 0; a compacted queue has gaps
	CommitLogOffset int64  // position in the broker's commit log; opaque
	MsgID           string // UNIQ_KEY, set by the producer; OffsetMsgID if absent
	OffsetMsgID     string // store host and CommitLogOffset, as tools show it

	TransactionID             string // UNIQ_KEY of a transactional message
	PreparedTransactionOffset int64  // position of its half message, else 0

	ReconsumeTimes      int            // failed deliveries so far
	BornTime, StoreTime time.Time      // millisecond precision, in local time
	BornHost, StoreHost netip.AddrPort // addresses of the producer and the broker
	SysFlag             int32          // Flag constants; FlagCompressed is cleared because Body is decompressed
	StoreSize           int            // size of the stored record in bytes
	BodyCRC             uint32         // checksum of the stored body, before decompression

	properties string // the whole text, reserved names too
}

// Clone returns a deep copy that shares no memory with e, not even strings.
func (e *Ext) Clone() *Ext {
	c := *e
	c.Body, c.Keys, c.LightQueues = slices.Clone(e.Body), cloneStrings(e.Keys), cloneStrings(e.LightQueues)
	for _, s := range []*string{
		&c.Topic, &c.Tag, &c.ShardingKey, &c.LiteTopic, &c.Message.LiteTopic,
		&c.Queue.Topic, &c.Queue.BrokerName, &c.MsgID, &c.OffsetMsgID, &c.TransactionID, &c.properties,
	} {
		*s = strings.Clone(*s)
	}
	if e.Properties != nil {
		c.Properties = make(map[string]string, len(e.Properties))
		for name, value := range e.Properties {
			c.Properties[strings.Clone(name)] = strings.Clone(value)
		}
	}
	return &c
}

func cloneStrings(list []string) []string {
	list = slices.Clone(list)
	for i, s := range list {
		list[i] = strings.Clone(s)
	}
	return list
}

// Property returns a user or reserved property of the stored message, or "" if it is
// absent. It does not allocate for a message from a broker. For an Ext that the caller
// built, it derives the value from the fields.
func (e *Ext) Property(name string) string {
	if e.properties != "" {
		value, _ := Property(e.properties, name)
		return value
	}
	switch name {
	case PropKeys:
		return strings.Join(e.Keys, " ")
	case PropTags:
		return e.Tag
	case PropShardingKey:
		return e.ShardingKey
	case PropWait:
		if e.NoWait {
			return "false"
		}
		return ""
	case PropTombstone:
		if e.Tombstone {
			return "true"
		}
		return ""
	case PropDelay:
		if e.DelayLevel > 0 {
			return strconv.Itoa(e.DelayLevel)
		}
		return ""
	}
	return e.Properties[name]
}
