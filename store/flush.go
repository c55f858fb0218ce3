package store

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"runtime"
	"sync"
	"sync/atomic"
	"time"
)

// flusher is the goroutine that callers wait for. It does every fsync of the log, closes the WALs of full files,
// repairs the store and reports fencing. Synchronous appends join its next round, so they can time out while an fsync
// hangs. Close, Kill, PowerOff and Discard stop it and wait for it.
type flusher struct {
	base
	dispatcher   *dispatcher
	checkpointer *checkpointer
	guard        *diskGuard
	repair       func(stop <-chan struct{}) error // hook: appender.repair

	stop      chan struct{} // closed once
	done      chan struct{} // closed when the goroutine has exited
	finalSync bool          // sync once more before exiting; set before stop is closed

	// armed means that the flusher knows of unsynced data and will sync it
	// within the interval. Set by the leader, cleared before a sync begins.
	armed atomic.Bool
	// urgent means that the flusher must sync before the interval ends.
	urgent atomic.Bool

	// busy is set while an fsync runs, and is closed afterwards.
	busy atomic.Pointer[chan struct{}]
	// served and took describe the last sync that had waiters: their number, and its duration in nanoseconds.
	served, took atomic.Int64

	mu struct {
		sync.Mutex
		groups  []*group // written, waiting for their sync
		waiters int      // callers in groups
		repairs []*repairRequest
		closed  bool // the flusher accepts no more groups
	}

	fenceReported bool // Config.Fenced has been called; owned by the goroutine

	backpressure backpressure
	timers       sync.Pool
}

// This many unsynced bytes start a sync early, because unsynced files stay open and in memory. Readers of the tail
// benefit from that memory.
const (
	maxUnsynced       = 32 << 20
	maxUnsyncedUnread = 4 << 20
)

// noteWritten schedules the flusher's and the janitor's work after a write. Only the leader calls it. rolled means
// that the write started a file.
func (f *flusher) noteWritten(rolled bool) {
	if f.cfg.Throwaway {
		if rolled { // a full file to close
			f.signals.wakeFlusher()
		}
	} else if !f.armed.Load() && !f.armed.Swap(true) { // the first write since a sync began
		f.signals.wakeFlusher()
	}
	if rolled && !f.cfg.Throwaway {
		f.startBackpressure() // before waking the flusher, which ends it
		limit := int64(maxUnsyncedUnread)
		if f.log.WasRead.Swap(false) {
			limit = maxUnsynced
		}
		if bytes, _ := f.log.Unsynced(); bytes > limit || f.backpressure.on.Load() {
			f.syncEarly()
		}
	}
	if rolled && f.cfg.RetentionBytes > 0 && f.log.Size() > f.cfg.RetentionBytes {
		f.signals.wakeJanitor()
	}
	if f.log.HalfFull() {
		f.signals.prepareDue.Store(true)
		f.signals.wakeJanitor()
	}
}

// syncEarly starts a sync before the interval ends. It does not wait.
func (f *flusher) syncEarly() {
	f.urgent.Store(true)
	f.signals.wakeFlusher()
}

// enqueueSync adds a written group to the next sync.
func (f *flusher) enqueueSync(g *group) {
	f.mu.Lock()
	closed := f.mu.closed
	if !closed {
		f.mu.groups = append(f.mu.groups, g)
		f.mu.waiters += g.waiters
	}
	f.mu.Unlock()
	if closed {
		g.flushErr = ErrClosed
		close(g.synced)
		return
	}
	f.signals.wakeFlusher()
}

// awaitSync waits until the group is synced. position is that of the caller's last record.
func (f *flusher) awaitSync(ctx context.Context, g *group, position int64) error {
	if f.soon(g.synced) {
		return cmp.Or(g.err, g.flushErr)
	}
	timer := f.newTimer(f.cfg.FlushTimeout - f.unwatched())
	defer f.putTimer(timer)
	for {
		select {
		case <-g.synced:
			return cmp.Or(g.err, g.flushErr)
		case <-ctx.Done():
			return ctx.Err()
		case <-timer.C:
			if f.log.Written() >= position {
				return fmt.Errorf("store: position %d is written but not synced after %v: %w", position, f.cfg.FlushTimeout, ErrFlushTimeout)
			}
			timer.Reset(f.cfg.FlushTimeout)
		}
	}
}

