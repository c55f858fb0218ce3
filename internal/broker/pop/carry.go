package pop

import (
	"context"
	"iter"
	"math"
	"slices"
	"time"

	"github.com/pocketmq/pocketmq/internal/broker/metadata"
	"github.com/pocketmq/pocketmq/internal/broker/replication"
	"github.com/pocketmq/pocketmq/internal/rocketmq/lite"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/store"
)

// A message with a lite topic is in two queues. A group that changes from one kind to the other carries its progress:
// the new queue gets an offset, and expired entries for the unfinished messages that precede a finished one.

// handBackMillis is the longest wait of a message that its consumer has handed back: 1 ms, and the rounding of deadlineAfter.
const handBackMillis = 2

// carriedProgress is what a queue takes from the group's progress elsewhere.
type carriedProgress struct {
	committed int64    // the messages from the start of the plan to here are finished
	changes   []change // every prefix is consistent, because a crash may keep only the first
	entries   int
}

// HasFinished reports whether a group has finished the message at an offset, and will not get it again.
func (s *Service) HasFinished(k Key, offset int64) bool {
	committed, _ := s.Log.Meta.Offsets.Query(k.Group, k.Topic, k.Queue)
	isFinished := offset < committed
	s.State.view(k, func(q *queue) {
		isReadAgain := q.isReadAgain(committed) || slices.Contains(q.early, offset)
		isClosed := offset < q.next && q.find(offset) == nil
		isFinished = isFinished || isClosed && !isReadAgain
	})
	return isFinished
}

// IsBusy reports whether the message at an offset is running, waits for a retry, or is about to become a dead letter.
func (s *State) IsBusy(k Key, offset int64) (isBusy bool) {
	now := time.Now().UnixMilli()
	s.view(k, func(q *queue) {
		if e := q.find(offset); e != nil {
			isHandedBack := e.changed && e.suspended && e.deadline <= now+handBackMillis
			isBusy = e.deadline > now && !isHandedBack || e.final()
		}
	})
	return isBusy
}

// CarryToLiteTopic finishes the messages of a lite topic that a group has finished in the parent's own queues.
// Call it within BeginWrite, and then AwaitDispatched.
func (s *Service) CarryToLiteTopic(ctx context.Context, group, liteQueue string) error {
	k := Key{Group: group, Topic: liteQueue}
	isFinished := func(v message.View) bool {
		inParent, offset := Key{group, string(v.Topic()), int(v.QueueID())}, v.QueueOffset()
		committed, _ := s.Log.Meta.Offsets.Query(group, inParent.Topic, inParent.Queue)
		if offset < committed {
			_, isStored := s.unitAt(inParent, offset) // else a reset could not return to it there
			return isStored
		}
		return s.HasFinished(inParent, offset)
	}
	return s.lockedQueue(ctx, k, func(lock) error {
		from, _ := s.Log.Meta.Offsets.Query(group, liteQueue, 0)
		carried := s.planCarry(k, from, math.MaxInt, isFinished) // the parent has these entries too
		if carried.committed > from {
			s.Log.Meta.Offsets.Advance(group, liteQueue, 0, carried.committed)
		}
		return s.appendCarried(carried)
	})
}

// FirstPullOffset returns where a member starts to pull a queue in which its group has no offset. It is
// start, unless the group has finished messages in lite topics.
func (s *Service) FirstPullOffset(ctx context.Context, group, topic string, queue int, start int64) int64 {
	if !s.Log.Meta.Offsets.HasLite(group, topic) || !s.Log.Replica.Role().Master {
		return start
	}
	k := Key{group, topic, queue}
	err := s.AsMaster(ctx, func() error {
		return s.lockedQueue(ctx, k, func(lock lock) error {
			if _, known := s.Log.Meta.Offsets.Query(group, topic, queue); known {
				return nil
			}
			if err := s.commitFirst(k, start); err != nil {
				return err
			}
			return s.awaitDispatched(ctx, lock.written())
		})
	})
	s.warnOfRepeats(k, err)
	if committed, known := s.Log.Meta.Offsets.Query(group, topic, queue); known {
		return committed
	}
	return start
}

// commitFirst gives a group its first offset in a queue. It marks the messages that the group has finished in
// lite topics as finished in this queue too, so that they are not delivered again.
// The caller holds the queue's lock, which is its lane; see lockOf.
func (s *Service) commitFirst(k Key, start int64) error {
	carried := carriedProgress{committed: start}
	if s.Log.Meta.Offsets.HasLite(k.Group, k.Topic) {
		carried = s.planCarry(k, start, maxPassed, func(v message.View) bool { return s.hasFinishedInLiteTopic(k.Group, v) })
	}
	if _, err := s.Log.Meta.Commit(metadata.Offset{Group: k.Group, Topic: k.Topic, Queue: k.Queue, Offset: carried.committed}); err != nil {
		return err
	}
	s.warnOfRepeats(k, s.appendCarried(carried))
	return nil
}

