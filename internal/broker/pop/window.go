package pop

import (
	"context"
	"slices"
	"time"

	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// A consumer commits the window of a pulled queue when it gives that up, and while its first message
// is slow. The window becomes the state of the queue, as if its unfinished messages had been popped and
// had expired. The broker thus keeps only those, and the next consumer gets only those, whether it pulls or pops.

// windowTimeout limits how long a commit waits for the record of its window.
const windowTimeout = time.Second

// BeforeCommit ends the state of a queue if a commit is to make the group read finished messages
// again. previous is the committed offset. In doubt the state ends, which only repeats messages.
// The exception is a group that pops: a late commit of its pulls must not end its receipts.
func (s *Service) BeforeCommit(ctx context.Context, q *protocol.UpdateConsumerOffsetRequest, previous int64) error {
	k, replays := Key{q.Group, q.Topic, q.QueueID}, false
	s.State.view(k, func(state *queue) {
		rewinds := q.Offset < previous && state.committed() < previous // pulls had passed an entry
		resumes := state.loggedOwner() == ownedByPops || state.find(q.Offset) != nil
		impliesReplay := q.Window == nil && (rewinds || !resumes)
		replays = q.Offset < state.next && (q.Replay || impliesReplay)
	})
	if !replays {
		return nil
	}
	if err := s.forgetQueue(ctx, k); err != nil && (q.Replay || s.Log.Replica.Role().Master) {
		return err
	}
	return nil // a slave accepts the commit of any other client
}

func (s *Service) forgetQueue(ctx context.Context, k Key) error {
	return s.AsMaster(ctx, func() error {
		return s.Forget(ctx, func(group, topic string, queue int) bool { return k == Key{group, topic, queue} }, func() {})
	})
}

// KeepWindow stores the window of a stored commit. A failure only repeats messages, so it is
// logged and does not fail the commit.
func (s *Service) KeepWindow(ctx context.Context, q *protocol.UpdateConsumerOffsetRequest) {
	ctx, cancel := context.WithTimeout(ctx, windowTimeout)
	defer cancel()
	var written int64
	err := s.AsMaster(ctx, func() error {
		return s.lockedQueue(ctx, Key{q.Group, q.Topic, q.QueueID}, func(lock lock) error {
			changes, err := s.windowChanges(Key{q.Group, q.Topic, q.QueueID}, window{Window: q.Window, from: q.Offset})
			if err == nil {
				err = s.appendReceipts(changes...)
			}
			written = lock.written()
			return err
		})
	})
	if err == nil {
		err = s.awaitDispatched(ctx, written)
	}
	if err != nil {
		s.Log.Env.Log.Warn("only the offset of a commit was stored, so later messages may be repeated",
			"group", q.Group, "topic", q.Topic, "queue", q.QueueID, "err", err)
	}
}

// hadPosition reports whether a consumer may have read a message at a position, and not one of a deleted
// queue with the same name. A message that only light queues keep gets a new position with each move.
func (s *Service) hadPosition(v message.View, position int64) bool {
	if position >= v.Position() {
		return position == v.Position()
	}
	first, err := s.Log.Storage.Store().FirstPosition(v.Position())
	return err == nil && first <= position
}

// windowChanges returns the change that merges a window into the state of a queue. It returns none if the
// group reads the state's messages again, if the window is of a deleted topic, or if the state has it already.
func (s *Service) windowChanges(k Key, w window) ([]change, error) {
	topic, hasTopic := s.Log.Meta.Topics.Get(k.Topic)
	applies := hasTopic && !s.Log.Meta.Offsets.ResetWaits(k.Group, k.Topic, k.Queue) // a reset may have followed the commit
	if v, err := s.reread(k, entry{offset: w.from}); v == nil || !s.hadPosition(v, w.Position) {
		return nil, err
	}
	now := time.Now().UnixMilli()
	old := oldState{owner: ownedByPulls}
	attempt := attemptOfPulls
	s.State.view(k, func(q *queue) {
		applies = applies && (w.from >= q.next || !q.isReadAgain(w.from))
		old = oldState{owner: q.loggedOwner(), committed: q.committed(), next: q.next, entries: slices.Collect(q.all())}
		attempt = q.attempt
	})
	if !applies {
		return nil, nil
	}
	stored, err := s.describeStored(k, old.unfinished(w, now))
	if err != nil {
		return nil, err
	}
	w.stored = stored
	c, isNew := mergeWindow(old, w, now)
	if !isNew {
		return nil, nil
	}
	c.Key = k
	c.attempt = attempt
	c.pinCompacted(topic, 0)
	return []change{c}, nil
}

// describeStored reads the messages of entries, and omits those that have been deleted.
func (s *Service) describeStored(k Key, entries []entry) (map[int64]storedMessage, error) {
	st := s.Log.Storage.Store()
	stored := make(map[int64]storedMessage, len(entries))
	for _, e := range entries {
		v, err := s.reread(k, e)
		if err != nil {
			return nil, err
		}
		if v != nil {
			stored[e.offset] = storedMessage{pin: pinOf(st, st.Positions().Min, k, v), reconsumeTimes: v.ReconsumeTimes()}
		}
	}
	return stored, nil
}

// listUnfinished returns the state of a queue, unless the group reads its messages again.
func (s *Service) listUnfinished(ctx context.Context, _ *node.Session, q *protocol.ListUnfinishedRequest) (*protocol.ListUnfinishedResponse, error) {
	resp := &protocol.ListUnfinishedResponse{}
	pageSize := protocol.MaxBatchAcks
	if q.Max > 0 {
		pageSize = min(q.Max, pageSize)
	}
	err := s.lockedQueue(ctx, Key{q.Group, q.Topic, q.QueueID}, func(lock) error {
		committed, _ := s.Log.Meta.Offsets.Query(q.Group, q.Topic, q.QueueID)
		s.State.view(Key{q.Group, q.Topic, q.QueueID}, func(state *queue) {
			if state.isReadAgain(committed) {
				return
			}
			resp.End, resp.Popped = state.next, state.owner() == ownedByPops
			slot, _ := state.search(max(q.From, committed))
			for _, e := range state.entries[slot:] {
				if len(resp.Messages) == pageSize {
					resp.Next = e.offset
					break
				}
				if !e.closed {
					resp.Messages = append(resp.Messages, protocol.UnfinishedMessage{Offset: e.offset,
						Failures: e.failures(e.deadline), Due: time.UnixMilli(e.deadline)})
				}
			}
		})
		return nil
	})
	if err != nil {
		return nil, err
	}
	return resp, nil
}
