package consume

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/pocketmq/pocketmq/internal/client"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// A popped queue is held like a pulled one, but prefetches nothing, because the invisible
// time of a message runs from its pop. Its loop only waits for the broker's notification
// and then lists the queue as ready. A free worker, or a caller of Receive, sends the pop.

const (
	// popTimeout limits a pop, an acknowledgement or a change of the invisible time.
	popTimeout = 5 * time.Second
	// popBackoff is the first pause after pops that made no progress.
	popBackoff = 10 * time.Millisecond
)

// popState is what the engine knows of a popped queue. Guarded by queueTable.mu.
type popState struct {
	available bool  // a pop may receive messages; otherwise the loop waits for that
	busy      bool  // a worker's pop is in flight
	fruitless int   // consecutive pops that received nothing and left remaining unchanged
	remaining int64 // of the last pop
	failing   bool  // only the first failure of a series is a warning

	retryLimit   int // the group's setting at this broker
	retryLimitAt time.Time
}

// Popped is a popped message. It keeps what settling it needs, since a handler may modify Msg.
type Popped struct {
	Msg     *message.Ext
	Receipt protocol.Receipt
	record  []byte // read-only
	retries int
}

// popQueues returns a route's share for a member that pops everything: one entry per broker.
func popQueues(route *client.Route) []message.Queue {
	queues := slices.Clone(route.Subscribe)
	for i := range queues {
		queues[i].QueueID = protocol.AllQueues
	}
	return slices.Compact(queues)
}

// preparePop checks that q's broker serves POP, and commits the start offsets that From
// calls for. Pops then ask for the oldest message of any queue without an offset.
func (r *run) preparePop(ctx context.Context, rd *round, route *client.Route, q message.Queue, sub subscription) error {
	for _, one := range route.Subscribe {
		covered := one == q || q.QueueID == protocol.AllQueues && one.BrokerName == q.BrokerName
		if covered && r.startFrom(one, sub).policy != protocol.ConsumeFromFirst {
			if _, err := r.startOffset(ctx, rd, one, sub); err != nil {
				return err
			}
		}
	}
	_, err := r.notification(ctx, q, 0)
	if client.ErrorCode(err) == protocol.RequestCodeNotSupported {
		return fmt.Errorf("%s has no POP, which needs RocketMQ 5: %w", q.BrokerName, err)
	}
	return err
}

// notification waits up to poll until q has messages for the group.
func (r *run) notification(ctx context.Context, q message.Queue, poll time.Duration) (has bool, err error) {
	err = r.brokers.callMaster(ctx, q.BrokerName, poll+popTimeout, func(ctx context.Context, conn protocol.Conn) error {
		resp, err := protocol.Call(ctx, conn, &protocol.NotificationRequest{
			Group: r.cfg.Group, Topic: q.Topic, QueueID: q.QueueID, Poll: poll, Order: r.cfg.PopInOrder,
		})
		has = err == nil && resp.HasMessages
		return err
	})
	return has, err
}

// popLoop makes h available whenever its broker has messages, until ctx ends.
func (r *run) popLoop(ctx context.Context, h *heldQueue) {
	for ctx.Err() == nil {
		r.table.mu.Lock()
		available, fruitless := h.pop.available, h.pop.fruitless
		r.table.mu.Unlock()
		if available {
			select {
			case <-h.room:
			case <-ctx.Done():
			}
			continue
		}
		if fruitless > 1 { // the broker may announce messages that it does not deliver
			_ = node.Sleep(ctx, min(popBackoff<<min(fruitless-2, 10), r.cfg.PullErrorDelay))
		}
		if wait := r.awaitMessages(ctx, h); wait > 0 {
			_ = node.Sleep(ctx, wait)
		}
	}
}

