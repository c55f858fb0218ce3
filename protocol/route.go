package protocol

// Request codes for a name server's routes.
const (
	CodeGetRoute                Code = 105
	CodeGetClusterInfo          Code = 106
	CodeWipeWritePerm           Code = 205
	CodeDeleteTopicInNameServer Code = 216
	CodeRegisterTopic           Code = 217
	CodeAddWritePerm            Code = 327
	CodeGetBrokerMemberGroup    Code = 901
	CodeGetAbsentBrokers        Code = 31_020 // PocketMQ only
)

// GetRouteRequest requests a topic's route.
type GetRouteRequest struct {
	Topic string

	// Zone excludes broker groups in other zones, and their queues, unless they have no
	// master. It is case-insensitive; "" = all zones. On the wire: __ZONE_MODE and
	// __ZONE_NAME. Java: ZoneRouteRPCHook.
	Zone string
}

func (*GetRouteRequest) response(*GetRouteResponse) {}
func (q *GetRouteRequest) Info() Info               { return Info{Code: CodeGetRoute, Topic: q.Topic} }

// GetRouteResponse carries a route that the receiver owns. An unknown topic is
// an *Error of code TopicNotExist.
type GetRouteResponse struct{ Route TopicRoute }

// TopicRoute lists a topic's queues and brokers, both sorted by broker name.
// Java: TopicRouteData.
type TopicRoute struct {
	OrderConf     string // an ordered topic's fixed send queues, as "broker-a:4;broker-b:4"; "" = not ordered
	Queues        []QueueData
	Brokers       []BrokerData
	FilterServers map[string][]string // broker address -> filter servers
}

// QueueData describes a topic's queues on one broker group.
type QueueData struct {
	BrokerName  string
	ReadQueues  int
	WriteQueues int
	Perm        Perm
	SysFlag     int
}

// BrokerData is a broker group and the addresses of its members.
type BrokerData struct {
	Cluster    string
	BrokerName string
	Addrs      map[int64]string // broker ID -> address
	Zone       string           // "" = no zone
}

// GetClusterInfoRequest requests all brokers.
type GetClusterInfoRequest struct{}

func (*GetClusterInfoRequest) response(*GetClusterInfoResponse) {}
func (*GetClusterInfoRequest) Info() Info                       { return Info{Code: CodeGetClusterInfo} }

// GetClusterInfoResponse lists all brokers, sorted by name.
type GetClusterInfoResponse struct {
	Brokers []BrokerData

	// Stopped has the listed broker groups that lack a master or have changes to apply, with the
	// last address of that master. A group that its Cluster no longer configures has no Addrs.
	// It is a PocketMQ extension.
	Stopped []BrokerData
}

// GetBrokerMemberGroupRequest requests the members of one broker group.
// Java: GetBrokerMemberGroupRequestHeader.
type GetBrokerMemberGroupRequest struct {
	Cluster    string // only echoed in the response
	BrokerName string
}

func (*GetBrokerMemberGroupRequest) response(*GetBrokerMemberGroupResponse) {}
func (*GetBrokerMemberGroupRequest) Info() Info                             { return Info{Code: CodeGetBrokerMemberGroup} }

// GetBrokerMemberGroupResponse describes the broker group. The caller owns it. An unknown
// group has no addresses.
type GetBrokerMemberGroupResponse struct {
	Cluster    string
	BrokerName string
	Addrs      map[int64]string // broker ID -> address
}

// RegisterTopicRequest adds a route for a topic that no broker has registered. It does
// nothing if the topic is known, or if Queues is empty or names an unregistered broker.
// Java: RouteInfoManager.registerTopic.
type RegisterTopicRequest struct {
	Topic  string
	Queues []QueueData
}

func (*RegisterTopicRequest) response(*RegisterTopicResponse) {}
func (q *RegisterTopicRequest) Info() Info                    { return Info{Code: CodeRegisterTopic, Topic: q.Topic} }

// RegisterTopicResponse acknowledges a RegisterTopicRequest.
type RegisterTopicResponse struct{}

// DeleteTopicRouteRequest removes a topic's route from a name server, for one cluster or
// all. A broker that still has the topic registers it again.
// Java: DeleteTopicFromNamesrvRequestHeader.
type DeleteTopicRouteRequest struct {
	Topic   string
	Cluster string // "" = all
}

func (*DeleteTopicRouteRequest) response(*DeleteTopicRouteResponse) {}
func (q *DeleteTopicRouteRequest) Info() Info {
	return Info{Code: CodeDeleteTopicInNameServer, Topic: q.Topic}
}

// DeleteTopicRouteResponse acknowledges a DeleteTopicRouteRequest.
type DeleteTopicRouteResponse struct{}

// WipeWritePermRequest removes the write permission from a broker group's topics in a name
// server's routes, so that producers avoid the group. The broker still accepts sends. A
// topic regains its permission when the broker registers it with a new data version.
// Java: WipeWritePermOfBrokerRequestHeader.
type WipeWritePermRequest struct{ BrokerName string }

func (*WipeWritePermRequest) response(*WipeWritePermResponse) {}
func (*WipeWritePermRequest) Info() Info                      { return Info{Code: CodeWipeWritePerm} }

// WipeWritePermResponse holds the broker group's topic count, 0 for an unknown group.
type WipeWritePermResponse struct{ Topics int }

// AddWritePermRequest makes all topics of a broker group readable and writable in a name
// server's routes. Java: AddWritePermOfBrokerRequestHeader.
type AddWritePermRequest struct{ BrokerName string }

func (*AddWritePermRequest) response(*AddWritePermResponse) {}
func (*AddWritePermRequest) Info() Info                     { return Info{Code: CodeAddWritePerm} }

// AddWritePermResponse holds the broker group's topic count, 0 for an unknown group.
type AddWritePermResponse struct{ Topics int }

// GetAbsentBrokersRequest requests the broker groups that have left a topic's
// route.
type GetAbsentBrokersRequest struct {
	Topic    string
	Possibly bool // also those whose topics are unknown, or that left over 24 h ago
}

func (*GetAbsentBrokersRequest) response(*GetAbsentBrokersResponse) {}
func (*GetAbsentBrokersRequest) Info() Info                         { return Info{Code: CodeGetAbsentBrokers} }

// GetAbsentBrokersResponse lists the broker groups, sorted.
type GetAbsentBrokersResponse struct{ BrokerNames []string }
