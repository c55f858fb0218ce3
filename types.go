package pocketmq

import (
	"fmt"
	"strings"
	"time"

	"github.com/pocketmq/pocketmq/filter"
	"github.com/pocketmq/pocketmq/internal/client/consume"
	"github.com/pocketmq/pocketmq/internal/rocketmq/sql92"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// Message is what a producer sends. Only Topic and Body are required. [message.Message] has the
// rules of each field.
//
//	Topic       string
//	Body        []byte
//	Tag         string            // consumers filter by it
//	Keys        []string          // for lookups, such as an order's ID
//	Properties  map[string]string // your own headers
//	ShardingKey string            // equal keys go to one queue, in order
//	LiteTopic   string            // an order per key, in which a failure blocks no other key
//	Priority    int               // in a priority topic, pops get a higher one first
//	Delay       time.Duration     // deliver after this time
//	DeliverAt   time.Time         // or at this time
//	DelayLevel  int               // or after one of the broker's fixed delays
//	Tombstone   bool              // deletes Keys from a compacted topic
//	LightQueues []string          // further queues that the message enters
//	NoWait      bool              // acknowledge without waiting for fsync or slaves
//	Flag        int32             // your own number
type Message = message.Message

// MessageExt is a received message. It embeds the [Message] that was sent, without the send options
// such as Delay and Priority. These are the fields that most handlers add to that; [message.Ext] has
// all. Its method LastError returns the error of the previous attempt.
//
//	MsgID          string       // from the producer; the same in each redelivery
//	Queue          MessageQueue // from which it was read
//	QueueOffset    int64        // its place in that queue
//	ReconsumeTimes int          // failed attempts so far
//	BornTime       time.Time    // when it was sent
//	StoreTime      time.Time    // when the broker stored it
type MessageExt = message.Ext

// MessageQueue names a queue by its fields Topic, BrokerName and QueueID.
type MessageQueue = message.Queue

// These types are declared in message and protocol, so that strategies and transports
// need not import this package.
type (
	Code         = protocol.Code
	Error        = protocol.Error
	Compression  = message.Compression
	Perm         = protocol.Perm
	Transport    = protocol.Transport
	MessageModel = protocol.MessageModel
)

// How a consumer group shares the messages of a topic. Java: MessageModel.
const (
	// Clustering delivers each message to one member of the group.
	Clustering = protocol.Clustering
	// Broadcasting delivers each message to every member.
	Broadcasting = protocol.Broadcasting
)

// Values of ProducerConfig.Compression. Every official client supports Zlib, and the Go
// client nothing else. Java: CompressionType.
const (
	Zlib = message.Zlib
	LZ4  = message.LZ4
	Zstd = message.Zstd
)

// Permissions of a topic. Java: PermName.
const (
	PermWrite = protocol.PermWrite
	PermRead  = protocol.PermRead
)

// NoRetries as ProducerConfig.Retries or ConsumerConfig.MaxReconsume means one
// attempt only.
const NoRetries = -1

// SendStatus reports whether a stored message is as durable as configured.
// Java: SendStatus.
type SendStatus int

const (
	SendOK                SendStatus = iota // stored as durably as configured
	SendFlushDiskTimeout                    // stored, but the synchronous flush timed out
	SendFlushSlaveTimeout                   // stored, but too few slaves acknowledged it in time
	SendSlaveNotAvailable                   // stored, but too few slaves are connected
)

// String returns RocketMQ's name, such as "SEND_OK".
func (s SendStatus) String() string {
	switch s {
	case SendOK:
		return "SEND_OK"
	case SendFlushDiskTimeout:
		return "FLUSH_DISK_TIMEOUT"
	case SendFlushSlaveTimeout:
		return "FLUSH_SLAVE_TIMEOUT"
	case SendSlaveNotAvailable:
		return "SLAVE_NOT_AVAILABLE"
	}
	return "UNKNOWN"
}

// SendResult locates a stored message. The caller owns it.
type SendResult struct {
	Status      SendStatus
	MsgID       string   // the producer's unique key; for a batch, that of the first message
	MsgIDs      []string // one per message of a batch; otherwise nil
	OffsetMsgID string   // store host and position; comma-separated for a batch
	Queue       MessageQueue
	QueueOffset int64 // for a batch, the first of its consecutive offsets

	// RecallHandle is for Producer.Recall. It is "" unless the message waits for its
	// Delay or DeliverAt.
	RecallHandle string

	// Only SendInTransaction sets these. OffsetMsgID and QueueOffset then locate the
	// prepared record, not the delivered message.
	TransactionID    string           // equals MessageExt.TransactionID in checks
	TransactionState TransactionState // the local outcome, even if the broker has not received it
}

// TransactionState is the outcome of a local transaction. Java: LocalTransactionState.
type TransactionState = protocol.TransactionState

// Values of TransactionState.
const (
	TransactionUnknown  = protocol.TransactionUnknown  // undecided: the broker checks again
	TransactionCommit   = protocol.TransactionCommit   // deliver the message
	TransactionRollback = protocol.TransactionRollback // never deliver the message
)

// FlushMode selects when a broker acknowledges a send. Java: FlushDiskType.
type FlushMode int

const (
	// AsyncFlush acknowledges after write(2): a message survives a crash of the
	// process, and a power cut once FlushInterval has passed.
	AsyncFlush FlushMode = iota
	// SyncFlush acknowledges a message, and lets consumers read it, only after fsync:
	// it survives a power cut.
	SyncFlush
)

// String returns "ASYNC_FLUSH" or "SYNC_FLUSH".
func (m FlushMode) String() string {
	if m == SyncFlush {
		return "SYNC_FLUSH"
	}
	return "ASYNC_FLUSH"
}

// ReplicationMode selects which members of a broker group store a message before it is
// acknowledged. Java: BrokerRole.ASYNC_MASTER, SYNC_MASTER.
type ReplicationMode int

const (
	// AsyncReplication acknowledges once the master has the message. Messages not yet
	// replicated are lost if the master's disk fails.
	AsyncReplication ReplicationMode = iota
	// SyncReplication acknowledges once BrokerConfig.InSyncReplicas members have it.
	SyncReplication
)

// String returns "ASYNC_REPLICATION" or "SYNC_REPLICATION".
func (m ReplicationMode) String() string {
	if m == SyncReplication {
		return "SYNC_REPLICATION"
	}
	return "ASYNC_REPLICATION"
}

// Role is a broker's role in its broker group. Java: BrokerRole.
type Role int

const (
	// RoleMaster accepts sends and replicates them to the slaves.
	RoleMaster Role = iota
	// RoleSlave replicates the master and serves reads.
	RoleSlave
)

// String returns "MASTER" or "SLAVE".
func (r Role) String() string {
	if r == RoleSlave {
		return "SLAVE"
	}
	return "MASTER"
}

// ConsumeFrom is where a group starts on a topic that it has not consumed yet. The zero
// value is FromLastOffset. Java: ConsumeFromWhere.
type ConsumeFrom struct {
	from protocol.ConsumeFrom
	at   time.Time // of ConsumeFromTime
	end  bool      // of ConsumeFromLast: FromEnd
}

var (
	// FromLastOffset starts at the end of each queue, skipping messages sent before the
	// group's first start. As in RocketMQ, a queue that still holds its first message
	// starts at 0 instead.
	FromLastOffset = ConsumeFrom{from: protocol.ConsumeFromLast}
	// FromEnd starts at the end of each queue, even of one that still holds its first
	// message. RocketMQ has no equivalent.
	FromEnd = ConsumeFrom{from: protocol.ConsumeFromLast, end: true}
	// FromFirstOffset starts at the oldest retained message.
	FromFirstOffset = ConsumeFrom{from: protocol.ConsumeFromFirst}
)

// FromTime starts each queue at the first message stored at or after t, in whole
// milliseconds of the broker's clock. A queue with only older messages starts at its
// end, and new messages are consumed even if t is in the future.
// Java: CONSUME_FROM_TIMESTAMP, consumeTimestamp.
//
// Differs: RocketMQ ignores t and starts at 0 if a queue still holds its first message.
func FromTime(t time.Time) ConsumeFrom {
	return ConsumeFrom{from: protocol.ConsumeFromTime, at: t}
}

// String returns a name in RocketMQ's style, such as "CONSUME_FROM_LAST_OFFSET".
func (c ConsumeFrom) String() string {
	switch c.from {
	case protocol.ConsumeFromFirst:
		return "CONSUME_FROM_FIRST_OFFSET"
	case protocol.ConsumeFromTime:
		return "CONSUME_FROM_TIMESTAMP " + c.at.Format(time.RFC3339Nano)
	}
	if c.end {
		return "CONSUME_FROM_END"
	}
	return "CONSUME_FROM_LAST_OFFSET"
}

// Filter selects messages of a subscribed topic. The zero value matches all. An invalid
// Filter is reported by the constructor or Subscribe call that receives it.
type Filter struct {
	impl consume.Filter
	err  error
}

// Tags matches messages whose Tag is one of tags, or all messages if none is given.
// Each argument is one tag: surrounding spaces are trimmed, and "||" is an error.
func Tags(tags ...string) Filter {
	for _, t := range tags {
		if strings.Contains(t, "||") {
			return Filter{err: fmt.Errorf("tag %q contains \"||\": pass each tag as a separate argument", t)}
		}
		if strings.TrimSpace(t) == "" {
			return Filter{err: fmt.Errorf("tag %q is empty or contains only spaces", t)}
		}
	}
	t, err := filter.ParseTags(strings.Join(tags, "||"))
	return Filter{consume.Filter{Tags: t}, err}
}

// SQL matches messages whose properties make an SQL92 condition true, such as
// "TAGS = 'paid' AND amount > 99.5". Brokers evaluate it; RocketMQ's need
// enablePropertyFilter. expr may have 16 KiB and nest 100 levels deep. [filter.CompileSQL]
// gives the syntax, and evaluates an expression without a broker.
// Java: MessageSelector.bySql.
//
// Differs: input after a complete expression, as in "a LIKE 'x'", is an error. RocketMQ
// ignores it.
//
// A delayed message is filtered when it is due. Retries are not filtered again. A batch that
// Apache's broker stores as one record (queue.type=BatchCQ) is split into its messages before the
// consumer matches their tags.
func SQL(expr string) Filter {
	compiled, err := sql92.Compile(expr)
	if err == nil {
		err = compiled.Trailing()
	}
	return Filter{consume.Filter{SQL: expr}, err}
}

// QueueSelector chooses the queue for a message. queues is a copy of the topic's
// writable queues, sorted by broker name and queue ID, so producers with the same route
// see the same list. Returning any other queue is ErrIllegalMessage. A panic is
// recovered and returned as an error.
type QueueSelector func(m *Message, queues []MessageQueue) (MessageQueue, error)
