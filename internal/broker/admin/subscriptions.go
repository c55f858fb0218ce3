package admin

import (
	"cmp"
	"context"
	"slices"

	"github.com/pocketmq/pocketmq/internal/access"
	"github.com/pocketmq/pocketmq/internal/broker/progress"
	"github.com/pocketmq/pocketmq/internal/namesrv/brokerlist"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

func (h *Handlers) handleSubscriptions(mux node.Mux) {
	node.Handle(mux, h.updateSubscription, access.Typed(access.UpdateSubscription), node.MasterOnly, node.Replicated, node.GivesUp, node.NeedsSettings)
	node.Handle(mux, h.listSubscriptions, access.Typed(access.ListSubscriptions), node.WholeLog)
}

func (h *Handlers) updateSubscription(ctx context.Context, _ *node.Session,
	q *protocol.UpdateSubscriptionRequest) (*protocol.UpdateSubscriptionResponse, error) {
	if err := cmp.Or(h.Meta.ValidateGroup(q.Group), message.ValidateTopic(q.Topic)); err != nil {
		return nil, protocol.BadName(err)
	}
	if err := h.Progress.Update(q, brokerlist.MadeAt(ctx)); err != nil {
		return nil, err
	}
	return &protocol.UpdateSubscriptionResponse{}, nil
}

func (h *Handlers) listSubscriptions(_ context.Context, _ *node.Session, q *protocol.ListSubscriptionsRequest) (*protocol.ListSubscriptionsResponse, error) {
	scopes := h.Progress.Scopes()
	if q.Group != "" {
		if err := h.Meta.CheckGroupName(q.Group); err != nil {
			return nil, err
		}
		scopes = slices.Values([]progress.Scope{h.Progress.Scope(q.Group)})
	}
	resp := &protocol.ListSubscriptionsResponse{}
	for s := range scopes {
		for _, r := range h.Progress.Subscriptions(s) {
			entry := protocol.SubscriptionBacklog{Group: s.Group, Record: r}
			for _, queue := range h.Progress.Backlog(s.Group, r.Topic) {
				entry.Backlog += queue.Lag()
			}
			resp.Subscriptions = append(resp.Subscriptions, entry)
		}
	}
	return resp, nil
}
