package broker

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"sync/atomic"
	"time"

	"github.com/pocketmq/pocketmq/internal/access"
	"github.com/pocketmq/pocketmq/internal/broker/catchup"
	"github.com/pocketmq/pocketmq/internal/broker/clients"
	"github.com/pocketmq/pocketmq/internal/broker/metadata"
	"github.com/pocketmq/pocketmq/internal/broker/progress"
	"github.com/pocketmq/pocketmq/internal/broker/registrar"
	"github.com/pocketmq/pocketmq/internal/broker/replication"
	"github.com/pocketmq/pocketmq/internal/broker/retain"
	"github.com/pocketmq/pocketmq/internal/broker/stats"
	"github.com/pocketmq/pocketmq/internal/broker/storage"
	"github.com/pocketmq/pocketmq/internal/broker/txn"
	"github.com/pocketmq/pocketmq/internal/disk/lastrun"
	"github.com/pocketmq/pocketmq/internal/faultinject/chaos"
	"github.com/pocketmq/pocketmq/internal/faultinject/inject"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/internal/rocketmq/apache"
	"github.com/pocketmq/pocketmq/internal/rocketmq/dropin"
	"github.com/pocketmq/pocketmq/internal/rocketmq/originprops"
	"github.com/pocketmq/pocketmq/internal/text/risk"
	"github.com/pocketmq/pocketmq/internal/transport/neterr"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/store"
)

// Config is a validated pocketmq.BrokerConfig, split by part.
type Config struct {
	Addr, Advertise string
	NameServers     []string
	// MustRegister allows the first registration more time, because the caller's
	// start fails without it.
	MustRegister bool

	// Store also supplies the broker's identity, directory, disk and logger.
	Store       store.Config
	Metadata    metadata.Config
	Replication replication.Config
	CatchUp     catchup.Config

	Policy          apache.Policy
	UpdatableKeys   []string // a subset of the function's
	MaxMessageSize  int
	MaxPullMessages int
	SlaveReadBytes  int64
	MaxDelay        time.Duration
	MaxLightQueues  int
	RetryLevels     int // how many of the last Store.DelayLevels are for retries only

	TransactionScan, TransactionImmunity time.Duration
	TransactionMaxChecks                 int

	CompactionInterval, TombstoneRetention time.Duration

	RegisterInterval, BrokerExpire time.Duration
	ClientScan, ClientExpire       time.Duration
	PersistInterval, LockExpire    time.Duration

	Transport protocol.Transport
	Access    *access.Policy // nil = no access control
	Faults    *inject.Faults // may be nil
	Chaos     *chaos.Engine  // may be nil
	Watch     *node.Watch    // may be nil
	Run       *lastrun.Run   // may be nil
	DropIn    *dropin.Server // nil unless mqbroker starts it
	Events    Events
	// Siblings returns the latest instance of every broker of a Cluster; nil outside one.
	Siblings   func() []*Broker
	ClusterDir string // the directory of that Cluster
	// Unconfigured returns the broker groups of which that Cluster has only directories.
	Unconfigured func() []Unconfigured
}

// Events receives the events of all parts.
type Events interface {
	storage.Events
	replication.Events
	clients.Events
	txn.Events
	retain.Events
	progress.Events
}

// Broker is a running broker. Java: BrokerController.
type Broker struct {
	cfg      Config
	env      node.Env
	origin   originprops.Origin
	name     string // node name
	gate     inject.Gate
	mux      node.Mux
	listener protocol.Listener
	addr     netip.AddrPort // in message IDs
	route    route
	parts

	serving      atomic.Bool // all parts exist; requests are refused until then
	draining     atomic.Bool
	refusedSend  atomic.Bool   // see noteRefusal
	refusals     chan struct{} // capacity 1; wakes maintainMetadata
	lastSession  atomic.Uint64
	conns        atomic.Int64
	unnamedConns atomic.Int64 // of conns, those of official clients
	puts, gets   rate
}

