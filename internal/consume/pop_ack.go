package consume

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/pocketmq/pocketmq/internal/client"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// Ack acknowledges popped messages. An invalid receipt does not affect the others.
func (c *Consumer) Ack(ctx context.Context, acks []protocol.Ack) error {
	r := c.run.Load()
	ctx, cancel := r.tasks.within(ctx)
	defer cancel()
	if err := r.popper.acknowledge(ctx, acks); err != nil {
		return r.tasks.opError("ack", err)
	}
	for i := range acks {
		r.stats.countConsumed(acks[i].Topic, 1)
	}
	r.table.mu.Lock()
	defer r.table.mu.Unlock()
	r.stats.counters.Consumed += int64(len(acks))
	return nil
}

// ChangeInvisible hides a popped message for d from now on, and returns its new receipt.
func (c *Consumer) ChangeInvisible(ctx context.Context, ack protocol.Ack, d time.Duration) (protocol.Receipt, error) {
	r := c.run.Load()
	ctx, cancel := r.tasks.within(ctx)
	defer cancel()
	receipt, err := r.popper.changeInvisible(ctx, ack, d)
	return receipt, r.tasks.opError("invisible time change", err)
}

// acknowledge sends one request per broker.
func (pp *popper) acknowledge(ctx context.Context, acks []protocol.Ack) error {
	var batches [][]protocol.Ack
	for len(acks) > 0 {
		broker := acks[0].Receipt.BrokerName
		other := func(a protocol.Ack) bool { return a.Receipt.BrokerName != broker }
		own, rest := acks, []protocol.Ack(nil)
		if slices.ContainsFunc(acks, other) {
			own = slices.DeleteFunc(slices.Clone(acks), other)
			rest = slices.DeleteFunc(slices.Clone(acks), func(a protocol.Ack) bool { return !other(a) })
		}
		batches, acks = slices.AppendSeq(batches, slices.Chunk(own, protocol.MaxBatchAcks)), rest
	}
	return node.Each(batches, func(batch []protocol.Ack) error {
		var req protocol.Request = &protocol.BatchAckRequest{Acks: batch}
		if len(batch) == 1 {
			req = &protocol.AckMessageRequest{Ack: batch[0]}
		}
		return pp.callForReceipt(ctx, batch[0], sendOnly(req))
	})
}

func (pp *popper) changeInvisible(ctx context.Context, ack protocol.Ack, d time.Duration) (protocol.Receipt, error) {
	receipt := ack.Receipt
	err := pp.callForReceipt(ctx, ack, func(ctx context.Context, conn protocol.Conn) error {
		resp, err := protocol.Call(ctx, conn, &protocol.ChangeInvisibleTimeRequest{Ack: ack, Invisible: d})
		if err == nil {
			receipt = receipt.Changed(resp)
		}
		return err
	})
	return receipt, err
}

// callForReceipt runs f at the master that holds a popped message. A receipt stays valid
// across a failover, so f is repeated for ackPatience while there is no master.
func (pp *popper) callForReceipt(ctx context.Context, ack protocol.Ack, f func(context.Context, protocol.Conn) error) error {
	const ackPatience = 10 * time.Second
	broker := ack.Receipt.BrokerName
	if _, known := pp.cfg.client.MasterAddr(broker); !known {
		if _, err := pp.brokers.route(ctx, ack.Topic, true, nil); err != nil {
			return err
		}
	}
	for began := time.Now(); ; {
		addr, _ := pp.cfg.client.MasterAddr(broker)
		err := pp.brokers.callMaster(ctx, broker, popTimeout, f)
		if !movedAway(err) || ctx.Err() != nil || time.Since(began) >= ackPatience {
			return err
		}
		if pp.brokers.refresh(ctx, ack.Topic); !pp.brokers.masterChanged(broker, addr) && node.Sleep(ctx, pp.cfg.RouteRetry) != nil {
			return errors.Join(err, ctx.Err())
		}
	}
}

