package topics

import (
	"cmp"
	"strconv"
	"strings"
	"time"

	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// Attributes that a topic may have. Java: TopicAttributes.
const (
	attrMessageType = "message.type"
	attrQueueType   = "queue.type"
	attrCleanup     = "cleanup.policy"
	attrReserve     = "reserve.time"
	attrExpiration  = "lite.topic.expiration" // in minutes
	attrRetention   = "retention.ms"          // PocketMQ only; -1 = forever, and 0 removes it
	attrMaxAge      = "max.age.ms"            // PocketMQ only; 0 removes it
	attrDraining    = "pocketmq.draining"     // 1 while removed queues stay readable; 0 removes it
)

// Compaction is the attribute change that creates a compacted topic.
const Compaction protocol.Attributes = `{"+` + attrCleanup + `":"COMPACTION"}`

// Compacted is the stored form of Compaction.
const Compacted protocol.Attributes = `{"` + attrCleanup + `":"COMPACTION"}`

// MayCompact reports whether a topic of that name can be a compacted one.
func MayCompact(name string) bool { return !message.HoldsCopies(name) && !message.IsLightQueue(name) }

// IsCompacted reports whether a topic's stored attributes make it a compacted one. It does
// not allocate: protocol.Attributes has one encoding.
func IsCompacted(a protocol.Attributes) bool {
	return strings.Contains(string(a), `"`+attrCleanup+`":"COMPACTION"`)
}

// The message types whose topics can have lite topics.
const (
	Lite        = "LITE"
	Unspecified = "UNSPECIFIED"
)

// MessageType returns the type in a topic's stored attributes.
func MessageType(a protocol.Attributes) string { return cmp.Or(a.Map()[attrMessageType], Unspecified) }

// The limits of LiteExpiration, in minutes. A shorter one acts as the minimum. Java: minLiteTTl.
const (
	MinLiteExpiration = 15
	MaxLiteExpiration = 30 * 24 * 60
)

// LiteExpiration returns the expiration of a parent's lite topics in minutes. With 0 or -1 they stay.
func LiteExpiration(a protocol.Attributes) int {
	if !strings.Contains(string(a), `"`+attrExpiration+`":`) {
		return -1
	}
	minutes, _ := strconv.Atoi(a.Map()[attrExpiration]) // alter has checked it
	return minutes
}

// SetLiteExpiration returns the attribute change after which LiteExpiration returns minutes.
func SetLiteExpiration(minutes int) protocol.Attributes {
	return protocol.AttributesOf(map[string]string{"+" + attrExpiration: strconv.Itoa(minutes)})
}

// IsMessageType reports whether a topic can have that message type.
func IsMessageType(value string) bool {
	switch value {
	case "NORMAL", "FIFO", "DELAY", "TRANSACTION", "PRIORITY", "MIXED", Lite, Unspecified:
		return true
	}
	return false
}

// SetMessageType returns the attribute change that gives a topic a message type. With
// PRIORITY, POP reads the topic's highest queue first.
func SetMessageType(value string) protocol.Attributes {
	return protocol.AttributesOf(map[string]string{"+" + attrMessageType: value})
}

// HasPriorities reports whether a topic's stored attributes make it a priority topic.
func HasPriorities(a protocol.Attributes) bool {
	return strings.Contains(string(a), `"`+attrMessageType+`":"PRIORITY"`)
}

// NamesQueueType reports whether attribute changes set or remove the queue type.
func NamesQueueType(changes protocol.Attributes) bool {
	all := changes.Map()
	_, set := all["+"+attrQueueType]
	_, removed := all["-"+attrQueueType]
	return set || removed
}

// MaxRetention keeps durations, and sums of them, far from an overflow.
const MaxRetention = 100 * 365 * 24 * time.Hour

// Retention returns the retention in a topic's stored attributes: -1 for forever, 0 for the broker's.
func Retention(a protocol.Attributes) time.Duration { return durationOf(a, attrRetention) }

// MaxAge returns the age at which a topic's messages are deleted, consumed or not, or 0. It replaces Retention.
func MaxAge(a protocol.Attributes) time.Duration { return durationOf(a, attrMaxAge) }

func durationOf(a protocol.Attributes, name string) time.Duration {
	if !strings.Contains(string(a), `"`+name+`":`) {
		return 0
	}
	millis, _ := strconv.ParseInt(a.Map()[name], 10, 64) // alter has checked it
	return max(time.Duration(millis)*time.Millisecond, -1)
}

// SetRetention returns the attribute change after which Retention returns d, rounded up to milliseconds.
func SetRetention(d time.Duration) protocol.Attributes { return setDuration(attrRetention, d) }

// SetMaxAge is SetRetention for MaxAge. A negative d removes it.
func SetMaxAge(d time.Duration) protocol.Attributes { return setDuration(attrMaxAge, max(d, 0)) }

func setDuration(name string, d time.Duration) protocol.Attributes {
	millis := int64(-1)
	if d >= 0 {
		millis = (d + time.Millisecond - 1).Milliseconds()
	}
	return protocol.AttributesOf(map[string]string{"+" + name: strconv.FormatInt(millis, 10)})
}

// IsDraining reports whether a topic's stored attributes show that it has more read queues than were requested.
func IsDraining(a protocol.Attributes) bool {
	return strings.Contains(string(a), `"`+attrDraining+`":`)
}

// WithDraining adds to attribute changes the one after which IsDraining returns draining.
func WithDraining(changes protocol.Attributes, draining bool) protocol.Attributes {
	all := changes.Map()
	all["+"+attrDraining] = "0"
	if draining {
		all["+"+attrDraining] = "1"
	}
	return protocol.AttributesOf(all)
}

func withoutDraining(stored protocol.Attributes) protocol.Attributes {
	if !IsDraining(stored) {
		return stored
	}
	all := stored.Map()
	delete(all, attrDraining)
	return protocol.AttributesOf(all)
}

// checkAttribute reports whether an attribute is known and its value allowed. reserve.time
// belongs to RocketMQ's tiered storage. The broker ignores the message type, as in RocketMQ, except for
// PRIORITY. Both queue types store each message of a batch as a record of its own.
func checkAttribute(name, value string) (known, ok bool) {
	switch name {
	case attrMessageType:
		return true, IsMessageType(value)
	case attrQueueType:
		return true, value == "SimpleCQ" || value == "BatchCQ"
	case attrCleanup:
		return true, value == "DELETE" || value == "COMPACTION"
	case attrDraining:
		return true, value == "0" || value == "1"
	case attrReserve:
		return true, value == "-1"
	case attrExpiration:
		minutes, err := strconv.Atoi(value)
		return true, err == nil && minutes >= -1 && minutes <= MaxLiteExpiration
	case attrMaxAge:
		millis, err := strconv.ParseInt(value, 10, 64)
		return true, err == nil && millis >= 0 && millis <= MaxRetention.Milliseconds()
	case attrRetention:
		millis, err := strconv.ParseInt(value, 10, 64)
		return true, err == nil && millis >= -1 && millis <= MaxRetention.Milliseconds()
	}
	return false, false
}

// alter applies attribute changes atomically. Java: AttributeUtil.alterCurrentAttributes.
//
// Errors (*protocol.Error): InvalidParameter for a topic that cannot be compacted,
// SystemError for any other invalid change.
func alter(topic string, have, changes protocol.Attributes, create bool) (protocol.Attributes, error) {
	if changes == "" {
		return have, nil
	}
	all := have.Map()
	for change, value := range changes.Map() {
		name := strings.TrimLeft(change, "+-")
		known, ok := checkAttribute(name, value)
		switch {
		case !known || len(change) != len(name)+1:
			return "", protocol.Errorf(protocol.SystemError, "topic[%s]: unsupported key: %s", topic, name)
		case change[0] == '-':
			if _, there := all[name]; create || !there {
				return "", protocol.Errorf(protocol.SystemError, "topic[%s]: attempt to delete a nonexistent key: %s", topic, name)
			}
			delete(all, name)
			continue
		case !ok && name == attrExpiration:
			return "", protocol.Errorf(protocol.SystemError, "topic[%s]: attribute %s is %.40q, must be up to %d minutes, or -1 for none",
				topic, name, value, MaxLiteExpiration)
		case !ok:
			return "", protocol.Errorf(protocol.SystemError, "topic[%s]: value %q of attribute %s is not supported", topic, value, name)
		}
		all[name] = value
		if value == "0" && (name == attrRetention || name == attrMaxAge || name == attrDraining) {
			delete(all, name)
		}
	}
	altered := protocol.AttributesOf(all)
	if !create && IsCompacted(altered) != IsCompacted(have) {
		return "", protocol.Errorf(protocol.SystemError, "topic[%s]: attribute %s cannot be changed; delete the topic and create it again", topic, attrCleanup)
	}
	if IsCompacted(altered) && cmp.Or(MaxAge(altered), Retention(altered)) != 0 {
		return "", protocol.Errorf(protocol.InvalidParameter, "topic[%s]: a compacted topic keeps its keys forever, and cannot have a retention", topic)
	}
	if IsCompacted(altered) && MessageType(altered) == Lite {
		return "", protocol.Errorf(protocol.InvalidParameter, "topic[%s]: a compacted topic cannot have lite topics; use two topics", topic)
	}
	if IsCompacted(altered) && !MayCompact(topic) {
		return "", protocol.Errorf(protocol.InvalidParameter, "topic[%s]: retry topics, dead-letter topics and light queues cannot be compacted", topic)
	}
	return altered, nil
}
