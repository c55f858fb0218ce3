package pocketmq

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"github.com/pocketmq/pocketmq/acl"
	"github.com/pocketmq/pocketmq/internal/access"
	"github.com/pocketmq/pocketmq/internal/broker"
	"github.com/pocketmq/pocketmq/internal/broker/catchup"
	"github.com/pocketmq/pocketmq/internal/broker/metadata"
	"github.com/pocketmq/pocketmq/internal/broker/replication"
	"github.com/pocketmq/pocketmq/internal/disk/datadir"
	"github.com/pocketmq/pocketmq/internal/disk/vfs"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/store"
)

// BrokerConfig configures a Broker. NewBroker copies it. Defaults are in brackets,
// RocketMQ's property names in parentheses.
type BrokerConfig struct {
	Cluster string // ["DefaultCluster"]
	Name    string // of the broker group; required
	ID      int64  // within the group: 0 for the master, 1 and up for slaves (brokerId)

	// Addr is the IP literal and port on which to listen for clients. Port 0 picks a
	// free port; "" leaves the choice to the Transport (listenPort, bindAddress).
	Addr string
	// AdvertiseAddr replaces Addr in routes and message IDs [Addr]. It is an IP
	// literal; without a port it uses the listening port. It is required if Addr is a
	// wildcard, 0.0.0.0 or [::] (brokerIP1).
	AdvertiseAddr string
	// HAAddr is where a master listens for slaves, in the form of Addr. The host of
	// AdvertiseAddr applies to it too (haListenPort).
	HAAddr string
	// Dir is the data directory; required. It is created if missing. NewBroker
	// resolves a relative path.
	Dir string
	// NameServers lists host:port addresses. A host may be a name, and one string may
	// hold several addresses: "a:9876;b:9876" (namesrvAddr).
	NameServers []string
	Transport   Transport

	// ACL turns on access control: a request is denied unless its account has permission. Set
	// it on all members of a broker group (aclEnable, authenticationEnabled). A broker outside
	// a Cluster keeps its own runtime accounts, in Dir.
	ACL *acl.Config
	// Credentials sign the broker's requests to name servers and other brokers. They
	// must be those of an admin account there [the first admin account of ACL]
	// (innerClientAuthenticationCredentials).
	Credentials acl.Credentials

	// Topics maps topic names to queue counts. They are created before the first
	// registration; existing topics grow and never shrink. The only system topic
	// allowed is RMQ_SYS_TRACE_TOPIC, for official clients with tracing [1 queue].
	Topics map[string]int
	// CompactedTopics is Topics for compacted topics; see TopicConfig.Compacted. Start
	// fails if one of them exists as an ordinary topic.
	CompactedTopics map[string]int
	// TopicRetention sets TopicConfig.Retention for some of Topics, at each start.
	TopicRetention map[string]time.Duration
	// TopicMaxAge does the same for TopicConfig.MaxAge.
	TopicMaxAge map[string]time.Duration
	// Subscriptions maps consumer groups to the topics that they read. It creates the groups, and
	// has the effect of Admin.CreateSubscription at each start.
	Subscriptions map[string][]string

	// Durable loses no acknowledged message. It implies SyncFlush and KeepUnconsumed. A topic without
	// a Subscription also keeps all its messages, and a new consumer group with the default From starts
	// at the oldest one. With Failover it needs SyncReplication, and it excludes ElectUncleanMaster.
	//
	// A topic that only broadcasting groups read has no Subscription, so give it a TopicConfig.MaxAge.
	// A compacted topic is still compacted.
	//
	// Dir remembers the setting. A later start without it warns, and keeps the stored messages, with their
	// retries and dead letters, until they are consumed. Only its new messages follow its own config.
	Durable bool

	Flush FlushMode // when a send is acknowledged [AsyncFlush] (flushDiskType)

	// Replication selects whether sends wait for slaves. Use the same mode on all
	// members of a group.
	Replication ReplicationMode
	// Failover lets the broker group elect a new master when its master fails; the old one
	// returns as a slave. It needs a Cluster and slaves. Only SyncReplication
	// guarantees that the new master has every acknowledged message.
	//
	// Failover can be enabled for existing directories, but not disabled again.
	// Broker 0 is elected first; StartCluster fails if its log is behind another
	// member's. See docs/replication.md (enableControllerMode).
	Failover bool
	// ElectUncleanMaster lets StartCluster and Cluster.AddGroup elect the member with
	// the longest log when no member is known to have every acknowledged message:
	// all candidates lost power with unsynced data, the controller's state is lost, or
	// Failover is new and broker 0 is behind. Messages may then be lost, which the
	// UncleanElection event and an error in the log report. Without it they return an
	// error that names the members (enableElectUncleanMaster).
	ElectUncleanMaster bool
	// InSyncReplicas is the number of members, including the master, that must have a
	// message before SyncReplication acknowledges it [2] (inSyncReplicas). It cannot
	// exceed the group's size, may be 1 only if MinInSyncReplicas is at least 2, and
	// must be 0 with Failover or AsyncReplication.
	//
	// With too few slaves the message is still stored, and ErrSlaveNotAvailable comes
	// with the result; after Timings.ReplicationTimeout, ErrFlushSlaveTimeout does.
	// Messages with NoWait and copies written by the broker do not wait, except that
	// with Failover a message sent back by a consumer does.
	InSyncReplicas int
	// MinInSyncReplicas makes SyncReplication refuse sends with ErrNotEnoughReplicas,
	// storing nothing, while fewer members are connected, including the master
	// [1; with Failover 2]. It cannot exceed the group's size and must be 0 with
	// AsyncReplication (minInSyncReplicas).
	MinInSyncReplicas int
	// HATransferBytes is the size of one replication batch, 1 KiB to 64 MiB [32 KiB]
	// (haTransferBatchSize).
	HATransferBytes int
	// SyncFromLastFile makes a new slave start at the master's last log file instead
	// of the oldest, unless an earlier file is pinned. It is refused with Failover,
	// because an electable member needs the whole log (syncFromLastFile).
	SyncFromLastFile bool
	// SlaveReadBytes is the lag, in bytes of log, beyond which the master directs a
	// consumer to a slave until it has caught up [never] (slaveReadEnable,
	// accessMessageInMemoryMaxRatio).
	//
	// Differs: RocketMQ's threshold is a fraction of the machine's memory.
	SlaveReadBytes int64

	// Strict makes the broker behave like a default Apache RocketMQ 5.5 wherever it is otherwise
	// more lenient, so that a test finds what would fail there. It can skip messages where
	// RocketMQ does. See docs/strict.md.
	Strict bool
	// EnabledKeys lists the features that are off at a default RocketMQ, and on at yours [none]:
	// any of enablePropertyFilter, recallMessageEnable, enableMixedMessageType and, for light
	// queues, both enableLmq and enableMultiDispatch. A Strict broker lacks the other features. Any
	// other broker has them, and warns when they are used.
	EnabledKeys []string

	DisableAutoCreateTopic bool // refuse sends to unknown topics (autoCreateTopicEnable)
	DisableAutoCreateGroup bool // refuse consumer groups that were not created (autoCreateSubscriptionGroup)
	DefaultTopicQueues     int  // maximum queues of an auto-created topic [8] (defaultTopicQueueNums)
	// MaxMessageSize limits a body as received, or a whole batch, in bytes [4 MiB]. It
	// is at most 64 MiB less 128 KiB, except in a Cluster's group without slaves. A
	// request over TCP is limited to 16 MiB (maxMessageSize).
	MaxMessageSize int
	// MaxPullMessages limits the messages of one pull response, which also ends at 256 KiB
	// [1024; with Strict 32] (maxTransferCountOnMessageInMemory).
	MaxPullMessages int
	// CommitLogFileSize is the soft limit of a log file in bytes, at least 4 KiB
	// [4 MiB, or a 64th of MaxBytes or of a small disk] (mappedFileSizeCommitLog). The newest file is kept in memory,
	// which takes 2 to 4 times its size.
	CommitLogFileSize int64
	// CacheBytes sizes the cache for random reads of older messages, 1 MiB to 1 TiB
	// [32 MiB]; -1 = none. The first such read creates it.
	CacheBytes int64

	// MaxDelay limits Message.Delay and Message.DeliverAt [72 h] (timerMaxDelaySec).
	MaxDelay time.Duration
	// MaxLightQueues refuses messages for new light queues and lite topics once the broker has this
	// many [no limit] (maxLmqConsumeQueueNum with enableLmqQuota).
	//
	// The refusal has code 2017. The broker checks before it stores, so one request, concurrent sends,
	// timers and transactions can exceed the limit.
	MaxLightQueues int
	// ReversePriorities makes pops of a priority topic read queue 0 first (priorityOrderAsc=false).
	// That reverses the priorities of RocketMQ's clients, and with Strict also Message.Priority.
	ReversePriorities bool
	// PriorityRetryPercent is the percentage of such pops that read retries before all new messages.
	// The others read them last; -1 = all do. By default a retry keeps its priority, and is read
	// last by a Strict broker (popFromRetryProbabilityForPriority).
	PriorityRetryPercent int
	// TransactionMaxChecks is how many times a master checks an open transaction with producers
	// before it discards it [15]; see TransactionDiscarded (transactionCheckMax).
	//
	// A check counts only if it was sent to a connected producer while the broker could store the
	// answer. A restart or failover resets the count. One scan leaves at most 1,000 checks of a
	// producer group unresolved; the next scan continues with the rest. Checks that arrive while the
	// local transaction runs go unanswered, and count. After a downtime, overdue checks go out once
	// their producer group has connected.
	//
	// An open transaction keeps retention from deleting the log. It is therefore also discarded after
	// 72 h if no producer of the group is connected, but not within a master's first 15 scans, and when
	// the disk guard needs its file, if it was checked at least once or no producer is connected.
	//
	// Official clients can replace Timings.TransactionImmunity for one message with the property
	// CHECK_IMMUNITY_TIME_IN_SECONDS, up to 72 h.
	TransactionMaxChecks int

	// Retention deletes a log file once all its messages are older [72 h]; -1 = never.
	// Consumers resume at the oldest remaining message (fileReservedTime).
	//
	// No retention rule deletes a message that is delayed, waits for a retry or is in an
	// open transaction, or the latest one of a key in a compacted topic. See BrokerStatus.PinnedPosition.
	Retention time.Duration
	// KeepUnconsumed keeps dead letters, and the unfinished messages of every Subscription,
	// from every retention rule. A full disk refuses sends instead. A broadcasting group
	// counts only while it is connected. Set it on all members. See BrokerStatus.Kept.
	KeepUnconsumed bool
	// MaxBytes limits the size of Dir, and is at least 4 MiB [no limit]; -1 = no limit. It acts like a
	// disk of that size; see MinFreeBytes. With Durable or KeepUnconsumed, sends get ErrDiskFull until
	// messages are consumed. They leave a sixth of it, or the room to deliver and retry the messages,
	// so a message may take about a fifth. A directory that starts above it refuses sends and drains.
	// Without those settings, the oldest messages are deleted from two thirds.
	MaxBytes int64
	// RetentionBytes deletes the oldest log files while the log is larger [no limit];
	// -1 = no limit.
	RetentionBytes int64
	// TombstoneRetention is how long a compacted topic keeps a tombstone after it has
	// removed the key's earlier messages [24 h]. A consumer that takes longer to read the
	// topic may miss the deletion.
	TombstoneRetention time.Duration
	// MinFreeBytes refuses sends with ErrDiskFull while less disk space is free
	// [256 MiB]; -1 = no check. Reads continue. Below four times this value the oldest
	// files are deleted, consumed or not (MessagesDeleted), but only if that frees
	// enough. On a small disk the default is a sixth of the disk, and files are deleted below
	// a third. A cluster without a Dir has no such check.
	MinFreeBytes int64
	// FreeBytes returns the free space of a directory's disk; nil queries the
	// operating system. It runs on its own goroutine, one call at a time. While it
	// fails, panics or blocks, no send is refused. Close waits 10 s for it and then
	// returns ErrHandlersRunning. In a Cluster it needs ClusterConfig.Dir.
	FreeBytes func(dir string) (int64, error)

	// UpdatableKeys lists the settings that mqadmin updateBrokerConfig may change [none]:
	// any of brokerPermission, fileReservedTime, maxMessageSize, timerMaxDelaySec,
	// transactionCheckMax and transactionTimeOut. A change lasts until the broker stops.
	// Without an ACL, every client may change them. See docs/admin.md.
	UpdatableKeys []string

	Timings Timings
	Logger  *slog.Logger // nil = silent
	OnEvent func(Event)  // nil = none
}

