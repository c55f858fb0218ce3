package remoting

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"net"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/pocketmq/pocketmq/internal/listen"
	"github.com/pocketmq/pocketmq/protocol"
)

// endpoint is the broker or name server behind a listener.
type endpoint struct {
	kind    receiver
	broker  string // name of the broker group; "" for a name server
	cluster string // of a broker; "" = requests are not checked against its names
	connect func(protocol.Session) protocol.Conn
	adopt   func(*session, service) service // wraps a new session of a shared port; else nil

	direct     *directSessions // nil = no direct calls
	signatures bool            // protocol.Listen.Signatures
	log        *slog.Logger    // may be nil
}

func brokerEndpoint(node string, b protocol.Broker) endpoint {
	group, _, _ := strings.Cut(node, "/")
	return endpoint{kind: toBroker, broker: group, connect: func(s protocol.Session) protocol.Conn { return protocol.FromBrokerConn(b.Connect(s)) }}
}

func nameServerEndpoint(n protocol.NameServer) endpoint {
	return endpoint{kind: toNameServer, connect: func(s protocol.Session) protocol.Conn { return protocol.FromNameServerConn(n.Connect(s)) }}
}

// listener serves a broker or a name server on a net.Listener.
type listener struct {
	endpoint
	addr     string
	commands table
	secure   *security
	limits   limits
	net      net.Listener

	served    chan struct{} // a slot for each request that is served
	held      chan struct{} // a slot for each pull
	heldBytes *semaphore.Weighted
	large     *budget
	bodies    *bodies
	turns     chan struct{} // one slot per connection that has several pulls and is starting one
	peerCalls chan struct{} // one slot per request to a client that awaits its response
	workers   *workers
	making    *semaphore.Weighted
	responses backlog

	ctx     context.Context // ends with Close
	cancel  context.CancelFunc
	closing atomic.Bool // set before the first session ends: notices are dropped
	loop    sync.WaitGroup
	sawGRPC atomic.Bool // a gRPC client was logged

	mu       sync.Mutex // guards what follows
	closed   bool
	sessions map[*session]struct{}
	evicting int // evicted sessions that have not ended yet
}

var _ protocol.Listener = (*listener)(nil)

func serve(ln net.Listener, addr string, e endpoint, commands table, secure *security, lim limits) *listener {
	l := &listener{
		addr:      addr,
		endpoint:  e,
		commands:  commands,
		secure:    secure,
		limits:    lim,
		net:       ln,
		served:    make(chan struct{}, lim.served),
		held:      make(chan struct{}, lim.held),
		heldBytes: semaphore.NewWeighted(lim.heldBytes),
		large:     newBudget(lim.large),
		bodies:    newBodies(lim.decoders, lim.made),
		turns:     make(chan struct{}, runtime.GOMAXPROCS(0)),
		peerCalls: make(chan struct{}, lim.peerCalls),
		workers:   newWorkers(idleWorkers),
		making:    semaphore.NewWeighted(lim.making),
		sessions:  make(map[*session]struct{}),
	}
	l.responses.most, l.responses.cut = lim.responses, l.cutSlowest
	l.ctx, l.cancel = context.WithCancel(context.Background())
	lim.files.add(l)
	l.loop.Go(l.accept)
	return l
}

// Addr is the address that peers dial.
func (l *listener) Addr() string { return l.addr }

// Close stops accepting, ends every session, cancels the calls in flight and
// returns when the last handler has returned. A second Close waits as the first
// does. A handler must not call it: it would wait for itself.
func (l *listener) Close() error {
	l.closing.Store(true)
	l.cancel()
	err := l.net.Close()
	if errors.Is(err, net.ErrClosed) {
		err = nil
	}
	l.loop.Wait()
	l.mu.Lock()
	l.closed = true
	open := slices.Collect(maps.Keys(l.sessions))
	l.mu.Unlock()
	for _, s := range open {
		s.link.end(nil)
	}
	for _, s := range open {
		s.link.wait()
	}
	l.workers.close()
	l.limits.files.remove(l)
	return err
}

// drainLimit is how long draining a session may take.
const drainLimit = time.Second

