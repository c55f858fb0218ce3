package consume

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/pocketmq/pocketmq/internal/client"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/internal/rocketmq/lite"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// settling runs a request with which the application settles popped messages. Shutdown waits for
// it, and Close cancels it.
func (c *Consumer) settling(ctx context.Context, op string, request func(context.Context, *run) error) error {
	r := c.run.Load()
	if !r.tasks.begin() {
		return r.cfg.opError(op, protocol.ErrClosed)
	}
	defer r.tasks.done()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(r.tasks.handlerCtx, cancel)()
	return r.tasks.opError(op, request(ctx, r))
}

// Ack acknowledges popped messages. An invalid receipt does not affect the others.
func (c *Consumer) Ack(ctx context.Context, acks []protocol.Ack) error {
	return c.settling(ctx, "ack", func(ctx context.Context, r *run) error {
		if _, err := r.popper.acknowledge(ctx, acks, ackAtOnce); err != nil {
			return err
		}
		for first, i := 0, 1; i <= len(acks); i++ {
			if i == len(acks) || acks[i].Topic != acks[first].Topic {
				r.stats.countConsumed(acks[first].Topic, i-first)
				first = i
			}
		}
		r.table.mu.Lock()
		defer r.table.mu.Unlock()
		r.stats.counters.Consumed += int64(len(acks))
		return nil
	})
}

// ChangeInvisible hides a popped message for d from now on, and returns its new receipt.
func (c *Consumer) ChangeInvisible(ctx context.Context, ack protocol.Ack, d time.Duration) (protocol.Receipt, error) {
	receipt := ack.Receipt
	err := c.settling(ctx, "invisible time change", func(ctx context.Context, r *run) (err error) {
		receipt, err = r.popper.changeInvisible(ctx, protocol.ChangeInvisibleTimeRequest{Ack: ack, Invisible: d})
		return err
	})
	return receipt, err
}

// DeadLetterPopped stores m as a dead letter and acknowledges it. It returns the latest receipt.
func (c *Consumer) DeadLetterPopped(ctx context.Context, ack protocol.Ack, m *message.Ext, cause error) (protocol.Receipt, error) {
	err := c.settling(ctx, "dead letter", func(ctx context.Context, r *run) (err error) {
		pp := r.popper
		if pp.batchOf(ack) != nil {
			const why = "the broker stores the message in a batch, and would copy all of it; send it to another topic instead"
			return protocol.Tagged(why, protocol.ErrNotSupported)
		}
		// This checks the receipt, and keeps the message from expiring during the next two requests.
		// The send-back counts the attempt.
		hold := protocol.ChangeInvisibleTimeRequest{Ack: ack, Invisible: 2 * (ackPatience + popTimeout), Suspend: true}
		if ack.Receipt, err = pp.changeRecord(ctx, hold); err != nil {
			return err
		}
		back := &protocol.ConsumerSendMsgBackRequest{Group: ack.Group, Position: m.CommitLogOffset, DelayLevel: -1,
			MsgID: m.MsgID, Topic: m.Topic, LastError: reasonOf(cause)}
		if err := pp.callForReceipt(ctx, ack, sendOnly(back)); err != nil {
			return err
		}
		_, err = pp.acknowledge(ctx, []protocol.Ack{ack}, ackAtOnce)
		return err
	})
	return ack.Receipt, err
}

// retryMark in the ReviveQueueID of a receipt means that it is for the group's retry topic. Users
// acknowledge with the message's original topic. No broker sees the mark.
const retryMark = 1 << 30

// atBroker returns an Ack as its broker knows it.
func (pp *popper) atBroker(a protocol.Ack) protocol.Ack {
	if a.Receipt.ReviveQueueID&retryMark != 0 {
		a.Topic, a.Receipt.ReviveQueueID = pp.cfg.retryTopic, a.Receipt.ReviveQueueID&^retryMark
	}
	return a
}

