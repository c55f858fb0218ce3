package pocketmq

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/pocketmq/pocketmq/internal/broker/topics"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// TopicConfig describes a topic for CreateTopic.
type TopicConfig struct {
	Name        string
	ReadQueues  int  // per broker [8]
	WriteQueues int  // per broker [as ReadQueues]
	Perm        Perm // [PermRead | PermWrite]; may include protocol.PermInherit

	// Order fixes the queues that producers use: all write queues of all the topic's brokers, even if
	// one is down or not writable. A sharding key then always maps to the same queue, and sends to a
	// broker that is down fail. A broker added later gets no messages until the topic is extended to
	// it. RocketMQ: updateTopic -o.
	Order bool

	// Compacted keeps the latest message of each key in each queue beyond retention, and
	// removes the older ones. Every message needs Message.Keys. It can be set only when the
	// topic is created; an update without it leaves the topic compacted. RocketMQ:
	// cleanup.policy=COMPACTION.
	//
	// A key keeps its queue when a broker group is added, drained or down: sends to a group that is
	// down fail. For that, the route's order configuration lists all queues while some are not
	// writable. Brokers refuse to remove a queue that holds messages.
	//
	//   - Messages keep their queue offsets, store times and unique keys. A pull at a removed offset
	//     returns the next messages that are left, also below the queue's minimum offset.
	//   - Lag counts offsets, so it includes removed messages.
	//   - Compaction gives a message a new OffsetMsgID. The old one stops working when its log file is
	//     deleted. Lookups by key and unique key keep working.
	//
	// Differs: small queues are compacted too, brokers apply filters, a keyless message in a batch is
	// refused, and the minimum offset is that of the first kept message. RocketMQ has no tombstones,
	// and removes an empty message at once.
	Compacted bool

	// Priority makes consumers that pop read each broker's queues from the highest ID down.
	// Message.Priority selects the queue. An update without it
	// keeps the order. RocketMQ: message.type=PRIORITY.
	//
	// Deprecated: set MessageType to MessageTypePriority.
	Priority bool

	Brokers []string // broker groups; nil = every master

	// MessageType is the kind of message that gRPC clients may send to the topic. Other
	// clients are not restricted. An update without it keeps the type (message.type).
	MessageType MessageType

	// Retention replaces BrokerConfig.Retention for the topic; -1 = forever. RetentionBytes and
	// MinFreeBytes still apply. An update without it keeps the topic's. A compacted topic cannot
	// have one, and RocketMQ's brokers refuse or ignore it (attribute retention.ms).
	Retention time.Duration

	// LiteExpiration deletes a lite topic of this parent after that long without a message: whole minutes
	// from 15 minutes to 30 days; -1 = never. An update without it keeps the topic's (lite.topic.expiration).
	LiteExpiration time.Duration

	// MaxAge makes the topic an event log: its messages are deleted at that age, consumed or not, also
	// with Durable or KeepUnconsumed. With Durable, none is deleted earlier, and a full broker refuses
	// sends. It replaces Retention, and has its restrictions; -1 = none. An update without it keeps the
	// topic's (attribute max.age.ms).
	MaxAge time.Duration
}

// RetentionOfBroker, as TopicConfig.Retention, removes a topic's own retention.
const RetentionOfBroker time.Duration = -2

// MessageType is a kind of message in RocketMQ 5's gRPC API.
type MessageType string

const (
	MessageTypeUnspecified MessageType = "UNSPECIFIED" // as without a type: see contrib/grpcproxy
	MessageTypeNormal      MessageType = "NORMAL"
	MessageTypeFIFO        MessageType = "FIFO"  // with a message group
	MessageTypeDelay       MessageType = "DELAY" // with a delivery time
	MessageTypeTransaction MessageType = "TRANSACTION"
	MessageTypePriority    MessageType = "PRIORITY" // one queue for each Message.Priority
	MessageTypeMixed       MessageType = "MIXED"    // normal, FIFO, delay and transaction
	MessageTypeLite        MessageType = "LITE"     // with a lite topic
)

