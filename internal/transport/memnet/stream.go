package memnet

import (
	"context"
	"io"
	"net"
	"net/netip"
	"sync"
	"syscall"
	"time"

	"github.com/pocketmq/pocketmq/protocol"
)

// acceptBacklog is how many streams may wait to be accepted. Further dials block. Linux: the former
// default of net.core.somaxconn.
const acceptBacklog = 128

// stream is a session that carries bytes.
type stream struct {
	up, down       pipe // to the server, and back
	client, server streamConn
}

func newStream(s *session) *stream {
	st := &stream{}
	st.up.init(s, true)
	st.down.init(s, false)
	server, _ := netip.ParseAddrPort(s.server.addr) // it was parsed before
	st.client = streamConn{s: s, in: &st.down, out: &st.up, local: s.born, remote: server}
	st.server = streamConn{s: s, in: &st.up, out: &st.down, local: server, remote: s.born, accepted: true}
	return st
}

// move delivers the bytes that were held back, after the rules have changed.
func (st *stream) move() {
	st.up.move()
	st.down.move()
}

// streamConn is one end of a stream. Safe for concurrent use.
type streamConn struct {
	s             *session
	in, out       *pipe
	local, remote netip.AddrPort
	accepted      bool // this is the server's end

	mu     sync.Mutex // guards closed
	closed bool
}

var _ net.Conn = (*streamConn)(nil)

// end notifies this end that the stream is closed.
func (c *streamConn) end(reset bool) {
	if reset {
		c.in.fail(syscall.ECONNRESET, nil, false)
		c.out.fail(nil, syscall.ECONNRESET, false)
		return
	}
	c.in.finish()
	c.out.fail(nil, syscall.EPIPE, false)
}

// Read implements net.Conn.
func (c *streamConn) Read(b []byte) (int, error) {
	n, err := c.in.receive(b)
	return n, c.error("read", err)
}

// Write implements net.Conn. It blocks while 64 KiB are unread or unacknowledged. Written bytes may
// be lost if the stream is cut.
func (c *streamConn) Write(b []byte) (int, error) {
	n, err := c.out.send(b)
	return n, c.error("write", err)
}

// Close closes the stream. The peer receives the written bytes and then sees the close.
func (c *streamConn) Close() error {
	c.mu.Lock()
	closed := c.closed
	c.closed = true
	c.mu.Unlock()
	if closed {
		return c.error("close", net.ErrClosed)
	}
	c.in.fail(net.ErrClosed, nil, true)
	c.out.fail(nil, net.ErrClosed, true)
	c.s.net.hangUp(c.s, !c.accepted, c.accepted)
	return nil
}

// LocalAddr is a *net.TCPAddr.
func (c *streamConn) LocalAddr() net.Addr { return net.TCPAddrFromAddrPort(c.local) }

// RemoteAddr is a *net.TCPAddr.
func (c *streamConn) RemoteAddr() net.Addr { return net.TCPAddrFromAddrPort(c.remote) }

// SetDeadline implements net.Conn.
func (c *streamConn) SetDeadline(t time.Time) error {
	if err := c.SetReadDeadline(t); err != nil {
		return err
	}
	return c.SetWriteDeadline(t)
}

// SetReadDeadline implements net.Conn.
func (c *streamConn) SetReadDeadline(t time.Time) error {
	if c.isClosed() {
		return c.error("set", net.ErrClosed)
	}
	c.in.limit(&c.in.readBy, t)
	return nil
}

// SetWriteDeadline implements net.Conn.
func (c *streamConn) SetWriteDeadline(t time.Time) error {
	if c.isClosed() {
		return c.error("set", net.ErrClosed)
	}
	c.out.limit(&c.out.writeBy, t)
	return nil
}

func (c *streamConn) isClosed() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.closed
}

// error wraps err as package net does.
func (c *streamConn) error(op string, err error) error {
	if err == nil || err == io.EOF {
		return err
	}
	return &net.OpError{Op: op, Net: "tcp", Source: c.LocalAddr(), Addr: c.RemoteAddr(), Err: err}
}

// acceptQueue holds a listener's streams until they are accepted.
type acceptQueue struct {
	waiting chan *streamConn
	once    sync.Once
	closed  chan struct{}
}

// add queues c for Accept. It blocks while the queue is full.
func (q *acceptQueue) add(ctx context.Context, c *streamConn) error {
	select {
	case <-q.closed:
		return errRefused(&c.s.server)
	default:
	}
	select {
	case q.waiting <- c:
	case <-q.closed:
		return errRefused(&c.s.server)
	case <-c.s.done:
		return errRefused(&c.s.server)
	case <-ctx.Done():
		return ctx.Err()
	}
	select {
	case <-q.closed:
		q.refuse() // Close may have emptied the queue before c was added
	default:
	}
	return nil
}

// refuse resets the streams that will never be accepted.
func (q *acceptQueue) refuse() {
	for {
		select {
		case c := <-q.waiting:
			n := c.s.net
			n.mu.Lock()
			c.s.serverGone, c.s.reset = true, true
			e := n.verdictLocked(c.s)
			n.mu.Unlock()
			finish([]ending{e})
		default:
			return
		}
	}
}

// streamListener is a net.Listener for streams.
type streamListener struct {
	at *listener
	q  *acceptQueue
}

var _ net.Listener = streamListener{}

// ListenStream listens for streams, as ListenBroker does for sessions; the port is 10912. A node
// with several stream listeners at once must give their addresses to get the same ones again.
func (n *Network) ListenStream(ctx context.Context, l protocol.Listen) (net.Listener, error) {
	q := &acceptQueue{waiting: make(chan *streamConn, acceptBacklog), closed: make(chan struct{})}
	at, err := n.listen(ctx, l, streamPort, &listener{kind: kindStreams, queue: q})
	if err != nil {
		return nil, err
	}
	return streamListener{at, q}, nil
}

// Accept waits for a stream, or for Close.
func (l streamListener) Accept() (net.Conn, error) {
	select {
	case <-l.q.closed:
	default:
		select {
		case c := <-l.q.waiting:
			return c, nil
		case <-l.q.closed:
		}
	}
	return nil, &net.OpError{Op: "accept", Net: "tcp", Addr: l.Addr(), Err: net.ErrClosed}
}

// Addr returns the *net.TCPAddr that peers dial.
func (l streamListener) Addr() net.Addr {
	at, _ := netip.ParseAddrPort(l.at.addr) // listen has built a valid address
	return net.TCPAddrFromAddrPort(at)
}

// Close releases the address and resets the streams that were not accepted. Accepted streams stay
// open, as in package net.
func (l streamListener) Close() error {
	err := net.ErrClosed
	l.q.once.Do(func() {
		l.at.net.mu.Lock()
		l.at.withdrawLocked()
		l.at.net.mu.Unlock()
		close(l.q.closed)
		l.q.refuse()
		err = nil
	})
	return err
}

// DialStream opens a stream to the stream listener at d.Addr. Without delays it blocks only while
// 128 streams wait to be accepted there. Its errors are those of DialBroker.
func (n *Network) DialStream(ctx context.Context, d protocol.Dial) (net.Conn, error) {
	s, err := n.reach(ctx, d, true, func(s *session, l *listener) error {
		if l.queue == nil {
			return errOther(&s.server, l)
		}
		return l.queue.add(ctx, &s.stream.server)
	})
	if err != nil {
		return nil, err
	}
	return &s.stream.client, nil
}
