package broker

import (
	"context"
	"fmt"
	"net/netip"
	"strings"

	"github.com/pocketmq/pocketmq/internal/access"
	"github.com/pocketmq/pocketmq/internal/broker/admin"
	"github.com/pocketmq/pocketmq/internal/broker/assign"
	"github.com/pocketmq/pocketmq/internal/broker/catchup"
	"github.com/pocketmq/pocketmq/internal/broker/clients"
	"github.com/pocketmq/pocketmq/internal/broker/compact"
	"github.com/pocketmq/pocketmq/internal/broker/delay"
	"github.com/pocketmq/pocketmq/internal/broker/fastforward"
	"github.com/pocketmq/pocketmq/internal/broker/groups"
	"github.com/pocketmq/pocketmq/internal/broker/litetopics"
	"github.com/pocketmq/pocketmq/internal/broker/logstate"
	"github.com/pocketmq/pocketmq/internal/broker/longpoll"
	"github.com/pocketmq/pocketmq/internal/broker/metadata"
	"github.com/pocketmq/pocketmq/internal/broker/pop"
	"github.com/pocketmq/pocketmq/internal/broker/progress"
	"github.com/pocketmq/pocketmq/internal/broker/pull"
	"github.com/pocketmq/pocketmq/internal/broker/queuelock"
	"github.com/pocketmq/pocketmq/internal/broker/registrar"
	"github.com/pocketmq/pocketmq/internal/broker/replication"
	"github.com/pocketmq/pocketmq/internal/broker/retain"
	"github.com/pocketmq/pocketmq/internal/broker/scan"
	"github.com/pocketmq/pocketmq/internal/broker/send"
	"github.com/pocketmq/pocketmq/internal/broker/stats"
	"github.com/pocketmq/pocketmq/internal/broker/storage"
	"github.com/pocketmq/pocketmq/internal/broker/subscribers"
	"github.com/pocketmq/pocketmq/internal/broker/timer"
	"github.com/pocketmq/pocketmq/internal/broker/txn"
	"github.com/pocketmq/pocketmq/internal/broker/whyfull"
	"github.com/pocketmq/pocketmq/internal/disk/vfs"
	"github.com/pocketmq/pocketmq/internal/faultinject/chaos"
	"github.com/pocketmq/pocketmq/internal/namesrv/brokerlist"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/internal/node/settings"
	"github.com/pocketmq/pocketmq/internal/rocketmq/originprops"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/store"
)

// parts are the components of a broker, from the lowest layer up.
type parts struct {
	members *groups.Registry
	pullers *groups.Pullers
	locks   *queuelock.Table
	waiters *longpoll.Waiters
	stats   *stats.Stats
	chaos   chaos.Hooks

	disk      vfs.FS // for all files that are not the store's; it outlasts a reopened store
	storage   *storage.Storage
	registrar *registrar.Registrar
	catchUp   *catchup.Service
	meta      *metadata.Metadata
	state     *replication.State
	replica   *replication.Replica

	log          *logstate.Log
	runner       *logstate.Runner
	shifts       *fastforward.State
	transactions *txn.Service
	timerState   *timer.State
	timers       *timer.Service
	delays       *delayService
	popState     *pop.State
	progress     *progress.Tracker
	remotes      progress.Remotes
	retention    *retain.Policy

	send    *send.Handlers
	pull    *pull.Handlers
	pop     *pop.Service
	lite    *litetopics.Service
	clients *clients.Handlers
	compact *compact.Service

	backups, snapshots node.Streams
}

// openStorage opens the replication state and the store.
func (b *Broker) openStorage() (err error) {
	cfg := b.cfg.Store
	b.disk = vfs.Durable()
	if b.cfg.Metadata.Disk != nil { // only a Cluster simulates faults
		b.disk = b.disk.On(b.cfg.Metadata.Disk)
		if !cfg.Throwaway {
			b.disk = b.disk.Tracked()
		}
	}
	b.disk.Within = cfg.Dir
	b.cfg.Metadata.FS = &b.disk
	b.cfg.Metadata.Mark = metadata.OpenDurableMark(b.cfg.Metadata)
	cfg.ReplicateInReserve = cfg.ReplicateInReserve || b.cfg.Metadata.Mark.Any()
	if cfg.Claim != nil {
		b.disk.Owner = vfs.NewOwner(cfg.Claim)
	}
	state, stateErr := replication.LoadState(cfg.Dir, cfg.Throwaway, &b.disk, b.env.Log)
	if stateErr == nil {
		// Without failover, opening the store would dispatch unconfirmed records.
		if err := state.CheckMode(cfg.Confirming); err != nil {
			return fmt.Errorf("%s: %w", b.name, err)
		}
	}
	// The store's error goes first: it says more about a wrong directory.
	if b.storage, err = storage.Open(cfg, b.cfg.MaxMessageSize, b.cfg.Events); err != nil {
		return err
	}
	if stateErr != nil {
		_ = b.storage.Store().Kill() // nothing was appended
	}
	b.state = state
	return stateErr
}