// TopicRoute lists the brokers and queues of a topic.
type TopicRoute struct {
	// OrderConf lists the queues to send to, as "broker-a:4;broker-b:4", or is "" if the topic is
	// not ordered. A compacted topic has it while some of its queues are not writable.
	OrderConf string
	Queues    []QueueData  // sorted by broker name
	Brokers   []BrokerData // sorted by broker name
}

// QueueData describes a topic's queues on one broker group.
type QueueData struct {
	BrokerName              string
	ReadQueues, WriteQueues int
	Perm                    Perm
}

// BrokerData is a broker group and the addresses of its members by broker ID.
type BrokerData struct {
	Cluster, BrokerName string
	Addrs               map[int64]string
}

// CreateTopic creates or updates a topic on every master, or on the broker groups in
// t.Brokers. The topic is routable on return. Lowering ReadQueues hides the messages of
// the removed queues until it is raised again, so a PocketMQ broker refuses that with
// ErrIllegalOperation while a consumer group has a backlog there. If they hold other durable
// messages, it lowers only WriteQueues and warns: repeat the call once those are consumed.
//
// The order configuration is written to every name server after the brokers are
// updated. Without t.Order it is removed before. With t.Brokers, only those groups'
// entries change.
//
// Errors: ErrIllegalName for a bad or reserved name; ErrInvalidConfig for bad numbers
// or an unknown broker; ErrNotSupported if a name server ignores the order;
// ErrUnreachable. A partial change is not rolled back.
//
// If WriteQueues exceeds ReadQueues, the first message for one of the extra queues raises
// ReadQueues to match. RocketMQ leaves such messages unread. When queues are removed, pending
// delayed, timer and transactional messages go to a remaining one. The backlog of a stopped group
// prevents the removal too, and so does that of each connected consumer of a broadcasting group. To
// give their backlog up, call SkipBacklog or DeleteGroup.
//
// A broker does not know the offsets of stopped broadcasting consumers, or of groups that have
// never consumed the topic. They can read the removed queues only after ReadQueues is raised again.
//
// A topic that a first send creates is on every master that allows auto-creation. A master that is
// down or added later gets the topic within BrokerRegister, which moves sharding keys. That ends
// when the topic is changed or the master that received the send restarts.
func (a *Admin) CreateTopic(ctx context.Context, t TopicConfig) error {
	p := configErrors{what: "TopicConfig"}
	t.ReadQueues = cmp.Or(t.ReadQueues, topics.DefaultQueues)
	t.WriteQueues = cmp.Or(t.WriteQueues, t.ReadQueues)
	t.Perm = cmp.Or(t.Perm, PermRead|PermWrite)
	attributes := protocol.AttributesOf(t.attributes(&p))
	if err := cmp.Or(a.life.Check(), p.err()); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, a.cfg.Timeout)
	defer cancel()
	config := protocol.TopicConfig{Name: t.Name, ReadQueues: t.ReadQueues, WriteQueues: t.WriteQueues, Perm: t.Perm, Order: t.Order, Attributes: attributes}
	return a.impl.CreateTopic(ctx, config, t.Brokers)
}

