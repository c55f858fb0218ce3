package serve

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/protocol"
)

const (
	proxyNode = "proxy"
	// routeLimit limits a query of one name server. Official clients wait 3 s for all of them.
	routeLimit = time.Second
)

// proxyRoutes is the name server of a proxyPort. Its routes have only the proxy's own broker, at
// the port's address. Name servers give routes without credentials, so it uses none.
type proxyRoutes struct {
	transport   pocketmq.Transport
	nameServers []string
	brokerName  string
	brokerID    int64
	addr        string
}

// Connect implements protocol.NameServer. A session has no state.
func (r proxyRoutes) Connect(protocol.Session) protocol.NameServerConn {
	return protocol.AsNameServerConn(r)
}

// Close implements protocol.Conn.
func (proxyRoutes) Close() error { return nil }

// Handle implements protocol.Conn.
func (r proxyRoutes) Handle(ctx context.Context, request protocol.Request) (any, error) {
	q, ok := request.(*protocol.GetRouteRequest)
	if !ok {
		return nil, protocol.Errorf(protocol.RequestCodeNotSupported, "this is a proxy's port: give admin tools and brokers the address of a name server")
	}
	var errs []error
	for _, addr := range r.nameServers {
		resp, err := r.query(ctx, addr, q)
		if err == nil {
			return r.ownPart(resp.Route)
		}
		if errors.Is(err, protocol.ErrNoRoute) {
			return nil, err
		}
		errs = append(errs, err)
	}
	return nil, protocol.Errorf(protocol.SystemError, "no name server responded to the proxy: %v", errors.Join(errs...))
}

func (r proxyRoutes) query(ctx context.Context, addr string, q *protocol.GetRouteRequest) (*protocol.GetRouteResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, routeLimit)
	defer cancel()
	conn, err := r.transport.DialNameServer(ctx, protocol.Dial{Node: proxyNode, Addr: addr})
	if err != nil {
		return nil, err
	}
	defer conn.Close() // its only call has returned
	return conn.GetRoute(ctx, q)
}

func (r proxyRoutes) ownPart(all protocol.TopicRoute) (any, error) {
	own := protocol.TopicRoute{
		Queues:  slices.DeleteFunc(all.Queues, func(q protocol.QueueData) bool { return q.BrokerName != r.brokerName }),
		Brokers: slices.DeleteFunc(all.Brokers, func(b protocol.BrokerData) bool { return b.BrokerName != r.brokerName }),
	}
	if len(own.Brokers) == 0 {
		return nil, protocol.Errorf(protocol.TopicNotExist, "the proxy's broker %s lacks the topic: "+
			"give clients of other brokers the address of a name server", r.brokerName)
	}
	own.Brokers[0].Addrs = map[int64]string{r.brokerID: r.addr}
	return &protocol.GetRouteResponse{Route: own}, nil
}
