package access

import (
	"cmp"
	"math/bits"

	"github.com/pocketmq/pocketmq/acl"
	"github.com/pocketmq/pocketmq/internal/truncate"
	"github.com/pocketmq/pocketmq/protocol"
)

// delegated checks an administrative request against the entries of a runtime account. It
// reports false for one that only an admin may make.
func (c *Caller) delegated(request protocol.Request) (_ bool, err error) {
	need := func(action acl.Perm, k kind, name string) { err = cmp.Or(err, c.act(action, k, name)) }
	order := func(namespace, topic string) (bool, error) { // tools update a topic's order when they create or delete it
		if c.act(actDelete, topicKind, topic) != nil {
			need(actCreate, topicKind, topic)
		}
		return namespace == protocol.NamespaceOrderTopic, err
	}
	info := request.Info()
	switch q := request.(type) {
	case *protocol.CreateTopicRequest:
		need(actCreate, topicKind, info.Topic)
	case *protocol.CreateTopicListRequest:
		for _, topic := range q.Configs {
			need(actCreate, topicKind, topic.Name)
		}
		return len(q.Configs) > 0, err
	case *protocol.UpdateGroupRequest:
		need(actCreate, groupKind, info.Group)
	case *protocol.UpdateGroupListRequest:
		for _, group := range q.Configs {
			need(actCreate, groupKind, group.Name)
		}
		return len(q.Configs) > 0, err
	case *protocol.DeleteTopicRequest, *protocol.DeleteTopicRouteRequest:
		need(actDelete, topicKind, info.Topic)
	case *protocol.GetKVConfigRequest:
		return order(q.Namespace, q.Key)
	case *protocol.PutKVConfigRequest:
		return order(q.Namespace, q.Key)
	case *protocol.DeleteKVConfigRequest:
		return order(q.Namespace, q.Key)
	case *protocol.DeleteGroupRequest:
		need(actDelete, groupKind, info.Group)
	case *protocol.ResetOffsetRequest, *protocol.SetRequestModeRequest, *protocol.UpdateSubscriptionRequest:
		need(actUpdate, topicKind, info.Topic)
		need(actUpdate, groupKind, info.Group)
	case *protocol.UpdateBrokerConfigRequest:
		need(actUpdate, clusterKind, c.policy.cluster)
	case *protocol.GetTopicConsumersRequest:
		need(actGet, topicKind, info.Topic)
	case *protocol.GetConsumerRunningInfoRequest:
		need(actGet, groupKind, info.Group)
	case *protocol.GetUserRequest, *protocol.ListUsersRequest, *protocol.GetACLRequest, *protocol.ListACLsRequest,
		*protocol.GetRuntimeInfoRequest, *protocol.GetStatsRequest, *protocol.GetHAStatusRequest:
		need(actGet, clusterKind, c.policy.cluster)
	case *protocol.GetAllTopicsRequest, *protocol.GetTopicsByClusterRequest, *protocol.GetAllTopicConfigRequest:
		need(actList, topicKind, "*")
	case *protocol.GetAllGroupConfigRequest:
		need(actList, groupKind, "*")
	default:
		return false, nil
	}
	return true, err
}

// act requires one administrative action. A group's %RETRY% and %DLQ% topics belong to the group.
func (c *Caller) act(action acl.Perm, k kind, name string) error {
	specificity := 0
	switch group, prefix := groupOf(name); {
	case k != topicKind:
	case prefix != "" && c.perm(k, name, len(prefix), action) == 0:
		k, name = groupKind, group
	case isInternal(name):
		specificity = exact
	}
	if name != "" && c.perm(k, name, specificity, action) == action {
		return nil
	}
	return c.deny("%s on %q", actionNames()[bits.TrailingZeros8(uint8(action/acl.Pub))], string(k)+":"+truncate.Name(name))
}
