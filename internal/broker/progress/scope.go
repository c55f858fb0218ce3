package progress

import (
	"fmt"
	"slices"
	"strings"

	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// Knowledge is what one broker knows about consumer groups. It does not block.
type Knowledge interface {
	// Groups lists the consumer groups.
	Groups() []string
	// Connected returns what a group's connected members subscribe to, if anything.
	Connected(group string) (protocol.LastSubscription, bool)
	// Saved returns a group's last subscription. Without one, it returns the topics that
	// have a committed offset, with version 0.
	Saved(group string) protocol.LastSubscription
	HasTopic(topic string) bool
}

// Source is a broker as a source of Knowledge.
type Source struct {
	Knowledge
	Name string // of its broker group
	Down bool   // the broker group has no master
}

// Scope is what counts for a consumer group in the whole cluster.
type Scope struct {
	Group        string
	Topics       []string // sorted, without the group's retry topic
	Broadcasting bool
	Connected    bool     // a master has a member with a subscription
	Brokers      []string // the broker groups with queues that count, sorted
	Down         []string // those of Brokers that have no master

	newest protocol.LastSubscription // of the saved ones
}

// scopeOf takes the topics of the connected members. Without members it takes the newest
// saved subscription, and without that the topics with a committed offset.
func scopeOf(group string, sources []Source) Scope {
	s := Scope{Group: group}
	for _, src := range sources {
		if now, ok := src.Connected(group); ok && !src.Down {
			s.Connected, s.Topics, s.Broadcasting = true, append(s.Topics, now.Topics...), s.Broadcasting || now.Broadcasting
		}
		switch saved := src.Saved(group); {
		case saved.Version > s.newest.Version:
			s.newest = saved
		case saved.Version == s.newest.Version:
			s.newest.Topics = sortedSet(slices.Concat(s.newest.Topics, saved.Topics))
		}
	}
	if !s.Connected {
		s.Topics, s.Broadcasting = slices.Clone(s.newest.Topics), s.newest.Broadcasting
	}
	s.Topics = withoutRetry(group, s.Topics)
	counted := s.Counted()
	for _, src := range sources {
		if slices.ContainsFunc(counted, src.HasTopic) {
			if s.Brokers = append(s.Brokers, src.Name); src.Down {
				s.Down = append(s.Down, src.Name)
			}
		}
	}
	s.Brokers, s.Down = sortedSet(s.Brokers), sortedSet(s.Down)
	return s
}

// Counted returns, sorted, the topics whose read queues count.
func (s Scope) Counted() []string {
	if s.Broadcasting {
		return s.Topics
	}
	return sortedSet(append(slices.Clone(s.Topics), message.RetryTopic(s.Group)))
}

// Positionless reports whether no broker knows how far the group has read.
func (s Scope) Positionless() bool { return s.Broadcasting && !s.Connected }

// Unknown returns why the group's total lag is unknown, or "".
func (s Scope) Unknown() string {
	switch {
	case len(s.Down) > 0:
		return fmt.Sprintf("no master is running in %s", strings.Join(s.Down, ", "))
	case s.Positionless():
		return "the group broadcasts and has no connected member, and only members know their offsets"
	}
	return ""
}

// withoutRetry is sortedSet without a group's retry topic.
func withoutRetry(group string, topics []string) []string {
	retry := message.RetryTopic(group)
	return slices.DeleteFunc(sortedSet(topics), func(topic string) bool { return topic == retry })
}

func sortedSet(names []string) []string {
	slices.Sort(names)
	return slices.Compact(names)
}
