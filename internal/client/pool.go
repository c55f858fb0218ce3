package client

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"

	"github.com/pocketmq/pocketmq/protocol"
)

// session makes any Conn comparable: a transport's own type need not be.
type session struct {
	protocol.Conn
	owner   owner       // as expected by the dial
	denial  error       // of the first heartbeat, by access control; else nil
	retired atomic.Bool // the address has another owner now
	left    atomic.Bool // unregistered at a broker that serves abandoned requests

	calls   atomic.Int64                       // in flight; see Handle
	drained atomic.Pointer[context.CancelFunc] // set by Lost; called when calls is 0
	watch   *stallWatch                        // nil without Config.FollowsMasters
}

// ServesAbandoned reports whether the broker is known to carry out a request whose caller
// has given up.
func (s *session) ServesAbandoned() bool {
	conn, tells := s.Conn.(interface{ ServesAbandoned() bool })
	return tells && conn.ServesAbandoned()
}

// pool keeps one session per address, dialled on first use.
type pool struct {
	c     *Client
	dial  func(ctx context.Context, addr string) (*session, error)
	dials flights[protocol.Conn]
	conns table[protocol.Conn]

	mu     sync.Mutex // guards closed; taken before conns.mu
	closed bool
}

// get returns the session with addr. A session known to be dead is replaced. Concurrent callers
// share one dial; each waits as long as its own ctx allows. After any failure no request was sent:
// the error matches protocol.ErrUnreachable, or protocol.ErrClosed after close.
func (p *pool) get(ctx context.Context, addr string) (protocol.Conn, error) {
	if conn, ok := p.held(addr); ok {
		return conn, nil
	}
	conn, err := p.dials.do(p.c, ctx, addr, connectTimeout, func(ctx context.Context) (protocol.Conn, error) {
		if conn, ok := p.held(addr); ok {
			return conn, nil // by a dial that ended just before
		}
		conn, err := p.dial(ctx, addr)
		if err != nil {
			return nil, err
		}
		if !p.keep(addr, conn) {
			return nil, errors.Join(p.c.errClosed(), conn.Close())
		}
		return conn, nil
	})
	if err != nil {
		if errors.Is(err, protocol.ErrUnreachable) || errors.Is(err, protocol.ErrClosed) {
			return nil, err
		}
		return nil, unreachable(err, "%s: no session: %v", addr, err)
	}
	return conn, nil
}

// held returns the session with addr if there is one that is not known to be
// dead.
func (p *pool) held(addr string) (protocol.Conn, bool) {
	conn, ok := p.conns.get(addr)
	if !ok {
		return conn, false
	}
	if !alive(conn) {
		p.drop(addr, conn)
		return nil, false
	}
	return conn, true
}

// alive is false for a session that is known to be closed.
func alive(conn protocol.Conn) bool {
	s := conn.(*session)
	a, tells := s.Conn.(interface{ Alive() bool })
	return !s.retired.Load() && (!tells || a.Alive())
}

// keep adds a session. It is false after close; the caller then closes it.
func (p *pool) keep(addr string, conn protocol.Conn) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		return false
	}
	p.conns.change(func(m map[string]protocol.Conn) bool {
		m[addr] = conn
		return true
	})
	return true
}

// drop closes conn, and forgets it if it is still the session with addr.
func (p *pool) drop(addr string, conn protocol.Conn) {
	if conn == nil {
		return
	}
	p.forget(addr, conn)
	_ = conn.Close() // It is dropped because it has already failed.
}

// forget makes the next use of addr dial again, if conn is still its session.
func (p *pool) forget(addr string, conn protocol.Conn) {
	if held, ok := p.conns.get(addr); ok && held == conn {
		p.conns.change(func(m map[string]protocol.Conn) bool {
			if m[addr] != conn {
				return false
			}
			delete(m, addr)
			return true
		})
	}
}

// close closes all sessions; no more are kept.
func (p *pool) close() error {
	p.mu.Lock()
	p.closed = true
	p.mu.Unlock()
	var errs []error
	for _, conn := range p.conns.all() {
		errs = append(errs, conn.Close())
	}
	p.conns.change(func(m map[string]protocol.Conn) bool {
		clear(m)
		return true
	})
	return errors.Join(errs...)
}
