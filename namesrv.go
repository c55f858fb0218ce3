package pocketmq

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/pocketmq/pocketmq/internal/access"
	"github.com/pocketmq/pocketmq/internal/disk/datadir"
	"github.com/pocketmq/pocketmq/internal/namesrv"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/internal/node/startopt"
)

// internal/namesrv does the work: start at its routetable. The config is in namesrv_config.go.

// NameServer holds the routes of a cluster: its brokers and their topics. It does
// not contact other name servers, and drops unresponsive brokers. It also holds a KV
// configuration, in which tools record ordered topics; see NameServerConfig.Dir. Safe
// for concurrent use. Java: NamesrvController, RouteInfoManager, KVConfigManager.
//
// After Start it delays requests about routes for 1.5 s, in which running brokers
// register again. The first broker of a new cluster ends that wait.
//
// Differs: routes carry their topic's order configuration (orderMessageEnable is off by
// default in RocketMQ).
//
// A delayed request waits at most 2 s, and is then refused with code 1, "name server not ready". A
// broker that cannot reach the name server in that time counts as down. If a name server's machine
// fails without closing its connections, brokers notice at the next TCP keep-alive probe or
// registration. Apache's brokers return only with their next periodic registration.
//
// A broker that loses its connection to a name server redials every 250 ms, and registers as soon
// as it connects.
type NameServer struct {
	cfg       NameServerConfig
	wire      wiring
	log       *slog.Logger
	life      node.Lifecycle
	ownEvents *emitter // for cfg.OnEvent

	run atomic.Pointer[namesrv.Server] // nil until Start succeeds
}

// NewNameServer checks cfg and starts nothing. It returns ErrInvalidConfig with all
// violations.
func NewNameServer(cfg NameServerConfig) (*NameServer, error) { return newNameServer(cfg, wiring{}) }

func newNameServer(cfg NameServerConfig, w wiring) (*NameServer, error) {
	if err := cfg.check(); err != nil {
		return nil, err
	}
	cfg.Timings = cfg.Timings.withDefaults()
	s := &NameServer{cfg: cfg, wire: w, log: loggerOf(cfg.Logger, "node", cfg.Name)}
	s.life.Name = "name server " + cfg.Name
	return s, nil
}

// Start loads the KV configuration, listens, and returns when the name server
// serves. ctx limits the start only. If kvConfig.json and its backup are both
// corrupt, the error names the files and the remedy.
func (s *NameServer) Start(ctx context.Context) error {
	return s.life.Start(ctx, func(ctx context.Context) error {
		options := startopt.Of(ctx)
		accounts, err := access.Open(s.wire.sharedAccounts(options), s.cfg.ACL, "")
		if err != nil {
			return err
		}
		s.ownEvents = newEmitter(s.cfg.OnEvent)
		policy := accounts.Policy("", "")
		listFile := ""
		if s.wire.inCluster {
			listFile = filepath.Join(datadir.BrokerList(s.wire.clusterDir), s.cfg.Name+".json")
		} else if s.cfg.Dir != "" {
			listFile = filepath.Join(s.cfg.Dir, "brokerGroups.json")
		}
		events := serverEvents{cmp.Or(s.wire.events, s.ownEvents), s.cfg.Name}
		run, err := namesrv.Start(ctx, namesrv.Config{
			Name: s.cfg.Name, Addr: s.cfg.Addr, Dir: s.cfg.Dir, NoSync: s.wire.ephemeral, UpdatableKeys: s.cfg.UpdatableKeys,
			NotifyMinBrokerID: s.cfg.NotifyMinBrokerID, ScanDelay: s.cfg.Timings.BrokerScanDelay, Scan: s.cfg.Timings.BrokerScan,
			ListFile: listFile, Embedded: s.wire.hasGroup, AwaitReady: s.wire.inCluster, Strict: s.wire.strict,
			Faults: s.wire.faults, Log: events.withRisks(s.log), Closing: s.wire.closing,
			Transport: access.Transport(s.cfg.Transport, s.cfg.Credentials, policy), Access: policy,
			Events: events, Exclusive: options.DropIn != nil,
		})
		if err != nil {
			_ = s.ownEvents.close() // the start's error matters more
			return err
		}
		s.run.Store(run)
		return nil
	})
}

// Close ends all sessions and returns when all goroutines have exited.
func (s *NameServer) Close() error {
	closeEvents := func() error { return s.ownEvents.close() }
	return s.life.Close(func() error { return errors.Join(s.run.Load().Close(), closeEvents()) }, closeEvents)
}

// Name returns the node name.
func (s *NameServer) Name() string { return s.cfg.Name }

// Addr returns the address that brokers and clients dial, or "" before Start.
func (s *NameServer) Addr() string {
	if run := s.run.Load(); run != nil {
		return run.Addr()
	}
	return ""
}

// Status returns a snapshot, or the zero value before Start.
func (s *NameServer) Status() NameServerStatus {
	run := s.run.Load()
	if run == nil {
		return NameServerStatus{}
	}
	st := NameServerStatus{Topics: len(run.Routes().Topics())}
	st.Requests, st.RouteChanges = run.Counts()
	for _, l := range run.Routes().Live(time.Now()) {
		st.Brokers = append(st.Brokers, BrokerLive{Name: l.Name, ID: l.ID, Addr: l.Addr, Age: l.Age})
	}
	return st
}
