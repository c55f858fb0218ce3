package client

import (
	"context"
	"sync"
	"time"
)

// flights runs work once for all callers that want the same thing at the same
// time. The zero value is ready.
type flights[T any] struct {
	mu sync.Mutex // guards m
	m  map[string]*flight[T]
}

type flight[T any] struct {
	done  chan struct{} // closed when what follows is set
	v     T
	err   error
	short bool // it failed because the deadline of the caller that started it passed
}

// do returns the result of work, which this call starts unless it is already in flight. work runs on a
// goroutine of c, so a waiter that leaves does not disturb the others. Its deadline is that of the starting
// caller, at most limit from now (0 = no limit). A waiter whose ctx ends returns ctx's error.
func (f *flights[T]) do(c *Client, ctx context.Context, key string, limit time.Duration, work func(context.Context) (T, error)) (T, error) {
	var none T
	for {
		if err := ctx.Err(); err != nil {
			return none, err
		}
		fl, mine := f.join(c, ctx, key, limit, work)
		if fl == nil {
			return none, c.errClosed()
		}
		select {
		case <-fl.done:
			if fl.short && !mine {
				continue // This caller has time left: retry with its own deadline.
			}
			return fl.v, fl.err
		case <-ctx.Done():
			return none, ctx.Err()
		}
	}
}

// join returns the flight for key, beginning one if there is none; nil after
// c's Close.
func (f *flights[T]) join(c *Client, ctx context.Context, key string, limit time.Duration, work func(context.Context) (T, error)) (fl *flight[T], mine bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if fl := f.m[key]; fl != nil {
		return fl, false
	}
	if !c.begin() {
		return nil, false
	}
	fl = &flight[T]{done: make(chan struct{})}
	if f.m == nil {
		f.m = make(map[string]*flight[T])
	}
	f.m[key] = fl
	own, hasDeadline := ctx.Deadline()
	go func() { // exits when work returns, at the latest when c.life ends
		defer c.running.Done()
		ctx, cancel := c.life, context.CancelFunc(func() {})
		if hasDeadline {
			ctx, cancel = context.WithDeadline(ctx, own)
		}
		v, err := limited(ctx, limit, work)
		short := err != nil && hasDeadline && !time.Now().Before(own)
		cancel()
		f.mu.Lock()
		delete(f.m, key)
		f.mu.Unlock()
		fl.v = v
		fl.err = err
		fl.short = short
		close(fl.done)
	}()
	return fl, true
}

func limited[T any](ctx context.Context, limit time.Duration, work func(context.Context) (T, error)) (T, error) {
	if limit > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, limit)
		defer cancel()
	}
	return work(ctx)
}
