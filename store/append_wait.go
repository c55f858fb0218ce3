package store

import (
	"context"
	"time"
)

// maxSpaceWait is how long a message or a deletion waits for space in all, before it is refused.
const maxSpaceWait = 500 * time.Millisecond

// spaceDeadline returns the end of a batch's waits for space. They leave the caller half of its time,
// so that it gets the refusal and not a timeout.
func (b *Batch) spaceDeadline(ctx context.Context) time.Time {
	if b.waitsUntil.IsZero() {
		wait := maxSpaceWait
		if end, limited := ctx.Deadline(); limited {
			wait = min(wait, time.Until(end)/2)
		}
		b.waitsUntil = time.Now().Add(wait)
	}
	return b.waitsUntil
}

// remeasure awaits the writes in flight, and then a measurement. One that overlaps a write would count
// all appends of that period twice. A timeout is no error.
func (a *appender) remeasure(ctx context.Context, b *Batch) error {
	b.remeasured = true
	deadline := b.spaceDeadline(ctx)
	if !time.Now().Before(deadline) {
		return nil
	}
	writes, cancel := context.WithTimeout(ctx, time.Until(deadline)/2)
	defer cancel()
	_ = a.awaitLeaders(writes.Done()) // the measurement may help even if writes continue
	return a.guard.awaitMeasurement(ctx, time.Until(deadline))
}

// awaitCleaner lets a refused message wait for the next measurement while the cleaner is making room for it.
// It reports whether to try the message again.
func (a *appender) awaitCleaner(ctx context.Context, b *Batch, nextVerdict <-chan struct{}) bool {
	if !a.guard.ledger.state().Plan.MakesRoom {
		return false
	}
	left := time.Until(b.spaceDeadline(ctx))
	if left <= 0 {
		return false
	}
	timer := time.NewTimer(left)
	defer timer.Stop()
	select {
	case <-nextVerdict:
		return true
	case <-timer.C:
	case <-a.signals.janitorStop:
	case <-ctx.Done():
	}
	return false
}