// Broker stores messages and serves them. Safe for concurrent use.
// Java: BrokerController.
type Broker struct {
	cfg       BrokerConfig
	wire      wiring
	log       *slog.Logger
	life      node.Lifecycle
	ownEvents *emitter // for cfg.OnEvent
	locks     *datadir.Locks
	lock      *vfs.DirLock // from locks; nil in an ephemeral cluster

	run atomic.Pointer[broker.Broker] // nil until Start succeeds
}

// NewBroker checks cfg and starts nothing. It returns ErrInvalidConfig with all
// violations; an illegal topic or broker name also matches ErrIllegalName.
func NewBroker(cfg BrokerConfig) (*Broker, error) { return newBroker(cfg, wiring{}) }

func newBroker(cfg BrokerConfig, w wiring) (*Broker, error) {
	p := configErrors{what: "BrokerConfig"}
	cfg = cfg.withDefaults(&p)
	cfg.NameServers = checkConnection(&p, cfg.NameServers, cfg.Transport)
	if cfg.Dir == "" {
		p.add("Dir is empty: a broker needs a data directory")
	}
	absolute(&p, "Dir", &cfg.Dir)
	cfg.ACL = checkAccess(&p, cfg.ACL, &cfg.Credentials, true)
	if w.groupSize != 1 {
		cfg.checkReplicable(&p, "MaxMessageSize")
	}
	cfg.UpdatableKeys = checkUpdatable(&p, cfg.UpdatableKeys, broker.UpdatableKeys())
	if cfg.Failover && w.controller == nil {
		p.add("Failover needs a controller: start the group with StartCluster or Cluster.AddGroup")
	}
	if err := p.err(); err != nil {
		return nil, err
	}
	name := node.BrokerName(cfg.Name, cfg.ID)
	b := &Broker{cfg: cfg, wire: w, log: loggerOf(cfg.Logger, "node", name)}
	b.life.Name = "broker " + cfg.Name
	if cfg.ID != protocol.MasterID {
		b.life.Name = "broker " + name
	}
	return b, nil
}

