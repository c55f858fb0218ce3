package store

import (
	"context"
	"fmt"
)

// A repair does what reopening does, in place and without a scan, because the WALs' memory holds
// every acknowledged record. The flusher runs it, so no fsync is concurrent:
//
//  1. Wait for the last leader. Appends are refused.
//  2. Rewrite what is not known to be synced, because a failed fsync may have dropped it.
//  3. Truncate the last file to the acknowledged records, removing a partial write.
//  4. Sync, read back and verify those records.
//  5. Reopen the last file's WAL, whose memory differs from the file, and resume after it.
//
// A failed step leaves the store fenced and unchanged, so the repair can be repeated.

// repairRequest is one call of Repair.
type repairRequest struct {
	done chan struct{} // closed when err is set
	err  error
}

// Repair makes a fenced store accept appends again, as reopening it would. It loses no acknowledged
// record, and reads continue meanwhile. It does nothing if the store is not fenced.
//
// If a write failed for lack of space or file descriptors, the store repairs itself within
// Config.CleanInterval after they become available. After any other failure, call Repair once the
// disk is healthy.
//
// Errors: [ErrFenced] with the cause, which leaves the store unchanged; [ErrReadOnly]; [ErrClosed];
// the error of ctx, after which the repair may still complete.
func (s *Store) Repair(ctx context.Context) error {
	if s.health.closed.Load() {
		return ErrClosed
	}
	if s.health.readOnly != nil {
		return s.health.readOnly
	}
	r := s.flusher.requestRepair()
	select {
	case <-r.done:
		return r.err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// requestRepair requests a repair from the flusher.
func (f *flusher) requestRepair() *repairRequest {
	r := &repairRequest{done: make(chan struct{})}
	f.mu.Lock()
	closed := f.mu.closed
	if !closed {
		f.mu.repairs = append(f.mu.repairs, r)
	}
	f.mu.Unlock()
	if closed {
		r.err = ErrClosed
		close(r.done)
		return r
	}
	f.signals.wakeFlusher()
	return r
}

// repairIfTransient requests a repair, which shows whether the cause is gone. It does so also while new
// messages are refused, because only deliveries may be able to free space.
func (f *flusher) repairIfTransient() {
	if err := f.health.fenced.Load(); err != nil && repairsItself(*err) {
		f.requestRepair()
	}
}

// repairInReserve repairs a store that lacked space, if the reserve is lent. It reports success.
func (f *flusher) repairInReserve(cancel <-chan struct{}) bool {
	if err := f.health.fenced.Load(); err == nil || !lacksSpace(*err) || f.guard.reserve.Lent() == 0 {
		return false
	}
	r := f.requestRepair()
	select {
	case <-r.done:
		return r.err == nil
	case <-cancel:
		return false
	}
}

// serveRepairs repairs the store for the waiting callers. Only the flusher calls it.
func (f *flusher) serveRepairs() {
	f.mu.Lock()
	requests := f.mu.repairs
	f.mu.repairs = nil
	f.mu.Unlock()
	if len(requests) == 0 {
		return
	}
	f.reportFenced() // before the repair ends it
	err := f.repair(f.stop)
	if err == nil {
		f.fenceReported = false
	}
	for _, r := range requests {
		r.err = err
		close(r.done)
	}
}

// repair does the work of Repair.
func (a *appender) repair(stop <-chan struct{}) error {
	fenced := a.health.fenced.Load()
	if fenced == nil {
		return nil
	}
	if err := a.awaitLeaders(stop); err != nil {
		return err
	}
	err := a.log.Repair(lacksSpace(*fenced))
	if err == nil {
		err = a.extents.Write() // or the next append would meet the same error
	}
	if err == nil {
		err = a.dispatcher.dispatchSynced()
	}
	if err != nil {
		a.cfg.Logger.Warn("store: repair failed; the store stays fenced", "dir", a.cfg.Dir, "err", err)
		return fmt.Errorf("%w; repair: %w", *fenced, err)
	}
	if err := a.resumeOffsets(); err != nil {
		return fmt.Errorf("%w; repair: %w", *fenced, err)
	}
	a.health.syncFailed.Store(false)
	a.signals.checkpointDue.Store(true) // what is written is synced now
	a.signals.wakeJanitor()
	a.mu.Lock()
	written := a.log.Written()
	lost := a.mu.next - 1 - written
	a.mu.next = written + 1
	a.health.fenced.Store(nil)
	a.refuseLocked()
	a.mu.Unlock()
	a.cfg.Logger.Info("store: repaired; appends resume", "dir", a.cfg.Dir, "refused records", lost)
	if a.cfg.Repaired != nil {
		a.cfg.Repaired(int(lost))
	}
	return nil
}
