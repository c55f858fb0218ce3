package replication

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"sync/atomic"
	"time"

	"github.com/pocketmq/pocketmq/ha"
	"github.com/pocketmq/pocketmq/internal/broker/metadata"
	"github.com/pocketmq/pocketmq/internal/broker/registrar"
	"github.com/pocketmq/pocketmq/internal/broker/snapshot"
	"github.com/pocketmq/pocketmq/internal/broker/storage"
	"github.com/pocketmq/pocketmq/internal/concurrency/slowlock"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/store"
)

// Config is the replication part of a validated pocketmq.BrokerConfig.
type Config struct {
	Transport         protocol.Transport
	NameServers       []string
	HAAddr, Advertise string
	GroupSize         int             // members of the broker group; 0 = unknown
	SlaveHasLog       bool            // the group is known to have run before
	Ephemeral         bool            // nothing is ever synced
	Controller        Controller      // nil without failover
	Closing           <-chan struct{} // closed when the cluster begins to close; may be nil

	Sync                              bool // sends wait for replicas
	SyncFlush                         bool // acknowledged records are fsynced
	InSyncReplicas, MinInSyncReplicas int
	TransferBytes                     int
	FromLastFile                      bool

	AckTimeout, FlushTimeout                time.Duration
	Heartbeat, Housekeeping, Redial, MaxLag time.Duration // of replication links
	LeaseRenew, LeaseExpire                 time.Duration
	SyncInterval, SyncRetry                 time.Duration // of a slave's metadata
}

// Controller is the controller of a broker group with failover.
type Controller interface {
	Addr() string
	// GroupStarted is false while the cluster is still starting the group.
	GroupStarted() bool
	// Others returns the client addresses of the connected replicas other than id, and
	// whether one of them could be elected. It is a hint: no safety rule relies on it.
	Others(id int64) (addrs []string, electable bool)
	// ClientAddr returns a replica's client address, or "" if it is unknown.
	ClientAddr(id int64) string
}

// MasterService is background work that only a master does.
type MasterService interface {
	// Start starts the work on the tasks of the master role.
	Start(*node.Tasks)
	// Freeze suspends the work for a handover and saves its progress. The caller
	// calls thaw once if the broker stays master, even after an error.
	Freeze(context.Context) (thaw func(), err error)
	// Stop drops the service's state when the broker is fenced. The role's tasks
	// have ended by then. It may be called without a Start.
	Stop()
}

// Hooks connect the features to role changes. They run synchronously.
type Hooks struct {
	Recheck         func()                     // the broker became master, stopped being master, or has restored its topics
	Demoted         func()                     // the last write of a former master has returned
	MasterAnnounced func()                     // a new master has registered with the name servers
	Pinned          func() int64               // the first position that a new slave needs; 0 = none
	HadSlave        func(context.Context) bool // asks the name servers
	Services        []MasterService
	Started         <-chan struct{} // closed once the broker serves requests and has tried to register
}

// Role is a broker's role in its group. It is immutable; a change replaces it.
type Role struct {
	Master   bool
	Fenced   bool   // with failover: neither master nor slave for now
	Epoch    int64  // 0 until the log has been replicated
	RouteID  int64  // broker ID in the routes: 0 for the master, -1 before the first role
	MasterHA string // of a slave with failover: the master's replication address
	MasterID int64  // of a slave with failover
}

// Replica is one member of a broker group.
type Replica struct {
	env       node.Env
	cfg       Config
	state     *State
	storage   *storage.Storage
	meta      *metadata.Metadata
	registrar *registrar.Registrar
	events    Events

	// Set by Start.
	addr      netip.AddrPort // for clients
	hooks     Hooks
	listener  *haListener     // nil if the broker can never have slaves
	elections *ha.Participant // nil without failover

	// Used only by the goroutine that changes roles.
	roleTasks    *node.Tasks
	nextListener *epochListener    // holds slaves that connect during a promotion
	snapshot     snapshot.Snapshot // from the master that hands over

	role          atomic.Pointer[Role]
	slaves        atomic.Pointer[ha.Slaves]   // nil unless it serves replication
	receiver      atomic.Pointer[ha.Receiver] // nil unless it is a slave
	writes        node.InFlight               // master-only requests
	sentBytes     atomic.Int64                // see SentBytes
	handoverEpoch atomic.Int64                // the last epoch as master, if it is being or was handed over; else 0
	announced     atomic.Bool                 // it has tried to register in its current role
	metaSynced    atomic.Bool                 // it has tried one metadata sync with its current master
	masterFirst   atomic.Int64                // see MasterFirst
	masterEnd     atomic.Int64                // of the master's log then; stored first
	tables        atomic.Int32                // tablesLoaded, tablesRewound or tablesCopied
	noTableSource atomic.Bool                 // the master knew of no slave at its start, or cannot read from its slaves
	staticRun     atomic.Int32                // runNotBegun, runUnsaved or runSaved
	logCopy       atomic.Int32                // noCopy, mayCopy or mustCopy
	renounced     atomic.Bool                 // the log is too far behind or corrupt, and may be dropped
	noEpoch       atomic.Pointer[error]       // why a master without failover cannot begin its epoch
	stateErr      atomic.Pointer[error]       // why the election state cannot be saved

	restoring slowlock.Mutex // serializes copies of tables from another replica
	synced    node.Watch     // an fsync of the log has ended
	confirmed node.Watch     // a master has dispatched more, or was fenced
	advanced  chan struct{}  // capacity 1: a slave's log has grown or more of it is confirmed
	syncNow   chan struct{}  // capacity 1: sync the metadata at once
}

