package store

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"
)

// Unsynced data stays in memory and its files stay open, so a slow or hanging fsync would
// exhaust both. Above either limit, appends wait up to FlushTimeout and then fail.
const (
	maxBehindBytes = 256 << 20
	maxBehindFiles = 256
)

// backpressure delays appends while too much data is unsynced. The writer starts it and
// the flusher ends it.
type backpressure struct {
	on atomic.Bool // room != nil

	mu    sync.Mutex    // guards what follows
	room  chan struct{} // closed when it ends
	since time.Time     // when it started
}

// tooFarBehind reports whether unsynced data exceeds a limit.
func (c *commitLog) tooFarBehind() bool {
	bytes, files := c.unsynced()
	return bytes > maxBehindBytes || files > maxBehindFiles
}

// startBackpressure starts backpressure if a new log file has exceeded a limit.
func (s *Store) startBackpressure() {
	if !s.log.tooFarBehind() || s.backpressure.on.Load() {
		return
	}
	s.backpressure.mu.Lock()
	s.backpressure.room, s.backpressure.since = make(chan struct{}), time.Now()
	s.backpressure.on.Store(true)
	s.backpressure.mu.Unlock()
	bytes, files := s.log.unsynced()
	s.cfg.Logger.Warn("store: fsync is slower than the writes; appends wait for it", "dir", s.cfg.Dir, "unsynced", bytes, "files", files)
}

// endBackpressure releases waiting appends once enough is synced, or syncing has stopped.
// Only the flusher calls it, after each sync.
func (s *Store) endBackpressure(ended bool) {
	if !s.backpressure.on.Load() {
		return
	}
	if !ended && s.fenced.Load() == nil && s.log.tooFarBehind() {
		s.flusher.pressed.Store(true)
		s.wakeFlusher()
		return
	}
	s.backpressure.mu.Lock()
	close(s.backpressure.room)
	s.backpressure.room = nil
	s.backpressure.on.Store(false)
	s.backpressure.mu.Unlock()
}

// awaitRoom waits until backpressure ends, FlushTimeout passes or ctx is done.
func (s *Store) awaitRoom(ctx context.Context) error {
	s.backpressure.mu.Lock()
	room := s.backpressure.room
	s.backpressure.mu.Unlock()
	if room == nil {
		return nil
	}
	timer := s.newTimer(s.cfg.FlushTimeout)
	defer s.putTimer(timer)
	select {
	case <-room:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	case <-timer.C:
		if err := s.Behind(); err != nil {
			return err
		}
		return nil
	}
}

// Behind returns [ErrBehind] while appends must wait because too much data is unsynced, or nil.
func (s *Store) Behind() error {
	if !s.backpressure.on.Load() {
		return nil
	}
	s.backpressure.mu.Lock()
	since := s.backpressure.since
	s.backpressure.mu.Unlock()
	bytes, files := s.log.unsynced()
	return fmt.Errorf("store: %s: %w: %d MiB in %d files have waited for fsync for %v; check the disk, or send less",
		s.cfg.Dir, ErrBehind, bytes>>20, files, time.Since(since).Round(time.Millisecond))
}
