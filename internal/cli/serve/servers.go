package serve

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/cli/conf"
	"github.com/pocketmq/pocketmq/internal/disk/abspath"
	"github.com/pocketmq/pocketmq/internal/disk/datadir"
	"github.com/pocketmq/pocketmq/internal/disk/vfs"
	"github.com/pocketmq/pocketmq/internal/faultinject/chaos"
	"github.com/pocketmq/pocketmq/internal/linkfault"
	"github.com/pocketmq/pocketmq/internal/listen"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/internal/node/startopt"
)

const (
	// shutdownLimit limits how long brokers finish sends in flight and unregister.
	shutdownLimit = 3 * time.Second
	// joinLimit limits the wait for slaves whose master is in the same process. They find
	// it through a name server, which may be down.
	joinLimit = 5 * time.Second
	joinPoll  = 5 * time.Millisecond
)

// Servers are what serve has started: a Cluster, or servers of their own.
type Servers struct {
	cluster     *pocketmq.Cluster
	nameServers []*pocketmq.NameServer
	brokers     []*pocketmq.Broker
	watches     []*registrationWatch // of brokers
	transport   pocketmq.Transport
	sharer      listen.Sharer // the TCP transport below transport
	own         *ownBroker    // nil except for a script
	links       *linkfault.Table
	locks       datadir.Locks
	chaos       *chaos.Engine // nil except for mqbroker
	port        listen.Port   // nil without -listen
	tempDir     string        // removed by stop
	stopped     chan struct{} // closed by stop
}

// startServers starts all servers, on port unless that is nil. After an error none is left running.
func startServers(ctx context.Context, f *conf.Flags, s *conf.Settings, port *listen.PortConfig, log *slog.Logger) (_ *Servers, err error) {
	run := &Servers{stopped: make(chan struct{})}
	run.setTransport(s, port)
	defer func() {
		if err != nil {
			_ = run.stop(context.WithoutCancel(ctx)) // the start's error matters more
		}
	}()
	if s.Process.Dir == "" && !s.CanBeEphemeral() {
		if run.tempDir, err = os.MkdirTemp("", "pocketmq-"); err != nil {
			return nil, err
		}
	}
	dir, transport := cmp.Or(s.Process.Dir, run.tempDir), run.transport
	if f.IsScript() {
		ctx = run.prepareScript(ctx, f, s, log)
		run.own = &ownBroker{Transport: transport}
		transport = run.own
	}
	ctx = startopt.With(ctx, func(o *startopt.Options) { o.Locks = &run.locks })
	if !s.AsCluster {
		return run, run.startEach(ctx, s, dir, transport, log)
	}
	cfg := s.ClusterConfig(dir, transport)
	cfg.Logger, cfg.OnEvent = log, s.OnEvent
	run.cluster, err = pocketmq.StartCluster(ctx, cfg)
	return run, err
}

func (run *Servers) setTransport(s *conf.Settings, port *listen.PortConfig) {
	tcp := pocketmq.TCPWith(s.TCP)
	run.transport, run.links = tcp, linksOf(tcp)
	run.sharer = tcp.(listen.Sharer)
	switch {
	case port != nil:
		run.port = run.sharer.SharePort(*port)
		run.transport = forwarded{run.port, port.Advertised}
	case s.Port.Advertised != 0:
		run.transport = forwarded{tcp, netip.AddrPortFrom(s.Advertise, s.Port.Advertised).String()}
	}
	if !s.AsCluster { // with an owner, as in a Cluster, the servers reach each other whatever they advertise
		run.transport = listen.New(run.transport, run.stopped)
	}
}

// startEach starts the servers one by one, with the directories of a Cluster.
func (run *Servers) startEach(ctx context.Context, s *conf.Settings, dir string, t pocketmq.Transport, log *slog.Logger) error {
	if err := run.lockBrokers(ctx, s, dir); err != nil {
		return err
	}
	for i, n := range s.NameServers {
		name := fmt.Sprintf("ns-%d", i)
		cfg := pocketmq.NameServerConfig{
			Name: name, Addr: n.Addr().String(), Dir: datadir.NameServer(dir, name), NotifyMinBrokerID: n.Notify,
			Transport: t, ACL: s.ACL, Credentials: s.Process.Credentials, Timings: pocketmq.Timings{BrokerScan: n.Scan}, Logger: log,
		}
		if n.KVConfig != "" {
			cfg.Dir = filepath.Dir(n.KVConfig)
		}
		server, err := pocketmq.NewNameServer(cfg)
		if err == nil {
			err = server.Start(ctx)
		}
		if err != nil {
			return err
		}
		run.nameServers = append(run.nameServers, server)
	}
	for _, b := range s.Brokers {
		registration := &registrationWatch{Transport: t}
		cfg := b.OwnConfig(datadir.Broker(dir, b.Config.Name, b.Config.ID), run.nameServerAddrs(), registration)
		cfg.ACL = s.ACL
		cfg.Credentials = s.Process.Credentials
		cfg.Logger = log
		broker, err := pocketmq.NewBroker(cfg)
		if err == nil {
			err = broker.Start(ctx)
		}
		if err != nil {
			return err
		}
		run.brokers, run.watches = append(run.brokers, broker), append(run.watches, registration)
		if err := registration.refusal(broker); err != nil {
			return err
		}
	}
	for limit := time.Now().Add(joinLimit); !run.slavesJoined() && time.Now().Before(limit); {
		if err := node.Sleep(ctx, joinPoll); err != nil {
			return err
		}
	}
	return nil
}

