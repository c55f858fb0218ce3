package message

import (
	"bytes"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/pocketmq/pocketmq/internal/rocketmq/lite"
)

// LightQueuePrefix is the prefix of a light queue's topic name. Java: MixAll.LMQ_PREFIX.
const LightQueuePrefix = "%LMQ%"

// LightQueue returns the topic name of the light queue called name.
func LightQueue(name string) string { return LightQueuePrefix + name }

// IsLightQueue reports whether topic names a light queue. Java: MixAll.isLmq.
func IsLightQueue(topic string) bool { return strings.HasPrefix(topic, LightQueuePrefix) }

// ParseLightQueues splits the value of PropInnerMultiDispatch in a message to topic. It
// fails with ErrIllegalMessage unless the names are light queues, are legal topic names
// or the queues of lite topics, and differ from each other and from topic.
func ParseLightQueues(topic, value string) ([]string, error) {
	names := strings.Split(value, ",")
	if problem := lightQueuesProblem(topic, names); problem != "" {
		return nil, fmt.Errorf("%w: %s", ErrIllegalMessage, problem)
	}
	return names, nil
}

// lightQueuesProblem describes the first fault of names, or returns "".
func lightQueuesProblem(topic string, names []string) string {
	for _, name := range names {
		switch parent, own, isLite := lite.Topic(name).Split(); {
		case isLite && CheckTopic(parent) == nil && lite.CheckName(own) == nil:
		case !IsLightQueue(name) || name == LightQueuePrefix:
			return fmt.Sprintf("light queue %.130q must be %s and a name; use message.LightQueue", name, LightQueuePrefix)
		case hasIllegalByte(name) || len(name) > MaxTopicLength:
			return fmt.Sprintf("light queue %.130q must match %s and have at most %d bytes", name, allowedInNames, MaxTopicLength)
		case name == topic:
			return fmt.Sprintf("light queue %q is the message's own topic; leave it out", name)
		}
	}
	if len(names) > 1 {
		sorted := slices.Sorted(slices.Values(names))
		for i, name := range sorted[1:] {
			if name == sorted[i] {
				return fmt.Sprintf("light queue %q is listed twice", name)
			}
		}
	}
	return ""
}

// LightOffset returns the record's offset in a light queue, and whether a broker has
// added it to that queue.
func (v View) LightOffset(queue string) (int64, bool) {
	names, _ := PropertyBytes(v.Properties(), PropInnerMultiDispatch)
	offsets, _ := PropertyBytes(v.Properties(), PropInnerMultiQueueOffset)
	for len(names) > 0 {
		var name, offset []byte
		name, names, _ = bytes.Cut(names, []byte{','})
		offset, offsets, _ = bytes.Cut(offsets, []byte{','})
		if string(name) == queue {
			n, err := strconv.ParseInt(string(offset), 10, 64)
			return n, err == nil && n >= 0
		}
	}
	return 0, false
}
