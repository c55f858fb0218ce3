package timer

import (
	"context"
	"time"

	"github.com/pocketmq/pocketmq/internal/node"
)

// Advance makes every pending timer due d earlier.
func (s *State) Advance(d time.Duration) {
	s.Mu.Lock()
	defer s.Mu.Unlock()
	slots := s.Table.Slots()
	for i := range slots { // the heap keeps its order
		slots[i].Due = max(slots[i].Due-d.Milliseconds(), 1)
	}
	s.advancedMillis += d.Milliseconds()
	node.Signal(s.wake)
}

// advancedBy returns the milliseconds of all Advance calls.
func (s *State) advancedBy() int64 {
	s.Mu.Lock()
	defer s.Mu.Unlock()
	return s.advancedMillis
}

// NextDue returns the due time of the earliest timer, or the zero time. Earlier timers
// are readable in their queues, unless they cannot be delivered.
func (s *Service) NextDue(ctx context.Context) (next time.Time, err error) {
	err = s.Exclusively(ctx, func() error {
		if _, due := s.state.take(0); due > 0 {
			next = time.UnixMilli(due)
		}
		return nil
	})
	return next, err
}

// LastDue is logstate.Table.LastDue for the pending timers.
func (s *State) LastDue(limit int64, stop func(topic string) bool) int64 {
	s.Mu.Lock()
	defer s.Mu.Unlock()
	return s.Table.LastDue(limit, stop)
}
