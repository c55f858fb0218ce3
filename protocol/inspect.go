package protocol

// Request codes with which tools inspect a broker's clients, topics and queues.
const (
	CodeGetProducerConnection Code = 204
	CodeGetBrokerSystemTopics Code = 305
	CodeQueryConsumeQueue     Code = 321
	CodeGetProducers          Code = 328
	CodeGetGroupTopics        Code = 343
	CodeGetSubscription       Code = 345
)

// GetProducerConnectionRequest requests the members of a producer group that have sent a
// heartbeat. A group without any is an *Error of code SystemError.
type GetProducerConnectionRequest struct{ Group string }

func (*GetProducerConnectionRequest) response(*GetProducerConnectionResponse) {}
func (q *GetProducerConnectionRequest) Info() Info {
	return Info{Code: CodeGetProducerConnection, Group: q.Group}
}

// GetProducerConnectionResponse lists the connections. Java: ProducerConnection.
type GetProducerConnectionResponse struct{ Members []Connection }

// GetProducersRequest requests all producers that have sent a heartbeat. Java: GET_ALL_PRODUCER_INFO.
type GetProducersRequest struct{}

func (*GetProducersRequest) response(*GetProducersResponse) {}
func (*GetProducersRequest) Info() Info                     { return Info{Code: CodeGetProducers} }

// GetProducersResponse lists the connections by producer group. Java: ProducerTableInfo.
type GetProducersResponse struct {
	Groups map[string][]ProducerConnection
}

// GetBrokerSystemTopicsRequest requests a broker's system topics. Java:
// GET_SYSTEM_TOPIC_LIST_FROM_BROKER.
type GetBrokerSystemTopicsRequest struct{}

func (*GetBrokerSystemTopicsRequest) response(*GetBrokerSystemTopicsResponse) {}
func (*GetBrokerSystemTopicsRequest) Info() Info                              { return Info{Code: CodeGetBrokerSystemTopics} }

// GetBrokerSystemTopicsResponse lists the topics, sorted.
type GetBrokerSystemTopicsResponse struct{ Topics []string }

// GetGroupTopicsRequest requests the topics in which a consumer group has offsets.
// Java: QUERY_TOPICS_BY_CONSUMER.
type GetGroupTopicsRequest struct{ Group string }

func (*GetGroupTopicsRequest) response(*GetGroupTopicsResponse) {}
func (q *GetGroupTopicsRequest) Info() Info                     { return Info{Code: CodeGetGroupTopics, Group: q.Group} }

// GetGroupTopicsResponse lists the topics, sorted.
type GetGroupTopicsResponse struct {
	Topics     []string
	BrokerAddr string
}

// GetSubscriptionRequest requests a consumer group's filter of a topic.
// Java: QUERY_SUBSCRIPTION_BY_CONSUMER.
type GetSubscriptionRequest struct{ Group, Topic string }

func (*GetSubscriptionRequest) response(*GetSubscriptionResponse) {}
func (q *GetSubscriptionRequest) Info() Info {
	return Info{Code: CodeGetSubscription, Topic: q.Topic, Group: q.Group}
}

// GetSubscriptionResponse holds the subscription, or nil if no connected consumer of the
// group subscribes to the topic.
type GetSubscriptionResponse struct{ Subscription *Subscription }

// QueryConsumeQueueRequest requests entries of a consume queue. Java: QueryConsumeQueueRequestHeader.
type QueryConsumeQueueRequest struct {
	Topic   string
	QueueID int
	Offset  int64  // queue offset of the first entry
	Count   int    // 1 to 1,024
	Group   string // the consumer group whose filter sets QueueEntry.Matches; "" = none
}

func (*QueryConsumeQueueRequest) response(*QueryConsumeQueueResponse) {}
func (q *QueryConsumeQueueRequest) Info() Info {
	return Info{Code: CodeQueryConsumeQueue, Topic: q.Topic, Group: q.Group}
}

// QueryConsumeQueueResponse holds the entries and the queue's range.
type QueryConsumeQueueResponse struct {
	MinOffset, MaxOffset int64
	Subscription         *Subscription // as in GetSubscriptionResponse
	Entries              []QueueEntry
}

// QueueEntry is an entry of a consume queue. Java: ConsumeQueueData.
type QueueEntry struct {
	Position int64
	Size     int
	TagsCode int64
	Matches  bool // there is a Subscription, and the broker's filter passes the message (eval)
}
