package pocketmq

import (
	"log/slog"
	"time"

	"github.com/pocketmq/pocketmq/ha"
	"github.com/pocketmq/pocketmq/internal/client/consume"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/internal/text/risk"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/store"
)

// Event reports a change in a cluster. Each kind is a struct that embeds
// EventBase. Package contrib/eventtext describes one in words.
//
// An OnEvent function receives events in order, on one goroutine, outside all locks,
// and may call Close. If it is too slow or panics, events are dropped and counted in
// Dropped; it never slows the cluster down.
type Event interface{ Base() EventBase }

// EventBase is common to all events.
type EventBase struct {
	Time    time.Time
	Node    string // the reporting node: "ns-0", "broker-a/0", a client ID or the name of the cluster
	Dropped int64  // events lost before this one because OnEvent was too slow
}

// Base returns the common part.
func (b EventBase) Base() EventBase { return b }

// BrokerRegistered reports that a name server learned of a broker or of its new
// address.
type BrokerRegistered struct {
	EventBase
	Broker string
	ID     int64
	Addr   string
}

// BrokerExpired reports that a name server dropped a broker that had not
// unregistered.
type BrokerExpired struct {
	EventBase
	Broker string
	ID     int64
	Addr   string
	Reason string // "silent" (see Timings.BrokerExpire), "connection closed" or "address reused"
}

// SlaveConnected reports, at the master, that a slave has begun to replicate.
type SlaveConnected struct {
	EventBase
	ID       int64
	Addr     string // the slave's address on the replication connection
	Position int64  // the slave's log matches the master's up to here
}

// SlaveDisconnected reports, at the master, that a slave was disconnected or
// refused.
type SlaveDisconnected struct {
	EventBase
	ID   int64 // -1 before the handshake
	Addr string
	Err  error
}

// MasterFollowed reports, at a slave, that it has begun to replicate.
type MasterFollowed struct {
	EventBase
	ID       int64 // of the master
	Addr     string
	Epoch    int64
	Position int64 // the slave's log matches the master's up to here
}

// MasterLost reports that a slave lost its master or cannot connect to it. The slave
// keeps trying. The event repeats only after a reconnection or with a different
// cause.
type MasterLost struct {
	EventBase
	Addr string // of the master; "" if the slave did not reach it
	Err  error
}

// ElectionStarted reports, at the controller, that a broker group has lost its master.
type ElectionStarted struct {
	EventBase
	Broker  string // the broker group
	ID      int64  // of the former master
	Epoch   int64
	Expired bool // its lease ran out; otherwise it stepped down, restarted, or Cluster.Elect replaces it
}

// Elected reports that a broker became the master of its broker group.
type Elected struct {
	EventBase
	Epoch int64
}

// UncleanElection reports, at the controller, a new master that may lack
// acknowledged messages. See Cluster.ElectUnclean.
type UncleanElection struct {
	EventBase
	Broker string // the broker group
	ID     int64
	Epoch  int64
}

// Truncated reports that a slave removed the tail of its log, which its master
// lacks.
type Truncated struct {
	EventBase
	From, To int64 // last position before and after the truncation
	Epoch    int64 // of the master
}

// LogRestarted reports that a slave's log starts over at a position, because it was
// too far behind or empty.
type LogRestarted struct {
	EventBase
	From     int64 // last position of the previous log
	Position int64 // first position of the new log
	Epoch    int64 // of the master
	Err      error // why the previous log was discarded; nil if it was empty
}

// UnconfiguredBrokerFound reports, at StartCluster, a broker's directory in
// ClusterConfig.Dir that the config does not name. Its messages are kept but not served.
type UnconfiguredBrokerFound struct {
	EventBase
	UnconfiguredBroker
}

// RouteChanged reports that routes changed at a name server.
type RouteChanged struct {
	EventBase
	Topics []string
}

// MemberJoined reports that a client joined a consumer group at a broker.
type MemberJoined struct {
	EventBase
	Group, Client string
}

