package clients

import (
	"context"
	"log/slog"
	"slices"
	"strings"

	"github.com/pocketmq/pocketmq/internal/access"
	"github.com/pocketmq/pocketmq/internal/broker/groups"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/internal/rocketmq/apache"
	"github.com/pocketmq/pocketmq/internal/text/truncate"
	"github.com/pocketmq/pocketmq/protocol"
)

func (h *Handlers) handleMembers(mux node.Mux) {
	node.Handle(mux, h.unregisterClient, access.Typed(access.Unregister), node.NoLease)
	node.Handle(mux, h.getConsumerList, access.DescribeGroup, node.NoLease)
	node.Handle(mux, h.getConsumerConnection, access.DescribeGroup, node.NoLease)
}

func (h *Handlers) unregisterClient(_ context.Context, session *node.Session, q *protocol.UnregisterClientRequest) (*protocol.UnregisterClientResponse, error) {
	h.membersChanged(h.Members.Unregister(session.ID, q))
	h.Meta.Leftovers().Remove(q.ConsumerGroup, q.ClientID)
	return &protocol.UnregisterClientResponse{}, nil
}

func (h *Handlers) getConsumerList(_ context.Context, session *node.Session, q *protocol.GetConsumerListRequest) (*protocol.GetConsumerListResponse, error) {
	if err := h.Meta.AdmitGroup(q.Group); err != nil {
		return nil, err
	}
	if d := h.Members.Superseded(q.Group, session.ID); d != nil { // it rebalances as soon as the other one joins
		h.warnDuplicate(q.Group, d)
	}
	list := h.Members.Members
	if h.env.Policy.ListConnections {
		list = h.Members.Connections
	} else if rank, members, ok := h.Members.Rank(q.Group, q.RankOf); ok {
		return &protocol.GetConsumerListResponse{Rank: rank, Members: members}, nil
	}
	ids := list(q.Group)
	if len(ids) == 0 {
		return nil, protocol.Errorf(protocol.SystemError, "no consumer for this group, %s", q.Group)
	}
	return &protocol.GetConsumerListResponse{ClientIDs: ids}, nil
}

func (h *Handlers) getConsumerConnection(
	_ context.Context, _ *node.Session, q *protocol.GetConsumerConnectionRequest,
) (*protocol.GetConsumerConnectionResponse, error) {
	g, ok := h.Members.Snapshot(q.Group)
	if !ok {
		return nil, protocol.Errorf(protocol.ConsumerNotOnline, "the consumer group[%s] not online", truncate.Name(q.Group))
	}
	topics := h.Members.MemberTopics(q.Group) // the group's view may still have those of a former member
	g.Subscriptions = slices.DeleteFunc(g.Subscriptions, func(s protocol.Subscription) bool {
		_, current := slices.BinarySearch(topics, s.Topic)
		return !current
	})
	resp := &protocol.GetConsumerConnectionResponse{Model: g.Model, From: g.From, Passive: g.Passive, Subscriptions: g.Subscriptions}
	for _, m := range g.Members {
		resp.Members = append(resp.Members, protocol.Connection{ClientID: m.ClientID, Addr: m.Remote.String(), Language: m.Language, Version: m.Version})
	}
	return resp, nil
}

// membersChanged emits events and tells the members to rebalance.
// Java: DefaultConsumerIdsChangeListener.
func (h *Handlers) membersChanged(changes []groups.Change) {
	for _, c := range changes {
		if len(c.Left) > 0 {
			h.Progress.MembersChanged(c.Group)
		}
		h.env.Watch.Changed(c.Group)
		for _, id := range c.Joined {
			h.Events.MemberJoined(c.Group, id)
			h.warnLeftovers(c.Group)
		}
		if h.env.Tasks.Context().Err() != nil {
			c.Reason = "broker stopped"
		}
		for _, id := range c.Left {
			h.Events.MemberLeft(c.Group, id, c.Reason)
		}
		if d := c.Duplicate; d != nil {
			h.warnDuplicate(c.Group, d)
			h.Events.DuplicateClient(c.Group, d.ClientID, d.Addrs())
		}
		if len(c.Resubscribed) > 0 {
			h.Resubscribed(c.Group)
		}
		h.reportConflict(c.Group, len(c.Left) > 0)
		if settings, ok := h.Meta.Groups.Get(c.Group); ok && !settings.NotifyConsumerIDsChangedEnable {
			continue
		}
		for _, peer := range c.Notify {
			h.env.Notify(peer, &protocol.NotifyConsumerIDsChangedRequest{Group: c.Group})
		}
	}
}

func (h *Handlers) warnDuplicate(group string, d *groups.Duplicate) {
	h.env.Warnings.Warn(apache.DuplicateClientID(), group, slog.String("client", truncate.Name(d.ClientID)), slog.Any("addrs", d.Addrs()))
}

func (h *Handlers) warnLeftovers(group string) {
	if ids := h.Meta.Leftovers().Competing(h.Members, group); len(ids) > 0 {
		h.env.Warnings.Warn(apache.LeftoverConsumer(), group, slog.String("client", truncate.Message(strings.Join(ids, ", "))))
	}
}
