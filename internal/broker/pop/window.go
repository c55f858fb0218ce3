package pop

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/pocketmq/pocketmq/protocol"
)

// A consumer that gives up a pulled queue commits its window. The window becomes the state of the
// queue, as if its unfinished messages had been popped and had expired. The next consumer thus
// gets only those, with their failures, whether it pulls or pops.

// windowTimeout limits how long a commit waits for the record of its window.
const windowTimeout = time.Second

// Committed updates the state of a queue after a stored commit, which has replaced the offset
// previous. A failure only repeats messages, so it is logged and does not fail the commit.
func (s *Service) Committed(ctx context.Context, q *protocol.UpdateConsumerOffsetRequest, previous int64) {
	k, rewound := Key{q.Group, q.Topic, q.QueueID}, false
	if q.Window == nil && q.Offset < previous {
		s.State.view(k, func(state *queue) { rewound = state.committed() < previous })
	}
	if !rewound && (q.Window == nil || q.Window.End <= previous) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, windowTimeout)
	defer cancel()
	var written int64
	err := s.asMaster(ctx, func() error {
		return s.locked(ctx, k.Group, k.Topic, func(lock *stripe) (err error) {
			changes := []change{{Key: k, forget: true}} // pulls had passed the state, and now read its messages again
			if !rewound {
				if changes, err = s.windowChanges(k, q.Offset, q.Window); err != nil {
					return err
				}
			}
			err = s.append(lock, changes...)
			written = lock.written
			return err
		})
	})
	if err == nil {
		err = s.awaitDispatched(ctx, written)
	}
	if err != nil {
		s.Log.Env.Log.Warn("only the offset of a commit was stored, so later messages may be repeated", "group", k.Group, "topic", k.Topic, "queue", k.Queue, "err", err)
	}
}

// windowChanges merges a window that starts at an offset into the state of a queue. It returns no
// change if the group reads the state's messages again, or if the topic has been deleted.
func (s *Service) windowChanges(k Key, from int64, w *protocol.Window) ([]change, error) {
	topic, applies := s.Log.Meta.Topics.Get(k.Topic)
	now, c, next := time.Now().UnixMilli(), change{Key: k, next: w.End, floor: from}, int64(0)
	open := make(map[int64]entry)
	s.State.view(k, func(q *queue) {
		applies = applies && (from >= q.next || from >= q.committed() && !q.replayed)
		next, c.next, c.attempt = q.next, max(q.next, w.End), q.attempt
		for e := range q.all() {
			if _, unfinished := w.Unfinished[e.offset]; unfinished {
				open[e.offset] = e
			} else if e.offset >= from && e.offset < w.End && e.deadline <= now {
				c.closed = append(c.closed, e.offset)
			}
		}
	})
	if !applies {
		return nil, nil
	}
	for _, offset := range slices.Sorted(maps.Keys(w.Unfinished)) {
		e, known := open[offset]
		if offset < next && (!known || e.deadline > now) { // a member that pops has finished it, or has it
			continue
		}
		e.offset = offset
		v, err := s.reread(k, e)
		if err != nil {
			return nil, err
		}
		if v != nil {
			failures := max(e.failures(now), w.Unfinished[offset]-v.ReconsumeTimes())
			c.leased = append(c.leased, entry{offset: offset, pin: v.Position(), popTime: e.popTime, deadline: now, deliveries: failures})
		}
	}
	c.pinCompacted(topic, 0)
	return []change{c}, nil
}
