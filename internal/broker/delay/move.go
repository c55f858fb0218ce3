package delay

import (
	"context"
	"time"

	"github.com/pocketmq/pocketmq/message"
)

// Move turns the pending messages up to a position into timers with the same due times, so that
// their files can be deleted. One record takes a message out of its level and opens the timer.
func (s *Service) Move(ctx context.Context, upTo int64) error {
	for level := range s.Offsets() {
		if err := s.MoveLevel(ctx, level, upTo, s.log.Move); err != nil {
			return err
		}
	}
	return s.Persist(ctx) // the log does not record a skipped message
}

// MoveLevel is Move for one level. It passes the timers to write, and saves no progress.
func (s *Service) MoveLevel(ctx context.Context, level int, upTo int64, write func(...message.Record) error) (err error) {
	for more := true; more && err == nil; {
		err = s.Exclusively(ctx, func() (err error) {
			more, err = s.moveSome(level, upTo, write)
			return err
		})
	}
	return err
}

// moveSome moves the first messages of a level, and reports whether there may be more.
func (s *Service) moveSome(level int, upTo int64, write writer) (more bool, _ error) {
	next := s.clamp(level)
	positions, err := s.log.Positions(level, next, maxRound)
	if err != nil {
		return false, err
	}
	n := 0
	for n < len(positions) && positions[n] <= upTo {
		n++
	}
	if n == 0 {
		return false, nil
	}
	due, err := s.log.Due(level, next, n)
	if err != nil {
		return false, err
	}
	s.mu.Lock()
	for i := range due {
		due[i] = s.schedule.levels[level].due(due[i], time.Now().UnixMilli())
	}
	s.mu.Unlock()
	asTimer := func(r *message.Record, waiting message.View) {
		i := waiting.QueueOffset() - next
		r.StoreHost = waiting.StoreHost() // part of its offset message ID
		s.log.AsTimer(r, positions[i], due[i])
	}
	end, err := s.forward(level, next, min(n, len(due)), asTimer, write)
	return end > next, err
}

// Positions returns the positions of the pending messages, and of those whose topic was deleted. It
// omits those that it cannot find.
func (s *State) Positions() (pending, dropped []int64) {
	deleted := s.progress.Deleted()
	for level := range s.log.Levels() {
		for next, end := s.Pending(level); next < end; {
			positions, _ := s.log.Positions(level, next, int(end-next)) // the delivery reports an error
			if len(positions) == 0 {
				break
			}
			for _, position := range positions {
				if s.isDropped(deleted, level, next) {
					dropped = append(dropped, position)
				} else {
					pending = append(pending, position)
				}
				next++
			}
		}
	}
	return pending, dropped
}

// isDropped reads a message only if a deletion may cover it.
func (s *State) isDropped(deleted deletions, level int, offset int64) bool {
	covered := false
	for topic := range deleted {
		covered = covered || deleted.has(topic, level, offset)
	}
	if !covered {
		return false
	}
	records, _, _ := s.log.Records(level, offset, 1, maxRoundBytes)
	if len(records) == 0 {
		return false
	}
	topic, _ := message.PropertyBytes(message.View(records[0]).Properties(), message.PropRealTopic)
	return deleted.has(string(topic), level, offset)
}
