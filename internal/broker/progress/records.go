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

// savePatience is how long a pull, pop or commit waits with KeepUnconsumed for the save of the
// subscription that it begins. Reads must continue with a stalled disk.
const savePatience = 500 * time.Millisecond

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

// of returns a group's unsaved record of a topic, if any, and how many it has in all.
func (s *recordState) of(group, topic string) (unsaved protocol.SubscriptionRecord, total int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.unsaved[group][topic], len(s.unsaved[group])
}

// list returns a group's unsaved records, or at most that of a topic.
func (s *recordState) list(group, topic string) (unsaved groups.Records) {
	s.mu.Lock()
	defer s.mu.Unlock()
	byTopic := s.unsaved[group]
	if topic == AllTopics {
		for _, topic := range slices.Sorted(maps.Keys(byTopic)) {
			unsaved = append(unsaved, byTopic[topic])
		}
	} else if r, ok := byTopic[topic]; ok {
		unsaved = groups.Records{r}
	}
	return unsaved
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
	selected := func(all groups.Records) groups.Records {
		if topic == AllTopics {
			return all
		} else if r := all.Of(topic); r.State != "" {
			return groups.Records{r}
		}
		return nil
	}
	merged, obsoleteUpTo := selected(t.Records(group)).Merge(t.records.list(group, topic)...), t.records.obsoleteUpTo(group)
	for _, src := range sources {
		for _, r := range selected(src.Records(group)) {
			if r.Version > obsoleteUpTo {
				merged = merged.Merge(r)
			}
		}
	}
	return merged
}

// implied returns the topics that a group's offsets, binding and last subscriptions show it to read. They
// stand in for missing records, as in a directory of an earlier release.
func (t *Tracker) implied(s Scope) (topics []string) {
	group := s.Group
	if _, exists := t.Meta.Groups.Get(group); exists {
		topics = t.committedOrBound(group, s.topic)
	}
	obsoleteUpTo := t.records.obsoleteUpTo(group)
	for _, src := range s.sources {
		if last := src.Saved(group, s.topic); !last.Broadcasting && last.Version > obsoleteUpTo {
			topics = append(topics, last.Topics...)
		}
	}
	return slices.DeleteFunc(sortedSet(topics), func(topic string) bool { return !groups.Recordable(group, topic) })
}

// allRecords returns the cluster's view of a group's subscriptions, in every state.
func (t *Tracker) allRecords(s Scope) groups.Records {
	records := t.recorded(s.Group, s.topic, s.sources)
	var missing groups.Records
	for _, topic := range t.implied(s) {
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

// Backlog returns a group's progress in the BacklogQueues of a topic, by its committed offsets.
func (t *Tracker) Backlog(group, topic string) (queues []protocol.ConsumeStats) {
	for id := range t.QueueIDs(group, topic, t.Meta.BacklogQueues(topic)) {
		if id == protocol.AllQueues {
			queues = append(queues, t.liteSum(group, topic, true))
		} else {
			queues = append(queues, t.Queue(Scope{Group: group}, topic, id))
		}
	}
	return queues
}

// ChoosesStart reports whether the broker, rather than the client, chooses where a group without
// an offset starts. A strict broker does so only where its settings promise the backlog.
func (t *Tracker) ChoosesStart(group, topic string) bool {
	return !t.Env.Policy.ClientChoosesStart || t.Meta.KeepsUnconsumed() || t.Meta.Records(group).Of(topic).State == protocol.SubscriptionDeclared
}

// FromStart reports whether a group without an offset starts at a queue's oldest message.
func (t *Tracker) FromStart(group, topic string) bool {
	return t.ChoosesStart(group, topic) && t.recorded(group, topic, t.Sources()).Of(topic).FromStart
}

// StartOffset returns where a group without an offset must start in a queue, so that it skips no
// message of its subscription. Unless it would otherwise start at the end, older messages leave the
// choice to the consumer.
func (t *Tracker) StartOffset(group, topic string, id int, fromLast bool) (offset int64, ok bool) {
	if !t.ChoosesStart(group, topic) {
		return 0, false
	}
	r, st := t.recorded(group, topic, t.Sources()).Of(topic), t.Storage.Store()
	first, end := st.MinOffset(topic, id), st.MaxOffset(topic, id)
	if fromStart := r.FromStart || t.Meta.Durable(); fromStart || r.Since == 0 {
		return first, fromStart
	}
	since := r.Since // a message of that millisecond may be the subscription's, unless it begins just now
	if since >= time.Now().UnixMilli() {
		since++
	}
	offset, err := st.OffsetByTime(topic, id, time.UnixMilli(since), store.LowerBoundary)
	if err != nil {
		return first, true // repeat rather than skip
	}
	return max(offset, first), offset < end && (offset <= first || fromLast)
}

// Read begins or renews the subscription of a pull or pop. A broadcasting group keeps nothing, even before its
// first heartbeat here.
func (t *Tracker) Read(ctx context.Context, group, topic string) {
	if c, _ := t.Meta.Groups.Get(group); !c.Subscribed.Broadcasting && !t.Members.Broadcasts(group) {
		t.useSoon(ctx, group, topic)
	}
}

// Peek is Read for a pull with Peek. It begins no subscription.
func (t *Tracker) Peek(ctx context.Context, group, topic string) {
	if groups.Keeps(t.Records(group).Of(topic)) {
		t.Read(ctx, group, topic)
	}
}

// useSoon is Use with the save in the background. It waits for that only with KeepUnconsumed.
func (t *Tracker) useSoon(ctx context.Context, group, topic string) {
	if t.renew(group, topic) {
		t.saveSoon(ctx, t.Meta.KeepsUnconsumed())
	}
	t.warnIfMasterIsDown(group, topic)
}

// SavePending saves the records that wait for the Maintainer, before a backup or a handover. It
// only logs an error, and waits at most savePatience.
func (t *Tracker) SavePending(ctx context.Context) { t.saveSoon(ctx, true) }

func (t *Tracker) saveSoon(ctx context.Context, wait bool) {
	patience, saved := context.WithTimeout(ctx, savePatience)
	defer saved()
	t.Env.Tasks.Go(func(ctx context.Context) {
		defer saved()
		if ctx.Err() == nil {
			t.warnUnsaved(t.SaveRecords())
		}
	})
	if wait {
		<-patience.Done()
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
		if current(own) || !groups.Recordable(group, topic) {
			continue
		}
		if !t.Replica.Role().Master {
			if !groups.Keeps(own) {
				t.unconfirmed.add(subscriptionKey{group, topic}, t.Meta.Offsets.Moves(), false)
			}
			continue
		}
		unsaved, total := t.records.of(group, topic)
		if current(groups.MergeRecord(own, unsaved)) || own.State == "" && len(saved)+total >= maxRecords {
			continue
		}
		sources := t.Sources()
		next := t.recorded(group, topic, sources).Of(topic)
		if t.Replica.Failover() && !groups.Keeps(own) {
			t.unconfirmed.add(subscriptionKey{group, topic}, t.Meta.Offsets.Moves(), false)
		}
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

// adopt puts records into force for a group that only other brokers may know. If this broker refuses
// the group, they still count from their source.
func (t *Tracker) adopt(group string, records ...protocol.SubscriptionRecord) {
	if _, err := t.Meta.UseGroup(group); err == nil {
		t.records.add(group, records...)
	}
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
		return old.Merge(t.records.list(group, AllTopics)...)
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
	t.confirmSoon()
	return nil
}
