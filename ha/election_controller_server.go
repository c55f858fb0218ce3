package ha

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"net"
	"sync"
	"sync/atomic"
	"time"
)

// ControllerStore persists the state of a controller. One goroutine calls its methods.
type ControllerStore interface {
	// Load returns the last saved state, or nil if there is none.
	Load() (*ControllerState, error)
	// Save stores s durably and atomically before it returns. After an error, Load returns
	// either s or the previous state.
	Save(s ControllerState) error
}

// ControllerServerConfig configures a [ControllerServer].
type ControllerServerConfig struct {
	Controller ControllerConfig
	Store      ControllerStore
	// OnEvent, if not nil, is called for each event, from one goroutine of Serve. It must
	// not block.
	OnEvent func(ControllerEvent)
}

// ControllerEvent reports a change in a controller's state, or a failure to store it.
type ControllerEvent struct {
	State ControllerState // the stored state
	Lost  int64           // see Controller.Lost
	Stuck Refusal         // see Controller.Stuck
	Err   error           // why the state cannot be stored; no master is elected meanwhile
}

// ControllerServer runs a [Controller] and serves it to the replicas of its group. It is
// safe for concurrent use.
type ControllerServer struct {
	cfg      ControllerServerConfig
	inbox    chan Message
	requests chan electionRequest
	stopped  chan struct{}                   // closed when Serve has ended
	state    atomic.Pointer[ControllerState] // the stored state
	stuck    atomic.Value                    // the Refusal from Controller.Stuck
	leaseEnd atomic.Pointer[time.Time]
	conns    atomic.Int64

	mu    sync.Mutex               // guards what follows
	peers map[int64]*controllerEnd // each replica's newest connection that has carried a message
}

// electionRequest is an operator's MessageDesignate or MessageWithdraw.
type electionRequest struct {
	message Message
	done    chan electionResult // capacity 1
}

type electionResult struct {
	epoch int64
	err   error
}

// controllerEnd is the controller's end of a connection to a replica.
type controllerEnd struct {
	number int64        // increases in accept order
	out    chan Message // drops messages when full, which the protocol tolerates
}

// NewControllerServer loads the stored state and returns a server. Nothing runs until Serve
// is called. It returns [ErrBadState] or the store's error.
func NewControllerServer(cfg ControllerServerConfig) (*ControllerServer, error) {
	s := &ControllerServer{
		cfg: cfg, inbox: make(chan Message), requests: make(chan electionRequest), stopped: make(chan struct{}), peers: make(map[int64]*controllerEnd),
	}
	state, err := cfg.Store.Load()
	if err != nil {
		return nil, err
	}
	c, err := NewController(time.Now(), cfg.Controller, state)
	if err != nil {
		return nil, err
	}
	s.publish(c.State())
	s.leaseEnd.Store(new(c.leaseEnd()))
	return s, nil
}

func (s *ControllerServer) publish(state ControllerState) { s.state.Store(&state) }

// State returns the stored state. The caller must not modify it.
func (s *ControllerServer) State() *ControllerState { return s.state.Load() }

// LeaseEnd returns when the last lease that was granted expires, including ControllerConfig.Drift.
// No election begins earlier, unless the master releases its lease.
func (s *ControllerServer) LeaseEnd() time.Time { return *s.leaseEnd.Load() }

// Stuck returns the reason why the controller needs an operator, or "". See
// [Controller.Stuck].
func (s *ControllerServer) Stuck() Refusal {
	why, _ := s.stuck.Load().(Refusal)
	return why
}

// Designate requests the election of replica id. If unclean is set, the election may lose
// acknowledged appends. Designate returns the election's epoch once the election has
// started, and does not wait for its end. The request lapses when a later epoch starts, the
// controller restarts, or Withdraw is called.
//
// It returns a [*NotDesignatedError] if the controller refuses, [ErrStopped], the store's
// error, or the error of ctx. A clean election may still start after ctx has ended, if the
// request was already being stored. Once the controller has an unclean request, Designate
// waits for the result even if ctx ends.
func (s *ControllerServer) Designate(ctx context.Context, id int64, unclean bool) (epoch int64, err error) {
	return s.request(ctx, Message{Kind: MessageDesignate, From: NoReplica, To: NoReplica, ID: id, Unclean: unclean})
}