// Start opens the store, recovers from a crash, listens, registers with every name
// server, and returns when the broker serves. An unreachable name server does not
// fail the start: the broker tries again every Timings.BrokerRegister. ctx limits
// the start only.
//
// A directory that is in use (ErrInUse), belongs to another broker, has a newer format or
// holds foreign files is refused with an error that names the remedy.
func (b *Broker) Start(ctx context.Context) error {
	return b.life.Start(ctx, func(ctx context.Context) error {
		undo, err := b.lockDir(ctx)
		if err != nil {
			return err
		}
		if err := b.open(ctx); err != nil {
			return errors.Join(err, undo()) // a half-created directory would block the next start
		}
		return nil
	})
}

// lockDir precedes every use of the directory. After a failed start, undo unlocks it and removes a new one.
func (b *Broker) lockDir(ctx context.Context) (undo func() error, err error) {
	b.locks = cmp.Or(b.wire.locks, datadir.LocksOf(ctx))
	switch {
	case !b.wire.ephemeral:
		b.lock, err = b.locks.Take(b.cfg.Dir)
	case vfs.IsMissing(b.cfg.Dir): // an ephemeral store has its own lock, because it removes the directory
		return vfs.Undo(b.cfg.Dir), nil
	}
	return b.lock.Undo, err
}

