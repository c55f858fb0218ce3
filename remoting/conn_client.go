package remoting

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"time"

	"github.com/pocketmq/pocketmq/acl"
	"github.com/pocketmq/pocketmq/internal/linkfault"
	"github.com/pocketmq/pocketmq/internal/text/truncate"
	"github.com/pocketmq/pocketmq/protocol"
)

// maxPeerCalls limits the server requests that a client serves concurrently. Further ones are
// refused as busy.
const maxPeerCalls = 16

// client is the caller's side of a connection. Requests are pipelined, and concurrent ones share a
// write.
type client struct {
	addr     string
	link     *link
	caller   *linkfault.Caller // nil unless a Transport dialled it
	direct   *directClient     // nil unless its dial has allowed direct calls
	peer     protocol.Handler  // nil: requests of the server are refused
	commands table

	broker      string // the expected broker group, which every request names; may be ""
	credentials acl.Credentials
	greeting    Fields // with credentials; otherwise the link adds it

	serial  *serialQueue
	calls   *calls
	cancels cancels
	serving serving // of calls
}

// newClient serves conn, which was dialled for d, until it ends or Close.
func newClient(conn net.Conn, d protocol.Dial, commands table) *client {
	c := &client{
		addr:        d.Addr,
		link:        newLink(conn, idleLimit),
		peer:        protocol.FromPeer(d.Peer),
		commands:    commands,
		broker:      d.Broker,
		credentials: d.Credentials,
	}
	c.cancels.link = c.link
	c.serial = newSerialQueue()
	c.calls = newCalls(c.link.ctx, c.link, newWorkers(0), maxPeerCalls, maxPeerCalls, nil)
	for _, f := range (Fields{{fieldNode, d.Node}, {fieldToCluster, d.Cluster}, {fieldToBroker, d.Broker}}) {
		if f.Value != "" && len(f.Value) <= maxNode {
			c.link.greeting = append(c.link.greeting, f)
		}
	}
	if !c.credentials.IsZero() {
		c.greeting, c.link.greeting = c.link.greeting, nil
	}
	c.link.start(service{request: c.request, done: func() {
		c.serial.close()
		select {
		case d.Lost <- struct{}{}:
		default:
		}
	}})
	return c
}

// closeLimit is how long Close waits for queued one-way requests to be written.
const closeLimit = time.Second

// Close closes the connection. Calls in flight fail, queued requests are still written, and the
// server sees the close at once. It returns when all the connection's goroutines have exited.
func (c *client) Close() error {
	c.link.finish(closeLimit)
	c.link.wait()
	c.serial.wait()
	c.calls.workers.close()
	return nil
}

// restLimit is how long a connection may be idle before a client discards it. It is well
// below idleLimit, so no request crosses the server's close, which would leave its outcome
// unknown. No keep-alive is needed.
const restLimit = idleLimit - 20*time.Second

// Alive reports whether the connection is usable. It closes an idle one that the server may be
// about to close or has closed. A false result is permanent: dial again.
func (c *client) Alive() bool {
	if c.link.alive() && (c.caller.Reset() || c.hasUnreadClose() || c.link.quiet(restLimit)) {
		c.link.end(nil)
	}
	return c.link.alive()
}

// hasUnreadClose reports whether a server of the same Transport has closed the idle connection. The reader may
// see that late (see readRight), and a request written meanwhile would have an unknown outcome. It is false
// while the reader is needed: for awaited responses, and for the reason of a close before the first frame.
func (c *client) hasUnreadClose() bool {
	return c.caller.ClosedByServer() && c.link.gotFrame.Load() && !c.link.busy()
}

// request serves a request of the server.
func (c *client) request(f *Frame, _ *lease) (keepReading bool) {
	cmd := c.commands.incoming(f, toClient)
	switch {
	case f.Code == int32(codeOurs):
		c.cancels.known()
	case f.Code == int32(codeOtherBroker):
		c.link.end(otherBrokerError(truncate.Name(f.Remark)))
	case f.Code == int32(codeCancel):
		c.serving.cancel(f)
	case c.peer == nil || cmd == nil:
		refuse(c.link, f, protocol.RequestCodeNotSupported, " request type %d not supported", f.Code)
	case f.Oneway():
		c.serial.add(c.link.ctx, f.size(), func() { cmd.serve(c.link.ctx, c.peer, site{}, f) })
	default:
		p := c.calls.try()
		if p == slotFull {
			refuse(c.link, f, protocol.SystemBusy, "[OVERLOAD] %d requests are in flight", maxPeerCalls)
			return true
		}
		own := c.serving.begin(c.calls.ctx, f.Opaque, f.until())
		c.calls.run(task{slot: p, after: c.serial.last, serve: func(context.Context) *Frame {
			defer c.serving.end(own)
			return serveAlive(&own.Context, cmd, c.peer, site{}, f)
		}})
	}
	return true
}

