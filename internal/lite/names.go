package lite

import (
	"fmt"
	"strings"
)

const (
	// Property holds the name of a message's lite topic.
	Property = "__LITE_TOPIC"
	// Prefix begins the name of a lite topic's queue. No other topic has a $.
	Prefix = "%LMQ%$"
	// MaxName is the longest name, in bytes.
	MaxName = 64
	// MaxListed limits the lite topics in the response to a query.
	MaxListed = 10_000
)

// Queue returns the light queue of a lite topic.
func Queue(parent, name string) string { return Prefix + parent + "$" + name }

// IsQueue reports whether a topic is named like the queue of a lite topic.
func IsQueue(topic string) bool { return strings.HasPrefix(topic, Prefix) }

// Split reverses Queue. It checks neither name.
func Split(queue string) (parent, name string, ok bool) {
	if !IsQueue(queue) {
		return "", "", false
	}
	return strings.Cut(queue[len(Prefix):], "$")
}

// Parent returns the parent of a lite topic's queue, and any other topic unchanged.
func Parent(topic string) string {
	if parent, _, ok := Split(topic); ok {
		return parent
	}
	return topic
}

// CheckName checks the name of a lite topic.
func CheckName(name string) error {
	if name == "" || len(name) > MaxName || strings.ContainsFunc(name, func(r rune) bool {
		return !('a' <= r && r <= 'z' || 'A' <= r && r <= 'Z' || '0' <= r && r <= '9' || r == '-' || r == '_')
	}) {
		return fmt.Errorf("lite topic %.80q must be 1 to %d of the characters a-z A-Z 0-9 _ -", name, MaxName)
	}
	return nil
}
