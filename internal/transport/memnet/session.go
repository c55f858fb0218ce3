package memnet

import (
	"cmp"
	"context"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pocketmq/pocketmq/protocol"
)

// ended is the bit of session.state that marks the server's side as closed. The lower bits count
// the server code that is running for the session.
const ended = int64(1) << 62

// session is one connection. Its two sides close separately, because a close may not reach the
// other side. done and dead are the caller's view, and state is the server's.
type session struct {
	net    *Network
	id     uint64 // in the order of dialling
	client end
	server end
	born   netip.AddrPort
	peer   protocol.Handler // may be nil
	lost   chan<- struct{}  // protocol.Dial.Lost
	stream *stream          // nil unless the session is a stream

	state atomic.Int64 // handlers running, and ended
	dead  atomic.Bool  // the caller's side is closed; set before done is closed
	link  atomic.Pointer[link]

	done    chan struct{} // closed with dead
	drained chan struct{} // closed once the server's side is closed and its last handler has returned

	// Guarded by Network.mu.
	lis                    *listener // nil until the dial has arrived
	clientGone, serverGone bool      // this side has hung up, whether or not the other knows
	reset                  bool      // of a stream: bytes in flight are lost
	forgotten              bool      // both sides are closed, and it was removed from Network.sessions

	toServer, toClient mailbox // delayed one-way requests and notifications

	// mu guards what follows. It is never held while other code runs.
	mu          sync.Mutex
	closeServer func() error       // ends the server's side; nil until Connect has returned, and once it is called
	waiting     map[*callCtx]*wait // calls whose handler has called Done
}

// ending is the effect of a hang-up on each side of a session.
type ending struct {
	s              *session
	client, server bool
	reset          bool
}

// hangUp closes the given sides of s. The other side follows, unless the link to it drops traffic.
func (n *Network) hangUp(s *session, client, server bool) {
	n.mu.Lock()
	s.clientGone = s.clientGone || client
	s.serverGone = s.serverGone || server
	e := n.verdictLocked(s)
	n.mu.Unlock()
	finish([]ending{e})
}

// verdictLocked returns which sides of s have seen the close by now.
func (n *Network) verdictLocked(s *session) ending {
	l := n.linkLocked(s)
	e := ending{
		s:      s,
		client: s.clientGone || s.serverGone && !l.SilentBack,
		server: s.serverGone || s.clientGone && !l.SilentTo,
		reset:  s.reset,
	}
	if e.client && e.server && !s.forgotten {
		s.forgotten = true
		delete(n.sessions, s)
		s.client.node.callers--
		n.book.forget(s.client.node)
	}
	return e
}

// finish applies endings outside Network.mu, in dial order, so that runs are repeatable. The
// callers' sides close first. A call that the server's close interrupts then finds its session
// dead, and a server that closes all its sessions cannot notify some about the others.
func finish(ends []ending) {
	slices.SortFunc(ends, func(a, b ending) int { return cmp.Compare(a.s.id, b.s.id) })
	for _, e := range ends {
		if e.s.stream != nil {
			e.s.stream.move()
		}
		if e.client {
			e.s.endClient(e.reset)
		}
	}
	for _, e := range ends {
		if e.server {
			e.s.endServer(e.reset)
		}
	}
}

func (s *session) endClient(reset bool) {
	if s.dead.Swap(true) {
		return
	}
	close(s.done)
	select {
	case s.lost <- struct{}{}:
	default:
	}
	if s.stream != nil {
		s.stream.client.end(reset)
	}
	s.toServer.close()
	s.toClient.close()
	s.cancelCalls()
}

func (s *session) endServer(reset bool) {
	s.state.Add(1) // closing the server's side counts as running server code
	defer s.exit()
	if s.state.Or(ended)&ended != 0 {
		return
	}
	if s.stream != nil {
		s.stream.server.end(reset)
	}
	s.toServer.close()
	s.toClient.close()
	s.cancelCalls()
	s.mu.Lock()
	closeServer := s.closeServer
	s.closeServer = nil
	s.mu.Unlock()
	if closeServer != nil {
		_ = closeServer() // The session is closed, so there is no caller to report an error to.
	}
}

// attach sets the function that closes the server's side. It reports false if that side is already
// closed, and the caller must then call the function.
func (s *session) attach(closeServer func() error) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.serverClosed() {
		return false
	}
	s.closeServer = closeServer
	return true
}

// enter counts server code that is about to run. It reports false if the server's side is closed.
func (s *session) enter() bool {
	if s.state.Add(1)&ended != 0 {
		s.exit()
		return false
	}
	return true
}

// exit undoes enter. The last exit from a closed session closes drained.
func (s *session) exit() {
	if s.state.Add(-1) == ended {
		s.drain()
	}
}

func (s *session) drain() {
	s.net.mu.Lock()
	defer s.net.mu.Unlock()
	select {
	case <-s.drained: // already closed; this exit follows a late enter
	default:
		close(s.drained)
		if s.lis != nil {
			delete(s.lis.sessions, s)
		}
	}
}

// serverClosed reports whether the server's side is closed.
func (s *session) serverClosed() bool { return s.state.Load()&ended != 0 }

// rules returns the link under the current rules.
func (s *session) rules() *link {
	if l := s.link.Load(); l != nil && l.set == s.net.Current() {
		return l
	}
	s.net.mu.Lock()
	defer s.net.mu.Unlock()
	return s.net.linkLocked(s)
}

// travel waits for the link's delay d, or indefinitely if the link drops traffic (silent). It returns
// ctx's error if ctx ends first, and errDead if the caller's side closes.
func (s *session) travel(ctx context.Context, silent bool, d time.Duration) error {
	switch {
	case silent:
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-s.done:
			return errDead
		}
	case d == 0:
		return nil
	}
	due := time.Now().Add(d)
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
	case <-s.done:
		return errDead
	case <-ctx.Done():
		if time.Now().Before(due) {
			return ctx.Err()
		}
		// An arrival at the instant when ctx ends counts.
	}
	return nil
}

// dialError converts an error of travel to a dial error.
func (s *session) dialError(err error) error {
	if err == errDead {
		return errRefused(&s.server)
	}
	return err
}
