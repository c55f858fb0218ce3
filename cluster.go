package pocketmq

import (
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
	"strings"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/pocketmq/pocketmq/acl"
	"github.com/pocketmq/pocketmq/internal/abspath"
	"github.com/pocketmq/pocketmq/internal/broker"
	"github.com/pocketmq/pocketmq/internal/broker/replication"
	"github.com/pocketmq/pocketmq/internal/client"
	"github.com/pocketmq/pocketmq/internal/consume"
	"github.com/pocketmq/pocketmq/internal/controller"
	"github.com/pocketmq/pocketmq/internal/datadir"
	"github.com/pocketmq/pocketmq/internal/inject"
	"github.com/pocketmq/pocketmq/internal/listen"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/store"
)

// ClusterConfig configures a Cluster. The zero value is one name server and one
// broker, connected in memory, with a temporary directory. StartCluster copies it.
type ClusterConfig struct {
	Name            string   // ["DefaultCluster"]
	NameServers     int      // how many [1]
	NameServerAddrs []string // their addresses; nil = chosen by the Transport
	// NameServerUpdatableKeys is NameServerConfig.UpdatableKeys of every name server.
	NameServerUpdatableKeys []string
	Groups                  []BrokerGroup // nil = one group "broker-a"
	// Topics maps topic names to the queue count on each broker group. They exist
	// when StartCluster returns; see BrokerConfig.Topics.
	Topics map[string]int
	// CompactedTopics is Topics for compacted topics; see TopicConfig.Compacted.
	CompactedTopics map[string]int

	// Dir is the data directory. Brokers use <Dir>/<group>-<id>, name servers
	// <Dir>/namesrv/ns-<number>. StartCluster resolves a relative path. With "" the
	// cluster is ephemeral: it never syncs, and Close removes its temporary directory.
	Dir string

	// ACL turns on access control at every server: a request is denied unless an account
	// may make it. Clients need Credentials, also those started through the cluster.
	ACL *acl.Config
	// Credentials are what the members and Cluster.Admin sign with. They are added to ACL as
	// an admin account [a random one]. Set them if servers outside the cluster join it.
	Credentials acl.Credentials

	Transport Transport    // nil = a new InMemory(); the cluster does not close it
	Timings   Timings      // of all servers, and of clients started through the cluster
	Logger    *slog.Logger // nil = silent
	OnEvent   func(Event)  // receives the events of the same servers and clients
}

// BrokerGroup describes a broker group: a master, with id 0, and its slaves.
type BrokerGroup struct {
	Name   string
	Slaves int      // how many [0]; their ids count from 1
	Addrs  []string // by broker id; those that are missing are chosen by the Transport
	// Dirs and HAAddrs set BrokerConfig.Dir and HAAddr by broker ID; missing and empty
	// entries take the default. Dirs needs ClusterConfig.Dir, and HAAddrs needs Slaves.
	Dirs, HAAddrs []string
	// Config is what every member shares. Name, ID, Cluster, Addr, HAAddr, Dir,
	// NameServers, Transport, ACL, Credentials and OnEvent belong to the cluster and are
	// refused. Fields of Timings and Logger, when set, replace the cluster's. Topics are added
	// to the cluster's. AdvertiseAddr is a host without a port: each member has its own.
	Config BrokerConfig
}

// Cluster is a whole cluster in one process. Safe for concurrent use.
type Cluster struct {
	cfg       ClusterConfig
	transport Transport      // of the servers; reserves their addresses
	network   *MemoryNetwork // nil with a custom Transport
	dir       string
	stored    []datadir.Member // found in dir at the start
	wire      wiring
	log       *slog.Logger
	label     string // pprof label of all its goroutines
	admin     *Admin
	life      node.Lifecycle
	ctx       context.Context // ends when Close begins
	cancel    context.CancelFunc

	turn chan struct{} // 1 slot: one change of membership at a time

	mu          sync.Mutex // guards the fields below; leaf
	servers     []*NameServer
	controllers map[string]*controller.Controller // of groups with failover
	members     []*member
	clients     []clusterClient
	unmatched   error // of CheckFaults, as Close found it
}

