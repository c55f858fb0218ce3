package linkfault

import (
	"net/netip"
	"slices"
	"sync/atomic"
	"time"

	"github.com/pocketmq/pocketmq/internal/faultinject/faulttarget"
)

// Network is what Rules act on. Its lock guards them.
type Network interface {
	// Update calls change with the lock held, passes all nodes to Rules.Observe, and
	// applies the rules to all connections. nameAt returns the name of the node that
	// listens, or listened last, on an address, or "".
	Update(change func(nameAt func(addr string) string))
}

// Rules are the link faults of one network. Safe for concurrent use, except where a
// method needs the network's lock.
//
// A target is a node name, a broker group, an address, or "*" for all nodes outside
// the other target. Rules apply to existing and future connections and nodes, and act
// by the time the method returns.
type Rules struct {
	net     Network
	set     atomic.Pointer[Set]
	targets faulttarget.Tracker

	clusters atomic.Pointer[[]Cluster] // replaced with the network's lock held
}

// NewRules returns an empty set of rules for n.
func NewRules(n Network) *Rules { return &Rules{net: n} }

// Set is one version of the rules. It is immutable, and nil if there are none.
type Set struct{ rules []rule }

type kind int

const (
	cut kind = iota
	cutOneWay
	drop
	delay
)

// rule is a fault between two targets. Only cutOneWay has a direction: from a to b.
type rule struct {
	kind  kind
	a, b  string
	delay time.Duration
}

// Link is the effect of the rules on one connection. The zero value is a healthy link.
type Link struct {
	Cut                  bool
	SilentTo, SilentBack bool          // towards the server, and back to the caller
	Delay                time.Duration // in each direction
}

// Cut resets the connections between a and b and refuses dials.
func (r *Rules) Cut(a, b string) { r.add(rule{kind: cut, a: a, b: b}) }

// Break resets the connections between a and b once, and leaves the rules as they were.
func (r *Rules) Break(a, b string) {
	n := rule{kind: cut, a: canonical(a), b: canonical(b)}
	r.net.Update(func(func(string) string) { r.publish(append(r.rules(), n)) })
	r.net.Update(func(func(string) string) {
		if i := slices.Index(r.rules(), n); i >= 0 {
			r.publish(slices.Delete(r.rules(), i, i+1))
		}
	})
}

// CutOneWay silently loses all that from sends to to, as a caller or as a server.
func (r *Rules) CutOneWay(from, to string) { r.add(rule{kind: cutOneWay, a: from, b: to}) }

// Drop silently loses all traffic between a and b, including dials and closes.
func (r *Rules) Drop(a, b string) { r.add(rule{kind: drop, a: a, b: b}) }

// Delay makes traffic between a and b take d each way, and dials 2d. It replaces an
// earlier delay of the same targets; 0 or less removes that. Of several delays on a
// link the longest applies.
func (r *Rules) Delay(a, b string, d time.Duration) {
	if d > 0 {
		r.add(rule{kind: delay, a: a, b: b, delay: d})
		return
	}
	r.remove(a, b, func(k kind) bool { return k == delay })
}

// Heal removes the rules between a and b, in both directions, whether they name a node
// by name or by address. A group includes its members. A rule for "*" or a group is
// removed only by naming that.
func (r *Rules) Heal(a, b string) { r.remove(a, b, func(kind) bool { return true }) }

// HealAll removes all rules.
func (r *Rules) HealAll() { r.net.Update(func(func(string) string) { r.set.Store(nil) }) }

// Track adds a target that is used elsewhere to those that Unmatched reports.
func (r *Rules) Track(name string) {
	r.net.Update(func(func(string) string) { r.targets.Add(name) })
}

// Unmatched returns the targets that have never matched a node. With forget, it does
// not return them again.
func (r *Rules) Unmatched(forget bool) (targets []string) {
	r.net.Update(func(func(string) string) {
		targets = r.targets.Unmatched()
		if forget {
			r.targets.ForgetUnmatched()
		}
	})
	return targets
}

// Waiting reports whether Observe has any effect. It needs the network's lock.
func (r *Rules) Waiting() bool { return r.targets.Waiting() }

