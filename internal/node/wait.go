package node

import (
	"context"
	"time"

	"github.com/pocketmq/pocketmq/protocol"
)

// CloseTimeout limits how long a Close waits for user code.
const CloseTimeout = 10 * time.Second

// WaitUserCode waits for done, and returns ErrHandlersRunning after CloseTimeout.
func WaitUserCode(done <-chan struct{}) error {
	select {
	case <-done:
		return nil
	case <-time.After(CloseTimeout):
		return protocol.ErrHandlersRunning
	}
}

// Sleep waits for d, or returns the error of ctx if that ends first.
func Sleep(ctx context.Context, d time.Duration) error {
	if d <= 0 { // see internal/concurrency/timers
		return ctx.Err()
	}
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// MaxWallSleep limits a wait for a time of the wall clock. Timers do not count the time for which
// the machine is suspended, nor a step of the clock.
const MaxWallSleep = 10 * time.Second

// Every calls f at each multiple of d until ctx ends.
func Every(ctx context.Context, d time.Duration, f func(ctx context.Context, now time.Time)) {
	ticker := time.NewTicker(d)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case now := <-ticker.C:
			f(ctx, now)
		}
	}
}

// IsClosed reports whether c, on which nothing is ever sent, is closed.
func IsClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// Signal sends on a channel of capacity 1 unless a signal is already pending.
func Signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
