package remoting

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/pocketmq/pocketmq/protocol"
)

// peer carries a server's requests to the client of one session.
type peer struct {
	link     *link
	commands table
	remote   string
	ours     bool // the client supports PocketMQ's extensions; set before the session begins
	closing  *atomic.Bool
	language atomic.Int32 // of the client's last request

	ownCalls           chan struct{} // one slot per request to this client
	peerCalls, reading chan struct{} // the listener's
}

// peerCallsPerConn is how many of limits.peerCalls one unresponsive client can hold.
const peerCallsPerConn = 2

// Handle sends a request to the client. A one-way request never blocks: it
// fails if it cannot be queued at once.
func (p *peer) Handle(ctx context.Context, q protocol.Request) (any, error) {
	cmd, err := p.commands.outgoing(q)
	if err != nil {
		return nil, err
	}
	if !q.Info().Oneway {
		return p.call(ctx, cmd, q)
	}
	if p.closing.Load() {
		return nil, errLinkEnded
	}
	return nil, p.link.trySend(cmd.encode(new(Frame), q, Language(p.language.Load())))
}

// call sends a request and waits for the client's response. A disconnected client gives an *Error,
// as in RocketMQ.
func (p *peer) call(ctx context.Context, cmd codec, q protocol.Request) (any, error) {
	for _, slots := range []chan struct{}{p.ownCalls, p.peerCalls} {
		select {
		case slots <- struct{}{}:
			defer func() { <-slots }()
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	f := cmd.encode(new(Frame), q, Language(p.language.Load()))
	if at, ok := ctx.Deadline(); ok && p.ours {
		f.putLeft(time.Until(at))
	}
	reply, err := p.link.call(ctx, f)
	if err == nil {
		var got *Frame
		if got, err = await(ctx, p.link, reply); err == nil {
			if len(got.Body) > smallFrame {
				p.reading <- struct{}{} // holders never block, so the wait is short
				defer func() { <-p.reading }()
			}
			r, err := cmd.result(got)
			var e *protocol.Error
			if err != nil && !errors.As(err, &e) {
				return nil, protocol.Errorf(protocol.SystemError, "client %s: malformed response: %v", p.remote, err)
			}
			return r, err
		}
		p.link.forget(f.Opaque)
		if p.ours && err != errLinkEnded && !errors.Is(err, context.DeadlineExceeded) {
			p.link.sendCancel(f.Opaque)
		}
	}
	if err == errLinkEnded {
		return nil, protocol.Errorf(protocol.SystemError, "client %s is not online", p.remote)
	}
	return nil, err
}
