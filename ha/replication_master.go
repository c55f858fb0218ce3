package ha

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// Slaves is the master's side of replication for one epoch. It sends the log to every slave
// that connects, and tracks their acknowledgements. It cannot be reused after Serve
// returns. It is safe for concurrent use. Java: HAService, HAConnection.
type Slaves struct {
	cfg SlavesConfig
	id  int64

	end        atomic.Int64              // last position that may be sent; written under mu
	confirmed  atomic.Int64              // written under mu
	senders    atomic.Pointer[[]*sender] // copied on write, under mu
	look       chan struct{}             // capacity 1: wakes watch
	wakeNotify chan struct{}             // capacity 1: wakes notifyConfirmed
	spare      sync.Pool                 // of *waiter

	mu       sync.Mutex // guards what follows
	core     *InSync
	waiters  []*waiter   // by position
	reminder *time.Timer // calls remind; nil if no call is pending
	asked    Change      // the last change passed to OnAsk
	pending  bool        // asked is still pending
	lookAt   time.Time   // when watch wakes next; zero for never
	conns    int
	closed   bool
}

const (
	// maxConns limits a server's connections. It reads from them before it has identified the peer.
	maxConns = 256

	// unwatched is how long Wait ignores the cancellation of a lazyContext. Most waits are
	// shorter, and Done of a request's context costs more than the rest of a send.
	unwatched = 5 * time.Millisecond
)

// NewSlaves validates cfg and returns a Slaves. Nothing runs until Serve is called.
func NewSlaves(cfg SlavesConfig) (*Slaves, error) {
	cfg.withDefaults()
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	s := &Slaves{
		cfg: cfg, id: cfg.InSync.ID, core: NewInSync(time.Now(), cfg.InSync),
		look: make(chan struct{}, 1), wakeNotify: make(chan struct{}, 1),
	}
	s.end.Store(s.core.End())
	s.confirmed.Store(s.core.Confirmed())
	s.senders.Store(&[]*sender{})
	return s, nil
}

// Serve accepts connections from slaves until ctx ends or l fails, and returns the error of
// l in that case. It closes l and waits for all connections to close. Current and later
// calls of Wait return [ErrStopped].
//
// Serve notifies the slaves that it is stopping, which may take a second. If ctx is
// cancelled with a custom cause, it drops the connections without notice, as in a crash.
func (s *Slaves) Serve(ctx context.Context, l net.Listener) error {
	asked := ctx
	ctx, cancel := context.WithCancel(ctx)
	var all sync.WaitGroup
	closeListener := context.AfterFunc(ctx, func() { _ = l.Close() }) // Accept returns its error
	defer closeListener()
	all.Go(func() { s.watch(ctx) })
	all.Go(func() { s.notifyConfirmed(ctx) })
	err := s.accept(ctx, l, &all)
	cancel()
	_ = l.Close() // it has failed, or is closed already
	s.close()
	all.Wait()
	if asked.Err() != nil {
		return nil
	}
	return err
}

// Written reports that the log is readable up to position, and starts sending the new
// records. Call it after each write, in order. It does not block, and can be used as
// store.Config.Written.
func (s *Slaves) Written(position int64) {
	now := time.Now()
	s.mu.Lock()
	s.core.Appended(now, position)
	if !s.cfg.SyncFlush {
		s.core.Durable(now, position)
	}
	s.end.Store(max(s.end.Load(), position))
	n := s.reviewLocked()
	s.mu.Unlock()
	s.notify(n)
	for _, p := range *s.senders.Load() {
		p.wakeUp(&p.idle)
	}
}

// Durable reports that the master has synced its log up to position. It has no effect
// without SyncFlush, and does not block.
func (s *Slaves) Durable(position int64) {
	if !s.cfg.SyncFlush {
		return
	}
	now := time.Now()
	s.mu.Lock()
	s.core.Durable(now, position)
	n := s.reviewLocked()
	s.mu.Unlock()
	s.notify(n)
}

// MayAppend reports, before an append, whether enough replicas are connected to acknowledge
// it. It returns nil, [ErrTooFewReplicas] or [ErrStopped].
func (s *Slaves) MayAppend() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return ErrStopped
	}
	return s.core.MayAppend()
}

