package node

import (
	"context"
	"errors"
	"sync"
	"time"
)

// Tasks is a set of goroutines that share a context and are joined together.
type Tasks struct {
	ctx    context.Context
	cancel context.CancelCauseFunc
	wg     sync.WaitGroup

	mu       sync.Mutex // guards the fields below; leaf
	running  int
	stopping bool
}

// NewTasks returns an empty set whose context also ends with parent.
func NewTasks(parent context.Context) *Tasks {
	t := &Tasks{}
	t.ctx, t.cancel = context.WithCancelCause(parent)
	return t
}

// Context returns the context of the tasks.
func (t *Tasks) Context() context.Context { return t.ctx }

// Go starts a task. It does nothing if Stop has been called and no task is left, because
// nothing would join it.
func (t *Tasks) Go(f func(context.Context)) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.stopping && t.running == 0 { // wg must not leave zero during its Wait
		return
	}
	t.running++
	t.wg.Go(func() {
		defer func() {
			t.mu.Lock()
			defer t.mu.Unlock()
			t.running--
		}()
		f(t.ctx)
	})
}

// Every starts a task that calls f at each multiple of d.
func (t *Tasks) Every(d time.Duration, f func(ctx context.Context, now time.Time)) {
	t.Go(func(ctx context.Context) { Every(ctx, d, f) })
}

// Cancel ends the context without waiting. The first cause counts.
func (t *Tasks) Cancel(cause error) { t.cancel(cause) }

// Stop cancels the tasks and waits for them. A nil set has none.
func (t *Tasks) Stop(cause error) {
	if t != nil {
		t.mu.Lock()
		t.stopping = true
		t.mu.Unlock()
		t.cancel(cause)
		t.wg.Wait()
	}
}

// Each calls f for all elements concurrently and joins the errors.
func Each[T any](list []T, f func(T) error) error {
	if len(list) == 1 {
		return f(list[0])
	}
	errs := make([]error, len(list))
	var wg sync.WaitGroup
	for i, v := range list {
		wg.Go(func() { errs[i] = f(v) })
	}
	wg.Wait()
	return errors.Join(errs...)
}