// MemberLeft reports that a client left a consumer group at a broker.
type MemberLeft struct {
	EventBase
	Group, Client string
	Reason        string // "unregistered", "connection closed", "broker stopped", "access revoked" or "silent" (see Timings.ClientExpire)
}

// Rebalanced reports that a consumer's assignment in a topic changed.
type Rebalanced struct {
	EventBase
	Group, Client, Topic string
	Before, After        []MessageQueue // sorted
	Reason               string         // "start", "subscriptions changed", "members changed", "route changed", "periodic", "retry"
}

// QueuesMoved follows the Rebalanced of a consumer that took queues from another one. It is
// reported only if both were started through a Cluster.
type QueuesMoved struct {
	EventBase
	Group, Topic, From, To string
	Queues                 []MessageQueue // sorted
	Reason                 string         // "joined" (To), "left" (From), or as in Rebalanced
}

// SubscriptionsDiffer reports that the members of a consumer group differ in their
// subscriptions or message model. Each queue is filtered by the member that holds it,
// and members may be assigned queues that they do not consume. RocketMQ's broker would
// also apply one member's filter to all. The event repeats only when the difference
// changes.
type SubscriptionsDiffer struct {
	EventBase
	Group string
	How   string // which members subscribe to what, and the remedy
}

// DuplicateClient reports, at a broker, that two live connections use one client ID in a
// consumer group. They count as one member, so both consume its queues. The event comes
// once, with a later heartbeat of the older connection.
type DuplicateClient struct {
	EventBase
	Group, Client string
	Addrs         []string // of the two connections, the older first
}

// ConsumerIdle reports, once each time it happens, that a consumer was assigned no
// queue of a topic. With more Members than Queues, add queues or remove consumers;
// otherwise the cause is the Strategy.
type ConsumerIdle struct {
	EventBase
	Group, Client, Topic string
	Members, Queues      int    // number of members in the group, and of queues in the topic
	Strategy             string // name of the allocation strategy
}

// OffsetJumped reports, at a consumer, that a queue resumes at another offset than
// requested. Either the group was reset, or the offset was outside the queue because
// of retention, a truncated log or a Seek, or the topic was created again.
type OffsetJumped struct {
	EventBase
	Group    string
	Queue    MessageQueue
	From, To int64
}

// MessageUnreadable reports, at a consumer, a message that it did not deliver and has
// moved past. It is also logged as an error.
//
// A message that does not decode, or exceeds ConsumerConfig.InflateLimit, first becomes a
// dead letter. A broadcasting group has no dead letters, and neither has a message that
// is corrupt on every replica.
type MessageUnreadable struct {
	EventBase
	Group      string
	Queue      MessageQueue
	Offset     int64
	DeadLetter bool  // the message is now in %DLQ%group
	Err        error // matches ErrUnreadable
}

// BrokerAvoided reports, at a producer, that it began to avoid a slow or failing
// broker; see ProducerConfig.Fault. Extending or ending the avoidance is not an
// event.
type BrokerAvoided struct {
	EventBase
	Broker  string
	Latency time.Duration // of the attempt that was too slow, or failed
	Until   time.Time     // until then, the producer uses the broker only if no other is available
	Err     error         // why that attempt failed; nil if it was only slow
}

// StoreFenced reports that a broker's store refuses writes.
//
// After a failed write or sync, Err is ErrFenced: restart the broker, which loses no
// acknowledged message. With too little disk space it is ErrDiskFull, and the broker
// recovers by itself. If the log was found corrupt at Start, it is ErrFenced and
// names the file and position: salvage the directory.
type StoreFenced struct {
	EventBase
	Err error
}

// StoreRepaired reports that a broker's store accepts writes again. After
// StoreFenced, Cut counts the removed messages, whose sends had failed. At Start it
// means that a torn write was truncated, and Cut counts messages not known to have
// been synced.
type StoreRepaired struct {
	EventBase
	Cut int
}

// MessagesDeleted reports that a broker deleted old messages, consumed or not.
type MessagesDeleted struct {
	EventBase
	Reason   string // "age" (BrokerConfig.Retention), "size" (RetentionBytes), "space" (MinFreeBytes, MaxBytes)
	Files    int    // of the commit log
	From, To int64  // positions, both included
}

