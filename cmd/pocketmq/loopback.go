package main

import (
	"cmp"
	"context"
	"net"
	"net/netip"
	"sync"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/protocol"
)

// throughLoopback is a Transport over which the members of this process find each
// other on this machine, whatever clients elsewhere are told.
type throughLoopback struct {
	pocketmq.Transport
	brokers sync.Map // the address that clients are told -> that on this machine
}

// localHost is where this machine reaches what listens as l says.
func localHost(l protocol.Listen) netip.Addr {
	at, _ := netip.ParseAddrPort(l.Addr) // without an address it is the transport's host
	host := cmp.Or(at.Addr(), netip.IPv4Unspecified())
	if host.IsUnspecified() {
		return protocol.LoopbackOf(host)
	}
	return host
}

// ListenBroker implements Transport.
func (t *throughLoopback) ListenBroker(ctx context.Context, l protocol.Listen, b protocol.Broker) (protocol.Listener, error) {
	listener, err := t.Transport.ListenBroker(ctx, l, b)
	if err != nil {
		return nil, err
	}
	if told, err := netip.ParseAddrPort(listener.Addr()); err == nil { // else the broker does not start
		t.brokers.Store(listener.Addr(), netip.AddrPortFrom(localHost(l), told.Port()).String())
	}
	return listener, nil
}

// DialBroker implements Transport. Slaves dial their master for topics and offsets.
func (t *throughLoopback) DialBroker(ctx context.Context, d protocol.Dial) (protocol.BrokerConn, error) {
	if local, ok := t.brokers.Load(d.Addr); ok {
		d.Addr = local.(string)
	}
	return t.Transport.DialBroker(ctx, d)
}

// ListenStream implements Transport. Those who dial are the slaves of this process.
func (t *throughLoopback) ListenStream(ctx context.Context, l protocol.Listen) (net.Listener, error) {
	l.Advertise = ""
	return t.Transport.ListenStream(ctx, l)
}
