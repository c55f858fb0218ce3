package progress

import (
	"cmp"
	"slices"
	"time"

	"github.com/pocketmq/pocketmq/internal/broker/groups"
	"github.com/pocketmq/pocketmq/internal/text/risk"
	"github.com/pocketmq/pocketmq/protocol"
)

// Update serves an UpdateSubscriptionRequest with legal names at a master. deferredAt is
// zero, or the time of a change that the broker has missed.
func (t *Tracker) Update(q *protocol.UpdateSubscriptionRequest, deferredAt time.Time) error {
	next := t.recorded(q.Group, q.Topic, t.Sources()).Of(q.Topic)
	if own := t.Records(q.Group).Of(q.Topic); !deferredAt.IsZero() && q.State == protocol.SubscriptionDeleted { // a later subscription wins
		if own.Since <= deferredAt.UnixMilli() {
			t.adopt(q.Group, groups.NextRecord(own, q.State, deferredAt))
			t.WarnIfLate(q.Group, deferredAt, own)
		}
		return t.saveRecords(q.Group)
	}
	switch q.State {
	case protocol.SubscriptionActive, protocol.SubscriptionDeclared:
		if err := groups.CheckRecordable(q.Group, q.Topic); err != nil {
			return protocol.Errorf(protocol.InvalidParameter, "%v", err)
		}
		if next.State == "" && len(t.Records(q.Group)) >= maxRecords {
			return protocol.Errorf(protocol.InvalidParameter, "group %s has the maximum of %d subscriptions: use another group", q.Group, maxRecords)
		}
	case protocol.SubscriptionExpired, protocol.SubscriptionDeleted:
		s := scopeOf(q.Group, q.Topic, t.Sources())
		if !s.Broadcasting && slices.Contains(s.subscribed, q.Topic) {
			return protocol.Errorf(protocol.IllegalOperation,
				"a member of group %s subscribes to topic %s, and would begin the subscription again: stop it first", q.Group, q.Topic)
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
		t.renew(q.Group, q.Topic)
		if q.Deferred {
			return nil
		}
		return t.saveRecords(q.Group) // also what a pull has begun
	}
	deletedSince := !deferredAt.IsZero() && next.State == protocol.SubscriptionDeleted && next.Version > deferredAt.UnixMilli()
	if !deletedSince && (next.State != q.State || q.FromStart && !next.FromStart) {
		next = t.successor(q.Group, next, q.State, cmp.Or(deferredAt, time.Now()))
		next.FromStart = next.FromStart || q.FromStart && groups.Keeps(next)
		t.Env.Log.Info("subscription changed", "group", q.Group, "topic", q.Topic, "state", q.State)
	}
	if !groups.Keeps(next) { // a slave's earlier commit must not begin it again
		for id := range t.Meta.BacklogQueues(q.Topic) {
			t.Meta.Offsets.Decide(q.Group, q.Topic, id)
		}
	}
	if q.Deferred {
		t.put(q.Group, next)
		return nil
	}
	defer t.Meta.Groups.Touch(q.Group)
	return t.Meta.Groups.EditRecords(time.Now(), []string{q.Group}, func(_ string, old groups.Records) groups.Records { return old.Merge(next) })
}

// WarnIfLate follows a deletion, and takes the group's records from before it. A consumer may have used
// an ended subscription between deferredAt and now, which its record does not show.
func (t *Tracker) WarnIfLate(group string, deferredAt time.Time, before ...protocol.SubscriptionRecord) {
	st := t.Storage.Store()
	for _, r := range before {
		if deferredAt.IsZero() || !groups.Keeps(r) || groups.Keeps(t.Records(group).Of(r.Topic)) {
			continue
		}
		for id := range st.QueueCount(r.Topic) {
			if last, err := t.Storage.StoreTimeBefore(r.Topic, id, st.MaxOffset(r.Topic, id)); err != nil || last.After(deferredAt) {
				t.Env.Log.Warn("a late deletion ends a subscription whose topic has newer messages: declare it again if the group needs them",
					"group", group, "topic", r.Topic, risk.Unprotected())
				break
			}
		}
	}
}

// DeletingTopic precedes the deletion of a topic at a master. That drops the offsets, and makes the
// subscriptions older than the next topic of this name.
func (t *Tracker) DeletingTopic(topic string) {
	sources := t.Sources()
	for _, group := range groupNames(sources) {
		if r := t.allRecords(scopeOf(group, topic, sources)).Of(topic); groups.Keeps(r) && !r.FromStart {
			r.FromStart, r.Version = true, max(r.Version, 1)
			t.adopt(group, r)
		}
	}
	t.warnUnsaved(t.saveRecords(""))
}

// CloneSubscriptions gives a group the subscriptions of another, or only that to a topic. Queues
// without an offset then start at the same message for both.
func (t *Tracker) CloneSubscriptions(from, to, topic string) {
	var clones groups.Records
	sources := t.Sources()
	for _, r := range t.allRecords(scopeOf(from, topic, sources)) {
		if !groups.Keeps(r) || !groups.Recordable(to, r.Topic) {
			continue
		}
		own := t.recorded(to, r.Topic, sources).Of(r.Topic)
		next := t.successor(to, own, protocol.SubscriptionActive, time.Now())
		next.Since, next.FromStart = r.Since, r.FromStart
		clones = append(clones, groups.MergeRecord(own, next))
	}
	t.put(to, clones...)
	t.warnUnsaved(t.saveRecords(to))
}

// forgetRecords discards what other brokers still record about a deleted group, or what they did at deferredAt.
func (t *Tracker) forgetRecords(group string, deferredAt time.Time) {
	upTo := cmp.Or(deferredAt, time.Now()).UnixMilli()
	if deferredAt.IsZero() {
		for _, src := range t.Sources() {
			upTo = max(upTo, src.Saved(group, AllTopics).Version)
			for _, r := range src.Records(group) {
				upTo = max(upTo, r.Version)
			}
		}
	}
	t.records.mu.Lock()
	defer t.records.mu.Unlock()
	if t.records.deleted == nil {
		t.records.deleted = make(map[string]int64)
	}
	t.records.deleted[group] = upTo
}