// UnconsumedDeleted reports that a master deleted messages that a consumer group had not
// finished, or its dead letters. See BrokerConfig.KeepUnconsumed. With an empty Group, it reports
// that the size or free-space rule deleted messages before their topic's own retention ended.
// The event precedes the deletion, so a crash or a failover can repeat it. It follows the deletion,
// with an empty Reason, if only a slave knew the group's offset at that time, or if lite topics lost
// the messages before the group's first lite consumer started.
type UnconsumedDeleted struct {
	EventBase
	Group, Topic string
	Messages     int64  // like the lag, it includes those that the group's filter would skip
	Reason       string // as in MessagesDeleted; "age" includes TopicConfig.Retention. "expiry" is that of lite topics
}

// SubscriptionUnconfirmed reports that a consumer began a subscription while its broker group
// had no master or too few slaves. Its commits succeed. But the next master
// may lack the subscription, and then neither keeps nor reports its backlog. To confirm it, run
// a consumer when the broker group is complete, or call Admin.CreateSubscription. Node is a broker,
// or a consumer that stops without having reached a master.
type SubscriptionUnconfirmed struct {
	EventBase
	Group, Topic string
	Err          error // the cause
}

// DamageFound reports corrupt stored data, once per location. Sends continue. PocketMQ's
// consumers read a corrupt message from another replica, or skip it with
// MessageUnreadable. Other clients wait until the directory is salvaged or their offset
// is moved past it.
type DamageFound struct {
	EventBase
	Err error // names file and position
}

// TransactionDiscarded reports that a master discarded an open transaction. The message
// is now in message.DiscardedTransactionTopic, and Admin.ResumeTransaction reopens it.
type TransactionDiscarded struct {
	EventBase
	Topic, ProducerGroup, TransactionID string
	Reason                              string // "checks" (BrokerConfig.TransactionMaxChecks), "age" (no producer after 72 h)
}

// MessagesAtRisk reports a warning about something that threatens messages. It needs no Logger, and
// may accompany a more specific event. A node repeats one warning at most once a minute.
// ClusterStatus.Risks has the latest ones.
type MessagesAtRisk struct {
	EventBase
	// Kind is "lost" (messages were deleted, skipped or corrupted), "unprotected" (they may be lost later)
	// or "stalled" (they are not accepted, delivered or freed for now).
	Kind string
	Text string // as in the log, with its details; the wording may change
}

// emitter passes events to one OnEvent function, and keeps the risks. A nil emitter drops both.
type emitter struct {
	queue  *node.EventQueue[queuedEvent] // nil without OnEvent
	risks  risk.List
	owners consume.Owners
}

// queuedEvent is built on delivery, when EventBase.Dropped is known.
type queuedEvent struct {
	base  EventBase
	build func(EventBase) Event
}

// newEmitter starts the goroutine that calls onEvent; close ends it.
func newEmitter(onEvent func(Event)) *emitter {
	if onEvent == nil {
		return &emitter{}
	}
	return &emitter{queue: node.NewEventQueue(func(e queuedEvent, dropped int64) {
		e.base.Dropped = dropped
		onEvent(e.build(e.base))
	})}
}

// emit queues an event of the named node. It never blocks.
func (e *emitter) emit(source string, build func(EventBase) Event) {
	if e.hasListener() {
		e.queue.Put(queuedEvent{EventBase{Time: time.Now(), Node: source}, build})
	}
}

func (e *emitter) hasListener() bool { return e != nil && e.queue != nil }

// withRisks returns a logger of the named node whose marked warnings become MessagesAtRisk.
func (e *emitter) withRisks(source string, log *slog.Logger) *slog.Logger {
	if e == nil {
		return log
	}
	return risk.Logger(log, func(w risk.Warning) {
		if e.risks.Add(risk.Entry{Warning: w, Node: source, Time: time.Now()}) {
			e.emit(source, func(b EventBase) Event { return MessagesAtRisk{b, w.Kind, w.Text} })
		}
	})
}

