package remoting

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/pocketmq/pocketmq/internal/linkfault"
)

// A direct call passes a request's frame to the server's end of its connection without the socket. Both
// ends must belong to one Transport. The request keeps its session, signature and call slot, so the caller's
// address, access control and Drain work as over the socket. Link faults act on the socket, so no call is
// direct while the Transport has any.

// maxDirectBody leaves larger requests to the limits of frames and of the server's memory.
const maxDirectBody = 1 << 20

// connID names a connection at both of its ends.
type connID struct{ client, server string }

// directSessions holds the sessions that have served a directCall command over their socket.
type directSessions struct {
	faults   *linkfault.Table
	sessions sync.Map // connID -> *session
}

// directServer is the state of a session's direct calls.
type directServer struct {
	offered bool // owned by the reader goroutine

	mu    sync.Mutex // guards ended; a leaf
	ended bool
}

func (s *session) connID() connID {
	return connID{s.link.conn.RemoteAddr().String(), s.link.conn.LocalAddr().String()}
}

// offerDirect follows the connect of a session.
func (s *session) offerDirect() {
	if !s.direct.offered && s.peer.ours && s.l.direct != nil {
		s.direct.offered = true
		s.l.direct.sessions.Store(s.connID(), s)
	}
}

// endDirect precedes the wait for the session's calls.
func (s *session) endDirect() {
	s.direct.mu.Lock()
	defer s.direct.mu.Unlock()
	s.direct.ended = true
	if s.direct.offered {
		s.l.direct.sessions.CompareAndDelete(s.connID(), s)
	}
}

// serveDirect serves a request on the caller's goroutine. Unless served, it must take the socket.
// The response is nil if ctx or the server has ended.
func (s *session) serveDirect(ctx context.Context, cmd codec, f *Frame) (response *Frame, served bool) {
	t := task{slot: s.calls.try()}
	if t.slot == slotFull || t.slot == slotBusy {
		return nil, false
	}
	defer func() {
		s.calls.leave(&t)
		<-s.calls.slots
	}()
	s.direct.mu.Lock()
	if served = !s.direct.ended && s.link.alive() && !s.link.closing.Load(); served {
		s.calls.done.Add(1)
	}
	s.direct.mu.Unlock()
	if !served {
		return nil, false
	}
	defer s.calls.done.Done()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(s.calls.ctx, cancel)()
	return serveAlive(ctx, cmd, s.srv, s.at, f), true
}

// directClient finds the server's end of a client's connection.
type directClient struct {
	all     *directSessions
	id      connID
	session atomic.Pointer[session]
}

// serve is session.serveDirect if the call may be direct. d may be nil.
func (d *directClient) serve(ctx context.Context, cmd codec, f *Frame) (response *Frame, served bool) {
	if d == nil || !cmd.has(directCall) || f.Oneway() || len(f.Body) > maxDirectBody || d.all.faults.Current() != nil {
		return nil, false
	}
	if d.session.Load() == nil {
		found, ok := d.all.sessions.Load(d.id)
		if !ok {
			return nil, false
		}
		d.session.Store(found.(*session))
	}
	return d.session.Load().serveDirect(ctx, cmd, f)
}