// Wait blocks until enough replicas have the log up to position, and then returns nil. If
// ctx ends first, the error matches its cause and either [ErrNotAcknowledged] or
// [ErrTooFewReplicas]. Once Serve has stopped, the error is [ErrStopped]. After an error
// the record may or may not survive. Java: GroupTransferService.
func (s *Slaves) Wait(ctx context.Context, position int64) error {
	w, _ := s.spare.Get().(*waiter)
	if w == nil {
		w = &waiter{done: make(chan error, 1)}
	}
	defer s.spare.Put(w)
	begin := time.Now()
	w.position, w.until = position, begin.Add(unwatched)
	if _, lazy := ctx.(lazyContext); lazy {
		if end, _ := ctx.Deadline(); end.After(w.until) {
			s.enlist(w)
			if err := <-w.done; err != errWatch {
				return err
			}
		}
	}
	w.until = time.Time{}
	s.enlist(w)
	select {
	case err := <-w.done:
		return err
	case <-ctx.Done():
	}
	s.mu.Lock()
	at := slices.Index(s.waiters, w)
	if at < 0 { // a result is already being sent
		s.mu.Unlock()
		return <-w.done
	}
	s.waiters = slices.Delete(s.waiters, at, at+1)
	err := s.core.Answer(position)
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		s.core.timedOut(position, time.Since(begin))
	}
	s.mu.Unlock()
	if err != nil {
		return fmt.Errorf("%w (%w)", err, context.Cause(ctx))
	}
	return nil
}

// Confirmed returns the position that every replica in the in-sync set has reached.
func (s *Slaves) Confirmed() int64 { return s.confirmed.Load() }

// Asked returns the pending request to change the in-sync set; see [InSync.Asked].
func (s *Slaves) Asked() (Change, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.core.Asked()
}

// Stored records the stored in-sync set and its version, from any response of the
// controller.
func (s *Slaves) Stored(set []Member, setEpoch int64) {
	s.change(func(now time.Time) { s.core.Stored(now, set, setEpoch) })
}

// Refused records that the controller has refused the change based on version base.
func (s *Slaves) Refused(base int64) {
	s.change(func(time.Time) { s.core.Refused(base) })
}

func (s *Slaves) accept(ctx context.Context, l net.Listener, all *sync.WaitGroup) error {
	pause := time.Duration(0)
	for {
		conn, err := l.Accept()
		var passing interface{ Temporary() bool }
		switch {
		case err == nil:
			pause = 0
			if !s.admit() {
				_ = conn.Close() // unused
				continue
			}
			all.Go(func() { s.serve(ctx, conn) })
		case ctx.Err() != nil:
			return net.ErrClosed
		case errors.As(err, &passing) && passing.Temporary(): // too many open files
			pause = min(max(2*pause, 5*time.Millisecond), time.Second)
			if !sleep(ctx, pause) {
				return net.ErrClosed
			}
		default:
			return fmt.Errorf("ha: accept slaves at %v: %w", l.Addr(), err)
		}
	}
}

func (s *Slaves) admit() (admitted bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.conns == maxConns || s.closed {
		return false
	}
	s.conns++
	return true
}

// close fails all current and later waits.
func (s *Slaves) close() {
	s.mu.Lock()
	s.closed = true
	rest := s.waiters
	s.waiters = nil
	if s.reminder != nil {
		s.reminder.Stop()
	}
	s.mu.Unlock()
	for _, w := range rest {
		w.done <- fmt.Errorf("ha: wait for acknowledgement of position %d: %w", w.position, ErrStopped)
	}
}

// enlist sends w its result, now or later.
func (s *Slaves) enlist(w *waiter) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.closed:
		w.done <- ErrStopped
	case w.position <= s.core.Answerable():
		w.done <- nil
	default:
		s.waiters = slices.Insert(s.waiters, s.waitersUpTo(w.position), w)
		if s.reminder == nil && !w.until.IsZero() {
			s.reminder = time.AfterFunc(time.Until(w.until), s.remind)
		}
	}
}

// change runs do under mu, then wakes the goroutines that the change affects.
func (s *Slaves) change(do func(now time.Time)) {
	now := time.Now()
	s.mu.Lock()
	do(now)
	n := s.reviewLocked()
	s.mu.Unlock()
	s.notify(n)
}

// notice lists the goroutines to wake once mu is released.
type notice struct {
	completed       *waiter // head of the list of waiters to complete
	confirmed, look bool
}

// reviewLocked publishes the state of core and returns the goroutines to wake.
func (s *Slaves) reviewLocked() notice {
	var n notice
	if c := s.core.Confirmed(); c > s.confirmed.Load() {
		s.confirmed.Store(c)
		n.confirmed = true
	}
	if len(s.waiters) > 0 {
		completed := s.waitersUpTo(s.core.Answerable())
		for _, w := range slices.Backward(s.waiters[:completed]) {
			n.completed, w.next = w, n.completed
		}
		s.waiters = slices.Delete(s.waiters, 0, completed)
	}
	if at := s.core.Deadline(); !at.IsZero() && (s.lookAt.IsZero() || at.Before(s.lookAt)) {
		s.lookAt, n.look = at, true
	}
	if change, ok := s.core.Asked(); ok != s.pending || ok && !change.same(s.asked) {
		n.look = true
	}
	return n
}

