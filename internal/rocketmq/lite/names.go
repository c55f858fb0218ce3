package lite

import (
	"fmt"
	"strings"
)

const (
	// Property holds the name of a message's lite topic.
	Property = "__LITE_TOPIC"
	// Prefix begins the name of a lite topic's queue. No other topic has a $.
	Prefix      = lightPrefix + "$"
	lightPrefix = "%LMQ%"
	// MaxName is the longest name, in bytes.
	MaxName = 64
	// MaxListed limits the lite topics in the response to a query.
	MaxListed = 10_000
)

// Queue returns the light queue of a lite topic.
func Queue(parent, name string) string { return Prefix + parent + "$" + name }

// IsQueue reports whether a topic is named like the queue of a lite topic.
func IsQueue(topic string) bool { return strings.HasPrefix(topic, Prefix) }

// Topic is the name of a topic of any kind: an ordinary one, a light queue, or the light queue of a
// lite topic. Its methods are the rules that depend on the kind.
type Topic string

// Split reverses Queue. It checks neither name.
func (t Topic) Split() (parent, name string, ok bool) {
	if !IsQueue(string(t)) {
		return "", "", false
	}
	return strings.Cut(string(t[len(Prefix):]), "$")
}

// Owner returns the topic whose permissions, subscriptions and lag cover t: the parent of a lite
// topic, and otherwise t.
func (t Topic) Owner() string {
	if parent, _, ok := t.Split(); ok {
		return parent
	}
	return string(t)
}

// HasRoute reports whether name servers can know t. A light queue needs no creation, so it exists on every broker.
func (t Topic) HasRoute() bool { return !strings.HasPrefix(string(t), lightPrefix) }

// Series returns the topic under which metrics count t. Light queues share one, because there may be millions.
func (t Topic) Series() string {
	if t.HasRoute() {
		return string(t)
	}
	return lightPrefix
}

// CheckName checks the name of a lite topic.
func CheckName(name string) error {
	if name == "" || len(name) > MaxName || strings.ContainsFunc(name, func(r rune) bool {
		letter := 'a' <= r && r <= 'z' || 'A' <= r && r <= 'Z'
		digit := '0' <= r && r <= '9'
		return !(letter || digit || r == '-' || r == '_')
	}) {
		return fmt.Errorf("lite topic %.80q must be 1 to %d of the characters a-z A-Z 0-9 _ -", name, MaxName)
	}
	return nil
}
