package progress

import (
	"context"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/pocketmq/pocketmq/internal/broker/groups"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/store"
)

// maxRecords limits the saved subscription records of one group. Beyond it, a topic is kept only
// while it has a committed offset or is in the last subscription.
const maxRecords = 10_000

// subscriptionKey names a subscription.
type subscriptionKey struct{ group, topic string }

// recordState is what a Tracker knows about records besides the group table. The zero value is empty.
type recordState struct {
	mu      sync.Mutex                                        // guards the rest; a leaf
	unsaved map[string]map[string]protocol.SubscriptionRecord // by group and topic; they are in force
	deleted map[string]int64                                  // by group: other brokers' records up to this version are obsolete
	drained map[subscriptionKey]time.Time                     // since when an expired subscription has no backlog left here
}

// obsoleteUpTo returns the version up to which other brokers' records of a group do not count, or -1.
func (s *recordState) obsoleteUpTo(group string) int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	if version, ok := s.deleted[group]; ok {
		return version
	}
	return -1
}

// of returns a group's unsaved records, or at most that of a topic, and how many it has in all.
func (s *recordState) of(group, topic string) (unsaved groups.Records, total int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	byTopic := s.unsaved[group]
	if topic == "" {
		for _, topic := range slices.Sorted(maps.Keys(byTopic)) {
			unsaved = append(unsaved, byTopic[topic])
		}
	} else if r, ok := byTopic[topic]; ok {
		unsaved = groups.Records{r}
	}
	return unsaved, len(byTopic)
}

func (s *recordState) add(group string, records ...protocol.SubscriptionRecord) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.unsaved == nil {
		s.unsaved = make(map[string]map[string]protocol.SubscriptionRecord)
	}
	if s.unsaved[group] == nil {
		s.unsaved[strings.Clone(group)] = make(map[string]protocol.SubscriptionRecord) // do not retain the request
	}
	for _, r := range records {
		s.unsaved[group][r.Topic] = groups.MergeRecord(r, s.unsaved[group][r.Topic])
	}
}

// Records implements Knowledge.
func (t *Tracker) Records(group string) groups.Records { return t.Meta.Records(group) }

// recorded merges the saved and unsaved records of a group at all sources. With a topic, it
// returns at most that one.
func (t *Tracker) recorded(group, topic string, sources []Source) groups.Records {
	only := func(all groups.Records) groups.Records {
		if topic == "" {
			return all
		} else if r := all.Of(topic); r.State != "" {
			return groups.Records{r}
		}
		return nil
	}
	unsaved, _ := t.records.of(group, topic)
	merged, obsoleteUpTo := only(t.Records(group)).Merge(unsaved...), t.records.obsoleteUpTo(group)
	for _, src := range sources {
		for _, r := range only(src.Records(group)) {
			if r.Version > obsoleteUpTo {
				merged = merged.Merge(r)
			}
		}
	}
	return merged
}

// implied returns the topics that a group's offsets and last subscriptions show it to read. They
// stand in for missing records, as in a directory of an earlier release.
func (t *Tracker) implied(group string, sources []Source) (topics []string) {
	if _, exists := t.Meta.Groups.Get(group); exists {
		topics = t.Meta.Offsets.TopicsOf(group)
	}
	obsoleteUpTo := t.records.obsoleteUpTo(group)
	for _, src := range sources {
		if last := src.Saved(group); !last.Broadcasting && last.Version > obsoleteUpTo {
			topics = append(topics, last.Topics...)
		}
	}
	return slices.DeleteFunc(sortedSet(topics), func(topic string) bool { return !groups.Recordable(group, topic) })
}

// allRecords returns the cluster's view of a group's subscriptions, in every state.
func (t *Tracker) allRecords(s Scope) groups.Records {
	records := t.recorded(s.Group, "", s.sources)
	var missing groups.Records
	for _, topic := range t.implied(s.Group, s.sources) {
		if records.Of(topic).State == "" {
			missing = append(missing, protocol.SubscriptionRecord{Topic: topic, State: protocol.SubscriptionActive})
		}
	}
	return records.Merge(missing...)
}

