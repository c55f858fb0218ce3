package groups

import (
	"cmp"
	"slices"
	"strings"

	"github.com/pocketmq/pocketmq/protocol"
)

// Memory limits for client registrations, in bytes.
const (
	// SessionBytes limits one session: about 5,000 subscriptions or 10,000 producer
	// groups. Real clients have tens or hundreds.
	SessionBytes = 2 << 20
	// OwnBytes is guaranteed to each session: about 80 subscriptions.
	OwnBytes = 32 << 10
	// SharedBytes limits the total of all sessions beyond their OwnBytes.
	SharedBytes = 256 << 20
)

type limits struct{ session, own, shared int }

// Approximate bytes per item, excluding its strings. Each member is charged twice for its
// subscriptions, to cover the group's view.
const (
	producerOverhead     = 128
	memberOverhead       = 1 << 10
	subscriptionOverhead = 160
	tagOverhead          = 32
)

func producerBytes(name, clientID string) int { return producerOverhead + len(name) + len(clientID) }

func memberBytes(name, clientID string) int { return memberOverhead + len(name) + len(clientID) }

func subscriptionBytes(s *protocol.Subscription) int {
	n := subscriptionOverhead + len(s.Topic) + len(s.Expression) + len(s.ExpressionType) + 4*len(s.Codes)
	for _, tag := range s.Tags {
		n += tagOverhead + len(tag)
	}
	return n
}

// chargeLocked adds more, which may be negative, to a session's bytes. It returns false
// and adds nothing if that would exceed a limit.
func (g *Registry) chargeLocked(s *session, more int) bool {
	beyond := func(bytes int) int { return max(0, bytes-g.limits.own) }
	charge := beyond(s.bytes+more) - beyond(s.bytes)
	if more > 0 && (s.bytes+more > g.limits.session || charge > 0 && g.chargedBytes+charge > g.limits.shared) {
		return false
	}
	s.bytes += more
	g.chargedBytes += charge
	return true
}

// subscriptionSet is a copy of one group's subscriptions from a heartbeat.
type subscriptionSet struct {
	subscriptions []protocol.Subscription // sorted by topic
	kind          kind
	bytes         int
	tooLarge      bool // over the session limit; subscriptions is then empty
}

// copySubscriptions keeps the last subscription of each topic.
func (l limits) copySubscriptions(c *protocol.ConsumerData) subscriptionSet {
	byTopic := make(map[string]*protocol.Subscription, min(len(c.Subscriptions), l.session/subscriptionOverhead))
	t := subscriptionSet{}
	for i := range c.Subscriptions {
		s := &c.Subscriptions[i]
		if old, ok := byTopic[s.Topic]; ok {
			t.bytes -= subscriptionBytes(old)
		}
		byTopic[s.Topic] = s
		t.bytes += subscriptionBytes(s)
		if 2*t.bytes > l.session {
			return subscriptionSet{tooLarge: true}
		}
	}
	t.subscriptions = make([]protocol.Subscription, 0, len(byTopic))
	for _, s := range byTopic {
		t.subscriptions = append(t.subscriptions, cloneSubscription(*s))
	}
	slices.SortFunc(t.subscriptions, func(a, b protocol.Subscription) int { return cmp.Compare(a.Topic, b.Topic) })
	t.kind = kindOf(t.subscriptions, c.Group, c.Model)
	return t
}

// cloneSubscription makes a deep copy, because substrings would retain the request.
func cloneSubscription(s protocol.Subscription) protocol.Subscription {
	s.Topic, s.Expression = strings.Clone(s.Topic), strings.Clone(s.Expression)
	if s.ExpressionType == protocol.ExpressionTag {
		s.ExpressionType = protocol.ExpressionTag // share the constant
	} else {
		s.ExpressionType = strings.Clone(s.ExpressionType)
	}
	s.Codes = slices.Clone(s.Codes)
	s.Tags = slices.Clone(s.Tags)
	for i, tag := range s.Tags {
		s.Tags[i] = strings.Clone(tag)
	}
	return s
}
