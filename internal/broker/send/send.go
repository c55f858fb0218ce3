package send

import (
	"context"
	"errors"
	"math/rand/v2"
	"net/netip"
	"os"
	"strings"
	"sync/atomic"
	"time"

	"github.com/pocketmq/pocketmq/internal/access"
	"github.com/pocketmq/pocketmq/internal/broker/groups"
	"github.com/pocketmq/pocketmq/internal/broker/logstate"
	"github.com/pocketmq/pocketmq/internal/broker/metadata"
	"github.com/pocketmq/pocketmq/internal/broker/queuelock"
	"github.com/pocketmq/pocketmq/internal/broker/replication"
	"github.com/pocketmq/pocketmq/internal/broker/stats"
	"github.com/pocketmq/pocketmq/internal/broker/storage"
	"github.com/pocketmq/pocketmq/internal/broker/topics"
	"github.com/pocketmq/pocketmq/internal/faultinject/chaos"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/internal/node/settings"
	"github.com/pocketmq/pocketmq/internal/rocketmq/lite"
	"github.com/pocketmq/pocketmq/internal/rocketmq/recall"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/store"
)

// Config holds the settings and the broker parts that sends use.
type Config struct {
	Addr           netip.AddrPort                 // store host of the records
	MaxMessageSize *settings.Value[int]           // bytes
	DelayLevels    int                            // number of levels
	RetryLevels    int                            // how many of the last levels are for retries only
	MaxDelay       *settings.Value[time.Duration] // of a timer
	MaxLightQueues int                            // 0 = no limit
	FlushTimeout   time.Duration

	Storage *storage.Storage
	Meta    *metadata.Metadata
	Replica *replication.Replica
	Locks   *queuelock.Table
	Members *groups.Registry
	State   *logstate.Log
	Stats   *stats.Stats
	Chaos   chaos.Hooks

	TransactionIndex *atomic.Int64 // of the next prepared transaction
	// PopFailures returns the attempts that a group has used up on a message that its record does not show.
	PopFailures  func(group string, v message.View) int32
	IsDeleted    func(record []byte) bool // see pop.Deleted
	CheckUnnamed func(topic string) error // see litetopics.Service
	// Replace is retain.Policy.Replace.
	Replace func(group string, position int64) (_ store.Purpose, undo func())
	// MarkReplacement calls write with the state mark for the replacement of v, or 0. See pop.Service.Replace.
	MarkReplacement func(ctx context.Context, group string, v message.View, write func(mark int64) error) error
	IsReplaced      func(group string, v message.View) bool // see pop.Service
	// Tombstone is retain.Policy.Tombstone.
	Tombstone func(ctx context.Context, q store.QueueID, keys string, bytes int) store.Purpose
	// OnlyAssigned reports whether a group without members pulls a topic.
	OnlyAssigned func(group, topic string) bool
}

// Handlers serves sends.
type Handlers struct {
	Config
	env      node.Env
	uniqKeys *message.UniqKeys // for messages that arrive without a unique key
	inFlight node.InFlight
	refusing atomic.Bool

	requesters requesters
}

// New registers the handlers with mux.
func New(env node.Env, mux node.Mux, cfg Config) *Handlers {
	h := &Handlers{Config: cfg, env: env, uniqKeys: message.NewUniqKeys(cfg.Addr.Addr(), uint16(os.Getpid()), rand.Uint32())}
	node.Handle(mux, h.send, access.Typed(access.Send), node.MasterOnly)
	node.Handle(mux, h.sendBack, access.Typed(h.maySendBack), node.MasterOnly)
	node.Handle(mux, h.reply, access.Typed(access.Reply), node.NoLease)
	return h
}

// Refuse makes new sends fail, for a shutdown.
func (h *Handlers) Refuse() { h.refusing.Store(true) }

// Wait returns when no send is in flight or ctx ends.
func (h *Handlers) Wait(ctx context.Context) { h.inFlight.Wait(ctx) }

