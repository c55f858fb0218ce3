package pocketmq

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"log/slog"
	"time"

	"github.com/pocketmq/pocketmq/acl"
	"github.com/pocketmq/pocketmq/internal/client/consume"
	"github.com/pocketmq/pocketmq/internal/disk/lastrun"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

const defaultInvisibleDuration = time.Minute

// SimpleConsumerConfig configures a SimpleConsumer. NewSimpleConsumer copies it. Defaults
// are in square brackets. Fields without a comment are those of ConsumerConfig.
type SimpleConsumerConfig struct {
	Group         string
	InstanceName  string
	ClientIP      string
	NameServers   []string
	Transport     Transport
	Credentials   acl.Credentials
	Namespace     string
	Subscriptions map[string]Filter
	From          ConsumeFrom
	LightParent   string

	// InvisibleDuration is how long a received message is hidden from the group, unless
	// Receive is given another duration [60 s]. Unlike the default, a set value outlasts the
	// restart of an embedded cluster; see StartCluster.
	InvisibleDuration time.Duration

	// Orderly delivers nothing more from a queue until the messages received from it are
	// acknowledged. Everything from the first unacknowledged one is redelivered in order, and
	// only that one uses up an attempt. All members of the group must use the same setting.
	Orderly bool

	InflateLimit int
	Timings      Timings
	Logger       *slog.Logger
}

// SimpleConsumer receives messages on request and acknowledges each one separately, with
// RocketMQ's POP. Members of a group own no queues: any number share them, and a member
// that hangs holds back only what it has received. Nothing is prefetched. Safe for
// concurrent use. Java: SimpleConsumer of the 5.x SDK.
//
// Delivery is at least once. A message that is not acknowledged within its invisible
// duration is redelivered with a higher ReconsumeTimes. After the group's maximum of
// retries, PocketMQ's broker moves it to %DLQ%group; RocketMQ's redelivers it forever.
//
// The invisible duration is between 1 ms and 24 h in the config. Receive may ask for more, and a
// change for up to 72 h.
type SimpleConsumer struct {
	impl      consume.Consumer
	group     string
	invisible time.Duration
}

// ReceivedMessage is one delivery of a message to a SimpleConsumer. The caller owns it.
type ReceivedMessage struct {
	*MessageExt
	// Receipt identifies the delivery. Any member of the group can acknowledge with it and
	// the subscribed name as Topic. To serialize it, use its String method and
	// [protocol.ParseReceipt].
	Receipt protocol.Receipt
}

// NewSimpleConsumer validates cfg and starts nothing. Its errors are those of NewConsumer.
func NewSimpleConsumer(cfg SimpleConsumerConfig) (*SimpleConsumer, error) {
	return newSimpleConsumer(cfg, nil)
}

func newSimpleConsumer(cfg SimpleConsumerConfig, events *emitter) (*SimpleConsumer, error) {
	p := configErrors{what: "SimpleConsumerConfig"}
	shared := ConsumerConfig{
		Group: cfg.Group, InstanceName: cfg.InstanceName, ClientIP: cfg.ClientIP, NameServers: cfg.NameServers, Transport: cfg.Transport,
		Credentials: cfg.Credentials, Namespace: cfg.Namespace,
		Subscriptions: cfg.Subscriptions, From: cfg.From, LightParent: cfg.LightParent,
		InflateLimit: cfg.InflateLimit, Timings: cfg.Timings, Logger: cfg.Logger,
	}
	shared.checkShared(&p)
	invisibleIsSet := cfg.InvisibleDuration != 0
	checkInvisible(&p, &cfg.InvisibleDuration)
	cfg.Timings.validate(&p)
	if err := p.err(); err != nil {
		return nil, err
	}
	c := &SimpleConsumer{group: cfg.Group, invisible: cfg.InvisibleDuration}
	shared.initShared(&c.impl, "simple consumer", events, consume.Config{
		Polled: true, Pop: true, PopInOrder: cfg.Orderly, MaxReconsume: consume.GroupMaximum, CloseTimeout: node.CloseTimeout,
		InvisibleIsSet: invisibleIsSet,
	})
	return c, nil
}

func checkInvisible(p *configErrors, d *time.Duration) {
	positive(p, "InvisibleDuration", d, defaultInvisibleDuration)
	if *d > 0 && (*d < time.Millisecond || *d > protocol.MaxInvisible) {
		p.add("InvisibleDuration is %v, must be between 1ms and %v", *d, protocol.MaxInvisible)
	}
}

// Start joins the group. Its guarantees and errors are those of [Consumer.Start]. A broker
// without POP, such as RocketMQ 4, is ErrNotSupported.
func (c *SimpleConsumer) Start(ctx context.Context) error { return c.impl.Start(ctx) }

// Shutdown ends the calls of Receive, lets the other running calls finish until ctx ends, and
// closes. Later calls return ErrClosed, so finish the received messages first.
func (c *SimpleConsumer) Shutdown(ctx context.Context) error { return c.impl.Shutdown(ctx) }

// Close leaves the group. Running calls return ErrClosed. Messages that were not
// acknowledged are redelivered after their invisible duration.
func (c *SimpleConsumer) Close() error { return c.impl.Close() }

// ClientID returns the client ID, which is also the consumer's node name.
func (c *SimpleConsumer) ClientID() string { return c.impl.ID() }

// Subscribe adds a topic or changes its filter, like [Consumer.Subscribe]. Members share
// each queue, so a message that one member's filter skips is skipped for the group.
func (c *SimpleConsumer) Subscribe(ctx context.Context, topic string, f Filter) error {
	return subscribe(ctx, &c.impl, topic, f)
}

