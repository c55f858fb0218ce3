package listen

import (
	"context"
	"net"
	"net/netip"
	"sync"

	"github.com/pocketmq/pocketmq/protocol"
)

// Transport is the transport of one cluster's servers. It reserves their addresses. A
// broker or stream listener without a configured port gets its previous one, or a free
// one if that is taken. Name servers do not move, because clients could not find them.
type Transport struct {
	protocol.Transport
	owner <-chan struct{}

	mu   sync.Mutex // guards last
	last map[key]string
}

// key identifies a listener across restarts.
type key struct {
	node    string
	streams bool
}

// New returns a Transport whose reservations last until owner is closed.
func New(t protocol.Transport, owner <-chan struct{}) *Transport {
	return &Transport{Transport: t, owner: owner, last: make(map[key]string)}
}

// ListenNameServer implements protocol.Transport.
func (t *Transport) ListenNameServer(ctx context.Context, l protocol.Listen, s protocol.NameServer) (protocol.Listener, error) {
	l.Owner = t.owner
	return t.Transport.ListenNameServer(ctx, l, s)
}

// ListenBroker implements protocol.Transport.
func (t *Transport) ListenBroker(ctx context.Context, l protocol.Listen, b protocol.Broker) (protocol.Listener, error) {
	open := func(l protocol.Listen) (protocol.Listener, error) { return t.Transport.ListenBroker(ctx, l, b) }
	return listen(t, key{l.Node, false}, l, open, protocol.Listener.Addr)
}

// ListenStream implements protocol.Transport.
func (t *Transport) ListenStream(ctx context.Context, l protocol.Listen) (net.Listener, error) {
	open := func(l protocol.Listen) (net.Listener, error) { return t.Transport.ListenStream(ctx, l) }
	return listen(t, key{l.Node, true}, l, open, func(ln net.Listener) string { return ln.Addr().String() })
}

func listen[L any](t *Transport, k key, l protocol.Listen, open func(protocol.Listen) (L, error), addrOf func(L) string) (L, error) {
	l.Owner = t.owner
	previous := l
	t.mu.Lock()
	previous.Addr = t.last[k]
	t.mu.Unlock()
	if previous.Addr != "" && previous.Addr != l.Addr {
		if ln, err := open(previous); err == nil {
			return ln, nil
		}
	}
	ln, err := open(l)
	if err != nil {
		return ln, err
	}
	addr := boundAddr(l, addrOf(ln))
	t.mu.Lock()
	defer t.mu.Unlock()
	t.last[k] = addr
	return ln, nil
}

// boundAddr returns the address to listen on again, given the one that peers dial. That
// has the right port but may name another host. "" leaves it to the wrapped transport.
func boundAddr(l protocol.Listen, dialled string) string {
	if l.Advertise == "" {
		return dialled
	}
	told, err := netip.ParseAddrPort(dialled)
	bind, bad := netip.ParseAddrPort(l.Addr)
	if err != nil || bad != nil || bind.Port() != 0 {
		return l.Addr
	}
	return netip.AddrPortFrom(bind.Addr(), told.Port()).String()
}