// enter admits a request at a broker that has any of the given permissions. Unless it fails,
// inFlight.Leave must follow.
func (h *Handlers) enter(anyOf protocol.Perm) error {
	if err := h.Meta.CheckPerm(anyOf); err != nil {
		return err
	}
	h.inFlight.Enter()
	if h.refusing.Load() {
		h.inFlight.Leave()
		return protocol.Errorf(protocol.ServiceNotAvailable, "%s is shutting down", h.env.Name)
	}
	return nil
}

// send stores a message or a batch. Java: SendMessageProcessor.
func (h *Handlers) send(ctx context.Context, session *node.Session, q *protocol.SendMessageRequest) (*protocol.SendMessageResponse, error) {
	if err := h.enter(protocol.PermWrite); err != nil {
		return nil, err
	}
	defer h.inFlight.Leave()
	if q.SysFlag&(message.FlagNeedUnwrap|message.FlagInnerBatch) != 0 { // it would get one offset for all its messages
		return nil, protocol.Errorf(protocol.MessageIllegal,
			"system flag %#x marks an inner batch, which only brokers create: send an ordinary batch", q.SysFlag)
	}
	topic, deadLetter, err := h.topicOf(q)
	switch {
	case errors.Is(err, errDropped):
		return &protocol.SendMessageResponse{QueueOffset: -1}, nil
	case err != nil:
		return nil, err
	}
	queueID, err := h.queueOf(q, &topic, deadLetter)
	if err != nil {
		return nil, err
	}
	rec := message.Record{
		Topic: topic.Name, QueueID: int32(queueID), Flag: q.Flag, ReconsumeTimes: q.ReconsumeTimes,
		SysFlag:  q.SysFlag &^ (message.FlagTransactionMask | message.FlagCompacted | metadata.FlagDurable), // the properties and the topic decide
		BornTime: q.BornTime.UnixMilli(), BornHost: session.Remote, StoreHost: h.Addr,
	}
	rec.SysFlag |= flagsOf(&topic)
	if message.IsRetryTopic(q.Topic) { // a consumer's own copy does not name its original
		h.Meta.Mark.Inherit(&rec, nil)
		defer h.syncOutcomes()
	}
	batch := h.Storage.Store().NewBatch()
	opts, err := h.encode(batch, &rec, q, topic.WriteQueues, deadLetter)
	if err != nil {
		return nil, illegalMessage(err)
	}
	if opts.queueID >= topic.ReadQueues {
		if err := h.Meta.OpenWriteQueues(topic); err != nil {
			return nil, err
		}
	}
	if opts.replyTo != "" && !opts.isReply && !opts.hasOrigin && !message.IsRetryTopic(q.Topic) {
		h.requesters.add(session, opts.replyTo)
		session.NoteRequest(q.Properties)
	}
	n, bytes := batch.Len(), batch.Bytes()
	appended := func(error) {}
	if h.Chaos.On() && !opts.transaction && !opts.delayed() { // logstate.Log delivers the others
		if appended, err = h.applyChaos(batch, rec, q); err != nil {
			return nil, illegalMessage(err)
		}
	}
	callers := 1
	if q.Shared {
		callers = n
	}
	purpose := store.ForMessage
	if message.IsRetryTopic(q.Topic) && q.ReconsumeTimes > 0 { // in place of a send-back
		purpose = store.ForOutcome
	} else if topics.IsCompacted(topic.Attributes) && !q.Batch && (len(q.Body) == 0 || isTombstone(q.Properties)) {
		keys, _ := message.Property(q.Properties, message.PropKeys)
		purpose = h.Tombstone(ctx, store.QueueID{Topic: topic.Name, ID: opts.queueID}, keys, bytes)
	}
	at, err := h.Replica.Append(ctx, batch, replication.Options{Wait: opts.wait, Purpose: purpose, Callers: callers})
	appended(err)
	if err == nil && opts.unnamed && h.Meta.Durable() { // its last reader may have left meanwhile
		err = h.CheckUnnamed(topic.Name)
	}
	if err != nil {
		return nil, err
	}
	h.Stats.Stored(at.StoreTime, topic.Name, opts.messageType(), n, bytes)
	if opts.due > 0 {
		h.Stats.TimersSet.Add(at.StoreTime, 1, 0)
	}
	if message.IsRetryTopic(q.Topic) {
		h.countSentBack(at.StoreTime, strings.TrimPrefix(q.Topic, message.RetryPrefix), q.Properties, deadLetter)
	} else {
		h.Stats.Senders.Sent(at.StoreTime, session, q.ProducerGroup, n)
	}
	return h.respond(q, topic.Name, &opts, &at, n)
}

