package pocketmq

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"maps"
	"os"
	"runtime/pprof"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pocketmq/pocketmq/acl"
	"github.com/pocketmq/pocketmq/internal/access"
	"github.com/pocketmq/pocketmq/internal/broker"
	"github.com/pocketmq/pocketmq/internal/broker/metadata"
	"github.com/pocketmq/pocketmq/internal/broker/replication"
	"github.com/pocketmq/pocketmq/internal/cluster/controller"
	"github.com/pocketmq/pocketmq/internal/disk/abspath"
	"github.com/pocketmq/pocketmq/internal/disk/datadir"
	"github.com/pocketmq/pocketmq/internal/disk/lastrun"
	"github.com/pocketmq/pocketmq/internal/disk/vfs"
	"github.com/pocketmq/pocketmq/internal/faultinject/chaos"
	"github.com/pocketmq/pocketmq/internal/faultinject/inject"
	"github.com/pocketmq/pocketmq/internal/listen"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/internal/node/startopt"
	"github.com/pocketmq/pocketmq/internal/rocketmq/apache"
	"github.com/pocketmq/pocketmq/internal/text/risk"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/store"
)

// Cluster is a whole cluster in one process. Safe for concurrent use.
type Cluster struct {
	cfg       ClusterConfig
	transport Transport      // of the servers; reserves their addresses
	network   *MemoryNetwork // nil with a custom Transport
	dir       string
	compacted map[string][]string // the broker groups of each of cfg.CompactedTopics
	wire      wiring
	log       *slog.Logger
	warnings  apache.Recorder
	label     string // pprof label of all its goroutines
	admin     *Admin
	life      node.Lifecycle
	ctx       context.Context // ends when Close begins
	cancel    context.CancelFunc

	unconfigured atomic.Pointer[[]broker.Unconfigured] // set before a broker starts

	turn chan struct{} // 1 slot: one change of membership at a time

	mu          sync.Mutex // guards the fields below; leaf
	servers     []*NameServer
	controllers map[string]*controller.Controller // of groups with failover
	members     []*member
	stored      []datadir.Member // found in dir at the start, or left by a failed AddGroup
	clients     []clusterClient
	unmatched   error // of CheckFaults, as Close found it
}

// wiring is what a Cluster gives its servers. It is zero for a server started alone.
type wiring struct {
	events     *emitter
	accounts   *access.Store
	faults     *inject.Faults
	chaos      *chaos.Engine
	watch      *node.Watch
	closing    <-chan struct{} // closed when the cluster begins to close
	ephemeral  bool            // the directory is temporary, so nothing is synced
	inCluster  bool            // a name server serves routes once the cluster declares it ready
	strict     bool            // ClusterConfig.Strict
	hasGroup   func(name string) bool
	clusterDir string
	locks      *datadir.Locks
	run        *lastrun.Run

	// For brokers only.
	groupSize    int                    // members of the broker group; 0 = unknown
	slaveHasLog  bool                   // the directory of one of the group's slaves holds a log
	mustRegister bool                   // the start fails unless the name servers respond
	controller   replication.Controller // nil without failover
	disk         *store.Disk
	siblings     func() []*broker.Broker // all brokers of the cluster
	unconfigured func() []broker.Unconfigured
	firstStart
}

// sharedAccounts returns the accounts of a server's Cluster, or else those of its start options. It may return nil.
func (w *wiring) sharedAccounts(options startopt.Options) *access.Process {
	if w.accounts == nil {
		return options.Accounts
	}
	return &access.Process{Store: w.accounts}
}

// clusterLabel is the pprof label that all goroutines of a cluster, and of
// clients started through it, carry.
const clusterLabel = "pocketmq-cluster"

