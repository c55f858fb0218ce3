package access

import (
	"context"
	"errors"

	"github.com/pocketmq/pocketmq/protocol"
)

// watch is an authorization that lasts: that of a long poll, a group member or a queue lock.
type watch struct {
	check  func() error
	revoke func(denial error)
}

// Revocable reports whether the caller has a runtime account.
func (c *Caller) Revocable() bool { return c != nil && c.account != nil && c.account.runtime }

// Watch calls revoke once, as soon as rule denies q to the caller. That is before the change is
// confirmed, and may be before Watch returns. revoke must not block. The rule does not run after
// stop has returned, but revoke may.
func (c *Caller) Watch(rule Rule, q protocol.Request, revoke func(denial error)) (stop func()) {
	if !c.Revocable() {
		return func() {}
	}
	s, w := c.policy.store, &watch{func() error { return c.Authorize(rule, q) }, revoke}
	s.mu.Lock()
	if s.watches[c.name] == nil {
		s.watches[c.name] = make(map[*watch]bool)
	}
	s.watches[c.name][w] = true
	s.mu.Unlock()
	if s.account(c.name) != c.account && w.check() != nil { // a change has overtaken the request
		s.recheck(c.name)
	}
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.watches[c.name], w)
		if len(s.watches[c.name]) == 0 {
			delete(s.watches, c.name)
		}
	}
}

// Guard runs an authorized request that may wait. If rule denies it meanwhile, the context of serve
// ends and the result is the denial.
func (c *Caller) Guard(ctx context.Context, rule Rule, q protocol.Request, serve func(context.Context) error) error {
	if !c.Revocable() {
		return serve(ctx)
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer c.Watch(rule, q, cancel)()
	err := serve(ctx)
	if err != nil { // another watch may have caused it
		if denial := c.Authorize(rule, q); denial != nil {
			return denial
		}
	}
	if denial := context.Cause(ctx); errors.Is(denial, protocol.ErrAccessDenied) {
		return denial
	}
	return err
}

// recheck revokes the watches that an account no longer passes.
func (s *Store) recheck(name string) {
	denials := make(map[*watch]error)
	s.mu.Lock()
	for w := range s.watches[name] {
		if err := w.check(); errors.Is(err, protocol.ErrAccessDenied) {
			denials[w] = err
			delete(s.watches[name], w)
		}
	}
	s.mu.Unlock()
	for w, err := range denials {
		w.revoke(err)
	}
}
