package remoting

import (
	"maps"
	"slices"
	"sync"
)

// fileBudget limits the connections of all listeners of a Transport together, so that
// clients cannot take the file descriptors that the stores of the process need.
type fileBudget struct {
	limit func() int // of open files in the process; 0 = none

	mu        sync.Mutex // guards listeners; taken before a listener's mu
	listeners map[*listener]struct{}
}

// newFileBudget returns nil for a network whose connections are not files.
func newFileBudget(n Network) *fileBudget {
	if _, ok := n.(TCP); !ok {
		return nil
	}
	return &fileBudget{limit: openFileLimit, listeners: make(map[*listener]struct{})}
}

// connsWithin returns how many connections a limit of open files allows. The rest is half
// of a small limit and a quarter of a large one.
func connsWithin(files int) int { return files - max(min(files/2, 256), files/4) }

// silentStreams returns how many accepted streams of one listener may wait for their
// first bytes; 0 = any number. They count against the reserve.
func (b *fileBudget) silentStreams() int {
	if b == nil {
		return 0
	}
	return min((b.limit()+31)/32, 1024)
}

func (b *fileBudget) add(l *listener) {
	if b != nil {
		b.mu.Lock()
		defer b.mu.Unlock()
		b.listeners[l] = struct{}{}
	}
}

func (b *fileBudget) remove(l *listener) {
	if b != nil {
		b.mu.Lock()
		defer b.mu.Unlock()
		delete(b.listeners, l)
	}
}

// admit reports whether there is room for one more connection. To make room it evicts
// one, from the listener with the most that can spare one.
func (b *fileBudget) admit() bool {
	if b == nil {
		return true
	}
	files, total := b.limit(), 0
	conns := make(map[*listener]int)
	b.mu.Lock()
	for l := range b.listeners {
		conns[l] = l.conns()
		total += conns[l]
	}
	b.mu.Unlock()
	if files == 0 || total < connsWithin(files) {
		return true
	}
	busiest := slices.SortedFunc(maps.Keys(conns), func(x, y *listener) int { return conns[y] - conns[x] })
	return slices.ContainsFunc(busiest, (*listener).evict)
}
