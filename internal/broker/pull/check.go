package pull

import (
	"cmp"
	"context"

	"github.com/pocketmq/pocketmq/filter"
	"github.com/pocketmq/pocketmq/internal/broker/metadata"
	"github.com/pocketmq/pocketmq/internal/broker/scan"
	"github.com/pocketmq/pocketmq/internal/node"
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
		return scan.Filter{}, protocol.Errorf(protocol.NoPermission, "subscription group no permission, %s: its consumption is disabled on %s", q.Group, h.env.Name)
	case !group.ConsumeBroadcastEnable && h.Members.Broadcasts(q.Group):
		return scan.Filter{}, protocol.Errorf(protocol.NoPermission, "the consumer group[%s] can not consume by broadcast way on %s", q.Group, h.env.Name)
	case !ok:
		return scan.Filter{}, metadata.NoTopic(q.Topic)
	case topic.Perm&protocol.PermRead == 0:
		return scan.Filter{}, protocol.Errorf(protocol.NoPermission, "topic %s is not readable on %s", q.Topic, h.env.Name)
	case q.QueueID < 0 || q.QueueID >= topic.ReadQueues:
		return scan.Filter{}, h.Meta.NoQueue(topic.Name, q.QueueID, topic.ReadQueues)
	}
	sub, err := h.subscription(session, q)
	if err != nil {
		return scan.Filter{}, err
	}
	return h.Scanner.Filter(sub)
}

// subscription returns the pull's own filter, or else that of the session's heartbeats.
//
// Differs: RocketMQ filters the pulls of all members by the group's newest subscription.
func (h *Handlers) subscription(session *node.Session, q *protocol.PullMessageRequest) (sub protocol.Subscription, err error) {
	if q.HasExpression {
		sub.Expression, sub.ExpressionType = q.Expression, q.ExpressionType
		if filter.IsTagType(q.ExpressionType) {
			tags, err := filter.ParseTags(q.Expression)
			if err != nil {
				return sub, scan.ParseFailed(err)
			}
			sub.Codes = tags.Codes()
		}
		return sub, nil
	}
	if !h.Members.Known(q.Group) {
		return sub, protocol.Errorf(protocol.SubscriptionNotExist, "group %s has no members at %s: send a heartbeat first", q.Group, h.env.Name)
	}
	var ok bool
	declared, member := h.Members.Declared(q.Group, session.ID)
	if member {
		sub, ok = declared.Of(q.Topic)
	} else {
		sub, ok = h.Members.Subscription(q.Group, q.Topic)
	}
	switch {
	case !ok:
		return sub, protocol.Errorf(protocol.SubscriptionNotExist, "group %s does not subscribe to %s", q.Group, q.Topic)
	case sub.Version < q.SubVersion:
		return sub, protocol.Errorf(protocol.SubscriptionNotLatest, "the subscription of group %s to %s is not the latest", q.Group, q.Topic)
	case member || sub.Version == q.SubVersion:
		return sub, nil
	case filter.IsTagType(q.ExpressionType):
		// A client that has reconnected pulls before its next heartbeat, and the group's
		// filter may be another member's. Clients match tags themselves.
		return protocol.Subscription{}, nil
	}
	return sub, protocol.Errorf(protocol.SubscriptionNotExist, "this connection has sent no subscription of group %s to %s: send a heartbeat first", q.Group, q.Topic)
}

// checkClientConfig tells a client whether the broker can apply its filter.
func (h *Handlers) checkClientConfig(_ context.Context, _ *node.Session, q *protocol.CheckClientConfigRequest) (*protocol.CheckClientConfigResponse, error) {
	if _, err := h.Scanner.Filter(q.Subscription); err != nil {
		return nil, err
	}
	return &protocol.CheckClientConfigResponse{}, nil
}
