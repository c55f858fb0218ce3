package consume

import (
	"context"
	"fmt"
	"log/slog"
	"math"
	"time"

	"github.com/pocketmq/pocketmq/internal/client/namespace"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/rebalance"
)

// Config configures a Consumer. The caller fills in the defaults and checks the ranges. Init
// copies Subscriptions.
type Config struct {
	Group    string // consumer group
	ClientID string // this member's id, as brokers list it
	Model    protocol.MessageModel

	// OffsetFile stores a broadcasting member's offsets. Without one they are kept in memory, and
	// From applies to every Start.
	OffsetFile       string
	FormerOffsetFile string // read while OffsetFile has no offsets; "" = none
	RandomID         bool   // ClientID changes with each consumer, so none finds OffsetFile again

	InflateLimit  int  // of the codec that decodes messages
	OwnsResponses bool // the transport retains no response, so its Release may be called

	// Subscriptions maps each topic to its filter; the zero filter is
	// everything. Empty is legal.
	Subscriptions map[string]Filter

	// Handler consumes 1 to BatchSize messages of one queue. After an error or a panic they are
	// redelivered; see RetryIn, DeadLetter and Done. ctx ends with Close, when Shutdown runs out of
	// time, or as callKind says. It runs outside all locks, up to Concurrency times at once, even for one queue.
	// It owns the messages and the slice, with ReuseMessages only until it returns nil.
	Handler       func(ctx context.Context, msgs []*message.Ext) error
	ReuseMessages bool // applies to pulled messages

	From      protocol.ConsumeFrom // where a group starts on a topic that it has not consumed yet
	FromEnd   bool                 // with ConsumeFromLast: also in a queue that still has message 0
	FromTime  time.Time            // with ConsumeFromTime; brokers look at whole milliseconds
	Strategy  rebalance.Strategy   // called by one goroutine at a time, also for other members; see allocator.verify
	Namespace namespace.Name       // of the client; only built-in strategies see it

	// Orderly calls one handler per queue at a time, with messages in the order
	// of their offsets. A failed call is repeated, the same messages first, and
	// the queue waits. In a clustering group each queue is locked at its broker.
	Orderly bool

	// Polled passes messages to Poll, with no workers and no Handler. With ManualCommit only
	// Commit commits, except for the start offsets of subscribed topics; see startOffsets.resolve.
	Polled       bool
	ManualCommit bool

	// BrokerAssignment lets a broker choose this member's queues, and whether each is pulled or
	// popped. Pop pops every held queue, which without BrokerAssignment is all queues. Workers
	// always pull the retry topic. A polled consumer with Pop serves Receive, not Poll.
	BrokerAssignment bool
	Pop              bool
	PopInOrder       bool            // the broker keeps each queue in order; no queue is locked
	LiteTopics       bool            // with PopInOrder: it pops the lite topics of its topic, not that topic's queues
	AckEach          func() bool     // reports whether workers must not share acknowledgements now; may be nil
	Invisible        time.Duration   // of the messages that workers pop, and of each renewal
	InvisibleIsSet   bool            // by the application, so that it outlasts the run; see package lastrun
	DelayLevels      []time.Duration // how long a popped message stays invisible after a failure

	Concurrency   int // workers; at least 1, or 0 with Polled. Java: consumeThreadMax
	BatchSize     int // messages per handler call; at least 1. Java: consumeMessageBatchMaxSize
	PullBatchSize int // messages per pull; at least 1. Java: pullBatchSize

	GrowPulls bool // a queue with a backlog requests more than PullBatchSize

	// Flow control: a queue is pulled while a whole batch fits below MaxCached
	// messages and the three other limits are not reached. Records count with
	// their stored size. A byte limit can be exceeded by one response, and
	// MaxCachedTotal by a quarter more: see flow.go.
	MaxCached      int   // unfinished messages per queue. Java: pullThresholdForQueue
	MaxCachedBytes int64 // per queue. Java: pullThresholdSizeForQueue
	MaxCachedTotal int64 // bytes of all queues
	MaxCachedAll   int   // messages of all queues; 0 = without limit. Java: pullThresholdForAll of a lite pull consumer
	MaxSpan        int64 // highest received - lowest unfinished offset; ignored with Orderly. Java: consumeConcurrentlyMaxSpan

	// MaxReconsume is the number of retries before a message becomes a dead letter. GroupMaximum
	// applies the consumer group's setting, or with Orderly no limit. Java: maxReconsumeTimes.
	MaxReconsume int
	// ConsumeTimeout is how long a handler may have a message before it is sent back; -1 = no limit. It is
	// ignored with Orderly and Broadcasting. Java: consumeTimeout.
	ConsumeTimeout time.Duration
	CloseTimeout   time.Duration // how long Close waits for cancelled handlers

	Rebalance      time.Duration // between two periodic rounds
	RebalanceRetry time.Duration // after a round that left something undone; after a pull that the broker knew no subscription for
	RouteRetry     time.Duration // between two lookups of a topic without a route
	OffsetPersist  time.Duration // between two commits
	PullSuspend    time.Duration // how long a broker may hold a pull
	PullErrorDelay time.Duration // after a failed pull
	PullExpire     time.Duration // a queue whose last pull is older is dropped and taken again

	// Used only with Orderly.
	LockRenew      time.Duration // between two renewals of all locks
	LockClientLife time.Duration // no handler starts on a lock older than this
	OrderlySuspend time.Duration // before a failed message is redelivered

	Logger *slog.Logger // never nil

	// The callbacks may be nil. They run outside all locks and must not block.
	//
	// OnRebalanced reports each change of the held queues, in order.
	OnRebalanced func(Rebalanced)

	// OnJumped reports that a broker has moved a queue to another offset.
	OnJumped func(Jumped)

	// OnIdle reports that this member of a clustering group got none of a topic's queues.
	OnIdle func(Idle)

	// OnUnreadable reports an undeliverable message before the commit offset passes it.
	OnUnreadable func(Unreadable)

	// OnUnconfirmed reports, when the consumer stops, a subscription that no master has recorded.
	OnUnconfirmed func(topic string, cause error)

	// Set by Start, in the copy that a run uses.
	client     Client
	codec      *message.Codec
	retryTopic string
}

