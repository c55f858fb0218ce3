package remoting

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"strings"
	"sync"
	"time"

	"github.com/pocketmq/pocketmq/internal/linkfault"
	"github.com/pocketmq/pocketmq/internal/target"
	"github.com/pocketmq/pocketmq/protocol"
)

// Network is what connections are made of. Safe for concurrent use.
type Network interface {
	// Listen listens on an IP literal with a port; port 0 is any free one. The
	// listener's Addr is a *net.TCPAddr.
	Listen(ctx context.Context, addr string) (net.Listener, error)
	// Dial connects to addr. It gives up when ctx ends.
	Dial(ctx context.Context, addr string) (net.Conn, error)
}

// Transport is a protocol.Transport whose calls are RocketMQ's commands on
// connections of a Network. It may be shared by several clusters. Safe for
// concurrent use. It needs no Close: all it holds belongs to listeners and
// sessions.
type Transport struct {
	host     string
	net      Network
	secure   *security
	commands table
	closed   closedAddrs
	files    *fileBudget // nil unless connections are files
	links    *linkfault.Table

	mu     sync.Mutex // guards claims
	claims map[claim]*claim
}

var _ protocol.Transport = (*Transport)(nil)

type claim struct{ group, clientID string }

// NewTransport returns a Transport whose servers listen on host, a name or an
// IP literal that is resolved when the first of them does, unless their own
// address says otherwise.
func NewTransport(host string, n Network) *Transport { return NewTransportWith(host, n, Options{}) }

// NewTransportWith is NewTransport with options. What is wrong with them is
// protocol.ErrInvalidConfig of whoever listens or dials.
func NewTransportWith(host string, n Network, o Options) *Transport {
	t := &Transport{host: host, net: n, secure: newSecurity(o), commands: tableOf(allCommands()), files: newFileBudget(n), links: linkfault.NewTable(), claims: make(map[claim]*claim)}
	if _, _, err := net.SplitHostPort(host); t.secure.err == nil && (err == nil || strings.HasPrefix(host, "[")) {
		t.secure.err = fmt.Errorf("%w: the host of a TCP transport is %q: want a host alone, without a port or brackets, such as 127.0.0.1 or ::1", protocol.ErrInvalidConfig, host)
	}
	return t
}

// OverTCP reports whether the Transport's Network is TCP.
func (t *Transport) OverTCP() bool {
	_, ok := t.net.(TCP)
	return ok
}

// Links returns the link faults of the Transport's servers. It is for package pocketmq:
// use Cluster.Network.
func (t *Transport) Links() *linkfault.Table { return t.links }

// TCP is the Network of the operating system.
type TCP struct{}

// Listen implements Network.
func (TCP) Listen(ctx context.Context, addr string) (net.Listener, error) {
	var c net.ListenConfig
	return c.Listen(ctx, "tcp", addr)
}

// Dial implements Network.
func (TCP) Dial(ctx context.Context, addr string) (net.Conn, error) {
	var d net.Dialer
	return d.DialContext(ctx, "tcp", addr)
}

// ListenNameServer serves s until the listener is closed. l.Addr is an IP
// literal with a port; "" means the transport's host and a free port, of a node
// that has listened before the one that it had. Nobody is told where a name
// server is, so that it may listen on a wildcard address; its own Addr is then
// the loopback's. It blocks as long as it takes to resolve the host.
func (t *Transport) ListenNameServer(ctx context.Context, l protocol.Listen, s protocol.NameServer) (protocol.Listener, error) {
	return t.listen(ctx, l, nameServerEndpoint(s))
}

// ListenBroker is ListenNameServer for a broker. A wildcard address that is not
// advertised as another one is refused with protocol.ErrInvalidConfig: clients
// are told where brokers are.
func (t *Transport) ListenBroker(ctx context.Context, l protocol.Listen, s protocol.Broker) (protocol.Listener, error) {
	e := brokerEndpoint(l.Node, s)
	e.cluster = l.Cluster
	return t.listen(ctx, l, e)
}

