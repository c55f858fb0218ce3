package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/pocketmq/pocketmq/protocol"
)

// State is a step of a Lifecycle.
type State int32

const (
	New State = iota
	Starting
	Running
	Closing
	Closed
)

// Lifecycle orders Start and Close of a server or client. A failed Start returns
// to New and may be repeated. Close during Start cancels it, and Start then
// returns ErrClosed.
type Lifecycle struct {
	Name  string // the subject of errors: "broker broker-a"
	state atomic.Int32

	mu       sync.Mutex    // guards the fields below and changes of state
	abort    func()        // cancels a running Start
	lateStop func() error  // set by a Close that stopped waiting for Start, which then runs it
	started  chan struct{} // closed when the running Start returns
	finished chan struct{} // created by the first Close, closed when it returns
	err      error         // result of the first Close
}

// State returns the current state.
func (l *Lifecycle) State() State { return State(l.state.Load()) }

func (l *Lifecycle) set(s State) { l.state.Store(int32(s)) }

// Check returns nil while running, otherwise ErrNotStarted or ErrClosed.
func (l *Lifecycle) Check() error {
	if l.State() == Running {
		return nil
	}
	return l.NotRunning()
}

// NotRunning returns ErrNotStarted until Start has succeeded, then ErrClosed.
func (l *Lifecycle) NotRunning() error {
	if l.State() < Running {
		return fmt.Errorf("%s: %w", l.Name, protocol.ErrNotStarted)
	}
	return l.ErrClosed()
}

// ErrClosed returns ErrClosed with the owner's name.
func (l *Lifecycle) ErrClosed() error { return fmt.Errorf("%s: %w", l.Name, protocol.ErrClosed) }

// Start runs start, which must release everything when it fails.
func (l *Lifecycle) Start(ctx context.Context, start func(context.Context) error) error {
	l.mu.Lock()
	if l.finished != nil { // a Close in progress would miss this Start
		l.mu.Unlock()
		return l.ErrClosed()
	}
	switch l.State() {
	case Starting, Running:
		l.mu.Unlock()
		return fmt.Errorf("%s: already started", l.Name)
	}
	if err := ctx.Err(); err != nil {
		l.mu.Unlock()
		return fmt.Errorf("%s: start: %w", l.Name, err)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	started := make(chan struct{})
	l.abort, l.started = cancel, started
	l.set(Starting)
	l.mu.Unlock()

	err := errors.New("user code exited its goroutine (runtime.Goexit)")
	defer func() { _ = l.finishStart(err, started) }()
	err = start(ctx)
	return l.finishStart(err, started)
}

// finishStart records the result of a Start. It is idempotent, because it also
// runs deferred to cover runtime.Goexit.
func (l *Lifecycle) finishStart(err error, started chan struct{}) error {
	l.mu.Lock()
	if IsClosed(started) {
		l.mu.Unlock()
		return err
	}
	closing, lateStop := l.finished != nil, l.lateStop
	switch {
	case err != nil:
		l.set(New)
	case lateStop != nil:
		l.set(Closed)
	default:
		l.set(Running) // a waiting Close stops it
	}
	close(started)
	l.mu.Unlock()
	switch {
	case closing:
		if err == nil && lateStop != nil {
			_ = lateStop() // Close has already returned
		}
		return l.ErrClosed()
	case err != nil:
		return fmt.Errorf("%s: start: %w", l.Name, err)
	}
	return nil
}

// Close runs stop once, if Start succeeded. Other calls wait for the first and
// return its result. While that result is ErrHandlersRunning, a later call runs
// waitAgain, which waits for the user code once more.
func (l *Lifecycle) Close(stop, waitAgain func() error) error {
	l.mu.Lock()
	if done := l.finished; done != nil {
		l.mu.Unlock()
		return l.closeAgain(done, waitAgain)
	}
	done := make(chan struct{})
	l.finished = done
	started := l.started
	if l.State() == Starting {
		l.abort()
	}
	l.mu.Unlock()
	var err error
	if started != nil && WaitUserCode(started) != nil && l.abandon(started, stop) {
		err = fmt.Errorf("%s: Start is blocked in user code: %w", l.Name, protocol.ErrHandlersRunning)
	} else if l.State() == Running {
		l.set(Closing)
		err = stop()
	}
	l.mu.Lock()
	l.err = err
	if l.lateStop == nil {
		l.set(Closed)
	}
	l.mu.Unlock()
	close(done)
	return err
}

func (l *Lifecycle) closeAgain(first <-chan struct{}, waitAgain func() error) error {
	concurrent := !IsClosed(first)
	<-first
	l.mu.Lock()
	err := l.err
	started := l.started
	abandoned := l.lateStop != nil
	l.mu.Unlock()
	if concurrent || !errors.Is(err, protocol.ErrHandlersRunning) {
		return err
	}
	if abandoned {
		err = WaitUserCode(started)
	} else {
		err = waitAgain()
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.err = err
	return err
}

// abandon leaves stop to a Start that hangs. It returns false if that Start has
// returned in the meantime.
func (l *Lifecycle) abandon(started chan struct{}, stop func() error) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if IsClosed(started) {
		return false
	}
	l.lateStop = stop
	return true
}

// Undo collects the cleanup of a Start that may still fail.
type Undo []func()

// Add registers one cleanup step.
func (u *Undo) Add(f func()) { *u = append(*u, f) }

// Run runs the steps in reverse order.
func (u Undo) Run() {
	for _, f := range slices.Backward(u) {
		f()
	}
}