// Withdraw cancels the request for which Designate returned epoch. If taken is true, it was
// too late and the replica is master. Otherwise the request will never be carried out.
//
// It returns the store's error, the error of ctx, or [ErrStopped]. After an error of ctx
// the request is still active. After ErrStopped it has lapsed.
func (s *ControllerServer) Withdraw(ctx context.Context, id, epoch int64) (taken bool, err error) {
	_, err = s.request(ctx, Message{Kind: MessageWithdraw, From: NoReplica, To: NoReplica, ID: id, Epoch: epoch})
	if why, ok := errors.AsType[*NotDesignatedError](err); ok && why.Why == RefusedTaken {
		return true, nil
	}
	return false, err
}

// request passes an operator's request to the controller. Once the controller has an
// unclean request or a withdrawal, it ignores ctx: the caller must learn the outcome.
func (s *ControllerServer) request(ctx context.Context, m Message) (int64, error) {
	o := electionRequest{message: m, done: make(chan electionResult, 1)}
	select {
	case s.requests <- o:
	case <-s.stopped:
		return 0, fmt.Errorf("ha: the controller: %w", ErrStopped)
	case <-ctx.Done():
		return 0, ctx.Err()
	}
	over := ctx.Done()
	if m.Unclean || m.Kind == MessageWithdraw {
		over = nil
	}
	select {
	case d := <-o.done:
		return d.epoch, d.err
	case <-over:
		return 0, ctx.Err()
	}
}

// Stopped returns a channel that is closed when Serve has returned.
func (s *ControllerServer) Stopped() <-chan struct{} { return s.stopped }

// Serve accepts connections from replicas until ctx ends or l fails, and returns the error
// of l in that case. It closes l and waits for all connections to close. Call it only once.
func (s *ControllerServer) Serve(ctx context.Context, l net.Listener) error {
	defer close(s.stopped)
	ctx, cancel := context.WithCancel(ctx)
	var all sync.WaitGroup
	stop := context.AfterFunc(ctx, func() { _ = l.Close() }) // Accept returns its error
	defer stop()
	all.Go(func() { s.control(ctx) })
	err := s.accept(ctx, l, &all)
	cancel()
	_ = l.Close() // it has failed, or is closed already
	all.Wait()
	if errors.Is(err, net.ErrClosed) {
		return nil
	}
	return err
}

func (s *ControllerServer) accept(ctx context.Context, l net.Listener, all *sync.WaitGroup) error {
	for number := int64(1); ; number++ {
		conn, err := l.Accept()
		switch {
		case err == nil && s.conns.Load() < maxConns:
			s.conns.Add(1)
			all.Go(func() { s.serve(ctx, conn, number) })
		case err == nil:
			_ = conn.Close() // unused
		case ctx.Err() != nil:
			return net.ErrClosed
		default:
			var passing interface{ Temporary() bool }
			if !errors.As(err, &passing) || !passing.Temporary() {
				return fmt.Errorf("ha: accept replicas at %v: %w", l.Addr(), err)
			}
			if !sleep(ctx, 10*time.Millisecond) {
				return net.ErrClosed
			}
		}
	}
}

// serve handles one connection until it closes.
func (s *ControllerServer) serve(ctx context.Context, conn net.Conn, number int64) {
	defer s.conns.Add(-1)
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stop := context.AfterFunc(ctx, func() { _ = conn.Close() }) // nothing to report the error to
	defer stop()
	end := &controllerEnd{number: number, out: make(chan Message, outbox)}
	var writer sync.WaitGroup
	writer.Go(func() {
		defer cancel()
		s.write(ctx, conn, end)
	})
	s.read(ctx, conn, end)
	cancel()
	_ = conn.Close() // nothing to report the error to
	writer.Wait()
	s.mu.Lock()
	maps.DeleteFunc(s.peers, func(_ int64, e *controllerEnd) bool { return e == end })
	s.mu.Unlock()
}

func (s *ControllerServer) write(ctx context.Context, conn net.Conn, end *controllerEnd) {
	var buf []byte
	for {
		select {
		case <-ctx.Done():
			return
		case m := <-end.out:
			var err error
			if buf, err = AppendMessage(buf[:0], m); err == nil {
				err = writeMessage(conn, buf, s.lease())
			}
			if err != nil {
				return
			}
		}
	}
}

func (s *ControllerServer) lease() time.Duration { return s.cfg.Controller.withDefaults().Lease }