// opError adds the operation and the consumer group to err.
func (c *Config) opError(op string, err error) error {
	return fmt.Errorf("consume: %s of group %q: %w", op, c.Group, err)
}

// Rebalanced reports a change of one topic's held queues.
type Rebalanced struct {
	Topic         string
	Before, After []message.Queue // sorted; owned by the receiver
	Reason        string          // "start", "subscriptions changed", "members changed", "route changed", "periodic" or "retry"
}

// Idle reports that this member got none of a topic's queues.
type Idle struct {
	Topic   string
	Members int // of the group
	Queues  int // of the topic

	Strategy string // its name
}

// Status is a snapshot of a consumer's counters since Start.
type Status struct {
	Received    int64 // messages pulled, after the filter
	Consumed    int64 // messages whose handler returned nil
	Failed      int64 // failed deliveries, in messages, including timeouts
	SentBack    int64 // successful send-backs, including dead letters
	Undecodable int64 // messages not delivered because they are corrupt or do not decode
	Running     int   // handler calls that have not returned

	Idle []string // topics of which this member got no queue, sorted
}

// popMode is how the messages of a topic are popped.
type popMode uint8

const (
	popUnordered popMode = iota
	popOrdered           // within each queue
	popLite              // the topic's lite topics, each in order
)

// popMode returns the mode of a subscribed topic. With LiteTopics, the retry topic has the resent
// dead letters of all lite topics, which must not wait for each other.
func (c *Config) popMode(topic string) popMode {
	switch {
	case c.LiteTopics && topic == c.retryTopic:
		return popUnordered
	case c.LiteTopics:
		return popLite
	case c.PopInOrder:
		return popOrdered
	}
	return popUnordered
}

// popsInOrder reports whether the broker keeps the order of a topic's popped messages.
func (c *Config) popsInOrder(topic string) bool { return c.popMode(topic) != popUnordered }

// retryLimit returns the number of retries that the consumer requests, or GroupMaximum.
func (c *Config) retryLimit() int {
	if c.Orderly && c.MaxReconsume == GroupMaximum {
		return math.MaxInt32
	}
	return c.MaxReconsume
}

// exactStart reports whether From also applies to a young queue, one that still has message 0.
// Differs: RocketMQ's consumers always start such a queue at 0.
func (c *Config) exactStart() bool { return c.From == protocol.ConsumeFromTime || c.FromEnd }

// keepsDeadLetters reports whether undecodable messages of q become dead letters. A broadcasting
// group has none, and those of the group's own dead-letter topic would return forever.
func (c *Config) keepsDeadLetters(q message.Queue) bool {
	return c.Model == protocol.Clustering && q.Topic != message.DLQTopic(c.Group)
}
