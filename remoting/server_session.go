package remoting

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"runtime"
	"strings"
	"sync/atomic"
	"time"

	"github.com/pocketmq/pocketmq/internal/listen"
	"github.com/pocketmq/pocketmq/protocol"
)

// orderedLimit is the timeout of an ordered command that carries none, since it blocks
// the connection's later requests. Official clients wait no longer.
const orderedLimit = 5 * time.Second

func remoteOf(conn net.Conn) netip.AddrPort {
	if a, ok := conn.RemoteAddr().(*net.TCPAddr); ok {
		at := a.AddrPort()
		return netip.AddrPortFrom(at.Addr().Unmap().WithZone(""), at.Port())
	}
	return netip.AddrPort{}
}

// session is one connection to a server.
type session struct {
	l           *listener
	ctx         context.Context // ends when its server closes
	link        *link
	remote      netip.AddrPort // the client's address; set by begin
	peer        *peer          // set by begin
	srv         protocol.Conn
	connected   bool             // there is an srv; owned by the reader goroutine
	misdirected bool             // the first request was for a server that is not here; owned by the reader goroutine
	evicted     bool             // guarded by l.mu
	pinned      atomic.Bool      // a pinsConn command has arrived
	grpc        *listen.Activity // of a gRPC connection; set before link.gotFrame
	at          site
	serial      *serialQueue
	calls       *calls
	pulls       *calls
	serving     serving // cancellable calls and pulls of a PocketMQ client
	direct      directServer
	inline      inlinePolicy // owned by the reader goroutine
}

// begin runs the handshake and determines the client's address.
func (s *session) begin() error {
	from, err := s.l.secure.handshake(s.link)
	if errors.Is(err, errGRPC) && s.l.log != nil && !s.l.sawGRPC.Swap(true) {
		s.l.log.Warn("a gRPC client has dialled a remoting port: "+
			"give it the address of pocketmq serve -grpc or of grpcproxy.Start; further ones are not logged",
			"client", remoteOf(s.link.conn), "addr", s.l.addr)
	}
	if err != nil {
		return err
	}
	if !from.IsValid() {
		from = remoteOf(s.link.conn)
	}
	s.remote = from
	s.peer = &peer{
		link:      s.link,
		commands:  s.l.commands,
		remote:    from.String(),
		closing:   &s.l.closing,
		ownCalls:  make(chan struct{}, peerCallsPerConn),
		peerCalls: s.l.peerCalls,
		reading:   s.l.bodies.reading,
	}
	return nil
}

// connect opens the server's session at the first request, which names the caller. An
// untrusted client that sends nothing gets no session.
func (s *session) connect(first *Frame) {
	if s.connected {
		return
	}
	s.connected = true
	node := strings.Clone(first.node()) // it outlives the frame
	s.peer.ours = node != ""
	s.srv = s.l.connect(protocol.Session{Node: node, Remote: s.remote, Peer: protocol.AsPeer(s.peer)})
	s.nameCaller(node)
	if s.peer.ours {
		_ = s.link.trySend(ownCommand(codeOurs)) // the write queue is still empty
	}
}

// charge takes the bytes of a large request from the server's budget.
func (s *session) charge(size int) (*lease, error) {
	return s.l.large.take(s.link.ctx, size, s.l.limits.idle)
}

// request serves or schedules a request. It reports false if another goroutine has
// taken over reading.
func (s *session) request(f *Frame, taken *lease) (keepReading bool) {
	if s.link.closing.Load() || s.refuseMisdirected(f) { // a closing link cannot send a response
		taken.release()
		return true
	}
	if s.peer.language.Load() != int32(f.Language) {
		s.peer.language.Store(int32(f.Language))
	}
	if f.Code == int32(codeCancel) && s.peer.ours {
		taken.release()
		s.serving.cancel(f)
		s.link.frames.put(f)
		return true
	}
	cmd := s.l.commands.incoming(f, s.l.kind)
	if cmd == nil {
		taken.release()
		refuse(s.link, f, protocol.RequestCodeNotSupported, " request type %d not supported", f.Code)
		return true
	}
	if s.pointless(cmd) {
		taken.release()
		s.link.frames.put(f)
		return true
	}
	s.connect(f)
	if s.link.faults.LosesIncoming() {
		taken.release()
		s.link.frames.put(f)
		return true
	}
	if cmd.has(pinsConn) {
		s.pinned.Store(true)
	}
	if cmd.has(directCall) {
		s.offerDirect()
	}
	if cmd.has(held) {
		taken.release()
		f.Body = nil // not kept for the length of a long poll
		s.hold(cmd, f)
		return true
	}
	f.bodies = s.l.bodies
	// A lasting request runs even after its client has disconnected, because it changes
	// state. The official Go client marks nothing as one-way, does not wait for the
	// response to a commit, and closes the connection right after its last ones.
	if f.Oneway() || cmd.has(ordered) {
		s.serveInOrder(cmd, f, taken)
		return true
	}
	ctx := s.calls.ctx
	var made *reservation
	if !cmd.has(lasting) {
		ctx, made = s.reserving()
	}
	waits := isDeferrable(cmd, f)
	serve := s.serve(ctx, cmd, f) // the caller's timeout counts from now
	p := s.calls.take()
	if p == slotNone {
		taken.release()
		return true
	}
	t := task{slot: p, after: s.serial.last, lease: taken, made: made, serve: serve}
	if !waits && s.inline.may() && s.calls.served.Load() == 1 && t.ready() {
		return s.serveInline(t)
	}
	s.calls.run(t)
	return true
}