// awaitMessages sends one long poll. It returns how long to wait before the next.
func (r *run) awaitMessages(ctx context.Context, h *heldQueue) time.Duration {
	turn, cancel := context.WithCancel(ctx)
	defer cancel()
	began := time.Now()
	addr, _ := r.cfg.client.MasterAddr(h.queue.BrokerName)
	r.table.mu.Lock()
	h.lastPull, h.pulling, h.forMaster, h.cancelPull = began, true, addr, cancel // for followMasters
	r.table.mu.Unlock()
	has, err := r.notification(turn, h.queue, r.cfg.PullSuspend)
	r.table.mu.Lock()
	h.pulling = false
	if has || final(err) { // the pop then reports the refusal to its caller
		h.pop.available = true
		r.table.offerLocked(h)
	}
	r.table.mu.Unlock()
	switch {
	case turn.Err() != nil:
		return 0
	case err != nil:
		if r.popFailed(ctx, h, err); r.brokers.masterChanged(h.queue.BrokerName, addr) {
			return 0
		}
		return r.cfg.PullErrorDelay
	case !has && time.Since(began) < r.cfg.PullSuspend/2: // not held, so asking again at once would spin
		return min(r.cfg.RebalanceRetry, r.cfg.PullErrorDelay)
	}
	return 0
}

// popFailed logs a failed request for h, and looks for a newer route if that may help.
func (r *run) popFailed(ctx context.Context, h *heldQueue, err error) {
	r.table.mu.Lock()
	first := !h.pop.failing
	h.pop.failing = true
	r.table.mu.Unlock()
	log := r.log.Debug
	if first {
		log = r.log.Warn
	}
	log("pop failed, trying again", "queue", h.queue, "error", err)
	if movedAway(err) || errors.Is(err, protocol.ErrNoRoute) {
		r.brokers.refresh(ctx, h.queue.Topic)
	}
}

// movedAway reports whether err suggests that the broker group has another master now.
func movedAway(err error) bool {
	return err != nil && (!client.IsServerError(err) || errors.Is(err, protocol.ErrNotMaster))
}

// poppableLocked reports whether h, which came off the ready list, may be popped now.
func (h *heldQueue) poppableLocked() bool {
	return h.pop.available && !h.pop.busy && !h.blocked && !h.pq.gone
}

// popOnce receives up to most messages of h without waiting for any. Messages that the
// exact tag filter rejects are acknowledged, and undecodable ones become dead letters.
func (r *run) popOnce(ctx context.Context, h *heldQueue, most int, invisible time.Duration) ([]Popped, error) {
	r.table.mu.Lock()
	f := h.filter
	r.table.mu.Unlock()
	var resp *protocol.PopMessageResponse
	began := time.Now()
	err := r.brokers.callMaster(ctx, h.queue.BrokerName, popTimeout, func(ctx context.Context, conn protocol.Conn) (err error) {
		resp, err = protocol.Call(ctx, conn, &protocol.PopMessageRequest{
			Group: r.cfg.Group, Topic: h.queue.Topic, QueueID: h.queue.QueueID, MaxMessages: min(most, protocol.MaxPopMessages),
			Invisible: invisible, Expression: f.expression(), ExpressionType: f.expressionType(), Order: r.cfg.PopInOrder,
		})
		return err
	})
	r.popEnded(h, resp, err)
	if err != nil {
		if ctx.Err() == nil {
			r.popFailed(ctx, h, err)
		}
		return nil, err
	}

	msgs := make([]Popped, 0, len(resp.Records))
	var finished []protocol.Ack
	for _, record := range resp.Records {
		p, undecodable, err := r.decoder.decodePopped(h.queue, resp, record)
		switch {
		case err != nil: // without a receipt it returns after its invisible time
			r.log.Error("a popped message cannot be read", "queue", h.queue, "error", err)
		case undecodable != nil:
			if r.redelivery.setAside(ctx, p.queue(h.queue.Topic), p.taken(), undecodable) == nil {
				finished = append(finished, r.ackOf(h, p))
			}
		case !f.Tags.MatchTag(p.Msg.Tag):
			finished = append(finished, r.ackOf(h, p))
		default:
			msgs = append(msgs, p)
		}
	}
	if err := r.acknowledge(ctx, finished); err != nil {
		r.log.Warn("skipped messages were not acknowledged and are popped again", "queue", h.queue, "error", err)
	}
	r.stats.countPull(h.queue.Topic, len(msgs), time.Since(began))
	r.table.mu.Lock()
	r.stats.counters.Received += int64(len(msgs))
	r.table.mu.Unlock()
	return msgs, nil
}

