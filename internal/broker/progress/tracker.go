package progress

import (
	"context"
	"iter"
	"slices"
	"time"

	"github.com/pocketmq/pocketmq/internal/broker/groups"
	"github.com/pocketmq/pocketmq/internal/broker/metadata"
	"github.com/pocketmq/pocketmq/internal/broker/replication"
	"github.com/pocketmq/pocketmq/internal/broker/storage"
	"github.com/pocketmq/pocketmq/internal/broker/subscribers"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/store"
)

// maxSavedTopics limits a saved subscription, which each change writes whole. A group with
// more topics has none, so its committed offsets decide after it stops.
const maxSavedTopics = 256

// Tracker computes the progress of consumer groups at one broker. It is also that broker's
// Knowledge. Safe for concurrent use.
type Tracker struct {
	Env     node.Env
	Storage *storage.Storage
	Meta    *metadata.Metadata
	Replica *replication.Replica
	Members *groups.Registry
	Pullers *groups.Pullers
	Lite    *subscribers.Table
	Events  Events

	// Sources returns the brokers that decide a Scope, including one of this broker group.
	Sources func() []Source
	// Paused reports that the broker does not notice members that leave.
	Paused func() bool
	// Popped counts a group's invisible and finished messages from an offset on.
	Popped func(group, topic string, queue int, from int64) (inFlight, finished int64)
	// Pulled returns how far a group's slowest connected member has pulled a queue, or -1.
	Pulled func(group, topic string, queue int) int64
	// HasDurable reports whether a queue stores a durable message that a new group must get.
	HasDurable func(store.QueueID) bool
	// HasPending reports whether an open transaction or a scheduled message matches.
	HasPending func(ctx context.Context, matches func(message.View) bool) (bool, error)

	assignments assignments
	records     recordState
	unconfirmed unconfirmed
}

// Scope returns what counts for a consumer group.
func (t *Tracker) Scope(group string) Scope { return scopeOf(group, AllTopics, t.Sources()) }

// Scopes yields the Scope of every consumer group that any source knows, sorted.
func (t *Tracker) Scopes() iter.Seq[Scope] { return t.ScopesIn(AllTopics) }

// ScopesIn is Scopes with results that hold only for one topic.
func (t *Tracker) ScopesIn(topic string) iter.Seq[Scope] {
	return func(yield func(Scope) bool) {
		sources := t.Sources()
		for _, name := range groupNames(sources) {
			if !yield(scopeOf(name, topic, sources)) {
				return
			}
		}
	}
}

// groupNames returns the consumer groups that any source knows, sorted.
func groupNames(sources []Source) (names []string) {
	for _, src := range sources {
		names = append(names, src.Groups()...)
	}
	return sortedSet(names)
}

// Queues yields a group's progress in the queues of this broker that count, sorted. It omits
// retry queues that never held a message, and all queues of a Positionless group.
func (t *Tracker) Queues(s Scope) iter.Seq[protocol.ConsumeStats] {
	return func(yield func(protocol.ConsumeStats) bool) {
		if s.Positionless() {
			return
		}
		for _, topic := range s.Counted() {
			config, _ := t.Meta.Topics.Get(topic)
			for id := range t.QueueIDs(s.Group, topic, config.ReadQueues) {
				if !t.Counts(s, topic, id) {
					continue
				}
				if q := t.Queue(s, topic, id); (q.BrokerOffset > 0 || !message.IsRetryTopic(topic)) && !yield(q) {
					return
				}
			}
		}
	}
}

// Counts reports false for a queue that the group has neither pulled nor committed, in a topic
// that it has read only through assigned queues.
func (t *Tracker) Counts(s Scope, topic string, id int) bool {
	if _, assigned := slices.BinarySearch(s.assigned, topic); !assigned || id == protocol.AllQueues {
		return true
	}
	_, committed := t.Meta.Offsets.Query(s.Group, topic, id)
	return committed || t.Pullers.Offset(s.Group, topic, id) >= 0
}

// Left returns a group's offsets in the topics that no longer count. They have no lag.
func (t *Tracker) Left(s Scope) (queues []protocol.ConsumeStats) {
	for _, topic := range withoutRetry(s.Group, t.Meta.Offsets.TopicsOf(s.Group)) {
		if _, counts := slices.BinarySearch(s.Topics, topic); counts {
			continue
		}
		config, _ := t.Meta.Topics.Get(topic)
		for id := range config.ReadQueues {
			if offset, ok := t.Meta.Offsets.Query(s.Group, topic, id); ok {
				end := t.Storage.Store().MaxOffset(topic, id)
				queues = append(queues, protocol.ConsumeStats{Topic: topic, QueueID: id, ConsumerOffset: offset, BrokerOffset: end, Skipped: end - offset})
			}
		}
	}
	return queues
}

