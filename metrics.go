package pocketmq

import (
	"maps"
	"slices"
	"time"

	"github.com/pocketmq/pocketmq/fault"
	"github.com/pocketmq/pocketmq/internal/broker"
	"github.com/pocketmq/pocketmq/internal/broker/stats"
	"github.com/pocketmq/pocketmq/internal/client"
	"github.com/pocketmq/pocketmq/internal/client/consume"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/internal/node/metrics"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/store"
)

// Histogram is a snapshot of a distribution of durations.
type Histogram struct {
	Count    int64
	Sum, Max time.Duration
	Bounds   []time.Duration // the inclusive upper bounds of the buckets, from 10 µs to 1 min
	Counts   []int64         // by bucket, not cumulative; the last is beyond all Bounds
}

// Mean returns the average duration, or 0 without any.
func (h Histogram) Mean() time.Duration { return metrics.Distribution(h).Mean() }

// Quantile returns an upper bound of the q-quantile, such as 0.99: the end of its
// bucket, or Max if that is lower.
func (h Histogram) Quantile(q float64) time.Duration { return metrics.Distribution(h).Quantile(q) }

// Traffic counts messages and their stored size, which includes properties and the
// record's header.
type Traffic struct {
	Messages, Bytes int64   // since Start
	Rate, ByteRate  float64 // per second, over the last 60 to 70 s or since Start
}

// RequestMetrics describes the requests of one code that reached their handler. Time is
// spent in the handler, so it includes a long poll but no pause or injected fault.
type RequestMetrics struct {
	Code   protocol.Code
	Failed int64 // returned an error other than the caller's cancellation
	Time   Histogram
}

func requestMetrics(requests node.Requests) (list []RequestMetrics) {
	for _, r := range requests.Snapshot() {
		list = append(list, RequestMetrics{r.Code, r.Failed, Histogram(r.Time)})
	}
	return list
}

// NameServerMetrics is a snapshot of a name server's measurements. Counts are since Start.
type NameServerMetrics struct {
	Name    string
	Running bool             // otherwise the fields below are zero
	Status  NameServerStatus // the Age of a broker is the delay of its heartbeat
	// Registrations counts brokers that entered the routes, Expirations those dropped for
	// a closed connection, a missing heartbeat or a reused address.
	Registrations, Expirations int64
	BrokerExpire               time.Duration    // see Timings
	Requests                   []RequestMetrics // sorted by code
}

// Metrics returns a snapshot. See docs/monitoring.md.
func (s *NameServer) Metrics() NameServerMetrics {
	m := NameServerMetrics{Name: s.cfg.Name, Running: s.life.Check() == nil}
	if m.Running {
		run := s.run.Load()
		m.Status, m.Requests, m.BrokerExpire = s.Status(), requestMetrics(run.Requests()), s.cfg.Timings.withDefaults().BrokerExpire
		m.Registrations, m.Expirations = run.BrokerChanges()
	}
	return m
}

// BrokerMetrics is a snapshot of a broker's measurements. Counts are since Start, and
// cover the requests that this broker served: replication does not count.
//
// Topics and Groups have at most 10,000 names each. Further ones are summed up under the
// name "(other)". All light queues count as the topic "%LMQ%".
type BrokerMetrics struct {
	Cluster, Name string
	ID            int64
	Running       bool // otherwise the fields below are zero
	Started       time.Time
	Status        BrokerStatus // its PutRate and GetRate are the rates of In and Out
	Perm          Perm         // limits that of every topic; see BrokerConfig.UpdatableKeys

	In, Out  Traffic          // stored for producers and failed consumers; pulled and popped
	Requests []RequestMetrics // sorted by code
	ReadTime Histogram        // of reading the store for a pull
	Store    StoreMetrics

	PendingDelayed int64         // messages waiting for their delay level, including retries
	OverdueTimers  int           // due and not delivered yet
	TimerLag       time.Duration // since the oldest of those was due

	TopicCount, GroupCount int             // including system topics
	Topics                 []TopicMetrics  // those with traffic or pending messages, sorted
	Groups                 []GroupMetrics  // sorted by group and topic
	Clients                []ClientMetrics // sorted by group
	Senders                []SenderMetrics // sorted by client
}

