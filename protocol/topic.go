package protocol

import "time"

// Request codes for a broker's topics.
const (
	CodeCreateTopic       Code = 17
	CodeCreateTopicList   Code = 18
	CodeGetAllTopicConfig Code = 21
	CodeGetTopicStats     Code = 202
	CodeDeleteTopic       Code = 215
	CodeGetTopicConfig    Code = 351
)

// CreateTopicRequest creates or updates a topic on one broker. Every reachable name server
// has the route before the broker responds.
type CreateTopicRequest struct {
	Config TopicConfig

	// Template, if set, creates the topic as a first send would, with Template as the
	// default topic and Config.WriteQueues as the queue count. An existing topic stays
	// unchanged. Apache's broker ignores it and applies Config.
	Template string
}

func (*CreateTopicRequest) response(*CreateTopicResponse) {}
func (q *CreateTopicRequest) Info() Info                  { return Info{Code: CodeCreateTopic, Topic: q.Config.Name} }

// CreateTopicResponse acknowledges a CreateTopicRequest.
type CreateTopicResponse struct{}

// Perm is a set of queue permissions. Java: PermName.
type Perm int

const (
	PermInherit Perm = 1 // the topic may be a template for new topics
	PermWrite   Perm = 2
	PermRead    Perm = 4
)

// String returns the permissions as Java's tools print them: "RW-" is readable,
// writable, not inherited. Java: PermName.perm2String.
func (p Perm) String() string {
	text := []byte("---")
	for i, bit := range []Perm{PermRead, PermWrite, PermInherit} {
		if p&bit != 0 {
			text[i] = "RWX"[i]
		}
	}
	return string(text)
}

// Valid reports whether p has no unknown bits. Java: PermName.isValid.
func (p Perm) Valid() bool { return p&^(PermRead|PermWrite|PermInherit) == 0 }

// TopicConfig is a topic's settings on one broker. Java: TopicConfig.
type TopicConfig struct {
	Name        string `json:"topicName"`
	ReadQueues  int    `json:"readQueueNums"`
	WriteQueues int    `json:"writeQueueNums"`
	Perm        Perm   `json:"perm"`
	Order       bool   `json:"order"`
	SysFlag     int    `json:"topicSysFlag"`
	MultiTag    bool   `json:"multiTag,omitempty"` // its messages have several tags (topicFilterType MULTI_TAG)

	// Attributes are additional settings. In a create or update request they are changes:
	// "+name" sets one, "-name" removes one, and the others are kept.
	Attributes Attributes `json:"attributes,omitempty"`

	// Incarnation distinguishes the topic from earlier and later ones of its name in a broker
	// group. PocketMQ's broker chooses it when it creates the topic, and ignores it in a create or
	// update request. Only GetAllTopicConfigRequest.WithIncarnations returns it.
	Incarnation string `json:"incarnation,omitempty"`
}

// GetTopicStatsRequest requests the offset ranges of a topic's queues on one broker.
// Java: GetTopicStatsInfoRequestHeader.
type GetTopicStatsRequest struct{ Topic string }

func (*GetTopicStatsRequest) response(*GetTopicStatsResponse) {}
func (q *GetTopicStatsRequest) Info() Info                    { return Info{Code: CodeGetTopicStats, Topic: q.Topic} }

// GetTopicStatsResponse describes each readable or writable queue, indexed by queue ID. An
// unknown topic is an *Error of code TopicNotExist. Java: TopicStatsTable.
type GetTopicStatsResponse struct {
	Queues []QueueStats
	Rate   float64 // messages stored per second, over the last minute (topicPutTps)
}

// QueueStats is the offset range of a queue. Java: TopicOffset.
type QueueStats struct {
	MinOffset     int64     // the first retained message
	MaxOffset     int64     // one past the last message
	LastStoreTime time.Time // zero if the last message is no longer retained
}

// DeleteTopicRequest removes a topic from a broker, with its queues, offsets and locks. An
// unknown topic is not an error. Java: DeleteTopicRequestHeader.
type DeleteTopicRequest struct{ Topic string }

func (*DeleteTopicRequest) response(*DeleteTopicResponse) {}
func (q *DeleteTopicRequest) Info() Info                  { return Info{Code: CodeDeleteTopic, Topic: q.Topic} }

// DeleteTopicResponse acknowledges a DeleteTopicRequest.
type DeleteTopicResponse struct{}

// CreateTopicListRequest creates or updates several topics atomically, like
// CreateTopicRequest. Java: CreateTopicListRequestBody.
type CreateTopicListRequest struct{ Configs []TopicConfig }

func (*CreateTopicListRequest) response(*CreateTopicListResponse) {}
func (*CreateTopicListRequest) Info() Info                        { return Info{Code: CodeCreateTopicList} }

// CreateTopicListResponse acknowledges a CreateTopicListRequest.
type CreateTopicListResponse struct{}

// GetTopicConfigRequest requests a topic's settings on one broker.
// Java: GetTopicConfigRequestHeader.
type GetTopicConfigRequest struct {
	Topic      string
	MasterOnly bool // a slave refuses the request, because its copy may be outdated; a PocketMQ extension
}

func (*GetTopicConfigRequest) response(*GetTopicConfigResponse) {}
func (q *GetTopicConfigRequest) Info() Info                     { return Info{Code: CodeGetTopicConfig, Topic: q.Topic} }

// GetTopicConfigResponse holds the settings. An unknown topic is an *Error of code
// TopicNotExist.
type GetTopicConfigResponse struct{ Config TopicConfig }

// GetAllTopicConfigRequest queries a broker for its topics. Java:
// GetAllTopicConfigRequestHeader.
type GetAllTopicConfigRequest struct {
	Page             *Page // nil = all
	WithIncarnations bool  // requests TopicConfig.Incarnation; a PocketMQ extension
}

func (*GetAllTopicConfigRequest) response(*GetAllTopicConfigResponse) {}
func (*GetAllTopicConfigRequest) Info() Info                          { return Info{Code: CodeGetAllTopicConfig} }

// GetAllTopicConfigResponse lists the topics, sorted.
// Java: TopicConfigAndMappingSerializeWrapper.
type GetAllTopicConfigResponse struct {
	Topics  []TopicConfig
	Version DataVersion
	Total   int // number of topics on all pages
}
