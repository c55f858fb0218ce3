package memnet

import (
	"context"
	"fmt"
	"net/netip"
	"strings"

	"github.com/pocketmq/pocketmq/protocol"
)

// listener is a served address. All fields but sessions are set before it is published.
type listener struct {
	net   *Network
	node  *node
	ip    netip.Addr // the source address of its node's dials
	addr  string     // what peers dial
	bound []string   // its keys in Network.listeners: addr, and Listen.Addr if that differs

	kind    serverKind
	cluster string                               // of a broker; "" = dials are not checked against its names
	connect func(protocol.Session) protocol.Conn // nil for kindStreams
	queue   *acceptQueue                         // only for kindStreams

	sessions map[*session]struct{} // sessions that may still run a handler. Guarded by Network.mu
}

var _ protocol.Listener = (*listener)(nil)

// serverKind is what a listener serves, as errors name it.
type serverKind string

const (
	kindBroker     serverKind = "broker"
	kindNameServer serverKind = "name server"
	kindStreams    serverKind = "stream server"
)

// reservation keeps an address from being chosen for other nodes while its owner lives.
type reservation struct {
	node  string
	owner <-chan struct{}
}

// freeLocked reports whether addr may be chosen for the node of at.
func (n *Network) freeLocked(addr netip.AddrPort, at protocol.Listen) bool {
	if n.listeners[addr.String()] != nil {
		return false
	}
	r := n.reserved[addr.String()]
	select {
	case <-r.owner:
		return true
	default:
		return r.owner == nil || r == reservation{at.Node, at.Owner}
	}
}

// listen publishes l, whose service is already set.
func (n *Network) listen(ctx context.Context, at protocol.Listen, port uint16, l *listener) (*listener, error) {
	if err := ctx.Err(); err != nil {
		return nil, fmt.Errorf("listen for %s: %w", at.Node, err)
	}
	var addr, advertised netip.AddrPort
	var err error
	if at.Addr != "" {
		if addr, err = netip.ParseAddrPort(at.Addr); err != nil {
			return nil, errAddress("listen address of "+at.Node, at.Addr)
		}
		if addr.Addr().IsUnspecified() && at.Advertise == "" {
			if l.kind != kindNameServer {
				return nil, protocol.WildcardAddr(addr, at.Node)
			}
			advertised = netip.AddrPortFrom(protocol.LoopbackOf(addr.Addr()), 0)
		}
	}
	if at.Advertise != "" {
		if advertised, err = netip.ParseAddrPort(at.Advertise); err != nil {
			return nil, errAddress("advertised address of "+at.Node, at.Advertise)
		}
	}

	n.mu.Lock()
	ends, err := n.listenLocked(at, addr, advertised, port, l)
	if err != nil {
		n.book.forget(n.book.node(at.Node))
	}
	n.mu.Unlock()
	if err != nil {
		return nil, err
	}
	finish(ends)
	return l, nil
}

func (n *Network) listenLocked(at protocol.Listen, addr, advertised netip.AddrPort, port uint16, l *listener) ([]ending, error) {
	nd := n.book.node(at.Node)
	switch {
	case !addr.IsValid():
		addr = n.ownAddressLocked(at, nd, port)
	case addr.Port() == 0:
		free := n.freePortLocked(at, addr.Addr(), port)
		if !free.IsValid() {
			return nil, fmt.Errorf("listen address of %s: no port of %v is free", at.Node, addr.Addr())
		}
		addr = free
	}
	if advertised.IsValid() && advertised.Port() == 0 {
		if at.Addr == "" {
			addr = netip.AddrPortFrom(addr.Addr(), n.freePortLocked(at, advertised.Addr(), addr.Port()).Port())
		}
		advertised = netip.AddrPortFrom(advertised.Addr(), addr.Port())
	}
	bind := []netip.AddrPort{addr}
	if advertised.IsValid() && advertised != addr {
		bind = []netip.AddrPort{advertised, addr}
	}
	for _, a := range bind {
		if other := n.listeners[a.String()]; other != nil {
			return nil, fmt.Errorf("address %v of %s is in use by %s; close that or choose another address", a, at.Node, other.node.name)
		}
	}
	l.net = n
	l.node = nd
	l.ip = bind[0].Addr()
	l.addr = bind[0].String()
	l.sessions = make(map[*session]struct{})
	for _, a := range bind {
		n.book.bind(nd, a)
		n.listeners[a.String()] = l
		n.reserved[a.String()] = reservation{at.Node, at.Owner}
		l.bound = append(l.bound, a.String())
	}
	nd.listening = append(nd.listening, l)
	// Existing rules may name the address that now belongs to this node.
	n.Observe(nd.target())
	if n.Current() != nil {
		n.Renew()
		return n.reviewLocked(), nil
	}
	return nil, nil
}

// ownAddressLocked returns the oldest label of nd on which port is free, a new
// one if there is none.
func (n *Network) ownAddressLocked(at protocol.Listen, nd *node, port uint16) netip.AddrPort {
	for _, ip := range nd.labels {
		if a := netip.AddrPortFrom(ip, port); n.freeLocked(a, at) {
			return a
		}
	}
	return netip.AddrPortFrom(n.book.label(nd), port)
}

// freePortLocked returns the first free port from first on, the zero AddrPort
// if there is none.
func (n *Network) freePortLocked(at protocol.Listen, ip netip.Addr, first uint16) netip.AddrPort {
	for p := first; p != 0; p++ {
		if a := netip.AddrPortFrom(ip, p); n.freeLocked(a, at) {
			return a
		}
	}
	return netip.AddrPort{}
}

// group returns a broker's group, the part of its node name before the ID.
func (l *listener) group() string {
	group, _, _ := strings.Cut(l.node.name, "/")
	return group
}

// serves reports whether l is the broker that d expects.
func (l *listener) serves(d protocol.Dial) bool {
	if l.cluster == "" {
		return true
	}
	return (d.Cluster == "" || d.Cluster == l.cluster) && (d.Broker == "" || d.Broker == l.group())
}

// Addr is the address that peers dial.
func (l *listener) Addr() string { return l.addr }

// Close stops accepting, closes the server's side of every session, cancels the calls in flight and
// waits for all handlers to return. Callers see the close at once, unless the link to them drops
// traffic. A second Close also waits. A handler must not call it, because it would wait for itself.
func (l *listener) Close() error {
	n := l.net
	n.mu.Lock()
	l.withdrawLocked()
	open := make([]*session, 0, len(l.sessions))
	var ends []ending
	for s := range l.sessions {
		s.serverGone = true
		open = append(open, s)
		ends = append(ends, n.verdictLocked(s))
	}
	n.mu.Unlock()
	finish(ends)
	for _, s := range open {
		<-s.drained
	}
	return nil
}

// withdrawLocked removes l from the network, so that it can no longer be dialled.
func (l *listener) withdrawLocked() {
	for _, a := range l.bound {
		if l.net.listeners[a] == l {
			delete(l.net.listeners, a)
		}
	}
	l.node.unlisten(l)
}
