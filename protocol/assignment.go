package protocol

import "github.com/pocketmq/pocketmq/message"

// Request codes for broker-side queue assignment.
const (
	CodeQueryAssignment    Code = 400
	CodeSetRequestMode     Code = 401
	CodeGetAllRequestModes Code = 402
)

// RequestMode selects how consumers with broker-side assignment read a topic. The zero
// value is the default. Java: SetMessageRequestModeRequestBody.
type RequestMode struct {
	Pop bool `json:"pop"` // false = pull

	// ShareQueues is the number of other consumers whose queues each consumer also pops.
	// With 0 or less, every consumer pops all queues. Java: popShareQueueNum.
	ShareQueues int `json:"popShareQueueNum"`
}

// QueryAssignmentRequest requests the queues of a topic that are assigned to one consumer,
// across all brokers. Java: QueryAssignmentRequestBody.
type QueryAssignmentRequest struct {
	Group    string
	Topic    string
	ClientID string
	Strategy string // the name of an allocation strategy, such as "AVG"
	Model    MessageModel
}

func (*QueryAssignmentRequest) response(*QueryAssignmentResponse) {}
func (q *QueryAssignmentRequest) Info() Info {
	return Info{Code: CodeQueryAssignment, Topic: q.Topic, Group: q.Group}
}

// QueryAssignmentResponse lists the queues assigned to the consumer.
// Java: QueryAssignmentResponseBody.
type QueryAssignmentResponse struct {
	Assignments []Assignment // sorted by queue
	Decided     bool         // false = the broker lacks the route or the consumer list: keep the previous assignment
}

// Assignment is one assigned queue. With Pop, its ID may be AllQueues.
// Java: MessageQueueAssignment.
type Assignment struct {
	Queue message.Queue
	Pop   bool
}

// GroupRequestMode is the request mode of a consumer group for one topic.
type GroupRequestMode struct {
	Group string
	Topic string
	RequestMode
}

// SetRequestModeRequest sets a request mode on one broker. The topic and the group must
// exist, and the topic must not be a retry topic.
type SetRequestModeRequest struct{ GroupRequestMode }

func (*SetRequestModeRequest) response(*SetRequestModeResponse) {}
func (q *SetRequestModeRequest) Info() Info {
	return Info{Code: CodeSetRequestMode, Topic: q.Topic, Group: q.Group}
}

// SetRequestModeResponse acknowledges a SetRequestModeRequest.
type SetRequestModeResponse struct{}

// GetAllRequestModesRequest queries a broker for the request modes that were set.
type GetAllRequestModesRequest struct{}

func (*GetAllRequestModesRequest) response(*GetAllRequestModesResponse) {}
func (*GetAllRequestModesRequest) Info() Info                           { return Info{Code: CodeGetAllRequestModes} }

// GetAllRequestModesResponse lists the modes, sorted by topic and group. Java:
// MessageRequestModeSerializeWrapper.
type GetAllRequestModesResponse struct{ Modes []GroupRequestMode }
