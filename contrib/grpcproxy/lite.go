package grpcproxy

import (
	"cmp"
	"context"
	"errors"
	"math"

	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"

	"github.com/pocketmq/pocketmq/contrib/grpcproxy/internal/proxy"
	"github.com/pocketmq/pocketmq/internal/rocketmq/lite"
	"github.com/pocketmq/pocketmq/protocol"
)

// SyncLiteSubscription applies requests in the order of their arrival. As at Apache, their version has no effect.
func (s *service) SyncLiteSubscription(ctx context.Context, q *pb.SyncLiteSubscriptionRequest) (*pb.SyncLiteSubscriptionResponse, error) {
	return &pb.SyncLiteSubscriptionResponse{Status: statusOf(s.serve(ctx, func(ctx context.Context, session *proxy.Session) error {
		change, err := liteChangeOf(q)
		if err = cmp.Or(checkTopic(q.Topic), checkGroup(q.Group), err); err != nil {
			return err
		}
		if err = session.SyncLite(ctx, change); errors.Is(err, proxy.ErrLiteGroup) {
			return refuse(pb.Code_ILLEGAL_TOPIC, "%v", err)
		}
		return err
	}))}, nil
}

func liteChangeOf(q *pb.SyncLiteSubscriptionRequest) (change protocol.SyncLiteRequest, err error) {
	change = protocol.SyncLiteRequest{Group: q.Group.GetName(), Topic: q.Topic.GetName()}
	switch q.Action {
	case pb.LiteSubscriptionAction_PARTIAL_REMOVE:
		change.Remove = q.LiteTopicSet
		return change, nil
	case pb.LiteSubscriptionAction_COMPLETE_REMOVE:
		change.Leave = true
		return change, nil
	case pb.LiteSubscriptionAction_COMPLETE_ADD:
		change.Replace = true
	case pb.LiteSubscriptionAction_PARTIAL_ADD:
		change.Start, change.At, err = startOf(q.OffsetOption)
	default:
		err = refuse(pb.Code_BAD_REQUEST, "action %v is unknown: add or remove lite topics", q.Action)
	}
	change.Add = make(map[string]int64, len(q.LiteTopicSet))
	for _, name := range q.LiteTopicSet {
		// No message has an illegal name. In a repeated set, one must not fail the others.
		if illegal := checkLiteTopic(name); illegal == nil {
			change.Add[name] = 0
		} else if !change.Replace {
			return change, illegal
		}
	}
	return change, err
}

// startOf returns the fields Start and At of a protocol.SyncLiteRequest.
func startOf(o *pb.OffsetOption) (start string, at int64, _ error) {
	switch o.GetOffsetType().(type) {
	case *pb.OffsetOption_Offset:
		start, at = "offset", o.GetOffset()
	case *pb.OffsetOption_TailN:
		start, at = "back", o.GetTailN()
	case *pb.OffsetOption_Timestamp:
		start, at = "time", o.GetTimestamp()
	}
	switch policy := o.GetPolicy(); {
	case at < 0:
		return "", 0, refuse(pb.Code_BAD_REQUEST, "the offset option is %d, must not be negative", at)
	case policy == pb.OffsetOption_MIN:
		return "offset", 0, nil
	case policy == pb.OffsetOption_MAX:
		return "offset", math.MaxInt64, nil
	case policy != pb.OffsetOption_LAST:
		return "", 0, refuse(pb.Code_BAD_REQUEST, "offset policy %v is unknown: use LAST, MIN or MAX", policy)
	}
	return start, at, nil
}

func checkLiteTopic(name string) error {
	if err := lite.CheckName(name); err != nil {
		return refuse(pb.Code_ILLEGAL_LITE_TOPIC, "%v", err)
	}
	return nil
}
