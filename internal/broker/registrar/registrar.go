package registrar

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/pocketmq/pocketmq/internal/broker/catchup"
	"github.com/pocketmq/pocketmq/internal/broker/topics"
	"github.com/pocketmq/pocketmq/internal/concurrency/slowlock"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/protocol"
)

const (
	// Timeout limits a call to one name server. An unresponsive one delays the
	// creation of a topic this long and is then in back-off.
	Timeout = 500 * time.Millisecond
	// StartTimeout limits a registration on which the broker's start depends. On a
	// busy machine a healthy name server may need more than Timeout.
	StartTimeout = 5 * time.Second
)

// Config configures a Registrar.
type Config struct {
	NameServers []string
	Expire      time.Duration // after which a name server drops the unresponsive broker
	Transport   protocol.Transport
	Topics      *topics.Table
	Self        func() Self
	List        *catchup.Service
}

// Self is the broker's current role and addresses.
type Self struct {
	ID int64 // in the routes: 0 for the master; negative until it has had a role
	Addrs
	Master bool
	// MasterHA is the replication address of the master that the controller named;
	// "" leaves the choice to the name servers.
	MasterHA string
}

// Addrs are the addresses at which a broker serves clients and slaves.
type Addrs struct{ Client, HA string }

// Registrar sends each name server the topics changed since the table it last
// acknowledged, or the whole table if nothing changed or its state is unknown.
type Registrar struct {
	env node.Env
	cfg Config

	master       atomic.Pointer[Addrs]                // nil = unknown
	registered   atomic.Pointer[protocol.DataVersion] // nil = none yet
	unregistered atomic.Bool
	unlisted     atomic.Bool
	denied       atomic.Int32 // the protocol.Perm that no topic has
	auto         autoTopics

	turn   slowlock.Mutex // guards the fields below; keeps an older table from overtaking a newer one
	links  []*link
	closed bool
	// minTime is the lowest timestamp of a registered version, in Unix milliseconds. It rises when denied
	// changes. It begins just before the start, so that tools can tell a broker from a restored copy.
	minTime int64
}

// New returns a Registrar that has not dialled yet.
func New(env node.Env, cfg Config) *Registrar {
	r := &Registrar{env: env, cfg: cfg, turn: slowlock.New(), minTime: time.Now().UnixMilli() - 1}
	r.auto.pending, r.auto.created = make(map[string]*autoTopic), make(map[string]*autoTopic)
	for _, addr := range cfg.NameServers {
		r.links = append(r.links, newLink(addr))
	}
	return r
}

// Register registers with every name server and joins the errors.
func (r *Registrar) Register(ctx context.Context, timeout time.Duration) error {
	if err := r.turn.LockContext(ctx); err != nil {
		return err
	}
	defer r.turn.Unlock()
	return r.registerLocked(ctx, r.links, timeout)
}

// RegisterChanges registers with the name servers that lack the current table, so
// concurrent changes share one registration.
func (r *Registrar) RegisterChanges(ctx context.Context) error {
	current := r.cfg.Topics.Version().Counter // before the wait: later changes have their own callers
	if err := r.turn.LockContext(ctx); err != nil {
		return err
	}
	defer r.turn.Unlock()
	behind := slices.DeleteFunc(slices.Clone(r.links), func(l *link) bool { return l.acked >= current })
	return r.registerLocked(ctx, behind, Timeout)
}

// Routable reports whether the broker belongs in the routes.
func (r *Registrar) Routable() bool { return !r.unregistered.Load() && r.cfg.Self().ID >= 0 }

func (r *Registrar) registerLocked(ctx context.Context, links []*link, timeout time.Duration) error {
	if !r.Routable() {
		return nil
	}
	return r.send(ctx, links, timeout)
}

// ResetVersions makes the next registration carry all topics. After a role change or a restore
// the table's versions may have been counted by another broker.
func (r *Registrar) ResetVersions(ctx context.Context) {
	if r.turn.LockContext(ctx) != nil {
		return
	}
	defer r.turn.Unlock()
	r.resetVersionsLocked()
}