// flagsOf returns the system flags that a topic gives its messages.
func flagsOf(topic *protocol.TopicConfig) (flags int32) {
	if topic.MultiTag {
		flags |= message.FlagMultiTags
	}
	if topics.IsCompacted(topic.Attributes) {
		flags |= message.FlagCompacted
	}
	return flags
}

// respond returns the response for n stored messages, with an error if they are not as durable as required.
func (h *Handlers) respond(
	q *protocol.SendMessageRequest, topic string, opts *options, at *replication.Appended, n int,
) (*protocol.SendMessageResponse, error) {
	resp := &protocol.SendMessageResponse{
		MsgID: message.OffsetMsgIDs(h.Addr, at.Position, n), QueueID: opts.queueID, QueueOffset: at.QueueOffset,
		TransactionID: opts.uniqKey, Region: protocol.DefaultRegion, TraceOn: true,
	}
	if opts.due > 0 && !message.IsRetryTopic(q.Topic) {
		resp.RecallHandle = recall.Handle{Topic: topic, Broker: h.env.Name, Due: opts.due, UniqKey: opts.uniqKey}.String()
	}
	if at.FlushTimedOut && at.ReplicaErr == nil { // a replication error takes precedence
		return resp, protocol.Errorf(protocol.FlushDiskTimeout, "stored at %s queue %d offset %d, but not flushed within %v",
			q.Topic, opts.queueID, at.QueueOffset, h.FlushTimeout)
	}
	return resp, at.ReplicaErr
}

// topicOf returns the topic that a send goes to. With deadLetter it is the group's
// %DLQ% topic in place of the requested %RETRY% topic.
func (h *Handlers) topicOf(q *protocol.SendMessageRequest) (topic protocol.TopicConfig, deadLetter bool, err error) {
	if message.IsNotSendable(q.Topic) {
		return topic, false, protocol.Errorf(protocol.NoPermission, "topic %s is reserved and accepts no messages from producers", q.Topic)
	}
	if lite.IsQueue(q.Topic) {
		return topic, false, errLiteQueue()
	}
	if message.IsRetryTopic(q.Topic) && !q.Batch { // encodeBatch refuses a batch
		return h.retryOrDeadLetter(q)
	}
	topic, err = h.Meta.TopicForSend(q.Topic, q.DefaultTopic, q.DefaultTopicQueues)
	return topic, false, err
}

// queueOf returns the writable queue that a send goes to.
func (h *Handlers) queueOf(q *protocol.SendMessageRequest, topic *protocol.TopicConfig, deadLetter bool) (int, error) {
	id := q.QueueID
	if deadLetter {
		id = 0
	}
	switch queues := max(topic.ReadQueues, topic.WriteQueues); {
	case id >= queues:
		return 0, h.Meta.NoQueue(q.Topic, id, queues)
	case id < 0 && topic.WriteQueues == 0:
		return 0, protocol.Errorf(protocol.NoPermission, "topic %s has no writable queue on %s", q.Topic, h.env.Name)
	case topic.Perm&protocol.PermWrite == 0 && !h.env.Policy.IgnoreWritePerm:
		return 0, protocol.Errorf(protocol.NoPermission, "topic %s is not writable on %s", q.Topic, h.env.Name)
	case id < 0:
		return rand.IntN(topic.WriteQueues), nil
	}
	return id, nil
}