// wireCore builds the layers between the storage and the request handlers.
func (b *Broker) wireCore() error {
	cfg := &b.cfg
	b.catchUp = catchup.New(b.env, cfg.CatchUp)
	cfg.Metadata.Failover, cfg.Metadata.Elsewhere = cfg.Store.Confirming, b.catchUp.LookUp
	tables, err := metadata.OpenTables(b.env, cfg.Metadata)
	if err != nil {
		return err
	}
	b.members = groups.New()
	b.pullers = groups.NewPullers()
	b.locks = queuelock.New(cfg.LockExpire)
	b.waiters = longpoll.New()
	outgoing := b.gate.Transport(cfg.Transport)
	b.registrar = registrar.New(b.env, registrar.Config{
		List: b.catchUp, NameServers: cfg.NameServers, Expire: cfg.BrokerExpire, Transport: outgoing, Topics: tables.Topics,
		Self: func() registrar.Self {
			role := b.replica.Role()
			return registrar.Self{
				ID: role.RouteID, Master: role.Master, MasterHA: role.MasterHA,
				Addrs: registrar.Addrs{Client: b.route.at.Load().String(), HA: b.replica.HAAddr()},
			}
		},
	})
	b.meta = metadata.New(b.env, cfg.Metadata, tables, b.storage, b.registrar, metadata.Hooks{
		QueueChanged: func(topic string, queue int) {
			b.waiters.Rouse(topic, queue)
			b.pop.QueueChanged(topic, queue)
		},
		GroupChanged: func(group string) {
			b.pull.GroupChanged(group)
			b.pop.GroupChanged(group)
		},
		Missed: func(group, topic string, messages int64) { b.retention.Missed(group, topic, messages) },
		TopicChanged: func(topic string) {
			if c, _ := tables.Topics.Stored(topic); brokerlist.IsProvisional(c.Attributes) {
				b.catchUp.Wake()
			}
			if b.serving.Load() {
				b.clients.TopicChanged(topic)
			}
		},
		TopicDropped: func(topic string) {
			b.locks.DropTopic(topic)
			b.pullers.DeleteTopic(topic)
			b.stats.DropTopic(topic)
		},
		Append:       func(body []byte) error { return b.replica.AppendChange(body) },
		AwaitsTables: func(lost metadata.TableSet) error { return b.replica.AwaitsTables(lost) },
	})
	b.state.NoteTables(b.meta.Files())
	cfg.Replication.Transport, cfg.Replication.NameServers = outgoing, cfg.NameServers
	if at, err := netip.ParseAddrPort(cfg.Advertise); err == nil { // its port is that for clients
		cfg.Replication.Advertise = netip.AddrPortFrom(at.Addr(), 0).String()
	}
	b.replica = replication.New(b.env, cfg.Replication, b.state, b.storage, b.meta, b.registrar, cfg.Events)
	return nil
}

// wireFeatures builds the request handlers and master services. They need the
// broker's address, which is part of every record.
func (b *Broker) wireFeatures() {
	cfg := &b.cfg
	b.chaos = chaos.Hooks{Engine: cfg.Chaos, Broker: chaosTarget{b}}
	b.origin = originprops.Of(b.env.Cluster)
	b.stats.OriginBytes = len(b.origin)
	cfg.Access.SetGroups(b.meta.Groups.Get)
	log := b.wireLogState()
	deleted := pop.Deleted{State: b.popState, Offsets: b.meta.Offsets}
	scanner := scan.New(b.env.Log, func(st *store.Store, r store.GetRequest) (store.GetResult, error) {
		got, err := b.replica.Get(st, r)
		deleted.Filter(r.Topic, &got)
		return got, err
	}, b.origin, cfg.Policy.OnlyCodes)
	b.wireSending(log, deleted)
	b.wireConsuming(log, deleted, scanner)
	b.wireAdministration(deleted, scanner)
	b.wireCatchUp()
	b.stats.Requests = b.mux.Measure()
	b.wireStorageHooks()
}

