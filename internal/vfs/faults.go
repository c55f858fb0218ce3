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

	mu sync.Mutex // serialises changes of state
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

// Full sets whether CheckSpace fails.
func (d *Faults) Full(full bool) { d.change(func(s *faultState) { s.full = full }) }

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

// CheckSpace returns an error that wraps [ErrNoSpace] while the disk is full.
func (d *Faults) CheckSpace(op, path string) error {
	if s := d.load(); s != nil && s.full {
		return &fs.PathError{Op: op, Path: path, Err: ErrNoSpace}
	}
	return nil
}

// Active reports whether any fault is set.
func (d *Faults) Active() bool { return d.load() != nil }