// ready reports whether acks can be sent to one broker as they are.
func (pp *popper) ready(acks []protocol.Ack) bool {
	for i := range acks {
		if r := &acks[i].Receipt; r.ReviveQueueID&retryMark != 0 || r.BrokerName != acks[0].Receipt.BrokerName {
			return false
		}
	}
	pp.table.mu.Lock()
	defer pp.table.mu.Unlock()
	return len(pp.inner.byItem) == 0
}

// ackUrgency is how soon the broker must respond to an acknowledgement.
type ackUrgency uint8

const (
	ackAtOnce     ackUrgency = iota
	ackDeferrable            // see protocol.AckMessageRequest
)

// acknowledge sends one request per broker, if mayBatch allows it. With ErrInvalidReceipt, refused counts those receipts.
func (pp *popper) acknowledge(ctx context.Context, acks []protocol.Ack, urgency ackUrgency) (refused int, _ error) {
	if len(acks) == 0 {
		return 0, nil
	}
	if !pp.ready(acks) {
		acks = pp.wholeRecords(acks)
		for i := range acks {
			acks[i] = pp.atBroker(acks[i])
		}
		slices.SortStableFunc(acks, func(a, b protocol.Ack) int { return cmp.Compare(a.Receipt.BrokerName, b.Receipt.BrokerName) })
	}
	var batches [][]protocol.Ack
	for len(acks) > 0 {
		n := 1
		for n < min(len(acks), protocol.MaxBatchAcks) && acks[n].Receipt.BrokerName == acks[0].Receipt.BrokerName {
			n++
		}
		batches, acks = append(batches, acks[:n]), acks[n:]
	}
	var invalid atomic.Int64
	deferrable := urgency == ackDeferrable
	err := node.Each(batches, func(batch []protocol.Ack) (err error) {
		if len(batch) > 1 && pp.mayBatch(batch) {
			err = pp.callForReceipt(ctx, batch[0], func(ctx context.Context, conn protocol.Conn) error {
				resp, err := protocol.Call(ctx, conn, &protocol.BatchAckRequest{Acks: batch, Deferrable: deferrable})
				if resp != nil {
					invalid.Add(int64(len(resp.Refused)))
				}
				return err
			})
			if client.ErrorCode(err) != protocol.RequestCodeNotSupported { // RocketMQ serves it from 5.1.3
				return err
			}
		}
		var first error
		for _, a := range batch {
			err := pp.callForReceipt(ctx, a, sendOnly(&protocol.AckMessageRequest{Ack: a, Deferrable: deferrable}))
			if client.Classify(err).MasterMayHaveChanged() {
				return err
			}
			first = cmp.Or(first, err)
			if err != nil {
				invalid.Add(1)
			}
		}
		return first
	})
	return int(invalid.Load()), err
}

// mayBatch reports whether the receipts of one broker can share a request. RocketMQ 5.1.3 reports
// success for ordered receipts in a batch, and commits none. A pop does not reveal the version.
func (pp *popper) mayBatch(acks []protocol.Ack) bool {
	isOrdered := func(a protocol.Ack) bool { return a.Receipt.ReviveQueueID == protocol.OrderedReviveQueueID }
	if !slices.ContainsFunc(acks, isOrdered) {
		return true
	}
	pp.table.mu.Lock()
	defer pp.table.mu.Unlock()
	return pp.isPocketMQ[acks[0].Receipt.BrokerName]
}

// acknowledgeConsumed acknowledges and counts the messages that a handler has consumed; see persist.
func (pp *popper) acknowledgeConsumed(ctx context.Context, h *heldQueue, acks []protocol.Ack, urgency ackUrgency) settlement {
	return pp.persist(ctx, h, func(ctx context.Context) error {
		err := pp.acknowledgeAndCount(ctx, acks, urgency)
		if !lacksSpace(err) {
			return err
		}
		one := func(ctx context.Context, ack protocol.Ack) error {
			return pp.acknowledgeAndCount(ctx, []protocol.Ack{ack}, ackAtOnce)
		}
		for _, ack := range acks {
			pp.outcomes.add(h, &pp.newOutcome(h, ack, outcomeAck, one).handlerOutcome, err)
		}
		return errOutcomeWaits
	})
}

