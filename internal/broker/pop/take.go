package pop

import (
	"cmp"
	"context"
	"errors"
	"math"
	"time"

	"github.com/pocketmq/pocketmq/internal/broker/metadata"
	"github.com/pocketmq/pocketmq/internal/broker/replication"
	"github.com/pocketmq/pocketmq/internal/broker/topics"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/store"
)

// start gives a group its first offsets in a topic. As for pulls, it commits them for all
// queues at once, so a queue without one is new and is read from its start.
func (s *Service) start(ctx context.Context, r *request) error {
	meta, st := s.Log.Meta, s.Log.Storage.Store()
	known := func(id int) bool {
		_, ok := meta.Offsets.Query(r.Group, r.Topic, id)
		return ok
	}
	s.Use(ctx, r.Group, r.Topic)
	if r.isLite() {
		return nil
	}
	if known(max(r.Queue, 0)) {
		return s.lowerOffsets(r)
	}
	err := s.locked(ctx, s.lockOf(r.Group, r.Topic, allLanes), func(lock) error {
		fromLast := r.fromLast && !message.IsRetryTopic(r.Topic)
		for id := range r.topic.ReadQueues {
			fromLast = fromLast && !known(id) && !meta.Offsets.ResetWaits(r.Group, r.Topic, id)
		}
		for id := range r.topic.ReadQueues {
			if known(id) {
				continue
			}
			offset := st.MinOffset(r.Topic, id)
			if fromLast && offset > 0 { // a young queue is read from its start
				offset = st.MaxOffset(r.Topic, id)
				if earlier, ok := s.StartOffset(r.Group, r.Topic, id, true); ok {
					offset = min(offset, earlier)
				}
			}
			meta.Offsets.TakeReset(r.Group, r.Topic, id)
			if err := s.commitFirst(Key{r.Group, r.Topic, id}, offset); err != nil {
				return err
			}
		}
		return nil
	})
	s.Log.Replica.ReplicateCommit(ctx, true)
	return err
}

// lowerOffsets corrects offsets that were committed beyond the end of a queue, which would skip
// its next messages.
func (s *Service) lowerOffsets(r *request) error {
	meta, st := s.Log.Meta, s.Log.Storage.Store()
	for id := range r.queueIDs(order{}) {
		committed, _ := meta.Offsets.Query(r.Group, r.Topic, id) // read first: the queue only grows
		if committed <= st.MaxOffset(r.Topic, id) {
			continue
		}
		if end := st.NextOffset(r.Topic, id); committed > end {
			if _, err := meta.Commit(metadata.Offset{Group: r.Group, Topic: r.Topic, Queue: id, Offset: end}); err != nil {
				return err
			}
		}
	}
	return nil
}

// take leases the messages that a pop finds now. It returns once that is dispatched.
//
// If its first queue can fill the response, it locks only that lane, so the pops of a backlog run
// in parallel. An ordered pop may repeat an attempt, which it must find in any queue.
func (s *Service) take(ctx context.Context, r *request, invisible time.Duration) (*protocol.PopMessageResponse, error) {
	if r.isLite() {
		return s.takeLite(ctx, r, invisible)
	}
	order := s.orderOf(r)
	if p, _ := s.inspect(r, order.first, 0, 0); r.Queue != protocol.AllQueues || !r.ordered && p.end-p.start >= int64(r.limit+r.prefetch) {
		if resp, err := s.takeFrom(ctx, r, order, laneOf(order.first), invisible); !errors.Is(err, errOtherLane) {
			return resp, err
		}
	}
	return s.takeFrom(ctx, r, order, allLanes, invisible)
}

func (s *Service) takeFrom(ctx context.Context, r *request, order order, lanes laneSet, invisible time.Duration) (*protocol.PopMessageResponse, error) {
	lock := s.lockOf(r.Group, r.Topic, lanes)
	return s.deliver(ctx, r, lock, invisible, func() (*selection, error) { return s.chooseCurrent(ctx, r, order, lock) })
}

// chooseCurrent is choose after the records that may change its result. Acknowledgements make no
// difference to the new messages of an unordered pop, so those need not wait for their fsync.
func (s *Service) chooseCurrent(ctx context.Context, r *request, order order, lock lock) (*selection, error) {
	if !r.ordered && !s.isDispatched(lock.written()) {
		if err := s.awaitDispatched(ctx, lock.leased()); err != nil {
			return nil, err
		}
		sel, err := s.choose(r, order, lock.set, time.Now().UnixMilli())
		if err != nil || !sel.foundDue {
			return sel, err
		}
		s.release(sel)
	}
	if err := s.awaitDispatched(ctx, lock.written()); err != nil {
		return nil, err
	}
	return s.choose(r, order, lock.set, time.Now().UnixMilli())
}

