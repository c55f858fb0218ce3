package progress

import (
	"context"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/pocketmq/pocketmq/internal/rocketmq/lite"
	"github.com/pocketmq/pocketmq/message"
)

// assignments holds the topics in which consumers without a subscription have committed since
// the broker started. The zero value is empty. Safe for concurrent use.
type assignments struct {
	mu      sync.Mutex                        // guards byGroup; a leaf
	byGroup map[string]map[string]*assignment // by topic
}

type assignment struct {
	sessions []uint64 // the open ones that have committed
	only     bool     // the group was not subscribed to the topic
}

func (a *assignments) has(group, topic string, session uint64) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	at := a.byGroup[group][topic]
	return at != nil && slices.Contains(at.sessions, session)
}

func (a *assignments) add(group, topic string, session uint64, only bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.byGroup == nil {
		a.byGroup = make(map[string]map[string]*assignment)
	}
	if a.byGroup[group] == nil {
		a.byGroup[strings.Clone(group)] = make(map[string]*assignment) // do not retain the request
	}
	at := a.byGroup[group][topic]
	if at == nil {
		at = &assignment{only: only}
		a.byGroup[group][strings.Clone(topic)] = at
	}
	at.sessions = append(at.sessions, session)
}

// subscribed removes topics that now count because of a subscription.
func (a *assignments) subscribed(group string, topics []string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	maps.DeleteFunc(a.byGroup[group], func(topic string, _ *assignment) bool { return slices.Contains(topics, topic) })
}

// Committed renews the subscription. It makes the topic count if the session subscribes to nothing.
// Such a consumer has assigned queues, and only its commits show what it reads.
func (t *Tracker) Committed(ctx context.Context, group, topic string, session uint64) {
	topic = lite.Topic(topic).Owner()
	t.useSoon(ctx, group, topic)
	if message.IsRetryTopic(topic) || t.Members.Subscribes(group, session) {
		return
	}
	s := scopeOf(group, topic, t.Sources())
	if !t.assignments.has(group, topic, session) {
		t.assignments.add(group, topic, session, slices.Contains(s.assigned, topic) || !slices.Contains(s.Topics, topic))
	}
	if s.newest.Version > 0 { // without a saved subscription, every commit counts
		t.save([]string{group}, func(s Scope) ([]string, bool) { return s.Topics, true })
	}
}

// Assigned implements Knowledge.
func (t *Tracker) Assigned(group, topic string) (connected, only []string) {
	t.assignments.mu.Lock()
	defer t.assignments.mu.Unlock()
	add := func(topic string, at *assignment) {
		if len(at.sessions) > 0 {
			connected = append(connected, topic)
		}
		if at.only {
			only = append(only, topic)
		}
	}
	if byTopic := t.assignments.byGroup[group]; topic == AllTopics {
		for topic, at := range byTopic {
			add(topic, at)
		}
	} else if at := byTopic[topic]; at != nil {
		add(topic, at)
	}
	return connected, only
}

// Closed removes a session.
func (t *Tracker) Closed(session uint64) {
	t.assignments.mu.Lock()
	defer t.assignments.mu.Unlock()
	for _, topics := range t.assignments.byGroup {
		for _, at := range topics {
			at.sessions = slices.DeleteFunc(at.sessions, func(id uint64) bool { return id == session })
		}
	}
}

// Forget removes a deleted consumer group.
func (t *Tracker) Forget(group string, deferredAt time.Time) {
	t.forgetRecords(group, deferredAt)
	t.assignments.mu.Lock()
	defer t.assignments.mu.Unlock()
	delete(t.assignments.byGroup, group)
}