// SenderMetrics is what a broker has stored for one open connection of a producer.
type SenderMetrics struct {
	Client, Group string  // the client's ID, or the IP address of an official client; its producer group
	Messages      int64   // since it connected
	Rate          float64 // messages per second, over the last 2 to 3 s
}

// StoreMetrics describes a broker's disk and cache.
type StoreMetrics struct {
	LogBytes int64 // size of the commit log
	// Estimates of the bytes that are written and not yet synced, or not yet in their queues.
	UnsyncedBytes, UndispatchedBytes int64
	Oldest                           time.Time // store time of the first record; zero without one
	DiskBytes, FreeBytes             int64     // of the file system; 0 = unknown

	DirBytes int64 // size of the broker's directory, which may exceed a lowered MaxBytes
	MaxBytes int64 // BrokerConfig.MaxBytes; 0 = no limit
	// RoomBytes is what sends may still add, under the tighter of MaxBytes and the disk. It is -1 if
	// the broker watches neither. BrokerStatus.Reason explains why a full broker refuses sends.
	RoomBytes int64

	// The cache serves random reads of older log files; see BrokerConfig.CacheBytes.
	CacheBytes, CacheLimit, CacheHits, CacheMisses int64
}

// TopicMetrics describes a topic at one broker. A delayed or transactional message counts
// when it is sent. A failed message counts again in its group's %RETRY% or %DLQ% topic.
type TopicMetrics struct {
	Topic string
	In    Traffic
	Types []MessageTypeMetrics // the parts of In

	Committed, RolledBack, FiredTimers int64
	OpenTransactions, PendingTimers    int
}

// MessageTypeMetrics describes a topic's messages of one type.
type MessageTypeMetrics struct {
	Type string // "normal", "fifo" (with a sharding key), "delay" or "transaction"; a batch is normal
	In   Traffic
	// SizeCounts counts the messages by stored size, as in Histogram. Those of a batch
	// count with their mean size.
	SizeBounds, SizeCounts []int64
}

// GroupMetrics describes a consumer group in one topic of one broker.
type GroupMetrics struct {
	Group, Topic string
	Out          Traffic
	Acked        int64 // popped messages that were acknowledged
	// Retries counts messages sent back or popped again. Like DeadLetters, they count in
	// the topic that they were first sent to.
	Retries, DeadLetters int64
	Deleted              int64 // messages that retention deleted unconsumed; see UnconsumedDeleted

	// Lag is the sum of QueueLag.Lag. Of it, InFlight is pulled by a connected member or
	// popped, and Ready is the rest. These and the ages are 0 on a slave. The masters' values
	// add up to the group's lag, unless Cluster.UnknownLag lists the group.
	Lag, InFlight, Ready int64
	LagAge, ReadyAge     time.Duration // of the oldest message of Lag, and of Ready
	// LagUnknown means that the five fields above are not known. The group broadcasts and
	// has no connected member.
	LagUnknown bool
}

// ClientMetrics counts the clients of one kind that have sent a heartbeat to a broker.
type ClientMetrics struct {
	Group    string // the consumer group; "" for producers
	Language string // "GO", "JAVA", ...; "" if unknown
	Version  int    // RocketMQ's version number
	Push     bool   // consumers with a handler
	Count    int
	GRPC     bool // clients of the gRPC endpoint
}