// StartCluster starts a cluster. It returns when every broker is routable at every
// name server and every slave without a backlog is in sync. After an error nothing
// is left running. ctx limits the start only. In memory it takes no virtual time
// unless a slave has to catch up.
//
// If the previous run on ClusterConfig.Dir was in memory and had no Service, its clients have ended with it.
// The messages that they had popped are then redelivered at once, and their open transactions are checked
// as soon as a producer of the group runs. Waits that the program had requested stay. So do a
// SimpleConsumerConfig.InvisibleDuration that it has set, and a Timings.TransactionImmunity other than the default.
//
// If another cluster runs one of its brokers in ClusterConfig.Dir, it returns ErrInUse and changes nothing.
func StartCluster(ctx context.Context, cfg ClusterConfig) (*Cluster, error) {
	cfg, err := cfg.withDefaults()
	if err != nil {
		return nil, err
	}
	if err := ctx.Err(); err != nil {
		return nil, fmt.Errorf("start cluster %s: %w", cfg.Name, err)
	}
	c := &Cluster{controllers: make(map[string]*controller.Controller), cfg: cfg, dir: cfg.Dir, log: loggerOf(cfg.Logger), turn: make(chan struct{}, 1)}
	options := startopt.Of(ctx)
	c.network = networkOf(cfg.Transport)
	c.warnings.Copy = options.Warnings
	_, inMemory := cfg.Transport.(*MemoryNetwork)
	c.warnings.Embedded.Store(inMemory)
	c.life.Name = "cluster " + cfg.Name
	c.wire.inCluster = true
	c.wire.strict = cfg.Strict
	c.wire.chaos = c.newChaos()
	c.wire.hasGroup = c.hasGroup
	c.wire.unconfigured = func() []broker.Unconfigured { return *c.unconfigured.Load() }
	c.wire.locks = cmp.Or(options.Locks, new(datadir.Locks))
	if l, ok := pprof.Label(ctx, clusterLabel); ok {
		c.label = l
	} else {
		c.label = rand.Text()
	}
	if err := c.life.Start(ctx, c.open); err != nil {
		return nil, err
	}
	return c, nil
}

func (c *Cluster) open(ctx context.Context) (err error) {
	c.ctx, c.cancel = context.WithCancel(context.WithoutCancel(ctx))
	c.wire.closing = c.ctx.Done()
	c.transport = listen.New(c.cfg.Transport, c.wire.closing)
	defer func() {
		if err != nil {
			_ = c.closeAll() // the start's error matters more
		}
	}()
	if c.dir == "" {
		c.wire.ephemeral = true
		tmp, err := abspath.Resolve(os.TempDir())
		if err != nil {
			return err
		}
		if c.dir, err = os.MkdirTemp(tmp, "pocketmq-"); err != nil {
			return err
		}
	}
	if info, serr := os.Stat(c.dir); serr == nil && !info.IsDir() {
		return fmt.Errorf("%s is a file; ClusterConfig.Dir must be a directory or a path that does not exist yet", c.dir)
	}
	c.wire.clusterDir = c.dir
	shared, err := c.lockDir(ctx)
	if err != nil {
		return err
	}
	c.wire.run = c.beginRun()
	if c.stored, err = datadir.Members(c.dir); err != nil {
		return err
	}
	if c.wire.accounts, err = access.Open(startopt.Of(ctx).Accounts, c.cfg.ACL, c.cfg.Dir); err != nil {
		return err
	}
	var groups []string
	for _, g := range c.cfg.Groups {
		groups = append(groups, g.Name)
	}
	if c.compacted, err = datadir.PlaceCompacted(c.dir, c.wire.ephemeral, c.cfg.CompactedTopics, groups, c.stored); err != nil {
		return err
	}
	return c.do(ctx, func(ctx context.Context) error {
		c.wire.events = newEmitter(c.cfg.OnEvent)
		c.wire.faults = &inject.Faults{}
		c.announce(true)
		c.wire.watch = &node.Watch{}
		for i := range c.cfg.NameServers {
			addr := entryOr(c.cfg.NameServerAddrs, int64(i), "")
			if _, err := c.startNameServer(ctx, i, addr); err != nil {
				return err
			}
		}
		if err := c.startGroups(ctx, c.cfg.Groups, metadata.Inherited{}); err != nil {
			return err
		}
		for i := range c.cfg.NameServers {
			c.NameServer(i).run.Load().Ready()
		}
		if shared {
			c.nodeLog(c.cfg.Name).Warn("another cluster uses the data directory, and both write its shared files: give each its own directory", "dir", c.dir,
				risk.Unprotected())
		}
		c.reportUnconfigured()
		admin, err := NewAdmin(AdminConfig{
			Cluster: c.cfg.Name, NameServers: c.NameServerAddrs(), Transport: c.cfg.Transport, Credentials: c.cfg.Credentials, Logger: c.cfg.Logger,
			Timeout: defaultAdminTimeout + c.longestElection(),
		})
		if err != nil {
			return err
		}
		c.admin = admin
		return admin.Start(ctx)
	})
}

