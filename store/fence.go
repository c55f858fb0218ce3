package store

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"syscall"

	"github.com/tidwall/wal"

	"github.com/pocketmq/pocketmq/internal/vfs"
)

// fence stops all writes after an I/O error, and returns the error for waiting callers. The
// first cause is kept.
func (s *Store) fence(cause error) error {
	fix := "fix the cause, then restart the broker or reopen the store"
	switch {
	case vfs.IsDiskFull(cause):
		cause, fix = fmt.Errorf("%w: %w", ErrDiskFull, cause), "free disk space, and appends resume automatically"
	case repairsItself(cause):
		fix = "raise the limit, and appends resume automatically"
	}
	err := fmt.Errorf("store: %s: %w: %w; %s", s.cfg.Dir, ErrFenced, cause, fix)
	if !s.fenced.CompareAndSwap(nil, &err) {
		return *s.fenced.Load()
	}
	s.mu.Lock()
	s.refuseLocked()
	s.mu.Unlock()
	s.cfg.Logger.Error("store: fenced after an I/O error; appends fail until it is repaired", "dir", s.cfg.Dir, "err", cause, "fix", fix)
	s.wakeFlusher()
	s.wakeJanitor()
	return err
}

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

// probeBytes is the size of the temporary write that tests for free space.
const probeBytes = 64 << 10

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
	if s.closed.Load() {
		return ErrClosed
	}
	if s.damage != nil {
		return s.damage
	}
	r := s.requestRepair()
	select {
	case <-r.done:
		return r.err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// requestRepair lets the flusher repair the store.
func (s *Store) requestRepair() *repairRequest {
	f := &s.flusher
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
	s.wakeFlusher()
	return r
}

// repairsItself reports whether the cause of a fence passes without harm to the disk: a
// lack of space or of file descriptors.
func repairsItself(err error) bool {
	return lacksSpace(err) || errors.Is(err, syscall.EMFILE) || errors.Is(err, syscall.ENFILE)
}

// repairIfTransient requests a repair, which finds out whether the cause has passed.
func (s *Store) repairIfTransient() {
	if err := s.fenced.Load(); err != nil && repairsItself(*err) && s.guard.full.Load() == nil {
		s.requestRepair()
	}
}

// serveRepairs repairs the store for the waiting callers. Only the flusher calls it.
func (s *Store) serveRepairs() {
	f := &s.flusher
	f.mu.Lock()
	requests := f.mu.repairs
	f.mu.repairs = nil
	f.mu.Unlock()
	if len(requests) == 0 {
		return
	}
	s.reportFenced() // before the repair ends it
	err := s.repair()
	for _, r := range requests {
		r.err = err
		close(r.done)
	}
}

// repair does the work of Repair.
func (s *Store) repair() error {
	fenced := s.fenced.Load()
	if fenced == nil {
		return nil
	}
	if err := s.awaitLeaders(); err != nil {
		return err
	}
	err := s.log.repair(lacksSpace(*fenced))
	if err == nil {
		err = s.extents.write() // or the next append would meet the same error
	}
	if err == nil {
		err = s.dispatchSynced()
	}
	if err != nil {
		s.cfg.Logger.Warn("store: repair failed; the store stays fenced", "dir", s.cfg.Dir, "err", err)
		return fmt.Errorf("%w; repair: %w", *fenced, err)
	}
	if err := s.resumeOffsets(); err != nil {
		return fmt.Errorf("%w; repair: %w", *fenced, err)
	}
	s.flusher.broken.Store(false)
	s.janitor.checkpoint.Store(true) // what is written is synced now
	s.wakeJanitor()
	s.mu.Lock()
	written := s.log.written.Load()
	lost := s.mu.next - 1 - written
	s.mu.next = written + 1
	s.fenced.Store(nil)
	s.refuseLocked()
	s.mu.Unlock()
	s.flusher.reported = false
	s.cfg.Logger.Info("store: repaired; appends resume", "dir", s.cfg.Dir, "refused records", lost)
	if s.cfg.Repaired != nil {
		s.cfg.Repaired(int(lost))
	}
	return nil
}

// awaitLeaders waits until no appender is the leader. Appends are refused, so each leader
// returns at once and no new one starts.
func (s *Store) awaitLeaders() error {
	s.mu.Lock()
	idle := s.idleLocked()
	s.mu.Unlock()
	if idle == nil {
		return nil
	}
	select {
	case <-idle:
		return nil
	case <-s.flusher.stop:
		return ErrClosed
	}
}

// idleLocked returns a channel that is closed when the leader has finished, or nil without one.
func (s *Store) idleLocked() chan struct{} {
	if s.mu.writing && s.mu.idle == nil {
		s.mu.idle = make(chan struct{})
	}
	return s.mu.idle
}

// repair restores the files to the successful writes and syncs them. Only the flusher calls it,
// while appends are refused.
func (c *commitLog) repair(probe bool) error {
	written := c.written.Load()
	active := c.active
	if active.rw == nil {
		return fmt.Errorf("file %s could not be created; reopen the store", active.path)
	}
	if next := newLogFile(c.dir, fileHeader{base: written + 1}); active.base != next.base {
		if err := c.disk.Remove(next.dir); err != nil { // unused
			return err
		}
	}
	files := *c.files.Load()
	for i := max(0, c.search(files, c.synced.Load()+1)); i < len(files); i++ {
		if err := c.restore(files[i], min(c.synced.Load()+1, written+1)); err != nil {
			return err
		}
	}
	if probe {
		if err := c.disk.WriteAt(active.rw, make([]byte, probeBytes), active.size.Load()); err != nil {
			return errors.Join(err, c.disk.Truncate(active.rw, active.size.Load()))
		}
	}
	if err := c.disk.Truncate(active.rw, active.size.Load()); err != nil {
		return err
	}
	if !c.throwaway {
		for i := max(0, c.search(files, c.synced.Load()+1)); i < len(files); i++ {
			if err := errors.Join(c.disk.SyncFile(files[i].rw), c.disk.SyncDir(files[i].dir), c.disk.SyncDir(c.dir)); err != nil {
				return err
			}
			files[i].listed, files[i].durable = true, true
		}
	}
	if !active.headerDue {
		if err := c.scanFile(active, active.base, written, func(logEntry) error { return nil }); err != nil {
			return err
		}
	}
	log, err := active.openLog(written - active.base + 1)
	if err != nil {
		return err
	}
	_ = closeWalUnsynced(active.log.Swap(log)) // all is synced, and its memory stays readable
	c.batch, c.pending = wal.Batch{}, 0
	steps := (written - active.base + indexStep) / indexStep
	active.offsets = active.offsets[:min(steps, int64(len(active.offsets)))]
	c.publishSynced(written)
	return nil
}

// restore writes the entries of a file from a position again, from the
// memory of its wal, and the header with the first of them.
func (c *commitLog) restore(f *logFile, from int64) error {
	log := f.memory()
	if log == nil || f.size.Load() == 0 {
		return nil // synced, or nothing is in it
	}
	index, off := uint64(1), int64(0)
	if from > f.base {
		step := f.step(from)
		if step >= int64(len(f.offsets)) {
			return nil // it has no such record
		}
		index, off = uint64(step*indexStep+2), f.offsets[step]
	}
	size := f.size.Load()
	var buf []byte
	flush := func() error {
		err := c.disk.WriteAt(f.rw, buf, off)
		off += int64(len(buf))
		buf = buf[:0]
		return err
	}
	for at := off; at < size; index++ {
		entry, err := log.Read(index)
		if err != nil {
			return fmt.Errorf("entry %d of %s: %w", index, f.path, err)
		}
		buf = append(binary.AppendUvarint(buf, uint64(len(entry))), entry...)
		at += storedSize(len(entry))
		if len(buf) >= maxGroupBytes {
			if err := flush(); err != nil {
				return err
			}
		}
	}
	return flush()
}
