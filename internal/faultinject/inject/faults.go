package inject

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pocketmq/pocketmq/internal/faultinject/faulttarget"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/protocol"
)

// Fault has the fields of pocketmq.Fault, which documents them.
type Fault struct {
	Code                     protocol.Code
	Node, From, Topic, Group string
	Times                    int

	Err             error
	Drop, DropReply bool
	Delay           time.Duration
}

// Faults are the injected faults of one cluster.
type Faults struct {
	list  atomic.Pointer[[]*Handle] // copied on write, so that Match takes no lock
	mu    sync.Mutex                // serialises changes of list, and guards the fields below
	nodes []string                  // see Nodes
	names map[Name]*atomic.Bool     // whether a request has had the name; see TakeUnused
}

// Name is the Topic or Group of a fault.
type Name struct {
	Of    string // "topic" or "group"
	Value string
}

// Any reports whether a fault is injected. s may be nil.
func (s *Faults) Any() bool {
	if s == nil {
		return false
	}
	list := s.list.Load()
	return list != nil && len(*list) > 0
}

// Add injects a fault. Faults added earlier take precedence.
func (s *Faults) Add(f Fault) *Handle {
	h := &Handle{fault: f, set: s, changed: make(chan struct{})}
	s.update(func(list []*Handle) []*Handle {
		if f.Node != "" && !slices.Contains(s.nodes, f.Node) {
			s.nodes = append(s.nodes, f.Node)
		}
		h.topicUsed, h.groupUsed = s.trackLocked(Name{"topic", f.Topic}), s.trackLocked(Name{"group", f.Group})
		return append(list, h)
	})
	return h
}

// Reset removes all faults, and forgets their selectors.
func (s *Faults) Reset() {
	s.mu.Lock()
	handles := s.handles()
	s.nodes, s.names = nil, nil
	s.mu.Unlock()
	for _, h := range handles {
		h.Remove()
	}
}

// Nodes returns the Node selectors of all faults, including removed ones.
func (s *Faults) Nodes() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.nodes)
}

// TakeUnused returns the names that no request has had while their fault was injected. It returns
// each once, and includes those of removed faults.
func (s *Faults) TakeUnused() (unused []Name) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for name, used := range s.names {
		if name.Value != "" && !used.Swap(true) {
			unused = append(unused, name)
		}
	}
	slices.SortFunc(unused, func(a, b Name) int { return cmp.Compare(a.Of+a.Value, b.Of+b.Value) })
	return unused
}

func (s *Faults) trackLocked(name Name) *atomic.Bool {
	if s.names == nil {
		s.names = make(map[Name]*atomic.Bool)
	}
	s.names[name] = cmp.Or(s.names[name], new(atomic.Bool))
	return s.names[name]
}

func (s *Faults) update(change func([]*Handle) []*Handle) {
	s.mu.Lock()
	defer s.mu.Unlock()
	list := change(slices.Clone(s.handles()))
	s.list.Store(&list)
}

func (s *Faults) handles() []*Handle {
	if list := s.list.Load(); list != nil {
		return *list
	}
	return nil
}

// Match returns the fault that acts on a request, or nil, and counts the hit.
// A nil *Faults matches nothing.
func (s *Faults) Match(server, caller string, q protocol.Info) (first *Fault) {
	if s == nil {
		return nil
	}
	for _, h := range s.handles() {
		f := &h.fault
		if f.Topic == q.Topic {
			h.topicUsed.Store(true)
		}
		if f.Group == q.Group {
			h.groupUsed.Store(true)
		}
		if first == nil && f.selects(server, caller, q) && h.claim() {
			first = f
		}
	}
	return first
}

// Selects reports whether Match would return a fault. It counts nothing.
func (s *Faults) Selects(server, caller string, q protocol.Info) bool {
	return s.anyActive(func(f *Fault) bool { return f.selects(server, caller, q) })
}

// SelectsCode reports whether a fault may act on some request with a code.
func (s *Faults) SelectsCode(code protocol.Code) bool {
	return s.anyActive(func(f *Fault) bool { return selects(f.Code, code) })
}

