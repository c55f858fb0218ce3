package consume

import (
	"cmp"
	"context"
	"runtime"
	"slices"
	"time"

	"github.com/pocketmq/pocketmq/protocol"
)

const (
	// maxSharedAcks is the number of waiting acknowledgements at which any worker sends them.
	maxSharedAcks = 128
	// maxSharedWait limits the wait for an earlier request, because the messages are not renewed
	// meanwhile. After it, each worker waits for its own request, so a slow broker slows the pops.
	maxSharedWait = 10 * time.Millisecond
)

// sharedAcks lets the workers of a popped queue share requests. One worker sends until nothing is
// waiting. It counts as a running handler meanwhile, so Shutdown and Unsubscribe wait for it.
// Guarded by queueTable.mu.
type sharedAcks struct {
	waiting, spare []protocol.Ack
	since          time.Time // of the sending worker's request; zero without that worker
}

// acknowledgeShared acknowledges consumed messages, or leaves them to the worker that is sending.
func (pp *popper) acknowledgeShared(ctx context.Context, h *heldQueue, msgs []Popped) {
	s := &h.pop.acks
	pp.table.mu.Lock()
	defer pp.table.mu.Unlock()
	for i := range msgs {
		s.waiting = append(s.waiting, pp.ackOf(msgs[i]))
	}
	if !s.since.IsZero() {
		if len(s.waiting) >= maxSharedAcks || time.Since(s.since) >= maxSharedWait {
			pp.sendWaitingLocked(ctx, h)
		}
		return
	}
	for len(s.waiting) > 0 {
		s.since = time.Now()
		pp.table.mu.Unlock()
		runtime.Gosched() // lets the workers that are ready add theirs
		pp.table.mu.Lock()
		sent := make(chan struct{})
		late := time.AfterFunc(maxSharedWait, func() {
			defer close(sent)
			pp.table.mu.Lock()
			defer pp.table.mu.Unlock()
			pp.sendWaitingLocked(ctx, h)
		})
		if pp.sendWaitingLocked(ctx, h); !late.Stop() {
			pp.table.mu.Unlock()
			<-sent
			pp.table.mu.Lock()
		}
	}
	s.since = time.Time{}
}

// sendWaitingLocked sends the waiting acknowledgements. It releases queueTable.mu meanwhile.
func (pp *popper) sendWaitingLocked(ctx context.Context, h *heldQueue) {
	s := &h.pop.acks
	acks := s.waiting
	s.waiting, s.spare = s.spare[:0], nil
	pp.table.mu.Unlock()
	slices.SortFunc(acks, func(a, b protocol.Ack) int { // the shortest on the wire
		return cmp.Or(cmp.Compare(a.Receipt.QueueID, b.Receipt.QueueID), cmp.Compare(a.Receipt.Offset, b.Receipt.Offset))
	})
	stored := pp.acknowledgeConsumed(ctx, h, acks)
	pp.table.mu.Lock()
	if stored { // else they may be repeated in the background
		s.spare = acks
	}
}