// wireSending builds the handlers of sends, retries and replies.
func (b *Broker) wireSending(log *logstate.Log, deleted pop.Deleted) {
	cfg := &b.cfg
	b.send = send.New(b.env, b.mux, send.Config{
		Addr: b.addr, MaxMessageSize: settings.NewValue(cfg.MaxMessageSize), DelayLevels: len(cfg.Store.DelayLevels), FlushTimeout: cfg.Store.FlushTimeout,
		Storage: b.storage, Meta: b.meta, Replica: b.replica, Locks: b.locks, Members: b.members, Chaos: b.chaos,
		MaxLightQueues: cfg.MaxLightQueues, RetryLevels: cfg.RetryLevels, MaxDelay: settings.NewValue(cfg.MaxDelay),
		State: log, Stats: b.stats, TransactionIndex: &b.transactions.State.NextIndex,
		PopFailures: b.popState.Failures, OnlyAssigned: func(group, topic string) bool { return b.pull.OnlyAssigned(group, topic) },
		IsDeleted: deleted.Has, CheckUnnamed: func(topic string) error { return b.lite.CheckUnnamed(topic) },
		Tombstone: func(ctx context.Context, q store.QueueID, keys string, bytes int) store.Purpose {
			return b.retention.Tombstone(ctx, q, keys, bytes)
		},
		Replace: func(group string, position int64) (store.Purpose, func()) {
			return b.retention.Replace(group, position)
		},
		MarkReplacement: b.markReplacement, IsReplaced: func(group string, v message.View) bool { return b.pop.IsReplaced(group, v) },
	})
}

// wireConsuming builds the handlers for consumers, and the retention that follows their offsets.
func (b *Broker) wireConsuming(log *logstate.Log, deleted pop.Deleted, scanner *scan.Scanner) {
	cfg := &b.cfg
	b.retention = &retain.Policy{Pops: b.popState, Deleted: deleted, Stats: b.stats, Events: cfg.Events}
	b.progress = &progress.Tracker{
		Env: b.env, Storage: b.storage, Meta: b.meta, Replica: b.replica, Members: b.members, Pullers: b.pullers, Events: cfg.Events,
		Sources: b.currentSources, Paused: b.gate.Paused, Popped: b.popState.Progress, HasDurable: b.retention.StoresDurable,
		Lite: subscribers.New(func(k subscribers.Key) { b.pop.WakeLite(k) }), HasPending: b.hasPending,
	}
	b.pop = pop.New(b.mux, pop.Config{
		Log: log, State: b.popState, Scanner: scanner, DeadLetter: b.send.DeadLetter, Outcome: b.send.Outcome, AwaitResume: b.gate.Hold,
		Use: b.progress.Read, StartOffset: b.progress.StartOffset, RecordStart: b.progress.RecordStart,
		Chaos: b.chaos, Lite: b.progress.Lite, IsMember: b.members.IsMember,
	})
	b.pull = pull.New(b.env, b.mux, pull.Config{
		SlaveReadBytes: cfg.SlaveReadBytes, MaxMessages: cfg.MaxPullMessages,
		Storage: b.storage, Meta: b.meta, Replica: b.replica, Members: b.members, Pullers: b.pullers, Waiters: b.waiters, Scanner: scanner,
		Stats: b.stats, Unfinished: b.pop.Unfinished, Replayed: b.pop.Replayed, Use: b.progress.Pull, Renew: b.progress.Peek, Chaos: b.chaos,
		ResetFloors: b.retention.ResetFloors,
	})
	b.progress.Pulled, b.retention.Tracker = b.pull.Offset, b.progress
	b.lite = litetopics.New(b.mux, litetopics.Config{
		Policy: b.retention, Pop: b.pop, Shift: b.shifts.Since, MaxLightQueues: cfg.MaxLightQueues, HasPending: b.hasPending,
	})
	assign.Register(b.mux, assign.Handlers{Env: b.env, Meta: b.meta, Members: b.members, Registrar: b.registrar})
	b.clients = clients.New(b.env, b.mux, clients.Config{
		ClientExpire: cfg.ClientExpire, Events: cfg.Events, Resubscribed: b.pull.GroupChanged, BeforeCommit: b.pop.BeforeCommit, KeepWindow: b.pop.KeepWindow,
		Storage: b.storage, Meta: b.meta, Members: b.members, Locks: b.locks, Progress: b.progress, ProducerJoined: b.transactions.ProducerJoined,
		ResetFloors: b.retention.ResetFloors, FirstPullOffset: b.pop.FirstPullOffset,
	})
}

