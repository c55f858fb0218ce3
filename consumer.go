package pocketmq

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"maps"
	"math"
	"runtime/debug"
	"slices"
	"strings"
	"time"

	"github.com/pocketmq/pocketmq/acl"
	"github.com/pocketmq/pocketmq/internal/client/consume"
	"github.com/pocketmq/pocketmq/internal/client/namespace"
	"github.com/pocketmq/pocketmq/internal/faultinject/inject"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/rebalance"
)

// Defaults of ConsumerConfig.
const (
	defaultConcurrency    = 20
	defaultBatchSize      = 1
	defaultPullBatchSize  = 32
	defaultMaxCached      = 1000
	defaultMaxCachedBytes = 100 << 20
	defaultMaxCachedTotal = 256 << 20
	defaultMaxSpan        = 2000
	defaultConsumeTimeout = 15 * time.Minute
	// liteInvisibleDuration is short, because a crash blocks a lite topic for it. It outlasts a failover.
	liteInvisibleDuration = 15 * time.Second
)

// defaultCachedTotal leaves most of the process's memory limit to its brokers and handlers.
func defaultCachedTotal() int64 {
	return max(min(defaultMaxCachedTotal, debug.SetMemoryLimit(-1)/8), 1<<20)
}

// ConsumerConfig configures a Consumer. NewConsumer copies it. Defaults are in square
// brackets. Parentheses give the name in Java's DefaultMQPushConsumer, and its default
// if that differs. Intervals such as persistConsumerOffsetInterval are in Timings.
//
// These Java settings (with their defaults) have no equivalent:
//
//   - consumeThreadMin (20), adjustThreadPoolNumsThreshold (100000): there are always
//     Concurrency workers.
//   - pullInterval (0): the next pull is sent immediately.
//   - pullThresholdForTopic, pullThresholdSizeForTopic (-1, off): MaxCachedTotal limits
//     all topics together.
//   - pullBatchSizeInBytes (256 KiB), postSubscriptionWhenPull (false): brokers limit a
//     pull to 256 KiB and filter by the subscription in heartbeats.
//   - consumerPullTimeoutMillis (30 s), mqClientApiTimeout (3 s): a pull times out 15 s
//     after PullSuspend, rebalance requests after 3 s, offset requests after 5 s.
//   - awaitTerminationMillisWhenShutdown (0): Shutdown waits until its context ends,
//     Close for CloseTimeout.
//
// # Flow control
//
// MaxCachedTotal includes an estimated 80 bytes of bookkeeping per message.
//
// Cached messages and pulls in flight together stay within 1.5 times MaxCachedTotal, provided that
// it is at least eight times the largest response. A response has at most 256 KiB or one message.
// Queues with a backlog take turns for the remaining room. Long polls of idle queues take no room: a
// response that does not fit is discarded and pulled again in turn. Decoded messages that handlers
// hold are not counted.
//
// A pull asks for 32 messages. While a queue is behind, its pulls grow to half of MaxCached, within
// the other limits. Set PullBatchSize for a fixed size. A broker returns at most 1,024 messages by
// default, and RocketMQ's 32.
//
// Up to 32 messages of one handler call or Poll share allocations, so keeping one keeps their
// memory, except for bodies above 2 KiB.
type ConsumerConfig struct {
	Group        string   // required (consumerGroup; DEFAULT_CONSUMER, which it refuses at start)
	InstanceName string   // part of the client ID; "" = unique (instanceName; DEFAULT, which becomes pid#nanoTime)
	ClientIP     string   // the other part of the client ID: an IP literal [over TCP an address of this host, else 127.0.0.1] (clientIP)
	NameServers  []string // host:port, with a host name or IP literal; an entry may be a list, "a:9876;b:9876" (namesrvAddr)
	Transport    Transport

	Credentials acl.Credentials // sign every request; zero = unsigned (AclClientRPCHook)
	Namespace   string          // prefix of topics and groups at the servers, "<Namespace>%<name>"; calls and results omit it (namespace)

	Subscriptions map[string]Filter // topic -> filter; must be equal for all members of the group; see Subscribe

	// LightParent is a topic whose messages enter the light queues that the consumer reads;
	// see Message.LightQueues. Light queues have no route, so they are read on its brokers.
	LightParent string

	// Model selects whether a message goes to one member of the group [Clustering] or to
	// all (messageModel). A Broadcasting consumer holds every queue, stores its own offsets
	// and does not retry: a failed message is logged and skipped, as in RocketMQ. With an
	// OffsetDir, unfinished messages are redelivered after a restart.
	Model MessageModel
	// OffsetDir is where a Broadcasting consumer stores its offsets, in
	// <OffsetDir>/<ClientIP, or 127.0.0.1>@<InstanceName>/<Group>/offsets.json. Set
	// InstanceName too, or each consumer gets a new file. If the file is missing, the one
	// under the client ID or under 127.0.0.1 is read. "" keeps offsets in memory, so the next
	// Start begins at From. Files of RocketMQ's clients can be read
	// (rocketmq.client.localOffsetStoreDir; $HOME/.rocketmq_offsets).
	//
	// Hosts that share an OffsetDir need different InstanceNames or an explicit ClientIP, or they
	// overwrite each other's offsets.
	OffsetDir string

	// Handler consumes 1 to BatchSize messages of one queue and owns them, unless
	// ReuseMessages is set. It runs on up to Concurrency goroutines, with no consumer lock
	// held. Returning nil marks the messages consumed. Java: MessageListenerConcurrently.
	//
	// An error or panic fails the whole batch; see RetryIn, DeadLetter and Done for
	// finer control. Failed messages are sent back to their broker, which redelivers them
	// to any member after level 3 + ReconsumeTimes of its Timings.DelayLevels. After
	// MaxReconsume retries they go to %DLQ%group. A retried message keeps its Topic, its
	// Queue is in %RETRY%group, and ReconsumeTimes counts its failures.
	//
	// The committed offset passes a failed message only once a broker has acknowledged the
	// send-back. While the broker is full, the consumer repeats the send-back and not the
	// Handler. So it does for a DeadLetter after any refusal. Otherwise, as without a master,
	// the message is redelivered locally every 5 s.
	//
	// Close cancels ctx. Messages that fail after that stay unfinished: they are redelivered
	// and use up no attempt.
	Handler func(ctx context.Context, msgs []*MessageExt) error

	// ReuseMessages reuses the memory of a Handler call after it has returned nil, like
	// csv.Reader.ReuseRecord. The Handler and Interceptors then must not keep the slice, the
	// messages, or their Body, Keys or Properties: keep a MessageExt.Clone instead. Strings
	// stay valid, but one may retain 4 KiB. Under the race detector, released bodies are
	// filled with 0xDB. It excludes Pop and BrokerAssignment (none).
	ReuseMessages bool

	// Interceptors wrap every Handler call, the first one outermost (ConsumeMessageHook).
	Interceptors []ConsumeInterceptor

	// Orderly delivers each queue in offset order, with one Handler call per queue at a
	// time and up to Concurrency calls in total (MessageListenerOrderly). Messages with the
	// same ShardingKey share a queue.
	//
	// Failed messages block their queue and are retried after Timings.OrderlySuspend, or the wait
	// of RetryIn, until they succeed.
	// Done(n, err) consumes the first n and retries the rest. DeadLetter, or
	// reaching MaxReconsume if set, moves a message to %DLQ%group and unblocks the queue.
	// RetryAfter's level is ignored.
	//
	// With Pop, the broker keeps the order. With pulls in a clustering group, each queue is
	// locked at its broker. A running handler can overlap with a later one only in these cases:
	//   - The broker is lost, or a new master is elected.
	//   - Close or Shutdown abandons it (ErrHandlersRunning), and its lock or invisible time expires.
	//   - With Pop, no renewal is stored for its invisible time: the master is out of reach, or its disk is full.
	//   - An operator resets the group's offsets, skips its backlog or deletes the topic.
	//
	// Of a failed batch, only the first unfinished message uses up an attempt. The queue's next
	// consumer continues the count, unless this one crashes or the broker is RocketMQ's. Close,
	// Shutdown and Unsubscribe release the locks at once. The locks of a crashed consumer last for
	// Timings.LockExpire: as in RocketMQ, a broken connection does not release a lock.
	Orderly bool

	// LiteTopics reads all lite topics of the one subscribed topic, each in order; see
	// Message.LiteTopic. A failed message blocks only its own lite topic. It implies Pop and Orderly,
	// and starts each lite topic at its oldest message. The group is bound to the topic, with
	// LiteGroup.Wildcard. It needs PocketMQ's brokers. It prefetches like Pop, but the limit of 256
	// and PullBatchSize count lite topics, each with up to BatchSize messages.
	LiteTopics bool

	// From is where a group starts on a topic in which it has no committed offset
	// [FromLastOffset]. It applies to the queues in the route during that Start or
	// Subscribe. Queues added later are read from their oldest message, even if the group
	// was stopped then. In a Durable cluster the default is the oldest message. A subscription that
	// is declared or older than its topic starts there whatever From says (consumeFromWhere;
	// consumeTimestamp is 30 min before the start).
	From ConsumeFrom

	// Strategy assigns each topic's queues to the members of the group: rebalance.Averagely
	// [nil], AveragelyByCircle, ConsistentHash, MachineRoom, MachineRoomNearby, ByConfig
	// (whose missing queues are ignored), or your own. All members must use the same one.
	// Calls are never concurrent (allocateMessageQueueStrategy).
	//
	// When queues or members change, a custom strategy is also called for the other
	// members. Queues with no owner or several are logged as warnings, but the result is
	// applied. A result with a duplicate or unknown queue is rejected: the consumer keeps
	// its queues, or Start fails.
	Strategy rebalance.Strategy

	// Pop reads with POP instead of pulls. Members then own no queues: any number share
	// them, and a member that hangs holds back only the messages that it is handling.
	// A member with fast handlers prefetches up to 256 messages, and hands back any that wait
	// for 100 ms. The MaxCached limits and PullBatchSize can lower that; MaxSpan does not apply.
	// Assignment lists each broker once, with QueueID -1. Pausing one queue pauses its whole
	// broker, and after a Pause of all queues, Resume takes those of Assignment.
	//
	// A failed message stays in its queue, and is hidden for the retry delay of this
	// consumer's Timings.DelayLevels.
	//
	// Without Orderly, workers share acknowledgement requests and continue meanwhile. Shutdown and
	// Unsubscribe wait for those. A crash repeats the finished messages whose request has not arrived.
	// An acknowledgement or hand-back is repeated while the broker is unreachable, busy or full, and
	// for up to 3 s once the consumer stops. If it still fails, the consumer logs a warning, and the
	// messages return after their invisible time.
	Pop bool
	// BrokerAssignment lets a broker assign the queues. It also decides between pull and
	// POP, unless Pop is set: see [Admin.SetConsumeMode]. Strategy may be Averagely or
	// AveragelyByCircle, and at PocketMQ's brokers also Sticky or ConsistentHash, there
	// always with 10 virtual nodes (the opposite of clientRebalance).
	//
	// It excludes Orderly. Both it and Pop exclude Broadcasting, and need RocketMQ 5.
	BrokerAssignment bool
	// InvisibleDuration is how long a popped message stays hidden if its consumer is lost. It is
	// renewed while the handler runs, up to ConsumeTimeout or its own length if that is longer. It is at
	// most 24 h [60 s; 15 s with LiteTopics] (popInvisibleTime).
	InvisibleDuration time.Duration

	Concurrency    int   // handlers running at once [20] (consumeThreadMax)
	BatchSize      int   // maximum messages per Handler call [1] (consumeMessageBatchMaxSize)
	PullBatchSize  int   // maximum messages per pull [32; up to half of MaxCached while a queue has a backlog] (pullBatchSize)
	MaxCached      int   // messages waiting or being handled, per queue [1000] (pullThresholdForQueue)
	MaxCachedBytes int64 // the same in bytes, per queue [100 MiB] (pullThresholdSizeForQueue)
	MaxCachedTotal int64 // the same per consumer; with pulls in flight 1.5 times this [256 MiB; at most GOMEMLIMIT/8] (none)
	MaxSpan        int64 // maximum offset distance from a queue's oldest unfinished message to its newest [2000] (consumeConcurrentlyMaxSpan)

	// InflateLimit is the maximum size of a decompressed body, in bytes [16 MiB]. Setting
	// it also allows a zstd window of that size instead of 8 MiB: Java's levels 20, 21 and
	// 22 need 32, 64 and 128 MiB. For a message beyond a limit, see MessageUnreadable (none).
	InflateLimit int

	// MaxReconsume is the number of retries before a message becomes a dead letter;
	// NoRetries = none (maxReconsumeTimes). 0 uses the group's setting at the brokers, 16
	// by default. With Orderly, 0 is unlimited as in RocketMQ.
	//
	// Differs: RocketMQ's clients always send their own default of 16, so the group's
	// setting never applies.
	MaxReconsume int

	// ConsumeTimeout is how long a handler may have a message without Orderly; -1 = no limit [15 min]
	// (consumeTimeout). The message is then sent back at level 3. The handler is not cancelled, and its
	// result is ignored. For long jobs also set Pop: with pulls, one stops its queue at MaxSpan.
	ConsumeTimeout time.Duration
	CloseTimeout   time.Duration // Close waits this long for handlers [10 s] (awaitTerminationMillisWhenShutdown; 0)

	Timings Timings
	Logger  *slog.Logger // nil = silent
}