// New returns a Replica without a role.
func New(env node.Env, cfg Config, state *State, s *storage.Storage, m *metadata.Metadata, reg *registrar.Registrar, events Events) *Replica {
	r := &Replica{
		env: env, cfg: cfg, state: state, storage: s, meta: m, registrar: reg, events: events,
		advanced: make(chan struct{}, 1), syncNow: make(chan struct{}, 1), restoring: slowlock.New(),
	}
	r.role.Store(&Role{Fenced: true, Epoch: r.lastEpoch(), RouteID: -1})
	return r
}

// Start takes the configured role or joins the elections. Stop must follow, even
// after an error.
func (r *Replica) Start(ctx context.Context, addr netip.AddrPort, hooks Hooks) error {
	r.addr, r.hooks = addr, hooks
	r.lendReserve()
	if !r.Failover() && r.env.ID != protocol.MasterID {
		return r.startStaticSlave()
	}
	if !r.Standalone() {
		l, err := r.cfg.Transport.ListenStream(ctx, protocol.Listen{Node: r.env.Node(), Addr: r.cfg.HAAddr, Advertise: r.cfg.Advertise})
		if err != nil {
			return fmt.Errorf("listen for slaves: %w", err)
		}
		r.listener = &haListener{Listener: l}
		r.env.Tasks.Go(r.listener.run)
	}
	if r.Failover() {
		return r.joinElections()
	}
	return r.startStaticMaster(ctx)
}

// lendReserve lets a group that starts on a full disk elect a master and begin an epoch. Without
// those, no backlog could be consumed or given up.
func (r *Replica) lendReserve() {
	if r.Standalone() || !r.meta.KeepsUnconsumed() || !errors.Is(r.store().Err(), store.ErrDiskFull) {
		return
	}
	lent := make(chan struct{})
	r.env.Tasks.Go(func(ctx context.Context) {
		_ = r.store().WithReserve(func() error { // only the broker's stop ends the wait early
			close(lent)
			return node.Sleep(ctx, 3*min(r.cfg.LeaseExpire, time.Hour))
		})
	})
	<-lent
}

// Stop joins the broker's tasks, which may still change the role, and then those
// of the last role. No request may be running.
func (r *Replica) Stop() {
	if r.listener != nil {
		_ = r.listener.Close() // only to end its accept loop
	}
	r.env.Tasks.Stop(nil)
	r.roleTasks.Stop(nil)
}

// Persist saves the confirmed position and what else changes while the broker runs.
func (r *Replica) Persist() error {
	saved, _, _ := r.meta.Files()
	return errors.Join(r.saveStaticRun(), r.state.persist(r.dispatchedSinceElection, saved))
}

// Standalone reports whether the group is known to have no other member.
func (r *Replica) Standalone() bool { return r.cfg.GroupSize == 1 }

// GroupSize returns the number of members of the broker group, or 0 if it is unknown.
func (r *Replica) GroupSize() int { return r.cfg.GroupSize }

// Role returns the current role.
func (r *Replica) Role() *Role { return r.role.Load() }

// Failover reports whether the group elects its master.
func (r *Replica) Failover() bool { return r.cfg.Controller != nil }

// HAAddr returns the address that slaves dial, or "".
func (r *Replica) HAAddr() string {
	if r.listener == nil {
		return ""
	}
	return r.listener.Addr().String()
}

func (r *Replica) store() *store.Store { return r.storage.Store() }

func (r *Replica) lastEpoch() int64 { return r.store().LastEpoch() }

func (r *Replica) stopping() bool { return r.env.Tasks.Context().Err() != nil }

// groupStarting reports whether the cluster is still starting a group with failover. A
// slave may then learn of a master that does not serve or is not registered yet.
func (r *Replica) groupStarting() bool { return r.Failover() && !r.cfg.Controller.GroupStarted() }

// logLostPeer logs that a link to another member or the controller has failed.
func (r *Replica) logLostPeer(msg string, args ...any) {
	r.env.Log.Log(r.env.Tasks.Context(), node.LostPeerLevel(r.cfg.Closing), msg, args...)
}

// newRoleTasks returns the tasks of a role that begins.
func (r *Replica) newRoleTasks() *node.Tasks {
	r.roleTasks = node.NewTasks(r.env.Tasks.Context())
	return r.roleTasks
}

func (r *Replica) dialStream(ctx context.Context, addr string) (net.Conn, error) {
	return r.cfg.Transport.DialStream(ctx, protocol.Dial{Node: r.env.Node(), Addr: addr})
}

func (r *Replica) dialBroker(ctx context.Context, addr string) (protocol.Conn, error) {
	conn, err := r.cfg.Transport.DialBroker(ctx, protocol.Dial{Node: r.env.Node(), Addr: addr, Cluster: r.env.Cluster, Broker: r.env.Name})
	if err != nil {
		return nil, err
	}
	return protocol.FromBrokerConn(conn), nil
}