// Metrics returns a snapshot. It reads the oldest message of each queue with a backlog,
// so it may block for the disk. See docs/monitoring.md.
func (b *Broker) Metrics() BrokerMetrics {
	m := BrokerMetrics{Cluster: b.cfg.Cluster, Name: b.cfg.Name, ID: b.cfg.ID, Running: b.life.Check() == nil}
	if !m.Running {
		return m
	}
	run, now := b.run.Load(), time.Now()
	run.PruneStats()
	s, backlog := run.Stats(), run.Backlog()
	m.Started, m.Status, m.Perm = s.Began, b.status(run), Perm(run.Perm())
	m.In, m.Out = Traffic(s.In.Traffic(s.Began, now)), Traffic(s.Out.Traffic(s.Began, now))
	m.Status.PutRate, m.Status.GetRate = m.In.Rate, m.Out.Rate
	m.Requests, m.ReadTime = requestMetrics(s.Requests), Histogram(s.ReadTime.Snapshot())
	m.Store = storeMetrics(run.Storage().Store().Usage(), b.cfg.MaxBytes)
	for _, level := range backlog.Levels {
		m.PendingDelayed += level.End - level.Next
	}
	m.OverdueTimers, m.TimerLag = backlog.OverdueTimers, backlog.TimerLag
	m.TopicCount, m.GroupCount = run.Counts()
	lags := map[metrics.Key]broker.Lag{}
	if m.Status.Role == RoleMaster {
		lags = run.Lags()
	}
	m.Topics, m.Groups = topicMetrics(s, backlog, now), groupMetrics(s, lags, now)
	for _, sender := range s.Senders.Snapshot(now) {
		m.Senders = append(m.Senders, SenderMetrics(sender))
	}
	for _, c := range run.Clients() {
		m.Clients = append(m.Clients, ClientMetrics(c))
	}
	return m
}

// UnknownLag returns the consumer groups whose lag is unknown in part or in whole, each with
// the reason. A sum over Broker.Metrics is too low for them. A stopped broker has no metrics,
// but its consumer groups are listed here.
func (c *Cluster) UnknownLag() map[string]string {
	if all := c.instances(); len(all) > 0 {
		return all[0].UnknownLags()
	}
	return nil
}

// instances returns the latest instance of every broker, running or not.
func (c *Cluster) instances() (all []*broker.Broker) {
	for b := range c.Brokers() {
		all = append(all, b.run.Load())
	}
	return all
}

func storeMetrics(u store.Usage, maxBytes int64) StoreMetrics {
	return StoreMetrics{
		LogBytes: u.LogBytes, UnsyncedBytes: u.UnsyncedBytes, UndispatchedBytes: u.UndispatchedBytes, Oldest: u.Oldest,
		DiskBytes: u.DiskBytes, FreeBytes: u.FreeBytes, DirBytes: u.DirBytes, MaxBytes: max(maxBytes, 0), RoomBytes: u.RoomBytes,
		CacheBytes: u.CacheBytes, CacheLimit: u.CacheLimit, CacheHits: u.CacheHits, CacheMisses: u.CacheMisses,
	}
}

func topicMetrics(s *stats.Stats, backlog stats.Backlog, now time.Time) (list []TopicMetrics) {
	for _, pending := range []map[string]int{backlog.Transactions, backlog.Timers} {
		for topic := range pending {
			s.Topic(topic) // it may have had no traffic since Start
		}
	}
	series := maps.Collect(s.Topics.All())
	for _, k := range slices.SortedFunc(maps.Keys(series), metrics.Key.Compare) {
		t := series[k]
		m := TopicMetrics{
			Topic: k.Topic, Committed: t.Committed.Load(), RolledBack: t.RolledBack.Load(), FiredTimers: t.TimersFired.Load(),
			OpenTransactions: backlog.Transactions[k.Topic], PendingTimers: backlog.Timers[k.Topic],
		}
		for kind := range stats.Types {
			in, bounds := t.In[kind].Traffic(s.Began, now), stats.SizeBounds()
			if in.Messages == 0 {
				continue
			}
			part := MessageTypeMetrics{Type: kind.String(), In: Traffic(in), SizeBounds: bounds[:]}
			for i := range t.Sizes[kind] {
				part.SizeCounts = append(part.SizeCounts, t.Sizes[kind][i].Load())
			}
			m.In, m.Types = Traffic(in.Plus(metrics.Traffic(m.In))), append(m.Types, part)
		}
		list = append(list, m)
	}
	return list
}