// Start recovers the store, listens, takes a role and registers with the name
// servers. An unreachable name server is not an error. ctx limits the start only.
func Start(ctx context.Context, cfg Config) (_ *Broker, err error) {
	env := node.Env{
		Cluster: cfg.Store.Cluster, Name: cfg.Store.Broker, ID: cfg.Store.ID,
		Log: cfg.Store.Logger, Watch: cfg.Watch, Tasks: node.NewTasks(context.WithoutCancel(ctx)),
		Policy: &cfg.Policy, Warnings: apache.NewWarnings(cfg.Store.Logger),
	}
	b := &Broker{cfg: cfg, env: env, name: env.Node(), gate: inject.Gate{Disk: cfg.Store.Disk}, mux: node.Mux{}}
	b.refusals = make(chan struct{}, 1)
	if cfg.DropIn != nil {
		b.cfg.Chaos, b.route.added = cfg.DropIn.Chaos, make(map[int]protocol.Listener)
	}
	b.stats = &stats.Stats{Began: time.Now()}
	b.puts.start, b.gets.start = b.stats.Began, b.stats.Began
	var undo node.Undo
	defer func() {
		if err != nil {
			env.Tasks.Cancel(nil)
			undo.Run()
		}
	}()

	if err := b.openStorage(); err != nil {
		return nil, err
	}
	undo.Add(func() { _ = b.storage.Store().Kill() }) // a failed start writes nothing more
	b.removeTemporaryFiles()
	if err := b.wireCore(); err != nil {
		return nil, err
	}
	listen := protocol.Listen{Node: b.name, Addr: cfg.Addr, Advertise: cfg.Advertise, Cluster: env.Cluster, Logger: env.Log}
	if b.listener, err = cfg.Transport.ListenBroker(ctx, listen, b); err != nil {
		return nil, err
	}
	undo.Add(func() { _ = b.stopServing() }) // the start's error matters more
	if err := b.resolveAddr(); err != nil {
		return nil, err
	}
	b.wireFeatures()
	if err := b.loadState(ctx); err != nil {
		return nil, err
	}
	b.pop.Orphans, b.transactions.Orphans = cfg.Run.Join(env.Name, cfg.Metadata.Dir, env.Log)
	started := make(chan struct{})
	defer close(started)
	if err := b.replica.Start(ctx, b.addr, b.roleHooks(started)); err != nil {
		return nil, err
	}
	b.serving.Store(true)

	b.catchUp.OfferApplied()
	timeout := registrar.Timeout
	if cfg.MustRegister {
		timeout = registrar.StartTimeout
	}
	if err := b.registrar.Register(ctx, timeout); err != nil {
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
		env.Log.Warn("not registered with all name servers", "err", err)
	}
	b.catchUp.Start(ctx)
	b.startPeriodicTasks()
	env.Log.Info("broker started", "addr", b.addr, "dir", cfg.Store.Dir)
	return b, nil
}

// resolveAddr takes the broker's address from its listener.
func (b *Broker) resolveAddr() (err error) {
	if b.addr, err = netip.ParseAddrPort(b.listener.Addr()); err != nil {
		return fmt.Errorf("transport listens on %q: %w", b.listener.Addr(), err)
	}
	at := hostPort{b.addr.Addr().String(), int(b.addr.Port())}
	if b.cfg.DropIn != nil {
		at.host = b.cfg.DropIn.Host
	}
	b.route.at.Store(&at)
	configured, _ := netip.ParseAddrPort(b.cfg.Addr) // "" leaves the port to the transport
	if l, ok := b.listener.(interface{ VIPError() error }); ok && l.VIPError() != nil && configured.Port() != 0 {
		b.env.Log.Warn("no VIP channel on the port minus 2: free that port, or disable the channel in RocketMQ Dashboard and old Java clients",
			"err", l.VIPError())
	}
	return nil
}

// loadState rebuilds what is derived from the log, and records the storage format and the setting Durable.
func (b *Broker) loadState(ctx context.Context) error {
	b.runner.Load(ctx, b.storage.Store())
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if err := b.storage.Store().Measure(ctx); err != nil {
		return err
	}
	if err := b.meta.RequireFormat(); err != nil { // on a full disk, consumers must still drain it
		b.env.Log.Error("storage format not raised yet: do not open the directory with an earlier release", "err", err, risk.Unprotected())
	}
	if err := b.meta.SaveMark(); err != nil { // likewise
		b.env.Log.Error("the setting Durable is not recorded yet: do not start the directory without it", "err", err, risk.Unprotected())
	}
	return nil
}

func (b *Broker) startPeriodicTasks() {
	b.env.Tasks.Every(b.cfg.RegisterInterval, b.register)
	b.every(b.cfg.RegisterInterval, b.registrar.SpreadAgain) // its own task, so that an unresponsive master delays no registration
	b.every(b.cfg.PersistInterval, b.persist)
	b.env.Tasks.Every(b.cfg.PersistInterval, b.remoteFetcher())
	b.env.Tasks.Every(b.cfg.ClientScan, b.expireClients)
	b.env.Tasks.Go(b.maintainMetadata)
	b.every(clients.UnreadInterval, b.clients.UnreadChecker())
	b.watchDurable()
}

// Drain leaves the routes, finishes the sends in flight and hands over the master
// role, until ctx ends. Close must follow.
func (b *Broker) Drain(ctx context.Context) {
	b.gate.Resume()
	b.draining.Store(true)
	b.send.Refuse()
	b.registrar.Unregister(ctx)
	b.send.Wait(ctx)
	b.replica.Resign(ctx)
	if d, ok := b.listener.(protocol.Drainer); ok {
		d.Drain(ctx)
	}
}

