package protocol

import "github.com/pocketmq/pocketmq/message"

// Request codes for client registration and group membership.
const (
	CodeHeartbeat                Code = 34
	CodeUnregisterClient         Code = 35
	CodeGetConsumerList          Code = 38
	CodeNotifyConsumerIDsChanged Code = 40 // broker to client
	CodeCheckClientConfig        Code = 46
)

// HeartbeatRequest registers a client's groups with a broker.
// Java: HeartbeatData.
type HeartbeatRequest struct {
	ClientID  string
	Language  string   // "GO", "JAVA", ...; "" if unknown
	Version   int      // the client's RocketMQ version; PocketMQ's clients send ClientVersion
	Producers []string // producer groups
	Consumers []ConsumerData

	// Fingerprint identifies the set of groups and subscriptions; 0 = none. A client with
	// a fingerprint may omit its subscriptions and set WithoutSubscriptions. The broker
	// then keeps the ones it has. Java: heartbeat V2.
	Fingerprint          int32
	WithoutSubscriptions bool

	// GRPCAddr marks a heartbeat that the gRPC endpoint sends for a client. It is that client's
	// address, which brokers only list. Differs: an extension.
	GRPCAddr string
}

func (*HeartbeatRequest) response(*HeartbeatResponse) {}
func (q *HeartbeatRequest) Info() Info {
	group := ""
	switch {
	case len(q.Consumers) > 0:
		group = q.Consumers[0].Group
	case len(q.Producers) > 0:
		group = q.Producers[0]
	}
	return Info{Code: CodeHeartbeat, Group: group}
}

// The language and version that this library's clients report.
const (
	ClientLanguage = "GO"
	// ClientVersion is that of RocketMQ 5.3.3. Java: MQVersion.
	ClientVersion = 479
)

// ConsumerData is one consumer's view of its consumer group.
type ConsumerData struct {
	Group         string
	Model         MessageModel
	From          ConsumeFrom
	Passive       bool // CONSUME_PASSIVELY: a push consumer
	UnitMode      bool
	Subscriptions []Subscription
}

// MessageModel is how a consumer group distributes messages. Java: MessageModel.
type MessageModel int

const (
	Clustering MessageModel = iota
	Broadcasting
)

func (m MessageModel) String() string {
	if m == Broadcasting {
		return "BROADCASTING"
	}
	return "CLUSTERING"
}

// ConsumeFrom is where a consumer group without a committed offset starts.
// Java: ConsumeFromWhere.
type ConsumeFrom int

const (
	ConsumeFromLast ConsumeFrom = iota
	ConsumeFromFirst
	ConsumeFromTime // CONSUME_FROM_TIMESTAMP; the time is not sent
)

// Subscription is a topic that a consumer group reads, with its filter.
// Java: SubscriptionData.
type Subscription struct {
	Topic          string
	Expression     string // "*", "A || B", "amount > 5"
	ExpressionType string // "TAG" or "SQL92"
	Tags           []string
	Codes          []int32
	Version        int64 // the newest wins
}

// HeartbeatResponse acknowledges a heartbeat.
type HeartbeatResponse struct {
	// SubscriptionsWanted tells the client to send the subscriptions that it omitted,
	// because the broker's copy is missing or different. It is always true for a client
	// without a fingerprint, which sends them anyway. Java: IS_SUB_CHANGE.
	SubscriptionsWanted bool
}

// UnregisterClientRequest removes a client from its groups immediately.
type UnregisterClientRequest struct {
	ClientID      string
	ProducerGroup string
	ConsumerGroup string
}

func (*UnregisterClientRequest) response(*UnregisterClientResponse) {}
func (q *UnregisterClientRequest) Info() Info {
	return Info{Code: CodeUnregisterClient, Group: q.ConsumerGroup}
}

// UnregisterClientResponse acknowledges an UnregisterClientRequest.
type UnregisterClientResponse struct{}

// GetConsumerListRequest requests the members of a consumer group.
type GetConsumerListRequest struct {
	Group string
	// RankOf is a client ID. If that client is in the consumer group, PocketMQ's broker
	// responds with its rank instead of the list. RocketMQ ignores the field.
	RankOf string
}

func (*GetConsumerListRequest) response(*GetConsumerListResponse) {}
func (q *GetConsumerListRequest) Info() Info                      { return Info{Code: CodeGetConsumerList, Group: q.Group} }

// GetConsumerListResponse lists each consumer's client ID once, in any order.
type GetConsumerListResponse struct {
	ClientIDs []string
	// If Members is positive, ClientIDs is empty. The group has that many members, and Rank
	// is the index of the request's RankOf in the order of rebalance.SortMembers.
	Rank, Members int
}

// NotifyConsumerIDsChangedRequest notifies a consumer that the membership of its consumer
// group has changed.
type NotifyConsumerIDsChangedRequest struct {
	Group string
	// Elected means that the broker has become master, so routes have changed. RocketMQ's
	// clients ignore the field and rebalance.
	Elected bool
	// Reset names a queue in which the group was reset, or with AllQueues all of a topic at one
	// broker. The next pull returns the new offset. RocketMQ's clients ignore the field and rebalance.
	Reset message.Queue
}

func (*NotifyConsumerIDsChangedRequest) response(*NoResponse) {}
func (q *NotifyConsumerIDsChangedRequest) Info() Info {
	return Info{Code: CodeNotifyConsumerIDsChanged, Group: q.Group, Oneway: true}
}

// SubscriptionOf returns a tag subscription.
func SubscriptionOf(topic, expression string, tags []string, codes []int32, version int64) Subscription {
	return Subscription{Topic: topic, Expression: expression, ExpressionType: ExpressionTag, Tags: tags, Codes: codes, Version: version}
}

// ExpressionTag is the expression type of tag filters.
const ExpressionTag = "TAG"

// CheckClientConfigRequest checks that a broker can serve a subscription, before a client
// relies on it. Java: CheckClientRequestBody.
type CheckClientConfigRequest struct {
	ClientID     string
	Group        string
	Namespace    string
	Subscription Subscription
}

func (*CheckClientConfigRequest) response(*CheckClientConfigResponse) {}
func (q *CheckClientConfigRequest) Info() Info {
	return Info{Code: CodeCheckClientConfig, Topic: q.Subscription.Topic, Group: q.Group}
}

// CheckClientConfigResponse accepts the subscription. An unsupported filter type is an
// *Error of code SystemError.
type CheckClientConfigResponse struct{}
