package memnet

import (
	"context"
	"errors"
	"time"

	"github.com/pocketmq/pocketmq/internal/transport/sharedsend"
	"github.com/pocketmq/pocketmq/protocol"
)

// conn is the caller's side of a session with a broker or a name server.
type conn struct {
	s   *session
	srv protocol.Conn
}

// Close closes the session. Calls in flight fail. The server sees the close at once, unless the
// link to it drops traffic.
func (c *conn) Close() error {
	c.s.net.hangUp(c.s, true, false)
	return nil
}

// Alive reports whether the caller's side of the session is still open. A false result is
// permanent: dial again. It does not block.
func (c *conn) Alive() bool { return !c.s.dead.Load() }

// Handle carries a request to the server and its response back, on the caller's
// goroutine. A one-way request returns (nil, nil) once it has been sent and, unless
// a rule delays or drops it, served.
func (c *conn) Handle(ctx context.Context, req protocol.Request) (any, error) {
	s, oneway := c.s, req.Info().Oneway
	if s.dead.Load() {
		return nil, errGone(&s.server)
	}
	if err := ctx.Err(); err != nil {
		return nil, errNotSent(&s.server, err)
	}
	var start time.Time // stays zero on the fast path, where it may not be needed
	if s.net.Current() != nil && !sharedsend.Repeated(ctx, req) {
		l := s.rules()
		if oneway && (l.SilentTo || l.Delay > 0) {
			if !l.SilentTo {
				c.postpone(ctx, l.Delay, req)
			}
			return nil, nil
		}
		start = time.Now()
		if err := s.travel(ctx, l.SilentTo, l.Delay); err != nil {
			return nil, s.callError(start, err)
		}
	}
	resp, since, err, served := c.serve(ctx, req)
	if oneway {
		return nil, nil
	}
	if start.IsZero() {
		start = since
	}
	if !served {
		return nil, s.undelivered(ctx, start)
	}
	if s.net.Current() != nil && (!sharedsend.Is(req) || !sharedsend.Refused(err)) {
		l := s.rules()
		if err := s.travel(ctx, l.SilentBack, l.Delay); err != nil {
			return nil, s.callError(start, err)
		}
	}
	if s.dead.Load() {
		return nil, errLost(&s.server)
	}
	if err != nil {
		return s.result(ctx, start, resp, err)
	}
	return resp, nil
}

// serve runs the handler. served is false if the server's side was closed.
func (c *conn) serve(ctx context.Context, req protocol.Request) (resp any, since time.Time, err error, served bool) {
	s := c.s
	if !s.enter() {
		return nil, time.Time{}, nil, false
	}
	defer s.exit()
	cc := &callCtx{parent: ctx, s: s}
	defer func() { since = cc.finish() }()
	resp, err = c.srv.Handle(cc, req)
	return resp, since, err, true
}

// postpone serves a copy of a one-way request after d. The caller may reuse the request at once.
func (c *conn) postpone(ctx context.Context, d time.Duration, req protocol.Request) {
	later := protocol.DetachRequest(req)
	ctx = context.WithoutCancel(ctx)
	c.s.toServer.post(d, func() { c.serve(ctx, later) })
}

// result converts a handler's results for the caller. Only an *Error can cross a wire, so every
// error becomes one, except that of a handler that gave up because ctx ended.
func (s *session) result(ctx context.Context, start time.Time, resp any, err error) (any, error) {
	var e *protocol.Error
	if errors.As(err, &e) {
		return resp, e
	}
	if isContextError(err) {
		cause := ctx.Err()
		if at, ok := ctx.Deadline(); cause == nil && ok && !time.Now().Before(at) {
			cause = context.DeadlineExceeded // The handler's own timer fired first for the same deadline.
		}
		if cause != nil {
			return nil, errNoResponse(&s.server, start, cause)
		}
	}
	e = protocol.AsError(err)
	e.Broker = s.server.name()
	return nil, e
}

// undelivered ends a call that found the server's side closed. It fails at once if the caller's
// side has seen the close, and otherwise gets no response.
func (s *session) undelivered(ctx context.Context, start time.Time) error {
	if s.dead.Load() {
		return errGone(&s.server)
	}
	if start.IsZero() {
		start = time.Now()
	}
	return s.callError(start, s.travel(ctx, true, 0))
}

// callError converts an error of travel to a call error.
func (s *session) callError(start time.Time, err error) error {
	if err == errDead {
		return errLost(&s.server)
	}
	return errNoResponse(&s.server, start, err)
}

// peer carries a server's requests to the client of one session.
type peer struct{ s *session }

func (p peer) Handle(ctx context.Context, req protocol.Request) (any, error) {
	if req.Info().Oneway {
		p.s.notify(ctx, req)
		return nil, nil
	}
	return p.s.callPeer(ctx, req)
}

// notify delivers a server's notification to the caller's Peer. It does not block. An undeliverable
// notification is dropped, as the contract allows.
func (s *session) notify(ctx context.Context, notice protocol.Request) {
	if s.peer == nil || s.dead.Load() || s.serverClosed() {
		return
	}
	if s.net.Current() != nil {
		l := s.rules()
		if l.SilentBack {
			return
		}
		if l.Delay > 0 {
			ctx, later := context.WithoutCancel(ctx), protocol.DetachRequest(notice)
			s.toClient.post(l.Delay, func() { _, _ = s.peer.Handle(ctx, later) })
			return
		}
	}
	_, _ = s.peer.Handle(ctx, notice)
}

// callPeer carries a server's request to the caller's Peer and returns the response, on the
// server's goroutine. A disconnected client gives an *Error, as in RocketMQ.
func (s *session) callPeer(ctx context.Context, req protocol.Request) (any, error) {
	gone := func() error {
		return protocol.Errorf(protocol.SystemError, "client %s is not online", s.client.name())
	}
	if s.peer == nil || s.dead.Load() || s.serverClosed() {
		return nil, gone()
	}
	cross := func(silent func(*link) bool) error {
		if s.net.Current() == nil {
			return nil
		}
		l := s.rules()
		if err := s.travel(ctx, silent(l), l.Delay); err != errDead {
			return err
		}
		return gone()
	}
	if err := cross(func(l *link) bool { return l.SilentBack }); err != nil {
		return nil, err
	}
	resp, err := s.peer.Handle(ctx, req)
	if err != nil {
		return nil, err
	}
	if err := cross(func(l *link) bool { return l.SilentTo }); err != nil {
		return nil, err
	}
	return resp, nil
}
