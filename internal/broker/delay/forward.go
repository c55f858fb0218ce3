package delay

import (
	"context"
	"time"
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
	s.signal()
}

// Exclusively runs f while nothing is being delivered.
func (s *Service) Exclusively(ctx context.Context, f func() error) error {
	if err := s.turn.LockContext(ctx); err != nil {
		return err
	}
	defer s.turn.Unlock()
	return f()
}

// NextDue returns the due time of the earliest pending message, or the zero time.
func (s *Service) NextDue(ctx context.Context) (next time.Time, err error) {
	err = s.Exclusively(ctx, func() error {
		for level, offset := range s.Offsets() {
			due, err := s.log.Due(level, offset, 1)
			if err != nil {
				return err
			}
			if len(due) > 0 && (next.IsZero() || due[0] < next.UnixMilli()) {
				next = time.UnixMilli(due[0])
			}
		}
		return nil
	})
	return next, err
}

// Dropped reports whether a pending message belongs to a deleted topic.
func (s *Service) Dropped(topic string, level int, offset int64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.deleted.has(topic, level, offset)
}
