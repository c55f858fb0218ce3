package registrar

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/protocol"
)

// unknownVersion stands for a name server that may have none of the topics.
const unknownVersion = -1

// session is a connection to a name server. The zero value is none.
type session struct {
	conn protocol.Conn
	lost chan struct{} // 1 slot: conn has ended
}

func (s session) close() {
	_ = s.conn.Close()  // no request is pending
	node.Signal(s.lost) // a custom transport may not report it
}

// link is the state kept for one name server. Registrar.turn guards it.
type link struct {
	addr string
	session
	backoff node.Backoff
	tasks   *node.Tasks // reconnects; nil before the first call
	// returning is set from the end of a session, or a failed dial, until the name server
	// has responded to a registration.
	returning bool

	// acked is the version counter of the last table acknowledged. Sending only the
	// changes since then preserves write permissions wiped at the name server.
	acked   int64
	ordered map[string]string // ordered topics in the last response
	master  Addrs             // the group's master in the last response
}

func newLink(addr string) *link { return &link{addr: addr, acked: unknownVersion} }

func (l *link) connect(s session) { l.session, l.acked = s, unknownVersion }

func (l *link) disconnect() {
	if l.conn != nil {
		l.close()
	}
	l.session, l.returning = session{}, true
}

// stop closes the link permanently.
func (l *link) stop() {
	l.tasks.Stop(nil)
	l.disconnect()
}

func (r *Registrar) dial(ctx context.Context, addr string) (session, error) {
	lost := make(chan struct{}, 1)
	conn, err := r.cfg.Transport.DialNameServer(ctx, protocol.Dial{Node: r.env.Node(), Addr: addr, Lost: lost})
	if err != nil {
		return session{}, err
	}
	return session{protocol.FromNameServerConn(conn), lost}, nil
}

// Each calls f for all name servers concurrently, and joins the errors.
func (r *Registrar) Each(ctx context.Context, f func(context.Context, protocol.Handler) error) error {
	if err := r.turn.LockContext(ctx); err != nil {
		return err
	}
	defer r.turn.Unlock()
	return r.callAll(ctx, r.links, Timeout, func(ctx context.Context, l *link) error { return f(ctx, l.conn) })
}

// callAll runs f on all links concurrently. The caller holds turn.
func (r *Registrar) callAll(ctx context.Context, links []*link, timeout time.Duration, f func(context.Context, *link) error) error {
	return node.Each(links, func(l *link) error {
		r.watch(l)
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		if err := r.call(ctx, l, f); err != nil {
			return fmt.Errorf("name server %s: %w", l.addr, err)
		}
		return nil
	})
}

// call runs f on a connected link and maintains the link's back-off.
func (r *Registrar) call(ctx context.Context, l *link, f func(context.Context, *link) error) error {
	for {
		fresh := l.conn == nil
		if fresh && r.closed {
			return fmt.Errorf("broker %s: %w", r.env.Name, protocol.ErrClosed)
		}
		if time.Now().Before(l.backoff.Until) {
			return fmt.Errorf("not tried again before %s: %w", l.backoff.Until.Format(time.TimeOnly), protocol.ErrUnreachable)
		}
		if fresh {
			s, err := r.dial(ctx, l.addr)
			if err != nil {
				l.returning = true
				if !errors.Is(ctx.Err(), context.Canceled) { // a role change is not the name server's fault
					l.backoff.Failed(time.Now())
				}
				return err
			}
			l.connect(s)
		}
		err := f(ctx, l)
		if _, refused := errors.AsType[*protocol.Error](err); err == nil || refused {
			l.backoff = node.Backoff{}
			return err
		}
		if ctx.Err() != nil {
			// Keep a slow session: closing it would remove the broker from all routes.
			if errors.Is(ctx.Err(), context.DeadlineExceeded) {
				l.backoff.Failed(time.Now())
			}
			return err
		}
		l.disconnect()
		if fresh || !errors.Is(err, protocol.ErrUnreachable) {
			l.backoff.Failed(time.Now())
			return err
		}
		// The old session was already dead and nothing was sent: redial once.
	}
}