// Observe records that a node exists. It needs the network's lock.
func (r *Rules) Observe(n faulttarget.Node) { r.targets.Observe(n) }

// Current returns the rules in force. It is one atomic load.
func (r *Rules) Current() *Set { return r.set.Load() }

// Renew replaces the current Set by an equal one, so that links cached for it are
// resolved again. It needs the network's lock.
func (r *Rules) Renew() { r.publish(r.rules()) }

// Len returns the number of rules.
func (s *Set) Len() int {
	if s == nil {
		return 0
	}
	return len(s.rules)
}

// Between returns the link from a caller to a server.
func (s *Set) Between(caller, server faulttarget.Node) (l Link) {
	if s == nil {
		return l
	}
	for _, r := range s.rules {
		to, back := joins(r.a, r.b, caller, server), joins(r.b, r.a, caller, server)
		if !to && !back {
			continue
		}
		switch r.kind {
		case cut:
			l.Cut = true
		case cutOneWay:
			l.SilentTo, l.SilentBack = l.SilentTo || to, l.SilentBack || back
		case drop:
			l.SilentTo, l.SilentBack = true, true
		case delay:
			l.Delay = max(l.Delay, r.delay)
		}
	}
	return l
}

// Silences reports whether a rule may lose traffic from or to a node.
func (s *Set) Silences(n faulttarget.Node) bool {
	return s != nil && slices.ContainsFunc(s.rules, func(r rule) bool {
		silent := r.kind == drop || r.kind == cutOneWay
		return silent && (n.Is(r.a) || n.Is(r.b))
	})
}

// joins reports whether from matches the caller and to the server. "*" does not
// separate a node from itself, nor a group's members from each other.
func joins(from, to string, caller, server faulttarget.Node) bool {
	if !caller.Is(from) || !server.Is(to) {
		return false
	}
	if from != faulttarget.Any && to != faulttarget.Any {
		return true
	}
	within := func(t string) bool {
		return t != faulttarget.Any && faulttarget.Matches(t, caller.Name) && faulttarget.Matches(t, server.Name)
	}
	self := caller.Name != "" && caller.Name == server.Name
	return !self && !within(from) && !within(to)
}

func (r *Rules) add(n rule) {
	n.a, n.b = canonical(n.a), canonical(n.b)
	r.edit(n.a, n.b, func(rules []rule, _ func(string) string) []rule {
		return append(slices.DeleteFunc(rules, func(o rule) bool {
			same := o.a == n.a && o.b == n.b
			reversed := o.a == n.b && o.b == n.a
			return o.kind == n.kind && (same || n.kind != cutOneWay && reversed)
		}), n)
	})
}

func (r *Rules) remove(a, b string, of func(kind) bool) {
	a, b = canonical(a), canonical(b)
	r.edit(a, b, func(rules []rule, nameAt func(string) string) []rule {
		name := func(t string) string {
			if n := nameAt(t); n != "" {
				return n
			}
			return t
		}
		covers := func(given, ruled string) bool {
			return given == ruled || given != faulttarget.Any && faulttarget.Matches(name(given), name(ruled))
		}
		return slices.DeleteFunc(rules, func(o rule) bool {
			between := covers(a, o.a) && covers(b, o.b) || covers(b, o.a) && covers(a, o.b)
			return of(o.kind) && between
		})
	})
}

// edit tracks both targets and publishes what change makes of a copy of the rules.
func (r *Rules) edit(a, b string, change func(rules []rule, nameAt func(string) string) []rule) {
	r.net.Update(func(nameAt func(string) string) {
		r.targets.Add(a)
		r.targets.Add(b)
		r.publish(change(r.rules(), nameAt))
	})
}

func (r *Rules) rules() []rule {
	if s := r.set.Load(); s != nil {
		return slices.Clone(s.rules)
	}
	return nil
}

func (r *Rules) publish(rules []rule) {
	if len(rules) == 0 {
		r.set.Store(nil)
		return
	}
	r.set.Store(&Set{rules})
}

// canonical returns an address in the form in which addresses are compared.
func canonical(name string) string {
	if at, err := netip.ParseAddrPort(name); err == nil {
		return at.String()
	}
	return name
}