func (pp *popper) acknowledgeAndCount(ctx context.Context, acks []protocol.Ack, urgency ackUrgency) error {
	refused, err := pp.acknowledge(ctx, acks, urgency)
	if err == nil || refused > 0 && !client.Classify(err).MasterMayHaveChanged() {
		pp.count(&pp.stats.counters.Consumed, len(acks)-refused)
	}
	return err
}

func (pp *popper) count(counter *int64, n int) {
	pp.table.mu.Lock()
	defer pp.table.mu.Unlock()
	*counter += int64(n)
}

// changeInvisible returns the new receipt, or the old one with an error. For a message of an inner
// batch it changes the whole record, and the message keeps its receipt.
func (pp *popper) changeInvisible(ctx context.Context, q protocol.ChangeInvisibleTimeRequest) (protocol.Receipt, error) {
	receipt := q.Receipt
	if batch := pp.batchOf(q.Ack); batch != nil {
		return receipt, pp.changeBatch(ctx, batch, q)
	}
	return pp.changeRecord(ctx, q)
}

func (pp *popper) changeRecord(ctx context.Context, q protocol.ChangeInvisibleTimeRequest) (protocol.Receipt, error) {
	receipt := q.Receipt
	q.Ack = pp.atBroker(q.Ack)
	began, wanted := time.Now(), q.Invisible
	err := pp.callForReceipt(ctx, q.Ack, func(ctx context.Context, conn protocol.Conn) error {
		if waited := time.Since(began); waited >= popBackoff { // for a master
			q.Invisible = max(wanted-waited, min(wanted, time.Millisecond))
		}
		resp, err := protocol.Call(ctx, conn, &q)
		if err == nil {
			resp.ReviveQueueID |= receipt.ReviveQueueID & retryMark
			receipt = receipt.Changed(resp)
		}
		return err
	})
	return receipt, err
}

const ackPatience = 10 * time.Second

// callForReceipt runs f at the master that holds a popped message. A receipt stays valid
// across a failover, so f is repeated for ackPatience while there is no master.
func (pp *popper) callForReceipt(ctx context.Context, ack protocol.Ack, f func(context.Context, protocol.Conn) error) error {
	broker, topic := ack.Receipt.BrokerName, lite.Topic(ack.Topic).Owner()
	if _, known := pp.cfg.client.MasterAddr(broker); !known {
		if _, err := pp.brokers.route(ctx, topic, true, nil); err != nil {
			return err
		}
	}
	for began, pause := time.Now(), popBackoff; ; pause = min(2*pause, pp.cfg.RouteRetry) {
		addr, _ := pp.cfg.client.MasterAddr(broker)
		err := pp.brokers.callMaster(ctx, broker, popTimeout, f)
		if !client.Classify(err).MasterMayHaveChanged() || ctx.Err() != nil || time.Since(began) >= ackPatience {
			return err
		}
		pp.brokers.refresh(ctx, topic)
		if !pp.brokers.masterChanged(broker, addr) && node.Sleep(ctx, pause) != nil {
			return errors.Join(err, ctx.Err())
		}
	}
}

