package pocketmq

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/pocketmq/pocketmq/fault"
	"github.com/pocketmq/pocketmq/internal/client/produce"
	"github.com/pocketmq/pocketmq/internal/cluster/clusterwait"
	"github.com/pocketmq/pocketmq/internal/text/truncate"
	"github.com/pocketmq/pocketmq/message"
)

// internal/client/produce does the work: start at its doc.go. The config is in producer_config.go.

// Producer sends messages. Safe for concurrent use. Java: DefaultMQProducer.
//
// SendTo, SendSelect and messages with a ShardingKey retry the same queue. Other sends
// retry on another broker. A send with an unknown outcome is also retried, so a message
// may be stored twice. Both copies have the same MsgID.
//
// Without AttemptTimeout, an attempt waits for a slow broker until SendTimeout ends. It ends
// earlier only if a retry can do better:
//
//   - If the send may go to another broker group, which it has not tried and which is not known to
//     be down, the attempt gets the remaining time divided by the remaining attempts. So it does
//     while an injected fault may lose it, if the Cluster has started the producer or shares its Transport.
//   - An attempt at an unresponsive broker ends when that is no longer the master.
type Producer struct{ impl produce.Producer }

// NewProducer validates cfg and starts nothing. ErrInvalidConfig lists all violations.
// An illegal group also matches ErrIllegalName.
func NewProducer(cfg ProducerConfig) (*Producer, error) { return newProducer(cfg, nil, nil) }

func newProducer(cfg ProducerConfig, events *emitter, cluster *wiring) (*Producer, error) {
	var electionWait time.Duration
	if t := cfg.Timings.withDefaults(); cfg.SendTimeout == 0 {
		electionWait = min(t.LeaseExpire+2*t.LeaseRenew, maxInterval)
	}
	if err := cfg.check(); err != nil {
		return nil, err
	}
	id := newIdentity(cfg.Transport, cfg.ClientIP, cfg.InstanceName)
	log := loggerOf(cfg.Logger, "client", id.ID, "group", cfg.Group)
	pr := new(Producer)
	pr.impl.Init(produce.Config{
		Client: clientConfig(id.ID, cfg.NameServers, clientTransport(cfg.Transport, cfg.Credentials, cfg.Namespace), cfg.Timings.withDefaults(), log),
		Group:  cfg.Group, Keys: id.UniqKeys(), SendTimeout: cfg.SendTimeout, AttemptTimeout: cfg.AttemptTimeout, Retries: cfg.Retries,
		CompressOver: cfg.CompressOver, Compression: cfg.Compression, MaxMessageSize: cfg.MaxMessageSize,
		DefaultTopicQueues: cfg.DefaultTopicQueues, MaxInFlight: cfg.MaxInFlight, MaxInFlightBytes: cfg.MaxInFlightBytes, Fault: cfg.Fault,
		DisableBatching: cfg.DisableBatching, Sharing: sharingOver(cfg.Transport), ElectionWait: electionWait,
		InjectedLoss:     injectedLoss(cfg.Transport, id.ID, cluster),
		RotateEach:       !overWire(cfg.Transport) && clusterwait.InBubble(), // tests in virtual time count the messages of each queue
		CheckTransaction: cfg.CheckTransaction, Intercept: chainSend(slices.Clone(cfg.Interceptors), cfg.Group, id.ID, cfg.Namespace),
		OnAvoided: func(broker string, latency time.Duration, until time.Time, failure error) {
			events.emit(id.ID, func(b EventBase) Event { return BrokerAvoided{b, broker, latency, until, failure} })
		},
	})
	return pr, nil
}

// Start claims the client ID and starts the background work. The first send looks up
// its route. Start returns ErrDuplicateClient if a client with the same group and
// InstanceName is running on this Transport.
func (p *Producer) Start(ctx context.Context) error { return p.impl.Start(ctx) }

// Shutdown refuses new sends and transaction checks, waits for those in flight until ctx
// ends, and closes the producer. A concurrent Close ends the wait.
func (p *Producer) Shutdown(ctx context.Context) error { return p.impl.Shutdown(ctx) }

