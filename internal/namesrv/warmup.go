package namesrv

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pocketmq/pocketmq/internal/access"
	"github.com/pocketmq/pocketmq/internal/concurrency/timers"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/protocol"
)

const (
	// warmupTime is how long after its start a name server expects running brokers to
	// reconnect. It exceeds the registrar's redial interval, dial and registration together.
	warmupTime = 1500 * time.Millisecond
	// maxHold limits a request's wait for the routes. Official clients give up after 3 s.
	maxHold = 2 * time.Second
)

// warmup holds back requests about routes while brokers are still registering.
// Java: needWaitForService, which refuses them for 45 s.
//
// Without Config.AwaitReady the server cannot know its brokers, and waits warmupTime. It
// does not wait in a new cluster, where brokers register without an earlier heartbeat.
type warmup struct {
	over  atomic.Bool
	until time.Time // zero with Config.AwaitReady

	mu         sync.Mutex    // guards the fields below
	registered bool          // a broker has registered
	restarted  bool          // a broker ran before this server started
	changed    chan struct{} // closed and replaced by each update
}

func newWarmup(awaitReady bool) *warmup {
	w := &warmup{changed: make(chan struct{})}
	if !awaitReady {
		w.until = time.Now().Add(warmupTime)
	}
	return w
}

func (w *warmup) end()              { w.update(func() { w.over.Store(true) }) }
func (w *warmup) brokerRegistered() { w.update(func() { w.registered = true }) }
func (w *warmup) brokerReturned()   { w.update(func() { w.restarted = true }) }

func (w *warmup) update(f func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	f()
	close(w.changed)
	w.changed = make(chan struct{})
}

// pending returns nil if the routes are complete, and otherwise a channel that is closed
// when that may have changed.
func (w *warmup) pending(now time.Time) <-chan struct{} {
	w.mu.Lock()
	defer w.mu.Unlock()
	timed := !w.until.IsZero()
	if timed && !now.Before(w.until) {
		w.over.Store(true)
	}
	if w.over.Load() || timed && w.registered && !w.restarted {
		return nil
	}
	return w.changed
}

// wait returns nil once the routes are complete. It refuses the request before the
// caller's deadline, so that the caller can try another name server.
func (w *warmup) wait(ctx context.Context) error {
	if w.over.Load() {
		return nil
	}
	hold := maxHold
	if deadline, ok := ctx.Deadline(); ok {
		hold = min(hold, time.Until(deadline)*9/10)
	}
	if !w.until.IsZero() {
		hold = min(hold, time.Until(w.until))
	}
	expired := timers.After(hold)
	for late := false; ; {
		changed := w.pending(time.Now())
		switch {
		case changed == nil:
			return nil
		case late:
			return protocol.Errorf(protocol.SystemError, "name server not ready: brokers are still registering after its start; try again")
		}
		select {
		case <-changed:
		case <-expired:
			late = true
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// handleWhenReady registers a command that reads or edits the routes.
func handleWhenReady[Q, R any, P interface {
	*Q
	protocol.RequestOf[R]
}](s *Server, serve func(context.Context, *node.Session, P) (*R, error), rule access.Rule) {
	node.Handle(s.mux, func(ctx context.Context, session *node.Session, q P) (*R, error) {
		if err := s.warmup.wait(ctx); err != nil {
			return nil, err
		}
		return serve(ctx, session, q)
	}, rule)
}
