package message

import (
	"net/netip"
	"strconv"
	"strings"
	"time"
)

// Ext is a stored message, as a consumer or a query receives it. It owns its memory: the
// library neither modifies nor reuses it. Concurrent reads are safe. Java: MessageExt.
type Ext struct {
	// Message is the content. Topic is the original topic, even for a retried message.
	// Properties holds only user properties and is nil if there are none. Use Property to
	// read reserved ones. The send options DelayLevel, Delay, DeliverAt, NoWait and
	// LightQueues are zero.
	Message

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
