package pop

import (
	"container/list"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/protocol"
)

// waiters holds the long polls of one broker. Polls that can receive the same messages
// form a line. Only its first poll is woken, and it wakes the next when it leaves, so a
// message costs the same however many consumers wait.
type waiters struct {
	count atomic.Int64 // 0 lets a send return at once

	mu      sync.Mutex // guards byTopic and its lines; a leaf
	byTopic map[string][]*line
}

// lineKey is what the polls of a line have in common. Its Queue may be AllQueues.
type lineKey struct {
	Key
	ordered, notification bool
}

type line struct {
	lineKey
	polls list.List // of chan struct{}
}

func (l *line) wake() { node.Signal(l.polls.Front().Value.(chan struct{})) }

// waiter is a place in a line.
type waiter struct {
	wake  chan struct{} // capacity 1: the poll must read again
	line  *line
	place *list.Element
}

// join adds a poll to the end of its line. The first of a line is woken at once, for what
// has happened since its last read.
func (w *waiters) join(k lineKey) *waiter {
	p := &waiter{wake: make(chan struct{}, 1)}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.count.Add(1)
	lines := w.byTopic[k.Topic]
	if i := slices.IndexFunc(lines, func(l *line) bool { return l.lineKey == k }); i >= 0 {
		p.line = lines[i]
	} else {
		p.line = &line{lineKey: k}
		w.byTopic[k.Topic] = append(lines, p.line)
	}
	p.place = p.line.polls.PushBack(p.wake)
	if p.line.polls.Len() == 1 {
		p.line.wake()
	}
	return p
}

// leave removes a poll from its line. It accepts nil.
func (w *waiters) leave(p *waiter) {
	if p == nil {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.count.Add(-1)
	l, first := p.line, p.line.polls.Front() == p.place
	l.polls.Remove(p.place)
	switch {
	case l.polls.Len() > 0:
		if first {
			l.wake()
		}
	case len(w.byTopic[l.Topic]) == 1:
		delete(w.byTopic, l.Topic)
	default:
		w.byTopic[l.Topic] = slices.DeleteFunc(w.byTopic[l.Topic], func(other *line) bool { return other == l })
	}
}

// wake wakes the lines of a queue. An empty group stands for all groups.
func (w *waiters) wake(k Key, orderedOnly bool) {
	if w.count.Load() == 0 {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, l := range w.byTopic[k.Topic] {
		if l.waitsFor(k) && (l.ordered || !orderedOnly) {
			l.wake()
		}
	}
}

// waitsFor reports whether a line of k's topic matches its queue and group. An empty group matches all.
func (l *line) waitsFor(k Key) bool {
	readsQueue := l.Queue == k.Queue || l.Queue == protocol.AllQueues
	return readsQueue && (k.Group == "" || k.Group == l.Group)
}

// wakeGroup wakes the lines of a group. An empty group stands for all groups.
func (w *waiters) wakeGroup(group string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, lines := range w.byTopic {
		for _, l := range lines {
			if group == "" || group == l.Group {
				l.wake()
			}
		}
	}
}

// pops returns the number of waiting pops of exactly this key.
func (w *waiters) pops(k Key) (n int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, l := range w.byTopic[k.Topic] {
		if l.Key == k && !l.notification {
			n += l.polls.Len()
		}
	}
	return n
}

// isFirst reports whether a poll leads its line.
func (w *waiters) isFirst(p *waiter) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return p.line.polls.Front() == p.place
}
