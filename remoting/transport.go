package remoting

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/pocketmq/pocketmq/internal/faultinject/faulttarget"
	"github.com/pocketmq/pocketmq/internal/linkfault"
	"github.com/pocketmq/pocketmq/internal/listen"
	"github.com/pocketmq/pocketmq/internal/node/inprocess"
	"github.com/pocketmq/pocketmq/protocol"
)

// Network provides a Transport's connections. It must be safe for concurrent use.
type Network interface {
	// Listen listens on an IP literal with a port. Port 0 selects a free port. The
	// listener's Addr is a *net.TCPAddr.
	Listen(ctx context.Context, addr string) (net.Listener, error)
	// Dial connects to addr. It fails when ctx ends.
	Dial(ctx context.Context, addr string) (net.Conn, error)
}

// Transport is a protocol.Transport that sends RocketMQ commands over a Network. Several
// clusters may share one. It is safe for concurrent use. It needs no Close, because its
// listeners and sessions own all resources.
type Transport struct {
	host     string
	net      Network
	secure   *security
	commands table
	closed   closedAddrs
	local    localAddrs
	files    *fileBudget // nil unless connections are files
	links    *linkfault.Table
	direct   directSessions
	vips     *vipListeners // nil without Options.VIPChannel

	mu     sync.Mutex // guards claims
	claims map[claim]*claim
}

var _ protocol.Transport = (*Transport)(nil)

type claim struct{ group, clientID string }

// NewTransport returns a Transport whose servers listen on host, unless they have an
// address of their own. host is a name or an IP literal, and is resolved when the first
// server listens.
func NewTransport(host string, n Network) *Transport { return NewTransportWith(host, n, Options{}) }

// NewTransportWith is NewTransport with options. If they are invalid, listening and
// dialling fail with protocol.ErrInvalidConfig.
func NewTransportWith(host string, n Network, o Options) *Transport {
	t := &Transport{
		host:     host,
		net:      n,
		secure:   newSecurity(o),
		commands: tableOf(allCommands()),
		files:    newFileBudget(n),
		links:    linkfault.NewTable(),
		claims:   make(map[claim]*claim),
	}
	t.direct.faults = t.links
	if o.VIPChannel {
		t.vips = &vipListeners{turn: semaphore.NewWeighted(1)}
	}
	if _, _, err := net.SplitHostPort(host); t.secure.err == nil && (err == nil || strings.HasPrefix(host, "[")) {
		t.secure.err = fmt.Errorf("%w: the host of a TCP transport is %q: want only a host, without a port or brackets, such as 127.0.0.1 or ::1",
			protocol.ErrInvalidConfig, host)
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

// Listen implements Network. It also fails if a listener on a wildcard address has the port, which
// macOS and Windows would allow. There it first dials addr.
func (TCP) Listen(ctx context.Context, addr string) (net.Listener, error) {
	return listen.TCP(ctx, addr)
}

// Dial implements Network.
func (TCP) Dial(ctx context.Context, addr string) (net.Conn, error) {
	var d net.Dialer
	return d.DialContext(ctx, "tcp", addr)
}

// ServerTLS returns Options.TLS and a copy of Options.ServerTLS, which may be nil.
func (t *Transport) ServerTLS() (TLSMode, *tls.Config) { return t.secure.mode, t.secure.given.Clone() }

// ListenNameServer serves s until the listener is closed. l.Addr is an IP literal with a
// port. "" selects the transport's host and a free port, or the node's previous port if it
// has listened before. A wildcard address is allowed, because name server addresses are
// not advertised. The listener's Addr is then a loopback address. The call blocks only to
// resolve the host.
func (t *Transport) ListenNameServer(ctx context.Context, l protocol.Listen, s protocol.NameServer) (protocol.Listener, error) {
	return t.listen(ctx, l, nameServerEndpoint(s))
}

// ListenBroker is ListenNameServer for a broker. A wildcard address without l.Advertise
// fails with protocol.ErrInvalidConfig, because clients receive broker addresses.
func (t *Transport) ListenBroker(ctx context.Context, l protocol.Listen, s protocol.Broker) (protocol.Listener, error) {
	e := brokerEndpoint(l.Node, s)
	e.cluster = l.Cluster
	return t.listen(ctx, l, e)
}

// DialNameServer opens a session with the name server at d.Addr, over TLS if the options
// enable it. A refused dial, a failed handshake and an ended ctx all match
// protocol.ErrUnreachable. The error also matches ctx's error, or the crypto/x509 error of
// a rejected certificate. Only the first call shows what kind of server listens there.
func (t *Transport) DialNameServer(ctx context.Context, d protocol.Dial) (protocol.NameServerConn, error) {
	c, err := t.dial(ctx, d)
	if err != nil {
		return nil, err
	}
	return protocol.AsNameServerConn(c), nil
}

// DialBroker is DialNameServer for a broker. d.Peer receives the broker's requests. It
// receives notifications one at a time and in order.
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
	if inprocess.DirectCalls(ctx) {
		c.direct = &directClient{all: &t.direct, id: connID{conn.LocalAddr().String(), conn.RemoteAddr().String()}}
	}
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
	conn, err := t.links.Dial(ctx, caller, d.Addr, func(ctx context.Context, addr string) (net.Conn, error) {
		return t.net.Dial(ctx, t.local.resolve(addr))
	})
	if err != nil {
		if ended := pastDeadline(ctx); ended != nil {
			return nil, errDialEnded(d.Addr, time.Since(start), ended)
		}
		return nil, errRefused(d.Addr, err)
	}
	return t.secure.secure(ctx, conn, d.Addr)
}

// Claim reserves (group, clientID) until release is called. A pair that is already
// reserved fails with protocol.ErrDuplicateClient.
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
	e.log = at.Logger
	e.direct = &t.direct
	l := &remembered{serve(t.withFaults(b, at, linkfault.Requests), b.advertised, e, t.commands, t.secure, t.limits()), t, b.at}
	if t.vips != nil && e.kind == toBroker {
		return t.addVIP(ctx, l, at, e), nil
	}
	return l, nil
}

