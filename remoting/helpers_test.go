package remoting

import (
	"context"
	"errors"
	"net"
	"slices"
	"sync"
	"testing"

	"github.com/pocketmq/pocketmq/internal/testutil/pipenet"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/stretchr/testify/require"
)

var testTable = tableOf(allCommands())

// commandsOf lists the commands that a receiver serves.
func commandsOf(r receiver) []codec {
	return slices.DeleteFunc(allCommands(), func(c codec) bool { return !c.goesTo(r) })
}

// commandOf returns the command of a request type.
func commandOf[Q protocol.RequestOf[R], R any]() *command[Q, R] {
	for _, c := range testTable {
		if c, ok := c.(*command[Q, R]); ok {
			return c
		}
	}
	return nil
}

func (c *command[Q, R]) request(q Q) *Frame { return c.encode(new(Frame), q, LanguageUnknown) }
func (c *command[Q, R]) zeroResponse() any  { return new(R) }

func clientOf(c protocol.BrokerConn) *client { return protocol.FromBrokerConn(c).(*client) }

type handlerFunc func(context.Context, protocol.Request) (any, error)

func (f handlerFunc) Handle(ctx context.Context, q protocol.Request) (any, error) { return f(ctx, q) }
func (f handlerFunc) Close() error                                                { return nil }

// recorder records the name of each command and returns a zero response.
type recorder struct {
	mu     sync.Mutex // guards called
	called []string
}

func (r *recorder) Close() error { return nil }

func (r *recorder) Handle(_ context.Context, q protocol.Request) (any, error) {
	cmd := testTable[q.Info().Code]
	r.mu.Lock()
	defer r.mu.Unlock()
	r.called = append(r.called, cmd.title())
	return cmd.(interface{ zeroResponse() any }).zeroResponse(), nil
}

// fakeBroker is a broker whose methods are functions of the test; nil ones record their name.
type fakeBroker struct {
	r          recorder
	connecting sync.Mutex // guards session against another one
	session    protocol.Session
	send       func(context.Context, *protocol.SendMessageRequest) (*protocol.SendMessageResponse, error)
	pull       func(context.Context, *protocol.PullMessageRequest) (*protocol.PullMessageResponse, error)
	commit     func(context.Context, *protocol.UpdateConsumerOffsetRequest) (*protocol.UpdateConsumerOffsetResponse, error)
	maximum    func(context.Context, *protocol.GetMaxOffsetRequest) (*protocol.GetMaxOffsetResponse, error)
	offsets    func() *protocol.GetAllConsumerOffsetResponse
	beat       func(context.Context, *protocol.HeartbeatRequest) (*protocol.HeartbeatResponse, error)
	lock       func(locked bool)
	close      func()
}

func (b *fakeBroker) Handle(ctx context.Context, q protocol.Request) (any, error) {
	switch q := q.(type) {
	case *protocol.SendMessageRequest:
		if b.send != nil {
			return b.send(ctx, q)
		}
	case *protocol.PullMessageRequest:
		if b.pull != nil {
			return b.pull(ctx, q)
		}
	case *protocol.UpdateConsumerOffsetRequest:
		if b.commit != nil {
			return b.commit(ctx, q)
		}
	case *protocol.GetMaxOffsetRequest:
		if b.maximum != nil {
			return b.maximum(ctx, q)
		}
	case *protocol.HeartbeatRequest:
		if b.beat != nil {
			return b.beat(ctx, q)
		}
	case *protocol.GetAllConsumerOffsetRequest:
		if b.offsets != nil {
			return b.offsets(), nil
		}
	case *protocol.LockQueuesRequest, *protocol.UnlockQueuesRequest:
		if b.lock != nil {
			b.lock(q.Info().Code == protocol.CodeLockQueues)
		}
	}
	return b.r.Handle(ctx, q)
}

func (b *fakeBroker) Close() error {
	if b.close != nil {
		b.close()
	}
	return nil
}

// Connect lets the one fake serve every session.
func (b *fakeBroker) Connect(s protocol.Session) protocol.BrokerConn {
	b.connecting.Lock()
	defer b.connecting.Unlock()
	b.session = s
	return protocol.AsBrokerConn(b)
}

// site of a test: a broker behind pipes and a client that is connected to it.
type pair struct {
	t      *Transport
	net    *pipenet.Network
	broker *fakeBroker
	lis    protocol.Listener
	conn   protocol.BrokerConn
}

func newPair(t *testing.T, b *fakeBroker, p protocol.Peer) *pair {
	t.Helper()
	n := pipenet.New()
	tr := NewTransport("127.0.0.1", n)
	lis, err := tr.ListenBroker(t.Context(), protocol.Listen{Node: "broker-a/0"}, b)
	require.NoError(t, err)
	conn, err := tr.DialBroker(t.Context(), protocol.Dial{Node: "client", Addr: lis.Addr(), Peer: p})
	require.NoError(t, err)
	return &pair{tr, n, b, lis, conn}
}

func (p *pair) close(t *testing.T) {
	require.NoError(t, errors.Join(p.conn.Close(), p.lis.Close()))
}

// raw connects without a client.
func (p *pair) raw(t *testing.T) net.Conn {
	t.Helper()
	conn, err := p.net.Dial(t.Context(), p.lis.Addr())
	require.NoError(t, err)
	return conn
}