// open starts the broker in its locked directory.
func (b *Broker) open(ctx context.Context) error {
	accounts, err := access.Open(b.wire.sharing(ctx), b.cfg.ACL, filepath.Join(b.cfg.Dir, "config"))
	if err != nil {
		return err
	}
	b.ownEvents = newEmitter(b.cfg.OnEvent)
	cfg := b.runConfig(accounts.Policy(b.cfg.Cluster, b.cfg.Name))
	if b.lock != nil {
		cfg.Store.Claim = b.lock.Claim
	}
	run, err := broker.Start(ctx, cfg)
	if err != nil {
		_ = b.ownEvents.close() // the start's error matters more
		return datadir.StartError{Dir: b.cfg.Dir, Err: err}
	}
	b.run.Store(run)
	b.wire.watch.Changed(node.Everything)
	return nil
}

// runConfig distributes the config over the broker's parts.
func (b *Broker) runConfig(policy *access.Policy) broker.Config {
	cfg, t, w := &b.cfg, &b.cfg.Timings, &b.wire
	applied := filepath.Join(cfg.Dir, "config")
	if w.inCluster {
		applied = datadir.BrokerList(w.clusterDir)
	}
	events := serverEvents{cmp.Or(w.events, b.ownEvents), node.BrokerName(cfg.Name, cfg.ID)}
	return broker.Config{
		Addr: cfg.Addr, Advertise: cfg.AdvertiseAddr, NameServers: cfg.NameServers, MustRegister: w.mustRegister, Siblings: w.siblings,
		MaxMessageSize: cfg.MaxMessageSize, MaxPullMessages: cfg.MaxPullMessages, SlaveReadBytes: cfg.SlaveReadBytes, MaxDelay: cfg.MaxDelay,
		MaxLightQueues: cfg.MaxLightQueues, Unconfigured: w.unconfigured, Run: w.run,
		ClusterDir: w.clusterDir, UpdatableKeys: cfg.UpdatableKeys, Policy: cfg.policy(),
		TransactionScan: t.TransactionScan, TransactionImmunity: t.TransactionImmunity, TransactionMaxChecks: cfg.TransactionMaxChecks,
		RetryLevels: len(t.RetryLevels), CompactionInterval: t.Compaction, TombstoneRetention: cfg.TombstoneRetention,
		RegisterInterval: t.BrokerRegister, BrokerExpire: t.BrokerExpire, PersistInterval: t.OffsetPersist,
		ClientScan: t.ClientScan, ClientExpire: t.ClientExpire, LockExpire: t.LockExpire,
		Transport: access.Transport(cfg.Transport, cfg.Credentials, policy), Access: policy, Faults: w.faults, Chaos: w.chaos, Watch: w.watch,
		Events: events,
		Store: store.Config{
			Dir: cfg.Dir, Cluster: cfg.Cluster, Broker: cfg.Name, ID: cfg.ID,
			Throwaway: w.ephemeral, Disk: w.disk, Logger: events.withRisks(b.log), Confirming: cfg.Failover,
			FileSize: cfg.CommitLogFileSize, CacheBytes: cfg.CacheBytes, DelayLevels: slices.Concat(t.DelayLevels, t.RetryLevels),
			SyncFlush: cfg.Flush == SyncFlush, ReadSynced: true, FlushInterval: t.FlushInterval, FlushTimeout: t.FlushTimeout,
			Retention: cfg.Retention, RetentionBytes: cfg.RetentionBytes, MinFreeBytes: cfg.MinFreeBytes, FreeBytes: cfg.FreeBytes,
			ReplicateInReserve: cfg.KeepUnconsumed, MaxBytes: cfg.MaxBytes,
		},
		Metadata: metadata.Config{
			Dir: filepath.Join(cfg.Dir, "config"), NoSync: w.ephemeral, Disk: w.disk, DelayLevels: len(t.DelayLevels) + len(t.RetryLevels),
			Topics: cfg.Topics, Compacted: cfg.CompactedTopics, AutoCreate: !cfg.DisableAutoCreateTopic, DefaultQueues: cfg.DefaultTopicQueues,
			NoAutoGroups: cfg.DisableAutoCreateGroup, Retention: cfg.TopicRetention, MaxAge: cfg.TopicMaxAge, KeepUnconsumed: cfg.KeepUnconsumed,
			Subscriptions: cfg.Subscriptions, Inherited: w.inherited, Durable: cfg.Durable, NewCluster: w.newCluster,
		},
		CatchUp: catchup.Config{
			Dir: applied, RestoredDir: filepath.Join(cfg.Dir, "config"), NoSync: w.ephemeral,
			InCluster: w.inCluster, Access: policy, Credentials: cfg.Credentials,
			IsNew: cfg.ID == protocol.MasterID && !datadir.HasLog(cfg.Dir) && !w.slaveHasLog && !w.newCluster, NewGroups: w.newGroups,
		},
		Replication: replication.Config{
			HAAddr: cfg.HAAddr, GroupSize: w.groupSize, SlaveHasLog: w.slaveHasLog, Ephemeral: w.ephemeral, Controller: w.controller, Closing: w.closing,
			Sync: cfg.Replication == SyncReplication, SyncFlush: cfg.Flush == SyncFlush && !w.ephemeral,
			InSyncReplicas: cfg.InSyncReplicas, MinInSyncReplicas: cfg.MinInSyncReplicas,
			AckTimeout: t.ReplicationTimeout, FlushTimeout: t.FlushTimeout,
			TransferBytes: cfg.HATransferBytes, FromLastFile: cfg.SyncFromLastFile,
			Heartbeat: t.HAHeartbeat, Housekeeping: t.HAHousekeeping, Redial: t.HARedial, MaxLag: t.HAMaxLag,
			LeaseRenew: t.LeaseRenew, LeaseExpire: t.LeaseExpire, SyncInterval: t.SlaveSync, SyncRetry: t.RouteRetry,
		},
	}
}

