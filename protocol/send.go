package protocol

import (
	"bytes"
	"time"
)

// Request codes for storing messages.
const (
	CodeSendMessage         Code = 10 // also stands for the wire codes 310 and 320
	CodeConsumerSendMsgBack Code = 36
)

// SendMessageRequest stores one message, or a batch of one topic and queue.
// Java: SendMessageRequestHeader.
type SendMessageRequest struct {
	ProducerGroup      string
	Topic              string
	DefaultTopic       string // template for auto-creation: message.AutoCreateTopic
	DefaultTopicQueues int    // requested queue count, capped by the template's
	QueueID            int    // below 0: the broker picks one
	SysFlag            int32
	BornTime           time.Time
	Flag               int32
	Properties         string // message.AppendProperty encoding
	ReconsumeTimes     int32
	MaxReconsumeTimes  *int32 // for a send to %RETRY%: overrides the group's limit unless nil
	// Batch makes Body a batch body (message.AppendBatch). If Properties has BORN_TIMESTAMP=items,
	// PocketMQ takes each message's born time, in Unix milliseconds, from the 8 unused bytes after its size.
	Batch  bool
	Body   []byte
	Oneway bool // return (nil, nil) once sent

	// Shared marks a Batch of independent sends. A broker that would inject a fault refuses it with
	// RequestCodeNotSupported, and the client sends each message alone. RocketMQ's brokers ignore it.
	Shared bool
}

func (*SendMessageRequest) response(*SendMessageResponse) {}
func (q *SendMessageRequest) Info() Info {
	return Info{Code: CodeSendMessage, Topic: q.Topic, Group: q.ProducerGroup, Oneway: q.Oneway}
}
func (q *SendMessageRequest) detach() { q.Body = bytes.Clone(q.Body) }

// DefaultRegion is the region in send responses. Java: MixAll.DEFAULT_TRACE_REGION_ID.
const DefaultRegion = "DefaultRegion"

// SendMessageResponse reports where a message is stored. If its flush or replication was
// not confirmed in time, the response comes with an *Error of code FlushDiskTimeout,
// FlushSlaveTimeout or SlaveNotAvailable.
type SendMessageResponse struct {
	MsgID         string // offsetMsgId; comma-separated for a batch
	QueueID       int
	QueueOffset   int64 // for a batch, the offset of its first message
	TransactionID string
	Region        string // MSG_REGION
	TraceOn       bool   // TRACE_ON
	RecallHandle  string // for a timer message; see RecallMessageRequest
}

// ConsumerSendMsgBackRequest returns a failed message to the broker, which redelivers it
// to the group later or makes it a dead letter. Java: ConsumerSendMsgBackRequestHeader.
type ConsumerSendMsgBackRequest struct {
	Group    string
	Position int64 // the failed message's Ext.CommitLogOffset

	// DelayLevel is the delay before redelivery. 0 means level 3 + reconsume times. A
	// negative level makes the message a dead letter immediately.
	DelayLevel int

	// MsgID and Topic identify the message, because a position may be reused after a
	// truncation. MsgID is the unique key, or the offsetMsgId if there is none. An empty
	// field is not compared.
	MsgID string // originMsgId
	Topic string // originTopic

	// MaxReconsumeTimes replaces the group's maximum unless it is nil.
	MaxReconsumeTimes *int32
	UnitMode          bool

	// LastError is why the consumer failed; see message.Ext.LastError. RocketMQ ignores it.
	LastError string

	// Delay, if positive, replaces a DelayLevel that is not negative. It is at most MaxRetryWait.
	// RocketMQ ignores it.
	Delay time.Duration
	// Attempts is the least ReconsumeTimes of the copy. It is set by a consumer that has also
	// retried the message by itself. If it is negative, no handler got the message: a group without
	// retry queues does not drop it, and a retry keeps its ReconsumeTimes and LastError. RocketMQ ignores it.
	Attempts int
}

// MaxRetryWait is the longest wait for a retry that a consumer can request.
const MaxRetryWait = 24 * time.Hour

func (*ConsumerSendMsgBackRequest) response(*ConsumerSendMsgBackResponse) {}
func (q *ConsumerSendMsgBackRequest) Info() Info {
	return Info{Code: CodeConsumerSendMsgBack, Topic: q.Topic, Group: q.Group}
}

// ConsumerSendMsgBackResponse acknowledges a message that is stored again.
type ConsumerSendMsgBackResponse struct {
	// DeadLetter reports that the copy is a dead letter. RocketMQ never sets it.
	DeadLetter bool
}
