package registrar

import (
	"context"
	"slices"
	"time"

	"github.com/pocketmq/pocketmq/internal/node"
)

const (
	// redialInterval is the time between dials of a name server that is down. A restarted
	// name server holds back route requests for a multiple of it.
	redialInterval = 250 * time.Millisecond
	// rejoinTimeout limits Rejoin, during which the name server serves no routes.
	rejoinTimeout = 1500 * time.Millisecond
)

// Rejoin registers with a name server that is known to have restarted.
func (r *Registrar) Rejoin(ctx context.Context, addr string) error {
	ctx, cancel := context.WithTimeout(ctx, rejoinTimeout)
	defer cancel()
	if err := r.turn.LockContext(ctx); err != nil {
		return err
	}
	defer r.turn.Unlock()
	i := slices.IndexFunc(r.links, func(l *link) bool { return l.addr == addr })
	if i < 0 || !r.Routable() {
		return nil
	}
	l := r.links[i]
	l.backoff = node.Backoff{}
	err := r.send(ctx, []*link{l}, rejoinTimeout)
	if err != nil && l.conn == nil { // the old session ended during the call
		l.backoff = node.Backoff{}
		err = r.send(ctx, []*link{l}, rejoinTimeout)
	}
	return err
}

// watch starts l's reconnect task unless it has one. The caller holds turn.
func (r *Registrar) watch(l *link) {
	if l.tasks == nil && !r.closed {
		l.tasks = node.NewTasks(r.env.Tasks.Context())
		l.tasks.Go(func(ctx context.Context) { r.reconnectLoop(ctx, l) })
	}
}

// reconnectLoop replaces l's session whenever it ends. It is idle while the broker is
// registered.
func (r *Registrar) reconnectLoop(ctx context.Context, l *link) {
	var next time.Time // of the next dial
	for r.keepRegistered(ctx, l) == nil && !r.unregistered.Load() && node.Sleep(ctx, time.Until(next)) == nil {
		next = time.Now().Add(redialInterval)
		r.redial(ctx, l)
	}
}

// keepRegistered registers a returning broker until the name server responds. It returns
// nil once l has no session.
func (r *Registrar) keepRegistered(ctx context.Context, l *link) error {
	var ended chan struct{}
	for ctx.Err() == nil && r.turn.LockContext(ctx) == nil {
		if l.lost == ended { // no new session has replaced it
			l.disconnect()
			r.updateUnlisted()
		}
		due := func() bool { return l.conn != nil && l.returning && r.Routable() }
		if due() && r.send(ctx, []*link{l}, Timeout) == nil {
			r.env.Log.Info("registered again", "nameServer", l.addr)
		}
		var retry <-chan time.Time
		if due() {
			retry = time.After(max(time.Until(l.backoff.Until), redialInterval))
		}
		lost := l.lost
		r.turn.Unlock()
		if lost == nil {
			return nil
		}
		select {
		case <-lost:
			ended = lost
		case <-retry:
		case <-ctx.Done():
		}
	}
	return ctx.Err()
}

// redial dials without the turn, so that a name server that is down does not delay
// registrations at the others.
func (r *Registrar) redial(ctx context.Context, l *link) {
	dialCtx, cancel := context.WithTimeout(ctx, Timeout)
	s, err := r.dial(dialCtx, l.addr)
	cancel()
	if err != nil {
		return // the periodic registration reports it
	}
	if r.turn.LockContext(ctx) != nil {
		s.close()
		return
	}
	defer r.turn.Unlock()
	if l.conn != nil {
		s.close()
		return
	}
	l.connect(s)
	l.backoff = node.Backoff{}
}
