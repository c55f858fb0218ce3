package pop

import (
	"time"

	"github.com/pocketmq/pocketmq/internal/broker/subscribers"
	"github.com/pocketmq/pocketmq/internal/rocketmq/lite"
)

// A lite pop is an ordered pop of the first of a client's lite topics that have a message. A group
// without an offset starts at the oldest one.

func (r *request) isLite() bool { return r.liteClient != "" }

func (r *request) subscriber() subscribers.Key {
	return subscribers.Key{Group: r.Group, ClientID: r.liteClient}
}

// forLiteTopic returns the ordered pop of one lite topic. The caller sets its Topic.
func (r *request) forLiteTopic() *request {
	one := *r
	one.Queue = 0
	one.liteClient = ""
	one.ordered = true
	return &one
}

// line returns where the request waits.
func (r *request) line() lineKey {
	if r.isLite() {
		return lineKey{Key: lineOf(subscribers.ListOwner(r.subscriber(), lite.GroupOf(r.group.Attributes)))}
	}
	return r.lineKey
}

// lineOf gives each list of lite topics a line of its own. No topic has an @.
func lineOf(owner subscribers.Key) Key { return Key{Group: owner.Group, Topic: "@" + owner.ClientID} }

// WakeLite wakes the lite pops that read a list; see subscribers.ListOwner. It does not block.
func (s *Service) WakeLite(owner subscribers.Key) { s.waiters.wake(lineOf(owner), false) }

// hasLite reports whether a lite pop would find a message. It takes the lite topics without one
// off the client's list.
func (s *Service) hasLite(r *request) bool {
	one := r.forLiteTopic()
	for {
		candidate, ok := s.Lite.Next(r.subscriber(), "")
		if !ok {
			return false
		}
		one.Topic = candidate.Queue
		at := s.visibleAt(one, time.Now().UnixMilli())
		s.Lite.Inspected(candidate, at)
		if at == 0 {
			return true
		}
	}
}
