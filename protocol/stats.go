package protocol

import "time"

// Request codes for a broker's statistics.
const (
	CodeGetRuntimeInfo        Code = 28
	CodeGetConsumeTimeSpan    Code = 303
	CodeGetStats              Code = 315
	CodeGetBrokerConsumeStats Code = 317
)

// VersionName is ClientVersion as RocketMQ prints it.
const VersionName = "V5_3_3"

// GetRuntimeInfoRequest requests a broker's runtime statistics.
// Java: GET_BROKER_RUNTIME_INFO.
type GetRuntimeInfoRequest struct{}

func (*GetRuntimeInfoRequest) response(*GetRuntimeInfoResponse) {}
func (*GetRuntimeInfoRequest) Info() Info                       { return Info{Code: CodeGetRuntimeInfo} }

// GetRuntimeInfoResponse holds the statistics by RocketMQ name, such as putTps.
type GetRuntimeInfoResponse struct{ Values map[string]string }

// GetStatsRequest requests one statistic. A statistic without samples may fail with
// SystemError. Java: ViewBrokerStatsDataRequestHeader.
type GetStatsRequest struct {
	Name string // such as TOPIC_PUT_NUMS, GROUP_GET_SIZE or BROKER_PUT_NUMS
	Key  string // for those three: the topic, topic@group, and the cluster
}

func (*GetStatsRequest) response(*GetStatsResponse) {}
func (*GetStatsRequest) Info() Info                 { return Info{Code: CodeGetStats} }

// GetStatsResponse holds a statistic over three periods that end now. Java: BrokerStatsData.
type GetStatsResponse struct{ Minute, Hour, Day StatsItem }

// StatsItem is a statistic over one period. Java: BrokerStatsItem.
type StatsItem struct {
	Sum        int64
	Rate       float64 // per second (tps)
	PerRequest float64 // mean per request (avgpt)
}

// GetBrokerConsumeStatsRequest requests the progress of all consumer groups on one broker.
// Java: GetConsumeStatsInBrokerHeader.
type GetBrokerConsumeStatsRequest struct {
	OrderedOnly bool // only in ordered topics
}

func (*GetBrokerConsumeStatsRequest) response(*GetBrokerConsumeStatsResponse) {}
func (*GetBrokerConsumeStatsRequest) Info() Info                              { return Info{Code: CodeGetBrokerConsumeStats} }

// GetBrokerConsumeStatsResponse covers the groups with queues that count as lag. Java: ConsumeStatsList.
type GetBrokerConsumeStatsResponse struct {
	BrokerAddr string
	Groups     map[string][]GetConsumeStatsResponse // one for each topic
}

// GetConsumeTimeSpanRequest requests a consumer group's lag in a topic, as store times.
// Java: QueryConsumeTimeSpanRequestHeader.
type GetConsumeTimeSpanRequest struct{ Group, Topic string }

func (*GetConsumeTimeSpanRequest) response(*GetConsumeTimeSpanResponse) {}
func (q *GetConsumeTimeSpanRequest) Info() Info {
	return Info{Code: CodeGetConsumeTimeSpan, Topic: q.Topic, Group: q.Group}
}

// GetConsumeTimeSpanResponse has one entry per readable queue.
type GetConsumeTimeSpanResponse struct{ Queues []TimeSpan }

// TimeSpan has the store times of a queue. They are zero if it is empty. Java: QueueTimeSpan.
type TimeSpan struct {
	QueueID     int
	First, Last time.Time
	Consumed    time.Time     // of the last committed message, or First
	Delay       time.Duration // age of the first message that is not committed; 0 = none
}
