package remoting

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"
)

// limits bound the memory that untrusted clients can make a server hold. They apply to all
// connections together, with a small uncounted allowance for each. A per-connection limit
// alone fails with many connections, and a shared one alone lets one client starve the rest.
//
// If clients send all they may and read nothing (see worst), the server holds
//
//	conns * (3*piece + readBuffer + 2*maxSpare + freeBacklog)   bytes of connections,
//	conns * ownHeld * smallFrame                                bytes of their own pulls,
//	served * piece + large                                      bytes of requests,
//	held * smallFrame + heldBytes                               bytes of pulls,
//	decoders * mostMade                                         bytes of bodies that are being read,
//	made + (conns + served) * smallMade                         bytes of decoded bodies that handlers hold,
//	conns * registeredOwn + registeredShared                    bytes of groups that clients have registered, see internal/broker/groups,
//	brokerHeld                                                  bytes of locks and of messages for members,
//	peerCalls * 2 * maxBodyText                                 bytes of responses from clients,
//	responses + 2 * making                                      bytes of responses, counted twice while being built,
//
// with 3 * conns + (conns + served) + (conns * ownHeld + held) goroutines, and
// idleWorkers that wait for the next request. A connection without a complete
// frame holds about 10 KiB, and 50 KiB more with TLS.
type limits struct {
	idle       time.Duration
	conns      int         // connections; at the limit, an old one (see evict) or the new one is closed
	files      *fileBudget // connections of all listeners; nil = no limit
	connServed int         // a connection's requests being served or with unwritten responses; at the limit, reading stops and a close goes unnoticed
	ownServed  int         // requests of a connection that need no slot among served
	served     int         // requests being served on all connections, beyond their own; at the limit, further ones wait
	connHeld   int         // pulls of a connection; one more is refused as busy
	ownHeld    int         // pulls of a connection that need no slot among held
	held       int         // pulls of all connections, beyond their own; one more is refused as busy
	heldBytes  int64       // bytes of pulls that are larger than smallFrame; one more is refused as busy
	large      int64       // bytes of requests that are larger than a piece
	decoders   int         // bodies larger than smallFrame, or compressed ones, that are being read at a time
	made       int64       // bytes of decoded bodies, beyond smallMade each; further ones wait
	peerCalls  int         // requests to clients that await a response; further ones wait
	making     int64       // bytes of responses being built; further ones wait
	responses  int64       // bytes of unwritten responses, beyond each connection's freeBacklog; at the limit, the slowest reader is disconnected
}

func defaultLimits() limits {
	return limits{
		idle: idleLimit, conns: 10_000, connServed: 256, ownServed: 1, served: 4096, connHeld: 8192, ownHeld: 16, held: 32_768,
		heldBytes: 64 << 20, large: 256 << 20, decoders: 1, made: 256 << 20, peerCalls: 32, making: 128 << 20, responses: 256 << 20,
	}
}

// Limits on client registrations, enforced by internal/broker/groups.
const (
	registeredOwn    = 32 << 10  // for each connection
	registeredShared = 256 << 20 // shared by all connections, beyond their own
)

// brokerHeld is the memory that a broker limits itself: queue locks (internal/broker/queuelock),
// and 4 MiB messages that wait to be consumed directly.
const brokerHeld = (256 + 64) << 20

// goroutineBytes is the approximate memory of a connection's or request's goroutine.
const goroutineBytes = 8 << 10

// smallFrame is the largest request whose memory is not accounted individually.
const smallFrame = 4 << 10

// While others wait, a large request must arrive fast enough to finish in paceWhole,
// and at paceRate bytes per second or more. It may lag by paceGrace, and earns at most
// that much credit by arriving faster.
const (
	paceGrace = time.Second
	paceWhole = 16 * time.Second
	paceRate  = 64 << 10
)

// errSlow reports a large request that arrived too slowly while others waited.
var errSlow = errors.New("a large request arrived too slowly")

// budget limits the bytes of large requests that a server holds. Waiters are served in
// order. A request holds its bytes from its first piece until it is served, so a declared
// length alone costs nothing.
//
// A request reserves its full size at once, because partial reservations could deadlock.
// Larger size classes get only part of the budget, so they cannot block smaller ones.
type budget struct {
	shares []*share // a request acquires each that applies to its size, in this order
}

// share is the combined limit of all requests above a size.
type share struct {
	above, most int64
	bytes       *semaphore.Weighted
	waiting     atomic.Int64 // requests that wait
}

func newBudget(most int64) *budget {
	of := func(above, most int64) *share {
		return &share{above: above, most: most, bytes: semaphore.NewWeighted(most)}
	}
	return &budget{shares: []*share{of(5<<20, most/2), of(1<<20, most/4*3), of(0, most)}}
}

// part returns how much of the share a request of the given size takes.
func (s *share) part(size int64) int64 { return min(size, s.most) }

// take acquires size bytes, capped at each share's limit. It waits until ctx ends or
// limit has passed.
func (b *budget) take(ctx context.Context, size int, limit time.Duration) (*lease, error) {
	l := &lease{size: int64(size)}
	until := time.Now().Add(limit)
	for _, s := range b.shares {
		if l.size <= s.above {
			continue
		}
		if err := s.acquire(ctx, l.size, until); err != nil {
			l.release()
			return nil, err
		}
		l.shares = append(l.shares, s)
	}
	l.due = time.Now().Add(paceGrace)
	return l, nil
}

