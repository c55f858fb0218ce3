package consume

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// subscription is one topic that a consumer reads.
type subscription struct {
	topic    string
	filter   Filter
	version  int64                  // ms; brokers keep the subscription with the larger version
	since    time.Time              // the time of its Subscribe, or of the last Start if that is later
	internal bool                   // the retry topic, which users do not see
	queues   map[message.Queue]bool // the queues given to Assign; nil for a subscribed topic
}

// subscriptions holds the subscribed, assigned and internal topics of a consumer. It is safe for
// concurrent use and never blocks. Java: RebalanceImpl.subscriptionInner.
type subscriptions struct {
	mu         sync.Mutex // guards everything below; a leaf
	byTopic    map[string]subscription
	version    int64  // ms; the latest change. 0 before the first Start
	polled     bool   // Config.Polled
	assigned   bool   // Assign has been called
	retryTopic string // "" in a broadcasting group, which retries nothing
}

// newSubscriptions takes what the config subscribes to, and adds the internal
// topics.
func newSubscriptions(cfg *Config) *subscriptions {
	s := &subscriptions{polled: cfg.Polled, byTopic: make(map[string]subscription, len(cfg.Subscriptions))}
	for topic, f := range cfg.Subscriptions {
		s.byTopic[topic] = subscription{topic: topic, filter: f}
	}
	if cfg.Model == protocol.Clustering {
		s.retryTopic = message.RetryTopic(cfg.Group)
	}
	s.addRetryTopicLocked(time.Time{})
	return s
}

// addRetryTopicLocked subscribes a member of a clustering group to its retry topic. A polled
// consumer sends nothing there, but finds resent dead letters and the retries of former members.
// Java: DefaultMQPushConsumerImpl.copySubscription.
func (s *subscriptions) addRetryTopicLocked(now time.Time) {
	if s.retryTopic != "" && !s.byTopic[s.retryTopic].internal && (!s.polled || len(s.byTopic) > 0) {
		if _, own := s.byTopic[s.retryTopic]; !own || !s.polled {
			s.byTopic[s.retryTopic] = subscription{topic: s.retryTopic, version: s.version, since: now, internal: true}
		}
	}
}

// readRetries adds or removes the hidden retry topic of a polled consumer. It reports whether
// that is a change.
func (s *subscriptions) readRetries(read bool, now time.Time) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.polled || s.byTopic[s.retryTopic].internal == read {
		return false
	}
	s.nextLocked(now)
	if read {
		s.addRetryTopicLocked(now)
	} else {
		delete(s.byTopic, s.retryTopic)
	}
	return true
}

// foreign reports whether a message of topic, read from q, is a retry that a polled consumer must
// leave to the members that subscribe to that topic. A light queue's retries name its parent.
func (s *subscriptions) foreign(q message.Queue, topic string) bool {
	if !s.polled || q.Topic != s.retryTopic {
		return false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for own := range s.byTopic {
		if own == topic || message.IsLightQueue(own) {
			return false
		}
	}
	return s.byTopic[q.Topic].internal
}

// start gives every topic a new version when a run begins.
func (s *subscriptions) start(now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.version = max(now.UnixMilli(), s.version+1)
	for topic, sub := range s.byTopic {
		sub.version, sub.since = s.version, now
		s.byTopic[topic] = sub
	}
}

// set subscribes to a topic or changes its filter. It returns false if queues are assigned.
func (s *subscriptions) set(topic string, f Filter, now time.Time) (ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	sub, known := s.byTopic[topic]
	staysInternal := known && sub.internal && !s.polled
	unchanged := known && !sub.internal && sub.filter.equal(f)
	if s.assigned || staysInternal || unchanged {
		return !s.assigned
	}
	if !known || sub.internal {
		sub = subscription{topic: topic, since: now}
	}
	sub.filter, sub.version = f, s.nextLocked(now)
	s.byTopic[topic] = sub
	s.addRetryTopicLocked(now)
	return true
}

// renew gives every subscription a newer version.
func (s *subscriptions) renew(now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	version := s.nextLocked(now)
	for topic, sub := range s.byTopic {
		sub.version = version
		s.byTopic[topic] = sub
	}
}

// remove ends a subscription of the user's. It reports whether there was one.
func (s *subscriptions) remove(topic string, now time.Time) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	sub, known := s.byTopic[topic]
	if !known || sub.internal {
		return false
	}
	delete(s.byTopic, topic)
	if s.polled && len(s.byTopic) == 1 && s.byTopic[s.retryTopic].internal {
		clear(s.byTopic) // it is no longer a member
	}
	s.nextLocked(now)
	return true
}

// nextLocked returns a version that is larger than all before, or 0 before the first start.
func (s *subscriptions) nextLocked(now time.Time) int64 {
	if s.version > 0 {
		s.version = max(now.UnixMilli(), s.version+1)
	}
	return s.version
}

// get returns the subscription of a topic.
func (s *subscriptions) get(topic string) (subscription, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	sub, known := s.byTopic[topic]
	return sub, known
}

// has reports whether a topic is subscribed or has assigned queues.
func (s *subscriptions) has(topic string) bool {
	_, known := s.get(topic)
	return known
}

// all returns every subscription, sorted by topic with internal ones last, so that the user's
// topics are settled and reported first. The caller owns the result.
func (s *subscriptions) all() []subscription {
	s.mu.Lock()
	defer s.mu.Unlock()
	all := slices.AppendSeq(make([]subscription, 0, len(s.byTopic)), maps.Values(s.byTopic))
	slices.SortFunc(all, func(a, b subscription) int {
		switch {
		case a.internal == b.internal:
			return cmp.Compare(a.topic, b.topic)
		case b.internal:
			return -1
		}
		return 1
	})
	return all
}

// topics returns the topics of every subscription, sorted.
func (s *subscriptions) topics() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	topics := slices.AppendSeq(make([]string, 0, len(s.byTopic)), maps.Keys(s.byTopic))
	slices.Sort(topics)
	return topics
}

// hidden returns the internal topics.
func (s *subscriptions) hidden() map[string]bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	hidden := make(map[string]bool)
	for topic, sub := range s.byTopic {
		if sub.internal {
			hidden[topic] = true
		}
	}
	return hidden
}

// latest returns the version of the latest change, which may be a removal.
func (s *subscriptions) latest() int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.version
}

// forHeartbeat returns the subscriptions as a heartbeat lists them, in the order of all.
func (s *subscriptions) forHeartbeat() []protocol.Subscription {
	all := s.all()
	subs := make([]protocol.Subscription, len(all))
	for i, sub := range all {
		subs[i] = sub.filter.subscription(sub.topic, sub.version)
	}
	return subs
}
