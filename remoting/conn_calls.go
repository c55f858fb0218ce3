package remoting

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/pocketmq/pocketmq/protocol"
)

// Limits of a serial queue. They are small because an untrusted client can fill it.
const (
	serialQueueLength = 64
	serialQueueBytes  = piece
)

// serialQueue runs a connection's one-way and ordered requests one at a time, in
// arrival order. Their senders do not wait for completion, so only the receiver can
// keep the order. Later requests wait for them too: see last. Its goroutine exits
// after close.
type serialQueue struct {
	work  chan func()
	bytes *semaphore.Weighted
	last  chan struct{} // closed when the newest is done; nil before the first. Owned by add's caller
	done  sync.WaitGroup

	pending atomic.Int64 // requests waiting for room, queued or running
}

func newSerialQueue() *serialQueue {
	q := &serialQueue{work: make(chan func(), serialQueueLength), bytes: semaphore.NewWeighted(serialQueueBytes)}
	q.done.Go(func() {
		for f := range q.work {
			f()
		}
	})
	return q
}

// add queues f for a request of size bytes, waiting for room. It reports false if ctx
// ends first.
func (q *serialQueue) add(ctx context.Context, size int, f func()) bool {
	bytes := int64(min(size, serialQueueBytes))
	q.pending.Add(1)
	if q.bytes.Acquire(ctx, bytes) != nil {
		q.pending.Add(-1)
		return false
	}
	done := make(chan struct{})
	select {
	case q.work <- func() {
		defer close(done)
		defer q.pending.Add(-1)
		defer q.bytes.Release(bytes)
		f()
	}:
		q.last = done
		return true
	case <-ctx.Done():
		q.pending.Add(-1)
		return false
	}
}

// close stops accepting requests; queued ones still run. Only the goroutine that calls
// add may call it.
func (q *serialQueue) close() { close(q.work) }

func (q *serialQueue) wait() { q.done.Wait() }

// calls serves a connection's other requests concurrently and writes their responses.
// They may outlive the link: see wait.
//
// Each request takes a slot of its connection. Beyond the first own requests it also
// takes a server-wide slot, so clients that exhaust those cannot starve the others.
type calls struct {
	link    *link
	ctx     context.Context // under which requests are served
	workers *workers
	slots   chan struct{} // one slot per request that is being served or whose response awaits writing
	own     int64         // requests that need no shared slot
	shared  chan struct{} // one slot per request beyond own; nil if own is never reached
	served  atomic.Int64  // requests that are being served
	freed   chan struct{} // capacity 1: signals that a request has finished
	done    sync.WaitGroup
}

// newCalls allows slots concurrent requests, of which own need no shared slot.
func newCalls(ctx context.Context, l *link, w *workers, slots, own int, shared chan struct{}) *calls {
	return &calls{link: l, ctx: ctx, workers: w, slots: make(chan struct{}, slots), own: int64(own), shared: shared, freed: make(chan struct{}, 1)}
}

// slot is the result of trying to acquire capacity for a request.
type slot byte

const (
	slotNone   slot = iota
	slotOwn         // a connection slot
	slotShared      // a connection slot and a server-wide slot
	slotFull        // none: all connection slots are taken
	slotBusy        // none: all server-wide slots are taken
)

// try takes a slot if there is one.
func (c *calls) try() slot {
	select {
	case c.slots <- struct{}{}:
	default:
		return slotFull
	}
	if p := c.enter(); p != slotNone {
		return p
	}
	<-c.slots
	return slotBusy
}

// enter takes a shared slot if one is needed. The caller holds a connection slot.
func (c *calls) enter() slot {
	if c.served.Add(1) <= c.own {
		return slotOwn
	}
	select {
	case c.shared <- struct{}{}:
		return slotShared
	default:
		c.served.Add(-1)
		return slotNone
	}
}

// take waits for a slot. It returns slotNone if ctx ends first.
func (c *calls) take() slot {
	select {
	case c.slots <- struct{}{}:
	case <-c.ctx.Done():
		return slotNone
	}
	for {
		if p := c.enter(); p != slotNone {
			return p
		}
		select {
		case c.shared <- struct{}{}:
			c.served.Add(1)
			return slotShared
		case <-c.freed:
		case <-c.ctx.Done():
			<-c.slots
			return slotNone
		}
	}
}