// Subscriptions returns the records of a group that are in force, and the expired ones whose
// backlog this broker may still have.
func (t *Tracker) Subscriptions(s Scope) groups.Records {
	records := slices.Clone(t.allRecords(s))
	t.records.mu.Lock()
	defer t.records.mu.Unlock()
	return slices.DeleteFunc(records, func(r protocol.SubscriptionRecord) bool {
		at, drained := t.records.drained[subscriptionKey{s.Group, r.Topic}]
		reported := drained && time.Since(at) > time.Second // a report may follow its deletion
		return r.State == protocol.SubscriptionDeleted || r.State == protocol.SubscriptionExpired && reported
	})
}

// Backlog returns a group's progress in every read queue of a topic, by its committed offsets.
func (t *Tracker) Backlog(group, topic string) []protocol.ConsumeStats {
	config, _ := t.Meta.Topics.Get(topic)
	queues := make([]protocol.ConsumeStats, config.ReadQueues)
	for id := range queues {
		queues[id] = t.Queue(Scope{Group: group}, topic, id)
	}
	return queues
}

// FromStart reports whether a group without an offset starts at a queue's oldest message.
func (t *Tracker) FromStart(group, topic string) bool {
	return t.recorded(group, topic, t.Sources()).Of(topic).FromStart
}

// StartOffset returns where a group without an offset must start in a queue, so that it skips no
// message of its subscription. Unless it would otherwise start at the end, older messages leave the
// choice to the consumer.
func (t *Tracker) StartOffset(group, topic string, id int, fromLast bool) (offset int64, ok bool) {
	r, st := t.recorded(group, topic, t.Sources()).Of(topic), t.Storage.Store()
	first, end := st.MinOffset(topic, id), st.MaxOffset(topic, id)
	if r.FromStart || r.Since == 0 {
		return first, r.FromStart
	}
	offset, err := st.OffsetByTime(topic, id, time.UnixMilli(r.Since+1), store.LowerBoundary)
	if err != nil {
		return first, true // repeat rather than skip
	}
	return max(offset, first), offset < end && (offset <= first || fromLast)
}

// Read is UseLater for a pull or pop. A broadcasting group keeps nothing, even before its first heartbeat here.
func (t *Tracker) Read(group, topic string) {
	if c, _ := t.Meta.Groups.Get(group); !c.Subscribed.Broadcasting && !t.Members.Broadcasts(group) {
		t.UseLater(group, topic)
	}
}

// UseLater is Use for a request that must not wait for the disk: it saves in the background.
func (t *Tracker) UseLater(group, topic string) {
	if t.renew(group, topic) {
		t.Env.Tasks.Go(func(ctx context.Context) {
			if ctx.Err() == nil {
				t.warnUnsaved(t.SaveRecords())
			}
		})
	}
}

// Use begins or renews the subscriptions of an existing group. If they are up to date, it neither
// locks nor allocates. It only logs an error: the records are in force, and the Maintainer saves them.
func (t *Tracker) Use(group string, topics ...string) {
	if t.renew(group, topics...) {
		t.warnUnsaved(t.SaveRecords())
	}
}

func (t *Tracker) warnUnsaved(err error) {
	if err != nil {
		t.Env.Log.Warn("a subscription is in force but not saved yet", "err", err)
	}
}

// renew puts subscriptions into force, and reports whether to save them now.
func (t *Tracker) renew(group string, topics ...string) (save bool) {
	saved, changed := t.Records(group), false
	current := func(r protocol.SubscriptionRecord) bool { return groups.Keeps(r) && r.UnusedMillis == 0 }
	for _, topic := range topics {
		own := saved.Of(topic)
		if current(own) || !groups.Recordable(group, topic) || !t.Replica.Role().Master {
			continue
		}
		unsaved, total := t.records.of(group, topic)
		if current(groups.MergeRecord(own, unsaved.Of(topic))) || own.State == "" && len(saved)+total >= maxRecords {
			continue
		}
		sources := t.Sources()
		next := t.recorded(group, topic, sources).Of(topic)
		if !current(next) {
			next = t.successor(group, next, protocol.SubscriptionActive)
			next.FromStart = next.FromStart || !slices.ContainsFunc(sources, func(src Source) bool { return src.HasTopic(topic) })
		}
		t.records.add(group, next)
		changed = true
	}
	return changed && len(saved) <= maxSavedTopics // each save writes all of them, so large groups wait for the Maintainer
}

