package protocol_test

import (
	"context"
	"reflect"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq/protocol"
)

// fakeConn records the last request and returns fixed results.
type fakeConn struct {
	got    protocol.Request
	resp   any
	err    error
	closed bool
}

func (c *fakeConn) Handle(_ context.Context, q protocol.Request) (any, error) {
	c.got = q
	return c.resp, c.err
}
func (c *fakeConn) Close() error { c.closed = true; return c.err }
func (c *fakeConn) Alive() bool  { return !c.closed }

// newRequest is a command without a typed method.
type newRequest struct{}

func (*newRequest) Info() protocol.Info { return protocol.Info{Code: 4711} }

// checkMethods checks that each method of s reaches conn and returns both its results.
func checkMethods[S any](t *testing.T, conn *fakeConn, s S) {
	for m := range reflect.TypeFor[S]().Methods() {
		if m.Name == "Close" {
			continue
		}
		method := reflect.ValueOf(s).MethodByName(m.Name)
		q := reflect.New(m.Type.In(m.Type.NumIn() - 1).Elem())
		if m.Type.NumOut() == 0 {
			method.Call([]reflect.Value{q})
		} else {
			conn.resp, conn.err = reflect.New(m.Type.Out(0).Elem()).Interface(), protocol.ErrFlushDiskTimeout
			out := method.Call([]reflect.Value{reflect.ValueOf(t.Context()), q})
			assert.Same(t, conn.resp, out[0].Interface(), m.Name)
			assert.Same(t, conn.err, out[1].Interface(), m.Name)
		}
		assert.Same(t, q.Interface(), conn.got, m.Name)
	}
}

func TestAdaptersCarryEveryTypedMethod(t *testing.T) {
	c := &fakeConn{}
	checkMethods(t, c, protocol.AsBrokerConn(protocol.FromBrokerConn(struct{ protocol.BrokerConn }{protocol.AsBrokerConn(c)})))
	checkMethods(t, c, protocol.AsNameServerConn(protocol.FromNameServerConn(struct{ protocol.NameServerConn }{protocol.AsNameServerConn(c)})))
	checkMethods(t, c, protocol.AsPeer(protocol.FromPeer(struct{ protocol.Peer }{protocol.AsPeer(c)})))
}

func TestAdaptersUnwrapAndKeepNil(t *testing.T) {
	c := &fakeConn{}
	assert.Same(t, c, protocol.FromBrokerConn(protocol.AsBrokerConn(c)))
	assert.Same(t, c, protocol.FromNameServerConn(protocol.AsNameServerConn(c)))
	assert.Same(t, c, protocol.FromPeer(protocol.AsPeer(c)))
	for i, v := range []any{protocol.AsBrokerConn(nil), protocol.FromBrokerConn(nil), protocol.AsNameServerConn(nil), protocol.FromNameServerConn(nil), protocol.AsPeer(nil), protocol.FromPeer(nil)} {
		assert.True(t, v == nil, i)
	}
}

// sendCounter overrides one method and forwards Handle.
type sendCounter struct {
	protocol.BrokerConn
	protocol.Handler
	sends int
}

func (w *sendCounter) SendMessage(ctx context.Context, q *protocol.SendMessageRequest) (*protocol.SendMessageResponse, error) {
	w.sends++
	return w.BrokerConn.SendMessage(ctx, q)
}

func TestAWrapperSeesTheMethodItOverrides(t *testing.T) {
	c := &fakeConn{}
	w := &sendCounter{BrokerConn: protocol.AsBrokerConn(c), Handler: c}
	for _, q := range []protocol.Request{&protocol.SendMessageRequest{}, &protocol.PullMessageRequest{}, &newRequest{}} {
		resp, err := protocol.FromBrokerConn(w).Handle(t.Context(), q)
		require.NoError(t, err)
		assert.True(t, resp == nil, "a nil response is a plain nil")
		assert.Same(t, q, c.got)
		assert.Equal(t, 1, w.sends)
	}
}

func TestANewCommandNeedsHandle(t *testing.T) {
	c := &fakeConn{}
	for _, h := range []protocol.Handler{
		protocol.FromBrokerConn(struct{ protocol.BrokerConn }{protocol.AsBrokerConn(c)}),
		protocol.FromNameServerConn(struct{ protocol.NameServerConn }{protocol.AsNameServerConn(c)}),
		protocol.FromPeer(struct{ protocol.Peer }{protocol.AsPeer(c)}),
	} {
		_, err := h.Handle(t.Context(), &newRequest{})
		assert.ErrorIs(t, protocol.AsError(err), protocol.ErrNotSupported, "also after a transport has converted it")
		assert.ErrorContains(t, err, "4711")
		assert.ErrorContains(t, err, "add a Handle method")
		assert.Nil(t, c.got)
	}
}

func TestAdaptersForwardCloseAndAlive(t *testing.T) {
	type liveness interface{ Alive() bool }
	type broker interface {
		protocol.BrokerConn
		liveness
	}
	type nameServer interface {
		protocol.NameServerConn
		liveness
	}
	alive := func(c protocol.Conn) bool { return c.(liveness).Alive() }
	for _, wrap := range []func(protocol.Conn) protocol.Conn{
		func(c protocol.Conn) protocol.Conn {
			return protocol.FromBrokerConn(struct{ broker }{protocol.AsBrokerConn(c).(broker)})
		},
		func(c protocol.Conn) protocol.Conn {
			return protocol.FromNameServerConn(struct{ nameServer }{protocol.AsNameServerConn(c).(nameServer)})
		},
	} {
		c := &fakeConn{err: protocol.ErrClosed}
		conn := wrap(c)
		assert.True(t, alive(conn))
		assert.Same(t, protocol.ErrClosed, conn.Close())
		assert.False(t, alive(conn))
		assert.True(t, alive(wrap(struct{ protocol.Conn }{c})), "without Alive a session counts as alive")
	}
}