func (s *Service) warnOfRepeats(k Key, err error) {
	if err != nil {
		s.Log.Env.Log.Warn("the group may repeat messages that it has finished in lite topics",
			"group", k.Group, "topic", k.Topic, "queue", k.Queue, "err", err)
	}
}

// hasFinishedInLiteTopic is false for a message that its lite topic no longer holds, because the name may have begun again.
func (s *Service) hasFinishedInLiteTopic(group string, v message.View) bool {
	for k, offset := range PlacesOf(group, v) {
		if !lite.IsQueue(k.Topic) || !s.HasFinished(k, offset) {
			continue
		}
		u, isStored := s.unitAt(k, offset)
		if !isStored {
			return false
		}
		record, err := s.Log.Storage.Store().Record(u.Position)
		held := message.View(record)
		return err == nil && held.QueueID() == v.QueueID() && held.QueueOffset() == v.QueueOffset()
	}
	return false
}

// planCarry reads a queue from an offset on, and plans at most maxEntries entries. isFinished gets each message
// as it is in its parent. One that cannot be read stays unfinished.
func (s *Service) planCarry(k Key, from int64, maxEntries int, isFinished func(message.View) bool) carriedProgress {
	st := s.Log.Storage.Store()
	now := time.Now().UnixMilli()
	carried := carriedProgress{committed: from}
	c := newPulledChange(k)
	var popped int64
	s.State.view(k, func(q *queue) {
		popped = q.next
		c.attempt = q.attempt
	})
	var unfinished []entry // from popped on
	next := from           // after the last message that is finished or has failed
	isPrefix := true
	for u := range s.unitsFrom(k, from) {
		record, err := st.Record(u.Position)
		if err == nil && isFinished(record) {
			next = u.Offset + 1
			if isPrefix {
				carried.committed = next
			}
			if u.Offset < popped {
				c.closed = append(c.closed, u.Offset)
			}
			continue
		}
		isPrefix = false
		if u.Offset < popped {
			continue
		}
		if len(unfinished) == maxEntries {
			break
		}
		e := entry{offset: u.Offset, pin: u.Position, deadline: now}
		if err == nil {
			e.deliveries = s.State.Failures(k.Group, record)
		}
		if e.deliveries > 0 {
			next = u.Offset + 1
		}
		unfinished = append(unfinished, e)
	}
	unfinished = slices.DeleteFunc(unfinished, func(e entry) bool { return e.offset >= next })
	carried.entries = len(unfinished)
	for chunk := range slices.Chunk(unfinished, entriesPerChange) {
		part := change{Key: k, attempt: c.attempt, next: chunk[len(chunk)-1].offset + 1, leased: chunk}
		if s.Log.Meta.KeepsUnconsumed() {
			part.pinToChange(0)
		}
		carried.changes = append(carried.changes, part)
	}
	needsState := next > carried.committed || len(c.closed) > 0
	if needsState {
		c.next = max(next, popped)
		carried.changes = append(carried.changes, c)
	}
	return carried
}

func (s *Service) unitAt(k Key, offset int64) (_ store.Unit, isStored bool) {
	units, err := s.Log.Storage.Store().Units(k.Topic, k.Queue, offset, 1)
	if err != nil || len(units) == 0 {
		return store.Unit{}, false
	}
	return units[0], units[0].Offset == offset
}

// unitsFrom yields the stored messages of a queue from an offset on. It ends at an error.
func (s *Service) unitsFrom(k Key, from int64) iter.Seq[store.Unit] {
	return func(yield func(store.Unit) bool) {
		st := s.Log.Storage.Store()
		next := max(from, st.MinOffset(k.Topic, k.Queue))
		for end := st.MaxOffset(k.Topic, k.Queue); next < end; {
			units, err := st.Units(k.Topic, k.Queue, next, entriesPerChange)
			if err != nil || len(units) == 0 {
				return
			}
			for _, u := range units {
				if !yield(u) {
					return
				}
				next = u.Offset + 1
			}
		}
	}
}

func (s *Service) appendCarried(carried carriedProgress) error {
	opts := replication.Options{Purpose: store.ForReceipt}
	if carried.entries > openWhileFull {
		opts.Purpose = store.ForOutcome // so many entries reduce the room
	}
	return s.append(opts, carried.changes)
}