func groupMetrics(s *stats.Stats, lags map[metrics.Key]broker.Lag, now time.Time) (list []GroupMetrics) {
	for k := range s.Groups.All() {
		if _, ok := lags[k]; !ok {
			lags[k] = broker.Lag{}
		}
	}
	for _, k := range slices.SortedFunc(maps.Keys(lags), metrics.Key.Compare) {
		l := lags[k]
		m := GroupMetrics{Group: k.Group, Topic: k.Topic, Lag: l.Messages, InFlight: l.InFlight,
			Ready: l.Ready, LagAge: l.Age, ReadyAge: l.ReadyAge, LagUnknown: l.Unknown}
		if g := s.Groups.Find(k); g != nil {
			m.Out, m.Acked = Traffic(g.Out.Traffic(s.Began, now)), g.Acked.Total().Count
			m.Retries, m.DeadLetters, m.Deleted = g.Retries.Load(), g.DeadLetters.Load(), g.Deleted.Load()
		}
		list = append(list, m)
	}
	return list
}

// ConnectionStatus is a client's link to a name server, or to a broker of its routes.
type ConnectionStatus struct {
	Broker    string // the broker group; "" for a name server
	Addr      string
	Connected bool // a client connects only to the servers that it needs
}

// connections returns nil unless the client runs.
func connections(life *node.Lifecycle, of func() *client.Client) (list []ConnectionStatus) {
	if life.Check() == nil {
		for _, c := range of().Connections() {
			list = append(list, ConnectionStatus(c))
		}
	}
	return list
}

// ProducerMetrics is a snapshot of a producer's measurements since Start.
type ProducerMetrics struct {
	Group, ClientID string
	Status          ProducerStatus
	// SendTime is of the sends that succeeded, with their retries. FailedTime is of the
	// others, unless their message was invalid. A batch counts once.
	SendTime, FailedTime Histogram
	Connections          []ConnectionStatus // name servers first; nil unless the producer runs
	Fault                fault.Config       // with its defaults
	Isolations           []fault.Isolation  // why it avoids brokers, or last did
}

// Metrics returns a snapshot. See docs/monitoring.md.
func (p *Producer) Metrics() ProducerMetrics {
	cfg, isolations := p.impl.Isolations()
	return ProducerMetrics{
		Group: p.impl.Group(), ClientID: p.impl.ID(), Status: p.Status(), Connections: connections(&p.impl.Life, p.impl.Client), Fault: cfg,
		SendTime: Histogram(p.impl.Metrics.SendTime.Snapshot()), FailedTime: Histogram(p.impl.Metrics.FailedTime.Snapshot()), Isolations: isolations,
	}
}

// ConsumerMetrics is a snapshot of a consumer's measurements since Start.
type ConsumerMetrics struct {
	Group, ClientID string
	Status          ConsumerStatus
	Topics          []ConsumerTopicMetrics // those subscribed or assigned, including %RETRY%, sorted
	Connections     []ConnectionStatus     // name servers first; nil unless the consumer runs
}

// ConsumerTopicMetrics describes a consumer's work on one topic. All light queues count
// as the topic "%LMQ%".
type ConsumerTopicMetrics struct {
	Topic string
	// Consumed and Failed count messages by the result of their handler. Without a
	// handler, a message is consumed when it is polled or acknowledged.
	Received, Consumed, Failed int64
	ConsumeRate                float64   // of Consumed, as Traffic.Rate
	ConsumeTime                Histogram // of handler calls, including decoding
	Cached                     int       // pulled and not finished
	CachedBytes                int64
}

// Metrics returns a snapshot. See docs/monitoring.md.
func (c *Consumer) Metrics() ConsumerMetrics { return consumerMetrics(&c.impl) }

// Metrics returns a snapshot. See docs/monitoring.md.
func (c *PullConsumer) Metrics() ConsumerMetrics { return consumerMetrics(&c.impl) }

// Metrics returns a snapshot. See docs/monitoring.md.
func (c *SimpleConsumer) Metrics() ConsumerMetrics { return consumerMetrics(&c.impl) }

func consumerMetrics(c *consume.Consumer) ConsumerMetrics {
	m := ConsumerMetrics{Group: c.Group(), ClientID: c.ID(), Status: consumerStatus(c.Status()), Connections: connections(&c.Life, c.Client)}
	for _, t := range c.Metrics() {
		m.Topics = append(m.Topics,
			ConsumerTopicMetrics{t.Topic, t.Received, t.Consumed, t.Failed, t.ConsumeRate, Histogram(t.ConsumeTime), t.Cached, t.CachedBytes})
	}
	return m
}