// retryLimit returns how often p is retried before it becomes a dead letter. PocketMQ's broker
// reports the limit with the pop. RocketMQ's applies none, and has to be queried for the group's.
func (pp *popper) retryLimit(ctx context.Context, h *heldQueue, p Popped) int {
	if p.limit != nil {
		return int(*p.limit)
	}
	if limit := pp.cfg.retryLimit(); limit != GroupMaximum {
		return limit
	}
	pp.table.mu.Lock()
	limit, at := h.pop.retryLimit, h.pop.retryLimitAt
	pp.table.mu.Unlock()
	if at.IsZero() {
		limit = protocol.DefaultGroupConfig(pp.cfg.Group).RetryMaxTimes
	} else if time.Since(at) < pp.cfg.Rebalance {
		return limit
	}
	err := pp.brokers.callMaster(ctx, h.queue.BrokerName, popTimeout, func(ctx context.Context, conn protocol.Conn) error {
		one, err := protocol.Call(ctx, conn, &protocol.GetGroupConfigRequest{Group: pp.cfg.Group})
		if err == nil {
			limit = one.Config.RetryMaxTimes
		}
		if !client.IsServerError(err) && !errors.Is(err, protocol.ErrNotSupported) {
			return err
		}
		resp, err := protocol.Call(ctx, conn, &protocol.GetAllGroupConfigRequest{}) // it needs an administrator
		if err != nil {
			return err
		}
		if i := slices.IndexFunc(resp.Groups, func(g protocol.GroupConfig) bool { return g.Name == pp.cfg.Group }); i >= 0 {
			limit = resp.Groups[i].RetryMaxTimes
		}
		return nil
	})
	if err == nil || client.IsServerError(err) {
		pp.table.mu.Lock()
		h.pop.retryLimit, h.pop.retryLimitAt = limit, time.Now()
		pp.table.mu.Unlock()
	}
	return limit
}

// settle acknowledges the messages that the handler consumed. A failed message stays invisible for
// its retry delay, or becomes a dead letter. After the handlers were cancelled, it is handed back.
// settle reports whether all messages are finished.
func (pp *popper) settle(b *popBatch, handlerErr error) (finished bool) {
	v, h := judge(handlerErr, len(b.msgs)), b.h
	ctx, cancelled := pp.tasks.settleCtx, pp.tasks.handlerCtx.Err() != nil
	if cancelled { // Close waits longer for a handler than for settleCtx
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(pp.tasks.lateCtx, min(leaveTimeout, pp.cfg.CloseTimeout/2))
		defer cancel()
	}
	rest := b.msgs[v.done:]
	// The next batch of an ordered queue follows only once the acknowledgement is stored. For a lite topic,
	// the broker ensures that.
	shares := !pp.cfg.popsOneQueue() && (pp.cfg.AckEach == nil || !pp.cfg.AckEach())
	if len(rest) == 0 && !cancelled && shares {
		pp.acknowledgeShared(ctx, h, b.msgs)
		return true
	}
	acks := make([]protocol.Ack, v.done)
	for i := range acks {
		acks[i] = pp.ackOf(b.msgs[i])
	}
	earlier := settlementStored // the worst of the messages so far
	if v.done > 0 {
		earlier = pp.acknowledgeConsumed(ctx, h, acks, ackAtOnce)
	}
	if len(rest) == 0 {
		return earlier == settlementStored
	}
	if cancelled {
		pp.handBack(ctx, h, rest)
		return false
	}
	rest, notTried := rest[:len(rest)-v.untried], rest[len(rest)-v.untried:]
	pp.count(&pp.stats.counters.Failed, len(rest))
	limit := pp.retryLimit(ctx, h, rest[0])
	ordered := pp.cfg.popsInOrder(h.queue.Topic)
	// In an ordered queue only the first unfinished message has used up an attempt.
	isUntried := func(i int) bool { return ordered && i > 0 && (earlier == settlementUnknown || !v.dead) }
	isFinal := func(i int) bool { return !isUntried(i) && v.isFinal(rest[i].retries, limit) }
	pp.logFailed(h, rest, isFinal, v, handlerErr)
	for i, p := range rest {
		untried, final := isUntried(i), isFinal(i)
		copied := final || !ordered && client.IsBatchItem(p.record) // a change would repeat the whole record
		switch {
		case copied:
			o := pp.copyOutcome(h, p, verdict{level: v.level, due: v.due, dead: final}, handlerErr)
			earlier = max(earlier, pp.storeOutcome(ctx, h, o))
			continue
		case untried:
			pp.storeOutcome(ctx, h, pp.delayOutcome(h, p, v, protocol.ChangeInvisibleTimeRequest{Suspend: !client.IsBatchItem(p.record)}))
		default:
			pp.storeOutcome(ctx, h, pp.delayOutcome(h, p, v, protocol.ChangeInvisibleTimeRequest{LastError: reasonOf(handlerErr)}))
		}
		earlier = settlementUnknown
	}
	var whole []Popped
	for _, p := range notTried {
		if client.IsBatchItem(p.record) { // a hand-back would repeat the dead letter of its record
			earlier = max(earlier, pp.storeOutcome(ctx, h, pp.copyOutcome(h, p, verdict{level: 1}, handlerErr)))
		} else {
			whole = append(whole, p)
		}
	}
	if len(whole) > 0 {
		pp.handBack(ctx, h, whole)
		return false
	}
	return earlier == settlementStored
}

