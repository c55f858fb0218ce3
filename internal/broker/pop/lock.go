package pop

import (
	"context"
	"iter"

	"github.com/pocketmq/pocketmq/internal/concurrency/slowlock"
	"github.com/pocketmq/pocketmq/internal/rocketmq/lite"
	"github.com/pocketmq/pocketmq/message"
)

// stripe holds the locks of the groups and topics that hash to it; see logstate.Log. Stripes
// and their lanes are locked in ascending order. Lite topics have the first lane of their parent.
type stripe struct {
	lanes [laneCount]lane
	acked recentAcks
	// minPopTime is the lowest pop time that may be issued next. Setting it takes all lanes.
	minPopTime int64
}

// lane is the lock of the queues whose IDs are equal modulo laneCount.
type lane struct {
	acks           sharedAcks
	slowlock.Mutex       // guards the rest
	written        int64 // no record of the lane is beyond this position
	leased         int64 // likewise, but acknowledgements may be
	undispatched   undispatched
	lastPopTime    int64 // the highest one issued
}

// laneSet has a bit for each lane of a stripe.
type laneSet uint8

const (
	laneCount         = 8
	allLanes  laneSet = 1<<laneCount - 1
)

func laneOf(queue int) laneSet { return 1 << (uint(queue) % laneCount) }

func (set laneSet) covers(queue int) bool { return set&laneOf(queue) != 0 }

// lock is some lanes of a stripe.
type lock struct {
	*stripe
	set laneSet
}

func (s *Service) lockOf(group, topic string, set laneSet) lock {
	// With equal names the sum is 31 times their hash. An even multiple would leave stripes unused.
	hash := uint32(30*message.TagHash(group) + message.TagHash(lite.Topic(topic).Owner()))
	return lock{&s.stripes[hash%uint32(len(s.stripes))], set}
}

func (s *stripe) lane(queue int) *lane { return &s.lanes[uint(queue)%laneCount] }

func (l lock) all() iter.Seq2[int, *lane] {
	return func(yield func(int, *lane) bool) {
		for i := range l.lanes {
			if l.set.covers(i) && !yield(i, &l.lanes[i]) {
				return
			}
		}
	}
}

// acquire locks all of the lanes or none.
func (l lock) acquire(ctx context.Context) error {
	for i, lane := range l.all() {
		if err := lane.LockContext(ctx); err != nil {
			lock{l.stripe, l.set & (laneOf(i) - 1)}.release()
			return err
		}
	}
	return nil
}

func (l lock) release() {
	for _, lane := range l.all() {
		lane.Unlock()
	}
}

// written returns a position beyond which the lanes have no record.
func (l lock) written() (position int64) {
	for _, lane := range l.all() {
		position = max(position, lane.written)
	}
	return position
}

// leased is written without the acknowledgements.
func (l lock) leased() (position int64) {
	for _, lane := range l.all() {
		position = max(position, lane.leased)
	}
	return position
}

// writtenFor is written for the records of one queue.
func (l lock) writtenFor(k Key) int64 { return l.lane(k.Queue).undispatched.last[k] }

// popTime returns the time for new receipts. It differs from that of the receipts they
// replace, whose latest pop time is previous.
func (l lock) popTime(now, previous int64) int64 {
	t := max(now, previous+1, l.minPopTime)
	for _, lane := range l.all() {
		lane.lastPopTime = max(lane.lastPopTime, t)
	}
	return t
}

// held runs f with a lock held. The state may lack the latest records, so f must wait for those that it depends on.
func (s *Service) held(ctx context.Context, l lock, f func() error) error {
	if err := l.acquire(ctx); err != nil {
		return err
	}
	defer l.release()
	if err := s.Log.Err(); err != nil {
		return err
	}
	return f()
}

// locked runs f with a lock held and the state of its queues up to date.
func (s *Service) locked(ctx context.Context, l lock, f func(lock) error) error {
	return s.held(ctx, l, func() error {
		if err := s.awaitDispatched(ctx, l.written()); err != nil {
			return err
		}
		return f(l)
	})
}

// lockedQueue is locked for one queue. It does not wait for the other queues of the lane.
func (s *Service) lockedQueue(ctx context.Context, k Key, f func(lock) error) error {
	l := s.lockOf(k.Group, k.Topic, laneOf(k.Queue))
	return s.held(ctx, l, func() error {
		if err := s.awaitDispatched(ctx, l.writtenFor(k)); err != nil {
			return err
		}
		return f(l)
	})
}

// lockedAll is locked for all groups and topics.
func (s *Service) lockedAll(ctx context.Context, f func() error) error {
	for i := range s.stripes {
		l := lock{&s.stripes[i], allLanes}
		if err := l.acquire(ctx); err != nil {
			return err
		}
		defer l.release()
		if err := s.awaitDispatched(ctx, l.written()); err != nil {
			return err
		}
	}
	return f()
}
