package vfs

import (
	"io/fs"
	"sync"
	"sync/atomic"
	"time"
)

// Faults makes a disk slow, full or paused. The zero value has no faults. So has a nil pointer,
// on which none can be set. Safe for concurrent use.
type Faults struct {
	state atomic.Pointer[faultState] // nil = no fault

	mu    sync.Mutex // serialises changes of state, and guards freed
	freed int64      // bytes that deletions have freed on a full disk
}

// faultState is an immutable set of faults.
type faultState struct {
	slow            time.Duration
	full            bool
	held, abandoned bool
	changed         chan struct{} // closed when the state is replaced
}

// Slow sets the duration of Delay. 0 also ends the delays in progress.
func (d *Faults) Slow(perOperation time.Duration) {
	d.change(func(s *faultState) { s.slow = max(perOperation, 0) })
}

// Full sets whether the disk has no space other than what [Faults.Freed] returns to it.
func (d *Faults) Full(full bool) { d.change(func(s *faultState) { s.full, d.freed = full, 0 }) }

// Hold blocks writes and syncs until Release.
func (d *Faults) Hold() { d.change(func(s *faultState) { s.held, s.abandoned = true, false }) }

// Release ends Hold and Abandon.
func (d *Faults) Release() { d.change(func(s *faultState) { s.held, s.abandoned = false, false }) }

// Abandon prepares a shutdown: it ends all delays and lets AwaitWrite return. AwaitRelease
// still blocks after Hold.
func (d *Faults) Abandon() { d.change(func(s *faultState) { s.abandoned = true }) }

func (d *Faults) change(edit func(*faultState)) {
	d.mu.Lock()
	defer d.mu.Unlock()
	old := d.state.Load()
	var next faultState
	if old != nil {
		next = *old
	}
	edit(&next)
	next.changed = make(chan struct{})
	if next.slow == 0 && !next.full && !next.held && !next.abandoned {
		d.state.Store(nil)
	} else {
		d.state.Store(&next)
	}
	if old != nil {
		close(old.changed)
	}
}

func (d *Faults) load() *faultState {
	if d == nil {
		return nil
	}
	return d.state.Load()
}

// AwaitWrite blocks after Hold, until Release or Abandon.
func (d *Faults) AwaitWrite() {
	for s := d.load(); s != nil && s.held && !s.abandoned; s = d.load() {
		<-s.changed
	}
}

// AwaitRelease blocks background work after Hold, until Release. It returns false if stop is
// closed first.
func (d *Faults) AwaitRelease(stop <-chan struct{}) bool {
	for s := d.load(); s != nil && s.held; s = d.load() {
		select {
		case <-s.changed:
		case <-stop:
			return false
		}
	}
	return true
}

// Delay sleeps for the time that Slow has set.
func (d *Faults) Delay() {
	s := d.load()
	if s == nil {
		return
	}
	for begin := time.Now(); s != nil && !s.abandoned; s = d.load() {
		rest := s.slow - time.Since(begin)
		if rest <= 0 {
			return
		}
		t := time.NewTimer(rest)
		select {
		case <-t.C:
		case <-s.changed:
			t.Stop()
		}
	}
}

// BeforeWrite applies all faults to a write of a file.
func (d *Faults) BeforeWrite(path string) error {
	d.AwaitWrite()
	d.Delay()
	return d.CheckSpace("write", path)
}

// BeforeSync applies all faults to a sync, which needs no space.
func (d *Faults) BeforeSync() {
	d.AwaitWrite()
	d.Delay()
}

// CheckSpace returns an error that wraps [ErrNoSpace] while the disk has no free byte.
func (d *Faults) CheckSpace(op, path string) error {
	if free, full := d.Free(); full && free == 0 {
		return &fs.PathError{Op: op, Path: path, Err: ErrNoSpace}
	}
	return nil
}

// UseSpace is CheckSpace for a write of a known size. A write that does not fit uses up the space.
func (d *Faults) UseSpace(path string, bytes int64) error {
	if d.take(bytes) < bytes {
		return &fs.PathError{Op: "write", Path: path, Err: ErrNoSpace}
	}
	return nil
}

// Freed returns the bytes of a deleted file to a full disk.
func (d *Faults) Freed(bytes int64) { d.take(-bytes) }

// Free returns the free bytes of a full disk, and whether it is one.
func (d *Faults) Free() (bytes int64, full bool) {
	if s := d.load(); s == nil || !s.full {
		return 0, false
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.freed, true
}

// take uses as many of the bytes as the disk has, and returns their number.
func (d *Faults) take(bytes int64) int64 {
	if s := d.load(); s == nil || !s.full {
		return bytes
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	bytes = min(bytes, d.freed)
	d.freed -= bytes
	return bytes
}

// Active reports whether any fault is set.
func (d *Faults) Active() bool { return d.load() != nil }
