package deadline

import (
	"context"
	"sync"
	"sync/atomic"
	"time"
)

// Context is parent with an earlier deadline. It is a cheaper context.WithDeadline: the first call
// of Done creates the timer, and a request that is served at once never calls it. Set initializes
// it. After that it must not be copied, and is safe for concurrent use.
type Context struct {
	parent      context.Context
	deadline    time.Time // zero = none; only a cancellable one may have none
	cancellable bool

	waited    atomic.Pointer[waited] // created by the first Done
	cancelled atomic.Bool
	closed    atomic.Bool
	mu        sync.Mutex // serialises Done and Cancel
}

var _ context.Context = (*Context)(nil)

// waited is the real context behind a Context whose Done was called.
type waited struct {
	context.Context
	cancel context.CancelFunc
}

// Set initializes c with parent and deadline, or with parent's deadline if that is earlier. c must be new. A
// Context inside another one takes the outer one's parent, because the outer deadline is the later one.
func (c *Context) Set(parent context.Context, deadline time.Time) {
	if d, ok := parent.Deadline(); ok && d.Before(deadline) {
		deadline = d
	}
	if p, ok := parent.(*Context); ok && !p.cancellable {
		parent = p.parent
	}
	c.parent, c.deadline = parent, deadline
}

// SetCancellable is Set for a Context that Cancel ends before its deadline; a zero deadline leaves
// only parent's. It is no cheaper inside another one.
func (c *Context) SetCancellable(parent context.Context, deadline time.Time) {
	if d, ok := parent.Deadline(); ok && (deadline.IsZero() || d.Before(deadline)) {
		deadline = d
	}
	c.parent = parent
	c.deadline = deadline
	c.cancellable = true
}

// Cancel ends a Context that is cancellable, if it has not ended.
func (c *Context) Cancel() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.Err() != nil {
		return
	}
	c.cancelled.Store(true)
	if w := c.waited.Load(); w != nil {
		w.cancel()
	}
}

// Deadline implements context.Context; only a cancellable one may have none.
func (c *Context) Deadline() (time.Time, bool) { return c.deadline, !c.deadline.IsZero() }

// Parent returns c without its deadline, for callers that wait with their own timer, which is
// cheaper than Done. A cancellable Context is returned unchanged.
func (c *Context) Parent() context.Context {
	if c.cancellable {
		return c
	}
	return c.parent
}

// Value uses the real context once there is one: package context then finds it and needs no
// goroutine to follow a Context.
func (c *Context) Value(key any) any {
	if w := c.waited.Load(); w != nil {
		return w.Value(key)
	}
	return c.parent.Value(key)
}

// Err implements context.Context.
func (c *Context) Err() error {
	if err := c.parent.Err(); err != nil {
		return err
	}
	if c.cancelled.Load() {
		return context.Canceled
	}
	if !c.deadline.IsZero() && time.Until(c.deadline) <= 0 { // reads one clock, where time.Now reads two
		return context.DeadlineExceeded // another timer for this instant may have fired first
	}
	if w := c.waited.Load(); w != nil {
		return w.Err()
	}
	return nil
}

// Done implements context.Context. The first call creates the timer, if there is one.
func (c *Context) Done() <-chan struct{} {
	if w := c.waited.Load(); w != nil {
		return w.Done()
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	w := c.waited.Load()
	if w == nil {
		w = new(waited)
		if c.deadline.IsZero() {
			w.Context, w.cancel = context.WithCancel(c.parent)
		} else {
			w.Context, w.cancel = context.WithDeadline(c.parent, c.deadline)
		}
		c.waited.Store(w)
		if c.closed.Load() || c.cancelled.Load() {
			w.cancel()
		}
	}
	return w.Done()
}

// End releases the timer. Like a CancelFunc it must be called.
func (c *Context) End() {
	c.closed.Store(true) // first: either this sees the timer, or Done sees this
	if w := c.waited.Load(); w != nil {
		w.cancel()
	}
}
