package serve

import (
	"cmp"
	"context"
	"net"
	"net/netip"
	"sync"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/linkfault"
	"github.com/pocketmq/pocketmq/protocol"
)

// ThroughLoopback is a Transport over which the members of this process find each
// other on this machine, whatever address is advertised.
type ThroughLoopback struct {
	pocketmq.Transport
	remoteSlaves bool     // slaves of other processes need the advertised replication address
	outer, inner string   // the only broker's addresses, if its port is shared or forwarded
	local        sync.Map // advertised address -> address on this machine
}

// WrappedLinks gives a Cluster the link faults of the wrapped TCP transport.
func (t *ThroughLoopback) WrappedLinks() *linkfault.Table {
	return t.Transport.(interface{ Links() *linkfault.Table }).Links()
}

// localAddr returns where this machine reaches a listener on at.
func localAddr(at netip.AddrPort) string {
	host := cmp.Or(at.Addr(), netip.IPv4Unspecified())
	if host.IsUnspecified() {
		host = protocol.LoopbackOf(host)
	}
	return netip.AddrPortFrom(host, at.Port()).String()
}

// ListenBroker implements Transport.
func (t *ThroughLoopback) ListenBroker(ctx context.Context, l protocol.Listen, b protocol.Broker) (protocol.Listener, error) {
	if t.outer != "" {
		l.Advertise = t.outer
		t.local.Store(t.outer, t.inner)
		return t.Transport.ListenBroker(ctx, l, b)
	}
	listener, err := t.Transport.ListenBroker(ctx, l, b)
	if err != nil {
		return nil, err
	}
	t.note(l, listener.Addr())
	return listener, nil
}

func (t *ThroughLoopback) note(l protocol.Listen, advertised string) {
	if at, err := netip.ParseAddrPort(advertised); err == nil { // else the broker does not start
		bind, _ := netip.ParseAddrPort(l.Addr) // without an address it is the transport's host
		t.local.Store(advertised, localAddr(netip.AddrPortFrom(bind.Addr(), at.Port())))
	}
}

func (t *ThroughLoopback) redirect(d protocol.Dial) protocol.Dial {
	if local, ok := t.local.Load(d.Addr); ok {
		d.Addr = local.(string)
	}
	return d
}

// DialBroker implements Transport. Slaves dial their master for topics and offsets.
func (t *ThroughLoopback) DialBroker(ctx context.Context, d protocol.Dial) (protocol.BrokerConn, error) {
	return t.Transport.DialBroker(ctx, t.redirect(d))
}

// ListenStream implements Transport.
func (t *ThroughLoopback) ListenStream(ctx context.Context, l protocol.Listen) (net.Listener, error) {
	if !t.remoteSlaves {
		l.Advertise = ""
	}
	listener, err := t.Transport.ListenStream(ctx, l)
	if err != nil {
		return nil, err
	}
	t.note(l, listener.Addr().String())
	return listener, nil
}

// DialStream implements Transport. Slaves dial their master for its log.
func (t *ThroughLoopback) DialStream(ctx context.Context, d protocol.Dial) (net.Conn, error) {
	return t.Transport.DialStream(ctx, t.redirect(d))
}
