package pocketmq

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"time"

	"github.com/pocketmq/pocketmq/acl"
	"github.com/pocketmq/pocketmq/internal/client/consume"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/rebalance"
)

// Limits of what a pull consumer fetches ahead. Java: pullThresholdForAll and,
// with the values of a push consumer, pullThresholdForQueue,
// pullThresholdSizeForQueue and consumeMaxSpan.
const (
	defaultPollBatchSize = 10
	maxFetchedAhead      = 10000
)

// ErrUnreadable matches an error about a message that is corrupt or does not decode. The
// error names the queue and the offset.
var ErrUnreadable = consume.ErrUnreadable

// PullConsumerConfig configures a PullConsumer. NewPullConsumer copies it. Defaults are
// in square brackets, the names in Java's DefaultLitePullConsumer in parentheses.
type PullConsumerConfig struct {
	Group        string   // required (consumerGroup)
	InstanceName string   // part of the client ID; "" = unique (instanceName)
	ClientIP     string   // the other part of the client ID: an IP literal [over TCP an address of this host, else 127.0.0.1] (clientIP)
	NameServers  []string // host:port, with a host name or IP literal; an entry may be a list, "a:9876;b:9876" (namesrvAddr)
	Transport    Transport

	Credentials acl.Credentials // sign every request; zero = unsigned (AclClientRPCHook)
	Namespace   string          // prefix of topics and groups at the servers, "<Namespace>%<name>"; calls and results omit it (namespace)

	// Subscriptions maps topics to filters and makes the consumer a member of its group. It
	// must be equal for all members; see Subscribe. Leave it empty to use Assign, or only
	// Pull.
	Subscriptions map[string]Filter

	LightParent string // the topic whose brokers serve light queues; see ConsumerConfig.LightParent

	Model MessageModel // Clustering, or Broadcasting: every member holds every queue (messageModel)
	From  ConsumeFrom  // where a group first starts on a topic; see ConsumerConfig.From (consumeFromWhere, consumeTimestamp)
	// Strategy assigns the queues; see ConsumerConfig.Strategy [rebalance.Averagely]
	// (allocateMessageQueueStrategy).
	Strategy rebalance.Strategy

	// PullBatchSize is the maximum number of messages per Poll and, up to 500, per fetch
	// [10; fetches grow while a queue has a backlog] (pullBatchSize).
	PullBatchSize int

	InflateLimit int // maximum size of a decompressed body; see ConsumerConfig.InflateLimit [16 MiB]

	// ManualCommit leaves committing to Commit. Otherwise the messages returned before the
	// latest Poll are committed every Timings.OffsetPersist, when a queue is reassigned,
	// and on Close (the opposite of autoCommit). Messages that a filter skips need a Commit
	// too, so call it regularly even if Poll returns none.
	ManualCommit bool

	// OffsetDir is where a Broadcasting consumer keeps its offsets, as
	// ConsumerConfig.OffsetDir; "" = in memory only.
	OffsetDir string

	Timings Timings
	Logger  *slog.Logger // nil = silent
}

// PullConsumer returns messages on request. Poll and Messages read queues that come
// from a rebalance (Subscriptions, Subscribe) or from Assign. Pull reads any queue at
// any offset. The consumer prefetches up to 1,000 messages or 100 MiB per queue, and
// 10,000 messages or 256 MiB in total. Safe for concurrent use.
// Java: DefaultLitePullConsumer.
//
// Delivery is at least once. A committed offset covers only messages returned before
// the latest Poll or, with ManualCommit, before Commit, and those that the filter
// skipped. All others are redelivered after a restart or reassignment. The caller handles
// failed messages: there are no retries. Only a message that does not decode becomes a
// dead letter; see MessageUnreadable. With subscriptions it also reads %RETRY%group, which
// has resent dead letters and the retries of former members.
//
// Differs: a consumer that uses Assign does not join the group, so a rebalance gives it
// no queues that it would never read. Timings.PullSuspend and PullErrorDelay apply
// instead of Java's 20 s and 1 s. Nothing is dropped when an offset is out of range;
// see OffsetJumped.
type PullConsumer struct {
	impl      consume.Consumer
	batchSize int
}

// NewPullConsumer validates cfg and starts nothing. ErrInvalidConfig lists all
// violations, including bad filters. An illegal group or topic also matches
// ErrIllegalName.
func NewPullConsumer(cfg PullConsumerConfig) (*PullConsumer, error) {
	return newPullConsumer(cfg, nil)
}