// wiring is what a Cluster gives its servers. It is zero for a server started alone.
type wiring struct {
	events    *emitter
	faults    *inject.Faults
	watch     *node.Watch
	closing   <-chan struct{} // closed when the cluster begins to close
	ephemeral bool            // the directory is temporary, so nothing is synced
	inCluster bool            // a name server serves routes once the cluster declares it ready

	// For brokers only.
	groupSize    int                    // members of the broker group; 0 = unknown
	slaveHasLog  bool                   // the directory of one of the group's slaves holds a log
	mustRegister bool                   // the start fails unless the name servers respond
	controller   replication.Controller // nil without failover
	disk         *store.Disk
}

// member is one broker across restarts.
type member struct {
	group     string
	id        int64
	groupSize int // members of its group
	cfg       BrokerConfig
	disk      store.Disk // injected disk faults
	broker    *Broker    // the latest instance
}

// clusterClient is a client that was started through the cluster.
type clusterClient struct {
	life     *node.Lifecycle
	consumer *consume.Consumer // nil for other clients
	close    func() error
	shutdown func(context.Context) error
	client   func() *client.Client
}

// clusterLabel is the pprof label that all goroutines of a cluster, and of
// clients started through it, carry.
const clusterLabel = "pocketmq-cluster"

// StartCluster starts a cluster. It returns when every broker is routable at every
// name server and every slave without a backlog is in sync. After an error nothing
// is left running. ctx limits the start only. In memory it takes no virtual time
// unless a slave has to catch up.
func StartCluster(ctx context.Context, cfg ClusterConfig) (*Cluster, error) {
	cfg, err := cfg.withDefaults()
	if err != nil {
		return nil, err
	}
	if err := ctx.Err(); err != nil {
		return nil, fmt.Errorf("start cluster %s: %w", cfg.Name, err)
	}
	c := &Cluster{controllers: make(map[string]*controller.Controller), cfg: cfg, dir: cfg.Dir, log: loggerOf(cfg.Logger), turn: make(chan struct{}, 1)}
	c.network = networkOf(cfg.Transport)
	c.life.Name, c.wire.inCluster = "cluster "+cfg.Name, true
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
		return fmt.Errorf("%s is a file; ClusterConfig.Dir needs a folder, or a name to make one of", c.dir)
	}
	if c.stored, err = datadir.Members(c.dir); err != nil {
		return err
	}
	return c.do(ctx, func(ctx context.Context) error {
		c.wire.events, c.wire.faults, c.wire.watch = newEmitter(c.cfg.OnEvent), &inject.Faults{}, &node.Watch{}
		for i := range c.cfg.NameServers {
			addr := ""
			if len(c.cfg.NameServerAddrs) > 0 {
				addr = c.cfg.NameServerAddrs[i]
			}
			if _, err := c.startNameServer(ctx, i, addr); err != nil {
				return err
			}
		}
		if err := c.startGroups(ctx, c.cfg.Groups); err != nil {
			return err
		}
		for i := range c.cfg.NameServers {
			c.NameServer(i).run.Load().Ready()
		}
		c.reportUnconfigured()
		admin, err := NewAdmin(AdminConfig{Cluster: c.cfg.Name, NameServers: c.NameServerAddrs(), Transport: c.cfg.Transport, Credentials: c.cfg.Credentials, Logger: c.cfg.Logger})
		if err != nil {
			return err
		}
		c.admin = admin
		return admin.Start(ctx)
	})
}

