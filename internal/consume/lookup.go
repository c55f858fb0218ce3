package consume

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/pocketmq/pocketmq/internal/client"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// Committed returns the group's committed offset of a queue, -1 when there is
// none. The queue need not be held. Of a broadcasting member it is its own.
// Java: committed.
func (c *Consumer) Committed(ctx context.Context, q message.Queue) (offset int64, err error) {
	r, err := c.running()
	if err != nil {
		return -1, err
	}
	if r.commits.local != nil {
		if at, found := r.commits.local.get(q); found {
			return at.offset, nil
		}
		return -1, nil
	}
	ctx, cancel := r.tasks.within(ctx)
	defer cancel()
	err = r.brokers.callQueue(ctx, q, offsetTimeout, func(ctx context.Context, conn protocol.Conn) error {
		resp, err := protocol.Call(ctx, conn, &protocol.QueryConsumerOffsetRequest{Group: r.cfg.Group, Topic: q.Topic, QueueID: q.QueueID, CommittedOnly: true})
		if client.ErrorCode(err) == protocol.QueryNotFound {
			offset = -1
			return nil
		}
		if err == nil {
			offset = resp.Offset
		}
		return err
	})
	if err != nil {
		return -1, r.tasks.opError(fmt.Sprintf("look at the committed offset of %v", q), err)
	}
	return offset, nil
}

// OffsetAt returns the offset of the first message of a queue that was stored at t
// or later, its end without one. Java: offsetForTimestamp.
func (c *Consumer) OffsetAt(ctx context.Context, q message.Queue, t time.Time) (offset int64, err error) {
	r, err := c.running()
	if err != nil {
		return 0, err
	}
	ctx, cancel := r.tasks.within(ctx)
	defer cancel()
	err = r.brokers.callQueue(ctx, q, offsetTimeout, func(ctx context.Context, conn protocol.Conn) (err error) {
		offset, err = r.brokers.offsetBy(ctx, conn, q, startPoint{policy: protocol.ConsumeFromTime, time: t})
		return err
	})
	if err != nil {
		return 0, r.tasks.opError(fmt.Sprintf("search in %v", q), err)
	}
	return offset, nil
}

// Read is what one Pull found.
type Read struct {
	Code         protocol.Code // as of a pull
	Messages     []*message.Ext
	Next         int64
	Min, Max     int64
	OutsideQueue bool // the offset is none of the queue's; Next is the nearest that is
}

// pullReadTimeout bounds one read. Java: consumerPullTimeoutMillis.
const pullReadTimeout = 10 * time.Second

// Pull reads a queue once, at its master, or a slave when there is none. It does
// not wait for messages, commits nothing, and changes nothing here. The filter of
// the topic's subscription applies, if there is one. It stops before a message that is
// corrupt on all replicas or does not decode: at offset, that is ErrUnreadable.
// Java: DefaultMQPullConsumer.pull.
func (c *Consumer) Pull(ctx context.Context, q message.Queue, offset int64, most int) (*Read, error) {
	r, err := c.running()
	if err != nil {
		return nil, err
	}
	ctx, cancel := r.tasks.within(ctx)
	defer cancel()
	sub, _ := r.subs.get(q.Topic)
	var resp *protocol.PullMessageResponse
	read := func(ctx context.Context, conn protocol.Conn) (err error) {
		resp, err = protocol.Call(ctx, conn, &protocol.PullMessageRequest{
			Group: r.cfg.Group, Topic: q.Topic, QueueID: q.QueueID, Offset: offset, MaxMessages: most,
			HasExpression: true, Expression: sub.filter.expression(), ExpressionType: sub.filter.expressionType(),
		})
		return err
	}
	err = r.brokers.callQueue(ctx, q, pullReadTimeout, read)
	if err != nil && !client.IsServerError(err) && ctx.Err() == nil && !errors.Is(err, protocol.ErrNoRoute) {
		// Routes may know of another member by now.
		r.brokers.refresh(ctx, q.Topic)
		err = r.brokers.callQueue(ctx, q, pullReadTimeout, read)
	}
	if isCorrupt(err) {
		resp, err = r.brokers.readCorrupt(ctx, q, offset, sub.filter, err)
	}
	if err == nil && resp.Code == protocol.PullOffsetMoved && offset >= resp.MinOffset && offset <= resp.MaxOffset {
		// News of a reset, which is not this reader's; a broker tells it once.
		if c.Holds(q) == nil {
			r.resetTo(q, resp.NextBeginOffset)
		}
		err = r.brokers.callQueue(ctx, q, pullReadTimeout, read)
	}
	if err != nil {
		return nil, r.tasks.opError(fmt.Sprintf("pull of %v at %d", q, offset), err)
	}
	if !r.tasks.begin() {
		return nil, fmt.Errorf("consume: pull of %v: %w", q, protocol.ErrClosed)
	}
	defer r.tasks.done()
	out := &Read{Code: resp.Code, Next: resp.NextBeginOffset, Min: resp.MinOffset, Max: resp.MaxOffset}
	if resp.Code == protocol.PullOffsetMoved {
		out.OutsideQueue = true
		if offset < out.Min || offset > out.Max {
			out.Next = min(max(offset, out.Min), out.Max)
		}
	}
	for _, rec := range r.decoder.accept(q, offset, sub.filter.Tags, resp) {
		m, err := r.decoder.decode(q, rec.data)
		if err != nil && rec.offset <= offset {
			return nil, r.tasks.opError("pull", unreadableError(q, offset, err))
		}
		if err != nil || len(out.Messages) == most { // an inner batch may hold more
			out.Next = rec.offset
			break
		}
		out.Messages = append(out.Messages, m)
	}
	return out, nil
}

// resetTo has a queue that is held go on where a reset of the group says.
func (r *run) resetTo(q message.Queue, offset int64) {
	if r.seek(q, offset, true) {
		r.log.Warn("the group was reset, going on where the broker says", "queue", q, "next", offset)
	}
}
