package faulttarget

import (
	"maps"
	"slices"
	"strings"
)

// Any is the target that matches every node.
const Any = "*"

// Matches reports whether target is Any, the node's name, or its broker group.
func Matches(target, node string) bool {
	if target == Any || target == node && node != "" {
		return true
	}
	group, id, _ := strings.Cut(node, "/")
	return group == target && id != "" && strings.Trim(id, "0123456789") == ""
}

// Node is a node as far as it is known.
type Node struct {
	Name  string // "" = unknown
	Addrs []string
}

// Is reports whether target matches n's name or is one of its addresses.
func (n Node) Is(target string) bool {
	return Matches(target, n.Name) || slices.Contains(n.Addrs, target)
}

// Tracker records which targets have matched a node. The zero value is empty. Not safe
// for concurrent use.
type Tracker struct {
	unmatched, matched map[string]struct{}
}

// Add tracks a target. The caller then passes the existing nodes to Observe.
func (t *Tracker) Add(target string) {
	if _, ok := t.matched[target]; ok || target == Any {
		return
	}
	if t.unmatched == nil {
		t.unmatched, t.matched = make(map[string]struct{}), make(map[string]struct{})
	}
	t.unmatched[target] = struct{}{}
}

// Waiting reports whether some target has not matched yet.
func (t *Tracker) Waiting() bool { return len(t.unmatched) > 0 }

// Observe marks the targets that match n.
func (t *Tracker) Observe(n Node) {
	for target := range t.unmatched {
		if n.Is(target) {
			delete(t.unmatched, target)
			t.matched[target] = struct{}{}
		}
	}
}

// Unmatched returns the targets that have matched no node, sorted.
func (t *Tracker) Unmatched() []string { return slices.Sorted(maps.Keys(t.unmatched)) }

// ForgetUnmatched stops tracking the targets that have matched no node.
func (t *Tracker) ForgetUnmatched() { clear(t.unmatched) }
