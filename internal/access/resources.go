package access

import (
	"math/bits"
	"slices"
	"strings"

	"github.com/pocketmq/pocketmq/acl"
	"github.com/pocketmq/pocketmq/internal/rocketmq/lite"
	"github.com/pocketmq/pocketmq/internal/text/truncate"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// use is a resource that a request reads or changes. Any one of the actions allows it.
type use struct {
	actions acl.Perm
	kind    kind
	name    string
}

// SetGroups gives a broker's policy the settings of its consumer groups. Call it before the broker
// serves. lookUp must not block.
func (p *Policy) SetGroups(lookUp func(group string) (protocol.GroupConfig, bool)) {
	if p != nil {
		p.groups = lookUp
	}
}

// uses lists all that a request reads or changes, if it is administrative or reaches further than
// the topic and the group of its Info. The result is empty for any other, and for an administrative
// request that no entry can allow.
func (c *Caller) uses(request protocol.Request) (list []use) {
	add := func(actions acl.Perm, k kind, name string) { list = append(list, use{actions, k, name}) }
	order := func(namespace, topic string) { // tools update a topic's order when they create or delete it
		if namespace == protocol.NamespaceOrderTopic {
			action := actCreate
			if c.act(use{actDelete, topicKind, topic}) == nil {
				action = actDelete
			}
			add(action, topicKind, topic)
		}
	}
	parent := func(actions acl.Perm, group string) {
		if stored, _ := c.policy.groups(group); stored.Attributes[lite.AttrParent] != "" {
			add(actions, topicKind, stored.Attributes[lite.AttrParent])
		}
	}
	update := func(g protocol.GroupConfig) {
		add(actCreate, groupKind, g.Name)
		stored, _ := c.policy.groups(g.Name)
		for _, topic := range topicsOfUpdate(stored, g) {
			add(acl.Sub|actCreate|actUpdate, topicKind, topic)
		}
	}
	switch q := request.(type) {
	case *protocol.CreateTopicRequest:
		add(actCreate, topicKind, q.Config.Name)
	case *protocol.CreateTopicListRequest:
		for _, topic := range q.Configs {
			add(actCreate, topicKind, topic.Name)
		}
	case *protocol.UpdateGroupRequest:
		update(q.Config)
	case *protocol.UpdateGroupListRequest:
		for _, group := range q.Configs {
			update(group)
		}
	case *protocol.DeleteTopicRequest, *protocol.DeleteTopicRouteRequest:
		add(actDelete, topicKind, q.Info().Topic)
	case *protocol.GetKVConfigRequest:
		order(q.Namespace, q.Key)
	case *protocol.PutKVConfigRequest:
		order(q.Namespace, q.Key)
	case *protocol.DeleteKVConfigRequest:
		order(q.Namespace, q.Key)
	case *protocol.DeleteGroupRequest:
		add(actDelete, groupKind, q.Group)
		if q.CleanOffsets { // tools delete the retry topic next
			add(actDelete, topicKind, message.RetryTopic(q.Group))
		}
	case *protocol.ResetOffsetRequest, *protocol.SetRequestModeRequest, *protocol.UpdateSubscriptionRequest:
		if s, ok := q.(*protocol.UpdateSubscriptionRequest); !ok || !begins(s) {
			add(actUpdate, topicKind, q.Info().Topic)
			add(actUpdate, groupKind, q.Info().Group)
		}
	case *protocol.UpdateBrokerConfigRequest:
		add(actUpdate, clusterKind, c.policy.cluster)
	case *protocol.GetTopicConsumersRequest:
		add(actGet, topicKind, q.Topic)
	case *protocol.GetConsumerRunningInfoRequest:
		add(actGet, groupKind, q.Group)
	case *protocol.GetUserRequest, *protocol.ListUsersRequest, *protocol.GetACLRequest, *protocol.ListACLsRequest,
		*protocol.GetRuntimeInfoRequest, *protocol.GetStatsRequest, *protocol.GetHAStatusRequest:
		add(actGet, clusterKind, c.policy.cluster)
	case *protocol.GetAllTopicsRequest, *protocol.GetTopicsByClusterRequest, *protocol.GetAllTopicConfigRequest:
		add(actList, topicKind, "*")
	case *protocol.GetAllGroupConfigRequest:
		add(actList, groupKind, "*")
	case *protocol.GetConsumeStatsRequest:
		for topic := range strings.FieldsFuncSeq(q.TopicList, func(r rune) bool { return r == ';' }) {
			add(acl.Sub|actGet, topicKind, topic)
		}
	case *protocol.GetLiteGroupInfoRequest:
		parent(acl.Sub|actGet, q.Group)
	case *protocol.SyncLiteRequest:
		parent(acl.Sub, q.Group)
	}
	return list
}

// topicsOfUpdate returns the topics whose consumption an update of a group's settings begins or changes.
func topicsOfUpdate(stored, update protocol.GroupConfig) (topics []string) {
	liteChange := false
	for key, value := range update.Attributes {
		name := strings.TrimLeft(key, "+-")
		if old, had := stored.Attributes[name]; strings.HasPrefix(key, "-") || had && old == value {
			continue
		}
		liteChange = liteChange || strings.HasPrefix(name, "lite.")
		if name == lite.AttrParent {
			topics = append(topics, value)
		}
	}
	if parent := stored.Attributes[lite.AttrParent]; liteChange && parent != "" && len(topics) == 0 {
		topics = append(topics, parent)
	}
	for topic, mode := range update.RequestModes {
		if stored.RequestModes[topic] != mode {
			topics = append(topics, topic)
		}
	}
	for topic := range stored.RequestModes {
		if _, stays := update.RequestModes[topic]; !stays && update.RequestModes != nil {
			topics = append(topics, topic)
		}
	}
	if !slices.Equal(stored.Subscribed.Topics, update.Subscribed.Topics) {
		topics = append(topics, update.Subscribed.Topics...)
	}
	return topics
}

// act requires the permission for one use. A group's %RETRY% and %DLQ% topics belong to the group.
func (c *Caller) act(u use) error {
	if u.actions&acl.Sub != 0 {
		return c.Topic(u.name, u.actions)
	}
	specificity := 0
	switch group, prefix := groupOf(u.name); {
	case u.kind != topicKind:
	case prefix != "" && c.perm(u.kind, u.name, len(prefix), u.actions) == 0:
		u.kind, u.name = groupKind, group
	case isInternal(u.name):
		specificity = exact
	default:
		u.name = lite.Topic(u.name).Owner()
	}
	if u.name != "" && c.perm(u.kind, u.name, specificity, u.actions) == u.actions {
		return nil
	}
	return c.deny("%s on %q", actionNames()[bits.TrailingZeros8(uint8(u.actions/acl.Pub))], string(u.kind)+":"+truncate.Name(u.name))
}