func newPullConsumer(cfg PullConsumerConfig, events *emitter) (*PullConsumer, error) {
	p := configErrors{what: "PullConsumerConfig"}
	shared := ConsumerConfig{
		Group: cfg.Group, InstanceName: cfg.InstanceName, ClientIP: cfg.ClientIP, NameServers: cfg.NameServers, Transport: cfg.Transport,
		Credentials: cfg.Credentials, Namespace: cfg.Namespace,
		Subscriptions: cfg.Subscriptions, Model: cfg.Model, OffsetDir: cfg.OffsetDir, From: cfg.From, Strategy: cfg.Strategy,
		LightParent: cfg.LightParent, InflateLimit: cfg.InflateLimit, Timings: cfg.Timings, Logger: cfg.Logger,
	}
	shared.checkShared(&p)
	growPulls := cfg.PullBatchSize == 0
	positive(&p, "PullBatchSize", &cfg.PullBatchSize, defaultPollBatchSize)
	cfg.Timings.validate(&p)
	if err := p.err(); err != nil {
		return nil, err
	}
	c := &PullConsumer{batchSize: cfg.PullBatchSize}
	shared.initShared(&c.impl, "pull consumer", events, consume.Config{
		Polled: true, ManualCommit: cfg.ManualCommit, PullBatchSize: min(cfg.PullBatchSize, defaultMaxCached/2), GrowPulls: growPulls,
		MaxCached: defaultMaxCached, MaxCachedBytes: defaultMaxCachedBytes, MaxCachedTotal: defaultCachedTotal(),
		MaxCachedAll: maxFetchedAhead, MaxSpan: defaultMaxSpan, CloseTimeout: node.CloseTimeout,
	})
	return c, nil
}

// Start joins the group if there are Subscriptions, or takes the assigned queues. Its
// guarantees and errors are those of [Consumer.Start]: no message sent after it returns
// is skipped.
func (c *PullConsumer) Start(ctx context.Context) error { return c.impl.Start(ctx) }

// Shutdown commits finished messages and leaves the group. The result of the latest
// Poll is committed only if Commit was called. A waiting Poll returns ErrClosed.
//
// It returns as soon as ctx ends. Without a deadline, unresponsive brokers get 3 s. If
// an offset may not have been stored, the error names the queue and matches the cause.
// Messages since the previous commit are then redelivered. A concurrent Close takes
// over.
func (c *PullConsumer) Shutdown(ctx context.Context) error { return c.impl.Shutdown(ctx) }

// Close is Shutdown, but only logs failed commits. Unresponsive brokers get 3 s. It
// returns ErrHandlersRunning if a Strategy still runs after 10 s, and nil once that has
// returned.
func (c *PullConsumer) Close() error { return c.impl.Close() }

// ClientID returns the client ID, which is also the consumer's node name.
func (c *PullConsumer) ClientID() string { return c.impl.ID() }

// Poll waits for messages and returns 1 to PullBatchSize of one queue, in offset order.
// Queues take turns. The caller owns the messages. Java: poll, which returns nothing
// after 5 s.
//
// Calling Poll marks all messages returned earlier as finished, so they are committed
// unless ManualCommit is set. This includes messages returned to other goroutines:
// commit manually if several poll at different speeds. Uncommitted messages are
// redelivered when the consumer closes or loses the queue.
//
// Errors: ctx.Err(), ErrNotStarted, and ErrClosed as soon as Close is called.
// ErrUnreadable means that one queue is blocked and nothing was skipped: no broker accepted
// an undecodable message as a dead letter, or a broker's consume queue is corrupt or its
// log lacks a file. ErrAccessDenied reports a Seek that is lost, because another member took its
// queue while this one had no access. Poll may be called again.
func (c *PullConsumer) Poll(ctx context.Context) ([]*MessageExt, error) {
	return c.impl.Poll(ctx, c.batchSize)
}

// Messages polls one message at a time. Each iteration marks the previous message as
// finished. After a break, the last message stays unfinished until the next Poll or
// Messages. The sequence ends only with a nil message and an error of Poll.
//
//	for m, err := range c.Messages(ctx) {
//		if err != nil {
//			return err
//		}
//		handle(m)
//	}
func (c *PullConsumer) Messages(ctx context.Context) iter.Seq2[*MessageExt, error] {
	return oneByOne(func() ([]*MessageExt, error) { return c.impl.Poll(ctx, 1) })
}

