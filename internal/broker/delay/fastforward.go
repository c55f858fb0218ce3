package delay

import (
	"context"
	"time"

	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/message"
)

// Recheck makes the service read the due times again, after they have changed. It does not block.
func (s *Service) Recheck(now time.Time) {
	s.mu.Lock()
	for i := range s.schedule.levels {
		if l := &s.schedule.levels[i]; l.checkAt != never {
			l.checkAt = min(l.checkAt, now.UnixMilli())
		}
	}
	s.mu.Unlock()
	node.Signal(s.wake)
}

// Exclusively runs f while nothing is being delivered.
func (s *Service) Exclusively(ctx context.Context, f func() error) error {
	if err := s.turn.LockContext(ctx); err != nil {
		return err
	}
	defer s.turn.Unlock()
	return f()
}

// NextDue returns the due time of each level's first pending message. It omits empty levels.
func (s *Service) NextDue(ctx context.Context) (next map[int]time.Time, err error) {
	next = make(map[int]time.Time)
	err = s.Exclusively(ctx, func() error {
		for level, offset := range s.Offsets() {
			due, err := s.log.Due(level, offset, 1)
			if err != nil {
				return err
			}
			if len(due) > 0 {
				next[level] = time.UnixMilli(due[0])
			}
		}
		return nil
	})
	return next, err
}

// LastDue returns the latest due time of a level that is not after limit, nor after that of
// any message whose topic stop accepts. It is 0 without one. It reads at most one round of
// messages, and ends at one that it cannot read.
func (s *Service) LastDue(level int, limit int64, stop func(topic string) bool) (last int64) {
	offset := s.Offsets()[level]
	due, _ := s.log.Due(level, offset, maxRound) // the delivery reports an error
	for i, at := range due {
		if at > limit {
			break
		}
		last = at
		records, _, _ := s.log.Records(level, offset+int64(i), 1, maxRoundBytes)
		if len(records) == 0 {
			break
		}
		if topic, _ := message.PropertyBytes(message.View(records[0]).Properties(), message.PropRealTopic); stop(string(topic)) {
			break
		}
	}
	return last
}

// Dropped reports whether a pending message belongs to a deleted topic.
func (s *Service) Dropped(topic string, level int, offset int64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.deleted.has(topic, level, offset)
}