func (e *emitter) close() error {
	if !e.hasListener() {
		return nil
	}
	return e.queue.Close()
}

// serverEvents turns the callbacks of a broker or name server into events.
type serverEvents struct {
	to   *emitter
	node string
}

func (s serverEvents) emit(build func(EventBase) Event) { s.to.emit(s.node, build) }

func (s serverEvents) withRisks(log *slog.Logger) *slog.Logger { return s.to.withRisks(s.node, log) }

func (s serverEvents) BrokerRegistered(name string, id int64, addr string) {
	s.emit(func(b EventBase) Event { return BrokerRegistered{b, name, id, addr} })
}

func (s serverEvents) BrokerExpired(name string, id int64, addr, reason string) {
	s.emit(func(b EventBase) Event { return BrokerExpired{b, name, id, addr, reason} })
}

func (s serverEvents) RoutesChanged(topics []string) {
	s.emit(func(b EventBase) Event { return RouteChanged{b, topics} })
}

func (s serverEvents) MemberJoined(group, client string) {
	s.emit(func(b EventBase) Event { return MemberJoined{b, group, client} })
}

func (s serverEvents) MemberLeft(group, client, reason string) {
	s.emit(func(b EventBase) Event { return MemberLeft{b, group, client, reason} })
}

func (s serverEvents) SubscriptionsDiffer(group, how string) {
	s.emit(func(b EventBase) Event { return SubscriptionsDiffer{b, group, how} })
}

func (s serverEvents) DuplicateClient(group, client string, addrs []string) {
	s.emit(func(b EventBase) Event { return DuplicateClient{b, group, client, addrs} })
}

func (s serverEvents) StoreFenced(err error) {
	s.emit(func(b EventBase) Event { return StoreFenced{b, err} })
}

func (s serverEvents) StoreRepaired(cut int) {
	s.emit(func(b EventBase) Event { return StoreRepaired{b, cut} })
}

func (s serverEvents) MessagesDeleted(d store.Deletion) {
	s.emit(func(b EventBase) Event { return MessagesDeleted{b, string(d.Reason), d.Files, d.First, d.Last} })
}

func (s serverEvents) UnconsumedDeleted(group, topic string, messages int64, reason string) {
	s.emit(func(b EventBase) Event { return UnconsumedDeleted{b, group, topic, messages, reason} })
}

func (s serverEvents) SubscriptionUnconfirmed(group, topic string, cause error) {
	s.emit(func(b EventBase) Event { return SubscriptionUnconfirmed{b, group, topic, cause} })
}

func (s serverEvents) DamageFound(err error) {
	s.emit(func(b EventBase) Event { return DamageFound{b, err} })
}

func (s serverEvents) TransactionDiscarded(t protocol.OpenTransaction, reason string) {
	s.emit(func(b EventBase) Event {
		return TransactionDiscarded{b, t.Topic, t.ProducerGroup, t.TransactionID, reason}
	})
}

func (s serverEvents) Elected(epoch int64) {
	s.emit(func(b EventBase) Event { return Elected{b, epoch} })
}

func (s serverEvents) LinkEvent(e ha.Event) {
	switch e := e.(type) {
	case ha.SlaveConnected:
		s.emit(func(b EventBase) Event { return SlaveConnected{b, e.ID, e.Addr, e.Position} })
	case ha.SlaveDisconnected:
		s.emit(func(b EventBase) Event { return SlaveDisconnected{b, e.ID, e.Addr, e.Err} })
	case ha.MasterConnected:
		s.emit(func(b EventBase) Event { return MasterFollowed{b, e.ID, e.Addr, e.Epoch, e.Position} })
	case ha.MasterDisconnected:
		s.emit(func(b EventBase) Event { return MasterLost{b, e.Addr, e.Err} })
	case ha.Truncated:
		s.emit(func(b EventBase) Event { return Truncated{b, e.From, e.To, e.Epoch} })
	case ha.Restarted:
		s.emit(func(b EventBase) Event { return LogRestarted{b, e.From, e.Position, e.Epoch, e.Err} })
	}
}
