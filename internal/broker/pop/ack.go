package pop

import (
	"cmp"
	"context"
	"hash/maphash"
	"slices"
	"sync"
	"time"

	"github.com/pocketmq/pocketmq/internal/broker/replication"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/internal/rocketmq/lite"
	"github.com/pocketmq/pocketmq/internal/text/truncate"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/store"
)

const (
	// maxChangedInvisible limits a change of the invisible time. Java: timerMaxDelaySec.
	maxChangedInvisible = 72 * time.Hour
	// maxAckDeferral is how long a deferrable acknowledgement waits for the fsync of another request.
	maxAckDeferral = 5 * time.Millisecond
)

// ack acknowledges one message. Java: AckMessageProcessor.
func (s *Service) ack(ctx context.Context, _ *node.Session, q *protocol.AckMessageRequest) (*protocol.AckMessageResponse, error) {
	if _, err := s.Log.Meta.Topic(q.Topic); err != nil {
		return nil, err
	}
	st, r := s.Log.Storage.Store(), &q.Receipt
	if s.Log.Env.Policy.AcceptInvalidAck && (r.Offset < st.MinOffset(q.Topic, r.QueueID) || r.Offset > st.MaxOffset(q.Topic, r.QueueID)) {
		return nil, protocol.Errorf(protocol.NoMessage, "offset %d is outside of topic %s queue %d", r.Offset, q.Topic, r.QueueID) // all that RocketMQ checks
	}
	if err := s.Log.Err(); err != nil {
		return nil, err
	}
	closed := s.closeShared(ctx, &q.Ack)
	if q.Deferrable {
		s.deferSync(ctx, closed.written, q.Ack)
	}
	if err := cmp.Or(closed.err, s.awaitDispatched(ctx, closed.written), closed.refusal); err != nil {
		return nil, err
	}
	return &protocol.AckMessageResponse{}, nil
}

// batchAck acknowledges the valid receipts, and reports the others.
func (s *Service) batchAck(ctx context.Context, _ *node.Session, q *protocol.BatchAckRequest) (*protocol.BatchAckResponse, error) {
	if n := len(q.Acks); n == 0 || n > protocol.MaxBatchAcks {
		return nil, protocol.Errorf(protocol.InvalidParameter, "the batch has %d receipts, it must have 1 to %d", n, protocol.MaxBatchAcks)
	}
	if err := s.Log.Err(); err != nil {
		return nil, err
	}
	var (
		resp    protocol.BatchAckResponse
		refusal error
		written int64
	)
	for first, end := 0, 0; first < len(q.Acks); first = end {
		for end < len(q.Acks) && sharesRecord(&q.Acks[first], &q.Acks[end]) {
			end++
		}
		position, err := s.closeAll(ctx, q.Acks[first:end], func(i int, err error) {
			resp.Refused, refusal = append(resp.Refused, first+i), cmp.Or(refusal, err)
		})
		if err != nil {
			return nil, err
		}
		written = max(written, position)
	}
	if q.Deferrable {
		s.deferSync(ctx, written, q.Acks...)
	}
	if err := s.awaitDispatched(ctx, written); err != nil {
		return nil, err
	}
	return &resp, refusal
}

// deferSync lets written acknowledgements share the next fsync, unless a message waits for one of them.
// A message that is stored later brings its own fsync.
func (s *Service) deferSync(ctx context.Context, written int64, acks ...protocol.Ack) {
	if s.isDispatched(written) || slices.ContainsFunc(acks, s.blocksMessage) {
		return
	}
	s.Log.Replica.AwaitOtherSync(ctx, written, maxAckDeferral)
}

// blocksMessage reports whether an ordered queue has a message after the acknowledged one.
func (s *Service) blocksMessage(a protocol.Ack) bool {
	ordered := a.Receipt.ReviveQueueID == protocol.OrderedReviveQueueID
	return ordered && s.Log.Storage.Store().NextOffset(a.Topic, a.Receipt.QueueID) > a.Receipt.Offset+1
}

// sharesRecord reports whether two acknowledgements are of one group and topic. Lite topics count as their parent.
func sharesRecord(a, b *protocol.Ack) bool {
	return a.Group == b.Group && lite.Topic(a.Topic).Owner() == lite.Topic(b.Topic).Owner()
}

