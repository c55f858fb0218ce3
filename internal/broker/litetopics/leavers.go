package litetopics

import (
	"slices"
	"sync"
	"sync/atomic"
)

// A binding, or the deletion of a bound group's offsets in its parent, must not overtake the send of a message
// without a lite topic. So the change lists its group as a leaver before its last search for such messages,
// and the send is checked again after its append. At least one of them then finds the other.

// leavers lists the groups that are about to stop reading the own queues of a parent. The zero value is empty.
type leavers struct {
	mu   sync.Mutex // serializes the changes of list
	list atomic.Pointer[[]joiner]
}

func (l *leavers) all() []joiner {
	if list := l.list.Load(); list != nil {
		return *list
	}
	return nil
}

// add lists a group until its change has been made or given up.
func (l *leavers) add(group, parent string) (remove func()) {
	own := joiner{group, parent}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.list.Store(new(append(slices.Clone(l.all()), own)))
	return func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		list := slices.Clone(l.all())
		i := slices.Index(list, own)
		l.list.Store(new(slices.Delete(list, i, i+1)))
	}
}

// of returns the groups that are leaving a parent.
func (l *leavers) of(parent string) (groups []string) {
	for _, leaver := range l.all() {
		if leaver.parent == parent {
			groups = append(groups, leaver.group)
		}
	}
	return groups
}
