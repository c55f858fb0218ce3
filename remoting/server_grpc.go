package remoting

import (
	"bufio"
	"bytes"
	"crypto/tls"
	"errors"
	"net"
	"os"
	"sync"
	"time"

	"github.com/pocketmq/pocketmq/internal/listen"
)

// speaksGRPC reports whether the client of a new link speaks gRPC, with TLS or without. It
// consumes and writes nothing.
func speaksGRPC(l *link) (grpc bool, err error) {
	first, err := l.in.Peek(1)
	if err != nil {
		return false, err
	}
	switch first[0] {
	case http2Preface[0]:
		err = l.within(handshakeLimit, func() error {
			ahead, err := l.in.Peek(len(http2Preface))
			grpc = string(ahead) == http2Preface
			return err
		})
	case helloByte:
		err = l.within(handshakeLimit, func() error {
			cfg := &tls.Config{GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) { return nil, errors.ErrUnsupported }}
			refuseGRPC(cfg)
			err := tls.Server(&peeking{Conn: l.conn, in: l.in}, cfg).Handshake()
			grpc = errors.Is(err, errGRPC)
			if errors.Is(err, os.ErrDeadlineExceeded) {
				return err
			}
			return nil // the real handshake reports a bad hello
		})
	}
	return grpc, err
}

// peeking is a connection that leaves what it reads in a buffer, and discards what is written.
type peeking struct {
	net.Conn
	in   *bufio.Reader
	read int
}

func (c *peeking) Read(b []byte) (int, error) {
	ahead, err := c.in.Peek(max(c.read+1, c.in.Buffered()))
	n := copy(b, ahead[c.read:])
	c.read += n
	return n, err
}

func (c *peeking) Write(b []byte) (int, error) { return len(b), nil }

// grpcListener accepts the gRPC connections of a sharedPort.
type grpcListener struct {
	addr   net.Addr
	conns  chan net.Conn
	closed chan struct{}
	once   sync.Once
}

func newGRPCListener(addr net.Addr) *grpcListener {
	return &grpcListener{addr: addr, conns: make(chan net.Conn), closed: make(chan struct{})}
}

func (g *grpcListener) Addr() net.Addr { return g.addr }

func (g *grpcListener) Accept() (net.Conn, error) {
	select {
	case conn := <-g.conns:
		return conn, nil
	case <-g.closed:
		return nil, net.ErrClosed
	}
}

func (g *grpcListener) Close() error {
	g.once.Do(func() { close(g.closed) })
	return nil
}

// handOver passes the connection of s to Accept, and returns an error once it is closed. Meanwhile
// s counts against the connection limits and is evicted only if it has no calls.
func (g *grpcListener) handOver(s *session) error {
	l := s.link
	if err := l.conn.SetDeadline(time.Time{}); err != nil {
		return err
	}
	ahead, _ := l.in.Peek(l.in.Buffered()) // peeking at buffered bytes cannot fail
	s.grpc = listen.NewActivity()
	select {
	case g.conns <- &handedOver{begun{l.conn, bytes.NewReader(ahead)}, s}:
		l.gotFrame.Store(true)
		<-l.ctx.Done()
	case <-time.After(handshakeLimit):
	case <-g.closed:
	case <-l.ctx.Done():
	}
	return errGRPC
}

// handedOver is a connection whose Close also ends its session.
type handedOver struct {
	begun
	session *session
}

// Activity implements listen.Tracked.
func (c *handedOver) Activity() *listen.Activity { return c.session.grpc }

func (c *handedOver) Close() error {
	c.session.link.end(nil)
	return nil
}