// Shutdown removes the broker from the routes, refuses new sends, waits for those
// in flight until ctx ends, and closes.
//
// With Failover, a master first hands its log and metadata over to an in-sync slave,
// waiting at most LeaseExpire plus LeaseRenew. Sends resume within a second, or up
// to two LeaseRenew later if links or disks are slow. After a plain Close they
// resume only when the lease has expired.
func (b *Broker) Shutdown(ctx context.Context) error {
	if b.life.Check() == nil {
		b.run.Load().Drain(ctx)
	}
	return b.Close()
}

// Close ends all sessions at once, flushes the store and returns when all
// goroutines have exited. Requests in flight fail with ErrUnknownOutcome.
func (b *Broker) Close() error { return b.stop((*broker.Broker).Close) }

// stop ends the broker in one of the ways that broker.Broker offers.
func (b *Broker) stop(how func(*broker.Broker) error) error {
	return b.life.Close(func() error {
		return errors.Join(how(b.run.Load()), b.locks.Return(b.lock), b.ownEvents.close())
	}, func() error {
		if err := b.run.Load().WaitUserCode(); err != nil {
			return err
		}
		return b.ownEvents.close()
	})
}

// Name returns the name of the broker group.
func (b *Broker) Name() string { return b.cfg.Name }

// ID returns the broker's configured ID within its broker group.
func (b *Broker) ID() int64 { return b.cfg.ID }