func (r *Registrar) resetVersionsLocked() {
	for _, l := range r.links {
		l.acked = unknownVersion
	}
}

// Perm returns the broker's permission, which limits that of every topic.
func (r *Registrar) Perm() protocol.Perm {
	return (protocol.PermRead | protocol.PermWrite) &^ protocol.Perm(r.denied.Load())
}

// SetPerm changes the broker's permission. The next registration carries all topics.
func (r *Registrar) SetPerm(perm protocol.Perm) {
	r.turn.Lock()
	defer r.turn.Unlock()
	if perm == r.Perm() {
		return
	}
	version := r.cfg.Topics.Version()
	r.denied.Store(int32((protocol.PermRead | protocol.PermWrite) &^ perm))
	r.minTime = max(time.Now().UnixMilli(), version.Timestamp+1, r.minTime+1)
	r.resetVersionsLocked()
}

// Add adds a name server and registers there.
func (r *Registrar) Add(ctx context.Context, addr string) error {
	if err := r.turn.LockContext(ctx); err != nil {
		return err
	}
	defer r.turn.Unlock()
	if slices.ContainsFunc(r.links, func(l *link) bool { return l.addr == addr }) {
		return nil
	}
	l := newLink(addr)
	r.links = append(r.links, l)
	return r.send(ctx, []*link{l}, Timeout)
}

// Remove disconnects from a name server permanently.
func (r *Registrar) Remove(addr string) {
	r.turn.Lock()
	defer r.turn.Unlock()
	r.links = slices.DeleteFunc(r.links, func(l *link) bool {
		if l.addr == addr {
			l.stop()
		}
		return l.addr == addr
	})
}

// Unregister takes the broker out of the routes. Later registrations do nothing.
func (r *Registrar) Unregister(ctx context.Context) {
	r.unregistered.Store(true)
	if r.turn.LockContext(ctx) != nil {
		return
	}
	defer r.turn.Unlock()
	if err := r.unregisterLocked(ctx, r.cfg.Self()); err != nil {
		r.env.Log.Warn("not unregistered from all name servers", "err", err)
	}
}

func (r *Registrar) unregisterLocked(ctx context.Context, self Self) error {
	return r.callAll(ctx, r.links, Timeout, func(ctx context.Context, l *link) error {
		q := &protocol.UnregisterBrokerRequest{Cluster: r.env.Cluster, BrokerName: r.env.Name, BrokerID: self.ID, Addr: self.Client}
		_, err := protocol.Call(ctx, l.conn, q)
		return err
	})
}

// Move calls change, which alters the address of Config.Self, and replaces the old address at the
// name servers. The broker stays in the routes meanwhile.
func (r *Registrar) Move(ctx context.Context, change func()) error {
	r.turn.Lock()
	defer r.turn.Unlock()
	old := r.cfg.Self()
	change()
	r.resetVersionsLocked()
	if err := r.registerLocked(ctx, r.links, Timeout); err != nil || r.cfg.Self().Client == old.Client {
		return err
	}
	return r.unregisterLocked(ctx, old)
}

// Close ends the sessions, which makes the name servers drop the broker at once.
func (r *Registrar) Close() {
	r.turn.Lock()
	defer r.turn.Unlock()
	r.closed = true
	for _, l := range r.links {
		l.stop()
	}
}

// send registers with links and applies their responses. The caller holds turn.
func (r *Registrar) send(ctx context.Context, links []*link, timeout time.Duration) error {
	err := r.callAll(ctx, links, timeout, r.registerAt)
	for _, l := range links {
		if !r.cfg.Self().Master {
			break // a slave copies the order flags with the master's topics
		}
		marked, err := r.cfg.Topics.MarkOrdered(time.Now(), maps.Keys(l.ordered))
		switch {
		case err != nil:
			r.env.Log.Warn("topics not marked as ordered", "err", err)
		case len(marked) > 0:
			r.env.Log.Info("topics are ordered", "topics", marked, "by", l.addr)
		}
		l.ordered = nil
	}
	r.updateMaster()
	r.updateUnlisted()
	r.cfg.List.Registered(ctx)
	return err
}