// deliver leases what choose selects under the lock. It returns once that is dispatched.
func (s *Service) deliver(ctx context.Context, r *request, lock lock, invisible time.Duration,
	choose func() (*selection, error)) (resp *protocol.PopMessageResponse, _ error) {
	var written, popTime int64
	var changes []change
	if err := s.held(ctx, lock, func() error {
		if err := cmp.Or(ctx.Err(), s.check(r)); err != nil { // the topic may have been deleted meanwhile
			return err
		}
		sel, err := choose()
		if err != nil {
			return err
		}
		defer s.release(sel)
		now := time.Now()
		popTime = lock.popTime(now.UnixMilli(), sel.lastPopTime)
		if resp, err = s.response(r, sel, popTime, invisible); err == nil && r.authorize != nil {
			err = r.authorize(resp.Records)
		}
		if err != nil {
			return err
		}
		changes, err = s.appendLeases(r, sel, popTime, deadlineAfter(now, invisible))
		if len(changes) > 0 {
			written = lock.written()
		}
		return err
	}); err != nil {
		return nil, err
	}
	if err := s.awaitDispatched(ctx, written); err != nil {
		s.takeBack(lock, changes, popTime, written)
		return nil, err
	}
	return resp, nil
}

// appendLeases appends the changes of a selection, and returns them.
func (s *Service) appendLeases(r *request, sel *selection, popTime, deadline int64) ([]change, error) {
	changes := make([]change, 0, len(sel.queues))
	var retries, oldest int64
	for _, p := range sel.queues {
		for _, m := range p.messages {
			oldest = min(cmp.Or(oldest, m.record.Position()), m.record.Position())
			if m.deliveries > 1 {
				retries++
			}
		}
		s.Log.Meta.Offsets.TakeReset(p.Group, p.Topic, p.Queue) // Forget has applied it
		p.lease(r, popTime, deadline, sel.prefetched)
		if s.Log.Meta.KeepsUnconsumed() {
			p.pinToChange(0)
		}
		if len(p.leased) > 0 || p.hasEntries {
			changes = append(changes, p.change)
		} else { // only skipped messages, which a crash may repeat
			s.Log.Meta.Offsets.Advance(p.Group, p.Topic, p.Queue, p.next)
			s.Log.Env.Watch.Changed(p.Group)
		}
	}
	err := s.append(replication.Options{Purpose: store.ForDelivery, Serves: oldest, SyncLater: true}, changes)
	if err == nil && retries > 0 {
		s.Log.Stats.Group(r.Group, r.Topic).Retries.Add(retries)
	}
	return changes, err
}

// takeBack undoes the leases of a pop that has no response, so that they use up no attempt. It does not
// wait for the log, which has just failed to confirm the position written.
func (s *Service) takeBack(lock lock, changes []change, popTime, written int64) {
	ctx := s.Log.Env.Tasks.Context()
	if lock.acquire(ctx) != nil {
		return
	}
	defer lock.release()
	// Until then only acknowledgements can have followed, because all other changes wait for it.
	dispatched := s.isDispatched(written)
	if dispatched && s.awaitDispatched(ctx, lock.written()) != nil {
		return
	}
	var back []change
	for _, c := range changes {
		undo := change{Key: c.Key, next: c.next, attempt: c.attempt}
		s.State.viewAny(c.Key, func(q *queue) {
			if dispatched {
				undo.next, undo.attempt = q.next, q.attempt
			}
			for _, e := range c.leased {
				if now := q.find(e.offset); e.popTime == popTime && (!dispatched || now != nil && now.popTime == popTime) {
					e.deadline, e.suspended = time.Now().UnixMilli(), true
					undo.leased = append(undo.leased, e)
				}
			}
		})
		if len(undo.leased) > 0 {
			back = append(back, undo)
		}
	}
	if err := s.appendReceipts(back...); err != nil {
		s.Log.Env.Log.Warn("the messages of a failed pop use up an attempt", "group", changes[0].Group, "topic", changes[0].Topic, "err", err)
	}
}

// lease completes the change with the chosen messages.
func (p *picked) lease(r *request, popTime, deadline int64, prefetched bool) {
	if r.ordered && len(p.messages) > 0 {
		p.attempt = r.attemptID
	}
	leased := make([]entry, 0, len(p.messages)+len(p.leased))
	for i, m := range p.messages {
		e, attempts := m.entry, int(m.deliveries)
		if message.IsRetryTopic(p.Topic) { // it has failed with pulls before
			attempts += int(m.record.ReconsumeTimes())
		}
		e.popTime, e.deadline, e.last = popTime, deadline, attempts > r.retryLimit()
		e.changed = false
		e.suspended = prefetched
		e.behind = r.ordered && i > 0
		e.lasting = r.lasting
		e.counted = e.behind && r.countUntried
		leased = append(leased, e)
	}
	p.leased = append(leased, p.leased...)
	p.pinCompacted(r.topic, p.start)
}