// Loses reports whether a fault at some server may lose a request or its response, or delay it by limit or more.
func (s *Faults) Loses(caller string, q protocol.Info, limit time.Duration) bool {
	return s.anyActive(func(f *Fault) bool {
		dropped := f.Err == nil && (f.Drop || f.DropReply)
		return (dropped || f.Delay >= limit) && f.selectsRequest(caller, q)
	})
}

func (s *Faults) anyActive(is func(*Fault) bool) bool {
	return s != nil && slices.ContainsFunc(s.handles(), func(h *Handle) bool {
		h.mu.Lock()
		defer h.mu.Unlock()
		return h.activeLocked() && is(&h.fault)
	})
}

func (f *Fault) selects(server, caller string, q protocol.Info) bool {
	return selectsNode(f.Node, server) && f.selectsRequest(caller, q)
}

func (f *Fault) selectsRequest(caller string, q protocol.Info) bool {
	return selects(f.Code, q.Code) && selectsNode(f.From, caller) && selects(f.Topic, q.Topic) && selects(f.Group, q.Group)
}

// selects reports whether a selector is unset or equals v.
func selects[T comparable](selector, v T) bool {
	var unset T
	return selector == unset || selector == v
}

func selectsNode(selector, name string) bool {
	return selector == "" || faulttarget.Matches(selector, name)
}

// ServeFunc serves a request that a fault lets through.
type ServeFunc func(context.Context, protocol.Request) (any, error)

// Apply serves q subject to the fault. A one-way request never blocks its caller:
// if it is delayed, it is served on one of tasks.
func (f *Fault) Apply(ctx context.Context, q protocol.Request, tasks *node.Tasks, serve ServeFunc) (any, error) {
	if f.Delay > 0 && q.Info().Oneway {
		own := protocol.DetachRequest(q)
		tasks.Go(func(ctx context.Context) { _, _ = f.apply(ctx, own, serve) })
		return nil, nil
	}
	return f.apply(ctx, q, serve)
}

func (f *Fault) apply(ctx context.Context, q protocol.Request, serve ServeFunc) (any, error) {
	if f.Delay > 0 {
		if err := node.Sleep(ctx, f.Delay); err != nil {
			return nil, err
		}
	}
	switch {
	case f.Err != nil:
		if e, _ := errors.AsType[*protocol.Error](f.Err); e != nil {
			return nil, &protocol.Error{Code: e.Code, Remark: e.Remark}
		}
		return nil, protocol.Errorf(protocol.SystemError, "%v", f.Err)
	case f.Drop:
	case f.DropReply:
		_, _ = serve(ctx, q)
	default:
		return serve(ctx, q)
	}
	if q.Info().Oneway {
		return nil, nil
	}
	<-ctx.Done()
	return nil, ctx.Err()
}

// Handle counts the hits of one fault.
type Handle struct {
	fault Fault
	set   *Faults

	topicUsed, groupUsed *atomic.Bool // in set.names

	mu      sync.Mutex // guards the fields below
	hits    int
	removed bool
	changed chan struct{} // closed and replaced at each hit, closed by Remove
}

// Hits returns the number of matched requests.
func (h *Handle) Hits() int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.hits
}

// Wait blocks until the fault has that many hits, is removed, or ctx ends.
func (h *Handle) Wait(ctx context.Context, hits int) error {
	for {
		h.mu.Lock()
		have := h.hits
		removed := h.removed
		changed := h.changed
		h.mu.Unlock()
		switch {
		case removed:
			return fmt.Errorf("fault removed after %d hits, while waiting for %d", have, hits)
		case have >= hits:
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return fmt.Errorf("waiting for hit %d of a fault, %d so far: %w", hits, have, ctx.Err())
		}
	}
}

// Remove ends the fault.
func (h *Handle) Remove() {
	h.set.update(func(list []*Handle) []*Handle {
		return slices.DeleteFunc(list, func(other *Handle) bool { return other == h })
	})
	h.mu.Lock()
	defer h.mu.Unlock()
	if !h.removed {
		h.removed = true
		close(h.changed)
	}
}

// claim counts a hit. It returns false once the fault is used up or removed.
func (h *Handle) claim() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if !h.activeLocked() {
		return false
	}
	h.hits++
	close(h.changed)
	h.changed = make(chan struct{})
	return true
}

func (h *Handle) activeLocked() bool {
	return !h.removed && (h.fault.Times <= 0 || h.hits < h.fault.Times)
}
