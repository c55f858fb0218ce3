package protocol

import "time"

// Request codes for lite topics. In all of their requests, Topic is the parent.
const (
	CodeSyncLite            Code = 31_090 // PocketMQ only
	CodeNotifyLiteTakeover  Code = 200073
	CodeGetBrokerLiteInfo   Code = 200074
	CodeGetParentTopicInfo  Code = 200075
	CodeGetLiteTopicInfo    Code = 200076
	CodeGetLiteClientInfo   Code = 200077
	CodeGetLiteGroupInfo    Code = 200078
	CodeTriggerLiteDispatch Code = 200079
)

// LightQueueQuotaExceeded is the response code for a send that would create too many light queues.
const LightQueueQuotaExceeded Code = 2017

// LiteQuotaExceeded is the response code for too many subscriptions to lite topics.
const LiteQuotaExceeded Code = 2018

// SyncLiteRequest changes the lite topics that a client pops with PopMessageRequest.LiteClient. It
// binds a group without a parent to Topic. A master keeps the set until the connection or its role
// ends. Without Replace, the request fails with SubscriptionNotExist if the master has no set.
type SyncLiteRequest struct {
	Group, Topic, ClientID string

	// Add holds names with their claims. In an exclusive group, the highest claim holds a name.
	Add     map[string]int64
	Remove  []string
	Replace bool // Add is the whole set
	Leave   bool // the master forgets the client; the other fields are unused
	// Wildcard, with Replace, requests all names. It gives a group that it binds the attribute
	// lite.sub.wildcard, and fails for a bound group without that.
	Wildcard bool
	// CheckOnly changes nothing, and only fails if the group cannot read Topic so. Earlier releases
	// ignore it.
	CheckOnly bool
	// ForReader marks a request that is relayed, under another signature, for an account that may
	// not send to Topic. The master then allows only the bindings that such an account may make.
	ForReader bool

	// Start moves the group in the names of Add: "" = not at all, "offset" = to At or the nearest
	// offset, "back" = by At from the committed offset, "time" = to At in Unix milliseconds.
	Start string
	At    int64
}

func (*SyncLiteRequest) response(*SyncLiteResponse) {}
func (q *SyncLiteRequest) Info() Info {
	return Info{Code: CodeSyncLite, Topic: q.Topic, Group: q.Group}
}

// SyncLiteResponse confirms a SyncLiteRequest.
type SyncLiteResponse struct {
	Wildcard bool // that of the request; false from a broker that does not know the field
}

// NotifyLiteTakeoverRequest notifies a client that its claim to a name has lost to another's.
// Java: NotifyUnsubscribeLiteRequestHeader.
type NotifyLiteTakeoverRequest struct {
	Group, ClientID, Name string
	Claim                 int64
}

func (*NotifyLiteTakeoverRequest) response(*NoResponse) {}
func (q *NotifyLiteTakeoverRequest) Info() Info {
	return Info{Code: CodeNotifyLiteTakeover, Group: q.Group, Oneway: true}
}

// GetBrokerLiteInfoRequest requests a broker's totals.
type GetBrokerLiteInfoRequest struct{}

func (*GetBrokerLiteInfoRequest) response(*GetBrokerLiteInfoResponse) {}
func (*GetBrokerLiteInfoRequest) Info() Info                          { return Info{Code: CodeGetBrokerLiteInfo} }

// GetBrokerLiteInfoResponse holds a broker's totals. Java: GetBrokerLiteInfoResponseBody.
type GetBrokerLiteInfoResponse struct {
	Queues, LightQueues    int // stored ones; lite topics count as both
	MaxLightQueues         int // -1 = no limit
	Clients, Subscriptions int
	Offsets, Blocked       int // pairs of a lite topic and a bound group: with an offset, and with a message in flight

	Expirations map[string]int      // in minutes, by parent; -1 = none
	Bound       map[string][]string // consumer groups, by parent
}

// GetParentTopicInfoRequest requests the state of a parent.
type GetParentTopicInfoRequest struct{ Topic string }