// closeAll closes entries whose acknowledgements share a record. It need not wait for earlier records to
// be dispatched: none of them has issued a receipt, and closing twice does no harm.
func (s *Service) closeAll(ctx context.Context, acks []protocol.Ack, refuse func(int, error)) (written int64, _ error) {
	lock := s.lockOf(acks[0].Group, acks[0].Topic, 0)
	for i := range acks {
		lock.set |= laneOf(acks[i].Receipt.QueueID)
	}
	if err := lock.acquire(ctx); err != nil {
		return 0, err
	}
	defer lock.release()
	return s.closeLocked(lock, acks, refuse)
}

// closeLocked is closeAll with the lanes of acks held.
func (s *Service) closeLocked(lock lock, acks []protocol.Ack, refuse func(int, error)) (written int64, _ error) {
	var changes []change
	changeOf := make(map[Key]int) // indexes in changes
	now, epoch := time.Now().UnixMilli(), s.Log.Replica.Role().Epoch
	accepted := make([]uint64, 0, len(acks))
	for first, end := 0, 0; first < len(acks); first = end {
		k := keyOf(&acks[first])
		for end < len(acks) && keyOf(&acks[end]) == k {
			end++
		}
		queueHash, closed := maphash.Comparable(s.seed, k), make([]int64, 0, end-first)
		receipt := func(i int) uint64 {
			return maphash.Comparable(s.seed, ackID{queueHash, acks[i].Receipt.Offset, acks[i].Receipt.PopTime.UnixMilli(), epoch})
		}
		for i := first; i < end; i++ {
			var e *entry
			var err error
			s.State.viewAny(k, func(q *queue) { // up to the next invalid receipt, which takes longer
				for ; i < end; i++ {
					validAt := now
					if s.Log.Env.Policy.AcceptInvalidAck && acks[i].Receipt.ReviveQueueID == protocol.OrderedReviveQueueID {
						validAt = 0
					}
					if e, err = s.lookup(q, &acks[i], validAt); err != nil {
						return
					}
					accepted, closed = append(accepted, receipt(i)), append(closed, e.offset)
				}
			})
			if err != nil && !s.Log.Env.Policy.AcceptInvalidAck && (e != nil || !lock.acked.has(receipt(i))) {
				refuse(i, err)
			}
		}
		at, known := changeOf[k]
		if known {
			changes[at].closed = append(changes[at].closed, closed...)
		} else if len(closed) > 0 {
			changeOf[k] = len(changes)
			changes = append(changes, change{Key: k, closed: closed})
		}
	}
	if err := s.append(replication.Options{Purpose: store.ForReceipt, SyncLater: true}, changes); err != nil {
		return 0, err
	}
	lock.acked.add(accepted)
	if len(accepted) > 0 {
		s.Log.Stats.Acknowledged(time.UnixMilli(now), acks[0].Group, acks[0].Topic, len(accepted))
	}
	return lock.written(), nil
}

// ackID identifies an acknowledgement. That of a former epoch may have left the log.
type ackID struct {
	queue                  uint64 // the hash of its Key
	offset, popTime, epoch int64
}

// recentAcks is a ring of hashed ackIDs. It lets a client repeat a request whose response
// was lost. Any other receipt without an entry is refused, because its message may have become a dead letter.
type recentAcks struct {
	mu   sync.Mutex // guards the rest; a leaf
	ids  []uint64
	next int
}

const maxRecentAcks = 2 * protocol.MaxBatchAcks

func (r *recentAcks) has(id uint64) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Contains(r.ids, id)
}

func (r *recentAcks) add(ids []uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, id := range ids {
		if len(r.ids) < maxRecentAcks {
			r.ids = append(r.ids, id)
		} else {
			r.ids[r.next], r.next = id, (r.next+1)%maxRecentAcks
		}
	}
}

func keyOf(a *protocol.Ack) Key { return Key{a.Group, a.Topic, a.Receipt.QueueID} }

