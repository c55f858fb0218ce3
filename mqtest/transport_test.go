package mqtest_test

import (
	"context"
	"testing"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/testutil/pipenet"
	"github.com/pocketmq/pocketmq/mqtest"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/remoting"
)

func overMemory(*testing.T) pocketmq.Transport { return pocketmq.InMemory() }

func overPipes(*testing.T) pocketmq.Transport {
	return remoting.NewTransport("127.0.0.1", pipenet.New())
}

func overTCP(*testing.T) pocketmq.Transport { return pocketmq.TCP("127.0.0.1") }

func TestInMemoryIsATransport(t *testing.T) { t.Parallel(); mqtest.TestTransport(t, overMemory) }

func TestInMemoryIsATransportInVirtualTime(t *testing.T) {
	t.Parallel()
	mqtest.TestTransportInBubble(t, overMemory)
}

func TestFramesOnPipesAreATransport(t *testing.T) { t.Parallel(); mqtest.TestTransport(t, overPipes) }

func TestFramesOnPipesAreATransportInVirtualTime(t *testing.T) {
	t.Parallel()
	mqtest.TestTransportInBubble(t, overPipes)
}

func TestTCPIsATransport(t *testing.T) { t.Parallel(); mqtest.TestTransport(t, overTCP) }

// wrapped is a third-party transport that wraps both ends of every session.
type wrapped struct {
	pocketmq.Transport
	broker func(protocol.BrokerConn) protocol.BrokerConn
}

type connectFunc[C any] func(protocol.Session) C

func (f connectFunc[C]) Connect(s protocol.Session) C { return f(s) }

func (w wrapped) ListenBroker(ctx context.Context, l protocol.Listen, b protocol.Broker) (protocol.Listener, error) {
	return w.Transport.ListenBroker(ctx, l, connectFunc[protocol.BrokerConn](func(s protocol.Session) protocol.BrokerConn {
		s.Peer = struct{ protocol.Peer }{s.Peer}
		return w.broker(b.Connect(s))
	}))
}

func (w wrapped) DialBroker(ctx context.Context, d protocol.Dial) (protocol.BrokerConn, error) {
	c, err := w.Transport.DialBroker(ctx, d)
	if err != nil {
		return nil, err
	}
	return w.broker(c), nil
}

func (w wrapped) DialNameServer(ctx context.Context, d protocol.Dial) (protocol.NameServerConn, error) {
	c, err := w.Transport.DialNameServer(ctx, d)
	if err != nil {
		return nil, err
	}
	return struct{ protocol.NameServerConn }{c}, nil
}

func TestTypedMethodsAloneMakeATransport(t *testing.T) {
	t.Parallel()
	mqtest.TestTransportInBubble(t, func(*testing.T) pocketmq.Transport {
		return wrapped{pocketmq.InMemory(), func(c protocol.BrokerConn) protocol.BrokerConn { return struct{ protocol.BrokerConn }{c} }}
	})
}

func TestAConnWithoutAliveMakesATransport(t *testing.T) {
	t.Parallel()
	mqtest.TestTransportInBubble(t, func(*testing.T) pocketmq.Transport {
		return wrapped{pocketmq.InMemory(), func(c protocol.BrokerConn) protocol.BrokerConn {
			return protocol.AsBrokerConn(struct{ protocol.Conn }{protocol.FromBrokerConn(c)})
		}}
	})
}