// Handle sends a request and waits for its response. A one-way request returns
// (nil, nil) once it is queued for writing.
func (c *client) Handle(ctx context.Context, q protocol.Request) (any, error) {
	cmd, err := c.commands.outgoing(q)
	if err != nil {
		return nil, err
	}
	if !c.Alive() {
		return nil, errGone(c.addr, c.whyEnded())
	}
	if err := ctx.Err(); err != nil {
		return nil, errNotSent(c.addr, err)
	}
	f := cmd.encode(c.link.frames.get(), q, LanguageUnknown)
	if f.Oneway() {
		c.complete(f)
		err := c.link.send(ctx, f)
		c.link.frames.put(f)
		if err != nil {
			return nil, c.notSent(err)
		}
		return nil, nil
	}
	start := time.Now()
	if at, ok := ctx.Deadline(); ok {
		f.putLeft(at.Sub(start))
	}
	c.complete(f)
	got, err := c.exchange(ctx, cmd, f, start)
	if err != nil {
		return nil, err
	}
	r, err := cmd.result(got)
	old := got.fromRocketMQ4()
	c.link.frames.put(got)
	if old && err == nil {
		if err := correctForRocketMQ4(ctx, c, q, r); err != nil {
			return nil, err
		}
	}
	if err != nil {
		var e *protocol.Error
		if !errors.As(err, &e) {
			return nil, errUnreadable(c.addr, cmd.title(), err)
		}
		e.Broker = cmp.Or(e.Broker, c.addr)
	}
	return r, err
}

// exchange returns the response to a request's frame, which it recycles.
func (c *client) exchange(ctx context.Context, cmd codec, f *Frame, start time.Time) (*Frame, error) {
	if got, served := c.direct.serve(ctx, cmd, f); served {
		c.link.frames.put(f)
		switch {
		case got != nil:
			return got, nil
		case ctx.Err() != nil:
			return nil, errNoResponse(c.addr, time.Since(start), ctx.Err())
		}
		return nil, errLost(c.addr, c.whyEnded())
	}
	reply, err := c.link.call(ctx, f)
	opaque := f.Opaque
	c.link.frames.put(f)
	if err != nil {
		return nil, c.notSent(err)
	}
	got, err := await(ctx, c.link, reply)
	switch {
	case err == errLinkEnded && c.misdirected():
		return nil, errGone(c.addr, c.whyEnded())
	case err == errLinkEnded:
		return nil, errLost(c.addr, c.whyEnded())
	case err != nil:
		c.link.forget(opaque)
		if !errors.Is(err, context.DeadlineExceeded) { // the server already knows the deadline
			c.cancels.cancel(opaque)
		}
		return nil, errNoResponse(c.addr, time.Since(start), err)
	}
	return got, nil
}

// complete adds the broker's name and the signature to a request, and selects its header
// format. No field may be added afterwards.
func (c *client) complete(f *Frame) {
	f.putIfAny(f.brokerField(), c.broker)
	binary := f.fitsBinary() // every server reads it, and it is half the work of JSON
	if !c.credentials.IsZero() {
		if !c.link.gotFrame.Load() { // any of these requests may be the first to arrive
			f.Ext = append(f.Ext, c.greeting...)
		}
		f.sign(c.credentials)
		binary = binary && !f.hasEmptyField()
	}
	if binary {
		f.Serialize = Binary
	}
}

// deadlined is a deadline.Context: a parent with a deadline, which creates its timer only
// when Done is called. A call waits on the parent and on a timer of the connection
// instead, because a standard context costs six allocations. A context that adds more than
// a deadline is its own parent.
type deadlined interface {
	context.Context
	Parent() context.Context
}

// await waits for a response. One that has arrived is returned even if the context or the link has ended since.
func await(ctx context.Context, l *link, reply chan *Frame) (*Frame, error) {
	l.lead(reply)
	select {
	case f := <-reply:
		l.replyChans.Put(reply)
		return f, nil
	default:
	}
	var err error
	var late <-chan time.Time
	if d, ok := ctx.(deadlined); ok && d.Parent() != ctx {
		at, _ := d.Deadline()
		t := l.timer(time.Until(at))
		defer l.timers.Put(t)
		defer t.Stop()
		ctx, late = d.Parent(), t.C
	}
	select {
	case f := <-reply:
		l.replyChans.Put(reply)
		return f, nil
	case <-l.ctx.Done():
		err = errLinkEnded
	case <-late:
		err = context.DeadlineExceeded
	case <-ctx.Done():
		err = ctx.Err()
	}
	select {
	case f := <-reply:
		l.replyChans.Put(reply)
		return f, nil
	default:
		return nil, err
	}
}

// misdirected reports whether the connection ended because it reached another broker.
func (c *client) misdirected() bool {
	_, cause := c.link.why()
	return errors.As(cause, new(otherBrokerError))
}

// whyEnded describes why the connection closed, for an error text.
func (c *client) whyEnded() string {
	after, cause := c.link.why()
	if cause == nil { // closed locally
		return ""
	}
	return whyEnded(cause, c.hint(after, cause))
}

// hint suggests a cause when a server closes the connection early without sending anything.
func (c *client) hint(after time.Duration, cause error) string {
	if c.link.gotFrame.Load() || after >= time.Second || !errors.Is(cause, io.EOF) && !isReset(cause) {
		return ""
	}
	if _, secured := c.link.stream.(*tls.Conn); secured {
		return "if the server requires a client certificate (ClientAuth), set DialTLS.Certificates"
	}
	return "if the server accepts only TLS (TLSEnforcing), set DialTLS"
}

// notSent converts an error of link.send to a call error.
func (c *client) notSent(err error) error {
	switch {
	case err == errLinkEnded:
		return errGone(c.addr, c.whyEnded())
	case errors.Is(err, ErrBadFrame):
		return errTooLarge(c.addr, err)
	}
	return errNotSent(c.addr, err)
}

// refuse sends an error response to a request that is not served. It does not block: if the
// response cannot be queued at once, it is dropped.
func refuse(l *link, req *Frame, code protocol.Code, format string, args ...any) {
	if req.Oneway() {
		return
	}
	e := protocol.Errorf(code, format, args...)
	f := responseTo(req)
	f.Code, f.Remark = int32(e.Code), e.Remark
	_ = l.trySend(f)
}