// Unsubscribe removes a topic. Messages already received can still be acknowledged.
func (c *SimpleConsumer) Unsubscribe(ctx context.Context, topic string) error {
	return c.impl.Unsubscribe(ctx, topic)
}

// Receive waits for messages and returns 1 to max of them, but at most 32. They are hidden
// from the group for invisible; 0 means the config's InvisibleDuration. Topics and brokers
// take turns. It keeps waiting while a broker is down.
//
// A duration other than 0 also outlasts the restart of an embedded cluster; see StartCluster.
//
// Errors: ctx.Err(), ErrNotStarted, ErrClosed, ErrInvalidConfig for a bad argument, and a
// broker's refusal such as ErrNoPermission. If ctx ends during a request, its messages are
// handed back and use up no attempt.
func (c *SimpleConsumer) Receive(ctx context.Context, max int, invisible time.Duration) ([]*ReceivedMessage, error) {
	if err := c.impl.Life.Check(); err != nil {
		return nil, err
	}
	if invisible != 0 {
		ctx = lastrun.WithLasting(ctx)
	}
	if invisible = cmp.Or(invisible, c.invisible); max < 1 || invisible < time.Millisecond {
		return nil, protocol.Tagged(fmt.Sprintf("receive of %d messages, invisible for %v: request at least 1 message and 1ms",
			max, invisible), ErrInvalidConfig)
	}
	received, err := c.impl.Receive(ctx, max, invisible)
	if err != nil {
		return nil, err
	}
	values, msgs := make([]ReceivedMessage, len(received)), make([]*ReceivedMessage, len(received))
	for i, m := range received {
		values[i], msgs[i] = ReceivedMessage{m.Msg, m.Receipt}, &values[i]
	}
	return msgs, nil
}

// Messages receives one message at a time, so a break leaves no other message hidden. The
// loop must acknowledge each. The sequence ends only with a nil message and an error of
// Receive.
//
//	for m, err := range c.Messages(ctx) {
//		if err != nil {
//			return err
//		}
//		if handle(m) == nil {
//			err = c.Ack(ctx, m)
//		}
//	}
func (c *SimpleConsumer) Messages(ctx context.Context) iter.Seq2[*ReceivedMessage, error] {
	return oneByOne(func() ([]*ReceivedMessage, error) { return c.Receive(ctx, 1, 0) })
}

// Ack marks messages as consumed, with one request per broker. It
// waits up to 10 s for a broker group that has no master.
//
// ErrInvalidReceipt means that a receipt is malformed, has expired or was replaced. That
// message is redelivered unless an earlier call has acknowledged it. The other messages
// are acknowledged. RocketMQ's broker does not report expired receipts.
//
// Repeating an Ack succeeds while the master remembers the first. After a restart or failover it
// may give ErrInvalidReceipt, although the message is finished. Repeat it after ErrDiskFull.
func (c *SimpleConsumer) Ack(ctx context.Context, msgs ...*ReceivedMessage) error {
	acks := make([]protocol.Ack, len(msgs))
	for i, m := range msgs {
		var err error
		if acks[i], err = c.ackOf(m); err != nil {
			return err
		}
	}
	if err := c.impl.Life.Check(); err != nil {
		return err
	}
	return c.impl.Ack(ctx, acks)
}

// ChangeInvisibleDuration hides m for d, counted from now: longer to keep working on it,
// or shorter to have it retried sooner. With 0 it is redelivered at once. The call replaces
// m.Receipt, so it must not run concurrently with another call on m. It fails like Ack.
func (c *SimpleConsumer) ChangeInvisibleDuration(ctx context.Context, m *ReceivedMessage, d time.Duration) error {
	ack, err := c.ackOf(m)
	if err = cmp.Or(c.impl.Life.Check(), err); err != nil {
		return err
	}
	if d < 0 {
		return protocol.Tagged(fmt.Sprintf("invisible duration %v: it must not be negative", d), ErrInvalidConfig)
	}
	m.Receipt, err = c.impl.ChangeInvisible(ctx, ack, max(d, time.Millisecond))
	return err
}

// DeadLetter moves m to %DLQ%group, with the text of cause as its last error. m must be as Receive
// returned it. The call replaces m.Receipt and fails like Ack. After an error the message is
// redelivered, and may also be a dead letter.
func (c *SimpleConsumer) DeadLetter(ctx context.Context, m *ReceivedMessage, cause error) error {
	ack, err := c.ackOf(m)
	if err = cmp.Or(c.impl.Life.Check(), err); err != nil {
		return err
	}
	if m.MsgID == "" {
		return fmt.Errorf("%w: a dead letter needs more than the receipt; pass the message as it was received", ErrInvalidReceipt)
	}
	m.Receipt, err = c.impl.DeadLetterPopped(ctx, ack, m.MessageExt, cause)
	return err
}

func (c *SimpleConsumer) ackOf(m *ReceivedMessage) (protocol.Ack, error) {
	if m == nil || m.MessageExt == nil || m.Receipt.BrokerName == "" {
		return protocol.Ack{}, fmt.Errorf("%w: the message or its receipt is missing; pass the message as it was received", ErrInvalidReceipt)
	}
	ack := protocol.Ack{Group: c.group, Topic: m.Topic, Receipt: m.Receipt}
	if message.IsLightQueue(m.Queue.Topic) {
		ack.Topic = m.Queue.Topic
	}
	return ack, nil
}