func (c Change) same(as Change) bool {
	if c.Base != as.Base || len(c.Set) != len(as.Set) {
		return false
	}
	for i := range c.Set {
		if c.Set[i] != as.Set[i] {
			return false
		}
	}
	return true
}

func (s *Slaves) notify(n notice) {
	for w := n.completed; w != nil; {
		done := w.done
		w = w.next // first, because the result frees w
		done <- nil
	}
	if n.look {
		signal(s.look)
	}
	if n.confirmed {
		if s.cfg.OnConfirmed != nil {
			signal(s.wakeNotify)
		}
		for _, p := range *s.senders.Load() {
			p.wakeUp(&p.wants)
		}
	}
}

// watch runs the timeouts of core and passes new set changes to OnAsk.
func (s *Slaves) watch(ctx context.Context) {
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	for {
		now := time.Now()
		s.mu.Lock()
		if at := s.core.Deadline(); !at.IsZero() && !now.Before(at) {
			s.core.Tick(now)
		}
		s.lookAt = time.Time{}
		n := s.reviewLocked()
		change, ok := s.core.Asked()
		fresh := ok && !(s.pending && change.same(s.asked))
		s.asked, s.pending = change, ok
		at := s.lookAt
		s.mu.Unlock()
		n.look = false
		s.notify(n)
		if fresh && s.cfg.OnAsk != nil {
			s.cfg.OnAsk(change)
		}
		var due <-chan time.Time
		if !at.IsZero() {
			timer.Reset(max(time.Until(at), time.Millisecond))
			due = timer.C
		}
		select {
		case <-ctx.Done():
			return
		case <-s.look:
		case <-due:
		}
	}
}

func (s *Slaves) notifyConfirmed(ctx context.Context) {
	if s.cfg.OnConfirmed == nil {
		return
	}
	for notified := int64(0); ; {
		if c := s.confirmed.Load(); c > notified {
			s.cfg.OnConfirmed(c)
			notified = c
			continue
		}
		select {
		case <-ctx.Done():
			return
		case <-s.wakeNotify:
		}
	}
}

// waiter is a blocked call of Wait. The goroutine that takes it off Slaves.waiters sends the result.
type waiter struct {
	position int64
	until    time.Time  // when it gets errWatch; zero if it watches its context
	done     chan error // capacity 1: the result
	next     *waiter    // in a notice
}

// lazyContext is a deadline.Context, which creates its timer only for Done.
type lazyContext interface{ Parent() context.Context }

// errWatch is the result of a wait that has lasted for the unwatched time.
var errWatch = errors.New("the context must be watched")

// waitersUpTo returns the number of waiters for at most position. Call it with mu held.
func (s *Slaves) waitersUpTo(position int64) int {
	n, _ := slices.BinarySearchFunc(s.waiters, position, func(w *waiter, position int64) int {
		return cmp.Or(cmp.Compare(w.position, position), -1)
	})
	return n
}

// remind ends the waits whose unwatched time has expired. One timer thus serves all waiters.
func (s *Slaves) remind() {
	s.mu.Lock()
	defer s.mu.Unlock()
	now, next := time.Now(), time.Duration(math.MaxInt64)
	s.waiters = slices.DeleteFunc(s.waiters, func(w *waiter) bool {
		if w.until.After(now) {
			next = min(next, w.until.Sub(now))
		} else if !w.until.IsZero() {
			w.done <- errWatch
			return true
		}
		return false
	})
	s.reminder = nil
	if next < math.MaxInt64 {
		s.reminder = time.AfterFunc(next, s.remind)
	}
}

// reached returns a channel that is ready from a time on. It is At of internal/concurrency/timers, which this
// package may not import.
func reached(at time.Time) <-chan time.Time {
	if d := time.Until(at); d > 0 {
		return time.After(d)
	}
	ready := make(chan time.Time, 1) // holds the one value
	ready <- time.Now()
	return ready
}

// sleep waits for d. It returns false if ctx ends first.
func sleep(ctx context.Context, d time.Duration) bool {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-ctx.Done():
		return false
	case <-t.C:
		return true
	}
}

// signal fills a channel of capacity 1.
func signal(ch chan struct{}) {
	select {
	case ch <- struct{}{}:
	default: // a signal is already pending
	}
}
