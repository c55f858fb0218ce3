package progress

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/pocketmq/pocketmq/internal/broker/groups"
	"github.com/pocketmq/pocketmq/internal/text/risk"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

const (
	// minExpiry is the least time for which a group must run without a topic to release it.
	minExpiry = time.Minute
	// maxExpiryStep limits the steps in which that time is counted. A shorter run counts nothing.
	maxExpiryStep = 10 * time.Minute
)

// absence is an uninterrupted time in which a group runs without a topic, not yet in its record.
type absence struct {
	since   time.Time
	version int64 // of the record; another one includes this time, or is a renewal
}

// Maintainer returns the periodic task that keeps a master's subscription records up to date. It
// copies those of the other broker groups, saves the implied ones, and expires unused ones. With
// freesSpace, it also forgets the ended ones of deleted topics early.
func (t *Tracker) Maintainer() func(ctx context.Context, freesSpace bool) error {
	var absences map[subscriptionKey]absence
	return func(ctx context.Context, freesSpace bool) (err error) {
		m := maintenance{Tracker: t, now: time.Now(), before: absences, absences: make(map[subscriptionKey]absence), freesSpace: freesSpace}
		waitErr := t.Meta.BetweenDeletions(ctx, func() { err = m.run() }) // or it could recreate a deleted group
		absences = m.absences
		t.confirmSoon()
		return cmp.Or(waitErr, err)
	}
}

// maintenance is one run of that task.
type maintenance struct {
	*Tracker
	now              time.Time
	before, absences map[subscriptionKey]absence
	freesSpace       bool
	pending          *pendingTopics // nil until an expiry is due
}

func (m *maintenance) run() error {
	master := m.Replica.Role().Master
	drained, obsolete := make(map[subscriptionKey]time.Time), make(map[string][]protocol.SubscriptionRecord)
	for s := range m.Scopes() {
		records := m.allRecords(s)
		if len(records) == 0 {
			continue
		}
		saved, implied := m.Records(s.Group), m.implied(s)
		var changes groups.Records
		for _, r := range records {
			if master {
				r = m.age(s, r)
			}
			ended := r.State == protocol.SubscriptionDeleted
			if r.State == protocol.SubscriptionExpired && !m.hasBacklogUpTo(s.Group, r) {
				drained[subscriptionKey{s.Group, r.Topic}], ended = m.now, true
			}
			// An ended record stays while something would imply an active one, or another broker may lack it.
			_, isImplied := slices.BinarySearch(implied, r.Topic)
			stays := isImplied || !ended || m.now.Sub(time.UnixMilli(r.Version)) < forgetAfter
			own := saved.Of(r.Topic)
			// One that returns from another broker keeps nothing while its topic does not exist.
			yields := m.freesSpace && ended && r == own && !isImplied && !m.exists(r.Topic)
			switch {
			case yields || !stays && own.State != "":
				obsolete[s.Group] = append(obsolete[s.Group], own)
			case stays && r != own && (own.State != "" || len(saved)+len(changes) < maxRecords):
				changes = append(changes, r)
			}
		}
		if master && len(changes) > 0 {
			m.adopt(s.Group, changes...)
		}
	}
	m.records.mu.Lock()
	for key := range drained {
		if earlier, ok := m.records.drained[key]; ok {
			drained[key] = earlier
		}
	}
	m.records.drained = drained
	maps.DeleteFunc(m.records.deleted, func(_ string, version int64) bool { return m.now.Sub(time.UnixMilli(version)) > forgetAfter })
	m.records.mu.Unlock()
	if !master {
		return nil
	}
	m.Replica.ReplicateCommit(m.Env.Tasks.Context(), false)
	if err := m.Meta.Groups.Persist(); err != nil || len(obsolete) == 0 {
		return err
	}
	return m.Meta.Groups.EditRecords(time.Now(), slices.Collect(maps.Keys(obsolete)), func(group string, old groups.Records) groups.Records {
		gone := groups.Records(obsolete[group])
		return slices.DeleteFunc(slices.Clone(old), func(r protocol.SubscriptionRecord) bool { return gone.Of(r.Topic) == r })
	})
}

// exists reports whether this broker has a light queue, or any broker group has a topic.
func (m *maintenance) exists(topic string) bool {
	if message.IsLightQueue(topic) { // every valid name counts as a topic
		return m.Storage.Store().QueueCount(topic) > 0
	}
	return m.HasTopic(topic) || m.elsewhere(topic)
}

// age adds to an active record the time for which its group has run without the topic.
func (m *maintenance) age(s Scope, r protocol.SubscriptionRecord) protocol.SubscriptionRecord {
	if r.State != protocol.SubscriptionActive {
		return r
	}
	if r.Version == 0 {
		r.Version = 1 // saved from now on, and older than every decision
	}
	limit := m.expiry(r.Topic)
	if limit < 0 || !s.runsWithout(r.Topic) {
		return r
	}
	key := subscriptionKey{s.Group, r.Topic}
	a, ok := m.before[key]
	if elapsed := m.now.Sub(a.since); !ok || a.version != r.Version {
		a.since = m.now
	} else if elapsed >= min(limit/4, maxExpiryStep) {
		unused, state := time.Duration(r.UnusedMillis)*time.Millisecond+elapsed, r.State
		if unused >= limit && !m.awaitsPending(r.Topic, m.now.Add(limit-unused)) {
			state = protocol.SubscriptionExpired
			m.Env.Log.Warn("subscription expired, because its group has run without the topic: retention may delete its backlog, except durable messages",
				"group", s.Group, "topic", r.Topic, "unused", unused, risk.Unprotected())
		}
		r, a.since = m.successor(s.Group, r, state, time.Now()), m.now
		r.UnusedMillis = unused.Milliseconds()
	}
	m.absences[key] = absence{a.since, r.Version}
	return r
}

// expiry returns how long a group must run without a topic to release it, or -1 for never.
func (m *maintenance) expiry(topic string) time.Duration {
	broker := m.Storage.Retention()
	own := cmp.Or(m.Meta.Retentions()[topic], broker)
	if own < 0 || !m.HasTopic(topic) && m.elsewhere(topic) { // the brokers of a topic know its retention
		return -1
	}
	return max(own, broker, minExpiry)
}

func (m *maintenance) elsewhere(topic string) bool {
	return slices.ContainsFunc(m.Sources(), func(src Source) bool { return !src.Outside && src.HasTopic(topic) })
}

// hasBacklogUpTo reports whether a group has an unfinished message here from before a record's last change.
func (m *maintenance) hasBacklogUpTo(group string, r protocol.SubscriptionRecord) bool {
	return slices.ContainsFunc(m.Backlog(group, r.Topic), func(q protocol.ConsumeStats) bool {
		if q.Lag() == 0 {
			return false
		}
		stored, err := m.Storage.Store().StoreTime(q.Topic, q.QueueID, q.Next())
		return err != nil || stored.UnixMilli() <= r.Version
	})
}