// Close fails sends in flight with ErrClosed or ErrUnknownOutcome and waits for all
// goroutines. If callbacks still run after 10 s, it returns ErrHandlersRunning. A later
// Close returns nil once they have finished.
func (p *Producer) Close() error { return p.impl.Close() }

// ClientID returns the client ID, which is also the producer's node name.
func (p *Producer) ClientID() string { return p.impl.ID() }

// Status returns a snapshot.
func (p *Producer) Status() ProducerStatus { return ProducerStatus(p.impl.Status()) }

// Queues returns a copy of the topic's writable queues, sorted by broker name and queue
// ID. An unknown topic is ErrNoRoute.
func (p *Producer) Queues(ctx context.Context, topic string) ([]MessageQueue, error) {
	if err := cmp.Or(p.impl.Life.Check(), message.CheckTopic(topic)); err != nil {
		return nil, err
	}
	route, err := p.impl.Client().Route(ctx, topic)
	if err != nil {
		return nil, err
	}
	return append([]MessageQueue(nil), route.Publish...), nil
}

// Send stores m and returns its location. It blocks for at most SendTimeout, or until
// ctx ends. The queue is chosen by m's ShardingKey or Priority, or else round robin.
//
// If SendTimeout is unset, a send that finds a broker group with failover without a master
// gets the time of an election in addition: Timings.LeaseExpire and two Timings.LeaseRenew.
//
// While no eligible broker group has a master and enough in-sync slaves, Send keeps
// polling the name servers and brokers. Those requests store nothing and do not count
// as Retries. Differs: Java's producer fails, or uses up its retries at once.
//
// Errors:
//
//   - ErrIllegalMessage, ErrIllegalName, ErrMessageTooLarge: nothing was sent.
//   - ErrNotMaster, ErrNotEnoughReplicas: the broker group did not recover in time.
//   - ErrFlushDiskTimeout, ErrFlushSlaveTimeout, ErrSlaveNotAvailable: the message is
//     stored, and the result is returned too.
//   - ErrNotSupported: m has Delay or DeliverAt, and the broker has no timers.
//   - ErrUnreachable: no broker was reached, or no name server, so the topic may exist.
//   - ErrNoRoute, ErrTimeout, or the error of the last attempt.
//
// The hash of a ShardingKey is FNV, modulo the queue count. Round robin starts at a random queue.
// In a long burst with at least 8 sends in flight, several messages in a row go to one queue and
// share a batch: those of about 10 ms, and at most 512. The queues stay even within 10%, except
// that SendAsync gives less to a broker that falls behind. A pause of 0.1 s or a failed attempt
// ends the burst. In memory under testing/synctest, Send always rotates message by message.
//
// Eight or more concurrent Send calls of one producer also share batches, if their deadlines are
// within 3% of each other, and in memory also within 0.5 ms. Each keeps its own timeout and
// retries. A cancelled send may still be stored with the rest of its batch. Over TCP it waits at
// most 1 ms for the previous batch, and may notice a cancellation 5 ms late. In memory it does
// neither, so sharing changes no virtual time. Sends share nothing over a custom Transport.
func (p *Producer) Send(ctx context.Context, m *Message) (*SendResult, error) {
	r, err := p.impl.Send(ctx, m, produce.Target{})
	defer r.Release()
	return sendResult(r, err)
}

// SendTo is Send to queue q of m's topic. A missing or unwritable queue is
// ErrIllegalMessage.
func (p *Producer) SendTo(ctx context.Context, q MessageQueue, m *Message) (*SendResult, error) {
	if m != nil && q.Topic != m.Topic {
		return nil, fmt.Errorf("%w: queue %v does not belong to the message's topic %q", ErrIllegalMessage, q, truncate.Name(m.Topic))
	}
	return sendResult(p.impl.Send(ctx, m, produce.Target{Queue: &q}))
}

// SendSelect is Send to the queue that s chooses.
func (p *Producer) SendSelect(ctx context.Context, m *Message, s QueueSelector) (*SendResult, error) {
	if s == nil {
		return nil, fmt.Errorf("%w: the QueueSelector is nil", ErrIllegalMessage)
	}
	return sendResult(p.impl.SendSelect(ctx, m, s))
}