// Addr returns the address that clients dial, or "" before Start.
func (b *Broker) Addr() string {
	if run := b.run.Load(); run != nil {
		return run.Addr()
	}
	return ""
}

// Dir returns the absolute path of the data directory. FORMAT, commitlog/ and
// config/ are authoritative. Everything else is derived from them, and may be
// deleted or replaced by older copies while the broker is down.
func (b *Broker) Dir() string { return b.cfg.Dir }

// Role returns the broker's current role, or before Start its configured one.
func (b *Broker) Role() Role {
	master := b.cfg.ID == protocol.MasterID
	if run := b.run.Load(); run != nil {
		master = run.Replica().Role().Master
	}
	if master {
		return RoleMaster
	}
	return RoleSlave
}

// Epoch returns the broker's own epoch as master, or else its master's. A slave that
// has not found its master since Start returns the epoch of its log, and a broker
// without a role its last one. It is 0 before Start and until the log is replicated.
func (b *Broker) Epoch() int64 {
	if run := b.run.Load(); run != nil {
		return run.Replica().Role().Epoch
	}
	return 0
}

// Check verifies the whole store: checksums, gapless offsets, and that the queues
// match the log. It reads everything and may run concurrently with traffic. If a
// slave truncates or clears its log meanwhile, Check waits and starts over.
func (b *Broker) Check(ctx context.Context) error {
	if err := b.life.Check(); err != nil {
		return err
	}
	err := b.run.Load().Storage().Check(ctx)
	if closed := b.life.Check(); closed != nil && errors.Is(err, store.ErrClosed) {
		return protocol.Tagged(closed.Error(), closed, err)
	}
	return err
}

