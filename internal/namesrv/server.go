package namesrv

import (
	"context"
	"log/slog"
	"net/netip"
	"sync/atomic"
	"time"

	"github.com/pocketmq/pocketmq/internal/access"
	"github.com/pocketmq/pocketmq/internal/faultinject/inject"
	"github.com/pocketmq/pocketmq/internal/namesrv/kvconfig"
	"github.com/pocketmq/pocketmq/internal/namesrv/routetable"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/protocol"
)

// Config is a validated pocketmq.NameServerConfig.
type Config struct {
	Name, Addr        string
	Dir               string // "" = the KV configuration is not persisted
	ListFile          string // of the list of broker groups; "" = likewise
	NoSync            bool
	NotifyMinBrokerID bool
	ScanDelay, Scan   time.Duration // before the first expiry scan, and between scans
	UpdatableKeys     []string      // a subset of the function's
	AwaitReady        bool          // requests about routes wait until Ready is called
	Strict            bool          // apache.OldTemplate gets no route
	Exclusive         bool          // a second broker with the name and ID of a connected one is refused

	Embedded func(group string) bool // reports the broker groups of its Cluster; nil outside one

	Transport protocol.Transport
	Access    *access.Policy // nil = no access control
	Faults    *inject.Faults // may be nil
	Log       *slog.Logger
	Events    Events
	Closing   <-chan struct{} // closed when its cluster begins to close; may be nil
}

// Events receives the name server's events. Its methods must not block.
type Events interface {
	BrokerRegistered(name string, id int64, addr string)
	BrokerExpired(name string, id int64, addr, reason string)
	RoutesChanged(topics []string)
}

// Server is a running name server.
type Server struct {
	cfg      Config
	table    *routetable.Table
	kv       *kvconfig.Table
	list     groupList
	mux      node.Mux
	measured node.Requests
	settings *liveSettings
	gate     inject.Gate
	tasks    *node.Tasks
	listener protocol.Listener
	minIDs   minIDNotices
	warmup   *warmup

	lastSession  atomic.Uint64
	requests     atomic.Int64
	routeChanges atomic.Int64
	joined, lost atomic.Int64 // brokers
	stopping     atomic.Bool  // sessions that end from now on do not expire their brokers
}

// Start loads the stored state and listens. ctx limits the start only.
func Start(ctx context.Context, cfg Config) (_ *Server, err error) {
	s := &Server{cfg: cfg, table: routetable.New(), mux: node.Mux{}, settings: newSettings(cfg)}
	s.table.Exclusive = cfg.Exclusive
	if s.kv, err = openKV(cfg); err != nil {
		return nil, err
	}
	if err := s.list.open(cfg); err != nil {
		return nil, err
	}
	s.warmup = newWarmup(cfg.AwaitReady)
	s.handleBrokers()
	s.handleTopics()
	s.handleKV()
	s.handleSettings()
	s.measured = s.mux.Measure()
	s.tasks = node.NewTasks(context.WithoutCancel(ctx))
	if s.listener, err = cfg.Transport.ListenNameServer(ctx, protocol.Listen{Node: cfg.Name, Addr: cfg.Addr, Logger: cfg.Log}, s); err != nil {
		s.tasks.Stop(nil)
		return nil, err
	}
	at, _ := netip.ParseAddrPort(s.Addr()) // a listener's address is an IP literal with a port
	s.settings.port.Set(int(at.Port()))
	s.tasks.Go(s.expireLoop)
	cfg.Log.Info("name server started", "addr", s.Addr())
	return s, nil
}

// AwaitReady makes requests about routes wait for Ready again. It needs Config.AwaitReady.
func (s *Server) AwaitReady() { s.warmup.over.Store(false) }

// Ready declares that the running brokers have registered.
func (s *Server) Ready() { s.warmup.end() }

// Close ends all sessions and joins the server's goroutines.
func (s *Server) Close() error {
	s.gate.Stop()
	s.stopping.Store(true)
	s.minIDs.stop()
	s.tasks.Cancel(nil)
	err := s.listener.Close()
	s.tasks.Stop(nil)
	s.cfg.Log.Info("name server closed")
	return err
}

// Addr returns the address that brokers and clients dial.
func (s *Server) Addr() string { return s.listener.Addr() }

// Gate returns the gate that pauses the server.
func (s *Server) Gate() *inject.Gate { return &s.gate }

// Routes returns the route table, for reading.
func (s *Server) Routes() *routetable.Table { return s.table }

// Counts returns the requests served and the topic routes changed since Start.
func (s *Server) Counts() (requests, routeChanges int64) {
	return s.requests.Load(), s.routeChanges.Load()
}

// BrokerChanges returns how often a broker has entered the routes, and has been dropped.
func (s *Server) BrokerChanges() (joined, lost int64) { return s.joined.Load(), s.lost.Load() }

// Requests returns the instruments of the commands.
func (s *Server) Requests() node.Requests { return s.measured }

func (s *Server) routesChanged(topics []string) {
	if len(topics) > 0 {
		s.routeChanges.Add(int64(len(topics)))
		s.cfg.Events.RoutesChanged(topics)
	}
}