// lockDir precedes every use of the directory. shared means that a cluster with other brokers runs there.
func (c *Cluster) lockDir(ctx context.Context) (shared bool, _ error) {
	if c.wire.ephemeral {
		return false, nil
	}
	if err := datadir.CheckComplete(c.dir); err != nil {
		return false, err
	}
	var brokers []string
	for _, g := range c.cfg.Groups {
		for id := range int64(1 + g.Slaves) {
			brokers = append(brokers, c.memberDir(g, id))
		}
	}
	var onWait func(error)
	if c.cfg.WaitForDir {
		onWait = func(refusal error) { c.log.Info("waiting for the directory", "reason", refusal) }
	}
	return c.wire.locks.Acquire(ctx, c.dir, brokers, onWait)
}

func (c *Cluster) reportUnconfigured() {
	for _, u := range c.Status().Unconfigured {
		name := node.BrokerName(u.Group, u.ID)
		if !c.isConsumed(u) {
			c.nodeLog(name).Warn("the data directory holds a broker that is not configured, so its messages are not served: "+
				"configure it again until they are consumed, and then remove its directory", "dir", u.Dir, risk.Stalled())
		}
		c.wire.events.emit(name, func(b EventBase) Event { return UnconfiguredBrokerFound{b, u} })
	}
}

// nodeLog returns the logger for the cluster's own warnings about a node.
func (c *Cluster) nodeLog(name string) *slog.Logger {
	return c.wire.events.withRisks(name, c.log.With("node", name))
}

// do runs f with the cluster's label on every goroutine that it starts.
func (c *Cluster) do(ctx context.Context, f func(context.Context) error) (err error) {
	pprof.Do(ctx, pprof.Labels(clusterLabel, c.label), func(ctx context.Context) { err = f(ctx) })
	return err
}

// change runs f exclusively of other membership changes. Close cancels it.
func (c *Cluster) change(ctx context.Context, f func(context.Context) error) error {
	return c.whileOpen(ctx, func(ctx context.Context) error {
		select {
		case c.turn <- struct{}{}:
		case <-ctx.Done():
			return ctx.Err()
		}
		defer func() { <-c.turn }()
		if err := c.life.Check(); err != nil {
			return err
		}
		return c.do(ctx, f)
	})
}

// closedOr is err, or ErrClosed when the cluster closed meanwhile.
func (c *Cluster) closedOr(err error) error {
	if err != nil && c.ctx.Err() != nil {
		return c.life.ErrClosed()
	}
	return err
}

// whileOpen runs f with a context that Close ends.
func (c *Cluster) whileOpen(ctx context.Context, f func(context.Context) error) error {
	if err := c.life.Check(); err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(c.ctx, cancel)()
	return c.closedOr(f(ctx))
}

// Status returns a snapshot. It does not block.
func (c *Cluster) Status() ClusterStatus {
	var st ClusterStatus
	c.mu.Lock()
	stored := c.stored
	c.mu.Unlock()
	for _, m := range stored {
		if c.member(m.Group, m.ID) == nil {
			st.Unconfigured = append(st.Unconfigured, UnconfiguredBroker(m))
		}
	}
	for _, r := range c.wire.events.risks.All() {
		st.Risks = append(st.Risks, MessagesAtRisk{EventBase{Time: r.Time, Node: r.Node}, r.Kind, r.Text})
	}
	return st
}

// NameServerAddrs returns the addresses of the name servers.
func (c *Cluster) NameServerAddrs() []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	addrs := make([]string, len(c.servers))
	for i, s := range c.servers {
		addrs[i] = s.Addr()
	}
	return addrs
}

// Transport returns the Transport that the servers use.
func (c *Cluster) Transport() Transport { return c.cfg.Transport }

// NameServer returns name server i, counted from 0, or nil if there is none.
// After a restart it is the new instance.
func (c *Cluster) NameServer(i int) *NameServer {
	c.mu.Lock()
	defer c.mu.Unlock()
	if i < 0 || i >= len(c.servers) {
		return nil
	}
	return c.servers[i]
}

// Broker returns a broker by its group and ID, or nil if there is none. After a
// restart it is the new instance.
func (c *Cluster) Broker(group string, id int64) *Broker {
	if m := c.member(group, id); m != nil {
		c.mu.Lock()
		defer c.mu.Unlock()
		return m.broker
	}
	return nil
}

// Brokers yields all brokers, including killed ones, in the order of their groups.
func (c *Cluster) Brokers() iter.Seq[*Broker] {
	return func(yield func(*Broker) bool) {
		c.mu.Lock()
		var all []*Broker
		for _, m := range c.members {
			if m.broker != nil {
				all = append(all, m.broker)
			}
		}
		c.mu.Unlock()
		for _, b := range all {
			if !yield(b) {
				return
			}
		}
	}
}

