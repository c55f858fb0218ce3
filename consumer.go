package pocketmq

import (
	"context"
	"fmt"
	"time"

	"github.com/pocketmq/pocketmq/internal/client/consume"
	"github.com/pocketmq/pocketmq/internal/faultinject/inject"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// internal/client/consume does the work: start at its doc.go. The config is in consumer_config.go.

// Consumer pushes messages to a Handler. It divides the subscribed queues with the
// other members of its group, pulls its own and commits their offsets. Safe for
// concurrent use. Java: DefaultMQPushConsumer.
//
// Delivery is at least once. A message may be redelivered after a crash, a reassignment
// or a failure, and twice if the outcome of its send-back is unknown. A committed
// offset passes only messages that are consumed or stored in %RETRY%group or
// %DLQ%group, or that are corrupt on every replica; see MessageUnreadable.
//
// Consumers notice a restarted broker at their next route refresh, within RouteRefresh (30 s).
//
// The client ID is ClientIP, @ and InstanceName. Over TCP, ClientIP defaults to an address of the
// host, so consumers on different hosts can share a name. With other transports it defaults to
// 127.0.0.1. Two consumers with one ID consume the same queues. Within one Transport the second
// fails with ErrDuplicateClient. Otherwise the broker logs a warning and emits DuplicateClient.
//
// A new topic reuses the offsets of a deleted one of that name. A consumer notices the change, also
// if it was disconnected or has its offsets in OffsetDir. It discards its cached messages, resumes
// at the beginning of each new queue and emits OffsetJumped. The broker ignores its commits for the
// old queue. A Seek applies to the queue that exists at the next pull.
//
//   - An official client resumes at the beginning only if it is a subscriber and is connected at
//     the deletion. Restart the others.
//   - Apache's broker does not report that a queue is new. Restart the consumers, and reset their
//     group.
type Consumer struct{ impl consume.Consumer }

// NewConsumer validates cfg and starts nothing. ErrInvalidConfig lists all violations,
// including bad filters. An illegal group or topic also matches ErrIllegalName.
func NewConsumer(cfg ConsumerConfig) (*Consumer, error) { return newConsumer(cfg, nil, nil) }

func newConsumer(cfg ConsumerConfig, events *emitter, faults *inject.Faults) (*Consumer, error) {
	growPulls := cfg.PullBatchSize == 0
	if err := cfg.check(); err != nil {
		return nil, err
	}
	c := new(Consumer)
	cfg.initShared(&c.impl, "consumer", events, consume.Config{
		Handler: cfg.intercepted(c.ClientID), Orderly: cfg.Orderly, Concurrency: cfg.Concurrency, BatchSize: cfg.BatchSize,
		PullBatchSize: cfg.PullBatchSize, GrowPulls: growPulls, ReuseMessages: cfg.ReuseMessages,
		MaxCached: cfg.MaxCached, MaxCachedBytes: cfg.MaxCachedBytes, MaxCachedTotal: cfg.MaxCachedTotal, MaxSpan: cfg.MaxSpan,
		MaxReconsume: maxReconsume(cfg.MaxReconsume), ConsumeTimeout: cfg.ConsumeTimeout, CloseTimeout: cfg.CloseTimeout,
		Pop: cfg.Pop, BrokerAssignment: cfg.BrokerAssignment, PopInOrder: cfg.Pop && cfg.Orderly, Invisible: cfg.InvisibleDuration,
		LiteTopics: cfg.LiteTopics,
		AckEach: func() bool { // a fault acts on the acknowledgement of one handler call
			return faults.SelectsCode(protocol.CodeAckMessage) || cfg.BatchSize > 1 && faults.SelectsCode(protocol.CodeBatchAck)
		},
	})
	return c, nil
}

// Start joins the group. It returns after the first rebalance of every subscribed topic
// with a route, with start offsets resolved, so no message sent afterwards is skipped.
// A topic without a route is consumed once it has one. ctx limits only the start.
//
// A failing broker is retried for 5 s, plus the requests in flight. Start then returns if
// another broker serves. The remaining queues are taken later, and From skips nothing in
// them. If no broker serves, Start retries until ctx ends.
//
// Errors: ErrDuplicateClient if a client with the same group and client ID is
// running on this Transport; ErrUnreachable if no name server responds; ErrNotSupported
// if a broker refuses [SQL] filters.
func (c *Consumer) Start(ctx context.Context) error { return c.impl.Start(ctx) }

// Shutdown stops pulling, waits for running handlers, commits their results as they
// finish, and leaves the group. Without Pop, other members get its queues only then.
//
// It stops waiting when ctx ends. Without a deadline, unresponsive brokers get 3 s.
// Handlers still running when ctx ends are cancelled. The error then matches
// ErrHandlersRunning and describes them, and a later Close waits for them.
//
// With POP or Orderly it then takes up to 1 s more to hand their messages back, which uses up no
// attempt. An orderly handler that does not return within 500 ms keeps its queue or lite topic until
// its lock or invisible time expires.
//
// If a final offset may not have been stored, the error names the queue and matches the
// cause (ErrUnreachable, ErrUnknownOutcome, ctx's error). Messages since the previous
// commit are then redelivered. Except for that hand-back, nothing is stored once ctx has ended.
//
// A concurrent Close takes over, with its own time limits. A second Shutdown waits for
// the first until its own ctx ends.
func (c *Consumer) Shutdown(ctx context.Context) error { return c.impl.Shutdown(ctx) }

// Close cancels the handlers' context, waits up to CloseTimeout for them, commits
// finished messages and leaves the group. Unresponsive brokers get 3 s. It returns
// ErrHandlersRunning while handlers are running, and nil once they have returned.
// Messages whose handler fails after the cancellation stay unfinished.
//
// Failed commits are only logged as warnings, since the brokers may already be closed.
// Their messages are redelivered. Use Shutdown to get these errors.
func (c *Consumer) Close() error { return c.impl.Close() }

// ClientID returns the client ID, which is also the consumer's node name.
func (c *Consumer) ClientID() string { return c.impl.ID() }

// Assignment returns a sorted copy of the queues that the consumer holds.
func (c *Consumer) Assignment() []MessageQueue { return c.impl.Assignment() }

// Status returns a snapshot; the zero value before Start.
func (c *Consumer) Status() ConsumerStatus { return consumerStatus(c.impl.Status()) }

// Subscribe adds a topic or changes its filter. Before Start it only records the
// change. Afterwards it returns like Start: the brokers know the subscription, queues
// are assigned and start offsets are resolved by From, so no message sent afterwards is
// skipped. A topic without a route is consumed once it has one. A Handler may call
// Subscribe; a Strategy must not. Java: DefaultMQPushConsumer.subscribe.
//
// Change all members of a group in quick succession. While they differ, each queue is
// filtered by the member that holds it, and queues assigned to members without the topic
// are not consumed. The SubscriptionsDiffer event reports this.
//
// A new filter applies to all messages not yet passed to a handler, including cached
// ones. Messages skipped by the old filter stay skipped.
//
// If no broker of the topic serves, it retries until ctx ends. The error then matches
// ctx's, and the subscription continues in the background until Unsubscribe. Other
// errors: ErrIllegalName, ErrInvalidConfig for a bad filter, ErrClosed.
//
// An [SQL] filter is first checked with the topic's brokers. If one refuses it
// (ErrNotSupported) or ctx ends during the check, the subscription is unchanged.
func (c *Consumer) Subscribe(ctx context.Context, topic string, f Filter) error {
	return subscribe(ctx, &c.impl, topic, f)
}

func subscribe(ctx context.Context, c *consume.Consumer, topic string, f Filter) error {
	if err := message.CheckTopic(topic); err != nil {
		return err
	}
	if f.err != nil {
		return protocol.Tagged(fmt.Sprintf("subscription to topic %q: %v", topic, f.err), ErrInvalidConfig)
	}
	return c.Subscribe(ctx, topic, f.impl)
}

// Unsubscribe removes a topic and starts no more handlers for it. It returns once
// running handlers have finished, offsets are committed, the brokers are notified and
// the queues are released. It works before Start and ignores a topic that is not
// subscribed. Java: DefaultMQPushConsumer.unsubscribe, which does not wait.
//
// If ctx ends while handlers run, the topic is released anyway and their messages are
// redelivered to the group. The error then matches ErrHandlersRunning and ctx's error.
// With Orderly, a queue stays with its running handler, whose result counts.
// A Handler that unsubscribes its own topic waits until ctx ends. An error that names
// queues means that their final offsets may not be stored. After Close it returns
// ErrClosed, and with a ctx that has ended before the call it changes nothing.
func (c *Consumer) Unsubscribe(ctx context.Context, topic string) error {
	return c.impl.Unsubscribe(ctx, topic)
}

// Pause stops pulling and delivering the given queues. Without arguments it pauses all,
// including those assigned later. Running handlers continue. Paused queues stay
// assigned, so no other member pulls them. With POP the other members still receive their
// messages, including those that this one has prefetched. Pause works before Start and does
// not block. Java: suspend.
func (c *Consumer) Pause(queues ...MessageQueue) { c.impl.Pause(queues...) }

// Resume undoes Pause for the given queues, or for all if none is given. Retries
// resume with any queue. It does not block. Java: resume.
func (c *Consumer) Resume(queues ...MessageQueue) { c.impl.Resume(queues...) }

// Queues returns a snapshot of each queue that the consumer holds now, in the
// order of Assignment; nil before Start and after Close. Java:
// ConsumerRunningInfo.mqTable.
func (c *Consumer) Queues() []QueueStatus {
	if c.impl.Life.Check() != nil {
		return nil
	}
	var list []QueueStatus
	for _, q := range c.impl.Queues() {
		list = append(list, QueueStatus(q))
	}
	return list
}

// EachMessage adapts a function of one message to a Handler. A consumer with it refuses a BatchSize
// above 1, because the error of one message would fail the later ones of its batch.
func EachMessage(handle func(context.Context, *MessageExt) error) func(context.Context, []*MessageExt) error {
	return consume.EachMessage(handle)
}

// RetryIn wraps a Handler's error so that the failed messages are redelivered after wait. The wait
// occupies no worker, and the broker stores it, so it survives restarts of both. An orderly consumer
// delivers no later message of the queue meanwhile. The failure counts towards MaxReconsume.
//
// A wait of 0 or less retries at once, and one above 24 hours counts as 24 hours.
//
// For a pulled message, RocketMQ's broker takes only the number of a delay level. The consumer picks
// the first of its own Timings.DelayLevels that is long enough, or else the last, 2 h by default. The
// retry comes too early if the wait is longer, or if that level of the broker's messageDelayLevel is
// shorter. With Pop, the wait is kept.
//
// A nil err stays nil, so "return RetryIn(process(m), time.Minute)" works.
//
// The retry comes within a second of its time, if a worker is free. The broker stores the wait when
// the handler returns. A crash before that write forgets it. So does POP if the broker is down or
// full for the whole invisible time. The message then returns at once with pulls, and after its
// invisible time with POP. After a crash, a pulling consumer also repeats the messages since its
// last saved commit, at most 10 s, including failed ones. Apache's broker does not store the wait
// of an orderly pulling consumer, and a broadcasting consumer stores none. The next consumer
// retries at once.
//
// A broker of release a05e5774 takes only a delay level, as Apache's does.
func RetryIn(err error, wait time.Duration) error { return consume.RetryIn(err, wait) }

// RetryAfter is RetryIn with a delay level, not a time. Level 1 is the
// first of the brokers' Timings.DelayLevels, and a level beyond the last uses the last.
// A level of 0 or less keeps the default, 3 + ReconsumeTimes. MaxReconsume still
// applies. An orderly consumer ignores the level.
//
// A nil err stays nil, so "return RetryAfter(process(m), 5)" works.
// Java: ConsumeConcurrentlyContext.setDelayLevelWhenNextConsume.
//
// Deprecated: use RetryIn, which takes a time. RetryAfter(err, 30) waits 2 h, not 30 s.
func RetryAfter(err error, delayLevel int) error { return consume.RetryAfter(err, delayLevel) }

// DeadLetter wraps a Handler's error to send the failed messages straight to
// %DLQ%group. It overrides RetryIn and RetryAfter. A nil err stays nil.
// Java: setDelayLevelWhenNextConsume(-1).
func DeadLetter(err error) error { return consume.DeadLetter(err) }

// DeadLetterFirst is DeadLetter for only the first failed message of a batch:
// Done(3, DeadLetterFirst(err)) consumes three messages and gives up the fourth. The later ones count
// as not tried. They are redelivered at once and use up no attempt, and an orderly consumer keeps
// their order. If it is nested with DeadLetter, the outer one applies. A nil err stays nil.
func DeadLetterFirst(err error) error { return consume.DeadLetterFirst(err) }

// Done wraps a Handler's error to report that the first n messages of the batch were
// consumed and the rest failed. n is clamped to the range from 0 to the batch size.
//
// It nests with DeadLetter, RetryIn and RetryAfter in any order: Done(2, DeadLetter(err))
// consumes two messages and dead-letters the rest. DeadLetterFirst gives up only one. Of two Done,
// the outer one applies.
//
// Unlike those, Done returns an error even for a nil err, so that the remaining
// messages are not skipped. Java: ConsumeConcurrentlyContext.setAckIndex(n - 1).
func Done(n int, err error) error { return consume.Done(n, err) }
