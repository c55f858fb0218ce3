package pop

import (
	"context"
	"time"

	"github.com/pocketmq/pocketmq/internal/broker/replication"
	"github.com/pocketmq/pocketmq/internal/text/truncate"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/store"
)

// maxPassed limits the messages that get an entry because a later one is given up.
const maxPassed = 100_000

// RunNow ends the wait of a retry, unless its failures have changed since the span was taken.
// It does not wait for durability.
func (s *Service) RunNow(ctx context.Context, span Span) error {
	return s.lockedQueue(ctx, span.Key, func(lock) error {
		now := time.Now().UnixMilli()
		c := change{Key: span.Key}
		s.State.view(span.Key, func(q *queue) {
			e := q.find(span.From)
			if e == nil || !e.awaitsRetry(now) || e.failures(now) != span.failures {
				return
			}
			due := *e
			due.deadline = now
			due.last = false // or it would become a dead letter instead
			c.next, c.attempt = q.next, q.attempt
			c.leased = append([]entry{due}, q.released(e, now)...)
		})
		if len(c.leased) == 0 {
			return nil
		}
		return s.appendReceipts(c)
	})
}

// released returns the rest of the ordered delivery that waits for an entry, as it is once the wait has ended.
// Their receipts end, because a consumer that is still postponing them would block the queue again.
func (q *queue) released(first *entry, now int64) (rest []entry) {
	slot, _ := q.search(first.offset)
	for _, e := range q.entries[slot+1 : min(slot+protocol.MaxPopMessages, len(q.entries))] {
		if !e.closed && e.behind && e.deadline > now {
			e.deadline = now
			e.popTime++
			rest = append(rest, e)
		}
	}
	return rest
}

// GiveUp finishes the message at an offset, unless a pop's consumer has it. It does not wait for durability.
func (s *Service) GiveUp(ctx context.Context, k Key, offset int64) error {
	return s.lockedQueue(ctx, k, func(lock) error {
		now := time.Now().UnixMilli()
		committed, _ := s.Log.Meta.Offsets.Query(k.Group, k.Topic, k.Queue)
		c := newPulledChange(k)
		isOpen := false
		isReadAgain := false
		isRunning := false
		s.State.view(k, func(q *queue) {
			c.next, c.attempt = q.next, q.attempt // with next, it is no acknowledgement
			isReadAgain = q.owner() == ownedByReplay
			e := q.find(offset)
			if e == nil {
				return
			}
			isOpen = true
			isBlocked := q.blocks(k, offset, now)
			isRunning = e.state(isBlocked, 0, now) == protocol.JobRunning
			if !isBlocked && (e.awaitsRetry(now) || offset == q.committed()) {
				c.leased = q.released(e, now)
			}
		})
		switch {
		case isReadAgain:
			return protocol.Errorf(protocol.RequestCodeNotSupported,
				"giving up a job is not supported while a consumer of group %s pulls from an offset of its own choice", truncate.Name(k.Group))
		case isRunning:
			return nil
		case isOpen:
			c.closed = []int64{offset}
			return s.appendReceipts(c)
		}
		c.next = max(c.next, committed, s.Log.Storage.Store().MinOffset(k.Topic, k.Queue))
		if offset < c.next {
			return nil
		}
		return s.finishUnpopped(c, offset, now)
	})
}

// finishUnpopped finishes a message from start.next on. Each message before it gets an expired entry
// without a delivery. Every prefix of the changes is consistent, because a crash may keep only the first.
// Pops prefetch nothing until those entries are delivered.
func (s *Service) finishUnpopped(start change, offset, now int64) error {
	if passed := offset - start.next; passed > maxPassed {
		return protocol.Errorf(protocol.RequestCodeNotSupported,
			"giving up a job behind %d undelivered messages of its queue is not supported, the limit is %d; repeat it later", passed, maxPassed)
	}
	topic, err := s.Log.Meta.Topic(start.Topic)
	if err != nil {
		return err
	}
	opts := replication.Options{Purpose: store.ForReceipt}
	if offset-start.next > openWhileFull {
		opts.Purpose = store.ForOutcome // so many entries reduce the room
	}
	var changes []change
	for c := start; c.next <= offset; {
		units, err := s.Log.Storage.Store().Units(c.Topic, c.Queue, c.next, int(min(offset+1-c.next, entriesPerChange)))
		if err != nil {
			return s.Log.Storage.ReadError(err)
		}
		if len(units) == 0 { // retention has deleted some, so the caller must look again
			break
		}
		c.leased = nil
		for _, u := range units {
			if u.Offset < offset {
				c.leased = append(c.leased, entry{offset: u.Offset, pin: u.Position, deadline: now})
			}
			c.next = min(u.Offset, offset) + 1
		}
		c.pinCompacted(topic, 0)
		changes = append(changes, c)
	}
	return s.append(opts, changes)
}

// SaveCommits makes the committed offsets of queues as durable as the records that follow.
func (s *Service) SaveCommits(queues []Key) error {
	changes := make([]change, len(queues))
	for i, k := range queues {
		changes[i].Key = k
	}
	return s.saveOffsets(changes)
}