// attributes validates t and returns the attribute changes for its fields that are set.
func (t TopicConfig) attributes(p *configErrors) map[string]string {
	p.check("Name", cmp.Or(message.ValidateTopic(t.Name), message.CheckNotSystem(t.Name, "", "")))
	if t.ReadQueues < 0 || t.WriteQueues < 0 || t.ReadQueues > topics.MaxQueues || t.WriteQueues > topics.MaxQueues {
		p.add("%d read and %d write queues, must be 1 to %d (0 = %d read queues, and as many write queues)",
			t.ReadQueues, t.WriteQueues, topics.MaxQueues, topics.DefaultQueues)
	}
	if t.Perm != 0 && !t.Perm.Valid() {
		p.add("Perm is %d, must be a combination of PermRead and PermWrite", t.Perm)
	}
	if t.Priority {
		if t.MessageType = cmp.Or(t.MessageType, MessageTypePriority); t.MessageType != MessageTypePriority {
			p.add("Priority conflicts with MessageType %q: set one of them", t.MessageType)
		}
	}
	attributes := map[string]string{}
	if t.Compacted {
		maps.Copy(attributes, topics.Compaction.Map())
	}
	if t.MessageType != "" {
		if !topics.IsMessageType(string(t.MessageType)) {
			p.add("MessageType is %q, must be NORMAL, FIFO, DELAY, TRANSACTION, PRIORITY, LITE, MIXED or UNSPECIFIED", t.MessageType)
		}
		maps.Copy(attributes, topics.SetMessageType(string(t.MessageType)).Map())
	}
	if t.Retention != 0 {
		maps.Copy(attributes, topics.SetRetention(checkRetention(p, "Retention", t.Retention)).Map())
	}
	if t.MaxAge != 0 {
		maps.Copy(attributes, topics.SetMaxAge(checkMaxAge(p, "MaxAge", t.MaxAge)).Map())
	}
	if t.LiteExpiration != 0 {
		maps.Copy(attributes, topics.SetLiteExpiration(liteMinutes(p, t.LiteExpiration)).Map())
	}
	return attributes
}

// TopicUpdate is a change of a TopicConfig. A zero field keeps its setting.
type TopicUpdate struct {
	ReadQueues, WriteQueues *int // ReadQueues alone sets both
	Perm                    Perm
	Order                   *bool
	MessageType             MessageType
	Retention               time.Duration
	// Brokers names broker groups; nil = all that have the topic. One that lacks the topic starts
	// from the settings of the first that has it.
	Brokers []string
	// RefuseUnreadQueues makes a WriteQueues above the read queues ErrInvalidConfig.
	RefuseUnreadQueues bool
	LiteExpiration     time.Duration
	MaxAge             time.Duration
}

// UpdateTopic changes some settings of a topic, and keeps the others of each broker group.
// AdminConfig.Timeout limits each step. Errors: those of CreateTopic; ErrNoRoute.
func (a *Admin) UpdateTopic(ctx context.Context, topic string, u TopicUpdate) error {
	p := configErrors{what: "TopicUpdate"}
	attributes := TopicConfig{
		Name: topic, Perm: u.Perm, MessageType: u.MessageType, Retention: u.Retention, LiteExpiration: u.LiteExpiration, MaxAge: u.MaxAge,
	}.attributes(&p)
	checkBetween(&p, "ReadQueues", u.ReadQueues, 1, topics.MaxQueues)
	checkBetween(&p, "WriteQueues", u.WriteQueues, 1, topics.MaxQueues)
	if err := cmp.Or(a.life.Check(), p.err()); err != nil {
		return err
	}
	partial := protocol.TopicConfig{Name: topic, ReadQueues: *cmp.Or(u.ReadQueues, new(0)), Perm: u.Perm, Attributes: protocol.AttributesOf(attributes)}
	partial.WriteQueues = *cmp.Or(u.WriteQueues, &partial.ReadQueues)
	return a.impl.UpdateTopic(ctx, partial, u.Brokers, func(broker string, c *protocol.TopicConfig) error {
		c.ReadQueues, c.WriteQueues = *cmp.Or(u.ReadQueues, &c.ReadQueues), *cmp.Or(u.WriteQueues, u.ReadQueues, &c.WriteQueues)
		c.Perm, c.Order = cmp.Or(u.Perm, c.Perm), *cmp.Or(u.Order, &c.Order)
		if u.RefuseUnreadQueues && u.WriteQueues != nil && c.WriteQueues > c.ReadQueues {
			p.add("%d write queues, but consumers read only %d queues of %s: raise the read queues too", c.WriteQueues, c.ReadQueues, broker)
		}
		return p.err()
	})
}

