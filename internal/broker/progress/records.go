package progress

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/pocketmq/pocketmq/internal/broker/groups"
	"github.com/pocketmq/pocketmq/internal/broker/metadata"
	"github.com/pocketmq/pocketmq/internal/text/risk"
	"github.com/pocketmq/pocketmq/message"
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
	mu      sync.Mutex                    // guards the rest; a leaf
	deleted map[string]int64              // by group: other brokers' records up to this version are obsolete
	drained map[subscriptionKey]time.Time // since when an expired subscription has no backlog left here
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

// Records implements Knowledge.
func (t *Tracker) Records(group string) groups.Records { return t.Meta.Records(group) }

// recorded merges the records of a group at all sources. With a topic, it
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
	merged, obsoleteUpTo := selected(t.Records(group)), t.records.obsoleteUpTo(group)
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
	return !t.Env.Policy.ClientChoosesStart || t.Meta.KeepsUnconsumed() || t.AwaitsProgress() ||
		t.Meta.Records(group).Of(topic).State == protocol.SubscriptionDeclared
}

// AwaitsProgress reports whether a group that looks new may have an offset or a subscription at another replica.
func (t *Tracker) AwaitsProgress() bool {
	return t.Replica.AwaitsTables(metadata.GroupTable|metadata.OffsetTable) != nil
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
	durable := t.Meta.Durable() || t.Meta.Mark.Any() && t.HasDurable(store.QueueID{Topic: topic, ID: id})
	fromStart := r.FromStart || durable || t.AwaitsProgress()
	if fromStart || r.Since == 0 {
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
	if c, _ := t.Meta.Groups.Get(group); c.Subscribed.Broadcasting || t.Members.Broadcasts(group) {
		return
	}
	t.useSoon(ctx, group, topic)
}

// RecordStart follows a pull, pop or notification at a durable master. A group that sends one without an offset
// has started at the oldest message, so the start position of a later consumer must not skip its backlog.
// A periodic save follows. Light queues are exempt, because each change copies all records of the group.
func (t *Tracker) RecordStart(group, topic string) {
	if !t.Meta.Durable() || message.IsLightQueue(topic) {
		return
	}
	r := t.Records(group).Of(topic)
	if r.FromStart || !groups.Keeps(r) || t.Meta.HasOffsets(group, topic) || !t.Replica.Role().Master {
		return
	}
	r.FromStart = true
	t.put(group, r)
}

// Pull keeps the backlog of a group that pulls: it begins or renews the subscription, and records where the group starts.
func (t *Tracker) Pull(ctx context.Context, group, topic string) {
	t.Read(ctx, group, topic)
	t.RecordStart(group, topic)
	t.startInParent(ctx, group, topic)
}

// Peek renews a subscription that is in force. It begins none, so that looking at a queue keeps no messages.
func (t *Tracker) Peek(ctx context.Context, group, topic string) {
	if groups.Keeps(t.Records(group).Of(topic)) {
		t.Read(ctx, group, topic)
	}
}

// useSoon begins or renews a subscription, and saves it in the background, so that a stalled disk stops no read.
// With KeepUnconsumed it waits up to savePatience for that save.
func (t *Tracker) useSoon(ctx context.Context, group, topic string) {
	if t.renew(group, topic) {
		t.saveSoon(ctx, group)
	}
	t.warnIfMasterIsDown(group, topic)
}

func (t *Tracker) saveSoon(ctx context.Context, group string) {
	patience, saved := context.WithTimeout(ctx, savePatience)
	defer saved()
	t.Env.Tasks.Go(func(ctx context.Context) {
		defer saved()
		if ctx.Err() == nil {
			t.warnUnsaved(t.saveRecords(group))
		}
	})
	if t.Meta.KeepsUnconsumed() {
		<-patience.Done()
	}
}

// Use begins or renews the subscriptions of an existing group. If they are up to date, it neither
// locks nor allocates. It only logs a failed save: the records are in force, and a periodic save follows.
func (t *Tracker) Use(group string, topics ...string) {
	if t.renew(group, topics...) {
		t.warnUnsaved(t.saveRecords(group))
	}
}

func (t *Tracker) warnUnsaved(err error) {
	if err != nil {
		t.Env.Log.Warn("a subscription is in force but not saved yet", "err", err, risk.Unprotected())
	}
}

// renew puts subscriptions into force, and reports whether any has changed.
func (t *Tracker) renew(group string, topics ...string) (changed bool) {
	var changes groups.Records
	saved := t.Records(group)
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
		if own.State == "" && len(saved)+len(changes) >= maxRecords {
			continue
		}
		sources := t.Sources()
		next := t.recorded(group, topic, sources).Of(topic)
		if t.Replica.Failover() && !groups.Keeps(own) {
			t.unconfirmed.add(subscriptionKey{group, topic}, t.Meta.Offsets.Moves(), false)
		}
		if !current(next) {
			next = t.successor(group, next, protocol.SubscriptionActive, time.Now())
			next.FromStart = next.FromStart || !slices.ContainsFunc(sources, func(src Source) bool { return src.HasTopic(topic) })
		}
		changes = append(changes, next)
	}
	return t.put(group, changes...)
}

// put puts records of an existing group into force, and reports whether any has changed.
func (t *Tracker) put(group string, records ...protocol.SubscriptionRecord) (changed bool) {
	return len(records) > 0 && t.Meta.Groups.MergeRecords(time.Now(), group, records...)
}

// successor is groups.NextRecord with a version that a deletion of the group does not cover.
func (t *Tracker) successor(group string, old protocol.SubscriptionRecord, state protocol.SubscriptionState, at time.Time) protocol.SubscriptionRecord {
	old.Version = max(old.Version, t.records.obsoleteUpTo(group))
	return groups.NextRecord(old, state, at)
}

// adopt puts records into force for a group that only other brokers may know. If this broker refuses
// the group, they still count from their source.
func (t *Tracker) adopt(group string, records ...protocol.SubscriptionRecord) {
	if _, err := t.Meta.UseGroup(group); err == nil {
		t.put(group, records...)
	}
}

// saveRecords makes the records that put has changed durable.
func (t *Tracker) saveRecords(group string) error {
	t.Replica.ReplicateCommit(t.Env.Tasks.Context(), false)
	defer t.confirmSoon()
	return t.Meta.SaveRecords(group)
}
