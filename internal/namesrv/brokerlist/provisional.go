package brokerlist

import (
	"strings"

	"github.com/pocketmq/pocketmq/protocol"
)

// AttrProvisional marks a topic that has yet to copy its attributes. It is stored and replicated with the topic, and no
// request can set it. Its value names the broker groups to read, separated by ";", or is Unknown.
const (
	AttrProvisional = "pocketmq.provisional"
	Unknown         = "?"
)

// Origin is what other broker groups know of a new topic.
type Origin struct {
	Incarnation string // of the new topic, once it exists
	Attributes  protocol.Attributes
	Found       bool   // a group that was read has the topic
	Unread      string // the groups that may have the topic and were not read, as in AttrProvisional
	CompactedAt string // a stopped group that has it as a compacted topic
	Refusal     error  // why a send must not create it
}

// IsProvisional reports whether a topic's stored attributes have the mark AttrProvisional.
func IsProvisional(a protocol.Attributes) bool {
	return strings.Contains(string(a), `"`+AttrProvisional+`":`)
}

// Marked returns stored attributes with that mark; "" = without it.
func Marked(a protocol.Attributes, unread string) protocol.Attributes {
	if unread == "" && !IsProvisional(a) {
		return a
	}
	all := a.Map()
	all[AttrProvisional] = unread
	if unread == "" {
		delete(all, AttrProvisional)
	}
	return protocol.AttributesOf(all)
}