// oneByOne yields the single message of each call of next, and ends with its first error.
func oneByOne[M any](next func() ([]*M, error)) iter.Seq2[*M, error] {
	return func(yield func(*M, error) bool) {
		for {
			msgs, err := next()
			if err != nil {
				yield(nil, err)
				return
			}
			if !yield(msgs[0], nil) {
				return
			}
		}
	}
}

// Subscribe adds a topic or changes its filter, like [Consumer.Subscribe]. A new filter
// applies to messages that Poll has not returned yet. It returns ErrInvalidConfig for a
// bad filter or after Assign. Java: subscribe.
func (c *PullConsumer) Subscribe(ctx context.Context, topic string, f Filter) error {
	return subscribe(ctx, &c.impl, topic, f)
}

// Assign replaces the set of queues that Poll reads; it may be empty. The consumer then
// takes no part in its group's rebalancing. Queues that remain keep their position. A
// queue that is in no route is read once it appears. Java: assign.
//
// Assign works before Start. Afterwards it returns once new queues have their start
// offsets: the committed ones, or else by From. A failing broker is left for later, as
// by Start. If all brokers of a topic's queues fail, Assign retries until ctx ends.
// The error then matches ctx's, and the work continues in the background. Other
// errors: ErrInvalidConfig if the consumer has subscriptions, ErrIllegalName,
// ErrClosed.
func (c *PullConsumer) Assign(ctx context.Context, queues ...MessageQueue) error {
	for _, q := range queues {
		if err := message.CheckTopic(q.Topic); err != nil {
			return err
		}
		if q.BrokerName == "" || q.QueueID < 0 {
			return protocol.Tagged(fmt.Sprintf("assignment of %v: a queue needs a BrokerName and a QueueID of 0 or more", q), ErrInvalidConfig)
		}
	}
	return c.impl.Assign(ctx, queues)
}

// Assignment returns a sorted copy of the queues given to Assign, or else of those held
// now. It is nil after Close. Java: assignment.
func (c *PullConsumer) Assignment() []MessageQueue { return c.impl.Assignment() }

// Seek moves a queue of Assignment to offset and discards its prefetched messages. A
// concurrent Poll may still return some. The offset is committed as if Poll had reached
// it. An offset out of range is corrected on the next read, with an OffsetJumped event.
// A queue that the consumer does not hold is ErrInvalidConfig. Java: seek.
func (c *PullConsumer) Seek(ctx context.Context, q MessageQueue, offset int64) error {
	if err := c.impl.Life.Check(); err != nil {
		return err
	}
	if err := ctx.Err(); err != nil {
		return fmt.Errorf("%s: seek in %v: %w", c.impl.Life.Name, q, err)
	}
	return notHeld(c.impl.Seek(q, offset))
}

// SeekTime is Seek to the first message stored at or after t, in whole milliseconds, or
// else to the end. It also returns errors from the queue's broker.
// Java: offsetForTimestamp, seek.
func (c *PullConsumer) SeekTime(ctx context.Context, q MessageQueue, t time.Time) error {
	if err := c.impl.Life.Check(); err != nil {
		return err
	}
	if err := c.impl.Holds(q); err != nil {
		return notHeld(err)
	}
	offset, err := c.impl.OffsetAt(ctx, q, t)
	if err != nil {
		return err
	}
	return notHeld(c.impl.Seek(q, offset))
}

// notHeld converts consume.ErrNotHeld to a public error.
func notHeld(err error) error {
	if errors.Is(err, consume.ErrNotHeld) {
		return protocol.Tagged(err.Error()+", see Assignment", ErrInvalidConfig)
	}
	return err
}

// Commit stores the position that Poll or Seek has reached in each queue of Assignment,
// and waits for the brokers, and up to 2 s for a change of master. Untouched queues are
// skipped. An error names the queues whose offsets may not be stored. Those are retried
// every Timings.OffsetPersist. Java: commit.
func (c *PullConsumer) Commit(ctx context.Context) error { return c.impl.Commit(ctx) }