func (t *Transport) limits() limits {
	lim := defaultLimits()
	lim.files = t.files
	return lim
}

// withFaults returns the listener of b, subject to link faults.
func (t *Transport) withFaults(b bound, at protocol.Listen, traffic linkfault.Traffic) net.Listener {
	node := faulttarget.Node{Name: at.Node, Addrs: []string{b.advertised, b.net.Addr().String()}}
	return t.links.Listen(b.net, node, traffic, at.Owner)
}

// bound is a network listener with its local and advertised addresses.
type bound struct {
	net        net.Listener
	at         closedAddr
	advertised string
}

// listenAt listens on at. If at is empty, it uses the previous address of key if that is free, or else
// a free port. published means that name servers publish the address.
func (t *Transport) listenAt(ctx context.Context, at protocol.Listen, published bool, key string) (b bound, err error) {
	if err := ctx.Err(); err != nil {
		return b, fmt.Errorf("listen for %s: %w", at.Node, err)
	}
	if err := t.secure.err; err != nil {
		return b, fmt.Errorf("listen for %s: %w", at.Node, err)
	}
	if previous := t.closed.previous(key, at.Owner); at.Addr == "" && previous.IsValid() {
		again := at
		again.Addr = previous.String()
		if b, err := t.listenAt(ctx, again, published, key); err == nil {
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
		if published {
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
		return b, errors.Join(fmt.Errorf("listen for %s: the network listens on %v, which is not an IP address", at.Node, ln.Addr()), ln.Close())
	}
	bind = netip.AddrPortFrom(bind.Addr(), uint16(local.Port))
	dialled := bind
	if advertised.IsValid() {
		dialled = advertised
		if dialled.Port() == 0 {
			dialled = netip.AddrPortFrom(dialled.Addr(), bind.Port())
		}
	}
	b = bound{net: ln, at: closedAddr{key, at.Owner, bind}, advertised: dialled.String()}
	t.closed.forget(b.at)
	t.local.add(b.advertised, b.at)
	return b, nil
}

// Automatic listening ports are below the ephemeral range, so that an outgoing connection
// cannot take the port of a restarting server.
const (
	firstPort = 20_000
	lastPort  = 29_999
	portTries = 16
)

// bind listens on addr. Port 0 selects a free port.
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
	} else if t.vips != nil {
		return t.vips.yield(ctx, t.net, addr)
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

// bindAddr returns the address that a node listens on.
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
		return netip.AddrPort{}, fmt.Errorf("%w: the transport has no host; set one, such as 127.0.0.1", protocol.ErrInvalidConfig)
	}
	ips, err := net.DefaultResolver.LookupNetIP(ctx, "ip", t.host)
	if err != nil {
		return netip.AddrPort{}, fmt.Errorf("listen for %s: %w", at.Node, err)
	}
	best := ips[0]
	for _, ip := range ips {
		if ip.Unmap().Is4() { // RocketMQ's clients support IPv4 best
			best = ip
			break
		}
	}
	return netip.AddrPortFrom(best.Unmap(), 0), nil
}

// errAddress reports an invalid socket address.
func errAddress(what, addr string) error {
	return fmt.Errorf("%w: %s %q: want an IP literal with a port, such as 127.0.0.1:10911", protocol.ErrInvalidConfig, what, addr)
}
