package assign

import (
	"cmp"
	"context"
	"slices"

	"github.com/pocketmq/pocketmq/internal/access"
	"github.com/pocketmq/pocketmq/internal/broker/groups"
	"github.com/pocketmq/pocketmq/internal/broker/metadata"
	"github.com/pocketmq/pocketmq/internal/broker/registrar"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/internal/rocketmq/lite"
	"github.com/pocketmq/pocketmq/internal/text/truncate"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/rebalance"
)

// Handlers holds the broker parts that assignment uses.
type Handlers struct {
	Env       node.Env
	Meta      *metadata.Metadata
	Members   *groups.Registry
	Registrar *registrar.Registrar
}

// Register registers the handlers with mux.
func Register(mux node.Mux, h Handlers) {
	node.Handle(mux, h.queryAssignment, access.Consume)
	node.Handle(mux, h.setRequestMode, access.Admin, node.MasterOnly, node.Replicated, node.NeedsSettings)
	node.Handle(mux, h.getAllRequestModes, access.Admin)
}

// queryAssignment returns a member's share of a topic. Java: QueryAssignmentProcessor.
//
// Differs: an unknown strategy is an error. RocketMQ responds without an assignment.
func (h *Handlers) queryAssignment(ctx context.Context, _ *node.Session, q *protocol.QueryAssignmentRequest) (*protocol.QueryAssignmentResponse, error) {
	if err := h.Meta.AdmitGroup(q.Group); err != nil {
		return nil, err
	}
	if err := h.Meta.CheckGroupName(q.Group); err != nil {
		return nil, err
	}
	if err := message.ValidateTopic(q.Topic); err != nil {
		return nil, protocol.BadName(err)
	}
	group, _ := h.Meta.Groups.Get(q.Group)
	mode := group.RequestModes[q.Topic]
	queues := h.readableQueues(ctx, q.Topic)
	if len(queues) == 0 {
		return &protocol.QueryAssignmentResponse{}, ctx.Err()
	}
	if q.Model == protocol.Broadcasting {
		return assignments(queues, false), nil // members that pop would share the messages
	}
	members := h.Members.Members(q.Group)
	if mode.Pop && (mode.ShareQueues <= 0 || mode.ShareQueues >= len(members)-1) {
		for i := range queues {
			queues[i].QueueID = protocol.AllQueues
		}
		return assignments(queues, true), nil
	}
	strategy, err := strategyNamed(q.Strategy)
	if err != nil {
		return nil, err
	}
	self := slices.Index(members, q.ClientID)
	if self < 0 {
		return &protocol.QueryAssignmentResponse{Decided: len(members) > 0}, nil
	}
	if mode.Pop && len(members) > len(queues) {
		return assignments([]message.Queue{queues[self%len(queues)]}, true), nil
	}
	shares := 1
	if mode.Pop {
		shares += mode.ShareQueues
	}
	var own []message.Queue
	for i := range shares {
		share, err := strategy.Allocate(q.Group, members[(self+i)%len(members)], queues, members)
		if err != nil {
			return nil, err
		}
		own = append(own, share...)
	}
	return assignments(own, mode.Pop), nil
}

// readableQueues returns the sorted queues of a topic in the whole cluster, or none if the
// route is unknown.
func (h *Handlers) readableQueues(ctx context.Context, topic string) (queues []message.Queue) {
	if !lite.Topic(topic).HasRoute() { // the client has chosen this broker
		return []message.Queue{{Topic: topic, BrokerName: h.Env.Name}}
	}
	route, err := h.Registrar.Route(ctx, topic)
	if err != nil {
		h.Env.Log.Debug("no assignment without a route", "topic", topic, "err", err)
	}
	for _, data := range route.Queues {
		for id := 0; id < data.ReadQueues && data.Perm&protocol.PermRead != 0; id++ {
			queues = append(queues, message.Queue{Topic: topic, BrokerName: data.BrokerName, QueueID: id})
		}
	}
	slices.SortFunc(queues, message.Queue.Compare)
	return queues
}

func assignments(queues []message.Queue, pop bool) *protocol.QueryAssignmentResponse {
	resp := &protocol.QueryAssignmentResponse{Decided: true}
	slices.SortFunc(queues, message.Queue.Compare)
	for _, q := range slices.Compact(queues) {
		resp.Assignments = append(resp.Assignments, protocol.Assignment{Queue: q, Pop: pop})
	}
	return resp
}

// strategyNamed returns one of the strategies that need no arguments from the client.
func strategyNamed(name string) (rebalance.Strategy, error) {
	for _, s := range []rebalance.Strategy{rebalance.Averagely, rebalance.AveragelyByCircle, rebalance.ConsistentHash(10), rebalance.Sticky} {
		if s.Name() == name {
			return s, nil
		}
	}
	return nil, protocol.Errorf(protocol.RequestCodeNotSupported,
		"the broker can't allocate with strategy %q: use AVG, AVG_BY_CIRCLE, CONSISTENT_HASH or STICKY, or allocate at the client", truncate.Name(name))
}

// setRequestMode stores a mode and tells the members to query their assignments.
//
// Differs: a group that does not exist is created, as by its first use.
func (h *Handlers) setRequestMode(_ context.Context, _ *node.Session, q *protocol.SetRequestModeRequest) (*protocol.SetRequestModeResponse, error) {
	if message.IsRetryTopic(q.Topic) {
		return nil, protocol.Errorf(protocol.NoPermission, "retry topic %s is always pulled: set the mode of the original topic", truncate.Name(q.Topic))
	}
	_, topicErr := h.Meta.Topic(q.Topic)
	if err := cmp.Or(h.Meta.CheckGroupName(q.Group), h.Meta.AdmitGroup(q.Group), topicErr); err != nil {
		return nil, err
	}
	if err := h.Meta.SetRequestMode(q.GroupRequestMode); err != nil {
		return nil, err
	}
	for _, peer := range h.Members.Peers(q.Group) {
		h.Env.Notify(peer, &protocol.NotifyConsumerIDsChangedRequest{Group: q.Group})
	}
	return &protocol.SetRequestModeResponse{}, nil
}

func (h *Handlers) getAllRequestModes(context.Context, *node.Session, *protocol.GetAllRequestModesRequest) (*protocol.GetAllRequestModesResponse, error) {
	resp := &protocol.GetAllRequestModesResponse{}
	for _, group := range h.Meta.Groups.All() {
		for topic, mode := range group.RequestModes {
			resp.Modes = append(resp.Modes, protocol.GroupRequestMode{Group: group.Name, Topic: topic, RequestMode: mode})
		}
	}
	slices.SortFunc(resp.Modes, func(a, b protocol.GroupRequestMode) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Group, b.Group))
	})
	return resp, nil
}
