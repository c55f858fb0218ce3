package memnet

import (
	"context"
	"maps"
	"slices"
	"sync/atomic"
	"time"
)

// callCtx is a handler's context. It derives from the caller's, and also ends when either side of
// the session closes or the call returns. Only a handler that calls Done pays for the notification.
type callCtx struct {
	parent context.Context
	s      *session
	wait   atomic.Pointer[wait] // nil until Done is called; Network.finished after the call
}

var _ context.Context = (*callCtx)(nil)

// wait is the cancellable context behind a callCtx, created by the first call of Done. It is
// immutable.
type wait struct {
	ctx    context.Context
	cancel context.CancelFunc
	since  time.Time // when the handler began to wait
}

func (c *callCtx) Deadline() (time.Time, bool) { return c.parent.Deadline() }

func (c *callCtx) Done() <-chan struct{} { return c.waiter().ctx.Done() }

func (c *callCtx) Err() error {
	if w := c.wait.Load(); w != nil {
		return w.ctx.Err()
	}
	if c.s.dead.Load() || c.s.serverClosed() {
		return context.Canceled
	}
	return c.parent.Err()
}

// Value delegates to the cancellable context once there is one, so that contexts derived from c
// find it and need no goroutine to follow it.
func (c *callCtx) Value(key any) any {
	if w := c.wait.Load(); w != nil && w != c.s.net.finished {
		return w.ctx.Value(key)
	}
	return c.parent.Value(key)
}

func (c *callCtx) waiter() *wait {
	if w := c.wait.Load(); w != nil {
		return w
	}
	ctx, cancel := context.WithCancel(c.parent)
	w := &wait{ctx, cancel, time.Now()}
	if !c.wait.CompareAndSwap(nil, w) {
		cancel()
		return c.wait.Load()
	}
	c.s.watch(c, w)
	if c.wait.Load() != w {
		c.s.unwatch(c) // The call returned before it was watched.
	}
	return w
}

// finish ends c after its call has returned. It returns when the handler began to wait, or the zero
// time if it never did.
func (c *callCtx) finish() (since time.Time) {
	w := c.wait.Swap(c.s.net.finished)
	if w == nil {
		return time.Time{}
	}
	c.s.unwatch(c)
	w.cancel()
	return w.since
}

// watch cancels w when either side of s closes, or at once if one is closed.
func (s *session) watch(c *callCtx, w *wait) {
	s.mu.Lock()
	if s.waiting == nil {
		s.waiting = make(map[*callCtx]*wait)
	}
	s.waiting[c] = w
	s.mu.Unlock()
	if s.dead.Load() || s.serverClosed() {
		w.cancel()
	}
}

func (s *session) unwatch(c *callCtx) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.waiting, c)
}

// cancelCalls wakes the waiting handlers. Those that wait later see in watch that s is closed.
func (s *session) cancelCalls() {
	s.mu.Lock()
	waits := slices.Collect(maps.Values(s.waiting))
	s.mu.Unlock()
	for _, w := range waits {
		w.cancel()
	}
}
