package wire

import (
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pocketmq/pocketmq/remoting"
)

// conn is one connection of a client. Only its scenario's goroutine calls its methods.
type conn struct {
	net.Conn
	opaque int32
	// The capacities exceed what a scenario leaves unread, so the reader never blocks.
	responses, requests chan *remoting.Frame
	early               map[int32]*remoting.Frame // responses that arrived during the wait for another
	refuses             atomic.Bool
	closed              chan struct{}
	tasks               sync.WaitGroup
}

func newConn(socket net.Conn) *conn {
	c := &conn{
		Conn: socket, responses: make(chan *remoting.Frame, 64), requests: make(chan *remoting.Frame, 64),
		early: make(map[int32]*remoting.Frame), closed: make(chan struct{}),
	}
	c.tasks.Go(c.read)
	return c
}

func (c *conn) read() {
	defer close(c.closed)
	for {
		f, err := remoting.Read(c.Conn)
		if err != nil {
			return
		}
		if f.Response() {
			c.responses <- f
			continue
		}
		c.requests <- f
		if !f.Oneway() {
			response := &remoting.Frame{Flag: remoting.FlagResponse, Opaque: f.Opaque, Version: remoting.Version, Body: []byte("{}")}
			if c.refuses.Load() {
				response.Code = 1
			}
			c.tasks.Go(func() { _ = c.write(response) }) // a fixed header is valid
		}
	}
}

// write fails only for a frame that cannot be encoded. The reader notices a closed connection.
func (c *conn) write(f *remoting.Frame) error {
	b, err := f.Append(nil)
	if err == nil {
		_, _ = c.Write(b)
	}
	return err
}

func (c *conn) send(f *remoting.Frame) error {
	c.opaque++
	f.Opaque = c.opaque
	return c.write(f)
}

// response returns the response to a request, or else the outcome of waiting for it.
func (c *conn) response(request *remoting.Frame, limit time.Duration) (f *remoting.Frame, failure string) {
	timeout := time.After(limit)
	for c.early[request.Opaque] == nil {
		select {
		case f := <-c.responses:
			c.early[f.Opaque] = f
		case <-c.closed:
			if len(c.responses) == 0 {
				return nil, "connection closed"
			}
		case <-timeout:
			return nil, "no response"
		}
	}
	return c.early[request.Opaque], ""
}

// request returns the server's next request with this code, or nil. It discards others.
func (c *conn) request(code int32, limit time.Duration) *remoting.Frame {
	timeout := time.After(limit)
	for {
		select {
		case f := <-c.requests:
			if f.Code == code {
				return f
			}
		case <-timeout:
			return nil
		}
	}
}

func (c *conn) close() {
	_ = c.Close() // the server may have closed it
	c.tasks.Wait()
}