// lookup returns the open entry of q that a receipt names, or nil. It fails unless the receipt
// is valid. Call it with State.mu held.
func (s *Service) lookup(q *queue, a *protocol.Ack, now int64) (*entry, error) {
	r := &a.Receipt
	e := q.find(r.Offset)
	var why string
	switch {
	case r.Source != protocol.FromTopic || r.BrokerName != s.Log.Env.Name && r.BrokerName != "": // a batch may name no broker
		why = "was not issued by " + s.Log.Env.Name + "; pass it unchanged to the broker that it names"
	case e == nil:
		why = "names no unacknowledged message; it was used, it has expired, or the group was reset"
	case e.popTime != r.PopTime.UnixMilli():
		why = "was replaced by a later delivery or change of the invisible time; use the latest receipt"
	case !s.State.accepts(e, now):
		why = "expired at " + time.UnixMilli(s.State.expiry(e)).UTC().Format(time.RFC3339Nano) + "; use a longer invisible time, or extend it"
	default:
		return e, nil
	}
	return e, protocol.Errorf(protocol.NoMessage, "the receipt of group %s for offset %d of topic %s queue %d %s",
		truncate.Name(a.Group), r.Offset, truncate.Name(a.Topic), r.QueueID, why)
}

// changeInvisibleTime gives an entry a new deadline and, unless it is a renewal, a new
// receipt. It does not count as a delivery. Java: ChangeInvisibleTimeProcessor.
func (s *Service) changeInvisibleTime(
	ctx context.Context, _ *node.Session, q *protocol.ChangeInvisibleTimeRequest,
) (*protocol.ChangeInvisibleTimeResponse, error) {
	if q.Invisible < 0 || q.Invisible > maxChangedInvisible {
		return nil, protocol.Errorf(protocol.InvalidParameter, "the invisible time is %v, it must be 0s to %v", q.Invisible, maxChangedInvisible)
	}
	invisible := roundUp(q.Invisible)
	resp := &protocol.ChangeInvisibleTimeResponse{Invisible: invisible, ReviveQueueID: q.Receipt.ReviveQueueID}
	var written int64
	if err := s.lockedQueue(ctx, keyOf(&q.Ack), func(lock lock) error {
		if _, err := s.Log.Meta.Topic(q.Topic); err != nil {
			return err
		}
		now := time.Now()
		validAt := now.UnixMilli()
		if q.Renew {
			validAt = 0 // it may be late, as after an outage
		}
		c := change{Key: keyOf(&q.Ack), reason: q.LastError}
		var err error
		s.State.viewAny(c.Key, func(state *queue) {
			if _, err = s.lookup(state, &q.Ack, validAt); err != nil {
				return
			}
			c.next, c.attempt = state.next, state.attempt
			first, _ := state.search(q.Receipt.Offset)
			for _, e := range state.entries[first:] {
				if e.offset > max(q.LastOffset, q.Receipt.Offset) {
					break
				}
				if !e.closed && e.popTime == q.Receipt.PopTime.UnixMilli() && s.State.accepts(&e, validAt) {
					e.deadline = deadlineAfter(now, invisible)
					e.changed = !q.Renew
					e.suspended = q.Suspend
					c.leased = append(c.leased, e)
				}
			}
		})
		if err != nil {
			return err
		}
		popTime := c.leased[0].popTime
		if !q.Renew {
			popTime = lock.popTime(now.UnixMilli(), popTime)
		}
		for i := range c.leased {
			c.leased[i].popTime = popTime
		}
		resp.PopTime = time.UnixMilli(popTime)
		err = s.appendReceipts(c)
		written = lock.written()
		return err
	}); err != nil {
		return nil, err
	}
	if err := s.awaitDispatched(ctx, written); err != nil {
		return nil, err
	}
	return resp, nil
}

// roundUp returns d in whole milliseconds, as on the wire.
func roundUp(d time.Duration) time.Duration {
	return (d + time.Millisecond - 1).Truncate(time.Millisecond)
}

// deadlineAfter rounds up, so that no message is visible early.
func deadlineAfter(now time.Time, invisible time.Duration) int64 {
	if invisible == 0 {
		return now.UnixMilli()
	}
	return now.Add(invisible + time.Millisecond - 1).UnixMilli()
}