// Unlisted reports whether no name server is known to have the broker's registration.
func (r *Registrar) Unlisted() bool { return r.unlisted.Load() }

// Registered returns the version of the last registration that a name server has accepted, or nil.
func (r *Registrar) Registered() *protocol.DataVersion { return r.registered.Load() }

// updateUnlisted follows a change of the links. The caller holds turn.
func (r *Registrar) updateUnlisted() {
	r.unlisted.Store(!slices.ContainsFunc(r.links, func(l *link) bool { return l.conn != nil && l.acked != unknownVersion }))
}

func (r *Registrar) registerAt(ctx context.Context, l *link) error {
	if err := r.announceReturn(ctx, l); err != nil {
		return err
	}
	configs, version := r.cfg.Topics.ChangedSince(l.acked)
	incremental := l.acked != unknownVersion && version.Counter > l.acked
	if version.Counter <= l.acked {
		configs, version = r.cfg.Topics.Snapshot() // the name server may have lost some
	}
	configs = topics.ForOthers(configs...)
	r.markPriorities(configs)
	version.Timestamp = max(version.Timestamp, r.minTime) // a name server updates topics only for a new version
	if denied := protocol.Perm(r.denied.Load()); denied != 0 {
		for i := range configs {
			configs[i].Perm &^= denied
		}
	}
	l.acked = unknownVersion
	if err := r.announceTopics(ctx, l, configs); err != nil {
		return err
	}
	self := r.cfg.Self()
	resp, err := protocol.Call(ctx, l.conn, &protocol.RegisterBrokerRequest{
		Cluster: r.env.Cluster, BrokerName: r.env.Name, BrokerID: self.ID, Addr: self.Client, HAAddr: self.HA,
		HeartbeatTimeout: r.cfg.Expire, Version: version, Topics: configs, ListDigest: r.cfg.List.Digest(),
		AllTopics: !incremental && !r.env.Policy.KeepDeletedRoutes,
	})
	if _, refused := errors.AsType[*protocol.Error](err); err == nil || refused {
		l.returning = false
	}
	if err != nil {
		return err
	}
	if !incremental || len(resp.List) > 0 { // it wakes a task, which each new topic need not
		r.cfg.List.Receive(ctx, l.conn, resp.List)
	}
	r.registered.Store(&version)
	l.acked = version.Counter
	l.ordered = resp.OrderTopics
	l.master = Addrs{resp.MasterAddr, resp.HAAddr}
	return nil
}

// announceReturn sends a heartbeat ahead of a returning broker's registration. A name
// server that has just started then expects further brokers.
func (r *Registrar) announceReturn(ctx context.Context, l *link) error {
	if !l.returning {
		return nil
	}
	self := r.cfg.Self()
	_, err := protocol.Call(ctx, l.conn, &protocol.BrokerHeartbeatRequest{Cluster: r.env.Cluster, BrokerName: r.env.Name, BrokerID: self.ID, Addr: self.Client})
	if _, refused := errors.AsType[*protocol.Error](err); refused { // RocketMQ 4 lacks the command
		return nil
	}
	return err
}

// markPriorities makes the routes show producers the order of each priority topic's queues.
// The keys of a compacted topic must not change queues.
func (r *Registrar) markPriorities(configs []protocol.TopicConfig) {
	if r.env.Policy.HidePriorities {
		return
	}
	flags := protocol.SysFlagPriorities
	if r.env.Policy.ReversePriorities {
		flags |= protocol.SysFlagReversePriorities
	}
	for i := range configs {
		if topics.HasPriorities(configs[i].Attributes) && !topics.IsCompacted(configs[i].Attributes) {
			configs[i].SysFlag |= flags
		}
	}
}