// Committed returns the group's committed offset in any queue, or -1 if there is none.
// A Broadcasting consumer returns its own; see OffsetDir. An unknown topic is
// ErrNoRoute. Java: committed.
func (c *PullConsumer) Committed(ctx context.Context, q MessageQueue) (int64, error) {
	if err := cmp.Or(c.impl.Life.Check(), message.CheckTopic(q.Topic)); err != nil {
		return -1, err
	}
	return c.impl.Committed(ctx, q)
}

// Pause stops fetching and returning messages of the given queues. Without arguments it
// pauses all, including those assigned later. Paused queues stay assigned, so no other
// member gets their messages. Pause works before Start and does not block. Java: pause.
func (c *PullConsumer) Pause(queues ...MessageQueue) { c.impl.Pause(queues...) }

// Resume undoes Pause for the given queues, or for all if none is given. It does not
// block. Java: resume.
func (c *PullConsumer) Resume(queues ...MessageQueue) { c.impl.Resume(queues...) }

// Queues returns a copy of the topic's readable queues, sorted by broker name and queue
// ID. An unknown topic is ErrNoRoute. Java: fetchMessageQueues.
func (c *PullConsumer) Queues(ctx context.Context, topic string) ([]MessageQueue, error) {
	if err := cmp.Or(c.impl.Life.Check(), message.CheckTopic(topic)); err != nil {
		return nil, err
	}
	route, err := c.impl.Client().Route(ctx, topic)
	if err != nil {
		return nil, err
	}
	return append([]MessageQueue(nil), route.Subscribe...), nil
}

// PullStatus is the outcome of a Pull. Java: PullStatus.
type PullStatus int

const (
	PullFound            PullStatus = iota // messages
	PullNoNewMessage                       // the offset is the end of the queue
	PullNoMatchedMessage                   // no message matched the filter; continue at NextOffset
	PullOffsetIllegal                      // the offset is out of range; NextOffset is the nearest valid one
)

// String returns RocketMQ's name, such as "FOUND".
func (s PullStatus) String() string {
	switch s {
	case PullFound:
		return "FOUND"
	case PullNoNewMessage:
		return "NO_NEW_MSG"
	case PullNoMatchedMessage:
		return "NO_MATCHED_MSG"
	case PullOffsetIllegal:
		return "OFFSET_ILLEGAL"
	}
	return fmt.Sprintf("PullStatus(%d)", int(s))
}

// PullResult is the result of a Pull. Java: PullResult.
type PullResult struct {
	Status     PullStatus
	Messages   []*MessageExt // owned by the caller; empty unless Status is PullFound
	NextOffset int64         // offset for the next Pull
	MinOffset  int64         // of the queue's first message
	MaxOffset  int64         // after the queue's last message
}

// Pull reads up to max messages (0 = PullBatchSize) of any queue, starting at offset.
// It does not wait, commit, begin a subscription or affect Poll, and needs no Assign. One
// call returns at most 256 KiB or one message, and no more messages than the broker allows:
// by default 1,024, and 32 at RocketMQ. It reads from the master, or from a slave if the
// master is down. The filter of a subscribed topic applies.
//
// An offset out of range, even a negative one, gives PullOffsetIllegal and no error. An
// unknown topic is ErrNoRoute, a negative max ErrInvalidConfig.
//
// A corrupt message is read from another replica. Pull stops before a message that no
// replica has intact or that does not decode. A Pull at its offset is ErrUnreadable, and
// the caller may continue at offset+1.
// Java: DefaultMQPullConsumer.pull.
func (c *PullConsumer) Pull(ctx context.Context, q MessageQueue, offset int64, max int) (*PullResult, error) {
	if err := cmp.Or(c.impl.Life.Check(), message.CheckTopic(q.Topic)); err != nil {
		return nil, err
	}
	switch {
	case max < 0:
		return nil, protocol.Tagged(fmt.Sprintf("pull of %v: max is %d, must not be negative", q, max), ErrInvalidConfig)
	case max == 0:
		max = c.batchSize
	}
	read, err := c.impl.Pull(ctx, q, offset, max)
	if err != nil {
		return nil, err
	}
	res := &PullResult{Messages: read.Messages, NextOffset: read.Next, MinOffset: read.Min, MaxOffset: read.Max}
	switch {
	case read.OutsideQueue:
		res.Status = PullOffsetIllegal
	case len(read.Messages) > 0:
		res.Status = PullFound
	case read.Code == protocol.PullNotFound:
		res.Status = PullNoNewMessage
	default:
		res.Status = PullNoMatchedMessage
	}
	return res, nil
}
