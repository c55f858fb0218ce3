package pull

import (
	"cmp"
	"context"

	"github.com/pocketmq/pocketmq/filter"
	"github.com/pocketmq/pocketmq/internal/broker/metadata"
	"github.com/pocketmq/pocketmq/internal/broker/scan"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/internal/rocketmq/apache"
	"github.com/pocketmq/pocketmq/internal/rocketmq/sql92"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// check validates a pull against its topic and group, and returns its filter.
func (h *Handlers) check(session *node.Session, q *protocol.PullMessageRequest) (scan.Filter, error) {
	if err := cmp.Or(h.Meta.CheckPerm(protocol.PermRead), h.Meta.CheckGroupName(q.Group)); err != nil {
		return scan.Filter{}, err
	}
	topic, ok := h.Meta.Topics.Get(q.Topic)
	if !ok && message.ValidateTopic(q.Topic) != nil {
		return scan.Filter{}, metadata.NoTopic(q.Topic) // before the group is created
	}
	switch group, err := h.Meta.UseGroup(q.Group); {
	case err != nil:
		return scan.Filter{}, err
	case !group.ConsumeEnable:
		return scan.Filter{}, protocol.Errorf(protocol.NoPermission, "subscription group no permission, %s: it is disabled on %s", q.Group, h.env.Name)
	case !group.ConsumeBroadcastEnable && !q.HasExpression && h.Members.Broadcasts(q.Group):
		return scan.Filter{}, protocol.Errorf(protocol.NoPermission, "the consumer group[%s] can not consume by broadcast way on %s", q.Group, h.env.Name)
	case !ok:
		return scan.Filter{}, metadata.NoTopic(q.Topic)
	case topic.Perm&protocol.PermRead == 0:
		return scan.Filter{}, protocol.Errorf(protocol.NoPermission, "topic %s is not readable on %s", q.Topic, h.env.Name)
	case q.QueueID < 0 || q.QueueID >= topic.ReadQueues:
		return scan.Filter{}, h.Meta.NoQueue(topic.Name, q.QueueID, topic.ReadQueues)
	}
	return h.filterOf(session, q)
}

// filterOf returns the pull's own filter, or else that of a heartbeat.
func (h *Handlers) filterOf(session *node.Session, q *protocol.PullMessageRequest) (scan.Filter, error) {
	if q.HasExpression {
		sel, _, err := h.Scanner.Parse(q.Expression, q.ExpressionType)
		if q.Expression != "" {
			err = cmp.Or(h.checkType(q.Group, q.ExpressionType), err)
		}
		return sel, err
	}
	sub, err := h.subscription(session, q)
	if err != nil {
		return scan.Filter{}, err
	}
	if scan.LacksHashes(sub) {
		h.env.Warnings.Warn(apache.TagHashes(), q.Group)
	}
	sel, err := h.Scanner.Filter(sub)
	return sel, cmp.Or(err, h.checkType(q.Group, sub.ExpressionType))
}

// checkType refuses SQL filters if they are disabled.
func (h *Handlers) checkType(group, kind string) error {
	if kind != sql92.Type || h.env.Warnings.Use(h.env.Policy.SQLFilters, apache.SQLFilter(), group) {
		return nil
	}
	return scan.Unsupported(sql92.Type)
}

// subscription returns that of the session's heartbeats or, with Policy.GroupFilter, the
// group's newest.
func (h *Handlers) subscription(session *node.Session, q *protocol.PullMessageRequest) (sub protocol.Subscription, err error) {
	if !h.Members.Known(q.Group) {
		return sub, protocol.Errorf(protocol.SubscriptionNotExist, "group %s has no members at %s: send a heartbeat first", q.Group, h.env.Name)
	}
	var ok bool
	declared, member := h.Members.Declared(q.Group, session.ID)
	if member && !h.env.Policy.GroupFilter {
		sub, ok = declared.Of(q.Topic)
	} else {
		sub, ok = h.Members.Subscription(q.Group, q.Topic)
	}
	switch {
	case !ok:
		return sub, protocol.Errorf(protocol.SubscriptionNotExist, "group %s does not subscribe to %s", q.Group, q.Topic)
	case sub.Version < q.SubVersion:
		return sub, protocol.Errorf(protocol.SubscriptionNotLatest, "the subscription of group %s to %s is not the latest", q.Group, q.Topic)
	case member || h.env.Policy.GroupFilter || sub.Version == q.SubVersion:
		return sub, nil
	case filter.IsTagType(q.ExpressionType):
		// A client that has reconnected pulls before its next heartbeat, and the group's
		// filter may be another member's. Clients match tags themselves.
		return protocol.Subscription{Expression: "*"}, nil
	}
	return sub, protocol.Errorf(protocol.SubscriptionNotExist, "group %s has no subscription to %s on this connection: send a heartbeat first",
		q.Group, q.Topic)
}

// checkClientConfig tells a client whether the broker can apply its filter.
func (h *Handlers) checkClientConfig(_ context.Context, _ *node.Session, q *protocol.CheckClientConfigRequest) (*protocol.CheckClientConfigResponse, error) {
	if err := h.checkType(q.Group, q.Subscription.ExpressionType); err != nil {
		return nil, err
	}
	if _, err := h.Scanner.Filter(q.Subscription); err != nil {
		return nil, err
	}
	return &protocol.CheckClientConfigResponse{}, nil
}
