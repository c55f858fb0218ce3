package mqtest

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/pocketmq/pocketmq/internal/cluster/clusterwait"
	"github.com/pocketmq/pocketmq/internal/cluster/testwait"
)

// virtualTimeout is how long the helpers wait in a bubble. It outlasts 16 retries at the default
// delay levels.
const virtualTimeout = 6 * time.Hour

// errTestFailed ends the waits of a test that has already failed.
var errTestFailed = errors.New("the test has already failed")

// WithTimeout returns t with a timeout for each helper that it is passed to:
//
//	mqtest.WaitConsumed(mqtest.WithTimeout(t, 2*time.Minute), c, "billing")
//
// The default is 45 s, or 6 h in a synctest bubble. With its own timeout a wait ends early
// only if the test has failed. A d that is not positive fails the test immediately.
func WithTimeout(t testing.TB, d time.Duration) testing.TB {
	t.Helper()
	if d <= 0 {
		t.Fatalf("mqtest: the timeout is %v, must be positive", d)
	}
	if inner, ok := t.(timed); ok {
		t = inner.TB
	}
	return timed{t, d}
}

type timed struct {
	testing.TB
	limit time.Duration
}

// waitContext limits a helper, and leaves the test time to print a failure.
func waitContext(t testing.TB) (context.Context, context.CancelFunc) {
	ctx, virtual, limit := context.WithoutCancel(t.Context()), clusterwait.InBubble(), testwait.Timeout // helpers also work in a Cleanup
	if own, ok := t.(timed); ok {
		t, limit = own.TB, own.limit
	} else if virtual {
		limit = virtualTimeout
	}
	if t, ok := t.(interface{ Deadline() (time.Time, bool) }); ok && !virtual {
		if end, ok := t.Deadline(); ok {
			limit = min(limit, time.Until(end)*3/4)
		}
	}
	return context.WithTimeout(ctx, limit)
}

// watch is waitContext for a helper that waits for the code under test. The context also
// ends, with a cause, when the test has failed or diagnose returns an error. diagnose may be
// nil. It is not used with WithTimeout, or in a bubble, where hours may pass as intended.
func watch(t testing.TB, diagnose testwait.Diagnosis) (_ context.Context, stop func()) {
	ctx, release := waitContext(t)
	if _, own := t.(timed); own || clusterwait.InBubble() {
		diagnose = nil
	}
	ctx, end := testwait.Watch(ctx, diagnose, func() error {
		if t.Failed() {
			return errTestFailed
		}
		return nil
	})
	return ctx, func() {
		end()
		release()
	}
}
