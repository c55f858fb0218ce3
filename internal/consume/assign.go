package consume

import (
	"maps"
	"slices"
	"time"

	"github.com/pocketmq/pocketmq/message"
)

// An engine may be told its queues in place of sharing them with the members of
// its group. It is no member then: brokers hear nothing of it in heartbeats, so
// that those who share queues do not leave some to it. Differs: RocketMQ's lite
// pull consumer sends heartbeats all the same, and whoever subscribes in the same
// group loses its share of the queues to it.

// assign replaces what the user has assigned, by topic. It returns the topics
// concerned, sorted.
func (s *subscriptions) assign(queues []message.Queue, now time.Time) (topics []string, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.assigned && len(s.byTopic) > 0 {
		return nil, false
	}
	s.assigned = true
	touched := make(map[string]bool)
	for topic := range s.byTopic {
		touched[topic] = true
	}
	version := s.nextLocked(now)
	byTopic := make(map[string]subscription)
	for _, q := range queues {
		touched[q.Topic] = true
		sub, known := byTopic[q.Topic]
		if !known {
			sub = subscription{topic: q.Topic, version: version, since: now, queues: make(map[message.Queue]bool)}
			if old, known := s.byTopic[q.Topic]; known {
				sub.since = old.since
			}
			byTopic[q.Topic] = sub
		}
		sub.queues[q] = true
	}
	s.byTopic = byTopic
	return slices.Sorted(maps.Keys(touched)), true
}

// assignedQueues returns the assigned queues, sorted. It is nil only before the first assign.
func (s *subscriptions) assignedQueues() []message.Queue {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.assigned {
		return nil
	}
	queues := []message.Queue{}
	for _, sub := range s.byTopic {
		queues = slices.AppendSeq(queues, maps.Keys(sub.queues))
	}
	slices.SortFunc(queues, message.Queue.Compare)
	return queues
}

// member reports whether the engine is a member of its group: not when it is told
// its queues, and a polled one that subscribes to nothing is none either.
func (s *subscriptions) member() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return !s.assigned && (!s.polled || len(s.byTopic) > 0)
}
