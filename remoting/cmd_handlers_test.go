package remoting_test

import (
	"context"
	"errors"
	"net/netip"
	"slices"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/mqtest"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/remoting"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// capture is a transport that keeps the servers and peers given to it, so that a
// test can call them directly and see the errors of one-way requests too.
type capture struct {
	pocketmq.Transport
	broker     protocol.Broker
	nameServer protocol.NameServer

	mu    sync.Mutex // guards peers
	peers []protocol.Handler
}

func (c *capture) ListenBroker(ctx context.Context, l protocol.Listen, s protocol.Broker) (protocol.Listener, error) {
	c.broker = s
	return c.Transport.ListenBroker(ctx, l, s)
}

func (c *capture) ListenNameServer(ctx context.Context, l protocol.Listen, s protocol.NameServer) (protocol.Listener, error) {
	c.nameServer = s
	return c.Transport.ListenNameServer(ctx, l, s)
}

func (c *capture) DialBroker(ctx context.Context, d protocol.Dial) (protocol.BrokerConn, error) {
	if d.Peer != nil {
		c.mu.Lock()
		c.peers = append(c.peers, protocol.FromPeer(d.Peer))
		c.mu.Unlock()
	}
	return c.Transport.DialBroker(ctx, d)
}

func TestEveryRequestHasAHandler(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tr := &capture{Transport: pocketmq.InMemory()}
		c := mqtest.Run(t, pocketmq.ClusterConfig{Transport: tr, Topics: map[string]int{"orders": 1}})
		p, err := c.StartProducer(t.Context(), pocketmq.ProducerConfig{Group: "P"})
		require.NoError(t, err)
		_, err = p.Send(t.Context(), &pocketmq.Message{Topic: "orders", Body: []byte("x")})
		require.NoError(t, err)
		_, err = c.StartConsumer(t.Context(), pocketmq.ConsumerConfig{
			Group: "G", Subscriptions: map[string]pocketmq.Filter{"orders": {}},
			Handler: func(context.Context, []*pocketmq.MessageExt) error { return nil },
		})
		require.NoError(t, err)
		synctest.Wait()
		tr.mu.Lock()
		peers := slices.Clone(tr.peers)
		tr.mu.Unlock()
		require.NotEmpty(t, peers)

		session := protocol.Session{Node: "test", Remote: netip.MustParseAddrPort("127.0.0.1:1"), Peer: protocol.AsPeer(peers[0])}
		broker := protocol.FromBrokerConn(tr.broker.Connect(session))
		defer broker.Close()
		nameServer := protocol.FromNameServerConn(tr.nameServer.Connect(session))
		defer nameServer.Close()

		// An example may be refused for its content; only ErrNotSupported counts.
		handles := func(q protocol.Request, hs ...protocol.Handler) bool {
			return slices.ContainsFunc(hs, func(h protocol.Handler) bool {
				_, err := h.Handle(t.Context(), q)
				return !errors.Is(err, protocol.ErrNotSupported)
			})
		}
		toBroker, toNameServer, toClient := remoting.RequestsByReceiver()
		for _, q := range toClient {
			_, onlyGRPC := q.(*protocol.NotifyLiteTakeoverRequest) // see TestLiteTakeover in contrib/grpcproxy
			assert.True(t, onlyGRPC || handles(q, peers...), "no client handles %T", q)
		}
		for _, q := range toBroker {
			assert.True(t, handles(q, broker), "the broker does not handle %T", q)
		}
		for _, q := range toNameServer {
			assert.True(t, handles(q, nameServer), "the name server does not handle %T", q)
		}
		assert.False(t, handles(&protocol.GetRouteRequest{}, append(peers, broker)...), "a missing handler is detected")
		assert.False(t, handles(&protocol.GetMaxOffsetRequest{}, nameServer), "a missing handler is detected")
	})
}
