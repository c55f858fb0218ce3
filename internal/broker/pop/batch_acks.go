package pop

import (
	"context"
	"slices"
	"sync"

	"github.com/pocketmq/pocketmq/protocol"
)

// sharedAcks lets the concurrent single acknowledgements of a lane share a record. The request
// that has the lane closes the entries of all that wait for it.
type sharedAcks struct {
	mu      sync.Mutex // guards waiting; a leaf
	waiting []*waitingAck
}

// waitingAck is one request. The lane guards its results.
type waitingAck struct {
	ack          *protocol.Ack
	done         bool
	written      int64
	refusal, err error
}

// closeShared is closeAll for one receipt.
func (s *Service) closeShared(ctx context.Context, ack *protocol.Ack) *waitingAck {
	lock := s.lockOf(ack.Group, ack.Topic, laneOf(ack.Receipt.QueueID))
	lane := lock.lane(ack.Receipt.QueueID)
	shared, own := &lane.acks, &waitingAck{ack: ack}
	shared.mu.Lock()
	shared.waiting = append(shared.waiting, own)
	shared.mu.Unlock()
	if err := lane.LockContext(ctx); err != nil {
		if len(shared.take(func(w *waitingAck) bool { return w == own })) > 0 {
			return &waitingAck{err: err}
		}
		lane.Lock() // another request is reading its receipt
	}
	defer lane.Unlock()
	if own.done {
		return own
	}
	calls := shared.take(func(w *waitingAck) bool { return sharesRecord(w.ack, ack) })
	acks := make([]protocol.Ack, len(calls))
	for i, w := range calls {
		acks[i] = *w.ack
	}
	written, err := s.closeLocked(lock, acks, func(i int, err error) { calls[i].refusal = err })
	for _, w := range calls {
		w.done = true
		w.written = written
		w.err = err
	}
	return own
}

// take removes and returns the waiting requests that match.
func (s *sharedAcks) take(match func(*waitingAck) bool) (taken []*waitingAck) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.waiting = slices.DeleteFunc(s.waiting, func(w *waitingAck) bool {
		matches := match(w)
		if matches {
			taken = append(taken, w)
		}
		return matches
	})
	return taken
}
