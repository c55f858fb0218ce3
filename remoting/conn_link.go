package remoting

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pocketmq/pocketmq/internal/concurrency/bufpool"
	"github.com/pocketmq/pocketmq/internal/linkfault"
)

// Limits of one connection.
const (
	// idleLimit is how long a connection may be without a whole frame in either
	// direction, and how long one write may take. Java:
	// serverChannelMaxIdleTimeSeconds, clientChannelMaxIdleTimeSeconds.
	idleLimit = 120 * time.Second
	// maxPending is how many unwritten bytes may be queued before senders block.
	maxPending = 256 << 10
	// readBuffer is the size of the read buffer. firstBuffer is its size until the first complete frame.
	readBuffer  = 16 << 10
	firstBuffer = 1 << 10
	// firstPiece is the initial allocation for a connection's first frame. Later frames get a whole
	// piece at once.
	firstPiece = 4 << 10
	// turnFrames is how many buffered frames the reader serves before it yields, so that a fast
	// sender cannot monopolize a processor.
	turnFrames = 32
	// maxSpare is the largest write buffer that is kept for reuse.
	maxSpare = 64 << 10
	// maxPooled is the largest buffer that is reused until the next collections.
	maxPooled = 512 << 10
)

// errLinkEnded reports a frame that was not written because the connection is closed.
var errLinkEnded = errors.New("connection closed")

// link is one connection. Frames flow in both directions, and each side has its own request IDs.
// One goroutine reads (see readRight), and one writes what senders do not write directly. end stops
// them, and wait joins them.
type link struct {
	conn         net.Conn
	stream       net.Conn        // conn, or TLS over it; fixed before the first frame
	faults       *linkfault.Conn // conn, if a Transport accepted it; else nil
	idle         time.Duration
	closing      atomic.Bool  // closeAfterWrite is set
	writeFailed  atomic.Bool  // the peer no longer reads, so nothing is written; set under mu
	active       atomic.Int64 // when the last whole frame crossed, in ns since begun
	begun        time.Time
	gotFrame     atomic.Bool // a complete frame has arrived
	inLargeFrame atomic.Bool // part of a large frame has arrived

	// Owned by the holder of the right to read.
	right          readRight
	in             *bufio.Reader
	strictDeadline bool          // a read timeout counts even if the link was not idle for long
	large          *lease        // of the large frame that is being read
	deferredFrames int           // deferred frames, which are written before the next read
	loneCall       bool          // no other call was pending when the last response arrived
	respondedAt    time.Duration // when that response arrived, since begun
	inTurn         int           // frames since the reader last yielded
	loneStreak     int           // consecutive responses that arrived promptly with no other call pending

	ctx    context.Context // ended by end
	cancel context.CancelFunc
	reader context.Context // also ended by stopWriting, when the peer no longer reads
	deafen context.CancelFunc
	wake   chan struct{} // capacity 1: signals that out has bytes

	service service
	backlog *backlog      // shared by a server's links; nil means no accounting
	reads   chan struct{} // one slot per request that builds a large response; only on a server
	direct  nonblocking   // nil: only the writing goroutine writes

	mu              sync.Mutex // guards what follows; never held during a read or a write
	closed          bool
	cause           error         // why the link closed; nil if it was closed locally
	ended           time.Duration // when, since begun
	closeAfterWrite bool          // the link ends once out is written
	closeBy         time.Time     // deadline for that; set with last
	out             []byte        // frames that wait to be written
	outFrames       int           // number of frames in out
	single          int           // writes in a row that had one frame each
	spare           []byte        // for the next out
	writing         int           // bytes that are being written
	since           time.Time     // when that began
	room            chan struct{} // closed and replaced when out is taken; nil without waiters
	blockedBytes    int           // bytes that wait for room
	chargedBytes    int           // the part of these bytes that backlog counts
	opaque          int32         // of our last request
	greeting        Fields        // goes out with the first request; nil afterwards
	waiting         map[int32]chan *Frame
	outstanding     int // requests without a response yet, including abandoned ones

	frames     framePool
	replyChans sync.Pool // of chan *Frame: empty and unused
	timers     sync.Pool // of *time.Timer: stopped
	loops      sync.WaitGroup

	largeBuffers sync.Pool     // of *[]byte, between maxSpare and maxPooled
	pool         *bufpool.Pool // for incoming frames; created by the reader at the first large body
}

func newLink(conn net.Conn, idle time.Duration) *link {
	l := &link{conn: conn, stream: conn, idle: idle, begun: time.Now(), wake: make(chan struct{}, 1), waiting: make(map[int32]chan *Frame)}
	if secured, ok := conn.(*tls.Conn); ok {
		l.conn = secured.NetConn()
	}
	l.ctx, l.cancel = context.WithCancel(context.Background())
	l.reader, l.deafen = context.WithCancel(l.ctx)
	l.direct = directOf(conn)
	if l.faults, _ = conn.(*linkfault.Conn); l.faults != nil {
		l.direct = directUnlessFaulty(l.faults)
	}
	l.in = bufio.NewReaderSize(idleReader{l}, firstBuffer)
	return l
}