// serveInOrder queues a request after the earlier one-way and ordered requests of the connection.
func (s *session) serveInOrder(cmd codec, f *Frame, taken *lease) {
	var own *cancellable
	ctx := s.ctx
	if !f.Oneway() {
		until := f.until()
		if until.IsZero() {
			until = time.Now().Add(orderedLimit)
		}
		own = s.serving.begin(s.ctx, f.Opaque, until)
		ctx = &own.Context
	}
	queued := s.serial.add(s.ctx, f.size(), func() {
		defer taken.release()
		reply := cmd.serve(ctx, s.srv, s.at, f) // even if ctx has ended
		if own != nil {
			s.serving.end(own)
		}
		s.link.frames.put(f)
		if reply != nil {
			s.calls.respond(reply, false, nil)
		}
	})
	if !queued {
		taken.release()
	}
}

func isDeferrable(cmd codec, f *Frame) bool {
	if !cmd.has(deferrable) {
		return false
	}
	_, marked := f.Ext.Get(fieldDeferrable)
	return marked
}

// reserving returns the ctx and the response reservation of a request that is not
// lasting.
func (s *session) reserving() (context.Context, *reservation) {
	r := &reservation{link: s.link, making: s.l.making, most: s.l.limits.making}
	return protocol.WithAnswers(s.link.reader, r), r
}

// pointless reports whether cmd only produces a response that the client will not
// read.
func (s *session) pointless(cmd codec) bool {
	return !cmd.has(lasting) && s.link.peerGone()
}

// idle returns for how long the session has had no work in flight. Call it only after a
// complete frame has arrived.
func (s *session) idle() time.Duration {
	switch {
	case s.grpc != nil:
		return s.grpc.Idle()
	case len(s.calls.slots) > 0 || len(s.pulls.slots) > 0 || s.serial.pending.Load() > 0 || s.link.busy():
		return 0
	}
	return s.link.rested()
}

// serve returns a function that serves f under ctx and recycles the frame. The client
// can cancel the request from now on.
func (s *session) serve(ctx context.Context, cmd codec, f *Frame) func(context.Context) *Frame {
	until := f.until()
	if !s.peer.ours {
		return func(context.Context) *Frame {
			reply := serveUntil(ctx, until, cmd, s.srv, s.at, f)
			s.link.frames.put(f)
			return reply
		}
	}
	own := s.serving.begin(ctx, f.Opaque, until)
	return func(context.Context) *Frame {
		reply := serveAlive(&own.Context, cmd, s.srv, s.at, f)
		s.serving.end(own)
		s.link.frames.put(f)
		return reply
	}
}