func (s *share) acquire(ctx context.Context, size int64, until time.Time) error {
	if s.bytes.TryAcquire(s.part(size)) {
		return nil
	}
	ctx, cancel := context.WithDeadline(ctx, until)
	defer cancel()
	s.waiting.Add(1)
	defer s.waiting.Add(-1)
	return s.bytes.Acquire(ctx, s.part(size))
}

// lease is what one request holds of a budget. The methods of a nil one do
// nothing.
type lease struct {
	size   int64
	shares []*share
	due    time.Time // the request is too slow after this time, unless more has arrived
}

// release returns the bytes to the budget.
func (l *lease) release() {
	if l == nil {
		return
	}
	for _, s := range l.shares {
		s.bytes.Release(s.part(l.size))
	}
}

// arrived records n received bytes. It returns errSlow if the request is behind pace
// while another waits for one of its shares.
func (l *lease) arrived(n int) error {
	if l == nil {
		return nil
	}
	now := time.Now()
	earned := time.Duration(n) * min(paceWhole/time.Duration(l.size), time.Second/paceRate)
	ahead := min(l.due.Sub(now)+earned, paceGrace)
	if !slices.ContainsFunc(l.shares, func(s *share) bool { return s.waiting.Load() > 0 }) {
		ahead = max(ahead, paceGrace/2) // the delay has blocked no other request
	}
	l.due = now.Add(ahead)
	if ahead <= 0 {
		return errSlow
	}
	return nil
}

// freeBacklog is how many bytes of a connection may wait to be written without
// being counted by the server's backlog.
const freeBacklog = 64 << 10

// backlog counts a server's unwritten bytes beyond each connection's freeBacklog. Over the
// limit, the connection with the oldest blocked write is closed. A client that reads is
// never the oldest, so slow readers do not harm the others.
type backlog struct {
	most  int64
	bytes atomic.Int64
	busy  atomic.Bool // a goroutine is closing connections
	cut   func() bool // closes one connection; false if there is none
}

// add reports whether adding bytes leaves the backlog over its limit.
func (b *backlog) add(bytes int) bool { return b.bytes.Add(int64(bytes)) > b.most && bytes > 0 }

// relieve closes connections until the backlog is within its limit.
func (b *backlog) relieve() {
	if !b.busy.CompareAndSwap(false, true) {
		return
	}
	defer b.busy.Store(false)
	for b.bytes.Load() > b.most && b.cut() {
	}
}

const (
	// mostMade is the maximum decoded size of a body, which has at most maxValues values.
	mostMade = 128 << 20
	// smallMade is the largest decoded size that is not counted.
	smallMade = 16 << 10
	// madeValue is the maximum decoded size of a two-byte value, such as an empty subscription, in
	// a list that has grown.
	madeValue = 192
)

// bodies limits the number of large request bodies decoded at once, and the decoded
// bytes that handlers hold.
type bodies struct {
	reading chan struct{} // a slot for each large body that is being read
	made    *semaphore.Weighted
	most    int64
}

func newBodies(reading int, most int64) *bodies {
	return &bodies{reading: make(chan struct{}, reading), made: semaphore.NewWeighted(most), most: most}
}

// reserve waits for room for the decoded body, or until ctx ends. Pass its result to
// release. Callers reserve before they take a decoding slot, which prevents deadlock.
// A nil receiver does nothing.
func (b *bodies) reserve(ctx context.Context, kind bodyKind, body []byte) (int64, error) {
	if b == nil || kind == bodyBytes || len(body) == 0 {
		return 0, nil
	}
	size := madeOf(kind, body)
	if size <= smallMade {
		return 0, nil
	}
	size = min(size, b.most)
	if err := b.made.Acquire(ctx, size); err != nil {
		return 0, ctx.Err()
	}
	return size, nil
}

func (b *bodies) release(size int64) {
	if size > 0 {
		b.made.Release(size)
	}
}

// madeOf returns an upper bound on a body's decoded size. Each value follows a comma
// or an opening bracket. A compressed table hides these and counts as the maximum.
func madeOf(kind bodyKind, body []byte) int64 {
	if first := bytes.TrimLeft(body, " \t\r\n"); kind == bodyTable && (len(first) == 0 || first[0] != '{' && first[0] != '[') {
		return mostMade
	}
	values := bytes.Count(body, []byte{','}) + bytes.Count(body, []byte{'{'}) + bytes.Count(body, []byte{'['})
	return min(mostMade, int64(values)*madeValue+2*int64(len(body)))
}

// readsPerConn is how many requests of a connection build large responses at a time.
const readsPerConn = 2

// reservation is one request's part of the budget for responses being built. It lasts
// from before the records are read until the backlog counts the response. Release on a
// nil one does nothing.
type reservation struct {
	link   *link
	making *semaphore.Weighted // of the server
	most   int64               // of making
	bytes  int64               // 0: nothing
}

// Reserve implements protocol.Answers. Nothing is read for a client that has unwritten responses.
func (r *reservation) Reserve(ctx context.Context, bytes int) error {
	select {
	case r.link.reads <- struct{}{}:
	case <-ctx.Done():
		return ctx.Err()
	}
	n := min(int64(bytes), r.most)
	err := r.link.awaitRoom(ctx)
	if err == nil && !r.making.TryAcquire(n) {
		err = r.making.Acquire(ctx, n)
	}
	if err == nil && r.link.peerGone() {
		r.making.Release(n)
		err = context.Canceled // as ctx is, or will be
	}
	if err != nil {
		<-r.link.reads
		return err
	}
	r.bytes = n
	return nil
}

// Release implements protocol.Answers.
func (r *reservation) Release() {
	if r != nil && r.bytes > 0 {
		r.making.Release(r.bytes)
		r.bytes = 0
		<-r.link.reads
	}
}