// SendBatch stores messages of one topic and priority in one queue, in order and at consecutive
// offsets. A broker that crashes during the send may keep only a prefix.
func (p *Producer) SendBatch(ctx context.Context, ms []*Message) (*SendResult, error) {
	return sendResult(p.impl.SendBatch(ctx, ms))
}

// SendOneway sends m without waiting for a response. It does not retry, and the message
// may not be stored.
func (p *Producer) SendOneway(ctx context.Context, m *Message) error {
	return p.impl.SendOneway(ctx, m)
}

// SendAsync is Send in the background. If it returns nil, done runs exactly once on
// another goroutine with Send's results. Otherwise done never runs. A panic in done is
// recovered and logged.
//
// Each queue has one request in flight, and the messages queued after it are sent as
// one batch. Successful sends with the same ShardingKey are stored in call order, also
// before a later Send. Callbacks run in any order, and may block. One that blocks holds
// a goroutine, and no longer counts against MaxInFlight.
//
// While MaxInFlight or MaxInFlightBytes is reached, SendAsync blocks until there is room
// or ctx ends. ctx also limits the send itself. SendTimeout restarts for a waiting
// message when the request ahead of it succeeds, and a batch has the deadline of its newest
// message. m may be reused once SendAsync returns.
//
// A batch has up to 256 KiB, and also goes to RocketMQ's broker.
//
//   - Each message has its own result. If a broker refuses a batch, the producer splits it, so only
//     the invalid messages fail. After a refusal for size, batches for that broker stay smaller for
//     10 minutes.
//   - A message without a sharding key avoids a broker group that has stored nothing for 200 ms, or
//     that holds its share of MaxInFlight.
//   - Some messages are never batched: those that are compressed, delayed or larger than 64 KiB,
//     and those with NoWait, Tombstone, LiteTopic, LightQueues or a property whose name begins with _.
func (p *Producer) SendAsync(ctx context.Context, m *Message, done func(*SendResult, error)) error {
	if done == nil {
		return p.impl.SendAsync(ctx, m, nil) // refused
	}
	return p.impl.SendAsync(ctx, m, sendCallback(done))
}

// SendInTransaction stores m as a prepared message, calls local with ctx on the calling
// goroutine, and sends its decision. Consumers receive m only after a commit. The prepare
// and the decision each take at most SendTimeout; the decision is sent even if ctx has
// ended. If the broker gets no decision, ProducerConfig.CheckTransaction decides.
//
// Without a result, local did not run. The error is ErrInvalidConfig without
// CheckTransaction, ErrIllegalMessage if m has a delay, or one of Send's. Unlike Send, an
// attempt that may have stored m is not retried.
//
// A result comes with an error in these cases:
//
//   - Status is not SendOK: local did not run, and m is rolled back.
//   - TransactionState is TransactionUnknown: local returned an error or panicked.
//   - Otherwise the broker did not confirm the decision. Do not repeat the transaction;
//     a check completes it. But ErrIllegalOperation is final: a check decided the
//     opposite, or the broker discarded m.
//
// Differs: Java sends the decision one-way and does not report its failure.
//
// The broker refuses a decision with code 1 if it has the wrong producer group, table index,
// position or message ID, or if retention has deleted the prepared message of a finished
// transaction. A commit after a discard or the topic's deletion is ErrIllegalOperation.
func (p *Producer) SendInTransaction(ctx context.Context, m *Message, local func(context.Context) (TransactionState, error)) (*SendResult, error) {
	tx, err := p.impl.SendInTransaction(ctx, m, local)
	res, _ := sendResult(tx.Prepared, tx.PrepareErr) // err includes PrepareErr
	if res != nil {
		res.TransactionID, res.TransactionState = res.MsgID, tx.State
	}
	return res, err
}

