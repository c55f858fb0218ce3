package remoting

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/pocketmq/pocketmq/internal/linkfault"
	"github.com/pocketmq/pocketmq/protocol"
)

// streamMark starts a plaintext stream. It differs from the start of a frame and of a TLS hello.
const streamMark = "PMQ\x01"

// errNoStream reports a connection that does not start like a stream.
var errNoStream = errors.New("not a PocketMQ stream: unexpected first bytes")

// ListenStream listens for streams, as ListenBroker does for sessions. Options.TLS applies
// to them, but Options.ProxyProtocol does not. A node with several stream listeners at
// once must give their addresses to get the same ones again.
func (t *Transport) ListenStream(ctx context.Context, at protocol.Listen) (net.Listener, error) {
	b, err := t.listenAt(ctx, at, true, streamsOf(at.Node))
	if err != nil {
		return nil, err
	}
	advertised, err := netip.ParseAddrPort(b.advertised)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("listen for %s: %w", at.Node, err), b.net.Close())
	}
	return &streamListener{Listener: t.withFaults(b, at, linkfault.Stream), t: t, at: b.at, advertised: advertised}, nil
}

// streamsOf returns the key under which a node's stream address is remembered. It is never a node
// name.
func streamsOf(node string) string {
	if node == "" {
		return ""
	}
	return node + "\x00streams"
}

// DialStream opens a stream to d.Addr. If the options enable TLS, it waits for the
// accepting side to complete the handshake. Its errors are those of DialBroker.
func (t *Transport) DialStream(ctx context.Context, d protocol.Dial) (net.Conn, error) {
	conn, err := t.connect(ctx, &linkfault.Caller{Name: d.Node}, d)
	if err != nil {
		return nil, err
	}
	if t.secure.dial != nil {
		return securedStream{conn}, nil
	}
	return &dialled{Conn: conn, first: make(chan struct{}, 1), mark: []byte(streamMark)}, nil
}

// dialled is the dialling side of a stream without TLS.
type dialled struct {
	net.Conn
	first  chan struct{} // capacity 1: the holder writes the mark and owns mark
	mark   []byte        // the unwritten rest
	marked atomic.Bool
}

// Write implements net.Conn. The first call sends streamMark.
func (c *dialled) Write(b []byte) (int, error) {
	if c.marked.Load() {
		return c.Conn.Write(b)
	}
	c.first <- struct{}{} // a writer waits for the network, or its deadline
	defer func() { <-c.first }()
	if c.marked.Load() {
		return c.Conn.Write(b)
	}
	n, err := c.Conn.Write(slices.Concat(c.mark, b))
	mark := min(n, len(c.mark))
	c.mark = c.mark[mark:]
	c.marked.Store(len(c.mark) == 0)
	return n - mark, err
}

// securedStream is a stream with TLS.
type securedStream struct{ net.Conn }

// Close implements net.Conn. Failing to send the TLS close alert is not an error, because
// the peer may have closed first.
func (c securedStream) Close() error {
	if err := c.Conn.Close(); errors.Is(err, net.ErrClosed) {
		return err
	}
	return nil
}

// streamListener is a net.Listener for streams.
type streamListener struct {
	net.Listener
	t          *Transport
	at         closedAddr
	advertised netip.AddrPort

	mu     sync.Mutex  // guards silent
	silent []*accepted // streams that may not have begun yet, oldest first
}

// Accept waits for a connection, or for Close. It does not wait for the connection's first bytes.
func (l *streamListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	c := &accepted{Conn: conn, secure: l.t.secure, handshake: make(chan struct{}, 1)}
	l.limitSilent(c)
	return c, nil
}

// limitSilent adds c to the silent streams, and closes the oldest if they would take
// too many file descriptors.
func (l *streamListener) limitSilent(c *accepted) {
	most := l.t.files.silentStreams()
	if most == 0 {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.silent = append(slices.DeleteFunc(l.silent, func(c *accepted) bool { return c.ready.Load() != nil }), c)
	if len(l.silent) > most {
		_ = l.silent[0].Conn.Close() // it may be closed already
		l.silent = slices.Delete(l.silent, 0, 1)
	}
}

// Addr returns the *net.TCPAddr that peers dial.
func (l *streamListener) Addr() net.Addr { return net.TCPAddrFromAddrPort(l.advertised) }

// Close releases the address, which the node can get again.
func (l *streamListener) Close() error {
	err := l.Listener.Close()
	l.t.closed.remember(l.at)
	return err
}

// accepted is the accepting side of a stream. Its first Read or Write detects whether it uses TLS.
type accepted struct {
	net.Conn // as it was accepted
	secure   *security

	handshake chan struct{}            // capacity 1: the holder reads the first bytes and owns begin
	begin     []byte                   // the first bytes read so far
	ready     atomic.Pointer[net.Conn] // set once TLS or plaintext is detected
}

// Read implements net.Conn.
func (c *accepted) Read(b []byte) (int, error) {
	conn, err := c.conn()
	if err != nil {
		return 0, err
	}
	return conn.Read(b)
}

// Write implements net.Conn. It waits until the dialler has sent its first bytes.
func (c *accepted) Write(b []byte) (int, error) {
	conn, err := c.conn()
	if err != nil {
		return 0, err
	}
	return conn.Write(b)
}

// Close implements net.Conn.
func (c *accepted) Close() error {
	if conn := c.ready.Load(); conn != nil {
		return (*conn).Close()
	}
	return c.Conn.Close()
}

// conn returns the connection after its first bytes. After a network error, including a timeout,
// the next call resumes.
func (c *accepted) conn() (net.Conn, error) {
	if conn := c.ready.Load(); conn != nil {
		return *conn, nil
	}
	c.handshake <- struct{}{} // a reader waits for the network, or its deadline
	defer func() { <-c.handshake }()
	if conn := c.ready.Load(); conn != nil {
		return *conn, nil
	}
	for len(c.begin) < len(streamMark) {
		buf := make([]byte, len(streamMark)-len(c.begin))
		n, err := c.Conn.Read(buf)
		c.begin = append(c.begin, buf[:n]...)
		if tlsHello := len(c.begin) > 0 && c.begin[0] == helloByte; tlsHello && c.secure.mode != TLSDisabled {
			return c.is(securedStream{tls.Server(&begun{c.Conn, bytes.NewReader(c.begin)}, c.secure.server)}), nil
		}
		if !bytes.HasPrefix([]byte(streamMark), c.begin) {
			return nil, errors.Join(errNoStream, c.Conn.Close())
		}
		if err != nil && len(c.begin) < len(streamMark) {
			if err == io.EOF && len(c.begin) > 0 {
				err = io.ErrUnexpectedEOF
			}
			return nil, err
		}
	}
	if c.secure.mode == TLSEnforcing {
		return nil, errors.Join(errPlain, c.Conn.Close())
	}
	return c.is(c.Conn), nil
}

func (c *accepted) is(conn net.Conn) net.Conn {
	c.ready.Store(&conn)
	return conn
}
