package progress

import (
	"fmt"
	"slices"
	"strings"

	"github.com/pocketmq/pocketmq/internal/broker/groups"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// AllTopics is the topic argument that omits no topic.
const AllTopics = ""

// Knowledge is what one broker knows about consumer groups. It does not block. A method with a
// topic argument omits all other topics, and its cost does not grow with their number.
type Knowledge interface {
	// Groups lists the consumer groups.
	Groups() []string
	// Connected returns what a group's connected members subscribe to, if anything.
	Connected(group string) (protocol.LastSubscription, bool)
	// Saved returns a group's last subscription. Without one, it returns the topics that
	// have a committed offset, with version 0.
	Saved(group, topic string) protocol.LastSubscription
	// Records returns a group's subscription records.
	Records(group string) groups.Records
	HasTopic(topic string) bool
	// Assigned returns the topics that a group's connected consumers read without a
	// subscription, and those that it has only ever read so.
	Assigned(group, topic string) (connected, only []string)
	// Unpulled returns the topics in which a member has not pulled a queue that has messages.
	Unpulled(group string) []string
}

// Source is a broker as a source of Knowledge.
type Source struct {
	Knowledge
	Name string // of its broker group
	Down bool   // the broker group has no master
	// Outside means that the broker is not in the caller's Cluster.
	Outside bool
}

// Scope is what counts for a consumer group in the whole cluster.
type Scope struct {
	Group        string
	Topics       []string // sorted, without the group's retry topic
	Broadcasting bool
	Connected    bool     // a master has a member with a subscription
	Brokers      []string // the broker groups with queues that count, sorted
	Down         []string // those of Brokers that have no master
	Outside      []string // those of Brokers that are not in this broker's Cluster

	topic           string                    // the only one that was considered, or AllTopics
	newest          protocol.LastSubscription // of the saved ones
	subscribed      []string                  // by the connected members
	assigned        []string                  // of Topics, those in which only pulled or committed queues count
	reading         []string                  // by connected consumers with assigned queues
	neverSubscribed bool
	sources         []Source
}

// scopeOf takes the topics of the connected members. Without members it takes the newest
// saved subscription, and without that the topics with a committed offset. The topics of
// connected consumers with assigned queues always count. Unless topic is AllTopics, the result
// holds only for that topic.
func scopeOf(group, topic string, sources []Source) Scope {
	s := Scope{Group: group, topic: topic, sources: sources}
	hasRetry := false // a subscriber leaves this topic, also if its subscription was not saved
	for _, src := range sources {
		connected, unsubscribed := src.Assigned(group, topic)
		s.reading, s.assigned = append(s.reading, connected...), append(s.assigned, unsubscribed...)
		hasRetry = hasRetry || src.HasTopic(message.RetryTopic(group))
		if now, ok := src.Connected(group); ok && !src.Down {
			s.Connected, s.Topics, s.Broadcasting = true, append(s.Topics, now.Topics...), s.Broadcasting || now.Broadcasting
		}
		switch saved := src.Saved(group, topic); {
		case saved.Version > s.newest.Version:
			s.newest = saved
		case saved.Version == s.newest.Version:
			s.newest.Topics = sortedSet(slices.Concat(s.newest.Topics, saved.Topics))
		}
	}
	s.subscribed = slices.Clone(s.Topics)
	if !s.Connected {
		s.Topics, s.Broadcasting = slices.Clone(s.newest.Topics), s.newest.Broadcasting
	}
	s.Topics = withoutRetry(group, append(s.Topics, s.reading...))
	if s.neverSubscribed = !s.Connected && s.newest.Version == 0 && !hasRetry; s.neverSubscribed {
		s.assigned = slices.Clone(s.Topics)
	}
	s.assigned = slices.DeleteFunc(sortedSet(s.assigned), func(topic string) bool { return slices.Contains(s.subscribed, topic) })
	counted := s.Counted()
	for _, src := range sources {
		if slices.ContainsFunc(counted, src.HasTopic) {
			s.Brokers = append(s.Brokers, src.Name)
			if src.Down {
				s.Down = append(s.Down, src.Name)
			} else if src.Outside {
				s.Outside = append(s.Outside, src.Name)
			}
		}
	}
	s.Brokers, s.Down, s.Outside = sortedSet(s.Brokers), sortedSet(s.Down), sortedSet(s.Outside)
	return s
}

// Counted returns, sorted, the topics whose read queues count.
func (s Scope) Counted() []string {
	if s.Broadcasting {
		return s.Topics
	}
	return sortedSet(append(slices.Clone(s.Topics), message.RetryTopic(s.Group)))
}

// CommitsIn reports whether a connected consumer of the group commits in a topic, or in its lite topics.
func (s Scope) CommitsIn(topic string) bool {
	return slices.Contains(s.reading, topic) || !s.Broadcasting && slices.Contains(s.subscribed, topic)
}

// Runs reports whether the group has connected consumers, with a subscription or with assigned queues.
func (s Scope) Runs() bool { return s.Connected || len(s.reading) > 0 }

// runsWithout reports whether the group has connected consumers, of which none commits in a topic.
func (s Scope) runsWithout(topic string) bool {
	return !s.CommitsIn(topic) && s.Runs()
}

// Positionless reports whether no broker knows how far the group has read.
func (s Scope) Positionless() bool { return s.Broadcasting && !s.Connected }

// Unknown returns why this process does not know the group's total lag, or "".
func (s Scope) Unknown() string {
	why := s.UnknownToAll()
	if why == "" && len(s.Outside) > 0 {
		return fmt.Sprintf("it has queues outside this Cluster, in %s: use Admin.Lag", strings.Join(s.Outside, ", "))
	}
	return why
}

// UnknownToAll returns why even a caller that queries every master cannot know the lag, or "".
func (s Scope) UnknownToAll() string {
	switch {
	case len(s.Down) > 0:
		return fmt.Sprintf("no master is running in %s", strings.Join(s.Down, ", "))
	case s.Positionless():
		return "the group broadcasts and has no connected member, and only members know their offsets"
	case s.Broadcasting:
		for _, src := range s.sources {
			if topics := src.Unpulled(s.Group); len(topics) > 0 {
				return fmt.Sprintf("the group broadcasts, and a member has not pulled topic %s from %s since it connected", topics[0], src.Name)
			}
		}
	}
	return ""
}

// withoutRetry is sortedSet without a group's retry topic.
func withoutRetry(group string, topics []string) []string {
	retry := message.RetryTopic(group)
	return slices.DeleteFunc(sortedSet(topics), func(topic string) bool { return topic == retry })
}

// only returns a last subscription without the topics other than the given one.
func only(topic string, last protocol.LastSubscription) protocol.LastSubscription {
	if topic != AllTopics {
		i, found := slices.BinarySearch(last.Topics, topic)
		if !found {
			return protocol.LastSubscription{Broadcasting: last.Broadcasting, Version: last.Version}
		}
		last.Topics = last.Topics[i : i+1 : i+1]
	}
	return last
}

func sortedSet(names []string) []string {
	slices.Sort(names)
	return slices.Compact(names)
}
