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

// Committed returns the consumer group's offset in q, or -1 if there is none. A broadcasting
// member returns its own. The queue need not be held. Java: committed.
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
		return -1, r.tasks.opError(fmt.Sprintf("offset query for %v", q), err)
	}
	return offset, nil
}

// OffsetAt returns the offset of the first message of q that was stored at or after t, or else the
// end of q. Java: offsetForTimestamp.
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
		return 0, r.tasks.opError(fmt.Sprintf("offset search in %v", q), err)
	}
	return offset, nil
}

// Read is the result of Pull.
type Read struct {
	Code         protocol.Code // of the pull response
	Messages     []*message.Ext
	Next         int64
	Min, Max     int64
	OutsideQueue bool // the offset is out of range; Next is the nearest valid one
}

// pullReadTimeout limits one request of Pull. Java: consumerPullTimeoutMillis.
const pullReadTimeout = 10 * time.Second

// Pull reads a queue once, from its master or else a slave. It neither waits for messages nor
// commits. The filter of the topic's subscription applies, if there is one. It stops before a
// message that does not decode or is corrupt on all replicas, and returns ErrUnreadable if that is
// the first. Java: DefaultMQPullConsumer.pull.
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
			Group: r.cfg.Group, Topic: q.Topic, QueueID: q.QueueID, Offset: offset, MaxMessages: most, Peek: true,
			HasExpression: true, Expression: sub.filter.expression(), ExpressionType: sub.filter.expressionType(),
		})
		return err
	}
	err = r.brokers.callQueue(ctx, q, pullReadTimeout, read)
	if err != nil && !client.IsServerError(err) && ctx.Err() == nil && !errors.Is(err, protocol.ErrNoRoute) {
		// The route may have another replica by now.
		r.brokers.refresh(ctx, q.Topic)
		err = r.brokers.callQueue(ctx, q, pullReadTimeout, read)
	}
	if IsCorrupt(err) {
		resp, err = r.brokers.readCorrupt(ctx, q, offset, sub.filter, err)
	}
	if err == nil && resp.Code == protocol.PullOffsetMoved && offset >= resp.MinOffset && offset <= resp.MaxOffset {
		// The broker reports a reset only once, so apply it here and read again.
		if r.puller.seek(q, resp.NextBeginOffset, true, false) {
			r.log.Warn("consumer group was reset, resuming at the new offset", "queue", q, "next", resp.NextBeginOffset)
		}
		err = r.brokers.callQueue(ctx, q, pullReadTimeout, read)
	}
	if err != nil {
		return nil, r.tasks.opError(fmt.Sprintf("pull of %v at %d", q, offset), err)
	}
	if !r.tasks.begin() {
		return nil, r.cfg.opError("pull", protocol.ErrClosed)
	}
	defer r.tasks.done()
	out := &Read{Code: resp.Code, Next: resp.NextBeginOffset, Min: resp.MinOffset, Max: resp.MaxOffset}
	if resp.Code == protocol.PullOffsetMoved {
		out.OutsideQueue = true
		if offset < out.Min || offset > out.Max {
			out.Next = min(max(offset, out.Min), out.Max)
		}
	}
	r.decoder.reportLost(q, resp)
	records, _ := r.decoder.accept(nil, q, offset, sub.filter.Tags, resp)
	for _, rec := range records {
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