// ConsumeInterceptor wraps a Handler call. It calls next, possibly with another context,
// and returns next's error or one of its own, which counts as the Handler's. Returning nil
// without calling next marks the messages consumed.
type ConsumeInterceptor func(ctx context.Context, c ConsumeInfo, next func(context.Context) error) error

// ConsumeInfo describes a Handler call to a ConsumeInterceptor.
type ConsumeInfo struct {
	Group, ClientID string
	Messages        []*MessageExt // those that the Handler gets
	Namespace       string        // of the consumer
}

// intercepted returns the Handler inside its interceptors.
func (cfg *ConsumerConfig) intercepted(clientID func() string) func(context.Context, []*MessageExt) error {
	handler, group, ns := cfg.Handler, cfg.Group, cfg.Namespace
	for _, intercept := range slices.Backward(cfg.Interceptors) {
		inner := handler
		handler = func(ctx context.Context, msgs []*MessageExt) error {
			info := ConsumeInfo{Group: group, ClientID: clientID(), Messages: msgs, Namespace: ns}
			return intercept(ctx, info, func(ctx context.Context) error { return inner(ctx, msgs) })
		}
	}
	return handler
}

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
	p := configErrors{what: "ConsumerConfig"}
	cfg.checkShared(&p)
	if cfg.Handler == nil {
		p.add("Handler is nil")
	} else if cfg.BatchSize > 1 && consume.IsEachMessage(cfg.Handler) {
		p.add("BatchSize is %d, but EachMessage handles one message at a time; remove BatchSize", cfg.BatchSize)
	}
	if i := slices.IndexFunc(cfg.Interceptors, func(f ConsumeInterceptor) bool { return f == nil }); i >= 0 {
		p.add("Interceptors[%d] is nil", i)
	}
	cfg.checkLite(&p)
	cfg.checkPop(&p)
	positive(&p, "Concurrency", &cfg.Concurrency, defaultConcurrency)
	positive(&p, "BatchSize", &cfg.BatchSize, defaultBatchSize)
	growPulls := cfg.PullBatchSize == 0
	positive(&p, "PullBatchSize", &cfg.PullBatchSize, defaultPullBatchSize)
	positive(&p, "MaxCached", &cfg.MaxCached, defaultMaxCached)
	positive(&p, "MaxCachedBytes", &cfg.MaxCachedBytes, defaultMaxCachedBytes)
	positive(&p, "MaxCachedTotal", &cfg.MaxCachedTotal, defaultCachedTotal())
	positive(&p, "MaxSpan", &cfg.MaxSpan, defaultMaxSpan)
	defaultOrNone(&p, "MaxReconsume", cfg.MaxReconsume)
	if cfg.MaxReconsume > math.MaxInt32 {
		p.add("MaxReconsume is %d, must be at most %d", cfg.MaxReconsume, math.MaxInt32)
	}
	defaultOrNone(&p, "ConsumeTimeout", cfg.ConsumeTimeout)
	cfg.ConsumeTimeout = cmp.Or(cfg.ConsumeTimeout, defaultConsumeTimeout)
	positive(&p, "CloseTimeout", &cfg.CloseTimeout, node.CloseTimeout)
	cfg.Timings.validate(&p)
	if err := p.err(); err != nil {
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

// checkLite also sets what LiteTopics implies.
func (cfg *ConsumerConfig) checkLite(p *configErrors) {
	if !cfg.LiteTopics {
		return
	}
	cfg.Pop, cfg.Orderly = true, true
	if len(cfg.Subscriptions) > 1 {
		p.add("LiteTopics reads one topic, but Subscriptions has %d: use one group for each", len(cfg.Subscriptions))
	}
	if cfg.From != FromLastOffset && cfg.From != FromFirstOffset {
		p.add("LiteTopics starts each lite topic at its oldest message: remove From")
	}
	cfg.From, cfg.InvisibleDuration = FromFirstOffset, cmp.Or(cfg.InvisibleDuration, liteInvisibleDuration)
}

func (cfg *ConsumerConfig) checkPop(p *configErrors) {
	switch {
	case !cfg.Pop && !cfg.BrokerAssignment:
		if cfg.InvisibleDuration != 0 {
			p.add("InvisibleDuration is for popped messages: set Pop or BrokerAssignment, or use ConsumeTimeout")
		}
	case cfg.ReuseMessages:
		p.add("ReuseMessages excludes Pop and BrokerAssignment, because popped messages are not reused: remove one of them")
	case cfg.Orderly && cfg.BrokerAssignment:
		p.add("Orderly excludes BrokerAssignment, because a change of mode would break the order: set only Pop, or neither")
	case cfg.Model == Broadcasting:
		p.add("Broadcasting excludes Pop and BrokerAssignment: every member reads every queue")
	case cfg.BrokerAssignment && cfg.Strategy != nil &&
		(!rebalance.BuiltIn(cfg.Strategy) || !slices.Contains([]string{"AVG", "AVG_BY_CIRCLE", "CONSISTENT_HASH", "STICKY"}, cfg.Strategy.Name())):
		p.add("Strategy %q is unknown to brokers: with BrokerAssignment, use Averagely, AveragelyByCircle, ConsistentHash or Sticky", cfg.Strategy.Name())
	}
	if cfg.Pop && !cfg.BrokerAssignment && cfg.Strategy != nil {
		p.add("Strategy has no effect with Pop, where every member reads every queue")
	}
	checkInvisible(p, &cfg.InvisibleDuration)
}

// checkShared checks the group settings that all kinds of consumer have.
func (cfg *ConsumerConfig) checkShared(p *configErrors) {
	absolute(p, "OffsetDir", &cfg.OffsetDir)
	checkIdentity(p, cfg.Group, cfg.ClientIP, cfg.InstanceName)
	nonNegative(p, "InflateLimit", cfg.InflateLimit)
	cfg.NameServers = checkConnection(p, cfg.NameServers, cfg.Transport)
	checkTenant(p, cfg.Credentials, cfg.Namespace)
	for _, topic := range slices.Sorted(maps.Keys(cfg.Subscriptions)) {
		p.check("Subscriptions", message.CheckTopic(topic))
		p.check("Subscriptions", consume.CheckLightParent(topic, cfg.LightParent))
		f := cfg.Subscriptions[topic]
		if f.err != nil {
			p.add("Subscriptions[%q]: %v", topic, f.err)
		}
	}
	if cfg.LightParent != "" {
		p.check("LightParent", message.CheckTopic(cfg.LightParent))
	}
	switch {
	case cfg.Model != Clustering && cfg.Model != Broadcasting:
		p.add("Model is %d, must be Clustering or Broadcasting", int(cfg.Model))
	case cfg.OffsetDir != "" && cfg.Model == Clustering:
		p.add("OffsetDir is for a Broadcasting consumer: brokers keep the offsets of a clustering group")
	case cfg.OffsetDir != "" && strings.ContainsAny(cfg.InstanceName, `/\`):
		p.add("InstanceName %q names a directory in OffsetDir and must not contain a slash or backslash", cfg.InstanceName)
	}
}

// initShared adds the settings of all kinds of consumer to e and configures c with it.
func (cfg *ConsumerConfig) initShared(c *consume.Consumer, kind string, events *emitter, e consume.Config) {
	group, id, t := cfg.Group, newIdentity(cfg.Transport, cfg.ClientIP, cfg.InstanceName).ID, cfg.Timings.withDefaults()
	e.Group, e.ClientID, e.Model, e.Logger = group, id, cfg.Model, events.withRisks(id, loggerOf(cfg.Logger, "client", id))
	e.From, e.FromTime, e.FromEnd, e.Strategy = cfg.From.from, cfg.From.at, cfg.From.end, cfg.Strategy
	e.InflateLimit, e.Namespace, e.OwnsResponses = cfg.InflateLimit, namespace.Name(cfg.Namespace), networkOf(cfg.Transport) != nil
	if e.Strategy == nil {
		e.Strategy = rebalance.Averagely
	}
	if cfg.OffsetDir != "" {
		e.OffsetFile, e.FormerOffsetFile = consume.OffsetFiles(cfg.OffsetDir, id, e.Namespace.Wrap(group), cfg.ClientIP == "")
		e.RandomID = cfg.InstanceName == ""
	}
	e.Subscriptions = make(map[string]consume.Filter, len(cfg.Subscriptions))
	for topic, f := range cfg.Subscriptions {
		e.Subscriptions[topic] = f.impl
	}
	e.Rebalance, e.RebalanceRetry, e.RouteRetry, e.OffsetPersist = t.Rebalance, t.RebalanceRetry, t.RouteRetry, t.OffsetPersist
	e.PullSuspend, e.PullErrorDelay, e.PullExpire = t.PullSuspend, t.PullErrorDelay, t.PullExpire
	e.LockRenew, e.LockClientLife, e.OrderlySuspend = t.LockRenew, t.LockClientLife, t.OrderlySuspend
	e.DelayLevels = levelsOver(t.RetryLevels, t.DelayLevels)
	e.OnRebalanced = func(r consume.Rebalanced) {
		events.emit(id, func(b EventBase) Event { return Rebalanced{b, group, id, r.Topic, r.Before, r.After, r.Reason} })
		if events.hasListener() && cfg.Model == Clustering {
			for _, m := range events.owners.Record(cfg.Namespace+"%"+group, c.Owner(), r) {
				events.emit(id, func(b EventBase) Event { return QueuesMoved{b, group, r.Topic, m.From, id, m.Queues, m.Reason} })
			}
		}
	}
	e.OnIdle = func(i consume.Idle) {
		events.emit(id, func(b EventBase) Event { return ConsumerIdle{b, group, id, i.Topic, i.Members, i.Queues, i.Strategy} })
	}
	e.OnJumped = func(j consume.Jumped) {
		events.emit(id, func(b EventBase) Event { return OffsetJumped{b, group, j.Queue, j.From, j.To} })
	}
	e.OnUnreadable = func(u consume.Unreadable) {
		events.emit(id, func(b EventBase) Event { return MessageUnreadable{b, group, u.Queue, u.Offset, u.DeadLetter, u.Err} })
	}
	e.OnUnconfirmed = func(topic string, cause error) {
		events.emit(id, func(b EventBase) Event { return SubscriptionUnconfirmed{b, group, topic, cause} })
	}
	connection := clientConfig(id, cfg.NameServers, clientTransport(cfg.Transport, cfg.Credentials, cfg.Namespace), t, e.Logger)
	connection.LightParent = cfg.LightParent
	c.Init(kind, e, connection)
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

// maxReconsume converts ConsumerConfig.MaxReconsume for consume.Config.
func maxReconsume(n int) int {
	switch n {
	case 0:
		return consume.GroupMaximum
	case NoRetries:
		return 0
	}
	return n
}

// Shutdown stops pulling, waits for running handlers, commits their results as they
// finish, and leaves the group.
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
func RetryAfter(err error, delayLevel int) error { return consume.RetryAfter(err, delayLevel) }

// DeadLetter wraps a Handler's error to send the failed messages straight to
// %DLQ%group. It overrides RetryIn and RetryAfter. A nil err stays nil.
// Java: setDelayLevelWhenNextConsume(-1).
func DeadLetter(err error) error { return consume.DeadLetter(err) }

// Done wraps a Handler's error to report that the first n messages of the batch were
// consumed and the rest failed. n is clamped to the range from 0 to the batch size.
//
// It nests with DeadLetter, RetryIn and RetryAfter in any order: Done(2, DeadLetter(err))
// consumes two messages and dead-letters the rest. Of two Done, the outer one applies.
//
// Unlike those, Done returns an error even for a nil err, so that the remaining
// messages are not skipped. Java: ConsumeConcurrentlyContext.setAckIndex(n - 1).
func Done(n int, err error) error { return consume.Done(n, err) }
