package remoting

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/pocketmq/pocketmq/internal/faultinject/faulttarget"
	"github.com/pocketmq/pocketmq/internal/linkfault"
	"github.com/pocketmq/pocketmq/internal/listen"
	"github.com/pocketmq/pocketmq/protocol"
)

// sharedPort implements listen.Port. A request's code selects its server, so clients need not name
// a broker. One listener holds all connections, so its limits cover them together.
type sharedPort struct {
	*Transport
	cfg      listen.PortConfig
	listener *listener
	grpc     *grpcListener
	abandon  func() // lets connections close in spite of link faults

	mu      sync.Mutex // guards servers and their sessions; leaf
	servers map[receiver]*sharedServer
}

// SharePort starts to accept the connections of cfg.Listener. It is for the pocketmq command: use
// serve -listen.
func (t *Transport) SharePort(cfg listen.PortConfig) listen.Port {
	owner := make(chan struct{})
	p := &sharedPort{
		Transport: t, cfg: cfg, grpc: newGRPCListener(cfg.Listener.Addr()), abandon: sync.OnceFunc(func() { close(owner) }),
		servers: make(map[receiver]*sharedServer),
	}
	e := endpoint{
		kind: toBroker | toNameServer, broker: cfg.Broker, cluster: cfg.Cluster, adopt: p.adopt, direct: &t.direct,
		connect: func(from protocol.Session) protocol.Conn { return &sharedConn{port: p, from: from} },
	}
	if local, err := netip.ParseAddrPort(cfg.Local); err == nil {
		t.local.add(cfg.Advertised, closedAddr{owner: owner, bind: local})
	}
	faulty := t.links.Listen(cfg.Listener, faulttarget.Node{Addrs: []string{cfg.Advertised, cfg.Local}}, linkfault.Requests, owner)
	p.listener = serve(faulty, cfg.Advertised, e, t.commands, t.secure, t.limits())
	return p
}

func (p *sharedPort) ListenNameServer(_ context.Context, l protocol.Listen, s protocol.NameServer) (protocol.Listener, error) {
	return p.add(l, p.cfg.Local, nameServerEndpoint(s))
}

func (p *sharedPort) ListenBroker(_ context.Context, l protocol.Listen, b protocol.Broker) (protocol.Listener, error) {
	return p.add(l, p.cfg.Advertised, brokerEndpoint(l.Node, b))
}

func (p *sharedPort) GRPC() net.Listener { return p.grpc }

func (p *sharedPort) Close() error {
	p.abandon()
	defer p.links.Release()
	return errors.Join(p.grpc.Close(), p.listener.Close())
}

func (p *sharedPort) add(l protocol.Listen, addr string, e endpoint) (protocol.Listener, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch other := p.servers[e.kind]; {
	case e.kind == toBroker && (other != nil || e.broker != p.cfg.Broker):
		return nil, fmt.Errorf("%w: listen for %s: %s", protocol.ErrInvalidConfig, l.Node, listen.OneBroker)
	case other != nil:
		return nil, fmt.Errorf("%w: listen for %s: the shared port has the name server %s", protocol.ErrInvalidConfig, l.Node, other.node)
	}
	e.signatures = l.Signatures
	p.servers[e.kind] = &sharedServer{endpoint: e, port: p, node: l.Node, addr: addr, sessions: make(map[*session]context.CancelFunc)}
	return p.servers[e.kind], nil
}

// adopt implements endpoint.adopt.
func (p *sharedPort) adopt(s *session, plain service) service {
	shared := &sharedSession{session: s, port: p}
	s.ctx, shared.cancel = context.WithCancel(s.ctx)
	s.link.in = bufio.NewReaderSize(idleReader{s.link}, readBuffer) // for a whole TLS hello
	plain.begin = shared.begin
	plain.request = shared.request
	plain.done = shared.end
	return plain
}

// sharedServer is the protocol.Listener of one server of a sharedPort.
type sharedServer struct {
	endpoint
	port       *sharedPort
	node, addr string
	closing    atomic.Bool                     // as in listener
	sessions   map[*session]context.CancelFunc // those that have used this server
}

func (v *sharedServer) Addr() string { return v.addr }