// DialNameServer opens a session with the name server at d.Addr, over TLS if the
// options say so. A refused dial, a handshake that fails, and one that ctx ends,
// match protocol.ErrUnreachable, the latter ctx's error as well, a refused
// certificate also its error of crypto/x509. What listens there turns out with
// the first call.
func (t *Transport) DialNameServer(ctx context.Context, d protocol.Dial) (protocol.NameServerConn, error) {
	c, err := t.dial(ctx, d)
	if err != nil {
		return nil, err
	}
	return protocol.AsNameServerConn(c), nil
}

// DialBroker is DialNameServer for a broker. Its requests come through d.Peer,
// notices one by one and in their order.
func (t *Transport) DialBroker(ctx context.Context, d protocol.Dial) (protocol.BrokerConn, error) {
	c, err := t.dial(ctx, d)
	if err != nil {
		return nil, err
	}
	return protocol.AsBrokerConn(c), nil
}

func (t *Transport) dial(ctx context.Context, d protocol.Dial) (*client, error) {
	caller := &linkfault.Caller{Name: d.Node}
	conn, err := t.connect(ctx, caller, d)
	if err != nil {
		return nil, err
	}
	c := newClient(conn, d, t.commands)
	c.caller = caller
	return c, nil
}

// connect dials d.Addr, over TLS if the options say so.
func (t *Transport) connect(ctx context.Context, caller *linkfault.Caller, d protocol.Dial) (net.Conn, error) {
	if _, _, err := net.SplitHostPort(d.Addr); err != nil {
		return nil, protocol.Tagged(fmt.Sprintf("%v: address to dial %q: want host:port", protocol.ErrInvalidConfig, d.Addr),
			protocol.ErrUnreachable, protocol.ErrInvalidConfig)
	}
	if err := t.secure.err; err != nil {
		return nil, protocol.Tagged(err.Error(), protocol.ErrUnreachable, protocol.ErrInvalidConfig)
	}
	start := time.Now()
	if err := ctx.Err(); err != nil {
		return nil, errDialEnded(d.Addr, 0, err)
	}
	conn, err := t.links.Dial(ctx, caller, d.Addr, t.net.Dial)
	if err != nil {
		if ended := pastDeadline(ctx); ended != nil {
			return nil, errDialEnded(d.Addr, time.Since(start), ended)
		}
		return nil, errRefused(d.Addr, err)
	}
	return t.secure.secure(ctx, conn, d.Addr)
}

// Claim reserves (group, clientID) until release is called. A pair that is
// taken is refused with protocol.ErrDuplicateClient.
func (t *Transport) Claim(group, clientID string) (release func(), err error) {
	c := &claim{group, clientID}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.claims[*c] != nil {
		return nil, fmt.Errorf("%w: group %q has a running client with id %q on this transport; set a different InstanceName",
			protocol.ErrDuplicateClient, group, clientID)
	}
	t.claims[*c] = c
	return func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		if t.claims[*c] == c {
			delete(t.claims, *c)
		}
	}, nil
}

func (t *Transport) listen(ctx context.Context, at protocol.Listen, e endpoint) (protocol.Listener, error) {
	b, err := t.listenAt(ctx, at, e.kind == toBroker, at.Node)
	if err != nil {
		return nil, err
	}
	e.signatures = at.Signatures
	lim := defaultLimits()
	lim.files = t.files
	l := serve(t.withFaults(b, at, linkfault.Requests), b.told, e, t.commands, t.secure, lim)
	return &remembered{l, t, b.at}, nil
}

// withFaults returns the listener of b, subject to link faults.
func (t *Transport) withFaults(b bound, at protocol.Listen, traffic linkfault.Traffic) net.Listener {
	node := target.Node{Name: at.Node, Addrs: []string{b.told, b.net.Addr().String()}}
	return t.links.Listen(b.net, node, traffic, at.Owner)
}

// bound is a listener of the network, with where it listens and what peers dial.
type bound struct {
	net  net.Listener
	at   closedAddr
	told string
}

