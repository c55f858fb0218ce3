package timer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"

	"github.com/pocketmq/pocketmq/internal/broker/statemark"
	"github.com/pocketmq/pocketmq/message"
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

// MayPrecede reports whether a moved timer that is due by a time may still be undelivered.
func (s *State) MayPrecede(due int64) bool {
	s.Mu.Lock()
	defer s.Mu.Unlock()
	if len(s.origins) == 0 || s.Table.Len() == 0 {
		return false
	}
	return s.delivering || s.byDue.Len() > 0 && s.Table.Slots()[s.byDue.slots[0]].Due <= due
}

func (s *State) setDelivering(delivering bool) {
	s.Mu.Lock()
	defer s.Mu.Unlock()
	s.delivering = delivering
}