// TopicSettings are a topic's settings on one broker group.
type TopicSettings struct {
	// TopicConfig has that group in Brokers. Its zero counts and Perm mean none, not the defaults.
	TopicConfig
	Attributes map[string]string // all of them, by RocketMQ's names
}

// TopicSettings returns the settings of a topic, sorted by broker group. A slave stands in for a
// missing master. Partial results and errors are as for TopicStats. RocketMQ 4 returns ErrNotSupported.
func (a *Admin) TopicSettings(ctx context.Context, topic string) (list []TopicSettings, _ error) {
	configs, err := resultWithin(ctx, a, "settings of topic "+topic, func(ctx context.Context) (map[string]protocol.TopicConfig, error) {
		return a.impl.TopicConfigs(ctx, topic)
	})
	for _, broker := range slices.Sorted(maps.Keys(configs)) {
		c, all := configs[broker], configs[broker].Attributes.Map()
		list = append(list, TopicSettings{TopicConfig{
			Name: topic, Brokers: []string{broker}, ReadQueues: c.ReadQueues, WriteQueues: c.WriteQueues, Perm: c.Perm, Order: c.Order,
			Compacted: topics.IsCompacted(c.Attributes), Priority: topics.HasPriorities(c.Attributes),
			MessageType: MessageType(all["message.type"]), Retention: topics.Retention(c.Attributes), MaxAge: topics.MaxAge(c.Attributes),
			LiteExpiration: time.Duration(max(topics.LiteExpiration(c.Attributes), 0)) * time.Minute,
		}, all})
	}
	return list, err
}

// TopicConsumers returns the consumer groups that read a topic, sorted. Partial results and errors
// are as for TopicStats. With an ACL it needs an administrator. Java: queryTopicConsumeByWho.
func (a *Admin) TopicConsumers(ctx context.Context, topic string) ([]string, error) {
	return resultWithin(ctx, a, "consumers of topic "+topic, func(ctx context.Context) ([]string, error) { return a.impl.TopicConsumers(ctx, topic) })
}

// DeleteTopic deletes a topic with every group's offsets and locks in it. On return it
// is in no name server's routes and cannot be consumed. A new topic of the same name
// starts at offset 0, also for running consumers. Deleting a missing topic succeeds.
// Java: deleteTopic.
//
// Its delayed messages are dropped and its open transactions rolled back. As
// in RocketMQ, lookups by ID and key find messages until their files are deleted. A
// concurrent send may be stored after the deletion and appear first in a recreated
// topic.
//
// The topic is recreated by a later send if auto-creation is on, and by the restart of a
// broker that has it in BrokerConfig.Topics or ClusterConfig.Topics. A broker group that is
// stopped deletes it when it returns.
//
// Errors: ErrIllegalName for a bad name or a system topic; ErrUnreachable, ErrTimeout,
// ErrFenced, ErrDiskFull. Name servers are updated only if all brokers succeed. A
// partial deletion is not rolled back: call DeleteTopic again.
//
// After a crash or a failover during a deletion, a broker group has the topic unchanged or not at
// all. Lookups by ID and key find a deleted topic's messages until retention removes them.
func (a *Admin) DeleteTopic(ctx context.Context, topic string) error {
	if err := cmp.Or(a.life.Check(), message.ValidateTopic(topic)); err != nil {
		return err
	}
	return a.withTimeout(ctx, "delete topic "+topic, func(ctx context.Context) error { return a.impl.DeleteTopic(ctx, topic) })
}