// listenAt listens where at says, without it where who is remembered by key has
// listened before if that is free, or on a free port. told says that name servers publish the address.
func (t *Transport) listenAt(ctx context.Context, at protocol.Listen, told bool, key string) (b bound, err error) {
	if err := ctx.Err(); err != nil {
		return b, fmt.Errorf("listen for %s: %w", at.Node, err)
	}
	if err := t.secure.err; err != nil {
		return b, fmt.Errorf("listen for %s: %w", at.Node, err)
	}
	if previous := t.closed.previous(key, at.Owner); at.Addr == "" && previous.IsValid() {
		again := at
		again.Addr = previous.String()
		if b, err := t.listenAt(ctx, again, told, key); err == nil {
			return b, nil
		}
	}
	bind, err := t.bindAddr(ctx, at)
	if err != nil {
		return b, err
	}
	var advertised netip.AddrPort
	if at.Advertise != "" {
		if advertised, err = netip.ParseAddrPort(at.Advertise); err != nil {
			return b, errAddress("advertised address of "+at.Node, at.Advertise)
		}
	}
	if bind.Addr().IsUnspecified() && !advertised.IsValid() {
		if told {
			return b, protocol.WildcardAddr(bind, at.Node)
		}
		advertised = netip.AddrPortFrom(protocol.LoopbackOf(bind.Addr()), 0)
	}
	ln, err := t.bind(ctx, bind)
	if err != nil {
		return b, fmt.Errorf("listen for %s on %v: %w", at.Node, bind, err)
	}
	local, ok := ln.Addr().(*net.TCPAddr)
	if !ok {
		return b, errors.Join(fmt.Errorf("listen for %s: the network listens on %v, which is no IP address", at.Node, ln.Addr()), ln.Close())
	}
	bind = netip.AddrPortFrom(bind.Addr(), uint16(local.Port))
	dialled := bind
	if advertised.IsValid() {
		dialled = advertised
		if dialled.Port() == 0 {
			dialled = netip.AddrPortFrom(dialled.Addr(), bind.Port())
		}
	}
	b = bound{net: ln, at: closedAddr{key, at.Owner, bind}, told: dialled.String()}
	t.closed.forget(b.at)
	return b, nil
}

// Ports of servers that ask for none lie below those that systems give to
// outgoing connections: one of these could have taken the port of a server by the
// time that it is restarted.
const (
	firstPort = 20_000
	lastPort  = 29_999
	portTries = 16
)

// bind listens on addr, for port 0 on one that is free.
func (t *Transport) bind(ctx context.Context, addr netip.AddrPort) (net.Listener, error) {
	if addr.Port() == 0 {
		for range portTries {
			port := uint16(firstPort + rand.N(lastPort-firstPort+1))
			if t.closed.has(port) {
				continue
			}
			if ln, err := t.net.Listen(ctx, netip.AddrPortFrom(addr.Addr(), port).String()); err == nil {
				return ln, nil
			}
		}
	}
	return t.net.Listen(ctx, addr.String())
}

// remembered is a listener whose address its node gets again.
type remembered struct {
	*listener
	t  *Transport
	at closedAddr
}

// Close is listener.Close.
func (r *remembered) Close() error {
	err := r.listener.Close()
	r.t.closed.remember(r.at)
	return err
}

// bindAddr is where a node is to listen.
func (t *Transport) bindAddr(ctx context.Context, at protocol.Listen) (netip.AddrPort, error) {
	if at.Addr != "" {
		addr, err := netip.ParseAddrPort(at.Addr)
		if err != nil {
			return addr, errAddress("listen address of "+at.Node, at.Addr)
		}
		return addr, nil
	}
	ip, err := netip.ParseAddr(t.host)
	if err == nil {
		return netip.AddrPortFrom(ip, 0), nil
	}
	if t.host == "" {
		return netip.AddrPort{}, fmt.Errorf("%w: the transport has no host; name one, such as 127.0.0.1", protocol.ErrInvalidConfig)
	}
	ips, err := net.DefaultResolver.LookupNetIP(ctx, "ip", t.host)
	if err != nil {
		return netip.AddrPort{}, fmt.Errorf("listen for %s: %w", at.Node, err)
	}
	best := ips[0]
	for _, ip := range ips {
		if ip.Unmap().Is4() { // RocketMQ's clients know IPv4 best
			best = ip
			break
		}
	}
	return netip.AddrPortFrom(best.Unmap(), 0), nil
}

// errAddress is an address that no socket could have.
func errAddress(what, addr string) error {
	return fmt.Errorf("%w: %s %q: want an IP literal with a port, such as 127.0.0.1:10911", protocol.ErrInvalidConfig, what, addr)
}
