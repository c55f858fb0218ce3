package remoting

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"sync"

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
	mu   sync.Mutex // guards list
	list []*vipListener
}

type vipListener struct {
	*listener
	bind netip.AddrPort
}

// take removes the listeners that match, and closes them.
func (v *vipListeners) take(match func(*vipListener) bool) (err error) {
	var taken []*vipListener
	v.mu.Lock()
	v.list = slices.DeleteFunc(v.list, func(l *vipListener) bool {
		if match(l) {
			taken = append(taken, l)
		}
		return match(l)
	})
	v.mu.Unlock()
	for _, l := range taken {
		err = errors.Join(err, l.Close())
	}
	return err
}

// yield frees addr for a server.
func (v *vipListeners) yield(addr netip.AddrPort) {
	_ = v.take(func(l *vipListener) bool { // the server's listen reports a port that is still in use
		own := l.bind.Addr()
		return l.bind.Port() == addr.Port() && (own == addr.Addr() || own.IsUnspecified() || addr.Addr().IsUnspecified())
	})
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
	ln, err := t.net.Listen(ctx, bind.String())
	if w.err = err; err != nil {
		return w
	}
	faulty := t.withFaults(bound{net: ln, told: main.Addr()}, at, linkfault.Requests)
	w.vip = &vipListener{serve(faulty, main.Addr(), e, t.commands, t.secure, t.limits()), bind}
	t.vips.mu.Lock()
	defer t.vips.mu.Unlock()
	t.vips.list = append(t.vips.list, w.vip)
	return w
}

// VIPError returns why the broker has no VIP channel, or nil.
func (w *withVIP) VIPError() error { return w.err }

// Drain implements protocol.Drainer.
func (w *withVIP) Drain(ctx context.Context) {
	if w.remembered.Drain(ctx); w.vip != nil {
		w.vip.Drain(ctx)
	}
}

// Close implements protocol.Listener.
func (w *withVIP) Close() error {
	err := w.t.vips.take(func(l *vipListener) bool { return l == w.vip })
	if w.vip != nil && err == nil {
		_ = w.vip.Close() // waits if it is being closed for another server
	}
	return errors.Join(w.remembered.Close(), err)
}
