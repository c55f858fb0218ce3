package outbox

import (
	"context"
	"time"
)

const (
	firstCallLimit = 5 * time.Second
	maxCallLimit   = time.Minute
)

// call returns the result of a database call, or the error of ctx. It cancels a late call, warns and repeats
// it, so f must be idempotent. The limit doubles, so that a slow database still makes progress.
//
// Drivers do not always return when a context ends: lib/pq stays in the read of a dead connection, and
// SQLite waits for its lock. So f runs in a goroutine that call may leave behind, and must not write to shared memory.
func call[T any](ctx context.Context, log *warnings, f func(context.Context) (T, error)) (T, error) {
	type result struct {
		value T
		err   error
	}
	for limit := firstCallLimit; ctx.Err() == nil; limit = min(2*limit, maxCallLimit) {
		attempt, cancel := context.WithCancel(ctx)
		done := make(chan result, 1) // f may return after call
		go func() {
			value, err := f(attempt)
			done <- result{value, err}
		}()
		select {
		case r := <-done:
			cancel()
			return r.value, r.err
		case <-time.After(limit):
			log.warn("outbox: the database has not responded in time; the relay repeats the call", "waited", limit,
				"advice", "look for a long transaction, a lock on pocketmq_outbox or an exhausted connection pool")
		case <-ctx.Done():
		}
		cancel()
	}
	var none T
	return none, ctx.Err()
}
