package consume

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/protocol"
)

// taskGroup tracks the goroutines of a run and its calls of user code.
//
// Invariant: after halt, no call of user code begins and only a counted goroutine starts another.
// exited is closed when the last one returns.
type taskGroup struct {
	cfg  *Config
	base context.Context // has the values of Start's ctx and never ends

	ctx            context.Context // of the loops; ends with halt
	cancel         context.CancelFunc
	handlerCtx     context.Context // of the handlers
	cancelHandlers context.CancelCauseFunc
	settleCtx      context.Context // of send-backs, and of the workers' POP requests
	cancelSettle   context.CancelFunc
	lockCtx        context.Context // of the lock loop; ends with the last handler after halt, or with leave
	endLocks       context.CancelFunc
	lateCtx        context.Context // of the POP requests after a cancelled handler; ends with leave
	endLate        context.CancelFunc
	exited         chan struct{}

	mu         *sync.Mutex // queueTable.mu; guards the fields below
	active     bool        // Start has succeeded, so queues are pulled as soon as they are taken
	halted     bool
	goroutines int
	handlers   int             // handler calls that have not returned
	callbacks  int             // calls of the strategy, OnRebalanced and OnIdle that have not returned
	onExit     []chan struct{} // one slot each, signalled whenever a goroutine exits
}

func newTaskGroup(base context.Context, cfg *Config, mu *sync.Mutex) *taskGroup {
	g := &taskGroup{cfg: cfg, base: base, mu: mu, exited: make(chan struct{})}
	g.ctx, g.cancel = context.WithCancel(base)
	g.handlerCtx, g.cancelHandlers = context.WithCancelCause(base)
	g.settleCtx, g.cancelSettle = context.WithCancel(base)
	g.lockCtx, g.endLocks = context.WithCancel(base)
	g.lateCtx, g.endLate = context.WithCancel(base)
	return g
}

// spawn starts a counted goroutine.
func (g *taskGroup) spawn(f func()) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.spawnLocked(f)
}

func (g *taskGroup) spawnLocked(f func()) {
	g.goroutines++
	go func() {
		defer g.done()
		f()
	}()
}

// spawnHandler is spawn for a handler call outside the workers. It returns false unless the run is
// active and not halted.
func (g *taskGroup) spawnHandler(f func()) bool {
	g.mu.Lock()
	ok := g.active && !g.halted
	if ok {
		g.goroutines++
		g.handlers++
	}
	g.mu.Unlock()
	if !ok {
		return false
	}
	go func() {
		defer g.done()
		defer func() {
			g.mu.Lock()
			g.handlers--
			g.mu.Unlock()
		}()
		f()
	}()
	return true
}

// begin counts the calling goroutine until it calls done. It returns false after halt.
func (g *taskGroup) begin() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.halted {
		return false
	}
	g.goroutines++
	return true
}

// done records that a counted goroutine has finished.
func (g *taskGroup) done() {
	g.mu.Lock()
	g.goroutines--
	last := g.halted && g.goroutines == 0
	idle := g.halted && g.handlers == 0
	onExit := g.onExit
	g.mu.Unlock()
	if idle {
		g.endLocks()
	}
	for _, c := range onExit {
		node.Signal(c)
	}
	if last {
		close(g.exited)
	}
}

// beginCallback counts a call of the strategy, OnRebalanced or OnIdle. After halt it returns
// false, and the call must be skipped.
func (g *taskGroup) beginCallback() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.halted {
		return false
	}
	g.callbacks++
	return true
}

// endCallback undoes beginCallback.
func (g *taskGroup) endCallback() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.callbacks--
}

// halt cancels the loops without waiting for them, and reports whether this was the first call.
func (g *taskGroup) halt() (first bool) {
	g.cancel()
	g.mu.Lock()
	first, g.halted = !g.halted, true
	none := g.goroutines == 0
	g.mu.Unlock()
	if first && none {
		close(g.exited)
	}
	return first
}

// within returns a context that also ends with halt.
func (g *taskGroup) within(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	stop := context.AfterFunc(g.ctx, cancel)
	return ctx, func() {
		stop()
		cancel()
	}
}

// opError is Config.opError, but nil for nil. After halt the result also matches
// protocol.ErrClosed.
func (g *taskGroup) opError(op string, err error) error {
	if err == nil {
		return nil
	}
	if g.ctx.Err() != nil && !errors.Is(err, protocol.ErrClosed) {
		err = fmt.Errorf("%w: %w", protocol.ErrClosed, err)
	}
	return g.cfg.opError(op, err)
}
