package pocketmq

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"path/filepath"
	"slices"
	"sync/atomic"

	"github.com/pocketmq/pocketmq/internal/access"
	"github.com/pocketmq/pocketmq/internal/broker"
	"github.com/pocketmq/pocketmq/internal/broker/catchup"
	"github.com/pocketmq/pocketmq/internal/broker/metadata"
	"github.com/pocketmq/pocketmq/internal/broker/replication"
	"github.com/pocketmq/pocketmq/internal/disk/datadir"
	"github.com/pocketmq/pocketmq/internal/disk/vfs"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/internal/node/startopt"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/store"
)

// internal/broker does the work: start at its dispatch.go. The config is in broker_config.go.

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
	b.locks = cmp.Or(b.wire.locks, startopt.Of(ctx).Locks, new(datadir.Locks))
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
	options := startopt.Of(ctx)
	accounts, err := access.Open(b.wire.sharedAccounts(options), b.cfg.ACL, filepath.Join(b.cfg.Dir, "config"))
	if err != nil {
		return err
	}
	b.ownEvents = newEmitter(b.cfg.OnEvent)
	cfg := b.runConfig(accounts.Policy(b.cfg.Cluster, b.cfg.Name))
	cfg.DropIn = options.DropIn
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