// wireAdministration builds the admin handlers and compaction.
func (b *Broker) wireAdministration(deleted pop.Deleted, scanner *scan.Scanner) {
	cfg := &b.cfg
	admin.Register(b.mux, admin.Handlers{
		Env: b.env, Storage: b.storage, Meta: b.meta, Replica: b.replica, Members: b.members, Delays: b.delays.current.Load,
		AwaitTimers: b.timers.AwaitRound, ForgetPopped: b.pop.Forget, Progress: b.progress, Remotes: &b.remotes, Stats: b.stats,
		PrepareBinding: b.lite.PrepareBinding, SkipParent: b.lite.SkipParent,
		KeepsDurableIn: b.retention.KeepsDurableIn, ResetFloors: b.retention.ResetFloors,
		Addr: b.Addr(), Dir: cfg.Store.Dir, Access: cfg.Access, Settings: b.settings(), Scanner: scanner,
		Backlog: b.Backlog, Kept: b.retention.Describe, MaxBytes: cfg.Store.MaxBytes, Registered: b.registrar.Registered,
		Accounts: cfg.Access.Editor(b.Addr(), b.disk.BeforeWrite), IsDeleted: deleted.Has, FirstUndeleted: deleted.First, Snapshots: &b.snapshots,
	})
	b.compact = compact.New(b.env, b.mux, compact.Config{
		Interval: cfg.CompactionInterval, TombstoneRetention: cfg.TombstoneRetention, Storage: b.storage, Meta: b.meta, Replica: b.replica,
		Holds: b.catchUp.HoldsRetention,
	})
	node.Handle(b.mux, b.countJobs, access.Admin, node.MasterOnly)
	node.Handle(b.mux, b.listJobs, access.Typed(mayListJobs), node.MasterOnly)
	node.Handle(b.mux, b.changeJob, access.ChangeJob, node.MasterOnly)
	node.Handle(b.mux, b.listScheduled, access.Admin, node.MasterOnly)
	node.Handle(b.mux, b.readBackup, access.Admin, node.NoLease)
}

// wireCatchUp wraps handlers, so it must follow their registration.
func (b *Broker) wireCatchUp() {
	cfg := &b.cfg
	own := &conn{broker: b, session: node.NewSession(b.lastSession.Add(1), protocol.Session{Node: b.name}, cfg.Access.Own())}
	b.catchUp.Attach(b.mux, catchup.Broker{
		Addr: b.route.at.Load().String(), Transport: cfg.Replication.Transport, NameServers: b.registrar.Each, Register: b.register, Serve: own.handleOwn,
		Pauses: func() []store.Period { return b.storage.Store().Pauses() }, AwaitsLog: b.replica.AwaitsLog,
		AwaitsTables: func(needs node.Traits) error { return b.replica.AwaitsTables(metadata.NeededBy(needs)) },
		Heard:        func(group string) bool { return b.knowsSibling(group) || b.remotes.HasFetched(group) }, KeepUnconsumed: b.meta.KeepsUnconsumed(),
		Role:        func() (master, routable bool) { return b.replica.Role().Master, b.registrar.Routable() },
		Provisional: b.meta.Topics.Provisional, Reconfigure: b.meta.Reconfigure, Siblings: b.siblingSettings, Inherit: b.inherit,
	})
}

