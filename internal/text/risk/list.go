package risk

import (
	"slices"
	"sync"
	"time"
)

const (
	maxEntries  = 100
	repeatAfter = time.Minute
)

// Entry is a node's warning.
type Entry struct {
	Warning
	Node string
	Time time.Time
}

// List has the latest warning about each subject. The zero value is empty. Safe for concurrent use.
type List struct {
	mu      sync.Mutex // guards entries; a leaf
	entries []Entry    // oldest first
}

// Add returns false for a repetition within a minute. A full list drops the oldest entry with the most
// frequent message, so that a flood of one warning hides no other.
func (l *List) Add(e Entry) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	drop := slices.IndexFunc(l.entries, func(old Entry) bool { return old.Node == e.Node && old.Subject == e.Subject })
	if drop >= 0 && e.Time.Sub(l.entries[drop].Time) < repeatAfter {
		return false
	}
	if drop < 0 && len(l.entries) == maxEntries {
		drop = l.mostFrequentLocked()
	}
	if drop >= 0 {
		l.entries = slices.Delete(l.entries, drop, drop+1)
	}
	l.entries = append(l.entries, e)
	return true
}

func (l *List) mostFrequentLocked() (index int) {
	counts := make(map[string]int)
	for _, e := range l.entries {
		counts[e.Message]++
	}
	for i, e := range l.entries {
		if counts[e.Message] > counts[l.entries[index].Message] {
			index = i
		}
	}
	return index
}

// All returns a copy of the entries, oldest first.
func (l *List) All() []Entry {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.entries)
}

// Clear removes all entries.
func (l *List) Clear() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.entries = nil
}
