package progress

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/pocketmq/pocketmq/internal/broker/groups"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/internal/rocketmq/lite"
	"github.com/pocketmq/pocketmq/internal/text/risk"
)

// A subscription is confirmed once the next master is sure to have it. A slave begins none, and a
// master with failover needs the acknowledgement of its slaves. Until then a failure can lose the
// subscription, and with it the report of its backlog's deletion. So brokers report each once,
// with a warning and an event.

// Events receives those reports. Its method must not block.
type Events interface {
	SubscriptionUnconfirmed(group, topic string, cause error)
}

// handoverPatience is how long a commit waits for the confirmation of a new subscription.
const handoverPatience = 2 * time.Second

// recordPatience is how long a slave waits for the record of a subscription before it warns. It
// covers the master's periodic save and the slave's copy of it.
const recordPatience = 20 * time.Second

var errNoMaster = errors.New("only a master begins a subscription")

// unconfirmed is the set of such subscriptions at one broker. The zero value is empty.
type unconfirmed struct {
	mu      sync.Mutex // guards entries; a leaf
	entries map[subscriptionKey]unconfirmedEntry
}

type unconfirmedEntry struct {
	since  time.Time
	moves  int64 // offsets.Table.Moves at that time
	warned bool
}

// add enters a subscription, and reports whether to warn of it now.
func (u *unconfirmed) add(key subscriptionKey, moves int64, warn bool) bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	e, known := u.entries[key]
	if known && (e.warned || !warn) {
		return false
	}
	if u.entries == nil {
		u.entries = make(map[subscriptionKey]unconfirmedEntry)
	}
	key = subscriptionKey{strings.Clone(key.group), strings.Clone(key.topic)} // do not retain the request
	u.entries[key] = unconfirmedEntry{time.Now(), moves, warn}
	return warn
}

// unreported returns since when a subscription is unconfirmed, unless that has been reported.
func (u *unconfirmed) unreported(key subscriptionKey) (since time.Time, ok bool) {
	u.mu.Lock()
	defer u.mu.Unlock()
	e, ok := u.entries[key]
	return e.since, ok && !e.warned
}

func (u *unconfirmed) all() map[subscriptionKey]unconfirmedEntry {
	u.mu.Lock()
	defer u.mu.Unlock()
	return maps.Clone(u.entries)
}

func (u *unconfirmed) remove(keys ...subscriptionKey) {
	u.mu.Lock()
	defer u.mu.Unlock()
	for _, key := range keys {
		delete(u.entries, key)
	}
}

func (t *Tracker) warnUnconfirmed(key subscriptionKey, cause error) {
	if t.unconfirmed.add(key, t.Meta.Offsets.Moves(), true) {
		t.Env.Log.Warn("a subscription is not confirmed, so its backlog may be deleted without a report: rerun a consumer when the broker group is complete",
			"group", key.group, "topic", key.topic, "reason", cause, risk.Unprotected())
		t.Events.SubscriptionUnconfirmed(strings.Clone(key.group), strings.Clone(key.topic), cause)
	}
}

// unrecordedAtSlave reports whether this broker is no master and lacks a subscription.
func (t *Tracker) unrecordedAtSlave(group, topic string) bool {
	return !t.Replica.Role().Master && groups.Recordable(group, topic) && !groups.Keeps(t.Records(group).Of(topic))
}

// warnIfMasterIsDown warns without recordPatience, because no record can be on its way. With failover,
// the next master may be about to begin the subscription.
func (t *Tracker) warnIfMasterIsDown(group, topic string) {
	if t.Replica.Failover() || !t.unrecordedAtSlave(group, topic) {
		return
	}
	if link, _ := t.Replica.MasterLink(); !link.Connected && link.Err != nil {
		t.warnUnconfirmed(subscriptionKey{group, topic}, errNoMaster)
	}
}

// AwaitConfirmed follows a commit. With KeepUnconsumed, it returns once the subscription is confirmed,
// or reported as unconfirmed.
func (t *Tracker) AwaitConfirmed(ctx context.Context, group, topic string) {
	if !t.Meta.KeepsUnconsumed() {
		return
	}
	key := subscriptionKey{group, lite.Topic(topic).Owner()}
	since, ok := t.unconfirmed.unreported(key)
	if !ok {
		return
	}
	if !t.awaitRecord(ctx, key, handoverPatience-time.Since(since)) {
		t.warnUnconfirmed(key, errNoMaster)
	} else if t.Replica.Role().Master {
		ctx, cancel := withinCommit(ctx, handoverPatience)
		defer cancel()
		t.useSoon(ctx, key.group, key.topic) // it may have been a slave at the commit
		t.confirm(ctx, key)
	}
}

// awaitRecord waits at a slave until it has a subscription or is the master, and reports that.
func (t *Tracker) awaitRecord(ctx context.Context, key subscriptionKey, patience time.Duration) bool {
	ctx, cancel := withinCommit(ctx, patience)
	defer cancel()
	changed, unsubscribe := t.Env.Watch.Subscribe(node.Roles) // also signalled when a record arrives
	defer unsubscribe()
	for t.unrecordedAtSlave(key.group, key.topic) {
		if !t.Replica.Failover() || ctx.Err() != nil {
			return false
		}
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
	return true
}

// withinCommit limits a wait to half of a commit's remaining time, because its offset is stored.
func withinCommit(ctx context.Context, patience time.Duration) (context.Context, context.CancelFunc) {
	if end, ok := ctx.Deadline(); ok {
		patience = min(patience, time.Until(end)/2)
	}
	return context.WithTimeout(ctx, patience)
}

// confirm waits until the slaves have what this master has recorded of some subscriptions, or reports them.
func (t *Tracker) confirm(ctx context.Context, keys ...subscriptionKey) {
	recorded := slices.DeleteFunc(slices.Clone(keys), func(key subscriptionKey) bool { return t.Records(key.group).Of(key.topic).State == "" })
	err := t.Replica.ConfirmChanges(ctx)
	if err == nil {
		t.unconfirmed.remove(recorded...)
	} else if t.Env.Tasks.Context().Err() == nil {
		for _, key := range keys {
			t.warnUnconfirmed(key, err)
		}
	}
}

// confirmSoon makes a master confirm its new subscriptions in the background. Of those that a broker
// saw as a slave, it forgets the ones that have arrived or ended, and if they are many the warned ones.
func (t *Tracker) confirmSoon() {
	var begun []subscriptionKey
	entries, master := t.unconfirmed.all(), t.Replica.Role().Master
	for key, e := range entries {
		r := t.Records(key.group).Of(key.topic)
		ended := r.Version >= e.since.UnixMilli() || t.Meta.Offsets.GroupDeletedSince(key.group, e.moves)
		switch {
		case master && groups.Keeps(r):
			begun = append(begun, key)
		case groups.Keeps(r) || ended || e.warned && len(entries) > maxRecords:
			t.unconfirmed.remove(key)
		case time.Since(e.since) >= recordPatience:
			t.warnUnconfirmed(key, errNoMaster)
		}
	}
	if len(begun) > 0 {
		t.Env.Tasks.Go(func(ctx context.Context) { t.confirm(ctx, begun...) })
	}
}
