package consume

import (
	"context"
	"errors"
	"slices"

	"github.com/pocketmq/pocketmq/internal/client"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// errOutcomeWaits is the result of a request that the outcomeWaiter repeats.
var errOutcomeWaits = errors.New("the outcome waits for its broker")

// settlement is what has become of the outcome of popped messages.
type settlement uint8

const (
	settlementStored  settlement = iota
	settlementWaiting            // the messages stay invisible until it is stored
	settlementUnknown            // the messages may be redelivered
)

// poppedOutcome is a handlerOutcome whose request needs the message's latest receipt.
type poppedOutcome struct {
	handlerOutcome
	request func(context.Context, protocol.Ack) error
	dead    bool // it waits after any refusal, because no handler may get the message again
}

func lineOf(ack protocol.Ack, kind outcomeKind) outcomeLine {
	return outcomeLine{message.Queue{Topic: ack.Topic, BrokerName: ack.Receipt.BrokerName, QueueID: ack.Receipt.QueueID}, kind}
}

// newOutcome returns the outcome of a message of h.
func (pp *popper) newOutcome(h *heldQueue, ack protocol.Ack, kind outcomeKind, request func(context.Context, protocol.Ack) error) *poppedOutcome {
	o := &poppedOutcome{request: request}
	o.line = lineOf(ack, kind)
	o.offset = ack.Receipt.Offset
	o.ack = ack
	o.store = func(ctx context.Context) error { return pp.repeat(ctx, h, o) }
	o.renew = func(ctx context.Context) error { return pp.renewOutcome(ctx, o) }
	return o
}

// storeOutcome sends the request of an outcome, unless it must wait for earlier ones.
func (pp *popper) storeOutcome(ctx context.Context, h *heldQueue, o *poppedOutcome) settlement {
	pp.table.mu.Lock()
	joined := pp.outcomes.joinLocked(h, &o.handlerOutcome)
	pp.table.mu.Unlock()
	if joined {
		return settlementWaiting
	}
	return pp.persist(ctx, h, func(ctx context.Context) error {
		err := o.request(ctx, o.ack)
		refusedDeadLetter := o.dead && err != nil && !errors.Is(err, protocol.ErrInvalidReceipt)
		if !lacksSpace(err) && !refusedDeadLetter {
			return err
		}
		pp.outcomes.add(h, &o.handlerOutcome, err)
		return errOutcomeWaits
	})
}

// repeat sends the request of a waiting outcome. It returns the refusal if that must keep waiting.
func (pp *popper) repeat(ctx context.Context, h *heldQueue, o *poppedOutcome) error {
	ack := pp.latestAck(o)
	err := o.request(ctx, ack)
	if err == nil || worthRepeating(err) {
		return err
	}
	expired := errors.Is(err, protocol.ErrInvalidReceipt) // a full disk refuses renewals too
	lost := pp.renewOutcome(ctx, o)
	switch {
	case lost == nil && expired:
		return o.request(ctx, pp.latestAck(o))
	case lost == nil && o.dead, worthRepeating(lost):
		return err
	}
	pp.table.mu.Lock()
	mayBeAdopted := expired && (pp.prefetch.pops > 0 || !o.ack.Receipt.PopTime.Equal(ack.Receipt.PopTime))
	pp.table.mu.Unlock()
	if mayBeAdopted {
		return err
	}
	pp.reportUnstored(h, err)
	return nil
}

func (pp *popper) latestAck(o *poppedOutcome) protocol.Ack {
	pp.table.mu.Lock()
	defer pp.table.mu.Unlock()
	return o.ack
}

func (pp *popper) renewOutcome(ctx context.Context, o *poppedOutcome) error {
	renewal := protocol.ChangeInvisibleTimeRequest{Ack: pp.latestAck(o), Invisible: max(pp.cfg.Invisible, minRenewal), Renew: true}
	receipt, err := pp.changeInvisible(ctx, renewal)
	if err == nil {
		pp.table.mu.Lock()
		o.ack.Receipt = receipt
		pp.table.mu.Unlock()
	}
	return err
}

// adopt removes the messages of a pop whose outcomes wait, and gives those the new receipts. Their
// invisible time has ended while the broker refused renewals.
func (pp *popper) adopt(h *heldQueue, msgs []Popped) []Popped {
	pp.table.mu.Lock()
	defer pp.table.mu.Unlock()
	if h.outcomes.count == 0 {
		return msgs
	}
	return slices.DeleteFunc(msgs, func(p Popped) bool {
		if p.limit == nil || client.IsBatchItem(p.record) { // at RocketMQ, an offset does not name one message
			return false
		}
		ack := pp.ackOf(p)
		for _, kind := range []outcomeKind{outcomeCopy, outcomeAck, outcomeChange} {
			line := h.outcomes.lines[lineOf(ack, kind)]
			if i := slices.IndexFunc(line, func(o *handlerOutcome) bool { return o.offset == ack.Receipt.Offset }); i >= 0 {
				line[i].ack = ack
				return true
			}
		}
		return false
	})
}