// popEnded hands h back to its loop, unless the broker has more messages.
func (r *run) popEnded(h *heldQueue, resp *protocol.PopMessageResponse, err error) {
	r.table.mu.Lock()
	p := h.pop
	p.busy, p.available = false, false
	if p.fruitless++; err == nil {
		if len(resp.Records) > 0 || resp.Remaining != p.remaining {
			p.fruitless = 0
		}
		p.failing, p.remaining, p.available = false, resp.Remaining, len(resp.Records) > 0 && resp.Remaining > 0
	}
	r.table.offerLocked(h)
	available := p.available
	r.table.mu.Unlock()
	if !available {
		node.Signal(h.room)
	}
}

// decodePopped decodes a record of resp. If only its body does not decode, the result has
// a receipt and undecodable is the reason.
func (d *decoder) decodePopped(q message.Queue, resp *protocol.PopMessageResponse, record []byte) (p Popped, undecodable, err error) {
	m, undecodable := d.cfg.codec.DecodeExt(record, q.BrokerName, q.Topic)
	if undecodable != nil {
		if m, err = d.decodeWithoutBody(q, record); err != nil {
			return p, nil, undecodable
		}
	}
	parent := m.Topic
	receipt, err := resp.Resolve(q.Topic, m)
	if message.IsLightQueue(m.Queue.Topic) {
		m.Topic = parent // as with a pull
	}
	return Popped{Msg: m, Receipt: receipt, record: record, retries: m.ReconsumeTimes}, undecodable, err
}

func (d *decoder) decodeWithoutBody(q message.Queue, record []byte) (*message.Ext, error) {
	v, err := message.ParseView(record)
	if err != nil {
		return nil, err
	}
	header, err := message.AppendRecord(nil, &message.Record{
		Topic: string(v.Topic()), QueueID: v.QueueID(), QueueOffset: v.QueueOffset(), Position: v.Position(),
		BornHost: v.BornHost(), StoreHost: v.StoreHost(), ReconsumeTimes: v.ReconsumeTimes(), Properties: string(v.Properties()),
	})
	if err != nil {
		return nil, err
	}
	return d.cfg.codec.DecodeExt(header, q.BrokerName, q.Topic)
}

// queue returns the queue of p, which was popped from topic.
func (p *Popped) queue(topic string) message.Queue {
	return message.Queue{Topic: topic, BrokerName: p.Receipt.BrokerName, QueueID: p.Receipt.QueueID}
}

func (p *Popped) taken() taken { return taken{offset: p.Receipt.Offset, data: p.record} }

func (r *run) ackOf(h *heldQueue, p Popped) protocol.Ack {
	return protocol.Ack{Group: r.cfg.Group, Topic: h.queue.Topic, Receipt: p.Receipt}
}

// Receive waits for messages and returns up to most of one broker and topic. They are
// hidden from the group for invisible. Failing brokers are waited for, but a refusal that
// repeating cannot change is returned.
func (c *Consumer) Receive(ctx context.Context, most int, invisible time.Duration) ([]Popped, error) {
	r, err := c.running()
	if err != nil {
		return nil, err
	}
	for {
		h, _, err := r.claim(ctx, most)
		if err != nil {
			return nil, err
		}
		msgs, err := r.popFor(ctx, h, most, invisible)
		switch {
		case final(err):
			return nil, r.tasks.opError("receive", err)
		case len(msgs) > 0:
			return msgs, nil
		}
	}
}

// popFor is popOnce for a caller that claim has counted as a goroutine of the run.
func (r *run) popFor(ctx context.Context, h *heldQueue, most int, invisible time.Duration) ([]Popped, error) {
	defer r.tasks.done()
	ctx, cancel := r.tasks.within(ctx)
	defer cancel()
	return r.popOnce(ctx, h, most, invisible)
}