// run serves a request in a slot that was taken.
func (c *calls) run(t task) {
	t.calls = c
	c.done.Add(1)
	c.workers.run(t)
}

// leave releases what a served request held, except its connection slot.
func (c *calls) leave(t *task) {
	t.lease.release()
	if t.held != nil {
		t.held()
	}
	c.served.Add(-1)
	if t.slot == slotShared {
		<-c.shared
	}
	select {
	case c.freed <- struct{}{}:
	default:
	}
}

// respond writes the response f and recycles the frame. A response too large for a frame is
// replaced by an error.
func (c *calls) respond(f *Frame, later bool, made *reservation) {
	err := c.link.add(c.link.ctx, f, later, made)
	if errors.Is(err, ErrBadFrame) { // any other error means that the link cannot write
		short := &Frame{
			Flag:      f.Flag,
			Opaque:    f.Opaque,
			Serialize: f.Serialize,
			Language:  f.Language,
			Version:   f.Version,
			Code:      int32(protocol.SystemError),
			Remark:    err.Error(),
		}
		_ = c.link.send(c.link.ctx, short) // On failure the link is closed or about to be.
	}
	if f.release != nil {
		f.release()
	}
	c.link.frames.put(f)
}

func (c *calls) wait() { c.done.Wait() }

const (
	// idleWorkers is the maximum number of idle workers per server.
	idleWorkers = 128
	// workerRest is how long an idle worker waits before it exits. It is long enough for a busy
	// server to keep the workers it needs.
	workerRest = 100 * time.Millisecond
)

// workers is an unbounded goroutine pool. Reusing goroutines avoids growing a new
// stack for each request. Surplus and idle workers exit.
type workers struct {
	work  chan task     // hands a task to an idle worker
	idle  chan struct{} // one slot per idle worker
	quit  chan struct{} // closed by close
	once  sync.Once     // closes quit
	loops sync.WaitGroup
}

func newWorkers(idle int) *workers {
	return &workers{work: make(chan task), idle: make(chan struct{}, idle), quit: make(chan struct{})}
}

// run runs t on a worker.
func (w *workers) run(t task) {
	select {
	case w.work <- t:
	default:
		w.loops.Go(func() { w.loop(t) })
	}
}

func (w *workers) loop(t task) {
	var rest *time.Timer // nil until it waits for the first time
	for {
		t.run()
		t = task{} // drop its references
		select {
		case w.idle <- struct{}{}:
		default:
			return
		}
		if rest == nil {
			rest = time.NewTimer(workerRest)
			defer rest.Stop()
		} else {
			rest.Reset(workerRest)
		}
		select {
		case t = <-w.work:
		case <-rest.C:
			<-w.idle
			return
		case <-w.quit:
			return
		}
		<-w.idle
	}
}

// close waits for all workers to exit. run must not be called afterwards.
func (w *workers) close() {
	w.once.Do(func() { close(w.quit) })
	w.loops.Wait()
}

// task is a request that holds one of its connection's call slots.
type task struct {
	calls *calls
	slot  slot
	after chan struct{} // closed when the task may start; nil means at once
	serve func(context.Context) *Frame
	lease *lease       // the request's bytes; released after serving, before the response is written
	held  func()       // the equivalent of lease for a pull; may be nil
	made  *reservation // for the response; nil if it is not counted in advance
	later bool         // defer writing the response until there is nothing more to read
}

// ready reports whether the task may start.
func (t *task) ready() bool {
	if t.after == nil {
		return true
	}
	select {
	case <-t.after:
		return true
	default:
		return false
	}
}

func (t *task) run() {
	defer t.calls.done.Done()
	defer t.made.Release()
	defer func() { <-t.calls.slots }()
	if f := t.response(); f != nil {
		t.calls.respond(f, t.later, t.made)
	}
}

func (t *task) response() *Frame {
	defer t.calls.leave(t)
	if t.after != nil {
		<-t.after // the serial queue runs all its requests, even after the link has closed
	}
	return t.serve(t.calls.ctx)
}
