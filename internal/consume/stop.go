package consume

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/protocol"
)

// errStopping is returned by a Shutdown whose ctx ended while it waited for another call.
var errStopping = errors.New("another Shutdown or Close is in progress")

// stopResult is the result of the call that stopped a run.
type stopResult struct {
	running error // user code has not returned
	lost    error // last offsets may not be stored
	waited  bool  // cancelled handlers have had CloseTimeout
}

// shutdown stops the run gracefully, or waits for the call that is stopping it.
func (r *run) shutdown(ctx context.Context) error {
	if r.halt() {
		r.drain(ctx)
	} else if !waitFor(ctx, r.stopped) {
		return r.cfg.opError("shutdown", fmt.Errorf("%w: %w", errStopping, ctx.Err()))
	}
	return joinErrors(r.result.running, r.result.lost)
}

// close stops the run, or cuts short the shutdown in progress. It is called at most once.
func (r *run) close() error {
	close(r.closing)
	if r.halt() {
		r.warn(r.finish(r.base, true, nil))
	}
	if <-r.stopped; r.result.waited {
		return r.result.running
	}
	return r.awaitCancelled()
}

// drain waits for the handlers of a halted run until ctx ends or Close is called, and then
// finishes the run. Meanwhile it commits what they finish.
func (r *run) drain(ctx context.Context) {
	endCommits := r.commitFinished(ctx)
	defer endCommits()
	var tried map[string]error
	select {
	case <-r.quiet:
		r.finish(ctx, false, nil)
		return
	case <-r.closing:
	case <-ctx.Done():
		tried = endCommits()
	}
	if node.IsClosed(r.closing) {
		r.finish(r.base, true, nil)
		return
	}
	handlers, callbacks, unfinished := r.left()
	r.cancelBacks()
	switch {
	case handlers > 0:
		r.result.running = r.cfg.opError("shutdown", fmt.Errorf("%d handlers cancelled while they ran, %d messages pulled but unfinished; "+
			"they will be redelivered, give Shutdown more time to avoid that: %w: %w", handlers, unfinished, protocol.ErrHandlersRunning, ctx.Err()))
	case callbacks > 0 && !node.IsClosed(r.quiet):
		r.result.running = r.cfg.opError("shutdown", fmt.Errorf("%s: %w: %w", r.stuck(), protocol.ErrHandlersRunning, ctx.Err()))
	}
	r.finish(ctx, handlers+callbacks == 0, tried) // without user code, the loops exit promptly
}

// finish leaves the group, publishes the result and returns the commits that failed. With wait,
// it first gives cancelled handlers CloseTimeout. tried has, by broker group, the error of an
// earlier commit that used up ctx; it explains a failure better than ctx's error.
func (r *run) finish(ctx context.Context, wait bool, tried map[string]error) []unstored {
	defer close(r.stopped)
	defer r.cancelBacks()
	r.cancelHandlers(protocol.ErrClosed)
	if wait {
		sendBacks := time.AfterFunc(min(leaveTimeout, r.cfg.CloseTimeout/2), r.cancelBacks)
		defer sendBacks.Stop()
		r.result.running, r.result.waited = r.awaitCancelled(), true
	}
	failed := r.leave(ctx)
	for i, u := range failed {
		failed[i].err = cmp.Or(tried[u.broker], u.err)
	}
	r.result.lost = r.lost(failed)
	return failed
}

// awaitCancelled waits up to CloseTimeout for the goroutines of a halted run.
func (r *run) awaitCancelled() error {
	ctx, cancel := context.WithTimeout(r.base, r.cfg.CloseTimeout)
	defer cancel()
	if waitFor(ctx, r.quiet) {
		return nil
	}
	return r.cfg.opError("close", fmt.Errorf("%s %v after their context was cancelled; return when it ends, or raise CloseTimeout: %w",
		r.stuck(), r.cfg.CloseTimeout, protocol.ErrHandlersRunning))
}

// stuck names the user code that keeps a halted run from exiting.
func (r *run) stuck() string {
	if n, _, _ := r.left(); n > 0 {
		return fmt.Sprintf("%d handlers have not returned", n)
	}
	return "a strategy or OnRebalanced has not returned"
}

// waitFor waits until done is closed or ctx ends, and reports whether done is closed.
func waitFor(ctx context.Context, done <-chan struct{}) bool {
	select {
	case <-done:
	case <-ctx.Done():
	}
	return node.IsClosed(done)
}
