package clients

import (
	"hash/maphash"
	"log/slog"
	"sync"
	"time"

	"github.com/pocketmq/pocketmq/internal/broker/groups"
	"github.com/pocketmq/pocketmq/internal/rocketmq/apache"
)

// conflictGrace is how long members may differ without a warning, as equal consumers do while
// they subscribe one after the other.
const conflictGrace = time.Second

// reportConflict emits an event when a subscription conflict begins or changes. It warns of one
// that outlasts conflictGrace, or that is unresolved when a member leaves.
func (h *Handlers) reportConflict(group string, left bool) {
	warn := func() {
		if how := h.conflicts.takeUnwarned(group); how != "" {
			h.env.Warnings.Warn(apache.DifferentSubscriptions(), group, slog.String("reason", how))
		}
	}
	if left {
		warn()
	}
	switch how, changed := h.conflicts.update(h.Members, group, warn); {
	case !changed:
	case how == "":
		h.env.Log.Info("the members of the group have the same subscriptions again", "group", group)
	default:
		h.Events.SubscriptionsDiffer(group, how)
	}
}

// subscriptionConflicts remembers the last conflict reported for each group.
type subscriptionConflicts struct {
	mu     sync.Mutex // guards the fields below, and those of the conflicts
	seed   maphash.Seed
	groups map[string]*conflict
}

type conflict struct {
	hash     uint64      // of the description
	unwarned string      // the description, until its warning; "" if the conflict is harmless
	grace    *time.Timer // runs while unwarned is set
}

// update returns the group's conflict, "" for none, and whether it has changed. It calls warn
// when a harmful one has lasted for conflictGrace.
func (c *subscriptionConflicts) update(members *groups.Registry, group string, warn func()) (how string, changed bool) {
	c.mu.Lock() // held during Differ, so that the newest result is stored last
	defer c.mu.Unlock()
	_, how = members.Differ(group)
	old := c.groups[group]
	if how == "" {
		old.take()
		delete(c.groups, group)
		return how, old != nil
	}
	if c.groups == nil {
		c.groups, c.seed = make(map[string]*conflict), maphash.MakeSeed()
	}
	hash := maphash.String(c.seed, how)
	if changed = old == nil || old.hash != hash; !changed {
		return how, false
	}
	if old == nil {
		old = new(conflict)
		c.groups[group] = old
	}
	old.hash = hash
	if members.DifferHarmlessly(group) {
		old.take()
	} else {
		old.unwarned = how
		if old.grace == nil {
			old.grace = time.AfterFunc(conflictGrace, warn)
		}
	}
	return how, true
}

// takeUnwarned returns the description of a conflict that awaits its warning, once.
func (c *subscriptionConflicts) takeUnwarned(group string) string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.groups[group].take()
}

// take ends the wait for a warning, and returns its description or "". c may be nil.
func (c *conflict) take() (how string) {
	if c != nil && c.grace != nil {
		c.grace.Stop()
		how = c.unwarned
		c.unwarned = ""
		c.grace = nil
	}
	return how
}
