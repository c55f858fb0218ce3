package clients

import (
	"context"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/pocketmq/pocketmq/internal/access"
	"github.com/pocketmq/pocketmq/internal/broker/groups"
	"github.com/pocketmq/pocketmq/internal/broker/statemark"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/internal/rocketmq/originprops"
	"github.com/pocketmq/pocketmq/internal/text/truncate"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

const (
	relayTimeout   = 10 * time.Second // Java: Broker2Client.callClient
	statusTimeout  = 5 * time.Second  // Java: Broker2Client.getConsumeStatus
	maxDirects     = 16               // records held for direct consumption
	maxStatusCalls = 64               // members queried concurrently
)

func (h *Handlers) handleRelays(mux node.Mux) {
	node.Handle(mux, h.getConsumerRunningInfo, access.Admin, node.NoLease)
	node.Handle(mux, h.getConsumerStatus, access.DescribeGroup, node.NoLease)
	node.Handle(mux, h.consumeDirectly, access.Admin)
}

// callMember sends a request to a consumer. Java: AdminBrokerProcessor.callConsumer.
func callMember[R any](ctx context.Context, members *groups.Registry, group, clientID string, timeout time.Duration, q protocol.RequestOf[R]) (*R, error) {
	peer, ok := members.Peers(group)[clientID]
	if !ok {
		return nil, notOnline(group, clientID)
	}
	callCtx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	resp, err := protocol.Call(callCtx, peer, q)
	if err != nil && callCtx.Err() != nil && ctx.Err() == nil {
		return nil, protocol.Errorf(protocol.ConsumeMsgTimeout, "consumer <%s> <%s> did not respond within %v",
			truncate.Name(group), truncate.Name(clientID), timeout)
	}
	return resp, err
}

func notOnline(group, clientID string) error {
	return protocol.Errorf(protocol.SystemError, "The Consumer <%s> <%s> not online", truncate.Name(group), truncate.Name(clientID))
}

func (h *Handlers) getConsumerRunningInfo(
	ctx context.Context, _ *node.Session, q *protocol.GetConsumerRunningInfoRequest,
) (*protocol.GetConsumerRunningInfoResponse, error) {
	return callMember(ctx, h.Members, q.Group, q.ClientID, relayTimeout, q)
}

// consumeDirectly passes a stored message to one consumer's handler and returns
// the result.
func (h *Handlers) consumeDirectly(
	ctx context.Context, _ *node.Session, q *protocol.ConsumeMessageDirectlyRequest,
) (*protocol.ConsumeMessageDirectlyResponse, error) {
	if _, ok := h.Members.Peers(q.Group)[q.ClientID]; !ok {
		return nil, notOnline(q.Group, q.ClientID)
	}
	_, position, err := message.ParseOffsetMsgID(q.MsgID)
	if err != nil {
		return nil, protocol.Errorf(protocol.SystemError, "message %q: %v; use the offset message ID", truncate.Name(q.MsgID), err)
	}
	defer h.directs.Add(-1)
	if h.directs.Add(1) > maxDirects {
		return nil, protocol.Errorf(protocol.SystemBusy, "%d messages are being consumed directly on %s; retry when they have finished", maxDirects, h.env.Name)
	}
	relayed := *q
	relayed.BrokerName = h.env.Name
	if relayed.Record, err = h.Storage.Record(position); err != nil {
		return nil, err
	}
	relayed.Record = statemark.Release(relayed.Record, originprops.Of(h.env.Cluster))
	if topic, ok := h.Meta.Topics.Get(q.Topic); ok {
		relayed.TopicSysFlag = topic.SysFlag
	}
	if group, ok := h.Meta.Groups.Get(q.Group); ok {
		relayed.GroupSysFlag = group.GroupSysFlag
	}
	return callMember(ctx, h.Members, q.Group, q.ClientID, relayTimeout, &relayed)
}

// getConsumerStatus collects the members' offsets in a topic. A member that fails
// is left out, unless it is the only one queried.
func (h *Handlers) getConsumerStatus(ctx context.Context, _ *node.Session, q *protocol.GetConsumerStatusRequest) (*protocol.GetConsumerStatusResponse, error) {
	ids := []string{q.ClientID}
	if q.ClientID == "" {
		if ids = h.Members.Members(q.Group); len(ids) == 0 {
			return nil, protocol.Errorf(protocol.SystemError, "No Any Consumer online in the consumer group: [%s]", truncate.Name(q.Group))
		}
	}
	statuses := make([]*protocol.PeerConsumerStatusResponse, len(ids))
	var calls errgroup.Group
	calls.SetLimit(maxStatusCalls)
	for i, id := range ids {
		calls.Go(func() error {
			status, err := callMember(ctx, h.Members, q.Group, id, statusTimeout, &protocol.PeerConsumerStatusRequest{Group: q.Group, Topic: q.Topic})
			if err != nil && len(ids) > 1 {
				h.env.Log.Warn("consumer did not report its offsets", "group", q.Group, "client", id, "err", err)
				return nil
			}
			statuses[i] = status
			return err
		})
	}
	if err := calls.Wait(); err != nil {
		return nil, err
	}
	resp := &protocol.GetConsumerStatusResponse{Offsets: make(map[string]map[message.Queue]int64, len(ids))}
	for i, status := range statuses {
		if status != nil {
			resp.Offsets[ids[i]] = status.Offsets
		}
	}
	return resp, nil
}
