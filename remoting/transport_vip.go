package remoting

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"

	"golang.org/x/sync/semaphore"

	"github.com/pocketmq/pocketmq/internal/linkfault"
	"github.com/pocketmq/pocketmq/protocol"
)

// vipDistance is how far below a broker's port its VIP channel is. Java: MixAll.brokerVIPChannel.
const vipDistance = 2

// defaultBrokerPort is never a VIP channel, because a broker of another process may start there.
const defaultBrokerPort = 10911

// vipListeners are the second listeners of a Transport's brokers. One is closed when a server of
// the Transport is to listen on its port.
type vipListeners struct {
	// turn guards list, and is held during each listen on a given port. Otherwise a channel
	// could take a port between its release and the listen of the server that needs it.
	turn *semaphore.Weighted
	list []*vipListener
}

type vipListener struct {
	*listener
	bind netip.AddrPort
}

// yield closes the channel on addr, if there is one, and listens there for a server.
func (v *vipListeners) yield(ctx context.Context, n Network, addr netip.AddrPort) (net.Listener, error) {
	if err := v.turn.Acquire(ctx, 1); err != nil {
		return nil, err
	}
	defer v.turn.Release(1)
	for _, l := range v.list {
		if own := l.bind.Addr(); l.bind.Port() == addr.Port() && (own == addr.Addr() || own.IsUnspecified() || addr.Addr().IsUnspecified()) {
			_ = l.Close() // the listen reports a port that is still in use
		}
	}
	return n.Listen(ctx, addr.String())
}

// withVIP is a broker's listener with its VIP channel.
type withVIP struct {
	*remembered
	vip *vipListener // nil after err
	err error
}

// addVIP serves e on the port below that of main too.
func (t *Transport) addVIP(ctx context.Context, main *remembered, at protocol.Listen, e endpoint) *withVIP {
	w, own := &withVIP{remembered: main}, main.at.bind
	if own.Port() <= vipDistance || own.Port()-vipDistance == defaultBrokerPort {
		w.err = fmt.Errorf("port %d is reserved", int(own.Port())-vipDistance)
		return w
	}
	bind := netip.AddrPortFrom(own.Addr(), own.Port()-vipDistance)
	if w.err = t.vips.turn.Acquire(ctx, 1); w.err != nil {
		return w
	}
	defer t.vips.turn.Release(1)
	ln, err := t.net.Listen(ctx, bind.String())
	w.err = err
	if err != nil {
		return w
	}
	faulty := t.withFaults(bound{net: ln, advertised: main.Addr()}, at, linkfault.Requests)
	w.vip = &vipListener{serve(faulty, main.Addr(), e, t.commands, t.secure, t.limits()), bind}
	t.vips.list = append(t.vips.list, w.vip)
	return w
}

// VIPError returns why the broker has no VIP channel, or nil.
func (w *withVIP) VIPError() error { return w.err }

// Drain implements protocol.Drainer.
func (w *withVIP) Drain(ctx context.Context) {
	w.remembered.Drain(ctx)
	if w.vip != nil {
		w.vip.Drain(ctx)
	}
}

// Close implements protocol.Listener.
func (w *withVIP) Close() (err error) {
	if v := w.t.vips; w.vip != nil {
		err = w.vip.Close()
		_ = v.turn.Acquire(context.WithoutCancel(w.vip.ctx), 1) // cannot fail
		v.list = slices.DeleteFunc(v.list, func(l *vipListener) bool { return l == w.vip })
		v.turn.Release(1)
	}
	return errors.Join(w.remembered.Close(), err)
}
