package consume

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/pocketmq/pocketmq/internal/client"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/protocol"
)

// Ack acknowledges popped messages. An invalid receipt does not affect the others.
func (c *Consumer) Ack(ctx context.Context, acks []protocol.Ack) error {
	r := c.run.Load()
	ctx, cancel := r.tasks.within(ctx)
	defer cancel()
	if err := r.acknowledge(ctx, acks); err != nil {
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
	receipt, err := r.changeInvisible(ctx, ack, d)
	if err != nil {
		return receipt, r.tasks.opError("change of an invisible time", err)
	}
	return receipt, nil
}

// acknowledge sends one request per broker.
func (r *run) acknowledge(ctx context.Context, acks []protocol.Ack) error {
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
		return r.callForReceipt(ctx, batch[0], sendOnly(req))
	})
}

func (r *run) changeInvisible(ctx context.Context, ack protocol.Ack, d time.Duration) (protocol.Receipt, error) {
	receipt := ack.Receipt
	err := r.callForReceipt(ctx, ack, func(ctx context.Context, conn protocol.Conn) error {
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
func (r *run) callForReceipt(ctx context.Context, ack protocol.Ack, f func(context.Context, protocol.Conn) error) error {
	const ackPatience = 10 * time.Second
	broker := ack.Receipt.BrokerName
	if _, known := r.cfg.client.MasterAddr(broker); !known {
		if _, err := r.brokers.route(ctx, ack.Topic, true, nil); err != nil {
			return err
		}
	}
	for began := time.Now(); ; {
		addr, _ := r.cfg.client.MasterAddr(broker)
		err := r.brokers.callMaster(ctx, broker, popTimeout, f)
		if !movedAway(err) || ctx.Err() != nil || time.Since(began) >= ackPatience {
			return err
		}
		if r.brokers.refresh(ctx, ack.Topic); !r.brokers.masterChanged(broker, addr) && node.Sleep(ctx, r.cfg.RouteRetry) != nil {
			return errors.Join(err, ctx.Err())
		}
	}
}

// retryLimit returns how often a message of h is retried before it becomes a dead letter.
// RocketMQ's brokers apply no limit to popped messages, so the consumer does.
func (r *run) retryLimit(ctx context.Context, h *heldQueue) int {
	if r.cfg.MaxReconsume != GroupMaximum {
		return r.cfg.MaxReconsume
	}
	r.table.mu.Lock()
	limit, at := h.pop.retryLimit, h.pop.retryLimitAt
	r.table.mu.Unlock()
	if at.IsZero() {
		limit = protocol.DefaultGroupConfig(r.cfg.Group).RetryMaxTimes
	} else if time.Since(at) < r.cfg.Rebalance {
		return limit
	}
	err := r.brokers.callMaster(ctx, h.queue.BrokerName, popTimeout, func(ctx context.Context, conn protocol.Conn) error {
		resp, err := protocol.Call(ctx, conn, &protocol.GetAllGroupConfigRequest{})
		if err != nil {
			return err
		}
		if i := slices.IndexFunc(resp.Groups, func(g protocol.GroupConfig) bool { return g.Name == r.cfg.Group }); i >= 0 {
			limit = resp.Groups[i].RetryMaxTimes
		}
		return nil
	})
	if err == nil || client.IsServerError(err) {
		r.table.mu.Lock()
		h.pop.retryLimit, h.pop.retryLimitAt = limit, time.Now()
		r.table.mu.Unlock()
	}
	return limit
}