func (c *Cluster) member(group string, id int64) *member {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, m := range c.members {
		if m.group == group && m.id == id {
			return m
		}
	}
	return nil
}

func (c *Cluster) hasGroup(name string) bool { return c.member(name, protocol.MasterID) != nil }

// longestElection returns how long a configured broker group may lack a master after a crash.
func (c *Cluster) longestElection() (longest time.Duration) {
	for _, g := range c.cfg.Groups {
		if t := g.Config.Timings.over(c.cfg.Timings); g.Config.Failover {
			longest = max(longest, min(t.LeaseExpire, time.Hour)+2*min(t.LeaseRenew, time.Hour))
		}
	}
	return longest
}

// Admin returns the cluster's Admin; it is closed with the cluster. Its timeout is 5 s, plus the
// time of an election if the cluster was started with failover.
func (c *Cluster) Admin() *Admin { return c.admin }

// Shutdown lets consumers finish their handlers and producers their sends, until ctx
// ends, and then calls [Cluster.Close]. A handler that ignores its cancellation therefore
// delays it beyond ctx, by up to ConsumerConfig.CloseTimeout.
func (c *Cluster) Shutdown(ctx context.Context) error {
	if err := c.life.Check(); err != nil {
		return c.Close()
	}
	clients := c.startedClients()
	drain := func(consumers bool) error {
		return node.Each(clients, func(cl clusterClient) error {
			if (cl.consumer != nil) != consumers {
				return nil
			}
			return cl.shutdown(ctx)
		})
	}
	err := errors.Join(drain(true), drain(false))
	return cmp.Or(err, c.Close())
}

// Close closes the clients started through the cluster, then the brokers, then the
// name servers, and unlocks the directory or removes a temporary one. It returns when all goroutines
// have exited, with the joined errors, including the consumers' ErrHandlersRunning.
// Killed brokers count as closed.
func (c *Cluster) Close() error {
	return c.life.Close(func() error {
		c.cancel()
		c.turn <- struct{}{} // a change in progress was cancelled
		defer func() { <-c.turn }()
		c.warnOfUnknownNames()
		defer c.reportUnmatched()
		return c.closeAll()
	}, func() error { return errors.Join(c.closeClients(), c.wire.events.close()) })
}

// closeClients closes all clients concurrently. A repeated call waits again for
// handlers that had not returned.
func (c *Cluster) closeClients() error {
	return node.Each(c.startedClients(), func(cl clusterClient) error { return cl.close() })
}

func (c *Cluster) closeAll() error {
	c.cancel()
	c.announce(false)
	c.wire.chaos.Stop()
	c.wire.locks.Keep()
	c.mu.Lock()
	members := slices.Clone(c.members)
	servers := slices.Clone(c.servers)
	controllers := maps.Clone(c.controllers)
	c.mu.Unlock()
	for _, m := range members {
		m.disk.Slow(0)
		m.disk.Full(false)
	}
	for _, s := range servers {
		s.run.Load().Gate().Resume() // or the clients would wait for it
	}
	errs := []error{c.closeClients()}
	if c.admin != nil {
		errs = append(errs, c.admin.Close())
	}
	for _, ctl := range controllers {
		ctl.Stop()
	}
	var masters, slaves []*Broker
	for b := range c.Brokers() {
		if b.Role() == RoleMaster {
			masters = append(masters, b)
		} else {
			slaves = append(slaves, b)
		}
	}
	errs = append(errs, node.Each(masters, c.closeBroker), node.Each(slaves, c.closeBroker))
	for _, s := range servers {
		errs = append(errs, s.Close())
	}
	if c.network != nil {
		c.network.release()
	}
	c.wire.run.End()
	errs = append(errs, c.wire.events.close(), c.wire.locks.Release())
	if c.wire.ephemeral {
		errs = append(errs, vfs.RemoveAll(c.dir))
	}
	return errors.Join(errs...)
}

func (c *Cluster) closeBroker(b *Broker) error {
	if b.life.Check() != nil { // killed, or closed by its user: that call returned the error
		_ = b.Close()
		return nil
	}
	if c.wire.ephemeral {
		return b.stop((*broker.Broker).Discard)
	}
	return b.Close()
}

// Credentials returns the credentials of the cluster's servers and its Admin, which have
// every permission. They are zero unless ClusterConfig has an ACL or Credentials.
func (c *Cluster) Credentials() acl.Credentials { return c.cfg.Credentials }
