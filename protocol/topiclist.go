package protocol

// Request codes for a name server's topic lists.
const (
	CodeGetAllTopics       Code = 206
	CodeGetTopicsByCluster Code = 224
	CodeGetSystemTopics    Code = 304
	CodeGetUnitTopics      Code = 311 // also stands for the wire codes 312 and 313
)

// GetAllTopicsRequest requests the names of all topics.
type GetAllTopicsRequest struct{}

func (*GetAllTopicsRequest) response(*GetAllTopicsResponse) {}
func (*GetAllTopicsRequest) Info() Info                     { return Info{Code: CodeGetAllTopics} }

// GetAllTopicsResponse lists all topics, sorted, system topics included.
type GetAllTopicsResponse struct{ Topics []string }

// GetTopicsByClusterRequest requests the topics of one cluster.
// Java: GetTopicsByClusterRequestHeader.
type GetTopicsByClusterRequest struct{ Cluster string }

func (*GetTopicsByClusterRequest) response(*GetTopicsByClusterResponse) {}
func (*GetTopicsByClusterRequest) Info() Info                           { return Info{Code: CodeGetTopicsByCluster} }

// GetTopicsByClusterResponse lists the topics with queues in the cluster, sorted and
// without duplicates. An unknown cluster has none.
type GetTopicsByClusterResponse struct{ Topics []string }

// GetSystemTopicsRequest requests the system topics that a name server knows.
type GetSystemTopicsRequest struct{}

func (*GetSystemTopicsRequest) response(*GetSystemTopicsResponse) {}
func (*GetSystemTopicsRequest) Info() Info                        { return Info{Code: CodeGetSystemTopics} }

// GetSystemTopicsResponse lists the cluster and broker names, which are also topics,
// sorted. BrokerAddr is a broker that knows the other system topics, or "" if no broker is
// registered.
type GetSystemTopicsResponse struct {
	Topics     []string
	BrokerAddr string
}

// UnitTopics selects topics by the unit flags in QueueData.SysFlag. A unit is one of
// several deployments. Java: TopicSysFlag.
type UnitTopics int

const (
	UnitTopicsOwn        UnitTopics = iota // topics that belong to a unit
	UnitTopicsSubscribed                   // topics that units subscribe to
	UnitTopicsForeign                      // topics that units subscribe to and that belong to no unit
)

// Bits of QueueData.SysFlag and TopicConfig.SysFlag. Java: TopicSysFlag.
const (
	SysFlagUnit           = 1 // the topic belongs to a unit
	SysFlagUnitSubscribed = 2 // units subscribe to the topic
)

// Bits of QueueData.SysFlag that PocketMQ's brokers add when they register a topic.
const (
	SysFlagPriorities        = 1 << 16 // pops read the highest queue first
	SysFlagReversePriorities = 1 << 17 // they read queue 0 first instead
)

// GetUnitTopicsRequest requests topics by their unit flags.
type GetUnitTopicsRequest struct{ Which UnitTopics }

func (*GetUnitTopicsRequest) response(*GetUnitTopicsResponse) {}
func (*GetUnitTopicsRequest) Info() Info                      { return Info{Code: CodeGetUnitTopics} }

// GetUnitTopicsResponse lists the matching topics, sorted. A topic's flags are taken from
// its first broker in name order.
type GetUnitTopicsResponse struct{ Topics []string }
