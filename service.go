package pocketmq

import (
	"context"

	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/internal/node/startopt"
)

// Service is a server that depends on a Cluster, such as the endpoint of contrib/grpcproxy.
// If it also has a method Forget(), Cluster.Reset calls that while no broker runs.
type Service interface {
	// Announce registers the service's consumers with the brokers now. WaitConsumed and
	// FastForward call it, also concurrently and after Close.
	Announce(ctx context.Context)
	// Close stops the service. It may be called more than once.
	Close() error
}

// StartService calls start, and closes its result with the cluster, before the brokers. start
// gets the cluster's config with the defaults filled in, and must not modify its maps, slices
// or ACL. Most programs call grpcproxy.Start instead.
//
// A service may have clients in other processes, so the next StartCluster keeps all invisible times.
func (c *Cluster) StartService(ctx context.Context, start func(context.Context, ClusterConfig) (Service, error)) error {
	c.expose()
	s := &runningService{cfg: c.cfg, start: start}
	s.cfg.Timings, s.life.Name = c.cfg.Timings.withDefaults(), "service"
	s.cfg.Logger = c.warnings.Logger(c.log)
	ctx = startopt.With(ctx, func(o *startopt.Options) {
		o.Accounts = c.wire.sharedAccounts(*o)
		o.MayHaveFault = c.wire.faults.SelectsCode
	})
	_, err := startClient(ctx, c, s, clusterClient{life: &s.life, service: s, close: s.close, shutdown: func(context.Context) error { return s.close() }})
	return err
}

type runningService struct {
	Service
	life  node.Lifecycle
	cfg   ClusterConfig
	start func(context.Context, ClusterConfig) (Service, error)
}

func (s *runningService) Start(ctx context.Context) error {
	return s.life.Start(ctx, func(ctx context.Context) (err error) {
		s.Service, err = s.start(ctx, s.cfg)
		return err
	})
}

func (s *runningService) close() error { return s.life.Close(s.Close, s.Close) }

func (s *runningService) forget() {
	if f, ok := s.Service.(interface{ Forget() }); ok {
		f.Forget()
	}
}
