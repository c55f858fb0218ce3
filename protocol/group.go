package protocol

import "time"

// Request codes for a broker's consumer groups.
const (
	CodeUpdateGroup           Code = 200
	CodeGetAllGroupConfig     Code = 201
	CodeGetConsumerConnection Code = 203
	CodeDeleteGroup           Code = 207
	CodeGetConsumeStats       Code = 208
	CodeUpdateGroupList       Code = 225
	CodeGetTopicConsumers     Code = 300
	CodeGetGroupConfig        Code = 352
)

// GroupConfig is a consumer group's settings on one broker, in its file format.
// Java: SubscriptionGroupConfig.
type GroupConfig struct {
	Name                           string            `json:"groupName"`
	ConsumeEnable                  bool              `json:"consumeEnable"`
	ConsumeFromMinEnable           bool              `json:"consumeFromMinEnable"`
	ConsumeBroadcastEnable         bool              `json:"consumeBroadcastEnable"`
	ConsumeMessageOrderly          bool              `json:"consumeMessageOrderly"`
	RetryQueues                    int               `json:"retryQueueNums"`
	RetryMaxTimes                  int               `json:"retryMaxTimes"`
	BrokerID                       int64             `json:"brokerId"`
	WhichBrokerWhenConsumeSlowly   int64             `json:"whichBrokerWhenConsumeSlowly"`
	NotifyConsumerIDsChangedEnable bool              `json:"notifyConsumerIdsChangedEnable"`
	GroupSysFlag                   int               `json:"groupSysFlag"`
	ConsumeTimeoutMinute           int               `json:"consumeTimeoutMinute"`
	Attributes                     map[string]string `json:"attributes"`

	// RetryPolicy is for gRPC push consumers; nil = the delay levels.
	RetryPolicy *RetryPolicy `json:"groupRetryPolicy,omitempty"`
	// RequestModes holds the modes set by SetRequestModeRequest, by topic. An update with
	// nil keeps the current ones. It is a PocketMQ extension.
	RequestModes map[string]RequestMode `json:"requestModes,omitempty"`
	// Subscribed is kept by the broker, and reported only for WithSubscribed. An update with
	// version 0 keeps the current one. It is a PocketMQ extension.
	Subscribed LastSubscription `json:"subscribed,omitzero"`
	// Records are the group's durable subscriptions, sorted by topic. They are reported only for
	// WithSubscribed, and changed only by UpdateSubscriptionRequest. It is a PocketMQ extension.
	Records []SubscriptionRecord `json:"subscriptionRecords,omitempty"`
}

// LastSubscription is what a consumer group last subscribed to. It decides which topics
// count as lag while the group has no members.
type LastSubscription struct {
	Topics       []string `json:"topics,omitempty"` // sorted
	Broadcasting bool     `json:"broadcasting,omitempty"`
	// Version is higher for a later subscription, also among brokers. 0 means that none is
	// known; Topics are then those with a committed offset.
	Version int64 `json:"version"`
}

// DefaultGroupConfig returns the settings of an unconfigured group.
func DefaultGroupConfig(name string) GroupConfig {
	return GroupConfig{
		Name: name, ConsumeEnable: true, ConsumeFromMinEnable: true, ConsumeBroadcastEnable: true,
		RetryQueues: 1, RetryMaxTimes: 16, WhichBrokerWhenConsumeSlowly: 1,
		NotifyConsumerIDsChangedEnable: true, ConsumeTimeoutMinute: 15, Attributes: map[string]string{},
	}
}

// UpdateGroupRequest creates a consumer group on one broker, or replaces its settings.
// Java: UPDATE_AND_CREATE_SUBSCRIPTIONGROUP.
type UpdateGroupRequest struct{ Config GroupConfig }

func (*UpdateGroupRequest) response(*UpdateGroupResponse) {}
func (q *UpdateGroupRequest) Info() Info                  { return Info{Code: CodeUpdateGroup, Group: q.Config.Name} }

// UpdateGroupResponse acknowledges an UpdateGroupRequest.
type UpdateGroupResponse struct{}

// DeleteGroupRequest removes a group's settings. Java:
// DeleteSubscriptionGroupRequestHeader.
type DeleteGroupRequest struct {
	Group        string
	CleanOffsets bool // also delete its committed offsets
}

func (*DeleteGroupRequest) response(*DeleteGroupResponse) {}
func (q *DeleteGroupRequest) Info() Info                  { return Info{Code: CodeDeleteGroup, Group: q.Group} }

// DeleteGroupResponse acknowledges a DeleteGroupRequest.
type DeleteGroupResponse struct{}

// GetConsumeStatsRequest requests a consumer group's progress on one broker.
// Java: GetConsumeStatsRequestHeader.
type GetConsumeStatsRequest struct {
	Group string
	Topic string // "" = every topic that counts as the group's lag

	TopicList string // topics separated by semicolons; takes precedence over Topic
	WithScope bool   // requests the response's Brokers and Unknown; a PocketMQ extension
}

func (*GetConsumeStatsRequest) response(*GetConsumeStatsResponse) {}
func (q *GetConsumeStatsRequest) Info() Info {
	return Info{Code: CodeGetConsumeStats, Topic: q.Topic, Group: q.Group}
}

