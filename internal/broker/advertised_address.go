package broker

import (
	"errors"
	"net"
	"net/netip"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/pocketmq/pocketmq/internal/node/settings"
	"github.com/pocketmq/pocketmq/internal/rocketmq/dropin"
	"github.com/pocketmq/pocketmq/protocol"
)

// route is the broker's address in the routes. It changes only with a dropin.Server. As in
// RocketMQ, message IDs keep the address of the start.
type route struct {
	at atomic.Pointer[hostPort]

	mu     sync.Mutex // guards the fields below; leaf
	added  map[int]protocol.Listener
	closed bool
}

type hostPort struct {
	host string
	port int
}

func (a hostPort) String() string { return net.JoinHostPort(a.host, strconv.Itoa(a.port)) }

// routeKeys returns the settings that test fixtures change once they know the container's published port.
func (b *Broker) routeKeys() map[string]settings.Key {
	at := b.route.at.Load
	return map[string]settings.Key{
		"namesrvAddr": settings.Fixed(strings.Join(b.cfg.NameServers, ";")),
		"brokerIP1": {Get: func() string { return at().host }, Parse: func(host string) (func(), error) {
			return func() { b.moveRoute(hostPort{host, at().port}) }, dropin.CheckHost(host)
		}},
		"listenPort": settings.Number(1, 65535, func() int { return at().port }, func(port int) {
			b.addPort(port)
			b.moveRoute(hostPort{at().host, port})
		}),
	}
}

func (b *Broker) moveRoute(to hostPort) {
	if err := b.registrar.Move(b.env.Tasks.Context(), func() { b.route.at.Store(&to) }); err != nil {
		b.env.Log.Warn("the new address is not registered with all name servers yet", "addr", to, "err", err)
	}
}

// addPort also serves on port, so that the routes lead to the broker inside its container too.
// The other ports stay open, because one of them is published.
func (b *Broker) addPort(port int) {
	bind, _ := netip.ParseAddrPort(b.cfg.Addr) // mqbroker sets it
	r := &b.route
	r.mu.Lock()
	has := r.added[port] != nil || port == int(b.addr.Port())
	r.mu.Unlock()
	if has {
		return
	}
	at := protocol.Listen{
		Node: b.name + ":" + strconv.Itoa(port), // a transport keeps one address for each name
		Addr: netip.AddrPortFrom(bind.Addr(), uint16(port)).String(), Advertise: b.cfg.Advertise, Cluster: b.env.Cluster, Logger: b.env.Log,
	}
	l, err := b.cfg.Transport.ListenBroker(b.env.Tasks.Context(), at, b)
	if err != nil {
		b.env.Log.Warn("clients reach the advertised port only where it is forwarded", "err", err)
		return
	}
	r.mu.Lock()
	closed := r.closed
	if !closed {
		r.added[port] = l
	}
	r.mu.Unlock()
	if closed {
		_ = l.Close() // the broker's stop has no use for the error
	}
}

// close ends the sessions of the added ports.
func (r *route) close() (err error) {
	r.mu.Lock()
	r.closed = true // added is final now
	r.mu.Unlock()
	for _, l := range r.added {
		err = errors.Join(err, l.Close())
	}
	return err
}
