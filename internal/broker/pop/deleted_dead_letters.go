package pop

import (
	"context"
	"slices"

	"github.com/pocketmq/pocketmq/internal/broker/offsets"
	"github.com/pocketmq/pocketmq/internal/broker/replication"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/store"
)

// The deleted dead letters are the POP state of protocol.DeletedLettersGroup, so they are logged,
// replicated and backed up like that.

// Deleted tells deleted dead letters from the others, on every replica.
type Deleted struct {
	State   *State
	Offsets *offsets.Table
}

// Has reports whether a stored record is a deleted dead letter.
func (d Deleted) Has(record []byte) bool {
	v := message.View(record)
	return message.IsDLQTopic(string(v.Topic())) && d.HasOffset(string(v.Topic()), int(v.QueueID()), v.QueueOffset())
}

// HasOffset reports whether the dead letter at an offset of a queue is deleted.
func (d Deleted) HasOffset(topic string, id int, offset int64) (deleted bool) {
	d.State.view(Key{protocol.DeletedLettersGroup, topic, id}, func(q *queue) { deleted = offset < q.next && q.find(offset) == nil })
	return deleted || offset < d.First(topic, id)
}

// First returns the offset below which all dead letters of a queue are deleted. It is 0 for other queues.
func (d Deleted) First(topic string, id int) (first int64) {
	d.State.view(Key{protocol.DeletedLettersGroup, topic, id}, func(q *queue) { first = q.committed() })
	committed, _ := d.Offsets.Query(protocol.DeletedLettersGroup, topic, id) // second: it is saved before the state ends
	return max(first, committed)
}

// Filter removes the deleted dead letters from the result of a read.
func (d Deleted) Filter(topic string, got *store.GetResult) {
	if message.IsDLQTopic(topic) && got.Status == store.GetFound {
		if got.Records = slices.DeleteFunc(got.Records, d.Has); len(got.Records) == 0 {
			got.Status = store.GetNoMatch
		}
	}
}

// deleteDeadLetters returns once the deletion is synced and confirmed. It skips those that are gone already.
func (s *Service) deleteDeadLetters(ctx context.Context, _ *node.Session, q *protocol.DeleteDeadLettersRequest) (*protocol.DeleteDeadLettersResponse, error) {
	k := Key{protocol.DeletedLettersGroup, message.DLQTopic(q.Group), q.QueueID}
	if len(q.Letters) > protocol.MaxBatchAcks {
		return nil, protocol.Errorf(protocol.InvalidParameter, "the request has %d dead letters, at most %d are allowed", len(q.Letters), protocol.MaxBatchAcks)
	}
	if err := s.Log.Replica.Limited(ctx, func(ctx context.Context) error {
		if err := s.lockedQueue(ctx, k, func(lock) error {
			if _, err := s.Log.Meta.Topic(k.Topic); err != nil {
				return err
			}
			var gone []int64
			for _, letter := range q.Letters {
				if v, err := s.reread(k, entry{offset: letter.Offset}); err != nil {
					return s.Log.Storage.ReadError(err)
				} else if v != nil && v.Position() == letter.Position { // else the offset was used again
					gone = append(gone, letter.Offset)
				}
			}
			return s.append(replication.Options{Purpose: store.ForCleaning}, s.deletion(k, gone))
		}); err != nil {
			return err
		}
		return s.Log.Storage.WriteError(s.Log.Replica.Sync(ctx))
	}); err != nil {
		return nil, err
	}
	return &protocol.DeleteDeadLettersResponse{}, nil
}

// deletion returns the changes that finish some offsets. Each earlier offset that stays gets an entry.
// Every prefix of the changes is consistent, because a crash may keep only the first.
func (s *Service) deletion(k Key, gone []int64) (changes []change) {
	slices.Sort(gone)
	next := max(Deleted{s.State, s.Log.Meta.Offsets}.First(k.Topic, k.Queue), s.Log.Storage.Store().MinOffset(k.Topic, k.Queue))
	s.State.view(k, func(q *queue) { next = max(next, q.next) })
	c := change{Key: k}
	for _, offset := range gone {
		if offset < next {
			c.closed = append(c.closed, offset)
			continue
		}
		for ; next < offset; next++ {
			c.leased, c.next = append(c.leased, entry{offset: next}), next+1
			if len(c.leased) == entriesPerChange {
				changes, c = append(changes, c), change{Key: k}
			}
		}
		next++
		c.next = next
	}
	if c.next > 0 || len(c.closed) > 0 {
		changes = append(changes, c)
	}
	return changes
}