// Queue returns a group's progress in one queue, without LastTime.
func (t *Tracker) Queue(s Scope, topic string, id int) protocol.ConsumeStats {
	if id == protocol.AllQueues {
		return t.liteSum(s.Group, topic, false)
	}
	q := protocol.ConsumeStats{Topic: topic, QueueID: id, ConsumerOffset: -1}
	st, pulled := t.Storage.Store(), t.Pulled(s.Group, topic, id)
	committed, ok := t.Meta.Offsets.Query(s.Group, topic, id)
	next := max(committed, st.MinOffset(topic, id))
	if s.Broadcasting && s.Connected { // its members commit elsewhere
		committed, next = 0, max(pulled, st.MinOffset(topic, id))
	} else if ok {
		q.ConsumerOffset = committed
	}
	q.Skipped = next - committed
	q.InFlight, q.Finished = t.Popped(s.Group, topic, id, next)
	q.BrokerOffset = st.MaxOffset(topic, id) // read last, so the other offsets are not beyond it
	q.Pulled = max(min(pulled-next, q.Lag())-q.InFlight, 0)
	return q
}

// MembersChanged saves the subscriptions of the groups' connected members, if they are new.
func (t *Tracker) MembersChanged(names ...string) {
	for _, name := range names {
		if !t.Members.Broadcasts(name) {
			t.Use(name, t.Members.MemberTopics(name)...)
		}
	}
	t.save(names, func(s Scope) ([]string, bool) {
		t.assignments.subscribed(s.Group, s.subscribed)
		return s.Topics, s.Connected
	})
}

// OffsetsSet makes topics count for a group without subscribers, after an operator has set
// its offsets.
func (t *Tracker) OffsetsSet(group string, topics ...string) {
	t.Use(group, topics...)
	if _, connected := t.Connected(group); !connected {
		t.save([]string{group}, func(s Scope) ([]string, bool) {
			return withoutRetry(group, slices.Concat(s.Topics, topics)), !s.Connected && (s.newest.Version > 0 || s.neverSubscribed) // else all commits count
		})
	}
}

// save stores the topics that choose returns, unless they are the newest subscription here
// and in the cluster. It only logs an error: the next heartbeat or commit repeats the save.
func (t *Tracker) save(names []string, choose func(Scope) (topics []string, ok bool)) {
	ctx := t.Env.Tasks.Context()
	if len(names) == 0 || ctx.Err() != nil || !t.Replica.Role().Master {
		return
	}
	sources, now := t.Sources(), time.Now().UnixMilli()
	changes := make(map[string]protocol.LastSubscription)
	for _, name := range names {
		s := scopeOf(name, AllTopics, sources)
		topics, ok := choose(s)
		next := protocol.LastSubscription{Topics: topics, Broadcasting: s.Broadcasting && s.Connected, Version: max(now, s.newest.Version+1)}
		same := func(old protocol.LastSubscription) bool {
			return old.Version > 0 && old.Broadcasting == next.Broadcasting && slices.Equal(old.Topics, next.Topics)
		}
		switch config, exists := t.Meta.Groups.Get(name); {
		case !ok || !exists || same(config.Subscribed) && same(s.newest):
		case len(topics) <= maxSavedTopics:
			changes[name] = next
		case config.Subscribed.Version > 0:
			changes[name] = protocol.LastSubscription{}
		}
	}
	if len(changes) == 0 {
		return
	}
	if err := t.Meta.Groups.SetSubscribed(time.Now(), changes); err != nil {
		t.Env.Log.Warn("subscriptions not saved: the lag of a group that stops may count other topics", "err", err)
		return
	}
	for name := range changes {
		t.Env.Watch.Changed(name)
	}
	t.Replica.ReplicateCommit(ctx, false)
}

// Groups implements Knowledge.
func (t *Tracker) Groups() (names []string) {
	for _, config := range t.Meta.Groups.All() {
		names = append(names, config.Name)
	}
	return names
}

// Connected implements Knowledge.
func (t *Tracker) Connected(group string) (protocol.LastSubscription, bool) {
	topics := withoutRetry(group, t.Members.MemberTopics(group))
	return protocol.LastSubscription{Topics: topics, Broadcasting: t.Members.Broadcasts(group)}, len(topics) > 0 && !t.Paused()
}

// Unpulled implements Knowledge.
func (t *Tracker) Unpulled(group string) (topics []string) {
	if !t.Members.Broadcasts(group) || !t.Replica.Role().Master {
		return nil
	}
	g, _ := t.Members.Snapshot(group)
	st := t.Storage.Store()
	for _, m := range g.Members {
		for _, sub := range m.Subscriptions {
			config, _ := t.Meta.Topics.Get(sub.Topic)
			for id := range config.ReadQueues {
				if !t.Pullers.HasPulled(group, sub.Topic, id, m.Session) && st.MaxOffset(sub.Topic, id) > st.MinOffset(sub.Topic, id) {
					topics = append(topics, sub.Topic)
					break
				}
			}
		}
	}
	return withoutRetry(group, topics)
}

// Saved implements Knowledge.
func (t *Tracker) Saved(group, topic string) protocol.LastSubscription {
	if config, _ := t.Meta.Groups.Get(group); config.Subscribed.Version > 0 {
		return only(topic, config.Subscribed)
	}
	return protocol.LastSubscription{Topics: t.committedOrBound(group, topic)}
}

// HasTopic implements Knowledge.
func (t *Tracker) HasTopic(topic string) bool {
	config, _ := t.Meta.Topics.Get(topic)
	return config.ReadQueues > 0
}