// await receives from c, or returns the error of ctx.
func (f *flusher) await(ctx context.Context, c <-chan struct{}) error {
	if f.soon(c) {
		return nil
	}
	select {
	case <-c:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// unwatched is how long an append waits for a write or a sync before it watches its context. Most need no longer, and
// Done of a request's context costs a fifth of a send. With disk faults it is 0, so that tests see exact times.
func (f *flusher) unwatched() time.Duration {
	const usual = 5 * time.Millisecond
	if f.log.Faults.Active() || f.cfg.FlushTimeout <= usual {
		return 0
	}
	return usual
}

// soon reports whether it received from c within the unwatched time.
func (f *flusher) soon(c <-chan struct{}) bool {
	timer := f.newTimer(f.unwatched())
	defer f.putTimer(timer)
	select {
	case <-c:
		return true
	case <-timer.C:
		return false
	}
}

func (f *flusher) newTimer(d time.Duration) *time.Timer {
	if timer, ok := f.timers.Get().(*time.Timer); ok {
		timer.Reset(d)
		return timer
	}
	return time.NewTimer(d)
}

func (f *flusher) putTimer(timer *time.Timer) {
	timer.Stop()
	f.timers.Put(timer)
}

// Sync waits until all earlier appends are durable. It does nothing in an ephemeral store.
// Errors: [ErrFenced], [ErrClosed] and the error of ctx.
func (s *Store) Sync(ctx context.Context) error { return s.flusher.sync(ctx) }

func (f *flusher) sync(ctx context.Context) error {
	if f.health.closed.Load() {
		return ErrClosed
	}
	done := f.log.Synced()
	if f.cfg.dispatchesAfterSync() {
		done = f.dispatcher.dispatched.Load()
	}
	if f.cfg.Throwaway || done >= f.log.Written() {
		return nil
	}
	g := &group{waiters: 1, synced: make(chan struct{})}
	f.enqueueSync(g)
	select {
	case <-g.synced:
		return g.flushErr
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (f *flusher) run() {
	defer close(f.done)
	var flush <-chan time.Time // nil while there is nothing to wait for
	for {
		due := false
		select {
		case <-f.signals.flusherWake:
			due = f.urgent.Swap(false)
		case <-flush:
			flush, due = nil, true
		case <-f.stop:
			f.finish()
			return
		}
		if !f.log.Faults.AwaitRelease(f.stop) {
			f.finish()
			return
		}
		if f.armed.Load() && flush == nil {
			flush = time.After(f.cfg.FlushInterval)
		}
		f.flush(due)
		f.endBackpressure(false)
		f.serveRepairs()
		if !f.cfg.Throwaway && (f.checkpointer.wanted() || f.checkpointer.markWanted()) && !f.signals.checkpointDue.Swap(true) {
			f.signals.wakeJanitor()
		}
		f.reportFenced()
	}
}

// shutDown stops the goroutine, after one more fsync if sync is set, and waits for it.
func (f *flusher) shutDown(sync bool) {
	f.finalSync = sync
	close(f.stop)
	<-f.done
}

// finish serves the remaining waiters, and syncs if the store is closing cleanly.
func (f *flusher) finish() {
	f.mu.Lock()
	f.mu.closed = true
	f.mu.Unlock()
	if f.finalSync {
		f.flush(true)
	}
	f.endBackpressure(true)
	for _, g := range f.take() {
		g.flushErr = ErrClosed
		close(g.synced)
	}
	f.mu.Lock()
	repairs := f.mu.repairs
	f.mu.Unlock()
	for _, r := range repairs {
		r.err = ErrClosed
		close(r.done)
	}
	f.reportFenced()
}

// flush syncs if a caller waits or the interval has ended, and then closes the files that are full and synced.
func (f *flusher) flush(due bool) {
	f.gather()
	groups := f.take()
	var err error
	if len(groups) > 0 || due {
		busy := make(chan struct{})
		f.busy.Store(&busy)
		f.armed.Store(false) // before the sync reads the written position
		begin := time.Now()
		err = f.syncLog()
		if len(groups) > 0 {
			f.took.Store(int64(time.Since(begin)))
		}
		f.busy.Store(nil)
		defer close(busy) // after the waiters are notified
	}
	if len(groups) > 0 || due || f.cfg.Throwaway {
		if e := f.log.CloseFull(); e != nil && err == nil {
			err = f.health.fence(fmt.Errorf("close a full file: %w", e))
		}
	}
	for _, g := range groups {
		g.flushErr = err
		close(g.synced)
	}
}

// syncLog syncs the log, unless an fsync has failed: a second one could succeed although the kernel dropped the data.
func (f *flusher) syncLog() error {
	if f.health.syncFailed.Load() {
		return f.health.err()
	}
	switch err := f.log.Sync(); {
	case errors.Is(err, ErrClosed):
		return err
	case err != nil:
		f.health.syncFailed.Store(true)
		return f.health.fence(fmt.Errorf("sync: %w", err))
	}
	if f.cfg.Synced != nil && !f.cfg.Throwaway {
		f.cfg.Synced(f.log.Synced())
	}
	return f.dispatcher.dispatchSynced()
}

// gather yields while more appenders start to wait, if the last sync served several: they return together.
func (f *flusher) gather() {
	for range maxGather {
		f.mu.Lock()
		before := f.mu.waiters
		f.mu.Unlock()
		if before == 0 || f.served.Load() <= 1 {
			return
		}
		runtime.Gosched()
		f.mu.Lock()
		after := f.mu.waiters
		f.mu.Unlock()
		if after == before {
			return
		}
	}
}

func (f *flusher) take() []*group {
	f.mu.Lock()
	defer f.mu.Unlock()
	groups := f.mu.groups
	if len(groups) > 0 {
		f.served.Store(int64(f.mu.waiters))
	}
	f.mu.groups, f.mu.waiters = nil, 0
	return groups
}

// reportFenced calls Config.Fenced once.
func (f *flusher) reportFenced() {
	err := f.health.fenced.Load()
	if err == nil || f.fenceReported {
		return
	}
	f.fenceReported = true
	if f.cfg.Fenced != nil {
		f.cfg.Fenced(*err)
	}
}
