package pop

import (
	"context"
	"slices"
	"sync"

	"github.com/pocketmq/pocketmq/internal/statefile"
	"github.com/pocketmq/pocketmq/protocol"
)

// sharedAcks lets the concurrent single acknowledgements of a stripe share a record. The request
// that has the turn closes the entries of all that wait for it.
type sharedAcks struct {
	turn    statefile.Turn // taken before the lanes
	mu      sync.Mutex     // guards waiting; a leaf
	waiting []*waitingAck
}

// waitingAck is one request. The turn guards its results.
type waitingAck struct {
	ack          *protocol.Ack
	done         bool
	written      int64
	refusal, err error
}

// closeShared is closeAll for one receipt.
func (s *Service) closeShared(ctx context.Context, ack *protocol.Ack) *waitingAck {
	shared, own := &s.lockOf(ack.Group, ack.Topic, 0).shared, &waitingAck{ack: ack}
	shared.mu.Lock()
	shared.waiting = append(shared.waiting, own)
	shared.mu.Unlock()
	if err := shared.turn.LockContext(ctx); err != nil {
		if len(shared.take(func(w *waitingAck) bool { return w == own })) > 0 {
			return &waitingAck{err: err}
		}
		shared.turn.Lock() // another request is reading its receipt
	}
	defer shared.turn.Unlock()
	if own.done {
		return own
	}
	calls := shared.take(func(w *waitingAck) bool { return w.ack.Group == ack.Group && w.ack.Topic == ack.Topic })
	acks := make([]protocol.Ack, len(calls))
	for i, w := range calls {
		acks[i] = *w.ack
	}
	if len(calls) > 1 {
		ctx = s.Log.Env.Tasks.Context() // one caller's timeout must not fail the others
	}
	written, err := s.closeAll(ctx, acks, func(i int, err error) { calls[i].refusal = err })
	for _, w := range calls {
		w.done, w.written, w.err = true, written, err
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
