package serve

import (
	"context"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/linkfault"
	"github.com/pocketmq/pocketmq/protocol"
)

// forwarded is a TCP transport whose only broker advertises another port than it listens on.
// A ClusterConfig has no field for that.
type forwarded struct {
	pocketmq.Transport
	outer string
}

// WrappedLinks gives a Cluster the link faults of the wrapped transport.
func (t forwarded) WrappedLinks() *linkfault.Table { return linksOf(t.Transport) }

// ListenBroker implements Transport.
func (t forwarded) ListenBroker(ctx context.Context, l protocol.Listen, b protocol.Broker) (protocol.Listener, error) {
	l.Advertise = t.outer
	return t.Transport.ListenBroker(ctx, l, b)
}

func linksOf(tcp pocketmq.Transport) *linkfault.Table {
	return tcp.(interface{ Links() *linkfault.Table }).Links()
}