// wireStorageHooks passes the store's events and queries to the features.
func (b *Broker) wireStorageHooks() {
	why := &whyfull.Explainer{Tracker: b.progress, Retention: b.retention, Pops: b.popState, Pending: b.pendingSizes}
	b.storage.SetHooks(storage.Hooks{
		CompactionDue: b.compact.Due, Moved: b.movedMessage,
		Written: b.replica.OnWritten, Synced: b.replica.OnSynced, Dropped: b.replica.OnTopicDropped,
		Rules: b.retention.Rules, SaveRules: b.retention.SaveRules, Released: b.replica.Released, HasRetentions: b.retention.HasRetentions,
		CarryDue: b.compact.CarryDue, RemovedRanges: b.retention.RemovedRanges, Pins: b.pins, MovePins: b.movePins,
		Refused: b.noteRefusal,
		WhyFull: func() string { return strings.TrimPrefix(why.Text()+b.catchUp.WhyHeld(), "; ") },
		KeepFrom: func(wanted store.Deletion) int64 {
			if b.catchUp.HoldsRetention(wanted.Reason == store.DeletedForAge) {
				return 0
			}
			b.meta.Machine.BeforeRetention()
			return min(b.retention.KeepFrom(wanted), b.runner.KeepFrom(wanted))
		},
		StateChanged: func(c store.StateChange) {
			b.runner.Apply(c)
			b.replica.OnStateChanged(c)
		},
		Reopened: func(st *store.Store) { b.runner.Load(b.env.Tasks.Context(), st) },
		Repaired: func() {
			b.delays.retryNow()
			b.timers.RetryNow()
		},
		Arrived: func(topic string, queueID int, offset, tagsCode int64) {
			if topic == message.ScheduleTopic {
				b.delays.arrived(queueID, offset, tagsCode)
			}
			b.waiters.Notify(topic, queueID, offset, tagsCode)
			b.pop.QueueChanged(topic, queueID)
			b.env.Watch.Changed(node.Everything)
		},
	})
}

// wireLogState builds the features whose state is derived from the log.
func (b *Broker) wireLogState() *logstate.Log {
	cfg := &b.cfg
	log := &logstate.Log{Env: b.env, Addr: b.addr, Storage: b.storage, Meta: b.meta, Replica: b.replica, Stats: b.stats, Chaos: b.chaos}
	b.log, b.shifts = log, &fastforward.State{Applied: b.shifted, LogStart: func() int64 { return b.storage.Store().Positions().Min }}
	b.timerState = timer.NewState()
	levels := delayLog{log, len(cfg.Store.DelayLevels), b.shifts, b.timerState}
	b.delays = &delayService{
		env: b.env, levels: cfg.Store.DelayLevels, flushTimeout: cfg.Store.FlushTimeout,
		log: levels, state: delay.NewState(levels, b.meta.Delays),
	}
	b.timers = timer.New(b.mux, log, b.timerState, cfg.Store.DelayLevels)
	b.transactions = txn.New(b.mux, txn.Config{
		ScanInterval: cfg.TransactionScan, Immunity: settings.NewValue(cfg.TransactionImmunity), MaxChecks: settings.NewValue(cfg.TransactionMaxChecks),
		Log: log, State: new(txn.State), Members: b.members, Events: cfg.Events, AwaitResume: b.gate.Pass, Shift: b.shifts.Since,
		BacklogAhead: func(rec *message.Record, position int64) string { return b.retention.BacklogAhead(rec, position) },
		GroupBehind:  func(position int64) string { return b.retention.GroupBehind(position) },
	})
	log.StoredAt = b.transactions.State.StoredAt
	b.popState = pop.NewState()
	b.runner = logstate.NewRunner(cfg.Store, b.transactions.State, b.timerState, b.delays.state, b.popState, b.shifts, &b.meta.Machine)
	b.runner.Disk, b.runner.BeforeSave, log.Runner = b.disk, b.meta.Persist, b.runner
	return log
}

func (b *Broker) roleHooks(started <-chan struct{}) replication.Hooks {
	return replication.Hooks{
		Started:         started,
		Recheck:         b.recheck,
		Demoted:         b.locks.Clear,
		HadSlave:        b.catchUp.HadSlave,
		MasterAnnounced: b.clients.NotifyElected,
		Pinned:          func() int64 { return b.runner.Pin().Position },
		// The delays go last: their Freeze waits until the slaves have the whole log.
		Services: []replication.MasterService{b.compact, b.transactions, b.timers, b.pop, b.lite, b.delays},
	}
}

// recheck makes all long polls check the broker's role and permission again, and a master look for provisional topics.
func (b *Broker) recheck() {
	b.waiters.RouseAll()
	b.pop.RoleChanged()
	b.catchUp.Wake()
}

// sessionClosed removes a connection's state from the parts.
func (b *Broker) sessionClosed(id uint64) {
	b.backups.Closed(id)
	b.snapshots.Closed(id)
	b.pullers.Closed(id)
	b.progress.Closed(id)
	b.meta.SessionClosed(id)
	b.send.SessionClosed(id)
	b.lite.SessionClosed(id)
	b.clients.SessionClosed(id)
}