// GetConsumeStatsResponse has one entry per readable queue, sorted. An unknown
// group has none. Java: ConsumeStats.
type GetConsumeStatsResponse struct {
	Queues []ConsumeStats
	Rate   float64 // messages delivered per second, over the last minute (consumeTps)

	Brokers []string // the broker groups with queues that count for the consumer group, sorted
	Unknown string   // why no broker knows the group's lag; "" if brokers know it
}

// ConsumeStats is a consumer group's progress in one queue. Java: OffsetWrapper.
type ConsumeStats struct {
	Topic          string
	QueueID        int
	BrokerOffset   int64     // the queue's end
	ConsumerOffset int64     // committed offset; -1 = none (on the wire: 0)
	LastTime       time.Time // store time of the last message below ConsumerOffset; zero = unknown

	// For a consumer group that pops, InFlight and Finished count the invisible and the
	// finished messages at or after ConsumerOffset. RocketMQ's broker reports neither. On the
	// wire, consumerOffset includes Finished, so that RocketMQ's tools show the same lag.
	InFlight, Finished int64
	// Pulled counts the delivered messages at or after ConsumerOffset, excluding InFlight.
	// On the wire, pullOffset is Next() + Finished + InFlight + Pulled.
	Pulled int64
	// Skipped counts the messages from ConsumerOffset on that need no commit: retention has
	// deleted them, or every member of a broadcasting group has pulled them. The counts above
	// begin after them. On the wire, consumerOffset includes them. RocketMQ's broker reports 0.
	Skipped int64
}

// Next returns the offset of the oldest message that can count as lag.
func (s ConsumeStats) Next() int64 { return max(s.ConsumerOffset, 0) + s.Skipped }

// Lag returns the number of messages that the group has not finished.
func (s ConsumeStats) Lag() int64 { return max(s.BrokerOffset-s.Next()-s.Finished, 0) }

// GetConsumerConnectionRequest requests the connected members of a consumer group.
type GetConsumerConnectionRequest struct{ Group string }

func (*GetConsumerConnectionRequest) response(*GetConsumerConnectionResponse) {}
func (q *GetConsumerConnectionRequest) Info() Info {
	return Info{Code: CodeGetConsumerConnection, Group: q.Group}
}

// GetConsumerConnectionResponse describes the consumers connected to this broker. A group
// without any is an *Error of code ConsumerNotOnline. Java: ConsumerConnection.
type GetConsumerConnectionResponse struct {
	Model         MessageModel
	From          ConsumeFrom
	Passive       bool
	Members       []Connection   // sorted by client ID
	Subscriptions []Subscription // sorted by topic
}

// Connection is a connected client. Java: Connection.
type Connection struct {
	ClientID string
	Addr     string // the client's ip:port
	Language string // "GO", "JAVA", ...; "" if unknown
	Version  int
}

// ProducerConnection is a connected producer. Java: ProducerInfo.
type ProducerConnection struct {
	Connection
	LastHeartbeat time.Time
}

// UpdateGroupListRequest is UpdateGroupRequest for several groups. Names are
// checked before any group is changed. Java: SubscriptionGroupList.
type UpdateGroupListRequest struct{ Configs []GroupConfig }

func (*UpdateGroupListRequest) response(*UpdateGroupListResponse) {}
func (*UpdateGroupListRequest) Info() Info                        { return Info{Code: CodeUpdateGroupList} }

// UpdateGroupListResponse acknowledges an UpdateGroupListRequest.
type UpdateGroupListResponse struct{}

// GetGroupConfigRequest requests a consumer group's settings on one broker. It creates an
// unknown group. Java: GetSubscriptionGroupConfigRequestHeader.
type GetGroupConfigRequest struct{ Group string }

func (*GetGroupConfigRequest) response(*GetGroupConfigResponse) {}
func (q *GetGroupConfigRequest) Info() Info                     { return Info{Code: CodeGetGroupConfig, Group: q.Group} }

// GetGroupConfigResponse holds the settings, without Subscribed and Records.
type GetGroupConfigResponse struct{ Config GroupConfig }

// GetAllGroupConfigRequest queries a broker for the settings of its groups. Java:
// GetAllSubscriptionGroupRequestHeader.
type GetAllGroupConfigRequest struct {
	Page           *Page // nil = all
	WithSubscribed bool  // requests GroupConfig.Subscribed and Records; a PocketMQ extension
	MasterOnly     bool  // as in GetTopicConfigRequest
}

func (*GetAllGroupConfigRequest) response(*GetAllGroupConfigResponse) {}
func (*GetAllGroupConfigRequest) Info() Info                          { return Info{Code: CodeGetAllGroupConfig} }

// GetAllGroupConfigResponse lists the groups, sorted. Java: SubscriptionGroupWrapper.
type GetAllGroupConfigResponse struct {
	Groups  []GroupConfig
	Version DataVersion
	Total   int // number of groups on all pages
}

// GetTopicConsumersRequest lists the consumer groups of a topic on one broker.
// Java: QUERY_TOPIC_CONSUME_BY_WHO.
type GetTopicConsumersRequest struct{ Topic string }

func (*GetTopicConsumersRequest) response(*GetTopicConsumersResponse) {}
func (q *GetTopicConsumersRequest) Info() Info {
	return Info{Code: CodeGetTopicConsumers, Topic: q.Topic}
}

// GetTopicConsumersResponse names the groups that have a connected subscriber or a
// committed offset. An unknown topic is not an error.
type GetTopicConsumersResponse struct{ Groups []string }
