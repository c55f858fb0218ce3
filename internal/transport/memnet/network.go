package memnet

import (
	"context"
	"fmt"
	"net/netip"
	"sync"
	"time"

	"github.com/pocketmq/pocketmq/acl"
	"github.com/pocketmq/pocketmq/internal/linkfault"
	"github.com/pocketmq/pocketmq/protocol"
)

// Network is a protocol.Transport inside one process, with faults on its links: Cut, CutOneWay,
// Drop, Delay, Heal, HealAll. It may be shared by several clusters. Safe for concurrent use. It has
// no goroutines and needs no Close: listeners and sessions own all resources.
type Network struct {
	*linkfault.Rules       // without any, the hot path is one atomic load
	finished         *wait // marks a callCtx whose call has returned

	// mu guards what follows and the fields of node, listener and session that
	// say so. It is never held while code of a server or a peer runs.
	mu        sync.Mutex
	book      book
	listeners map[string]*listener   // by each address they serve
	reserved  map[string]reservation // by address
	sessions  map[*session]struct{}
	nextID    uint64
	claims    map[claim]*claim
}

var _ protocol.Transport = (*Network)(nil)

// claim identifies a client in a group.
type claim struct{ group, clientID string }

// New returns a network without nodes and without rules.
func New() *Network {
	ended, cancel := context.WithCancel(context.Background())
	cancel()
	n := &Network{
		finished:  &wait{ctx: ended, cancel: cancel},
		book:      newBook(),
		listeners: make(map[string]*listener),
		reserved:  make(map[string]reservation),
		sessions:  make(map[*session]struct{}),
		claims:    make(map[claim]*claim),
	}
	n.Rules = linkfault.NewRules(n)
	return n
}

// ListenNameServer serves s for the node l.Node until the listener is closed. An empty l.Addr selects the node's own
// label with port 9876, which stays the same after a Close. Otherwise l.Addr is an IP literal with a port, and port 0
// selects the first free one from 9876. Peers reach the server at l.Addr and at l.Advertise, where port 0 stands for
// the listening port. A wildcard address without l.Advertise is dialled as the loopback address. An address in use
// fails with an error that names its owner, and a malformed one with protocol.ErrInvalidConfig. It does not block.
func (n *Network) ListenNameServer(ctx context.Context, l protocol.Listen, s protocol.NameServer) (protocol.Listener, error) {
	connect := func(from protocol.Session) protocol.Conn { return protocol.FromNameServerConn(s.Connect(from)) }
	return served(n.listen(ctx, l, nameServerPort, &listener{kind: kindNameServer, connect: connect}))
}

// ListenBroker is ListenNameServer for a broker, with port 10911. A wildcard address without
// l.Advertise fails with protocol.ErrInvalidConfig, because clients receive broker addresses.
func (n *Network) ListenBroker(ctx context.Context, l protocol.Listen, s protocol.Broker) (protocol.Listener, error) {
	connect := func(from protocol.Session) protocol.Conn { return protocol.FromBrokerConn(s.Connect(from)) }
	return served(n.listen(ctx, l, brokerPort, &listener{kind: kindBroker, cluster: l.Cluster, connect: connect}))
}

// served keeps a nil *listener from becoming a Listener.
func served(l *listener, err error) (protocol.Listener, error) {
	if err != nil {
		return nil, err
	}
	return l, nil
}

// DialNameServer opens a session with the name server at d.Addr. Without delays it does not block.
// A refused dial and an ended ctx both match protocol.ErrUnreachable. The latter also matches ctx's
// error.
func (n *Network) DialNameServer(ctx context.Context, d protocol.Dial) (protocol.NameServerConn, error) {
	c, err := n.dial(ctx, d, kindNameServer)
	return protocol.AsNameServerConn(c), err
}

// DialBroker is DialNameServer for a broker. d.Peer receives the broker's notifications on the
// broker's goroutines, or on a timer's if a rule delays them. One that is in flight when the
// session closes may still arrive.
func (n *Network) DialBroker(ctx context.Context, d protocol.Dial) (protocol.BrokerConn, error) {
	c, err := n.dial(ctx, d, kindBroker)
	return protocol.AsBrokerConn(c), err
}

// Claim reserves (group, clientID) until release is called. A pair that is
// taken is refused with protocol.ErrDuplicateClient.
func (n *Network) Claim(group, clientID string) (release func(), err error) {
	c := &claim{group, clientID}
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.claims[*c] != nil {
		return nil, fmt.Errorf("%w: group %q has a running client with id %q on this transport; set a different InstanceName",
			protocol.ErrDuplicateClient, group, clientID)
	}
	n.claims[*c] = c
	return func() {
		n.mu.Lock()
		defer n.mu.Unlock()
		if n.claims[*c] == c {
			delete(n.claims, *c)
		}
	}, nil
}