// Status returns a snapshot. Before Start only its Reason is set.
func (b *Broker) Status() BrokerStatus {
	run := b.run.Load()
	if run == nil {
		return BrokerStatus{Reason: ErrNotStarted.Error()}
	}
	st := b.status(run)
	st.PutRate, st.GetRate = run.Rates()
	return st
}

// status is Status without the rates.
func (b *Broker) status(run *broker.Broker) BrokerStatus {
	s, replica := run.Storage().Store(), run.Replica()
	pos, pending := s.Positions(), run.Pending()
	confirmed, slaves := replica.Slaves()
	st := BrokerStatus{
		Role: b.Role(), Epoch: b.Epoch(), Cut: s.Cut(), Err: run.Storage().Err(), Damage: s.Damage(),
		MinPosition: pos.Min, WrittenPosition: pos.Written, SyncedPosition: pos.Synced,
		DispatchedPosition: pos.Dispatched, ConfirmedPosition: confirmed,
		OpenTransactions: pending.Transactions, PendingTimers: pending.Timers,
		PinnedPosition: pending.Pin.Position, PinnedBy: pending.Pin.Holder,
	}
	st.HeldPulls, st.Connections = run.Load()
	for _, kept := range run.Kept() {
		st.Kept = append(st.Kept, KeptMessages(kept))
	}
	for _, s := range slaves {
		st.Slaves = append(st.Slaves, SlaveStatus{
			ID: s.ID, Connected: s.Connected, Addr: s.Addr, Acked: s.Acked, InSync: s.InSync,
			LagMessages: s.LagRecords, LagBytes: s.LagBytes, Lag: replica.Lag(s),
		})
	}
	if link, ok := replica.MasterLink(); ok {
		st.ConfirmedPosition = link.Confirmed
		st.Master = MasterStatus{Connected: link.Connected, Addr: link.Addr, Epoch: link.Epoch, End: link.MasterEnd, Err: link.Err}
	}
	if err := b.life.Check(); err != nil {
		st.Reason = err.Error()
	} else {
		st.Reason = run.NotWritable(st.Role == RoleMaster, st.Err)
	}
	st.Writable = st.Reason == ""
	return st
}

// Group returns this broker's view of a consumer group without sending a request,
// or false if the group is unknown here. Admin.Group queries all brokers and the
// members; Cluster.WaitGroup waits for a state.
//
// Its Queues also show the committed offsets in topics that the group has left, with Lag 0.
func (b *Broker) Group(name string) (GroupStatus, bool) {
	g, ok := b.group(name)
	if !ok {
		return GroupStatus{}, false
	}
	for _, q := range g.Left {
		g.Queues = append(g.Queues, broker.QueueProgress{ConsumeStats: q, Queue: MessageQueue{Topic: q.Topic, BrokerName: b.cfg.Name, QueueID: q.QueueID}})
	}
	return groupStatus(name, b.cfg.Name, g), true
}

func (b *Broker) group(name string) (broker.Group, bool) {
	if b.life.Check() != nil {
		return broker.Group{}, false
	}
	return b.run.Load().Group(name)
}
