package pocketmq

import (
	"slices"
	"time"

	"github.com/pocketmq/pocketmq/internal/broker"
	"github.com/pocketmq/pocketmq/internal/client/consume"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// ClusterStatus is a snapshot of a cluster.
type ClusterStatus struct {
	Unconfigured []UnconfiguredBroker // sorted by group and ID; nil = none
	// Risks has the latest warning about each subject since the start or Reset, oldest first and at most 100.
	// One stays after its cause has ended.
	Risks []MessagesAtRisk
}

// UnconfiguredBroker is a broker's directory in ClusterConfig.Dir that belongs to no
// member of the cluster. To serve its messages, configure the broker group again or call
// Cluster.AddGroup. Until then retention, queries, resets and backups continue without it.
type UnconfiguredBroker struct {
	Group string
	ID    int64
	Dir   string
}

// NameServerStatus is a snapshot of a name server.
type NameServerStatus struct {
	Brokers      []BrokerLive // sorted by name and ID
	Topics       int
	RouteChanges int64 // topics whose route changed, since Start
	Requests     int64 // served, since Start
}

// BrokerLive is a broker as a name server sees it.
type BrokerLive struct {
	Name string
	ID   int64
	Addr string
	Age  time.Duration // since its last contact with the name server
}

// BrokerStatus is a snapshot of a broker.
type BrokerStatus struct {
	Role     Role
	Epoch    int64 // its own as master, or its master's; 0 = never replicated. See Broker.Epoch
	Writable bool
	// Reason says why the broker is not writable, and is "" when it is. For a full broker it is the text
	// of ErrDiskFull, whose counts can be a second old or more. StoreMetrics has the directory's size,
	// its limit and the room for sends.
	Reason string
	// Positions number commit log records from 1 (0 = none): the oldest retained, and the
	// last written, synced and dispatched to its queue.
	MinPosition, WrittenPosition, SyncedPosition, DispatchedPosition int64
	// ConfirmedPosition is, on a master with slaves, the last on all in-sync replicas (maybe only itself); on a slave, as its master reported.
	ConfirmedPosition      int64
	Slaves                 []SlaveStatus // on a master, those seen since it became master, sorted by ID
	Master                 MasterStatus  // on a slave
	Cut                    int           // records truncated after a torn write at the last open
	HeldPulls, Connections int           // long polls that are waiting; open client connections
	PutRate, GetRate       float64       // messages per second since the previous Status call (at least 1 s apart), or since Start
	Err                    error         // why the store refuses messages: a failed write, corruption found at Start, a full disk; otherwise nil
	Damage                 error         // the first corruption found by a read since Start; sends continue. See DamageFound

	OpenTransactions int // prepared, and not yet committed, rolled back or discarded
	PendingTimers    int // messages waiting for their Delay or DeliverAt
	// PinnedPosition is the oldest record that is still to be delivered; 0 = none. Retention
	// stops there until the master has moved it. PinnedBy is "transaction", "delay level" (which
	// includes retries), "timer" (which includes moved delay levels),
	// "popped message", or "replay" while the broker has not been able to read its log.
	PinnedPosition int64
	PinnedBy       string
	// Kept lists what BrokerConfig.KeepUnconsumed spares, the largest backlog first.
	Kept []KeptMessages
}

// KeptMessages counts the messages of a topic that a consumer group has not finished, or its dead letters.
type KeptMessages struct {
	Group, Topic string // Group is "" for a topic that a Durable broker keeps for its first subscription
	Messages     int64
}

// SlaveStatus is a slave's progress as its master sees it. A disconnected slave stays
// listed while that broker is master. Of those neither connected nor in sync, the last
// 64 are kept. Java: HAConnectionRuntimeInfo.
type SlaveStatus struct {
	ID        int64
	Connected bool
	Addr      string // remote address; "" when disconnected
	Acked     int64  // last position acknowledged on its latest connection; 0 = none
	// LagBytes is an estimate. Lag is the age of the oldest message that the slave has not
	// acknowledged, or 0.
	LagMessages, LagBytes int64
	Lag                   time.Duration
	// InSync reports whether the slave counts for acknowledgements. Without failover, it is
	// connected and was fully caught up within HAMaxLag. With failover, it is in the
	// controller's in-sync set. A lost slave stays in that set for LeaseExpire, or longer
	// if the set would fall below MinInSyncReplicas.
	InSync bool
}

// MasterStatus is a slave's view of its connection to the master.
type MasterStatus struct {
	Connected bool
	Addr      string // of the master, or of the last one
	Epoch     int64
	End       int64 // last reported end of the master's log
	Err       error // why the slave is not replicating
}

// GroupStatus is a snapshot of a consumer group: as one broker sees it
// (Broker.Group), or as all of them and its members do (Admin.Group).
type GroupStatus struct {
	Name    string
	Model   MessageModel   // last reported by a member; Clustering without members
	Orderly bool           // the members consume in order: a queue is locked, or they pop in a FIFO group
	Members []MemberStatus // sorted by client ID
	Differ  string         // describes conflicting subscriptions; "" if all members agree
	Queues  []QueueLag     // those that count as lag, sorted, then the %RETRY% queues that ever held a message
	// LagUnknown gives the reason if a part of the group's lag in the cluster is
	// unknown, such as a broker group without a master. Otherwise it is "".
	LagUnknown string
	// Locks maps each locked queue to its client ID, or is nil. Locks not renewed within
	// Timings.LockExpire are omitted.
	Locks map[MessageQueue]string
}

// MemberStatus is one member of a consumer group.
type MemberStatus struct {
	ClientID, Addr string
	Subscriptions  map[string]string // topic -> expression; without the group's %RETRY% topic
	// Assigned lists the member's queues, sorted, without %RETRY%. Admin.Group queries the
	// members. A broker infers it from pulls: a queue belongs to the last member that
	// pulled it (with Broadcasting, to each), until that member releases it or leaves.
	Assigned      []MessageQueue
	RetryQueues   []MessageQueue // its %RETRY% queues, likewise
	LastHeartbeat time.Time      // zero if unknown
}

func (m *MemberStatus) assign(q MessageQueue, retryTopic string) {
	if q.Topic == retryTopic {
		m.RetryQueues = append(m.RetryQueues, q)
	} else {
		m.Assigned = append(m.Assigned, q)
	}
}

// QueueLag is a consumer group's progress in a queue. docs/monitoring.md defines lag.
type QueueLag struct {
	Queue     MessageQueue
	Committed int64 // -1 = none, as always for a broadcasting group
	Max       int64 // the queue's end
	Lag       int64 // messages not consumed; without a commit, all that the queue holds; never negative
	InFlight  int64 // of Lag, the popped messages that are invisible now, running or retrying (see Admin.JobCounts); 0 at RocketMQ's broker
	Pulled    int64 // of Lag, those that a connected member has pulled and not committed; InFlight + Pulled is "in flight" in the metrics
	// LastConsumed is the store time of the message before Committed. It is zero if that
	// message does not exist or has expired.
	LastConsumed time.Time
}

// ConsumerStatus holds a consumer's counters since Start.
type ConsumerStatus struct {
	Received int64 // messages pulled that match the subscription, and those of the group's retry topic
	Consumed int64 // messages whose handler returned nil, or counted them in Done
	Failed   int64 // failed deliveries, including those that exceeded ConsumeTimeout
	SentBack int64 // failed messages that a broker accepted for retry or as dead letters
	Running  int   // handlers running now
	// Idle lists the subscribed topics with no queue assigned to this consumer, sorted, or
	// is nil. See ConsumerIdle for remedies.
	Idle []string
	// Undecodable counts messages that were not delivered because they are corrupt or do
	// not decode. See MessageUnreadable.
	Undecodable int64
}

// QueueStatus is a snapshot of one queue that a consumer holds. Java:
// ProcessQueueInfo.
type QueueStatus struct {
	Queue          MessageQueue
	Cached         int       // messages received and not finished
	CachedBytes    int64     // their stored size
	CommitOffset   int64     // the lowest unfinished offset: what is committed next
	NextPullOffset int64     // where the next pull begins
	Locked         bool      // Orderly: the broker's lock is held and has not expired
	Paused         bool      // by Pause
	Pulling        bool      // a pull is in flight; a long poll lasts up to PullSuspend
	LastPull       time.Time // when the latest pull was sent
}

// ProducerStatus holds a producer's counters since Start. A batch counts
// once.
type ProducerStatus struct {
	Sent     int64 // acknowledged, or sent one-way
	Failed   int64 // returned an error
	Retried  int64 // attempts after the first one
	InFlight int   // sends running now

	// LateReplies counts replies dropped because their Request had ended or already had one.
	LateReplies int64
}

// compareLags orders the queues of a group, those of %RETRY% last.
func compareLags(a, b QueueLag) int {
	if retry := message.IsRetryTopic(a.Queue.Topic); retry != message.IsRetryTopic(b.Queue.Topic) {
		if retry {
			return 1
		}
		return -1
	}
	return a.Queue.Compare(b.Queue)
}

func queueLag(q MessageQueue, s protocol.ConsumeStats) QueueLag {
	pulled := max(0, min(s.Pulled, s.Lag()-s.InFlight))
	return QueueLag{Queue: q, Committed: s.ConsumerOffset, Max: s.BrokerOffset, Lag: s.Lag(), InFlight: s.InFlight, Pulled: pulled, LastConsumed: s.LastTime}
}

// groupStatus converts one broker's snapshot of a consumer group.
func groupStatus(name, brokerName string, g broker.Group) GroupStatus {
	st := GroupStatus{Name: name, Model: g.Model, Orderly: len(g.Locks) > 0 || g.FIFO, Locks: g.Locks, Differ: g.Conflict, LagUnknown: g.Unknown}
	retryTopic := message.RetryTopic(name)
	for _, m := range g.Members {
		member := MemberStatus{ClientID: m.ClientID, Addr: m.Remote.String(), LastHeartbeat: m.LastHeartbeat, Subscriptions: map[string]string{}}
		for _, sub := range m.Subscriptions {
			if sub.Topic != retryTopic {
				member.Subscriptions[sub.Topic] = sub.Expression
			}
		}
		for _, q := range g.Pulled[m.Session] {
			member.assign(MessageQueue{Topic: q.Topic, BrokerName: brokerName, QueueID: q.Queue}, retryTopic)
		}
		st.Members = append(st.Members, member)
	}
	for _, q := range g.Queues {
		st.Queues = append(st.Queues, queueLag(q.Queue, q.ConsumeStats))
	}
	slices.SortFunc(st.Queues, compareLags)
	return st
}

func consumerStatus(s consume.Status) ConsumerStatus {
	return ConsumerStatus{Received: s.Received, Consumed: s.Consumed, Failed: s.Failed,
		SentBack: s.SentBack, Running: s.Running, Idle: s.Idle, Undecodable: s.Undecodable}
}