// service holds the callbacks of a link's owner. The holder of the right to read calls them.
type service struct {
	begin  func() error                   // before the first frame; may be nil
	charge func(size int) (*lease, error) // before the rest of a large frame is read; nil means no limit
	late   func()                         // the last request has lost the right to read; may be nil
	done   func()                         // called last

	// request serves or schedules a request, with the lease from charge. It reports false if it has
	// lost the right to read.
	request func(f *Frame, taken *lease) bool
}

// wait returns when the goroutines have ended, after end.
func (l *link) wait() { l.loops.Wait() }

// end closes the link and keeps the first cause. Callers waiting for a response are notified
// through ctx.
func (l *link) end(cause error) {
	l.mu.Lock()
	wasClosed := l.closed
	if !wasClosed {
		l.closed = true
		l.cause = cause
		l.ended = time.Since(l.begun)
		l.out = nil
		l.countLocked()
	}
	l.mu.Unlock()
	if wasClosed {
		return
	}
	l.cancel()
	// Send no TLS close alert, which could block on a peer that does not read. The link is closed,
	// so there is no caller to report an error to.
	_ = l.conn.Close()
	if l.right.again() { // there is no reader to notice the close
		go l.read(nil, nil)
	}
}

// why returns the cause of the close and the link's age at that time.
func (l *link) why() (after time.Duration, cause error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.ended, l.cause
}

// finish is like end, but first writes the queued frames, as far as the limit allows.
func (l *link) finish(limit time.Duration) {
	l.closing.Store(true)
	l.mu.Lock()
	l.closeAfterWrite = true
	l.closeBy = time.Now().Add(limit)
	err := l.conn.SetDeadline(l.closeBy) // under mu, as in write and rearm, which either run earlier or see it
	l.mu.Unlock()
	if err != nil {
		l.end(nil)
	}
	l.awake()
}

// alive reports whether something can be written.
func (l *link) alive() bool { return l.ctx.Err() == nil && !l.writeFailed.Load() }

// peerGone reports whether the peer will read no further response. It checks both contexts,
// because a goroutine that ctx wakes may run before the cancellation reaches reader.
func (l *link) peerGone() bool { return l.ctx.Err() != nil || l.reader.Err() != nil }

// quiet reports whether for d no whole frame has crossed and none is awaited.
func (l *link) quiet(d time.Duration) bool {
	if l.rested() < d {
		return false
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.waiting) == 0 && len(l.out) == 0
}

// rested returns the time since the last complete frame in either direction.
func (l *link) rested() time.Duration {
	return time.Since(l.begun) - time.Duration(l.active.Load())
}

// busy reports whether a response is awaited, a frame is queued, or a large frame is arriving.
func (l *link) busy() bool {
	if l.inLargeFrame.Load() {
		return true
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.waiting) > 0 || len(l.out) > 0 || l.writing > 0
}

func (l *link) touch() { l.active.Store(int64(time.Since(l.begun))) }

// use routes the link's traffic through stream, which wraps the connection. Call it only before the
// first frame.
func (l *link) use(stream net.Conn) {
	l.stream, l.direct = stream, nil
	l.in.Reset(idleReader{l})
}

// within runs f with a deadline of limit on reads and writes.
func (l *link) within(limit time.Duration, f func() error) error {
	l.strictDeadline = true
	err := l.conn.SetDeadline(time.Now().Add(limit))
	if err == nil {
		err = f()
	}
	l.strictDeadline = false
	if err == nil {
		err = l.conn.SetWriteDeadline(time.Time{})
	}
	if err == nil && !l.rearm() {
		err = os.ErrDeadlineExceeded
	}
	return err
}

// call sends a request with a new ID. The response arrives on the channel, and forget abandons it.
func (l *link) call(ctx context.Context, f *Frame) (reply chan *Frame, err error) {
	reply, _ = l.replyChans.Get().(chan *Frame)
	if reply == nil {
		reply = make(chan *Frame, 1) // the reader never blocks on the caller
	}
	l.mu.Lock()
	l.opaque++
	f.Opaque = l.opaque
	l.waiting[f.Opaque] = reply
	l.outstanding++
	l.mu.Unlock()
	opaque := f.Opaque
	if err = l.send(ctx, f); err != nil {
		l.mu.Lock()
		delete(l.waiting, opaque)
		l.outstanding--
		l.mu.Unlock()
	}
	return reply, err
}

// timer returns a new or pooled timer.
func (l *link) timer(d time.Duration) *time.Timer {
	t, ok := l.timers.Get().(*time.Timer)
	if !ok {
		return time.NewTimer(d)
	}
	t.Reset(d)
	return t
}

func (l *link) forget(opaque int32) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.waiting, opaque)
}

// deliver passes a response to its caller. It drops a response that no caller waits for.
func (l *link) deliver(f *Frame) {
	l.mu.Lock()
	reply := l.waiting[f.Opaque]
	delete(l.waiting, f.Opaque)
	l.outstanding--
	l.loneCall = len(l.waiting) == 0
	l.mu.Unlock()
	now := time.Duration(l.active.Load())
	if l.backlog == nil && l.loneCall && now-l.respondedAt < overdue {
		l.loneStreak++
	} else {
		l.loneStreak = 0
	}
	l.respondedAt = now
	if reply != nil {
		reply <- f
	}
}