// lockBrokers locks the brokers' directories. Processes with different servers may share dir.
func (run *Servers) lockBrokers(ctx context.Context, s *conf.Settings, dir string) error {
	var dirs []string
	for _, b := range s.Brokers {
		own, err := abspath.Resolve(cmp.Or(b.Config.Dir, datadir.Broker(dir, b.Config.Name, b.Config.ID)))
		if err != nil {
			return err
		}
		dirs = append(dirs, own)
	}
	_, err := run.locks.Acquire(ctx, "", dirs, nil)
	return err
}

func (run *Servers) startChaos(ctx context.Context, spec chaos.Spec, note func(format string, args ...any)) error {
	if run.chaos != nil {
		note("chaos is on; repeat this run with %s=%v", conf.ChaosVariable, spec)
		return run.chaos.Set(ctx, spec)
	}
	note("chaos is on; repeat this run with -chaos %v", spec)
	return run.cluster.SetChaos(ctx, spec.String())
}

// slavesJoined reports whether each master can count on its slaves in this process.
func (run *Servers) slavesJoined() bool {
	for _, slave := range run.brokers {
		i := slices.IndexFunc(run.brokers, func(b *pocketmq.Broker) bool { return b.Name() == slave.Name() && b.ID() == 0 })
		if slave.ID() != 0 && i >= 0 && !slices.ContainsFunc(run.brokers[i].Status().Slaves, func(s pocketmq.SlaveStatus) bool {
			return s.ID == slave.ID() && s.Connected && (s.InSync || s.LagMessages > 0)
		}) {
			return false
		}
	}
	return true
}

func (run *Servers) nameServerAddrs() (addrs []string) {
	if run.cluster != nil {
		return run.cluster.NameServerAddrs()
	}
	for _, n := range run.nameServers {
		addrs = append(addrs, n.Addr())
	}
	return addrs
}

// allBrokers returns a new slice, in the order of settings.brokers.
func (run *Servers) allBrokers() []*pocketmq.Broker {
	if run.cluster != nil {
		return slices.Collect(run.cluster.Brokers())
	}
	return slices.Clone(run.brokers)
}

// stop shuts the brokers down, then the name servers. Masters go before their slaves, for
// which sends in flight may wait. A group with failover then has another master, which
// goes next.
func (run *Servers) stop(ctx context.Context) error {
	defer close(run.stopped)
	var errs []error
	if run.cluster != nil && run.cluster.Chaos().Setting != "off" { // it could restart a broker
		errs = append(errs, run.cluster.SetChaos(ctx, "off"))
	}
	if run.chaos != nil {
		run.chaos.Stop()
	}
	ctx, cancel := context.WithTimeout(ctx, shutdownLimit)
	defer cancel()
	run.locks.Keep()
	left := run.allBrokers()
	for len(left) > 0 {
		next := slices.DeleteFunc(slices.Clone(left), func(b *pocketmq.Broker) bool { return b.Role() != pocketmq.RoleMaster })
		if len(next) == 0 {
			next = left
		}
		left = slices.DeleteFunc(slices.Clone(left), func(b *pocketmq.Broker) bool { return slices.Contains(next, b) })
		errs = append(errs, node.Each(next, func(b *pocketmq.Broker) error { return b.Shutdown(ctx) }))
	}
	if run.cluster != nil {
		errs = append(errs, run.cluster.Close())
	}
	for _, n := range run.nameServers {
		errs = append(errs, n.Close())
	}
	if run.port != nil {
		errs = append(errs, run.port.Close())
	}
	errs = append(errs, run.locks.Release())
	if run.tempDir != "" {
		errs = append(errs, vfs.RemoveAll(run.tempDir))
	}
	return errors.Join(errs...)
}
