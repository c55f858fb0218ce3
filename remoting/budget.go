package remoting

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"
)

// At what pace a large request has to come while others wait for a place: one that
// brings all of it in paceWhole, and paceRate bytes per second at least. It may fall
// behind by paceGrace, and gains no more than that by having been faster.
const (
	paceGrace = time.Second
	paceWhole = 16 * time.Second
	paceRate  = 64 << 10
)

// errSlow is a large request that came too slowly while others waited.
var errSlow = errors.New("a large request came too slowly")

// budget is how many bytes of large requests a server holds. Whoever wants more
// than there are waits, in turn. A request holds its bytes from when a piece of
// it has arrived until it was served.
//
// A request claims its size before it has come, so the larger ones get a part only: those
// that claim most, and wait for each other, are in nobody else's way.
type budget struct {
	shares []*share // a request needs each that is for its size, in this order
}

// share is what all requests of more than a size may hold together.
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

// part is what a request of a size takes of the share.
func (s *share) part(size int64) int64 { return min(size, s.most) }

// take waits until there are size bytes, or all where that is less, at most as
// long as ctx and the limit last.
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
	due    time.Time // from then on it is too slow, unless more has arrived
}

// release gives the bytes back.
func (l *lease) release() {
	if l == nil {
		return
	}
	for _, s := range l.shares {
		s.bytes.Release(s.part(l.size))
	}
}

// arrived notes bytes. It is errSlow when somebody waits for a share that it holds, and
// they come too slowly.
func (l *lease) arrived(n int) error {
	if l == nil {
		return nil
	}
	now := time.Now()
	earned := time.Duration(n) * min(paceWhole/time.Duration(l.size), time.Second/paceRate)
	ahead := min(l.due.Sub(now)+earned, paceGrace)
	if !slices.ContainsFunc(l.shares, func(s *share) bool { return s.waiting.Load() > 0 }) {
		ahead = max(ahead, paceGrace/2) // to be late has harmed nobody
	}
	if l.due = now.Add(ahead); ahead <= 0 {
		return errSlow
	}
	return nil
}

// freeBacklog is how many bytes of a connection may wait to be written without
// being counted by the server's backlog.
const freeBacklog = 64 << 10

// backlog counts what waits to be written on all connections of a server, but
// for what each may have for nothing. When it is too much, the connection whose
// write has lasted longest is cut off: whoever reads is not harmed by those who
// do not.
type backlog struct {
	most  int64
	bytes atomic.Int64
	busy  atomic.Bool // somebody is cutting off
	cut   func() bool // cuts one off; false: there is none
}

// add is true when there is too much now.
func (b *backlog) add(bytes int) bool { return b.bytes.Add(int64(bytes)) > b.most && bytes > 0 }

// relieve cuts off until it is not too much any more.
func (b *backlog) relieve() {
	if !b.busy.CompareAndSwap(false, true) {
		return
	}
	defer b.busy.Store(false)
	for b.bytes.Load() > b.most && b.cut() {
	}
}
