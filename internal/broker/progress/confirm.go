package progress

import (
	"context"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/pocketmq/pocketmq/internal/broker/groups"
	"github.com/pocketmq/pocketmq/protocol"
)

// A subscription is confirmed once the next master is sure to have it. A slave begins none, and a
// master with failover needs the acknowledgement of its slaves. Until then a failure can lose the
// subscription, and with it the report of its backlog's deletion. So brokers warn once of each,
// and with KeepUnconsumed they fail its commits.

// unconfirmed is the set of such subscriptions at one broker. The zero value is empty.
type unconfirmed struct {
	mu     sync.Mutex // guards warned; a leaf
	warned map[subscriptionKey]bool
}

// add enters a subscription, and reports whether to warn of it now.
func (u *unconfirmed) add(key subscriptionKey, warn bool) bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	warned := u.warned[key]
	if u.warned == nil {
		u.warned = make(map[subscriptionKey]bool)
	}
	u.warned[subscriptionKey{strings.Clone(key.group), strings.Clone(key.topic)}] = warn // do not retain the request
	return warn && !warned
}

func (u *unconfirmed) has(key subscriptionKey) bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	_, ok := u.warned[key]
	return ok
}

func (u *unconfirmed) list() []subscriptionKey {
	u.mu.Lock()
	defer u.mu.Unlock()
	return slices.Collect(maps.Keys(u.warned))
}

func (u *unconfirmed) remove(keys ...subscriptionKey) {
	u.mu.Lock()
	defer u.mu.Unlock()
	for _, key := range keys {
		delete(u.warned, key)
	}
}

func (t *Tracker) warnUnconfirmed(key subscriptionKey, why string) {
	if t.unconfirmed.add(key, true) {
		t.Env.Log.Warn("a subscription is not confirmed, so its backlog may be deleted without a report: run a consumer again when the broker group is complete",
			"group", key.group, "topic", key.topic, "reason", why)
	}
}

// unrecordedAtSlave reports whether this broker is no master and lacks a subscription. It warns of that.
func (t *Tracker) unrecordedAtSlave(group, topic string) bool {
	if t.Replica.Role().Master || !groups.Recordable(group, topic) || groups.Keeps(t.Records(group).Of(topic)) {
		return false
	}
	t.warnUnconfirmed(subscriptionKey{group, topic}, "only a master begins a subscription")
	return true
}

// CheckKept follows a commit. With KeepUnconsumed it fails if the subscription is not confirmed.
// With wait, it waits for the slaves of a master.
func (t *Tracker) CheckKept(ctx context.Context, group, topic string, wait bool) error {
	const format = "%s has the offset, but KeepUnconsumed may not keep topic %s for group %s yet: commit again when %s"
	atSlave, key := t.unrecordedAtSlave(group, topic), subscriptionKey{group, topic}
	switch {
	case !t.Meta.KeepsUnconsumed():
	case atSlave:
		return protocol.Errorf(protocol.SlaveNotAvailable, protocol.RemarkRole+" the slave "+format, t.Env.Node(), topic, group, "there is a master")
	case wait && t.Replica.Role().Master && t.unconfirmed.has(key) && t.confirm(ctx, key) != nil:
		return protocol.Errorf(protocol.SlaveNotAvailable, format, t.Env.Node(), topic, group, "its slaves are back")
	}
	return nil
}

// confirm waits until the slaves have what this master has saved of some subscriptions.
func (t *Tracker) confirm(ctx context.Context, keys ...subscriptionKey) error {
	saved := slices.DeleteFunc(keys, func(key subscriptionKey) bool {
		unsaved, _ := t.records.of(key.group, key.topic)
		return unsaved.State != ""
	})
	err := t.Replica.ConfirmChanges(ctx)
	if err == nil {
		t.unconfirmed.remove(saved...)
	} else if t.Env.Tasks.Context().Err() == nil {
		for _, key := range saved {
			t.warnUnconfirmed(key, err.Error())
		}
	}
	return err
}

// confirmSoon confirms all subscriptions in the background. A slave forgets those that it has
// received, and at the cost of repeated warnings all others if they are many.
func (t *Tracker) confirmSoon() {
	keys := t.unconfirmed.list()
	switch {
	case len(keys) == 0:
	case t.Replica.Role().Master:
		t.Env.Tasks.Go(func(ctx context.Context) { _ = t.confirm(ctx, keys...) }) // it has warned
	default:
		for _, key := range keys {
			t.warnUnconfirmed(key, "the broker is no longer master")
			if len(keys) > maxRecords || groups.Keeps(t.Records(key.group).Of(key.topic)) {
				t.unconfirmed.remove(key)
			}
		}
	}
}
