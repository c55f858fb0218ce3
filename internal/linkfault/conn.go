package linkfault

import (
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/pocketmq/pocketmq/internal/concurrency/timers"
)

// sendLimit is how long a peer may take to read a queued segment. It bounds the life of
// a closed connection whose peer does not read.
const sendLimit = 2 * time.Minute

// Conn is the accepting end of a connection, subject to the rules. One goroutine may
// read and one write at a time; its other methods are safe for concurrent use.
type Conn struct {
	net.Conn
	table   *Table
	server  *server
	route   route
	caller  string      // guarded by Table.mu
	callee  string      // the server's name; guarded by Table.mu
	dialler *Caller     // nil unless dialled through the Table; guarded by Table.mu
	unnamed atomic.Bool // it is in Table.unnamed, and no rule applies yet

	// Whether reads and writes pass through the queues. They are set with mu when a rule
	// matches, and cleared once the link is healthy and the queue empty. Meanwhile the
	// socket's deadline for that direction is not the user's.
	queuedIn, queuedOut atomic.Bool

	mu              sync.Mutex // guards the fields below; leaf
	link            Link
	in, out         queue
	readBy, writeBy time.Time     // the user's deadlines
	err             error         // of all further reads and writes: a reset, or net.ErrClosed
	sendErr         error         // of the socket, while it was written from the queue
	shut            bool          // the socket is closed
	sending         bool          // send is running
	changed         chan struct{} // closed at the next change of these fields; nil without a waiter
	sender          sync.WaitGroup
}

type halfCloser interface{ CloseWrite() error }

// SetCaller names the node at the other end, and applies the rules for it. "" keeps the
// name.
func (c *Conn) SetCaller(name string) {
	c.table.mu.Lock()
	defer c.table.mu.Unlock()
	c.table.nameLocked(c, name)
}

// SetServer names the node at this end of a connection to a shared port, and applies the rules for it.
func (c *Conn) SetServer(name string) {
	c.table.mu.Lock()
	defer c.table.mu.Unlock()
	c.callee = name
	c.table.nameLocked(c, "")
}

// LosesIncoming reports whether a request that has just been read is to be discarded. It
// is false for a nil Conn.
func (c *Conn) LosesIncoming() bool {
	if c == nil || !c.queuedIn.Load() {
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.link.SilentTo || c.link.Cut
}

// LosesOutgoing is LosesIncoming for what is about to be written.
func (c *Conn) LosesOutgoing() bool {
	if c == nil || !c.queuedOut.Load() {
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.link.SilentBack
}

// Direct reports whether the writer may bypass Write and use the socket.
func (c *Conn) Direct() bool { return !c.queuedOut.Load() }

// Read implements net.Conn. It reads ahead while it waits for delayed data, so that
// the delays of consecutive requests overlap.
func (c *Conn) Read(b []byte) (int, error) {
	for {
		room := len(b)
		if c.queuedIn.Load() && len(b) > 0 {
			n, ahead, err := c.receive(b)
			if ahead == 0 {
				return n, err
			}
			room = min(room, ahead)
		}
		n, err := c.Conn.Read(b[:room])
		if c.unnamed.Load() && n > 0 {
			c.SetCaller("") // a dial through the Table would have named it before writing
		}
		if !c.queuedIn.Load() || len(b) == 0 {
			return n, err
		}
		c.mu.Lock()
		if n > 0 {
			c.in.push(b[:n])
		}
		if err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
			c.in.add(segment{end: err})
		}
		c.mu.Unlock()
	}
}

// receive returns data that has arrived, an error, or how many bytes to read from the
// socket first.
func (c *Conn) receive(b []byte) (n, ahead int, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for {
		due := c.in.due()
		switch {
		case c.err != nil:
			return 0, 0, c.opError("read", c.err)
		case passed(c.readBy):
			return 0, 0, c.opError("read", os.ErrDeadlineExceeded)
		case passed(due) && c.in.segments[0].end != nil:
			return 0, 0, c.in.segments[0].end
		case passed(due):
			return copy(b, c.in.take(len(b))), 0, nil
		case !c.in.ended() && c.in.room() > 0:
			c.queuedIn.Store(c.link != Link{} || len(c.in.segments) > 0)
			_ = c.Conn.SetReadDeadline(earliest(due, c.readBy)) // the read reports a broken socket
			return 0, c.in.room(), nil
		}
		c.waitLocked(earliest(due, c.readBy))
	}
}

// Write implements net.Conn.
func (c *Conn) Write(b []byte) (n int, err error) {
	if !c.queuedOut.Load() {
		return c.Conn.Write(b)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for {
		switch {
		case c.err != nil:
			return n, c.opError("write", c.err)
		case c.sendErr != nil && !c.link.SilentTo:
			return n, c.sendErr
		case passed(c.writeBy):
			return n, c.opError("write", os.ErrDeadlineExceeded)
		case n == len(b):
			return n, nil
		case c.out.room() == 0:
			c.waitLocked(c.writeBy)
			continue
		}
		k := min(c.out.room(), len(b)-n)
		c.out.push(b[n : n+k])
		n += k
		c.flushLocked()
	}
}

// CloseWrite ends the outgoing direction after what was written. It returns
// errors.ErrUnsupported if the socket cannot.
func (c *Conn) CloseWrite() error {
	half, ok := c.Conn.(halfCloser)
	if !ok {
		return errors.ErrUnsupported
	}
	if !c.queuedOut.Load() {
		return half.CloseWrite()
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.out.add(segment{end: io.EOF})
	c.flushLocked()
	return nil
}

// Close implements net.Conn. The peer learns of it after what was written, and not
// while the link is silent.
func (c *Conn) Close() error {
	c.mu.Lock()
	if c.err == net.ErrClosed {
		c.mu.Unlock()
		return c.opError("close", net.ErrClosed)
	}
	c.err = net.ErrClosed
	nothingToDefer := !c.link.SilentBack && !c.sending && len(c.out.segments) == 0
	if c.shut || c.server.abandoned() || nothingToDefer {
		c.mu.Unlock()
		return c.closeNow()
	}
	defer c.mu.Unlock()
	if !c.sending {
		_ = c.Conn.SetWriteDeadline(time.Now()) // ends a Write that began before the rule
	}
	c.queuedIn.Store(true)
	c.out.add(segment{end: net.ErrClosed})
	c.flushLocked()
	c.interruptLocked()
	return nil
}

// SetDeadline implements net.Conn.
func (c *Conn) SetDeadline(t time.Time) error {
	if err := c.SetReadDeadline(t); err != nil {
		return err
	}
	return c.SetWriteDeadline(t)
}

// SetReadDeadline implements net.Conn.
func (c *Conn) SetReadDeadline(t time.Time) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.readBy = t
	if !c.queuedIn.Load() {
		return c.Conn.SetReadDeadline(t)
	}
	c.interruptLocked()
	return nil
}

// SetWriteDeadline implements net.Conn.
func (c *Conn) SetWriteDeadline(t time.Time) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.writeBy = t
	c.notifyLocked()
	if c.sending || c.shut && c.err != net.ErrClosed {
		return nil
	}
	return c.Conn.SetWriteDeadline(t)
}

func (c *Conn) setLink(l Link) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if l == c.link || c.shut {
		return
	}
	c.link = l
	c.queuedIn.Store(true)
	c.queuedOut.Store(true)
	if l.Cut {
		if c.err == nil {
			c.err = syscall.ECONNRESET
		}
		if tcp, ok := c.Conn.(*net.TCPConn); ok {
			_ = tcp.SetLinger(0) // without it the peer sees an orderly end
		}
		_ = c.shutLocked() // the user gets the reset instead
		return
	}
	c.in.set(c.server.traffic, l.SilentTo, l.SilentBack, l.Delay)
	c.out.set(c.server.traffic, l.SilentBack, l.SilentTo, l.Delay)
	c.flushLocked()
	c.interruptLocked()
}

