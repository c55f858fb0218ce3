package inject

import (
	"context"
	"fmt"
	"net"
	"sync"

	"github.com/pocketmq/pocketmq/protocol"
)

// Transport wraps t so that the node's outgoing calls and its streams pause too.
func (g *Gate) Transport(t protocol.Transport) protocol.Transport { return gatedTransport{t, g} }

type gatedTransport struct {
	protocol.Transport
	gate *Gate
}

func (t gatedTransport) DialNameServer(ctx context.Context, d protocol.Dial) (protocol.NameServerConn, error) {
	c, err := dial(ctx, t.gate, d, t.Transport.DialNameServer)
	if err != nil {
		return nil, err
	}
	return protocol.AsNameServerConn(gatedConn{protocol.FromNameServerConn(c), t.gate}), nil
}

func (t gatedTransport) DialBroker(ctx context.Context, d protocol.Dial) (protocol.BrokerConn, error) {
	c, err := dial(ctx, t.gate, d, t.Transport.DialBroker)
	if err != nil {
		return nil, err
	}
	return protocol.AsBrokerConn(gatedConn{protocol.FromBrokerConn(c), t.gate}), nil
}

func (t gatedTransport) DialStream(ctx context.Context, d protocol.Dial) (net.Conn, error) {
	c, err := dial(ctx, t.gate, d, t.Transport.DialStream)
	if err != nil {
		return nil, err
	}
	return &gatedStream{Conn: c, gate: t.gate, closed: make(chan struct{})}, nil
}

func (t gatedTransport) ListenStream(ctx context.Context, l protocol.Listen) (net.Listener, error) {
	ln, err := t.Transport.ListenStream(ctx, l)
	if err != nil {
		return nil, err
	}
	return &gatedListener{Listener: ln, gate: t.gate, closed: make(chan struct{})}, nil
}

func dial[C any](ctx context.Context, g *Gate, d protocol.Dial, open func(context.Context, protocol.Dial) (C, error)) (none C, err error) {
	if err := g.Pass(ctx); err != nil {
		return none, protocol.Tagged(fmt.Sprintf("%s: not dialled, the broker is paused: %v", d.Addr, err), protocol.ErrUnreachable, err)
	}
	return open(ctx, d)
}

// gatedConn sends no request and returns no response during a pause.
type gatedConn struct {
	protocol.Conn
	gate *Gate
}

func (c gatedConn) Handle(ctx context.Context, q protocol.Request) (any, error) {
	if err := c.gate.Pass(ctx); err != nil {
		return nil, protocol.Tagged(fmt.Sprintf("request not sent, the broker is paused: %v", err), protocol.ErrUnreachable, err)
	}
	resp, err := c.Conn.Handle(ctx, q)
	if held := c.gate.Pass(ctx); held != nil {
		return nil, protocol.Tagged(fmt.Sprintf("no response received, the broker is paused: %v", held), protocol.ErrUnknownOutcome, held)
	}
	return resp, err
}

// gatedStream moves no data during a pause. Its deadlines keep running.
type gatedStream struct {
	net.Conn
	gate   *Gate
	once   sync.Once
	closed chan struct{}
}

func (c *gatedStream) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if !c.gate.wait(c.closed) {
		return 0, net.ErrClosed
	}
	return n, err
}

func (c *gatedStream) Write(b []byte) (int, error) {
	if !c.gate.wait(c.closed) {
		return 0, net.ErrClosed
	}
	return c.Conn.Write(b)
}

func (c *gatedStream) Close() error {
	c.once.Do(func() { close(c.closed) })
	return c.Conn.Close()
}

// gatedListener returns no connection during a pause.
type gatedListener struct {
	net.Listener
	gate   *Gate
	once   sync.Once
	closed chan struct{}
}

func (l *gatedListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	if !l.gate.wait(l.closed) {
		_ = c.Close() // never used
		return nil, net.ErrClosed
	}
	return &gatedStream{Conn: c, gate: l.gate, closed: make(chan struct{})}, nil
}

func (l *gatedListener) Close() error {
	l.once.Do(func() { close(l.closed) })
	return l.Listener.Close()
}