// Recall cancels a message sent with Delay or DeliverAt and returns its MsgID. handle is
// its SendResult.RecallHandle, from any producer. Recall takes at most SendTimeout, and
// may be repeated until the message is due. It also cancels copies stored by retries of
// the send.
//
// Errors: ErrIllegalOperation if it is too late; ErrIllegalMessage for a malformed handle
// or another topic's; otherwise those of Send. Java: recallMessage.
//
// The copies that it cancels are those with the same message ID that are due earlier. If a retried
// send may have reached several brokers, the handle names them all, and only PocketMQ's producer
// can use it. Store handles as text of any length.
func (p *Producer) Recall(ctx context.Context, topic, handle string) (msgID string, err error) {
	return p.impl.Recall(ctx, topic, handle)
}

// Request sends m as Send does and returns the first reply; see Reply. It waits until
// ctx ends, or for SendTimeout if ctx has no deadline. Later replies are dropped and
// counted in ProducerStatus.LateReplies. The reply has no offsets and no broker name.
//
// Errors: those of Send if m was not stored; ErrTimeout or ctx's error without a reply;
// ErrClosed if Close ends the wait. Consumers still receive a request that has ended.
//
//   - A broker pushes the reply over the requester's connection, then stores a copy in
//     <cluster>_REPLY_TOPIC. It never redelivers the copy to the requester.
//   - A requester connects to every master of the cluster and reconnects while it waits. If no
//     broker knows the requester of an unexpired request, Reply keeps trying for up to 2 s.
//   - Reply can fail although the reply arrived, for example if the requester closes before it
//     acknowledges.
//   - A request has about 600 bytes less room for properties than other messages.
func (p *Producer) Request(ctx context.Context, m *Message) (*MessageExt, error) {
	return p.impl.Request(ctx, m)
}

// Reply sends reply to the producer of a consumed request, within SendTimeout. Success
// means that the producer received it, possibly too late. The result locates the
// broker's copy; its OffsetMsgID is "0" if none was stored.
//
// Errors: ErrIllegalMessage if request was not sent as a request, or if reply has its
// own Topic, a delay or a ShardingKey; ErrNotFound if the requester is not connected;
// otherwise those of Send.
func (p *Producer) Reply(ctx context.Context, request *MessageExt, reply *Message) (*SendResult, error) {
	return sendResult(p.impl.Reply(ctx, request, reply))
}

// sendCallback adapts a user's callback without allocating a closure.
type sendCallback func(*SendResult, error)

func (f sendCallback) Done(r *produce.Result, err error) { f(sendResult(r, err)) }

// SetFault replaces ProducerConfig.Fault and clears the fault table. It works before
// Start and does not block. An invalid cfg is ErrInvalidConfig and changes nothing.
// After Close it returns ErrClosed. Java: setSendLatencyFaultEnable, setLatencyMax,
// setNotAvailableDuration, setStartDetectorEnable.
func (p *Producer) SetFault(cfg fault.Config) error {
	if err := cfg.Validate(); err != nil {
		bad := configErrors{what: "fault.Config", list: []string{err.Error()}}
		return bad.err()
	}
	if err := p.impl.Life.Check(); errors.Is(err, ErrClosed) {
		return err
	}
	p.impl.SetFault(cfg)
	return nil
}

// FaultTable returns a snapshot of the brokers used so far, sorted by name: which are
// avoided, until when and why. It is empty unless ProducerConfig.Fault is enabled.
func (p *Producer) FaultTable() []fault.Item { return p.impl.FaultTable() }

// sendResult converts the outcome of a send. A stored message may come with an error.
func sendResult(r *produce.Result, err error) (*SendResult, error) {
	if r == nil {
		return nil, err
	}
	res := &SendResult{MsgID: r.MsgID, MsgIDs: r.MsgIDs, OffsetMsgID: r.OffsetMsgID, Queue: r.Queue, QueueOffset: r.QueueOffset, RecallHandle: r.RecallHandle}
	switch {
	case err == nil:
	case errors.Is(err, ErrFlushDiskTimeout):
		res.Status = SendFlushDiskTimeout
	case errors.Is(err, ErrFlushSlaveTimeout):
		res.Status = SendFlushSlaveTimeout
	case errors.Is(err, ErrSlaveNotAvailable):
		res.Status = SendSlaveNotAvailable
	}
	return res, err
}
