package main

import (
	"context"
	"sync/atomic"
	"time"
)

// counter counts handled messages. One goroutine may wait for it.
type counter struct {
	count, target atomic.Int64
	reached       chan struct{} // capacity 1, so a signal before the wait is kept
}

func newCounter() *counter { return &counter{reached: make(chan struct{}, 1)} }

func (c *counter) add() {
	count := c.count.Add(1)
	if count != c.target.Load() {
		return
	}
	select {
	case c.reached <- struct{}{}:
	default:
	}
}

func (c *counter) await(ctx context.Context, target int64) error {
	c.target.Store(target)
	for c.count.Load() < target {
		select {
		case <-c.reached:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// rate waits for target messages, until consumeTime after start at the latest.
func (c *counter) rate(ctx context.Context, start time.Time, target int64) (float64, error) {
	limited, cancel := context.WithDeadline(ctx, start.Add(consumeTime))
	defer cancel()
	_ = c.await(limited, target) // a part of the messages also gives a rate
	return rateSince(start, c.count.Load()), ctx.Err()
}
