package protocol

import "time"

// Request codes for reading a queue.
const (
	CodePullMessage Code = 11
)

// PullMessageRequest reads from one queue. Java: PullMessageRequestHeader.
type PullMessageRequest struct {
	Group          string
	Topic          string
	QueueID        int
	Offset         int64
	MaxMessages    int
	Commit         bool          // commit CommitOffset (sysFlag 1)
	CommitOffset   int64         // all messages below this offset are consumed
	Suspend        time.Duration // long poll timeout; 0 = respond immediately
	HasExpression  bool          // use Expression (sysFlag 4), not the heartbeat's subscription
	Expression     string        // tags or an SQL92 condition
	ExpressionType string        // "TAG" or "SQL92"; "" = "TAG"
	SubVersion     int64         // the client's subscription version; 0 = any
	Epoch          int64         // the PullMessageResponse.Epoch of Offset and CommitOffset, or AskEpoch; 0 = unknown
	Incarnation    string        // the PullMessageResponse.Incarnation of those offsets, or AskIncarnation; "" = no check

	// Resume marks a pull with HasExpression by a member that continues from the group's
	// committed offset. Like a pull without an expression, it skips the messages that the
	// group has finished with POP. RocketMQ's brokers ignore it.
	Resume bool

	// Peek marks a read that begins no subscription, such as a single one. RocketMQ's brokers ignore it.
	Peek bool

	// OmitOrigin lets the broker leave the properties CLUSTER, MSG_REGION and TRACE_ON out of
	// the records: see PullMessageResponse.Cluster. RocketMQ's brokers ignore it.
	OmitOrigin bool
}

func (*PullMessageRequest) response(*PullMessageResponse) {}
func (q *PullMessageRequest) Info() Info {
	return Info{Code: CodePullMessage, Topic: q.Topic, Group: q.Group}
}

// AskEpoch, as PullMessageRequest.Epoch, requests the current epoch. A broker that knows
// it responds immediately, without a long poll.
const AskEpoch = -1

// AskIncarnation, as PullMessageRequest.Incarnation, requests the queue's incarnation. Above
// offset 0, a broker that knows it responds immediately, without a long poll.
const AskIncarnation = "?"

// PullMessageResponse is the result of a pull, with or without messages.
type PullMessageResponse struct {
	Code            Code // Success, PullNotFound, PullRetryImmediately or PullOffsetMoved
	NextBeginOffset int64
	MinOffset       int64
	MaxOffset       int64
	SuggestBrokerID int64
	Records         [][]byte // stored records, read-only
	Private         bool     // Records share memory only with each other, so retaining them pins nothing else

	// Release, if not nil, lets the responder reuse the memory of Records. The final receiver
	// may call it once, after its last use of them. The TCP server does so after encoding
	// the response, and consumers do on PocketMQ's own transports.
	Release func() `json:"-"`

	// Epoch is the log epoch of NextBeginOffset, or 0 if unknown, as with RocketMQ's
	// brokers. Pass it in later requests. If the broker has since lost those messages and
	// reused their offsets, it rewinds the caller with PullOffsetMoved. MaxOffset is then
	// the end of the queue in the request's epoch.
	Epoch int64

	// Incarnation is an opaque value that distinguishes the queue from earlier and later ones of
	// its name. It is set only if the request has another one, and never by RocketMQ's brokers.
	// Pass it in later requests. If the topic has since been created again, the master ignores the
	// caller's commits and moves it to the first message with PullOffsetMoved.
	Incarnation string

	// Cluster is set if the broker has honoured OmitOrigin. Pass it to
	// [message.Codec.SetCluster] before decoding the records.
	Cluster string

	// Lost are offsets whose messages were corrupt and are lost. The response passes those below
	// NextBeginOffset. RocketMQ's brokers report none.
	Lost []int64
}
