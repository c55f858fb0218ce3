package pop

import (
	"context"
	"iter"
	"strings"
	"time"

	"github.com/pocketmq/pocketmq/internal/broker/scan"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/store"
)

// A group that leaves POP pulls from its first unfinished message. The state of its queues
// lasts until its commits have passed all entries, so pulls can skip what POP has finished.

// Replayed notes that a consumer of a group follows a queue from an offset of its own choice.
// It may commit that offset, so no pull skips a message until the group pops new ones.
func (s *Service) Replayed(ctx context.Context, group string, r store.GetRequest) {
	k, ends := Key{group, r.Topic, r.QueueID}, false
	s.State.view(k, func(q *queue) {
		q.replayed = q.replayed || r.Offset < q.next
		ends = q.owner() == ownedByReplay && q.loggedOwner() == ownedByPulls
	})
	if ends { // no receipt depends on the state, and the mark would not survive a restart
		_ = s.forgetQueue(ctx, k) // after a failure the mark still holds
	}
}

// Unfinished serves a member that has resumed at the committed offset, at an offset that the
// group has popped. It returns only the messages with an entry, each with its failures counted.
// As in a pop, those that have failed are not filtered again. popped is false for any other
// offset, and after a lower commit, which makes the group read its messages again.
// A pull that continues the previous one ignores such a commit: a late acknowledgement has
// overtaken its consumer. So does a slave, whose offsets lag its state.
func (s *Service) Unfinished(group string, r store.GetRequest, f scan.Filter) (got store.GetResult, popped bool, _ error) {
	k := Key{group, r.Topic, r.QueueID}
	var open []entry
	committed, _ := s.Log.Meta.Offsets.Query(group, r.Topic, r.QueueID)
	s.State.view(k, func(q *queue) {
		resumes := committed >= q.committed() || r.Offset > 0 && r.Offset == q.pulledTo || !s.Log.Replica.Role().Master
		if popped = r.Offset >= 0 && r.Offset < q.next && resumes && q.owner() != ownedByReplay; !popped {
			return
		}
		got.Next = q.next
		slot, _ := q.search(r.Offset)
		for _, e := range q.entries[slot:] {
			if len(open) == r.MaxMessages {
				got.Next = e.offset
				break
			}
			if !e.closed {
				open = append(open, e)
			}
		}
	})
	if !popped {
		return got, false, nil
	}
	st, now := s.Log.Storage.Store(), time.Now().UnixMilli()
	got.Status, got.Min, got.Max = store.GetNoMatch, st.MinOffset(r.Topic, r.QueueID), st.MaxOffset(r.Topic, r.QueueID)
	for _, e := range open {
		v, err := s.reread(k, e)
		if failed := e.failures(now); v != nil && failed > 0 {
			v, err = s.withFailures(v, failed, e.failedAt, v.Properties())
		} else if v != nil && !s.matches(f, v) {
			continue
		}
		if err != nil && e.offset == r.Offset {
			return got, true, err
		}
		if err != nil || r.MaxBytes <= 0 { // the next pull starts here
			got.Next = e.offset
			break
		}
		if v != nil {
			got.Status, got.Records, r.MaxBytes = store.GetFound, append(got.Records, v), r.MaxBytes-len(v)
		}
	}
	s.State.view(k, func(q *queue) { q.pulledTo = got.Next })
	return got, true, nil
}

// matches applies a pull's filter, which compares the hashes of tags.
func (s *Service) matches(f scan.Filter, v message.View) bool {
	tag, _ := message.PropertyBytes(v.Properties(), message.PropTags)
	return (f.Tags == nil || f.Tags(int64(message.TagHash(string(tag))))) && s.Scanner.MatchSQL(f, v)
}

// Failures returns the attempts that a group has used up on a stored message with POP, or in a window.
func (s *State) Failures(group string, v message.View) (n int32) {
	for k, offset := range PlacesOf(group, v) {
		s.view(k, func(q *queue) {
			if e := q.find(offset); e != nil {
				n = max(n, e.failures(time.Now().UnixMilli()))
			}
		})
	}
	return n
}

// PlacesOf yields the queues in which a group may read a stored message, with its offsets.
func PlacesOf(group string, v message.View) iter.Seq2[Key, int64] {
	return func(yield func(Key, int64) bool) {
		topic := string(v.Topic())
		if !yield(Key{group, topic, int(v.QueueID())}, v.QueueOffset()) || message.HoldsCopies(topic) {
			return
		}
		names, _ := message.PropertyBytes(v.Properties(), message.PropInnerMultiDispatch)
		for light := range strings.SplitSeq(string(names), ",") {
			if offset, ok := v.LightOffset(light); ok && !yield(Key{group, light, 0}, offset) {
				return
			}
		}
	}
}
