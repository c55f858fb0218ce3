package memnet

import (
	"context"
	"errors"
	"time"

	"github.com/pocketmq/pocketmq/protocol"
)

// conn is the caller's side of a session with a broker or a name server.
type conn struct {
	s   *session
	srv protocol.Conn
}

// Close ends the session. Calls in flight fail; the server learns of it at
// once unless the way there is silent.
func (c *conn) Close() error {
	c.s.net.hangUp(c.s, true, false)
	return nil
}

// Alive tells whether the caller's side knows of no end of the session. What
// is not alive never comes back: dial again. It does not block.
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
	var start time.Time // stays zero on the fast path, where nobody may need it
	if s.net.Current() != nil {
		l := s.rules()
		if oneway && (l.SilentTo || l.Delay > 0) {
			if !l.SilentTo {
				c.postpone(ctx, l.Delay, req)
			}
			return nil, nil
		}
		start = time.Now()
		if err := s.travel(ctx, l.SilentTo, l.Delay); err != nil {
			return nil, s.unanswered(start, err)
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
	if s.net.Current() != nil {
		l := s.rules()
		if err := s.travel(ctx, l.SilentBack, l.Delay); err != nil {
			return nil, s.unanswered(start, err)
		}
	}
	if s.dead.Load() {
		return nil, errLost(&s.server)
	}
	if err != nil {
		return s.answer(ctx, start, resp, err)
	}
	return resp, nil
}

// serve runs the handler. served is false when the server's side was over.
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

// postpone has a copy of a oneway request served d from now. The caller may
// reuse the request at once.
func (c *conn) postpone(ctx context.Context, d time.Duration, req protocol.Request) {
	later := protocol.DetachRequest(req)
	ctx = context.WithoutCancel(ctx)
	c.s.toServer.post(d, func() { c.serve(ctx, later) })
}

// answer turns what a handler returned beside its response into what the
// caller gets. Over a wire only an *Error arrives, so every error becomes one,
// except that of a handler that gave up because ctx ended.
func (s *session) answer(ctx context.Context, start time.Time, resp any, err error) (any, error) {
	var e *protocol.Error
	if errors.As(err, &e) {
		return resp, e
	}
	if isContextError(err) {
		cause := ctx.Err()
		if at, ok := ctx.Deadline(); cause == nil && ok && !time.Now().Before(at) {
			cause = context.DeadlineExceeded // The handler's own timer was the first of two for one instant.
		}
		if cause != nil {
			return nil, errUnanswered(&s.server, start, cause)
		}
	}
	e = protocol.AsError(err)
	e.Broker = s.server.name()
	return nil, e
}

// undelivered ends a call that found the server's side over: at once when the
// caller's side has been told, otherwise nobody answers.
func (s *session) undelivered(ctx context.Context, start time.Time) error {
	if s.dead.Load() {
		return errGone(&s.server)
	}
	if start.IsZero() {
		start = time.Now()
	}
	return s.unanswered(start, s.travel(ctx, true, 0))
}

// unanswered turns an error of travel into one of a call.
func (s *session) unanswered(start time.Time, err error) error {
	if err == errDead {
		return errLost(&s.server)
	}
	return errUnanswered(&s.server, start, err)
}

// peer carries a server's requests to the client of one session.
type peer struct{ s *session }

func (p peer) Handle(ctx context.Context, req protocol.Request) (any, error) {
	if req.Info().Oneway {
		p.s.notify(ctx, req)
		return nil, nil
	}
	return p.s.ask(ctx, req)
}

// notify carries one notice of the server to the caller's Peer. It does not
// block. A notice that cannot be delivered is lost, as the contract says.
func (s *session) notify(ctx context.Context, notice protocol.Request) {
	if s.peer == nil || s.dead.Load() || s.over() {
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

// ask carries one request of the server to the caller's Peer and its answer
// back, on the server's goroutine. A client that is not there any more is an
// *Error, as RocketMQ's brokers answer.
func (s *session) ask(ctx context.Context, req protocol.Request) (any, error) {
	gone := func() error {
		return protocol.Errorf(protocol.SystemError, "client %s is not online", s.client.name())
	}
	if s.peer == nil || s.dead.Load() || s.over() {
		return nil, gone()
	}
	cross := func(silent func(*link) bool) error {
		if s.net.Current() == nil {
			return nil
		}
		l := s.rules()
		if err := s.travel(ctx, silent(l), l.Delay); err == errDead {
			return gone()
		} else if err != nil {
			return err
		}
		return nil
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
