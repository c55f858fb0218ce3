package serve

import (
	"cmp"
	"context"
	"errors"
	"net"
	"net/netip"
	"strconv"
	"sync"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/contrib/grpcproxy"
	"github.com/pocketmq/pocketmq/internal/cli/conf"
	"github.com/pocketmq/pocketmq/internal/listen"
	"github.com/pocketmq/pocketmq/protocol"
)

// ownBroker is the Transport of a script. It notes the broker, so that a further port can serve it.
type ownBroker struct {
	pocketmq.Transport
	once   sync.Once // the broker listens again when its listenPort changes
	listen protocol.Listen
	server protocol.Broker
}

// ListenBroker implements Transport.
func (t *ownBroker) ListenBroker(ctx context.Context, l protocol.Listen, b protocol.Broker) (protocol.Listener, error) {
	t.once.Do(func() {
		t.listen = l
		t.server = b
	})
	return t.Transport.ListenBroker(ctx, l, b)
}

// proxyPort is the remotingListenPort of a proxy with a broker. It serves that broker, its routes
// and gRPC. A nil one stands for none.
type proxyPort struct {
	port   listen.Port
	broker protocol.Listener
	grpc   *grpcServer
}

// openProxyPort returns nil if first has that port, or after a warning.
func (run *Servers) openProxyPort(ctx context.Context, g *conf.GRPCFlags, first *grpcServer, b *conf.BrokerSpec, cfg grpcproxy.Config,
	note func(string, ...any)) *proxyPort {
	if g.SecondAddr.Port() == first.port() {
		return nil
	}
	ln, err := listen.TCP(ctx, g.SecondAddr.String())
	if err != nil {
		noteUnserved(note, g.SecondAddr, err)
		return nil
	}
	inner := netip.AddrPortFrom(g.SecondAddr.Addr(), ln.Addr().(*net.TCPAddr).AddrPort().Port())
	outer := net.JoinHostPort(g.SecondHost, strconv.Itoa(int(inner.Port())))
	broker := run.brokers[0]
	routes := proxyRoutes{transport: run.transport, nameServers: b.Config.NameServers, brokerName: broker.Name(), brokerID: broker.ID(), addr: outer}
	p := &proxyPort{port: run.sharer.SharePort(listen.PortConfig{
		Listener: ln, Local: localAddr(inner), Advertised: outer, Cluster: run.own.listen.Cluster, Broker: broker.Name(),
	})}
	// A connection's first request decides whether its signatures are kept, and that is often for a route.
	_, routesErr := p.port.ListenNameServer(ctx, protocol.Listen{Node: proxyNode, Signatures: run.own.listen.Signatures}, routes)
	var brokerErr, grpcErr error
	p.broker, brokerErr = p.port.ListenBroker(ctx, run.own.listen, run.own.server)
	p.grpc, grpcErr = serveGRPC(ctx, p.port.GRPC(), g, nil, cfg, outer)
	if err := cmp.Or(routesErr, brokerErr, grpcErr); err != nil {
		noteUnserved(note, g.SecondAddr, errors.Join(err, p.close(ctx)))
		return nil
	}
	note("remotingListenPort %d serves gRPC and remoting clients; the latter must reach %s (remotingAccessAddr)", inner.Port(), outer)
	return p
}

// close first responds to the requests in flight.
func (p *proxyPort) close(ctx context.Context) error {
	if p == nil {
		return nil
	}
	err := p.grpc.close()
	if broker, ok := p.broker.(protocol.Drainer); ok {
		broker.Drain(ctx)
	}
	return errors.Join(err, p.port.Close())
}