// logFailed logs the messages of a failed call: those that become dead letters, and the others.
func (pp *popper) logFailed(h *heldQueue, msgs []Popped, isFinal func(i int) bool, v verdict, err error) {
	var dead, retried failedMessages
	for i, p := range msgs {
		if isFinal(i) {
			dead.add(p.Receipt.Offset, p.retries)
		} else {
			retried.add(p.Receipt.Offset, p.retries)
		}
	}
	const failed = "popped messages failed"
	delay := pp.retryDelay(h, v, retried.retries).Round(time.Millisecond)
	pp.failures.warnFailed(failed, msgs[0].queue(), dead, slog.Bool("deadLetter", true), err)
	pp.failures.warnFailed(failed, msgs[0].queue(), retried, slog.Duration("delay", delay), err)
}

// delayOutcome hides a failed message until its retry. It completes the request q.
func (pp *popper) delayOutcome(h *heldQueue, p Popped, v verdict, q protocol.ChangeInvisibleTimeRequest) *poppedOutcome {
	retries := p.retries
	return pp.newOutcome(h, pp.ackOf(p), outcomeChange, func(ctx context.Context, ack protocol.Ack) error {
		q.Ack, q.Invisible = ack, pp.retryDelay(h, v, retries)
		_, err := pp.changeInvisible(ctx, q)
		if err == nil {
			pp.count(&pp.stats.counters.SentBack, 1)
		}
		return err
	})
}

// passOnOutcome leaves a retry to the other members, without using up an attempt.
func (pp *popper) passOnOutcome(h *heldQueue, p Popped) *poppedOutcome {
	delay := pp.retryDelay(h, verdict{level: foreignLevel}, 0)
	return pp.newOutcome(h, pp.ackOf(p), outcomeChange, func(ctx context.Context, ack protocol.Ack) error {
		_, err := pp.changeInvisible(ctx, protocol.ChangeInvisibleTimeRequest{Ack: ack, Invisible: delay, Suspend: true})
		return err
	})
}

// copyOutcome stores a failed message as a dead letter or a retry, and then acknowledges it.
func (pp *popper) copyOutcome(h *heldQueue, p Popped, v verdict, cause error) *poppedOutcome {
	copied := false
	o := pp.newOutcome(h, pp.ackOf(p), outcomeCopy, func(ctx context.Context, ack protocol.Ack) error {
		if !copied {
			if err := pp.copyToRetry(ctx, p, v, cause); err != nil {
				return err
			}
			copied = true
		}
		_, err := pp.acknowledge(ctx, []protocol.Ack{ack}, ackAtOnce)
		if err == nil {
			pp.count(&pp.stats.counters.SentBack, 1)
		}
		return err
	})
	o.dead, o.bytes = v.dead, int64(len(p.record))
	return o
}

