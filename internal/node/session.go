package node

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"net/netip"
	"sync"
	"sync/atomic"

	"github.com/pocketmq/pocketmq/acl"
	"github.com/pocketmq/pocketmq/internal/access"
	"github.com/pocketmq/pocketmq/internal/node/metrics"
	"github.com/pocketmq/pocketmq/protocol"
)

// Session is one client connection, as handlers see it.
type Session struct {
	ID     uint64 // unique within the server
	Node   string // the caller's node name; "" if the transport does not know it
	Remote netip.AddrPort
	Peer   protocol.Handler // carries requests to the client

	Sent  metrics.Meter // messages that a broker has stored for it
	Sends atomic.Bool   // it is listed among that broker's senders

	policy      *access.Policy // nil without access control
	credentials acl.Credentials
	caller      atomic.Pointer[access.Caller] // of the latest request with an account
	denied      atomic.Bool                   // a denial has been logged

	mu    sync.Mutex // guards ended; held during Register
	ended bool
}

// NewSession returns the session of a connection that a transport has accepted.
func NewSession(id uint64, from protocol.Session, policy *access.Policy) *Session {
	s := &Session{ID: id, Node: from.Node, Remote: from.Remote, Peer: protocol.FromPeer(from.Peer), policy: policy, credentials: from.Credentials}
	if policy != nil && s.Peer != nil {
		s.Peer = &guardedPeer{s.Peer, s}
	}
	return s
}

// Identify returns the sender of ctx's request, or nil without access control.
func (s *Session) Identify(ctx context.Context) *access.Caller {
	if s.policy == nil {
		return nil
	}
	c := s.policy.Identify(ctx, s.Remote.Addr(), s.credentials)
	if c.Known() {
		s.caller.Store(c)
	}
	return c
}

// Authorize applies a route's access rule. It logs the session's first denial, because the
// sender of a one-way request never sees one.
func (s *Session) Authorize(c *access.Caller, route Route, q protocol.Request, log *slog.Logger) error {
	err := c.Authorize(route.Access, q)
	if err != nil && errors.Is(err, protocol.ErrAccessDenied) && !s.denied.Swap(true) {
		log.Warn("request denied; further denials on this connection are not logged", "remote", s.Remote, "err", err)
	}
	return err
}

// guardedPeer sends nothing to a client whose account is revoked. A transaction check contains the
// message, so it goes only to a client that may publish to its topic. Any account can join a producer group.
type guardedPeer struct {
	protocol.Handler
	session *Session
}

func (p *guardedPeer) Handle(ctx context.Context, q protocol.Request) (any, error) {
	rule := access.Account
	if q.Info().Code == protocol.CodeCheckTransactionState {
		rule = access.Publish
	}
	if err := cmp.Or(p.session.caller.Load(), new(access.Caller)).Authorize(rule, q); err != nil {
		return nil, err
	}
	return p.Handler.Handle(ctx, q)
}

// NoteRequest records the session's account as the sender of a request message.
func (s *Session) NoteRequest(properties string) { s.caller.Load().NoteRequest(properties) }

// Requesters removes the peers that may not get a reply, which this session has sent.
func (s *Session) Requesters(properties string, peers []protocol.Handler) []protocol.Handler {
	return access.Requesters(s.policy, properties, peers, func(p protocol.Handler) string {
		return p.(*guardedPeer).session.caller.Load().Name() // it has registered, so it has an account
	})
}

// Register runs f, which records state for the session, unless the session has
// ended. State recorded after End would never be removed.
func (s *Session) Register(f func()) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ended {
		return protocol.Errorf(protocol.SystemError, "the session has ended")
	}
	f()
	return nil
}

// End makes later calls of Register fail.
func (s *Session) End() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.ended = true
}