// flushLocked starts send if a segment has departed, and returns to direct writes if
// nothing is left to do.
func (c *Conn) flushLocked() {
	switch {
	case c.sending || c.shut:
	case !c.out.due().IsZero():
		c.sending = true
		c.sender.Go(c.send)
	case c.link == Link{} && c.sendErr == nil:
		c.queuedOut.Store(false)
	}
}

// send writes the outgoing segments as they fall due, until none has departed.
func (c *Conn) send() {
	c.mu.Lock()
	for !c.shut && !c.out.due().IsZero() {
		s := c.out.segments[0]
		switch {
		case !passed(s.due):
			c.waitLocked(s.due)
			continue
		case s.end == net.ErrClosed:
			_ = c.shutLocked() // Close has returned
			continue
		case c.sendErr == nil:
			_ = c.Conn.SetWriteDeadline(time.Now().Add(sendLimit)) // the write reports a broken socket
			c.mu.Unlock()
			err := c.transmit(s)
			c.mu.Lock()
			c.sendErr = err
		}
		c.out.take(len(s.data))
		c.notifyLocked()
	}
	c.sending = false
	_ = c.Conn.SetWriteDeadline(c.writeBy) // as above
	c.flushLocked()
	closed := c.shut && c.err == net.ErrClosed
	c.mu.Unlock()
	if closed {
		c.table.remove(c)
	}
}

func (c *Conn) transmit(s segment) error {
	if s.end != nil {
		return c.Conn.(halfCloser).CloseWrite()
	}
	_, err := c.Conn.Write(s.data)
	return err
}

// closeNow closes the socket, discarding what is queued, and joins send.
func (c *Conn) closeNow() error {
	c.mu.Lock()
	c.err = net.ErrClosed
	err := c.shutLocked()
	c.mu.Unlock()
	c.sender.Wait()
	c.table.remove(c)
	return err
}

func (c *Conn) shutLocked() error {
	if c.shut {
		return nil
	}
	c.shut = true
	c.notifyLocked()
	return c.Conn.Close()
}

// interruptLocked makes a queued Read look again, wherever it waits.
func (c *Conn) interruptLocked() {
	c.notifyLocked()
	_ = c.Conn.SetReadDeadline(time.Now()) // a broken socket ends the read too
}

func (c *Conn) notifyLocked() {
	if c.changed != nil {
		close(c.changed)
		c.changed = nil
	}
}

// waitLocked waits, unlocked, for a change or until a time that is not zero.
func (c *Conn) waitLocked(until time.Time) {
	if c.changed == nil {
		c.changed = make(chan struct{})
	}
	changed := c.changed
	c.mu.Unlock()
	defer c.mu.Lock()
	var expired <-chan time.Time
	if !until.IsZero() {
		expired = timers.At(until)
	}
	select {
	case <-changed:
	case <-expired:
	}
}

func (c *Conn) opError(op string, err error) error {
	return &net.OpError{Op: op, Net: "tcp", Source: c.LocalAddr(), Addr: c.RemoteAddr(), Err: err}
}

func passed(t time.Time) bool { return !t.IsZero() && !time.Now().Before(t) }

// earliest returns the earlier time; zero stands for never.
func earliest(a, b time.Time) time.Time {
	if a.IsZero() || !b.IsZero() && b.Before(a) {
		return b
	}
	return a
}
