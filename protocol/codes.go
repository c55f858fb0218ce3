package protocol

// Code is a RocketMQ request or response code. As on the wire, the two are separate number
// spaces of one type. Each request code is declared with its request. Java: RequestCode,
// ResponseCode.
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
	NotInCurrentUnit          Code = 205 // sent only by hooks of a RocketMQ broker
	ConsumerNotOnline         Code = 206
	ConsumeMsgTimeout         Code = 207
	NoMessage                 Code = 208 // a receipt does not match an invisible message
	PollingFull               Code = 209 // a RocketMQ broker has too many waiting pops
	PollingTimeout            Code = 210 // a pop found no message
	FlowControl               Code = 215 // a RocketMQ broker throttles pulls
	IllegalOperation          Code = 604
	GoAway                    Code = 1500 // a RocketMQ server is shutting down and did not run the request
)
