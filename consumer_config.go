package pocketmq

import (
	"cmp"
	"context"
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
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/message"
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

// ConsumerConfig configures a Consumer. Most programs set only these fields, and need the first three:
//
//	Group         string            // each group gets every message, and its members share the work
//	Subscriptions map[string]Filter // the topics
//	Handler       func(...) error   // see EachMessage and RetryIn
//	Pop           bool              // a pool of workers, in which a slow message delays no other
//	LiteTopics    bool              // the same, but in order for each Message.LiteTopic
//	Concurrency   int               // handlers running at once [20]
//	MaxReconsume  int               // retries before a dead letter [16; no limit with LiteTopics or Orderly]
//
// NewConsumer copies it. Defaults are in square brackets.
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
//
// # Java's settings
//
// Parentheses give the name in Java's DefaultMQPushConsumer, and its default if that differs.
// Intervals such as persistConsumerOffsetInterval are in Timings.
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
	// Shutdown and Unsubscribe release the locks at once, except those of handlers that they abandon. Those, and
	// the locks of a crashed consumer, last for Timings.LockExpire: as in RocketMQ, a broken connection does not release a lock.
	Orderly bool

	// LiteTopics reads all lite topics of the one subscribed topic, each in order; see
	// Message.LiteTopic. A failed message blocks only its own lite topic. It implies Pop and Orderly,
	// and starts each lite topic at its oldest message. The group is bound to the topic, with
	// LiteGroup.Wildcard. It needs PocketMQ's brokers. It prefetches like Pop, but the limit of 256
	// and PullBatchSize count lite topics, each with up to BatchSize messages.
	LiteTopics bool

	// From is where a group starts on a topic in which it has no committed offset, and which it
	// has not read at a Durable broker [FromLastOffset]. It applies to the queues in the route
	// during that Start or Subscribe. Queues added later are read from their oldest message, even
	// if the group was stopped then. In a Durable cluster the default is the oldest message. A
	// subscription that is declared or older than its topic starts there whatever From says
	// (consumeFromWhere; consumeTimestamp is 30 min before the start).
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

	// MaxReconsume is the number of retries before a message becomes a dead letter (maxReconsumeTimes).
	// NoRetries (-1) gives up at the first failure, and math.MaxInt32 never. 0 uses the group's setting
	// at the brokers, 16 by default. With Orderly or LiteTopics, 0 is unlimited as in RocketMQ.
	//
	// Differs: RocketMQ's clients always send their own default of 16, so the group's
	// setting never applies.
	MaxReconsume int

	// ConsumeTimeout is how long a handler may have a message without Orderly; -1 = no limit [15 min]
	// (consumeTimeout). The message is then sent back at level 3. The handler is not cancelled: it keeps
	// its worker, and its result is ignored. Until it returns, this consumer's calls for the retries of
	// that message have a context that ends at ConsumeTimeout. The consumer warns while every worker is
	// overdue. For long jobs also set Pop: with pulls, one stops its queue at MaxSpan.
	// With Orderly or LiteTopics, a longer call only causes a warning.
	ConsumeTimeout time.Duration
	CloseTimeout   time.Duration // Close waits this long for handlers [10 s] (awaitTerminationMillisWhenShutdown; 0)

	Timings Timings
	Logger  *slog.Logger // nil = silent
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
	group := cfg.Group
	id := newIdentity(cfg.Transport, cfg.ClientIP, cfg.InstanceName).ID
	t := cfg.Timings.withDefaults()
	e.Group = group
	e.ClientID = id
	e.Model = cfg.Model
	e.Logger = events.withRisks(id, loggerOf(cfg.Logger, "client", id))
	e.From = cfg.From.from
	e.FromTime = cfg.From.at
	e.FromEnd = cfg.From.end
	e.Strategy = cfg.Strategy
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
	e.Rebalance = t.Rebalance
	e.RebalanceRetry = t.RebalanceRetry
	e.RouteRetry = t.RouteRetry
	e.OffsetPersist = t.OffsetPersist
	e.PullSuspend = t.PullSuspend
	e.PullErrorDelay = t.PullErrorDelay
	e.PullExpire = t.PullExpire
	e.LockRenew = t.LockRenew
	e.LockClientLife = t.LockClientLife
	e.OrderlySuspend = t.OrderlySuspend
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

// check fills in the defaults, and reports all violations.
func (cfg *ConsumerConfig) check() error {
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
	return p.err()
}