// Drain implements protocol.Drainer.
func (l *listener) Drain(ctx context.Context) {
	l.mu.Lock()
	open := slices.Collect(maps.Keys(l.sessions))
	l.mu.Unlock()
	drainAll(ctx, open)
}

func drainAll(ctx context.Context, sessions []*session) {
	var draining sync.WaitGroup
	for _, s := range sessions {
		draining.Go(func() { s.drain(ctx) })
	}
	draining.Wait()
}

// accept takes connections until Close.
func (l *listener) accept() {
	const first, longest = 5 * time.Millisecond, time.Second
	pause := first
	for {
		conn, err := l.net.Accept()
		if err == nil {
			pause = first
			l.open(conn)
			continue
		}
		if l.ctx.Err() != nil || errors.Is(err, net.ErrClosed) {
			return
		}
		// For example, out of file descriptors. Some may be free later, or at once if idle
		// connections are evicted.
		if l.evict() {
			pause = first
		}
		t := time.NewTimer(pause)
		select {
		case <-t.C:
		case <-l.ctx.Done():
			t.Stop()
			return
		}
		pause = min(2*pause, longest)
	}
}

// conns returns the number of connections that count against the limits.
func (l *listener) conns() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.sessions) - l.evicting
}

// open begins a session.
func (l *listener) open(conn net.Conn) {
	refused := l.conns() >= l.limits.conns && !l.evict() || !l.limits.files.admit()
	s := &session{l: l, ctx: l.ctx, link: newLink(conn, l.limits.idle)}
	callbacks := service{begin: s.begin, charge: s.charge, request: s.request, late: func() { s.inline.took(overdue) }, done: s.end}
	if l.adopt != nil && !refused {
		callbacks = l.adopt(s, callbacks)
	}
	s.link.backlog, s.link.reads = &l.responses, make(chan struct{}, readsPerConn)
	s.at = site{broker: l.broker, frames: &s.link.frames, signatures: l.signatures}
	s.calls = newCalls(s.ctx, s.link, l.workers, l.limits.connServed, l.limits.ownServed, l.served)
	s.pulls = newCalls(s.link.reader, s.link, l.workers, l.limits.connHeld, l.limits.ownHeld, l.held)
	s.inline = newInlinePolicy()
	if !refused { // from now on Drain may find it
		l.mu.Lock()
		if refused = l.closed; !refused {
			l.sessions[s] = struct{}{}
		}
		l.mu.Unlock()
	}
	if refused {
		s.link.end(nil)
		return
	}
	s.serial = newSerialQueue()
	s.link.start(callbacks)
}

const evictRest = listen.EvictRest

// evict ends one session to make room: the oldest that has sent no complete frame, or
// else the longest idle one that is not pinned, whose client will dial again. It
// reports false if there is none.
func (l *listener) evict() bool {
	var silent, idle *session
	var rest time.Duration // of idle
	l.mu.Lock()
	for s := range l.sessions {
		switch {
		case s.evicted:
		case !s.link.gotFrame.Load():
			if silent == nil || s.link.begun.Before(silent.link.begun) {
				silent = s
			}
		case silent == nil && !s.pinned.Load():
			if has := s.idle(); has >= evictRest && has > rest {
				idle, rest = s, has
			}
		}
	}
	gone := silent
	if gone == nil {
		gone = idle
	}
	if gone != nil {
		gone.evicted = true
		l.evicting++
	}
	l.mu.Unlock()
	if gone == nil {
		return false
	}
	gone.link.end(errEvicted)
	return true
}

// errEvicted ends an idle connection at the connection limit.
var errEvicted = errors.New("too many connections")

// cutSlowest ends the session with the longest-running write among those whose backlog
// exceeds freeBacklog.
func (l *listener) cutSlowest() (found bool) {
	var slowest *link
	var since time.Time
	l.mu.Lock()
	for s := range l.sessions {
		s.link.mu.Lock()
		if s.link.chargedBytes > 0 && s.link.writing > 0 && (slowest == nil || s.link.since.Before(since)) {
			slowest, since = s.link, s.link.since
		}
		s.link.mu.Unlock()
	}
	l.mu.Unlock()
	if slowest == nil {
		return false
	}
	slowest.end(errNotRead)
	return true
}