// pinCompacted pins the entries from an offset on to the change itself if their topic is
// compacted. Its messages outlive the log.
func (c *change) pinCompacted(topic protocol.TopicConfig, from int64) {
	if topics.IsCompacted(topic.Attributes) {
		c.pinToChange(from)
	}
}

// pinToChange makes the entries from an offset on pin the record of this change, which pin 0 stands for, instead of
// their messages. It is for messages that compaction or the rules of KeepUnconsumed keep anyway, by copying
// them out of old log files. A pin at such a message would only block the deletion of its file.
func (c *change) pinToChange(from int64) {
	for i := range c.leased {
		if c.leased[i].offset >= from {
			c.leased[i].pin = 0
		}
	}
}

func (s *Service) response(r *request, sel *selection, popTime int64, invisible time.Duration) (*protocol.PopMessageResponse, error) {
	resp := &protocol.PopMessageResponse{PopTime: time.UnixMilli(popTime), Invisible: invisible,
		Remaining: sel.remaining, Records: make([][]byte, sel.count)}
	if sel.mayPrefetch {
		resp.MaxPrefetch = maxPrefetch
	}
	if r.retries != nil {
		resp.MaxReconsumeTimes = new(int32(min(r.retryLimit(), math.MaxInt32)))
	}
	if r.ordered {
		resp.ReviveQueueID = protocol.OrderedReviveQueueID
	}
	n := 0
	for _, p := range sel.queues {
		if len(p.messages) == 0 {
			continue
		}
		q := protocol.PoppedQueue{QueueID: p.Queue, StartOffset: p.start, Offsets: make([]int64, 0, len(p.messages))}
		for _, m := range p.messages {
			record := m.record
			if m.offset < p.start || !clientDerivesReceipt(p.Topic, record) {
				var err error
				if record, err = s.withReceipt(record, m.entry, protocol.Receipt{
					StartOffset: m.offset, PopTime: resp.PopTime, Invisible: invisible, ReviveQueueID: resp.ReviveQueueID,
					BrokerName: s.Log.Env.Name, QueueID: p.Queue, Offset: m.offset,
				}); err != nil {
					return nil, err
				}
			}
			if sel.byPriority { // in the order of the choice, not by queue
				n = m.index
			}
			q.Offsets, resp.Records[n] = append(q.Offsets, m.offset), record
			n++
		}
		resp.Queues = append(resp.Queues, q)
	}
	return resp, nil
}

// clientDerivesReceipt reports whether Java's client builds the right receipt for a first
// delivery. It misreads records of light queues and of a popped %RETRY% topic.
func clientDerivesReceipt(topic string, v message.View) bool {
	_, stale := message.PropertyBytes(v.Properties(), message.PropPopCK)
	return string(v.Topic()) == topic && !message.IsRetryTopic(topic) && !stale
}

// withReceipt returns a copy of a record that carries its receipt and counts its failed
// deliveries.
func (s *Service) withReceipt(v message.View, e entry, receipt protocol.Receipt) ([]byte, error) {
	props := message.AppendWithout(nil, string(v.Properties()), message.PropPopCK)
	return s.withFailures(v, max(e.deliveries-1, 0), e.failedAt, message.AppendProperty(props, message.PropPopCK, receipt.String()))
}

// withFailures returns a copy of a record with other properties, its failed deliveries counted, and the
// consumer's last error if the log still has it.
func (s *Service) withFailures(v message.View, failed int32, failedAt int64, props []byte) ([]byte, error) {
	if reason := s.errorAt(failedAt); reason != "" {
		props = []byte(message.WithLastError(string(props), reason))
	}
	return message.AppendRecord(nil, &message.Record{
		Topic: string(v.Topic()), QueueID: v.QueueID(), QueueOffset: v.QueueOffset(), Position: v.Position(), Flag: v.Flag(), SysFlag: v.SysFlag(),
		BornTime: v.BornTime(), BornHost: v.BornHost(), StoreTime: v.StoreTime(), StoreHost: v.StoreHost(),
		ReconsumeTimes: v.ReconsumeTimes() + failed, PreparedTransactionOffset: v.PreparedTransactionOffset(),
		Body: v.Body(), Properties: string(props), Accepted: true,
	})
}
