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
	// ackDelay is how long acknowledgements wait for those of prefetched messages.
	ackDelay = time.Millisecond
)

// sharedAcks lets the workers of a popped queue share requests. One of them sends until nothing is
// waiting, or while prefetched messages wait, a goroutine of its own. The sender counts as a running
// handler, so Shutdown and Unsubscribe wait for it. Guarded by queueTable.mu.
type sharedAcks struct {
	waiting, spare []protocol.Ack
	since          time.Time     // of the sender's start or request; zero without a sender
	hurry          chan struct{} // closed to end the sender's ackDelay; nil outside it
}

// acknowledgeShared acknowledges consumed messages, or leaves them to the worker that is sending.
func (pp *popper) acknowledgeShared(ctx context.Context, h *heldQueue, msgs []Popped) {
	s := &h.pop.acks
	pp.table.mu.Lock()
	defer pp.table.mu.Unlock()
	for i := range msgs {
		s.waiting = append(s.waiting, pp.ackOf(msgs[i]))
	}
	switch {
	case s.since.IsZero() && pp.prefetch.waiting > 0:
		pp.startSenderLocked(ctx, h)
	case s.since.IsZero():
		pp.sendAllLocked(ctx, h, false)
	case len(s.waiting) >= maxSharedAcks || time.Since(s.since) >= maxSharedWait:
		pp.sendWaitingLocked(ctx, h)
	case s.hurry != nil && pp.prefetch.waiting == 0:
		close(s.hurry)
		s.hurry = nil
	case pp.cfg.LiteTopics && pp.prefetch.waiting == 0: // the lite topic's next message must not wait for a deferred request
		pp.sendWaitingLocked(ctx, h)
	}
}

func (pp *popper) startSenderLocked(ctx context.Context, h *heldQueue) {
	h.pop.acks.since = time.Now()
	pp.asHandlerLocked(h, func() { pp.sendAllLocked(ctx, h, true) })
}

// sendAllLocked is the sender's loop. It releases queueTable.mu meanwhile. A worker passes it to a
// goroutine once prefetched messages wait.
func (pp *popper) sendAllLocked(ctx context.Context, h *heldQueue, background bool) {
	s := &h.pop.acks
	for len(s.waiting) > 0 {
		s.since = time.Now()
		switch {
		case pp.prefetch.waiting == 0:
			pp.table.mu.Unlock()
			runtime.Gosched() // lets the workers that are ready add theirs
		case background:
			hurry := make(chan struct{})
			s.hurry = hurry
			pp.table.mu.Unlock()
			select {
			case <-hurry:
			case <-time.After(ackDelay):
			}
		default:
			pp.startSenderLocked(ctx, h)
			return
		}
		pp.table.mu.Lock()
		s.hurry = nil
		sent := make(chan struct{})
		late := time.AfterFunc(maxSharedWait, func() {
			defer close(sent)
			pp.table.mu.Lock()
			defer pp.table.mu.Unlock()
			pp.sendWaitingLocked(ctx, h)
		})
		pp.sendWaitingLocked(ctx, h)
		if !late.Stop() {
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
	urgency := ackAtOnce
	if pp.table.idle > 0 { // another worker takes the next message meanwhile
		urgency = ackDeferrable
	}
	pp.table.mu.Unlock()
	slices.SortFunc(acks, func(a, b protocol.Ack) int { // the shortest on the wire
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Receipt.QueueID, b.Receipt.QueueID), cmp.Compare(a.Receipt.Offset, b.Receipt.Offset))
	})
	result := pp.acknowledgeConsumed(ctx, h, acks, urgency)
	pp.table.mu.Lock()
	if result == settlementStored { // else they may be repeated in the background
		s.spare = acks
	}
}
