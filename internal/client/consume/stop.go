package consume

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// handBackTime is how long a Shutdown whose ctx has ended waits for cancelled handlers, and then for
// brokers, if other members would otherwise have to wait for an invisible time or a lock.
const handBackTime = 500 * time.Millisecond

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
		r.commits.warn(r.finish(r.tasks.base, true, nil))
	}
	<-r.stopped
	if r.result.waited {
		return r.result.running
	}
	return r.awaitCancelled()
}

// halt stops the loops, lets idle workers exit, and reports whether this was the first call.
func (r *run) halt() (first bool) {
	if first = r.tasks.halt(); first {
		r.popper.renewAll()
	}
	r.table.work.Broadcast() // waiters check halted under the mutex, so none misses this
	return first
}

// drain waits for the handlers of a halted run until ctx ends or Close is called, and then
// finishes the run. Meanwhile it commits what they finish.
func (r *run) drain(ctx context.Context) {
	endCommits := r.commits.commitFinished(ctx)
	defer endCommits()
	var tried map[string]error
	r.watchDrain(ctx)
	select {
	case <-r.tasks.exited:
		r.finish(ctx, false, nil)
		return
	case <-r.closing:
	case <-ctx.Done():
		tried = endCommits()
	}
	if node.IsClosed(r.closing) {
		r.finish(r.tasks.base, true, nil)
		return
	}
	handlers, callbacks, unfinished := r.left()
	switch {
	case handlers > 0:
		r.result.running = r.cfg.opError("shutdown", fmt.Errorf("%d handlers cancelled while they ran, %d messages pulled but unfinished; "+
			"they will be redelivered, give Shutdown more time to avoid that: %w: %w", handlers, unfinished, protocol.ErrHandlersRunning, ctx.Err()))
	case callbacks > 0 && !node.IsClosed(r.tasks.exited):
		r.result.running = r.cfg.opError("shutdown", fmt.Errorf("%s: %w: %w", r.stuck(), protocol.ErrHandlersRunning, ctx.Err()))
	}
	switch {
	case r.popper.holdsMessages():
		r.tasks.cancelHandlers(protocol.ErrClosed)
		r.awaitExit(handBackTime)
		r.popper.abandon("")
		r.awaitExit(handBackTime)
	case r.locks.enabled && handlers > 0:
		r.tasks.cancelHandlers(protocol.ErrClosed)
		r.awaitExit(handBackTime)
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(r.tasks.base, handBackTime) // to unlock the queues
		defer cancel()
	}
	r.tasks.cancelSettle()
	r.finish(ctx, handlers+callbacks == 0, tried) // without user code, the loops exit promptly
}

// awaitExit reports whether the goroutines of a halted run exit within a time.
func (r *run) awaitExit(limit time.Duration) bool {
	ctx, cancel := context.WithTimeout(r.tasks.base, limit)
	defer cancel()
	return waitFor(ctx, r.tasks.exited)
}

// finish leaves the group, publishes the result and returns the commits that failed. With wait,
// it first gives cancelled handlers CloseTimeout. tried has, by broker group, the error of an
// earlier commit that used up ctx; it explains a failure better than ctx's error.
func (r *run) finish(ctx context.Context, wait bool, tried map[string]error) []failedCommit {
	defer close(r.stopped)
	defer r.failures.close()
	defer r.tasks.cancelSettle()
	r.tasks.cancelHandlers(protocol.ErrClosed)
	if wait {
		sendBacks := time.AfterFunc(min(leaveTimeout, r.cfg.CloseTimeout/2), r.tasks.cancelSettle)
		defer sendBacks.Stop()
		r.result.running, r.result.waited = r.awaitCancelled(), true
	}
	failed := r.leave(ctx)
	for i, u := range failed {
		failed[i].err = cmp.Or(tried[u.broker], u.err)
	}
	r.result.lost = r.commits.lost(failed)
	return failed
}

// awaitCancelled waits up to CloseTimeout for the goroutines of a halted run.
func (r *run) awaitCancelled() error {
	if r.awaitExit(r.cfg.CloseTimeout) {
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

// leave commits finished messages, unlocks the queues and unregisters the member. If ctx has no
// deadline, it takes at most leaveTimeout. Results of handlers that still run are ignored from now
// on. It returns the commits that failed.
func (r *run) leave(ctx context.Context) []failedCommit {
	r.tasks.endLocks()
	r.tasks.endLate()
	r.table.mu.Lock()
	queues := make([]*heldQueue, 0, len(r.table.held)+len(r.table.leaving))
	var free []message.Queue // no handler runs, so they may be unlocked
	for h := range r.table.leaving {
		r.commits.dropLocked(h)
		queues = append(queues, h)
	}
	for q, h := range r.table.held {
		r.commits.dropLocked(h)
		r.table.unholdLocked(q)
		queues = append(queues, h)
	}
	for _, h := range queues {
		if !h.busyLocked() {
			free = append(free, h.queue)
		}
	}
	free = slices.AppendSeq(free, maps.Keys(r.locks.unknown))
	r.redelivery.retries = nil
	r.table.mu.Unlock()

	if _, ok := ctx.Deadline(); !ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, leaveTimeout)
		defer cancel()
	}
	r.locks.regain(ctx, queues)
	failed := r.commits.commitAll(ctx, queues)
	r.locks.unlock(ctx, free)
	r.unregister(ctx)
	return failed
}

// abandon undoes a failed join, which has pulled nothing and started no goroutine.
func (r *run) abandon() {
	r.tasks.cancel()
	r.tasks.cancelHandlers(protocol.ErrClosed)
	r.tasks.endLocks()
	r.tasks.endLate()
	r.tasks.cancelSettle()
	ctx, cancel := context.WithTimeout(r.tasks.base, startLeaveTimeout)
	defer cancel()
	r.table.mu.Lock()
	queues := slices.AppendSeq(slices.Collect(maps.Keys(r.table.held)), maps.Keys(r.locks.unknown))
	r.table.mu.Unlock()
	r.locks.unlock(ctx, queues)
	r.unregister(ctx)
}

// unregister removes the member from its group at the brokers and stops watching routes.
func (r *run) unregister(ctx context.Context) {
	if r.subs.member() {
		r.cfg.client.Unregister(ctx, "", r.cfg.Group)
	}
	r.rebalancer.unwatchAll()
}

// left counts the running handlers, the other running user code and the unfinished messages.
func (r *run) left() (handlers, callbacks, unfinished int) {
	r.table.mu.Lock()
	defer r.table.mu.Unlock()
	for _, h := range r.table.held {
		unfinished += h.pq.count
	}
	return r.tasks.handlers, r.tasks.callbacks, unfinished
}

// joinErrors is errors.Join with a text of one line.
func joinErrors(errs ...error) error {
	errs = slices.DeleteFunc(errs, func(err error) bool { return err == nil })
	if len(errs) == 0 {
		return nil
	}
	err := errs[0]
	for _, next := range errs[1:] {
		err = fmt.Errorf("%w; %w", err, next)
	}
	return err
}