// Close stops the broker and saves everything.
func (b *Broker) Close() error {
	return b.stop(nil, func(st *store.Store) error {
		saveErr := errors.Join(b.meta.Compact(), b.delays.close(), b.replica.Persist())
		ctx, cancel := context.WithTimeout(context.WithoutCancel(b.env.Tasks.Context()), b.cfg.Store.FlushTimeout)
		defer cancel()
		b.warnNoSnapshot(b.runner.Save(ctx))
		consumed := saveErr == nil && b.leavesAllConsumed()
		if err := st.Close(); err != nil {
			return errors.Join(saveErr, err)
		}
		return errors.Join(saveErr, b.state.MarkClosed(consumed))
	})
}

// Kill stops the broker as a process crash does: written data stays.
func (b *Broker) Kill() error { return b.stop(neterr.ErrKilled, (*store.Store).Kill) }

// PowerOff stops the broker as a power loss does: only synced data stays. It is for the brokers
// of a Cluster that has a directory.
func (b *Broker) PowerOff() error {
	b.storage.Store().BeginPowerOff()
	b.disk.Tracker.BeginPowerOff()
	return b.stop(neterr.ErrKilled, func(st *store.Store) error {
		return errors.Join(st.PowerOff(), b.disk.Tracker.PowerOff(), b.state.MarkPowerLost())
	})
}

// Discard stops a broker whose directory is about to be deleted.
func (b *Broker) Discard() error { return b.stop(neterr.ErrKilled, (*store.Store).Discard) }

// WaitUserCode waits again for a FreeBytes call that outlasted the broker's stop.
func (b *Broker) WaitUserCode() error {
	if err := storage.CloseError(b.storage.Store().Close()); errors.Is(err, protocol.ErrHandlersRunning) {
		return err
	}
	return nil
}

func (b *Broker) stop(cause error, closeStore func(*store.Store) error) error {
	b.gate.Stop()
	b.env.Tasks.Cancel(cause)
	err := b.stopServing()
	err = errors.Join(err, storage.CloseError(closeStore(b.storage.Store())))
	b.retention.LogLosses(0)
	b.env.Watch.Changed(node.Roles)
	b.env.Log.Info("broker closed")
	return err
}

// stopServing ends all sessions, and then joins the tasks, which requests may start.
func (b *Broker) stopServing() error {
	err := errors.Join(b.listener.Close(), b.route.close())
	b.waiters.Close()
	b.replica.Stop()
	b.registrar.Close()
	return err
}

// Name returns the name of the broker group.
func (b *Broker) Name() string { return b.env.Name }

// Addr returns the address that clients dial.
func (b *Broker) Addr() string { return b.addr.String() }

// Gate returns the gate that pauses the broker.
func (b *Broker) Gate() *inject.Gate { return &b.gate }

// Replica returns the broker as a member of its group.
func (b *Broker) Replica() *replication.Replica { return b.replica }

// Registrar returns the broker's links to the name servers.
func (b *Broker) Registrar() *registrar.Registrar { return b.registrar }

// Storage returns the broker's storage.
func (b *Broker) Storage() *storage.Storage { return b.storage }

func (b *Broker) register(ctx context.Context, _ time.Time) {
	_ = b.gate.Pass(ctx) // Register checks ctx
	if err := b.registrar.Register(ctx, registrar.Timeout); err != nil && ctx.Err() == nil {
		b.env.Log.Warn("registration failed", "err", err)
	}
}

// every starts a periodic task. It waits while the broker is paused, and a killed broker skips it.
func (b *Broker) every(d time.Duration, f func(context.Context)) {
	b.env.Tasks.Every(d, func(ctx context.Context, _ time.Time) {
		if b.gate.Pass(ctx) == nil {
			f(ctx)
		}
	})
}

func (b *Broker) persist(ctx context.Context) {
	b.replica.ReplicateCommit(ctx, false) // groups created by their first use, and what the log has refused
	if err := b.meta.Persist(); err != nil {
		b.env.Log.Error("consumer offsets or group settings not persisted", "err", err, risk.Unprotected())
	}
	if err := b.replica.Persist(); err != nil {
		b.env.Log.Error("confirmed position not persisted", "err", err)
	}
	b.warnNoSnapshot(b.runner.SaveIfDue(ctx))
	b.retention.LogLosses(retain.LossInterval)
	if err := b.delays.persist(ctx); err != nil && ctx.Err() == nil {
		b.env.Log.Error("progress of delayed messages not persisted", "err", err)
	}
}

func (b *Broker) warnNoSnapshot(err error) {
	if err != nil && !errors.Is(err, context.Canceled) && !errors.Is(err, store.ErrClosed) {
		b.env.Log.Warn("state snapshot not saved: the next start replays more of the log", "err", err)
	}
}

func (b *Broker) expireClients(ctx context.Context, now time.Time) {
	if b.gate.Paused() {
		_ = b.gate.Pass(ctx) // skip this scan: waiting heartbeats go first
		return
	}
	b.clients.Expire(now)
	b.expireRestarts()
	b.expireLightQueueOffsets()
}
