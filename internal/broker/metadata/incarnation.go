package metadata

import (
	"crypto/rand"

	"github.com/pocketmq/pocketmq/protocol"
)

// A topic that is created again reuses the offsets of the deleted one. Its config therefore holds
// a random incarnation, which consumers name with their offsets. Light queues, boot topics, topics
// of earlier releases and those restored from their messages have none, and accept any.

// unrecorded is reported for a queue without an incarnation. It differs from that of any successor.
const unrecorded = "-"

// newIncarnation returns 65 random bits. A counter or the time could repeat after Cluster.Reset.
func newIncarnation() string { return rand.Text()[:13] }

// Incarnation returns what consumers are to name with the offsets of a topic, or "" if this slave
// does not know.
func (m *Metadata) Incarnation(topic string) string {
	c, _ := m.Topics.Stored(topic)
	if c.Incarnation == "" && !m.slave.Load() {
		return unrecorded
	}
	return c.Incarnation
}

// OtherIncarnation reports whether offsets of the named incarnation do not count in a topic.
func (m *Metadata) OtherIncarnation(topic, named string) bool {
	if named == "" || named == protocol.AskIncarnation {
		return false
	}
	c, _ := m.Topics.Stored(topic)
	return c.Incarnation != "" && c.Incarnation != named
}

// RenewIncarnation follows the deletion of a topic's queues at a master. If a send has created the
// topic again meanwhile, consumers may have read the old queues under its new incarnation.
func (m *Metadata) RenewIncarnation(topic string) error {
	return m.Topics.SetIncarnation(topic, newIncarnation())
}

// forgetIncarnation follows that deletion at a slave, whose config is stale until the next sync.
func (m *Metadata) forgetIncarnation(topic string) {
	if err := m.Topics.SetIncarnation(topic, ""); err != nil {
		m.env.Log.Error("a new topic of this name is not served until the next metadata sync", "topic", topic, "err", err)
	}
}