func (*GetParentTopicInfoRequest) response(*GetParentTopicInfoResponse) {}
func (q *GetParentTopicInfoRequest) Info() Info {
	return Info{Code: CodeGetParentTopicInfo, Topic: q.Topic}
}

// GetParentTopicInfoResponse describes a parent at one broker. Java: GetParentTopicInfoResponseBody.
type GetParentTopicInfoResponse struct {
	Topic       string
	Expiration  int      // in minutes; -1 = none
	Groups      []string // that are bound to it
	LiteTopics  int
	LightQueues int // of the whole broker
}

// GetLiteTopicInfoRequest requests the state of a lite topic.
type GetLiteTopicInfoRequest struct{ Topic, Name string }

func (*GetLiteTopicInfoRequest) response(*GetLiteTopicInfoResponse) {}
func (q *GetLiteTopicInfoRequest) Info() Info {
	return Info{Code: CodeGetLiteTopicInfo, Topic: q.Topic}
}

// GetLiteTopicInfoResponse describes a lite topic at one broker. Java: GetLiteTopicInfoResponseBody.
type GetLiteTopicInfoResponse struct {
	Topic, Name string
	Stats       QueueStats
	Subscribers []LiteSubscriber
}

// LiteSubscriber is a client of a lite topic. The ClientID of a wildcard group is "*".
type LiteSubscriber struct{ Group, ClientID string }

// GetLiteClientInfoRequest requests a client's lite topics.
type GetLiteClientInfoRequest struct {
	Topic, Group, ClientID string
	Limit                  int // of the listed queues; at most 10,000 are returned
}

func (*GetLiteClientInfoRequest) response(*GetLiteClientInfoResponse) {}
func (q *GetLiteClientInfoRequest) Info() Info {
	return Info{Code: CodeGetLiteClientInfo, Topic: q.Topic, Group: q.Group}
}

// GetLiteClientInfoResponse describes a client at one broker. Java: GetLiteClientInfoResponseBody.
type GetLiteClientInfoResponse struct {
	Topic, Group, ClientID string
	Count                  int      // of its lite topics; -1 = the client is unknown
	Queues                 []string // their light queues, sorted
	LastPop                time.Time
}

// GetLiteGroupInfoRequest requests a consumer group's lag in one lite topic, or in all.
type GetLiteGroupInfoRequest struct {
	Group, Name string
	Limit       int // of each list; at most 10,000 are returned
	// At, in Unix milliseconds, requests only the sum of all lite topics' offsets at that time, as
	// Progress.ConsumerOffset. RocketMQ and older releases ignore it.
	At int64
}

func (*GetLiteGroupInfoRequest) response(*GetLiteGroupInfoResponse) {}
func (q *GetLiteGroupInfoRequest) Info() Info {
	return Info{Code: CodeGetLiteGroupInfo, Group: q.Group}
}

// GetLiteGroupInfoResponse holds a group's lag at one broker. Java: GetLiteGroupInfoResponseBody.
type GetLiteGroupInfoResponse struct {
	Topic, Group    string
	Total           LiteLag       // its Lag is -1 for a name that the broker does not have
	Progress        *ConsumeStats // only with a name or At: BrokerOffset, ConsumerOffset and LastTime
	Largest, Oldest []LiteLag     // only without one
}

// LiteLag is a consumer group's backlog in a lite topic. Java: LiteLagInfo.
type LiteLag struct {
	Name   string
	Lag    int64
	Oldest time.Time // the store time of the first unfinished message; zero = none
}

// TriggerLiteDispatchRequest makes a client, or without ClientID a whole group, check all of its
// lite topics for messages.
type TriggerLiteDispatchRequest struct{ Group, ClientID string }

func (*TriggerLiteDispatchRequest) response(*TriggerLiteDispatchResponse) {}
func (q *TriggerLiteDispatchRequest) Info() Info {
	return Info{Code: CodeTriggerLiteDispatch, Group: q.Group}
}

// TriggerLiteDispatchResponse confirms a TriggerLiteDispatchRequest.
type TriggerLiteDispatchResponse struct{}