// retryLimit returns how often a message of h is retried before it becomes a dead letter.
// RocketMQ's brokers apply no limit to popped messages, so the consumer does.
func (pp *popper) retryLimit(ctx context.Context, h *heldQueue) int {
	if pp.cfg.MaxReconsume != GroupMaximum {
		return pp.cfg.MaxReconsume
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
		resp, err := protocol.Call(ctx, conn, &protocol.GetAllGroupConfigRequest{})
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
// its retry delay, or becomes a dead letter. If a request fails, the broker redelivers the message
// after its invisible time.
func (pp *popper) settle(b popBatch, handlerErr error) (consumed, failed int64) {
	v := judge(handlerErr, len(b.msgs))
	acks := make([]protocol.Ack, v.done)
	for i := range acks {
		acks[i] = pp.ackOf(b.h, b.msgs[i])
	}
	if err := pp.acknowledge(pp.tasks.settleCtx, acks); err != nil {
		pp.log.Warn("consumed messages were not acknowledged and may be redelivered", "queue", b.h.queue, "messages", len(acks), "error", err)
	} else {
		consumed = int64(len(acks))
	}
	rest := b.msgs[v.done:]
	if len(rest) == 0 || pp.tasks.handlerCtx.Err() != nil {
		pp.reveal(b.h, rest)
		return consumed, 0
	}
	pp.log.Warn("popped messages failed", "queue", rest[0].queue(b.h.queue.Topic), "offset", rest[0].Receipt.Offset, "messages", len(rest), "attempt", rest[0].retries+1, v.logAttr(rest[0].retries), "error", handlerErr)
	limit := pp.retryLimit(pp.tasks.settleCtx, b.h)
	for _, p := range rest {
		var err error
		if v.dead || p.retries >= limit {
			err = pp.deadLetter(b.h, p, p.retries+1, handlerErr)
		} else {
			_, err = pp.changeInvisible(pp.tasks.settleCtx, pp.ackOf(b.h, p), pp.retryDelay(v.level, p.retries))
		}
		if err != nil {
			pp.log.Warn("a failed message is redelivered after its invisible time", "queue", p.queue(b.h.queue.Topic), "offset", p.Receipt.Offset, "error", err)
			continue
		}
		pp.table.mu.Lock()
		pp.stats.counters.SentBack++
		pp.table.mu.Unlock()
	}
	return consumed, int64(len(rest))
}

// deadLetter stores p as a dead letter and acknowledges it. It prefers a send to a send-back,
// which would take the count of failures from the stored record.
func (pp *popper) deadLetter(h *heldQueue, p Popped, failures int, cause error) error {
	record := message.View(p.record)
	req := fallback(pp.cfg, record, failures-1-int(record.ReconsumeTimes()), -1)
	req.Properties = message.WithLastError(req.Properties, reasonOf(cause))
	if err := pp.redelivery.sendToRetry(pp.tasks.settleCtx, "", req); err != nil {
		if err := pp.redelivery.sendBack(pp.tasks.settleCtx, p.queue(h.queue.Topic), p.taken(), 0, true, cause); err != nil {
			return err
		}
	}
	return pp.acknowledge(pp.tasks.settleCtx, []protocol.Ack{pp.ackOf(h, p)})
}

// withinRetryLimit returns the messages of b that may be delivered again. The others have
// used up their retries by expiring, and become dead letters.
func (pp *popper) withinRetryLimit(b popBatch) []Popped {
	return slices.DeleteFunc(b.msgs, func(p Popped) bool {
		if p.retries == 0 || p.retries <= pp.retryLimit(pp.tasks.settleCtx, b.h) {
			return false
		}
		if err := pp.deadLetter(b.h, p, p.retries, errExpired); err != nil {
			pp.log.Warn("dead letter not stored, the message will be popped again", "queue", p.queue(b.h.queue.Topic), "offset", p.Receipt.Offset, "error", err)
		}
		return true
	})
}

// retryDelay returns the delay of level or, for level 0, the one that a send-back would get.
func (pp *popper) retryDelay(level, retries int) time.Duration {
	return pp.cfg.DelayLevels[min(delayLevel(level, retries), len(pp.cfg.DelayLevels))-1]
}

// reveal ends the invisible time of messages that this member will not finish.
func (pp *popper) reveal(h *heldQueue, msgs []Popped) {
	for _, p := range msgs {
		if _, err := pp.changeInvisible(pp.tasks.settleCtx, pp.ackOf(h, p), time.Millisecond); err != nil {
			pp.log.Debug("unfinished messages are redelivered after their invisible time", "queue", h.queue, "error", err)
			return
		}
	}
}
