package pop

import (
	"context"
	"strings"
	"time"

	"github.com/pocketmq/pocketmq/internal/broker/replication"
	"github.com/pocketmq/pocketmq/internal/broker/statemark"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/store"
)

// A replacement is a send-back that a full broker stores in the room of its message. A crash can prevent the
// commit that releases the message, and a second copy would take that room permanently. The message
// therefore gets an entry first, and the copy itself marks that entry. A repeated send-back then
// succeeds without a copy, until a reset ends the state.

// Replace calls write to store the replacement of the first unfinished message of a queue. write gives the
// copy the mark, unless that is 0. Call it within BeginWrite.
func (s *Service) Replace(ctx context.Context, k Key, offset int64, write func(mark int64) error) error {
	if s.Log.Err() != nil { // pulls continue without the state
		return write(0)
	}
	return s.lockedQueue(ctx, k, func(lock) error {
		pin, err := s.openFirst(k, offset)
		if err != nil {
			return err
		}
		if pin == 0 {
			return write(0)
		}
		defer s.noteWritten(change{Key: k})
		return write(statemark.Replacement.Closing(pin))
	})
}

// openFirst makes a message the first entry of its queue, which also logs the commits before it. It returns the
// entry's pin, or 0 if the message is no longer the first unfinished one.
func (s *Service) openFirst(k Key, offset int64) (pin int64, _ error) {
	st, offsets := s.Log.Storage.Store(), s.Log.Meta.Offsets
	committed, _ := offsets.Query(k.Group, k.Topic, k.Queue)
	isFirst := offset == max(committed, st.MinOffset(k.Topic, k.Queue)) && !offsets.ResetWaits(k.Group, k.Topic, k.Queue)
	units, _ := st.Units(k.Topic, k.Queue, offset, 1) // a pull reports the error
	if !isFirst || len(units) == 0 || units[0].Offset != offset {
		return 0, nil
	}
	pin = units[0].Position
	e := entry{offset: offset, deadline: time.Now().UnixMilli()}
	c := newPulledChange(k)
	c.next = offset + 1
	c.floor = offset
	var isReadAgain, isLogged bool
	s.State.view(k, func(q *queue) {
		c.next, c.attempt = max(c.next, q.next), q.attempt
		known := q.find(offset)
		isReadAgain = offset < q.next && (known == nil || q.owner() == ownedByReplay)
		if known != nil {
			e = *known
			isLogged = e.pin == pin && q.committed() == offset
		}
	})
	switch {
	case isReadAgain:
		return 0, nil
	case isLogged: // for a copy that was refused
		return pin, nil
	}
	e.pin = pin
	c.leased = []entry{e}
	return pin, s.append(replication.Options{Purpose: store.ForReceipt, Serves: pin}, []change{c})
}

// IsReplaced reports whether a message that a group has not finished has a replacement.
func (s *Service) IsReplaced(group string, v message.View) (isReplaced bool) {
	for k, offset := range PlacesOf(group, v) {
		committed, _ := s.Log.Meta.Offsets.Query(k.Group, k.Topic, k.Queue)
		s.State.view(k, func(q *queue) {
			if e := q.find(offset); e != nil && e.replaced {
				isReplaced = isReplaced || offset >= committed && q.owner() != ownedByReplay
			}
		})
	}
	return isReplaced
}

// applyReplacement marks the entry whose pin a replacement names. Call it with mu held.
func (s *State) applyReplacement(v message.View) {
	group, pin := groupOfOutcome(v), statemark.Closes(v)
	for k, q := range s.queues {
		if k.Group == group && q.open > 0 && q.entries[0].pin == pin {
			q.entries[0].replaced = true
		}
	}
}

// groupOfOutcome returns the consumer group of a retry or a dead letter.
func groupOfOutcome(v message.View) string {
	topic := v.Topic()
	if string(topic) == message.ScheduleTopic {
		topic, _ = message.PropertyBytes(v.Properties(), message.PropRealTopic)
	}
	if group, isDead := strings.CutPrefix(string(topic), message.DLQPrefix); isDead {
		return group
	}
	return strings.TrimPrefix(string(topic), message.RetryPrefix)
}
