package remoting

import (
	"context"
	"slices"
	"time"

	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// version5 is RocketMQ 5.0.0. Java: MQVersion.Version.V5_0_0.
const version5 = 413

// fromRocketMQ4 reports whether a response comes from a server before RocketMQ 5.
func (f *Frame) fromRocketMQ4() bool { return f.Language == LanguageJava && f.Version < version5 }

// ServesAbandoned reports whether the server carries out a request whose caller has
// given up, as RocketMQ does. The result is reliable after the first response.
func (c *client) ServesAbandoned() bool {
	c.cancels.mu.Lock()
	defer c.cancels.mu.Unlock()
	return !c.cancels.ours
}

// correctForRocketMQ4 makes a successful response of RocketMQ 4 mean what package protocol
// says, with further requests to h.
func correctForRocketMQ4(ctx context.Context, h protocol.Handler, request protocol.Request, response any) error {
	switch q := request.(type) {
	case *protocol.QueryConsumerOffsetRequest:
		if q.CommittedOnly {
			return correctCommitted(ctx, h, q, response.(*protocol.QueryConsumerOffsetResponse))
		}
	case *protocol.SearchOffsetRequest:
		if q.Boundary == protocol.BoundaryLower {
			return correctSearch(ctx, h, q, response.(*protocol.SearchOffsetResponse))
		}
	}
	return nil
}

// correctCommitted consults the table of all offsets, because RocketMQ 4 ignores
// CommittedOnly and returns 0 without a commit.
func correctCommitted(ctx context.Context, h protocol.Handler, q *protocol.QueryConsumerOffsetRequest, r *protocol.QueryConsumerOffsetResponse) error {
	if r.Offset != 0 {
		return nil
	}
	all, err := protocol.Call(ctx, h, &protocol.GetAllConsumerOffsetRequest{})
	if err != nil {
		return err
	}
	i, found := slices.BinarySearchFunc(all.Offsets, protocol.GroupOffset{Group: q.Group, Topic: q.Topic, QueueID: q.QueueID}, compareGroupQueues)
	if !found {
		return protocol.Errorf(protocol.QueryNotFound, "group %s has no offset in topic %s queue %d", q.Group, q.Topic, q.QueueID)
	}
	r.Offset = all.Offsets[i].Offset
	return nil
}

// correctSearch finds the first message stored at or after a time. RocketMQ 4 ignores the
// boundary and returns the nearest message, or any one of an equal time. Its result for
// the millisecond before is never too late, so reading on from there finds the right one.
func correctSearch(ctx context.Context, h protocol.Handler, q *protocol.SearchOffsetRequest, r *protocol.SearchOffsetResponse) error {
	before, err := protocol.Call(ctx, h, &protocol.SearchOffsetRequest{
		Topic: q.Topic, QueueID: q.QueueID, Time: q.Time.Add(-time.Millisecond), Boundary: protocol.BoundaryUpper, // not corrected again
	})
	if err != nil {
		return err
	}
	r.Offset = before.Offset
	for {
		pulled, err := protocol.Call(ctx, h, &protocol.PullMessageRequest{
			Group: message.ToolsGroup, Topic: q.Topic, QueueID: q.QueueID, Offset: r.Offset, MaxMessages: 8,
			HasExpression: true, Expression: "*", ExpressionType: protocol.ExpressionTag,
		})
		if err != nil {
			return err
		}
		for _, record := range pulled.Records {
			v, err := message.ParseView(record)
			if err != nil {
				return err
			}
			if v.StoreTime() >= q.Time.UnixMilli() {
				r.Offset = v.QueueOffset()
				return nil
			}
		}
		if pulled.NextBeginOffset <= r.Offset { // the end of the queue
			return nil
		}
		r.Offset = pulled.NextBeginOffset
	}
}