func (c *Cluster) reportUnconfigured() {
	for _, u := range c.Status().Unconfigured {
		name := node.BrokerName(u.Group, u.ID)
		c.log.Warn("the data directory holds a broker that is not configured, so its messages are not served: configure it again, or remove its directory", "node", name, "dir", u.Dir)
		c.wire.events.emit(name, func(b EventBase) Event { return UnconfiguredBrokerFound{b, u} })
	}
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

func (c *Cluster) startNameServer(ctx context.Context, i int, addr string) (*NameServer, error) {
	name := fmt.Sprintf("ns-%d", i)
	s, err := newNameServer(NameServerConfig{
		Name: name, Addr: addr, Dir: datadir.NameServer(c.dir, name), NotifyMinBrokerID: true, UpdatableKeys: c.cfg.NameServerUpdatableKeys,
		Transport: c.transport, ACL: c.cfg.ACL, Credentials: c.cfg.Credentials, Timings: c.cfg.Timings, Logger: c.cfg.Logger,
	}, c.wire)
	if err != nil {
		return nil, err
	}
	if err := s.Start(ctx); err != nil {
		return nil, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if i < len(c.servers) {
		c.servers[i] = s
	} else {
		c.servers = append(c.servers, s)
	}
	return s, nil
}

// startGroups starts the groups concurrently. Without failover each master starts
// first, so that its slaves find it at once.
func (c *Cluster) startGroups(ctx context.Context, gs []BrokerGroup) error {
	eg, ctx := errgroup.WithContext(ctx)
	for _, g := range gs {
		members := make([]*member, 0, 1+g.Slaves)
		for id := range int64(1 + g.Slaves) {
			members = append(members, &member{group: g.Name, id: id, groupSize: 1 + g.Slaves, cfg: c.memberConfig(g, id)})
		}
		c.mu.Lock()
		c.members = append(c.members, members...)
		c.mu.Unlock()
		eg.Go(func() error {
			start := func(m *member) error { return c.startMember(ctx, m, true) }
			if g.Config.Failover {
				if err := c.startController(ctx, g); err != nil {
					return err
				}
				if err := node.Each(members, start); err != nil {
					return err
				}
				defer c.controllerOf(g.Name).SetGroupStarted()
				return c.awaitGroup(ctx, g)
			}
			if err := start(members[0]); err != nil {
				return err
			}
			if err := node.Each(members[1:], start); err != nil {
				return err
			}
			return c.awaitSlaves(ctx, g)
		})
	}
	return eg.Wait()
}

func (c *Cluster) memberConfig(g BrokerGroup, id int64) BrokerConfig {
	cfg := g.Config
	cfg.Cluster, cfg.Name, cfg.ID = c.cfg.Name, g.Name, id
	cfg.Addr, cfg.HAAddr = entryOr(g.Addrs, id, ""), entryOr(g.HAAddrs, id, "")
	cfg.Dir = entryOr(g.Dirs, id, datadir.Broker(c.dir, g.Name, id))
	cfg.NameServers = c.NameServerAddrs()
	cfg.Transport, cfg.ACL, cfg.Credentials = c.transport, c.cfg.ACL, c.cfg.Credentials
	cfg.Timings = cfg.Timings.over(c.cfg.Timings)
	if cfg.Logger == nil {
		cfg.Logger = c.cfg.Logger
	}
	cfg.Topics = mergeTopics(c.cfg.Topics, cfg.Topics)
	cfg.CompactedTopics = mergeTopics(c.cfg.CompactedTopics, cfg.CompactedTopics)
	return cfg
}

// mergeTopics returns the topics of both maps, each with the higher queue count.
func mergeTopics(a, b map[string]int) map[string]int {
	topics := make(map[string]int, len(a)+len(b))
	for _, m := range []map[string]int{a, b} {
		for name, n := range m {
			topics[name] = max(topics[name], n)
		}
	}
	return topics
}

// startMember starts a new instance of m. It must become routable at every running
// name server or, unless everywhere is set, at one of them.
func (c *Cluster) startMember(ctx context.Context, m *member, everywhere bool) error {
	m.disk.Release() // the previous instance may have stopped while paused
	w := c.wire
	w.groupSize, w.disk = m.groupSize, &m.disk
	for id := int64(1); id < int64(m.groupSize); id++ {
		w.slaveHasLog = w.slaveHasLog || datadir.HasLog(c.member(m.group, id).cfg.Dir)
	}
	if m.cfg.Failover {
		w.controller = c.controllerOf(m.group)
	}
	w.mustRegister = !m.cfg.Failover && (everywhere || len(m.cfg.NameServers) == 1)
	b, err := newBroker(m.cfg, w)
	if err != nil {
		return err
	}
	_, err = os.Stat(m.cfg.Dir)
	fresh := os.IsNotExist(err)
	if err := b.Start(ctx); err != nil {
		if fresh { // a half-created directory would block the next start
			err = errors.Join(err, os.RemoveAll(m.cfg.Dir))
		}
		return err
	}
	missing, running := c.notRoutable(b)
	if !m.cfg.Failover && len(missing) > 0 && (everywhere || len(missing) == running) {
		_ = b.Close() // the start's error matters more
		return fmt.Errorf("%s did not get through to %s: %w", b.life.Name, strings.Join(missing, ", "), ErrUnreachable)
	}
	defer c.wire.watch.Changed(node.Roles)
	c.mu.Lock()
	defer c.mu.Unlock()
	m.broker = b
	return nil
}

// notRoutable names the running name servers that do not know b.
func (c *Cluster) notRoutable(b *Broker) (missing []string, running int) {
	c.mu.Lock()
	servers := slices.Clone(c.servers)
	c.mu.Unlock()
	for _, s := range servers {
		if s.life.Check() != nil {
			continue
		}
		running++
		if !slices.ContainsFunc(s.Status().Brokers, func(l BrokerLive) bool { return l.Addr == b.Addr() && l.Name == b.Name() }) {
			missing = append(missing, s.Name())
		}
	}
	return missing, running
}

// Status returns a snapshot. It does not block.
func (c *Cluster) Status() ClusterStatus {
	var st ClusterStatus
	for _, m := range c.stored {
		if c.member(m.Group, m.ID) == nil {
			st.Unconfigured = append(st.Unconfigured, UnconfiguredBroker(m))
		}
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

// Transport returns the Transport that the members use.
func (c *Cluster) Transport() Transport { return c.cfg.Transport }

// NameServer returns name server i, counted from 0; nil when there is none.
// After a restart it is the new instance.
func (c *Cluster) NameServer(i int) *NameServer {
	c.mu.Lock()
	defer c.mu.Unlock()
	if i < 0 || i >= len(c.servers) {
		return nil
	}
	return c.servers[i]
}

// Broker returns a member by group and id, nil when there is none. After a
// restart it is the new instance.
func (c *Cluster) Broker(group string, id int64) *Broker {
	if m := c.member(group, id); m != nil {
		c.mu.Lock()
		defer c.mu.Unlock()
		return m.broker
	}
	return nil
}

// Brokers yields all members, killed ones too, in the order of their groups.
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

// Admin returns the cluster's Admin; it is closed with the cluster.
func (c *Cluster) Admin() *Admin { return c.admin }

// StartProducer starts a producer of this cluster; it is closed with the
// cluster. NameServers, Transport, Timings and Logger are filled in where they
// are not set.
func (c *Cluster) StartProducer(ctx context.Context, cfg ProducerConfig) (*Producer, error) {
	c.fillIn(&cfg.NameServers, &cfg.Transport, &cfg.Timings, &cfg.Logger)
	p, err := newProducer(cfg, c.wire.events, c.wire.faults)
	if err != nil {
		return nil, err
	}
	if err := c.startClient(ctx, p.Start, clusterClient{
		life: &p.impl.Life, close: p.Close, shutdown: p.Shutdown, client: p.impl.Client,
	}); err != nil {
		return nil, err
	}
	return p, nil
}

// StartConsumer starts a consumer of this cluster; see StartProducer.
func (c *Cluster) StartConsumer(ctx context.Context, cfg ConsumerConfig) (*Consumer, error) {
	c.fillIn(&cfg.NameServers, &cfg.Transport, &cfg.Timings, &cfg.Logger)
	co, err := newConsumer(cfg, c.wire.events)
	if err != nil {
		return nil, err
	}
	if err := c.startClient(ctx, co.Start, consumerClient(&co.impl)); err != nil {
		return nil, err
	}
	return co, nil
}

// StartPullConsumer starts a pull consumer of this cluster; see StartProducer.
func (c *Cluster) StartPullConsumer(ctx context.Context, cfg PullConsumerConfig) (*PullConsumer, error) {
	c.fillIn(&cfg.NameServers, &cfg.Transport, &cfg.Timings, &cfg.Logger)
	co, err := newPullConsumer(cfg, c.wire.events)
	if err != nil {
		return nil, err
	}
	if err := c.startClient(ctx, co.Start, consumerClient(&co.impl)); err != nil {
		return nil, err
	}
	return co, nil
}

// StartSimpleConsumer starts a simple consumer of this cluster; see StartProducer.
func (c *Cluster) StartSimpleConsumer(ctx context.Context, cfg SimpleConsumerConfig) (*SimpleConsumer, error) {
	c.fillIn(&cfg.NameServers, &cfg.Transport, &cfg.Timings, &cfg.Logger)
	co, err := newSimpleConsumer(cfg, c.wire.events)
	if err != nil {
		return nil, err
	}
	if err := c.startClient(ctx, co.Start, consumerClient(&co.impl)); err != nil {
		return nil, err
	}
	return co, nil
}

func consumerClient(c *consume.Consumer) clusterClient {
	return clusterClient{life: &c.Life, consumer: c, close: c.Close, shutdown: c.Shutdown, client: c.Client}
}

// StartTable starts a table of this cluster; see StartProducer.
func (c *Cluster) StartTable(ctx context.Context, cfg TableConfig) (*Table, error) {
	c.fillIn(&cfg.NameServers, &cfg.Transport, &cfg.Timings, &cfg.Logger)
	t, err := newTable(cfg, c.wire.events)
	if err != nil {
		return nil, err
	}
	if err := c.startClient(ctx, t.Start, clusterClient{
		life: &t.impl.Life, close: t.Close, shutdown: func(context.Context) error { return t.Close() }, client: t.impl.Client,
	}); err != nil {
		return nil, err
	}
	return t, nil
}

func (c *Cluster) fillIn(servers *[]string, tr *Transport, t *Timings, l **slog.Logger) {
	if len(*servers) == 0 {
		*servers = c.NameServerAddrs()
	}
	if *tr == nil {
		*tr = c.cfg.Transport
	}
	*t = t.over(c.cfg.Timings)
	if *l == nil {
		*l = c.cfg.Logger
	}
}

func (c *Cluster) startClient(ctx context.Context, start func(context.Context) error, cl clusterClient) error {
	if err := c.whileOpen(ctx, func(ctx context.Context) error { return c.do(ctx, start) }); err != nil {
		return err
	}
	c.mu.Lock()
	if c.ctx.Err() == nil { // else Close has already copied the list
		c.clients = slices.DeleteFunc(c.clients, func(o clusterClient) bool { return o.life.State() == node.Closed })
		c.clients = append(c.clients, cl)
		c.mu.Unlock()
		for _, addr := range c.NameServerAddrs() { // those added while it started
			cl.client().AddNameServer(addr)
		}
		return nil
	}
	c.mu.Unlock()
	_ = cl.close() // the caller never sees this client
	return c.life.ErrClosed()
}

// AddGroup starts another broker group. It returns when the group is routable
// at every name server. A name that is taken is ErrInvalidConfig. After an error no
// member of it runs, and the call may be repeated.
func (c *Cluster) AddGroup(ctx context.Context, g BrokerGroup) error {
	p := configErrors{what: "BrokerGroup"}
	g = c.cfg.checkGroup(&p, g)
	if c.hasGroup(g.Name) {
		p.add("the cluster has a group %q already", g.Name)
	}
	if err := p.err(); err != nil {
		return err
	}
	return c.change(ctx, func(ctx context.Context) error {
		if c.hasGroup(g.Name) {
			return fmt.Errorf("%w: the cluster has a group %q already", ErrInvalidConfig, g.Name)
		}
		if err := c.startGroups(ctx, []BrokerGroup{g}); err != nil {
			return errors.Join(err, c.dropGroup(g.Name))
		}
		return nil
	})
}

// dropGroup removes a group that failed to start. Its directories stay, because a
// member may already have acknowledged messages.
func (c *Cluster) dropGroup(name string) error {
	started := slices.DeleteFunc(slices.Collect(c.Brokers()), func(b *Broker) bool { return b.Name() != name })
	c.mu.Lock()
	c.members = slices.DeleteFunc(c.members, func(m *member) bool { return m.group == name })
	ctl := c.controllers[name]
	delete(c.controllers, name)
	c.mu.Unlock()
	if ctl != nil {
		ctl.Stop()
	}
	return node.Each(started, (*Broker).Close)
}

// AddNameServer starts another name server. It returns when every running
// broker has registered there and every client of the cluster knows it; when a
// broker can't, nothing is added.
func (c *Cluster) AddNameServer(ctx context.Context) error {
	return c.change(ctx, func(ctx context.Context) error {
		c.mu.Lock()
		i := len(c.servers)
		c.mu.Unlock()
		s, err := c.startNameServer(ctx, i, "")
		if err != nil {
			return err
		}
		c.mu.Lock()
		members := slices.Clone(c.members)
		for _, m := range members {
			m.cfg.NameServers = append(slices.Clone(m.cfg.NameServers), s.Addr())
		}
		c.mu.Unlock()
		var errs []error
		for _, m := range members {
			if b := c.Broker(m.group, m.id); b != nil && b.life.Check() == nil {
				errs = append(errs, b.run.Load().Registrar().Add(ctx, s.Addr()))
			}
		}
		if err := errors.Join(errs...); err != nil {
			return errors.Join(err, c.dropNameServer(s, members))
		}
		c.publishNameServer(s)
		return nil
	})
}

// publishNameServer lets a name server serve routes, and the cluster's clients use it at once.
func (c *Cluster) publishNameServer(s *NameServer) {
	s.run.Load().Ready()
	c.mu.Lock()
	clients := slices.Clone(c.clients)
	c.mu.Unlock()
	for _, cl := range clients {
		if cl.life.Check() == nil {
			cl.client().AddNameServer(s.Addr())
		}
	}
	c.admin.client.AddNameServer(s.Addr())
}

// dropNameServer removes a name server at which some broker could not register.
func (c *Cluster) dropNameServer(s *NameServer, members []*member) error {
	c.mu.Lock()
	c.servers = slices.DeleteFunc(c.servers, func(o *NameServer) bool { return o == s })
	for _, m := range members {
		m.cfg.NameServers = slices.DeleteFunc(slices.Clone(m.cfg.NameServers), func(a string) bool { return a == s.Addr() })
	}
	c.mu.Unlock()
	for _, m := range members {
		if b := c.Broker(m.group, m.id); b != nil && b.life.Check() == nil {
			b.run.Load().Registrar().Remove(s.Addr())
		}
	}
	return s.Close()
}

// Shutdown lets consumers finish their handlers and producers their sends, until ctx
// ends, and then closes.
func (c *Cluster) Shutdown(ctx context.Context) error {
	if err := c.life.Check(); err != nil {
		return c.Close()
	}
	c.mu.Lock()
	clients := slices.Clone(c.clients)
	c.mu.Unlock()
	drain := func(consumers bool) error {
		return node.Each(clients, func(cl clusterClient) error {
			if (cl.consumer != nil) != consumers {
				return nil
			}
			return cl.shutdown(ctx)
		})
	}
	err := errors.Join(drain(true), drain(false))
	if cerr := c.Close(); err == nil {
		err = cerr
	}
	return err
}

// Close closes the clients started through the cluster, then the brokers, then the
// name servers, and removes a temporary directory. It returns when all goroutines
// have exited, with the joined errors, including the consumers' ErrHandlersRunning.
// Killed members count as closed.
func (c *Cluster) Close() error {
	return c.life.Close(func() error {
		c.cancel()
		c.turn <- struct{}{} // a change in progress was cancelled
		defer func() { <-c.turn }()
		defer c.reportUnmatched()
		return c.closeAll()
	}, func() error { return errors.Join(c.closeClients(), c.wire.events.close()) })
}

// closeClients closes all clients concurrently. A repeated call waits again for
// handlers that had not returned.
func (c *Cluster) closeClients() error {
	c.mu.Lock()
	clients := slices.Clone(c.clients)
	c.mu.Unlock()
	return node.Each(clients, func(cl clusterClient) error { return cl.close() })
}

func (c *Cluster) closeAll() error {
	c.cancel()
	c.mu.Lock()
	members, servers, controllers := slices.Clone(c.members), slices.Clone(c.servers), maps.Clone(c.controllers)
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
	errs = append(errs, c.wire.events.close())
	if c.wire.ephemeral {
		errs = append(errs, os.RemoveAll(c.dir))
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
