package protocol

// Code is a RocketMQ request or response code. Request and response codes are
// two separate spaces that share this type, as on the wire. Request codes are
// declared beside their requests.
// Java: RequestCode, ResponseCode.
type Code int32

// Response codes.
const (
	Success                   Code = 0
	SystemError               Code = 1
	SystemBusy                Code = 2
	RequestCodeNotSupported   Code = 3
	FlushDiskTimeout          Code = 10
	SlaveNotAvailable         Code = 11
	FlushSlaveTimeout         Code = 12
	MessageIllegal            Code = 13
	ServiceNotAvailable       Code = 14
	NoPermission              Code = 16
	TopicNotExist             Code = 17
	PullNotFound              Code = 19
	PullRetryImmediately      Code = 20
	PullOffsetMoved           Code = 21
	QueryNotFound             Code = 22
	SubscriptionParseFailed   Code = 23
	SubscriptionNotExist      Code = 24
	SubscriptionNotLatest     Code = 25
	SubscriptionGroupNotExist Code = 26
	InvalidParameter          Code = 29
	NoBuyerID                 Code = 204 // sent only by hooks of a RocketMQ broker
	NotInCurrentUnit          Code = 205 // likewise
	ConsumerNotOnline         Code = 206
	ConsumeMsgTimeout         Code = 207
	NoMessage                 Code = 208 // a receipt names no invisible message
	PollingFull               Code = 209 // a RocketMQ broker holds too many pops
	PollingTimeout            Code = 210 // a pop found no message
	FlowControl               Code = 215 // a RocketMQ broker throttles pulls
	IllegalOperation          Code = 604
	GoAway                    Code = 1500 // a RocketMQ server is shutting down and did not run the request
)
