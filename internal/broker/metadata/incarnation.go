package metadata

import (
	"cmp"
	"crypto/rand"

	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// A topic that is created again reuses the offsets of the deleted one. Its config therefore holds
// a random incarnation, which consumers name with their offsets. Topics of earlier releases and those
// restored from their messages have none, and accept any. Light queues and boot topics derive one from the log.

// Unrecorded is reported for a queue without an incarnation. It differs from that of any successor.
const Unrecorded = "-"

// newIncarnation returns 65 random bits. A counter or the time could repeat after Cluster.Reset.
func newIncarnation() string { return rand.Text()[:13] }

// Incarnation returns what consumers are to name with the offsets of a queue, or "" if this slave
// does not know.
func (m *Metadata) Incarnation(topic string, queue int) string {
	switch c, _ := m.Topics.Stored(topic); {
	case c.Incarnation != "" || m.isSlave():
		return c.Incarnation
	case message.IsLightQueue(topic) || message.IsSystemTopic(topic, m.env.Cluster, m.env.Name):
		return cmp.Or(deriveIncarnation(m.storage.Store(), topic, queue), Unrecorded)
	}
	return Unrecorded
}

// OtherIncarnation reports whether offsets of the named incarnation do not count in a queue.
func (m *Metadata) OtherIncarnation(topic string, queue int, named string) bool {
	if named == "" || named == protocol.AskIncarnation {
		return false
	}
	if c, _ := m.Topics.Stored(topic); c.Incarnation != "" {
		return c.Incarnation != named
	}
	return isOfEarlierQueue(m.storage.Store(), topic, queue, named)
}

// RenewIncarnation follows the deletion of a topic's queues at a master. If a send has created the
// topic again meanwhile, consumers may have read the old queues under its new incarnation.
func (m *Metadata) RenewIncarnation(topic string) error {
	return m.Topics.SetIncarnation(topic, newIncarnation())
}