// Drain implements protocol.Drainer.
func (v *sharedServer) Drain(ctx context.Context) {
	v.port.mu.Lock()
	open := slices.Collect(maps.Keys(v.sessions))
	v.port.mu.Unlock()
	drainAll(ctx, open)
}

// Close ends the connections that have used the server, as its own port would.
func (v *sharedServer) Close() error {
	v.port.mu.Lock()
	if !v.closing.Swap(true) {
		delete(v.port.servers, v.kind)
	}
	open := maps.Clone(v.sessions)
	v.port.mu.Unlock()
	for s, cancel := range open {
		cancel()
		s.link.end(nil)
	}
	for s := range open {
		s.link.wait()
	}
	return nil
}

// sharedSession is a connection to a sharedPort. The reader goroutine owns its fields.
type sharedSession struct {
	*session
	port    *sharedPort
	cancel  context.CancelFunc // of session.ctx
	servers []*sharedServer    // those that it has used
	kinds   receiver           // of servers
}

func (s *sharedSession) begin() error {
	switch grpc, err := speaksGRPC(s.link); {
	case err != nil:
		return err
	case grpc:
		return s.port.grpc.handOver(s.session)
	}
	return s.session.begin()
}

// request is session.request, after joining the request's server if that is new to the session.
func (s *sharedSession) request(f *Frame, taken *lease) (keepReading bool) {
	if cmd := s.l.commands.incoming(f, s.l.kind&^s.kinds); cmd != nil && (s.refuseMisdirected(f) || !s.join(cmd, f)) {
		taken.release()
		return true
	}
	return s.session.request(f, taken)
}

// join opens a session at the server of cmd. If that is stopped, it refuses f and reports false.
func (s *sharedSession) join(cmd codec, f *Frame) bool {
	kind, name := toBroker, "broker"
	if cmd.goesTo(toNameServer) {
		kind, name = toNameServer, "name server"
	}
	s.port.mu.Lock()
	v := s.port.servers[kind]
	if v != nil {
		v.sessions[s.session] = s.cancel
	}
	s.port.mu.Unlock()
	if v == nil {
		if reason := "the " + name + " of this port is not running"; !s.connected && f.node() != "" {
			s.turnAway(reason) // for a PocketMQ client, this is like a refused dial
		} else {
			refuse(s.link, f, protocol.SystemError, "%s", reason) // the other server may need the connection
		}
		return false
	}
	if !s.connected {
		s.at.signatures = v.signatures
	}
	if s.kinds&toBroker == 0 { // a connection to both has the broker's link faults
		s.link.faults.SetServer(v.node)
	}
	s.servers, s.kinds = append(s.servers, v), s.kinds|kind
	s.connect(f)
	c := s.srv.(*sharedConn)
	if kind == toNameServer {
		c.nameServer = v.connect(c.from)
		return true
	}
	s.peer.closing = &v.closing
	c.broker = v.connect(c.from)
	if !s.peer.ours {
		c.broker = &namedByHeartbeat{Conn: c.broker, faults: s.link.faults}
	}
	return true
}

func (s *sharedSession) end() {
	s.session.end()
	s.cancel()
	s.port.mu.Lock()
	defer s.port.mu.Unlock()
	for _, v := range s.servers {
		delete(v.sessions, s.session)
	}
}

// sharedConn passes each request to its server.
type sharedConn struct {
	port               *sharedPort
	from               protocol.Session
	nameServer, broker protocol.Conn // each is set before its first request
}

func (c *sharedConn) Handle(ctx context.Context, q protocol.Request) (any, error) {
	if c.port.commands[q.Info().Code].goesTo(toBroker) {
		return c.broker.Handle(ctx, q)
	}
	own := &c.port.cfg
	if r, ok := q.(*protocol.RegisterBrokerRequest); ok && (r.Addr != own.Advertised || r.BrokerName != own.Broker || r.BrokerID != protocol.MasterID) {
		return nil, protocol.Errorf(protocol.SystemError, "this name server runs with serve -listen: %s", listen.OneBroker)
	}
	return c.nameServer.Handle(ctx, q)
}

func (c *sharedConn) Close() (err error) {
	for _, conn := range []protocol.Conn{c.broker, c.nameServer} {
		if conn != nil {
			err = errors.Join(err, conn.Close())
		}
	}
	return err
}