// persist runs a request that settles messages of h. After a temporary error, it is repeated in the
// background until the messages are visible, and for at most leaveTimeout after halt.
func (pp *popper) persist(ctx context.Context, h *heldQueue, request func(context.Context) error) settlement {
	err := request(ctx)
	switch {
	case err == nil:
		return settlementStored
	case errors.Is(err, errOutcomeWaits):
		return settlementWaiting
	case !worthRepeating(err):
		pp.reportUnstored(h, err)
		return settlementUnknown
	}
	pp.tasks.spawn(func() {
		ctx, cancel := context.WithTimeout(pp.tasks.settleCtx, pp.cfg.Invisible)
		defer cancel()
		defer context.AfterFunc(pp.tasks.ctx, func() { time.AfterFunc(leaveTimeout, cancel) })()
		for worthRepeating(err) && node.Sleep(ctx, pp.cfg.RouteRetry) == nil {
			if err = request(ctx); err == nil || errors.Is(err, errOutcomeWaits) {
				return
			}
		}
		pp.reportUnstored(h, err)
	})
	return settlementUnknown
}

func (pp *popper) reportUnstored(h *heldQueue, err error) {
	pp.failures.Warn("the result of popped messages was not stored, they are redelivered after their invisible time", "queue", h.queue, "error", err)
}

// worthRepeating reports whether an acknowledgement or a change of a receipt may succeed later.
func worthRepeating(err error) bool {
	failure := client.Classify(err)
	return failure.MasterMayHaveChanged() || failure.Has(client.DiskFull|client.Overloaded)
}

// copyToRetry stores p as a dead letter or a retry. At RocketMQ's broker, which reports no limit, it
// prefers a send for a dead letter: a send-back takes the count of failures from the stored record.
func (pp *popper) copyToRetry(ctx context.Context, p Popped, v verdict, cause error) error {
	if !v.dead {
		return pp.redelivery.sendBack(ctx, p.queue(), p.taken(), v, cause)
	}
	t := p.taken()
	t.attempts = int32(p.retries) - message.View(p.record).ReconsumeTimes()
	if p.limit == nil && pp.redelivery.sendToRetry(ctx, "", nil, pp.redelivery.fallbackFor(t, v, cause)) == nil {
		return nil
	}
	return pp.redelivery.sendBack(ctx, p.queue(), t, v, cause)
}

// retryDelay returns the delay that v requests, or else the one that a send-back would get.
func (pp *popper) retryDelay(h *heldQueue, v verdict, retries int) time.Duration {
	if pp.cfg.Orderly && pp.cfg.popsInOrder(h.queue.Topic) {
		return cmp.Or(v.wait(), pp.cfg.OrderlySuspend)
	}
	return cmp.Or(v.wait(), pp.cfg.DelayLevels[min(delayLevel(v.level, retries), len(pp.cfg.DelayLevels))-1])
}

// handBack returns messages that this member will not finish. They use up no attempt.
func (pp *popper) handBack(ctx context.Context, h *heldQueue, msgs []Popped) {
	pp.persist(ctx, h, func(ctx context.Context) (err error) {
		for ; len(msgs) > 0; msgs = msgs[1:] {
			failure := pp.requestHandBack(ctx, pp.handBackRequest(msgs[0]))
			if worthRepeating(failure) {
				return failure
			}
			err = cmp.Or(err, failure)
		}
		return err
	})
}

// requestHandBack accepts an invalid receipt: that message is no longer this member's.
func (pp *popper) requestHandBack(ctx context.Context, q protocol.ChangeInvisibleTimeRequest) error {
	if _, err := pp.changeInvisible(ctx, q); !errors.Is(err, protocol.ErrInvalidReceipt) {
		return err
	}
	return nil
}

func (pp *popper) handBackRequest(p Popped) protocol.ChangeInvisibleTimeRequest {
	return protocol.ChangeInvisibleTimeRequest{Ack: pp.ackOf(p), Invisible: time.Millisecond, Suspend: true}
}
