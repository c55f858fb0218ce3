package grpcproxy

import (
	"cmp"
	"context"
	"slices"

	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"

	"github.com/pocketmq/pocketmq/contrib/grpcproxy/internal/proxy"
	"github.com/pocketmq/pocketmq/internal/rocketmq/lite"
	"github.com/pocketmq/pocketmq/protocol"
)

const maxAddresses = 64

// checkEndpoints checks the addresses that a client has dialled, which its routes repeat.
func checkEndpoints(e *pb.Endpoints) error {
	if n := len(e.GetAddresses()); n == 0 || n > maxAddresses {
		return refuse(pb.Code_ILLEGAL_ACCESS_POINT, "the request names %d endpoints, must be 1 to %d", n, maxAddresses)
	}
	for _, a := range e.Addresses {
		if len(a.GetHost()) > maxID {
			return refuse(pb.Code_ILLEGAL_ACCESS_POINT, "the host of an endpoint has %d bytes, at most %d are allowed", len(a.Host), maxID)
		}
	}
	return nil
}

// QueryRoute lists every broker group as a master, even during a failover: the SDKs keep a route
// for 30 s, and the proxy finds the master itself.
func (s *service) QueryRoute(ctx context.Context, q *pb.QueryRouteRequest) (*pb.QueryRouteResponse, error) {
	resp := new(pb.QueryRouteResponse)
	resp.Status = statusOf(s.serve(ctx, func(ctx context.Context, session *proxy.Session) error {
		if err := cmp.Or(checkTopic(q.Topic), checkEndpoints(q.Endpoints)); err != nil {
			return err
		}
		route, accepted, err := session.Route(ctx, q.Topic.Name)
		if err != nil {
			return err
		}
		var types []pb.MessageType
		for _, t := range accepted {
			types = append(types, pb.MessageType(pb.MessageType_value[string(t)]))
		}
		for _, data := range route.Queues {
			broker := &pb.Broker{Name: data.BrokerName, Endpoints: q.Endpoints}
			for id := range max(data.ReadQueues, data.WriteQueues) {
				queue := &pb.MessageQueue{Topic: q.Topic, Id: int32(id), Permission: permission(data, id), Broker: broker, AcceptMessageTypes: types}
				resp.MessageQueues = append(resp.MessageQueues, queue)
			}
		}
		// A simple consumer polls the queues in turn, and a poll covers a whole broker group.
		// In this order, it waits once for an empty broker group and not once per queue.
		slices.SortStableFunc(resp.MessageQueues, func(a, b *pb.MessageQueue) int { return cmp.Compare(a.Id, b.Id) })
		return nil
	}))
	return resp, nil
}

func permission(data protocol.QueueData, id int) pb.Permission {
	switch read, write := data.Perm&protocol.PermRead != 0 && id < data.ReadQueues, data.Perm&protocol.PermWrite != 0 && id < data.WriteQueues; {
	case read && write:
		return pb.Permission_READ_WRITE
	case read:
		return pb.Permission_READ
	case write:
		return pb.Permission_WRITE
	}
	return pb.Permission_NONE
}

// QueryAssignment gives every member all brokers. A FIFO group gets an entry per queue,
// because a push consumer works through each entry serially.
func (s *service) QueryAssignment(ctx context.Context, q *pb.QueryAssignmentRequest) (*pb.QueryAssignmentResponse, error) {
	resp := new(pb.QueryAssignmentResponse)
	resp.Status = statusOf(s.serve(ctx, func(ctx context.Context, session *proxy.Session) error {
		if err := cmp.Or(checkTopic(q.Topic), checkGroup(q.Group), checkEndpoints(q.Endpoints)); err != nil {
			return err
		}
		route, group, err := session.Assignment(ctx, q.Group.Name, q.Topic.Name)
		if err != nil {
			return err
		}
		for _, data := range route.Queues {
			if permission := permission(data, 0); permission == pb.Permission_READ || permission == pb.Permission_READ_WRITE {
				first, end := protocol.AllQueues, 0
				if group.ConsumeMessageOrderly && group.Attributes[lite.AttrParent] == "" && !session.Role().IsLite() {
					first, end = 0, data.ReadQueues
				}
				for id := first; id < end; id++ {
					resp.Assignments = append(resp.Assignments, &pb.Assignment{MessageQueue: &pb.MessageQueue{
						Topic: q.Topic, Id: int32(id), Permission: permission, Broker: &pb.Broker{Name: data.BrokerName, Endpoints: q.Endpoints},
					}})
				}
			}
		}
		if len(resp.Assignments) == 0 {
			return refuse(pb.Code_FORBIDDEN, "topic %s has no readable queue", q.Topic.Name)
		}
		return nil
	}))
	return resp, nil
}