// successor is groups.NextRecord with a version that a deletion of the group does not cover.
func (t *Tracker) successor(group string, old protocol.SubscriptionRecord, state protocol.SubscriptionState) protocol.SubscriptionRecord {
	old.Version = max(old.Version, t.records.obsoleteUpTo(group))
	return groups.NextRecord(old, state, time.Now())
}

// SaveRecords moves the unsaved records into the group table.
func (t *Tracker) SaveRecords() error {
	t.records.mu.Lock()
	names := slices.Collect(maps.Keys(t.records.unsaved))
	t.records.mu.Unlock()
	if len(names) == 0 || !t.Replica.Role().Master {
		return nil
	}
	if err := t.Meta.EditRecords(names, func(group string, old groups.Records) groups.Records {
		unsaved, _ := t.records.of(group, "")
		return old.Merge(unsaved...)
	}); err != nil {
		return err
	}
	t.records.mu.Lock()
	for _, name := range names {
		c, exists := t.Meta.Groups.Get(name)
		maps.DeleteFunc(t.records.unsaved[name], func(topic string, r protocol.SubscriptionRecord) bool {
			saved := groups.Records(c.Records).Of(topic)
			return !exists || groups.MergeRecord(saved, r) == saved
		})
		if len(t.records.unsaved[name]) == 0 {
			delete(t.records.unsaved, name)
		}
	}
	t.records.mu.Unlock()
	t.Replica.ReplicateCommit(t.Env.Tasks.Context(), false)
	return nil
}

// Update serves an UpdateSubscriptionRequest with legal names at a master.
func (t *Tracker) Update(q *protocol.UpdateSubscriptionRequest) error {
	next := t.recorded(q.Group, q.Topic, t.Sources()).Of(q.Topic)
	switch q.State {
	case protocol.SubscriptionActive, protocol.SubscriptionDeclared:
		if err := groups.CheckRecordable(q.Group, q.Topic); err != nil {
			return protocol.Errorf(protocol.InvalidParameter, "%v", err)
		}
		if next.State == "" && len(t.Records(q.Group)) >= maxRecords {
			return protocol.Errorf(protocol.InvalidParameter, "group %s has the maximum of %d subscriptions: use another group", q.Group, maxRecords)
		}
	case protocol.SubscriptionExpired, protocol.SubscriptionDeleted:
		s := t.Scope(q.Group)
		if !s.Broadcasting && slices.Contains(s.subscribed, q.Topic) {
			return protocol.Errorf(protocol.IllegalOperation, "a member of group %s subscribes to topic %s, and would begin the subscription again: stop it first", q.Group, q.Topic)
		}
		if t.allRecords(s).Of(q.Topic).State == "" && q.State == protocol.SubscriptionDeleted {
			return nil
		}
	default:
		return protocol.Errorf(protocol.InvalidParameter, "subscription state %.30q is unknown: use active, declared, expired or deleted", q.State)
	}
	if _, err := t.Meta.UseGroup(q.Group); err != nil {
		return err
	}
	if q.State == protocol.SubscriptionActive && !q.FromStart {
		if t.renew(q.Group, q.Topic); len(t.Records(q.Group)) > maxSavedTopics {
			return nil
		}
		return t.SaveRecords() // also what a pull has begun
	}
	if next.State != q.State || q.FromStart && !next.FromStart {
		next = t.successor(q.Group, next, q.State)
		next.FromStart = next.FromStart || q.FromStart && groups.Keeps(next)
		t.Env.Log.Info("subscription changed", "group", q.Group, "topic", q.Topic, "state", q.State)
	}
	return t.Meta.EditRecords([]string{q.Group}, func(_ string, old groups.Records) groups.Records { return old.Merge(next) })
}

// forgetRecords discards what other brokers still record about a deleted group.
func (t *Tracker) forgetRecords(group string) {
	upTo := time.Now().UnixMilli()
	for _, src := range t.Sources() {
		upTo = max(upTo, src.Saved(group).Version)
		for _, r := range src.Records(group) {
			upTo = max(upTo, r.Version)
		}
	}
	t.records.mu.Lock()
	defer t.records.mu.Unlock()
	if t.records.deleted == nil {
		t.records.deleted = make(map[string]int64)
	}
	t.records.deleted[group] = upTo
	delete(t.records.unsaved, group)
}