// Compact compacts a topic on each of its masters, and returns when they are done. Of the
// messages acknowledged before the call, consumers then receive only the latest one of each
// key and queue. Tombstones stay for BrokerConfig.TombstoneRetention.
//
// It reads the whole topic, so AdminConfig.Timeout limits only the search for the masters.
// If ctx ends first, the brokers continue.
//
// Errors: ErrNoRoute; ErrIllegalOperation if the topic is not compacted; ErrNotSupported
// from RocketMQ's broker; ErrUnreachable, ErrFenced, ErrDiskFull. The call may be repeated.
//
// Masters also compact by themselves. Every Timings.Compaction they compact all but the messages of
// the last interval, if the new messages take half as much space as those kept earlier. They also
// compact a log file that retention wants to delete: for size or disk space, only while kept
// messages are less than half of the log.
//
// The master reads the queue, holds its keys in memory, and appends the surviving messages to the
// log again. Sends and pulls continue meanwhile. Slaves follow through the log. Between compactions
// a broker needs 32 bytes of memory per kept message.
//
// All topics share one log, whose files are deleted oldest first. A file is deleted as soon as
// compaction has emptied it and all earlier ones. A broker with only compacted topics therefore
// settles below twice the stored size of the latest messages, plus up to 16 MiB of index files.
// While messages arrive, it also holds those of the last two intervals. A message of any other
// queue, including a retry or a light queue, keeps its file and all later ones until retention
// deletes it. Give a busy compacted topic its own broker group, set RetentionBytes, or give the
// other topics a shorter retention.
func (a *Admin) Compact(ctx context.Context, topic string) error {
	groups, err := resultWithin(ctx, a, "compact topic "+topic, func(ctx context.Context) ([]protocol.BrokerData, error) {
		return a.impl.TopicGroupsToChange(ctx, topic)
	})
	if err != nil {
		return err
	}
	return a.impl.Compact(ctx, topic, groups)
}

// Topics lists all topics that the name servers know, sorted, including system topics
// and those of other clusters.
func (a *Admin) Topics(ctx context.Context) ([]string, error) {
	if err := a.life.Check(); err != nil {
		return nil, err
	}
	return a.impl.AllTopics(ctx)
}

// ClusterTopics lists the topics of AdminConfig.Cluster, sorted. all adds the system, retry and
// dead-letter topics. AdminConfig.Timeout limits each request.
func (a *Admin) ClusterTopics(ctx context.Context, all bool) ([]string, error) {
	return callWithin(ctx, a, perRequest, "list topics", func(ctx context.Context) ([]string, error) { return a.impl.ClusterTopics(ctx, all) })
}

// Route fetches the current route of a topic in all clusters. An unknown topic is
// ErrNoRoute.
func (a *Admin) Route(ctx context.Context, topic string) (*TopicRoute, error) {
	if err := cmp.Or(a.life.Check(), message.ValidateTopic(topic)); err != nil {
		return nil, err
	}
	r, err := a.impl.Route(ctx, topic)
	if err != nil {
		return nil, err
	}
	out := &TopicRoute{OrderConf: r.OrderConf, Brokers: brokerData(r.Brokers)}
	for _, q := range r.Queues {
		out.Queues = append(out.Queues, QueueData{q.BrokerName, q.ReadQueues, q.WriteQueues, q.Perm})
	}
	return out, nil
}

// QueueStats is the offset range of a queue. Java: TopicOffset.
type QueueStats struct {
	MinOffset     int64     // offset of the oldest retained message
	MaxOffset     int64     // offset of the next message to be stored
	LastStoreTime time.Time // store time of the newest message; zero if the queue is empty
}

// TopicStats returns the offset range of every readable or writable queue of a topic.
// If some masters fail, the results of the others are returned with an error that names
// the failed ones.
//
// Errors: ErrNoRoute, ErrIllegalName, ErrUnreachable if no master is known or responds,
// ErrTimeout. Java: examineTopicStats.
func (a *Admin) TopicStats(ctx context.Context, topic string) (map[MessageQueue]QueueStats, error) {
	found, err := resultWithin(ctx, a, "statistics of topic "+topic, func(ctx context.Context) (map[MessageQueue]protocol.QueueStats, error) {
		return a.impl.TopicStats(ctx, topic)
	})
	if found == nil {
		return nil, err
	}
	stats := make(map[MessageQueue]QueueStats, len(found))
	for q, s := range found {
		stats[q] = QueueStats(s)
	}
	return stats, err
}