// read reads the messages of one replica until the connection closes or times out.
func (s *ControllerServer) read(ctx context.Context, conn net.Conn, end *controllerEnd) {
	in := bufio.NewReader(conn)
	id := int64(NoReplica)
	for {
		// A replica renews several times within a lease.
		if conn.SetReadDeadline(time.Now().Add(4*s.lease())) != nil {
			return
		}
		m, err := ReadMessage(in)
		if err != nil || m.From < 0 || id != NoReplica && m.From != id {
			return
		}
		id = m.From
		s.mu.Lock()
		// After a stall, the controller reads abandoned connections in any order. They must
		// not replace a newer one.
		if p := s.peers[id]; p == nil || p.number < end.number {
			s.peers[id] = end
		}
		s.mu.Unlock()
		select {
		case s.inbox <- m:
		case <-ctx.Done():
			return
		}
	}
}

// control runs the controller. If the state cannot be stored, it starts a new incarnation,
// as after a crash, so that unstored state is never announced.
func (s *ControllerServer) control(ctx context.Context) {
	pause := time.Duration(0)
	for ctx.Err() == nil {
		begun := time.Now()
		err := s.runIncarnation(ctx)
		if ctx.Err() != nil {
			return
		}
		s.emit(ControllerEvent{State: *s.state.Load(), Err: err})
		if time.Since(begun) > s.lease() {
			pause = 0
		}
		pause = min(max(2*pause, 20*time.Millisecond), time.Second)
		if !sleep(ctx, pause) {
			return
		}
	}
}

func (s *ControllerServer) emit(e ControllerEvent) {
	if s.cfg.OnEvent != nil {
		s.cfg.OnEvent(e)
	}
}

// runIncarnation runs one incarnation of the controller. It returns an error if the state
// cannot be loaded or stored.
func (s *ControllerServer) runIncarnation(ctx context.Context) error {
	state, err := s.cfg.Store.Load()
	if err != nil {
		return err
	}
	cfg := s.cfg.Controller
	cfg.Life = 1 + rand.Int64N(1<<62)
	c, err := NewController(time.Now(), cfg, state)
	if err != nil {
		return err
	}
	if err := s.cfg.Store.Save(c.State()); err != nil { // a failed save may have left it readable but not durable
		return err
	}
	s.publish(c.State())
	lost := int64(0)
	s.stuck.Store(Refusal(""))
	for {
		var due <-chan time.Time
		if at := c.Deadline(); !at.IsZero() {
			due = reached(at)
		}
		var out Output
		var call *electionRequest
		select {
		case <-ctx.Done():
			return nil
		case m := <-s.inbox:
			out = c.Step(time.Now(), m)
		case o := <-s.requests:
			if o.message.Kind == MessageDesignate && c.knows(o.message.ID) && s.isGone(o.message.ID) {
				o.done <- electionResult{err: &NotDesignatedError{o.message.ID, RefusedAbsent}}
				continue
			}
			call = &o
			out = c.Step(time.Now(), o.message)
		case <-due:
			out = c.Tick(time.Now())
		}
		s.leaseEnd.Store(new(c.leaseEnd()))
		stuck := c.Stuck()
		news := c.Lost() != lost || stuck != s.Stuck()
		if out.State != nil {
			if err := s.cfg.Store.Save(*out.State); err != nil {
				if call != nil {
					call.done <- electionResult{err: err}
				}
				return err
			}
			s.publish(*out.State)
		}
		s.stuck.Store(stuck)
		if out.State != nil || news {
			s.emit(ControllerEvent{State: *s.state.Load(), Lost: c.Lost(), Stuck: stuck})
		}
		lost = c.Lost()
		s.send(out.Send, call)
	}
}

// Connected reports whether a replica has a connection to the controller.
func (s *ControllerServer) Connected(id int64) bool { return !s.isGone(id) }

// isGone reports whether a replica has no connection to the controller.
func (s *ControllerServer) isGone(id int64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.peers[id] == nil
}

// send delivers messages to their replicas, and the response to call.
func (s *ControllerServer) send(list []Message, call *electionRequest) {
	for _, m := range list {
		if m.To == NoReplica {
			if call != nil {
				done := electionResult{epoch: m.Epoch}
				if m.Refusal != "" {
					done.err = &NotDesignatedError{call.message.ID, m.Refusal}
				}
				call.done <- done
				call = nil
			}
			continue
		}
		s.mu.Lock()
		end := s.peers[m.To]
		s.mu.Unlock()
		if end == nil {
			continue
		}
		select {
		case end.out <- m:
		default:
		}
	}
}
