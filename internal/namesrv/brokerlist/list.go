package brokerlist

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
)

const (
	maxEntries = 4096
	maxBytes   = 4 << 20 // encoded; so that a list fits in a response
	// maxApplied is how many IDs an entry remembers. A change may arrive after that many later ones.
	maxApplied = 64
)

// KeyNotCopied is the broker setting that lists the groups from which a new one has yet to copy, separated by ";".
const KeyNotCopied = "brokerGroupsNotCopied"

// List has an entry for each broker group by its name, and for each broker with accounts by its
// node name. A shared List and its entries are read-only.
type List map[string]Entry

// Entry is a broker group, or one broker.
type Entry struct {
	State
	Changes []Change `json:"changes,omitempty"` // deferred and not applied yet, by rising ID
	Applied []int64  `json:"applied,omitempty"` // the highest IDs of the others, rising
}

// State is the part of an Entry that a higher Version replaces as a whole.
type State struct {
	Version int64 `json:"version"`
	// Unconfigured marks a group that its Cluster no longer runs. It gets deferred changes, but nothing
	// waits for it. In this position it wins a comparison with the copy of an earlier release, which drops it.
	Unconfigured bool `json:"unconfigured,omitempty"`

	Cluster   string `json:"cluster"`
	Addr      string `json:"addr,omitempty"`      // of a group's last master, or of the broker
	Removed   bool   `json:"removed,omitempty"`   // by an operator; the entry stays, so that older copies lose
	CatchesUp bool   `json:"catchesUp,omitempty"` // it applies deferred changes
	Embedded  bool   `json:"embedded,omitempty"`  // a group in the Cluster of the name servers
	HadSlave  bool   `json:"hadSlave,omitempty"`  // a slave was registered beside the master, and may hold its log
	Restoring bool   `json:"restoring,omitempty"` // its master waits for the log of a slave, and counts as stopped
	AccessKey string `json:"accessKey,omitempty"` // a broker's account that must sign its changes; "" = none

	Compacted map[string]int `json:"compacted,omitempty"` // the write queues of a group's compacted topics
	Topics    []string       `json:"topics,omitempty"`    // sorted, as it left the routes; nil = unknown
	Left      int64          `json:"left,omitempty"`      // when it did, in Unix milliseconds
}

// IsGroup reports whether the key of an entry names a broker group.
func IsGroup(key string) bool { return !strings.Contains(key, "/") }

// GroupOf returns the broker group of an entry's key.
func GroupOf(key string) string {
	group, _, _ := strings.Cut(key, "/")
	return group
}

// Decode reads an encoded list. Empty data is an empty list.
func Decode(data []byte) (l List, _ error) {
	switch {
	case len(data) == 0:
		return List{}, nil
	case len(data) > maxBytes:
		return nil, errTooLarge()
	}
	if err := json.Unmarshal(data, &l); err != nil {
		return nil, fmt.Errorf("invalid list of broker groups: %w", err)
	}
	return List{}.Merge(l), nil // sorts
}

// Encode returns the same bytes for equal lists. It fails for a list above the limits.
func (l List) Encode() ([]byte, error) {
	data, err := json.Marshal(l)
	if len(l) > maxEntries || len(data) > maxBytes {
		return nil, errTooLarge()
	}
	return data, err
}

func errTooLarge() error {
	return fmt.Errorf("the list of broker groups would exceed %d entries or %d MiB: start or remove the stopped ones", maxEntries, maxBytes>>20)
}

// Digest identifies an encoded list.
func Digest(data []byte) string { return fmt.Sprintf("%.12x", sha256.Sum256(data)) }

// Merge returns the union of two lists. Their order does not matter.
func (l List) Merge(other List) List {
	merged := make(List, len(l))
	maps.Copy(merged, l)
	for key, theirs := range other {
		e := merged[key]
		if theirs.Version > e.Version || theirs.Version == e.Version && theirs.compare(e.State) > 0 {
			e.State = theirs.State
		}
		e.Applied = slices.Compact(slices.Sorted(slices.Values(slices.Concat(e.Applied, theirs.Applied))))
		e.Changes = slices.DeleteFunc(slices.Concat(e.Changes, theirs.Changes), func(c Change) bool {
			return slices.Contains(e.Applied, c.ID) || len(e.Applied) >= maxApplied && c.ID < e.Applied[len(e.Applied)-maxApplied]
		})
		slices.SortFunc(e.Changes, func(a, b Change) int { return cmp.Compare(a.ID, b.ID) })
		e.Changes = slices.CompactFunc(e.Changes, func(a, b Change) bool { return a.ID == b.ID })
		e.Applied = e.Applied[max(0, len(e.Applied)-maxApplied):]
		merged[key] = e
	}
	return merged
}

func (s State) compare(other State) int {
	if reflect.DeepEqual(s, other) { // as in most registrations
		return 0
	}
	own, _ := json.Marshal(s) // it has only strings, numbers and booleans
	theirs, _ := json.Marshal(other)
	return bytes.Compare(own, theirs)
}

// Set returns what to merge to give an entry a state, or nil if it has that.
func (l List) Set(key string, s State) List {
	s.Version = l[key].Version
	if s.compare(l[key].State) == 0 {
		return nil
	}
	s.Version++
	return List{key: {State: s}}
}

// Remove returns what to merge to remove the matching entries with their changes.
func (l List) Remove(match func(key string, e Entry) bool) List {
	removals := make(List)
	for key, e := range l {
		if !e.Removed && match(key, e) {
			removal := Entry{State: State{Version: e.Version + 1, Cluster: e.Cluster, Removed: true}}
			for _, c := range e.Changes {
				removal.Applied = append(removal.Applied, c.ID)
			}
			removals[key] = removal
		}
	}
	return removals
}

// HasOnly reports whether the list has no broker groups besides these.
func (l List) HasOnly(groups []string) bool {
	for key, e := range l {
		if !e.Removed && !slices.Contains(groups, GroupOf(key)) {
			return false
		}
	}
	return true
}

// DropTopic removes a topic. It does not change the shared slice and map.
func (s *State) DropTopic(topic string) {
	s.Topics = slices.DeleteFunc(slices.Clone(s.Topics), func(t string) bool { return t == topic })
	s.Compacted = maps.Clone(s.Compacted)
	delete(s.Compacted, topic)
}

// Has reports whether a broker group had a topic when it left the routes, or has it as a compacted one.
func (e Entry) Has(topic string) bool {
	_, found := slices.BinarySearch(e.Topics, topic)
	return found || e.Compacted[topic] > 0
}

// MayHave is Has, or true if the group's topics are unknown.
func (e Entry) MayHave(topic string) bool { return e.Topics == nil || e.Has(topic) }

// LastID returns the highest ID of the entry's changes, or 0.
func (e Entry) LastID() (id int64) {
	if len(e.Changes) > 0 {
		id = e.Changes[len(e.Changes)-1].ID
	}
	return slices.Max(append([]int64{id}, e.Applied...))
}
