package timer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"

	"github.com/pocketmq/pocketmq/internal/broker/statemark"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/store"
)

// Move appends the timers up to a position again, so that their files can be deleted. No topic may be deleted meanwhile.
func (s *Service) Move(ctx context.Context, upTo int64) (err error) {
	for more := true; more && err == nil; {
		err = s.Exclusively(ctx, func() (err error) {
			more, err = s.moveSome(upTo)
			return err
		})
	}
	return err
}

// moveSome moves the oldest timers, and reports whether there may be more.
func (s *Service) moveSome(upTo int64) (more bool, _ error) {
	var records []message.Record
	bytes := 0
	for _, e := range s.state.After(0, maxRound) {
		if e.Position > upTo || bytes >= maxRoundBytes {
			break
		}
		v, err := s.log.Read(e.Position)
		if s.log.Replica.IsLost(e.Position, err) {
			return true, s.log.GiveUp(statemark.Timer, e.Position, err)
		} else if err != nil {
			return false, errors.Join(s.log.Move(records...), fmt.Errorf("move the timer at position %d: %w", e.Position, err))
		}
		rec := statemark.Timer.Copy(v, message.FlagTransactionPrepared)
		rec.StoreHost = v.StoreHost()                            // part of its offset message ID
		Reopen(&rec, cmp.Or(v.QueueOffset(), e.Position), e.Due) // a fast-forward changes the due time
		records, bytes = append(records, rec), bytes+len(v)
	}
	return len(records) > 0, s.log.Move(records...)
}

// Reopen makes a record that closes a waiting message a timer. origin is the position at which the
// message was first stored, and due is in Unix milliseconds.
func Reopen(rec *message.Record, origin, due int64) {
	rec.SysFlag = rec.SysFlag&^message.FlagTransactionMask | message.FlagTransactionPrepared
	rec.QueueOffset = origin // see origins
	text := strconv.FormatInt(due, 10)
	if stored, _ := message.Property(rec.Properties, message.PropTimerOutMs); stored != text {
		others := message.AppendWithout(nil, rec.Properties, message.PropTimerOutMs)
		rec.Properties = string(message.AppendProperty(others, message.PropTimerOutMs, text))
	}
}

// Moved returns the pending message that has moved from a position, as it was stored there. It has
// the store time of its latest move, and no offset in a delay level. The errors are the store's.
func (s *Service) Moved(origin int64) (message.View, error) {
	at := s.state.movedTo(origin)
	if at == 0 {
		return nil, store.ErrNoRecord
	}
	v, err := s.log.Read(at)
	if now := s.state.movedTo(origin); err != nil && now != at { // it has moved again meanwhile
		v, err = s.log.Read(now)
	}
	if err != nil {
		return nil, err
	}
	rec := statemark.Timer.Copy(v, message.FlagTransactionPrepared)
	rec.Position = origin
	rec.StoreHost = v.StoreHost()
	rec.StoreTime = v.StoreTime()
	rec.PreparedTransactionOffset = statemark.Timer.Closing(0)
	if level := levelOf(v); level > 0 {
		rec.Topic = message.ScheduleTopic
		rec.QueueID = int32(level - 1)
		rec.SysFlag &^= message.FlagTransactionMask
		rec.PreparedTransactionOffset = 0
		removeDueTime(&rec)
	}
	return message.AppendRecord(nil, &rec)
}

// movedTo returns the position of the pending timer that was first stored at origin; 0 = none.
func (s *State) movedTo(origin int64) int64 {
	s.Mu.Lock()
	defer s.Mu.Unlock()
	for _, m := range s.origins {
		if m.origin == origin && s.Table.IsOpen(m.position) {
			return m.position
		}
	}
	return 0
}

// MayPrecede reports whether a moved timer that is due by a time may still be undelivered.
func (s *State) MayPrecede(due int64) bool {
	s.Mu.Lock()
	defer s.Mu.Unlock()
	if len(s.origins) == 0 || s.Table.Len() == 0 {
		return false
	}
	return s.delivering || s.limitFrom > 0 || s.byDue.Len() > 0 && s.Table.Slots()[s.byDue.slots[0]].Due <= due
}

func (s *State) setDelivering(delivering bool) {
	s.Mu.Lock()
	defer s.Mu.Unlock()
	s.delivering = delivering
}
