package grpcproxy

import (
	"cmp"
	"context"
	"fmt"

	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"

	"github.com/pocketmq/pocketmq/contrib/grpcproxy/internal/proxy"
)

func settleOf(group, topic *pb.Resource, handle, liteTopic string) (proxy.Settle, error) {
	return proxy.Settle{Group: group.GetName(), Topic: topic.GetName(), LiteTopic: liteTopic, Handle: handle}, cmp.Or(checkTopic(topic), checkGroup(group))
}

func (s *service) AckMessage(ctx context.Context, q *pb.AckMessageRequest) (*pb.AckMessageResponse, error) {
	resp := new(pb.AckMessageResponse)
	if err := s.serve(ctx, func(ctx context.Context, session *proxy.Session) error {
		if n := len(q.Entries); n == 0 || n > maxEntries {
			return refuse(pb.Code_BAD_REQUEST, "the request has %d entries, must be 1 to %d", n, maxEntries)
		}
		for _, e := range q.Entries {
			d, err := settleOf(q.Group, q.Topic, e.GetReceiptHandle(), e.GetLiteTopic())
			if err == nil {
				err = session.Ack(ctx, d)
			}
			entry := &pb.AckMessageResultEntry{MessageId: e.GetMessageId(), ReceiptHandle: e.GetReceiptHandle(), Status: statusOf(err)}
			resp.Status, resp.Entries = merged(resp.Status, entry.Status), append(resp.Entries, entry)
		}
		return nil
	}); err != nil {
		resp.Status = statusOf(err)
	}
	return resp, nil
}

// ChangeInvisibleDuration returns the old handle after a failure, because some SDKs adopt the
// response's handle in any case.
func (s *service) ChangeInvisibleDuration(ctx context.Context, q *pb.ChangeInvisibleDurationRequest) (*pb.ChangeInvisibleDurationResponse, error) {
	var next string
	err := s.serve(ctx, func(ctx context.Context, session *proxy.Session) error {
		d, err := settleOf(q.Group, q.Topic, q.ReceiptHandle, q.GetLiteTopic())
		if err = cmp.Or(err, checkInvisible(q.InvisibleDuration.AsDuration(), 0)); err == nil {
			next, err = session.ChangeInvisible(ctx, d, q.InvisibleDuration.AsDuration(), q.GetSuspend())
		}
		return err
	})
	return &pb.ChangeInvisibleDurationResponse{Status: statusOf(err), ReceiptHandle: cmp.Or(next, q.ReceiptHandle)}, nil
}

func (s *service) ForwardMessageToDeadLetterQueue(
	ctx context.Context, q *pb.ForwardMessageToDeadLetterQueueRequest,
) (*pb.ForwardMessageToDeadLetterQueueResponse, error) {
	return &pb.ForwardMessageToDeadLetterQueueResponse{Status: statusOf(s.serve(ctx, func(ctx context.Context, session *proxy.Session) error {
		d, err := settleOf(q.Group, q.Topic, q.ReceiptHandle, q.GetLiteTopic())
		if err != nil {
			return err
		}
		return session.DeadLetter(ctx, d, fmt.Sprintf("a gRPC consumer gave up at attempt %d", q.DeliveryAttempt))
	}))}, nil
}
