package consume

import (
	"maps"
	"slices"
	"time"

	"github.com/pocketmq/pocketmq/message"
)

// A consumer with assigned queues is not a member of its consumer group. It sends no heartbeats,
// so the members leave no queues to it. Differs: RocketMQ's lite pull consumer sends them, and
// subscribers in its group lose queues to it.

// assign replaces the assigned queues and returns the old and new topics, sorted. It fails if
// there are subscriptions.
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

// member reports whether heartbeats register the consumer in its group. They do not with assigned
// queues, nor for a polled consumer without subscriptions.
func (s *subscriptions) member() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return !s.assigned && (!s.polled || len(s.byTopic) > 0)
}