// dial opens a session with a server of the given kind.
func (n *Network) dial(ctx context.Context, d protocol.Dial, want serverKind) (protocol.Conn, error) {
	var srv protocol.Conn
	s, err := n.reach(ctx, d, false, func(s *session, lis *listener) error {
		if lis.kind != want {
			return errOther(&s.server, lis)
		}
		if !lis.serves(d) {
			return errOtherBroker(s.server.addr, lis)
		}
		var accepted bool
		if srv, accepted = accept(s, d.Credentials, lis.connect); !accepted {
			return errRefused(&s.server)
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	return &conn{s: s, srv: srv}, nil
}

// reach opens a session with the listener at d.Addr. welcome accepts it on the server's side.
func (n *Network) reach(ctx context.Context, d protocol.Dial, stream bool, welcome func(*session, *listener) error) (*session, error) {
	addr, err := netip.ParseAddrPort(d.Addr)
	if err != nil {
		return nil, protocol.Tagged(errAddress("address to dial", d.Addr).Error()+"; "+notTCP, protocol.ErrUnreachable, protocol.ErrInvalidConfig)
	}
	start := time.Now()
	s, l := n.open(d, addr.String(), stream)
	fail := func(err error) (*session, error) {
		n.hangUp(s, true, true)
		if isContextError(err) {
			return nil, errDialEnded(&s.server, time.Since(start), err)
		}
		return nil, err
	}
	if l.Cut {
		return fail(errRefused(&s.server))
	}
	if err := ctx.Err(); err != nil {
		return fail(err)
	}
	// A handshake needs both directions, so it never completes if either drops traffic.
	if err := s.travel(ctx, l.SilentTo || l.SilentBack, l.Delay); err != nil {
		return fail(s.dialError(err))
	}
	var refusal error
	lis := n.arrive(s)
	if lis != nil {
		refusal = welcome(s, lis)
	}
	l = s.rules()
	if err := s.travel(ctx, l.SilentTo || l.SilentBack, l.Delay); err != nil {
		return fail(s.dialError(err))
	}
	if refusal == nil && (lis == nil || s.dead.Load()) {
		refusal = errRefused(&s.server)
	}
	if refusal != nil {
		return fail(refusal)
	}
	return s, nil
}

// accept creates the server's side of s. It reports false if the server has closed meanwhile.
func accept(s *session, credentials acl.Credentials, connect func(protocol.Session) protocol.Conn) (srv protocol.Conn, ok bool) {
	if !s.enter() {
		return srv, false
	}
	defer s.exit()
	srv = connect(protocol.Session{Node: s.client.node.name, Remote: s.born, Peer: protocol.AsPeer(peer{s}), Credentials: credentials})
	if !s.attach(srv.Close) {
		_ = srv.Close() // The session is closed, so there is no caller to report an error to.
		return srv, false
	}
	return srv, true
}

// open registers a session that is being dialled, so that a cut reaches it,
// and returns the link it has now.
func (n *Network) open(d protocol.Dial, addr string, stream bool) (*session, *link) {
	n.mu.Lock()
	defer n.mu.Unlock()
	caller := n.book.node(d.Node)
	caller.callers++
	born := n.book.born(caller)
	n.nextID++
	s := &session{
		net:     n,
		id:      n.nextID,
		client:  end{caller, born.String()},
		server:  end{n.book.byAddr[addr], addr},
		born:    born,
		peer:    protocol.FromPeer(d.Peer),
		lost:    d.Lost,
		done:    make(chan struct{}),
		drained: make(chan struct{}),
	}
	if l := n.listeners[addr]; l != nil {
		s.server.node = l.node
	}
	if stream {
		s.stream = newStream(s)
	}
	n.sessions[s] = struct{}{}
	if n.Waiting() {
		n.Observe(s.caller())
	}
	return s, n.linkLocked(s)
}

// arrive attaches s to the listener at its address, nil when there is none.
func (n *Network) arrive(s *session) *listener {
	n.mu.Lock()
	defer n.mu.Unlock()
	l := n.listeners[s.server.addr]
	if l == nil || s.clientGone || s.serverGone {
		return nil
	}
	s.lis = l
	if s.stream == nil { // an accepted stream outlives its listener
		l.sessions[s] = struct{}{}
	}
	return l
}