// hold serves a long poll, or refuses it as busy.
func (s *session) hold(cmd codec, f *Frame) {
	_ = s.link.awaitRoom(s.link.ctx) // build no response for a client that does not read
	if s.pointless(cmd) {
		s.link.frames.put(f)
		return
	}
	var release func()
	tags, _ := f.Ext.Get("subscription") // their hashes are held, too: 4 bytes for 3 of text at most
	if size := int64(f.size() + 2*len(tags)); size > smallFrame {
		if !s.l.heldBytes.TryAcquire(size) {
			refuse(s.link, f, protocol.SystemBusy, "[OVERLOAD] large long polls have reached the server's limit of %d bytes", s.l.limits.heldBytes)
			return
		}
		release = func() { s.l.heldBytes.Release(size) }
	}
	p := s.pulls.try()
	if p != slotFull && p != slotBusy {
		// No limit covers the pulls that search for messages before they are held. So each pull
		// searches before the next is read, and only a few connections with further pulls proceed
		// at a time. Otherwise other clients' requests would queue behind thousands.
		if s.link.in.Buffered() > 0 {
			s.l.turns <- struct{}{} // holders never block, so the wait is short
			defer func() { <-s.l.turns }()
		}
		ctx, made := s.reserving()
		s.pulls.run(task{slot: p, after: s.serial.last, held: release, made: made, serve: s.serve(ctx, cmd, f)})
		runtime.Gosched()
		return
	}
	if release != nil {
		release()
	}
	if p == slotFull {
		refuse(s.link, f, protocol.SystemBusy, "[OVERLOAD] the connection has reached its limit of %d long polls", s.l.limits.connHeld)
	} else {
		refuse(s.link, f, protocol.SystemBusy, "[OVERLOAD] the server has reached its limit of %d long polls", s.l.limits.held)
	}
}

// drain closes the session once the responses to all requests read so far, except pulls, are
// written, or when ctx ends.
func (s *session) drain(ctx context.Context) {
	if !s.link.gotFrame.Load() {
		s.link.end(nil)
	}
	taken := 0
	for more := true; more && taken < cap(s.calls.slots); {
		select {
		case s.calls.slots <- struct{}{}: // a request holds its slot until its response is queued
			taken++
		case <-ctx.Done():
			more = false
		case <-s.link.ctx.Done():
			more = false
		}
	}
	s.link.finish(drainLimit)
	for range taken {
		<-s.calls.slots
	}
	<-s.link.ctx.Done()
}

// end cleans up after the link has ended. It first drains the serial queue, so one-way
// requests sent just before a disconnect take effect.
func (s *session) end() {
	s.endDirect()
	s.serial.close()
	s.serial.wait()
	if s.connected {
		_ = s.srv.Close() // The session has ended, so there is no caller to report an error to.
	}
	s.calls.wait()
	s.pulls.wait()
	s.l.mu.Lock()
	delete(s.l.sessions, s)
	if s.evicted {
		s.l.evicting--
	}
	s.l.mu.Unlock()
}

const (
	// inlineRest is the initial number of a connection's requests that workers serve before the
	// reader tries one. inlineLongest is the maximum.
	inlineRest    = 32
	inlineLongest = 1 << 16
	// inlineUsual is the expected duration of an inline request. inlineMost limits the total by
	// which such requests may exceed it.
	inlineUsual = 50 * time.Microsecond
	inlineMost  = 4 * time.Millisecond
)

// inlinePolicy decides whether the reader goroutine or a worker serves a request.
// Serving inline saves a wake-up and batches responses, but suits only requests that
// do not block. Blocking requests, such as sends that share a disk flush, gain from
// concurrency. So workers serve while another request is in flight, and for an
// exponentially growing number of requests after inline ones were slow.
type inlinePolicy struct {
	rest  int           // requests before the next try
	again int           // the value of rest if that try fails
	good  int           // requests that were served inline since again has changed
	over  time.Duration // their total excess duration
}

func newInlinePolicy() inlinePolicy { return inlinePolicy{rest: inlineRest, again: inlineRest} }

// may counts a request and reports whether it may be served inline.
func (p *inlinePolicy) may() bool {
	if p.rest > 0 {
		p.rest--
	}
	return p.rest == 0
}

// took records the duration of an inline request. One that lost the right to read
// counts only as overdue, because a busy machine can delay any request.
func (p *inlinePolicy) took(d time.Duration) {
	if p.over = max(0, p.over+d-inlineUsual); p.over > inlineMost {
		p.again = min(2*p.again, inlineLongest)
		p.rest = p.again
		p.good = 0
		p.over = 0
	} else {
		p.good++
		if p.good >= p.again {
			p.good, p.again = 0, max(p.again/2, inlineRest)
		}
	}
}

// serveInline serves a request on the reader goroutine. It reports false if another
// goroutine has taken over reading.
func (s *session) serveInline(t task) bool {
	begun := time.Now()
	t.calls, t.later = s.calls, true
	s.calls.done.Add(1)
	s.link.right.free()
	t.run()
	if !s.link.right.again() {
		s.link.flush()
		return false
	}
	s.inline.took(time.Since(begun))
	s.link.deferredFrames++
	return true
}
