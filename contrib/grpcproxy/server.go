package grpcproxy

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/keepalive"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/acl"
	"github.com/pocketmq/pocketmq/contrib/grpcproxy/internal/proxy"
	"github.com/pocketmq/pocketmq/internal/access"
	"github.com/pocketmq/pocketmq/internal/listen"
	"github.com/pocketmq/pocketmq/internal/node/startopt"
)

// Limits of a Server. docs/reference/grpc.md lists them.
const (
	defaultMaxMessageSize = 4 << 20
	maxMessageSize        = 256 << 20
	maxConnections        = 8192
	maxStreams            = 1024 // per connection
	maxHeaderBytes        = 64 << 10
	// streamWorkers keep their grown stacks. Further concurrent calls get a goroutine each.
	streamWorkers = 64
	// maxIdle ends a connection without a call or stream.
	maxIdle = 2 * time.Minute
	// closeGrace is how long Close waits for sends and acknowledgements in flight.
	closeGrace = time.Second
)

// Config configures a Server. The zero value is ready for use with a Cluster.
type Config struct {
	// Addr is the TCP address to listen on ["127.0.0.1:0"]. Routes repeat the address that each
	// client has dialled, so none is advertised, and any forwarded port works.
	Addr string
	// Listener replaces Addr, for example with an in-memory listener in a synctest bubble.
	// The Server closes it.
	Listener net.Listener

	// Strict applies the limits of Apache's proxy. Topics are not created, a topic without a message
	// type accepts only normal messages, and its limits on waits and delays apply. The endpoint of
	// a strict Cluster has these and all its other rules; see docs/reference/grpc.md.
	Strict bool
	// JumpHash selects the queue of a message group or lite topic as Apache's proxy does, not as
	// PocketMQ's producer. That keeps their order across a migration. A strict Cluster implies it.
	JumpHash bool

	// MaxMessageSize is the largest body in bytes [the largest of the Cluster's brokers, or 4 MiB].
	MaxMessageSize int

	// TLS selects the connections to accept [TLSPermissive: TLS and plaintext]. ServerTLS is
	// copied. Without a certificate in it, a self-signed one is used. If ServerTLS is nil, the endpoint of
	// a TCP Cluster takes TCPConfig.ServerTLS, and also TLSEnforcing unless TLS is set. Client
	// certificates keep a client out only with TLSEnforcing.
	TLS       pocketmq.TLSMode
	ServerTLS *tls.Config

	Logger *slog.Logger // [the Cluster's, or silent]

	// Remote names the servers if Start gets no Cluster.
	Remote *Remote
}

// Remote describes PocketMQ servers that are not in a Cluster of this process.
type Remote struct {
	NameServers []string           // at least one
	Transport   pocketmq.Transport // required

	// ACL has the same accounts as the servers'. With nil, all requests are unsigned, so a
	// server that trusts the endpoint's address trusts all its clients. Runtime accounts are denied.
	ACL *acl.Config
	// Credentials are the endpoint's own, of an administrator [the first admin account of ACL].
	Credentials acl.Credentials

	// Timings set the intervals of routes and heartbeats, and the default retry delays.
	Timings pocketmq.Timings
	// Strict is BrokerConfig.Strict of the brokers. It has the effect of a strict Cluster.
	Strict bool
}

// Server is a running gRPC endpoint. Safe for concurrent use.
type Server struct {
	addr  string
	proxy *proxy.Proxy
	close func() error
}

// Start starts an endpoint for the brokers of c, which may use any transport, and closes it
// with c. If c is nil, cfg.Remote names the servers. ctx limits the start only.
//
// Errors: pocketmq.ErrInvalidConfig, pocketmq.ErrClosed, and those of net.Listen.
func Start(ctx context.Context, c *pocketmq.Cluster, cfg Config) (s *Server, err error) {
	if err := cfg.validate(c != nil); err != nil {
		return nil, err
	}
	if c == nil {
		addrs := slices.Clone(cfg.Remote.NameServers)
		return start(ctx, cfg, func() []string { return addrs })
	}
	if err := c.StartService(ctx, func(ctx context.Context, of pocketmq.ClusterConfig) (pocketmq.Service, error) {
		cfg.Remote = &Remote{Transport: of.Transport, ACL: of.ACL, Credentials: of.Credentials, Timings: of.Timings, Strict: of.Strict}
		cfg.inheritTLS(of.Transport)
		largest := 0
		for _, g := range of.Groups {
			largest = max(largest, cmp.Or(g.Config.MaxMessageSize, defaultMaxMessageSize))
			if own := g.Config.Timings; len(own.DelayLevels)+len(own.RetryLevels) > 0 {
				cfg.Remote.Timings.DelayLevels, cfg.Remote.Timings.RetryLevels = own.DelayLevels, own.RetryLevels
			}
		}
		cfg.Logger, cfg.MaxMessageSize = cmp.Or(cfg.Logger, of.Logger), cmp.Or(cfg.MaxMessageSize, min(largest, maxMessageSize))
		s, err = start(ctx, cfg, c.NameServerAddrs)
		return clusterService{s}, err
	}); err != nil {
		return nil, err
	}
	return s, nil
}

// Addr returns the address that the server listens on, as HOST:PORT.
func (s *Server) Addr() string { return s.addr }

// Close stops the server and returns when its goroutines have exited. The unacknowledged
// messages of push consumers become visible after 1 s. It may be called more than once.
func (s *Server) Close() error { return s.close() }

type clusterService struct{ *Server }

func (s clusterService) Announce(ctx context.Context) { s.proxy.Announce(ctx) }

func (s clusterService) Forget() { s.proxy.Forget() }

func (cfg *Config) validate(inCluster bool) error {
	var errs []error
	add := func(failed bool, format string, args ...any) {
		if failed {
			errs = append(errs, fmt.Errorf(format, args...))
		}
	}
	add(cfg.Addr != "" && cfg.Listener != nil, "both Addr and Listener are set: set one")
	add(cfg.MaxMessageSize < 0 || cfg.MaxMessageSize > maxMessageSize, "MaxMessageSize is %d, must be 0 to %d", cfg.MaxMessageSize, maxMessageSize)
	add(cfg.TLS < pocketmq.TLSPermissive || cfg.TLS > pocketmq.TLSDisabled, "TLS is %v: use TLSPermissive, TLSEnforcing or TLSDisabled", cfg.TLS)
	add(inCluster == (cfg.Remote != nil), "pass either a Cluster or Remote")
	if r := cfg.Remote; r != nil {
		add(len(r.NameServers) == 0 || r.Transport == nil, "Remote needs NameServers and a Transport")
		add(r.ACL != nil && r.account().IsZero(), "Remote.ACL has no admin account: add one, or set Remote.Credentials")
		add(r.ACL == nil && !r.Credentials.IsZero(), "Remote.Credentials would serve every client: set Remote.ACL too")
		errs = append(errs, r.ACL.Validate(), r.Credentials.Validate())
	}
	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("%w: grpcproxy.Config: %w", pocketmq.ErrInvalidConfig, err)
	}
	return nil
}

// account returns the endpoint's own credentials, which are zero without an ACL.
func (r *Remote) account() acl.Credentials {
	if r.ACL == nil {
		return acl.Credentials{}
	}
	if i := slices.IndexFunc(r.ACL.Accounts, func(a acl.Account) bool { return a.Admin }); i >= 0 && r.Credentials.IsZero() {
		return r.ACL.Accounts[i].Credentials()
	}
	return r.Credentials
}

func start(ctx context.Context, cfg Config, nameServers func() []string) (_ *Server, err error) {
	options := startopt.Of(ctx)
	accounts, err := access.Open(options.Accounts, cfg.Remote.ACL, "")
	if err != nil {
		return nil, err
	}
	listener := cfg.Listener
	if listener == nil {
		if listener, err = listen.TCP(ctx, cmp.Or(cfg.Addr, "127.0.0.1:0")); err != nil {
			return nil, err
		}
	}
	t, defaults := cfg.Remote.Timings, pocketmq.DefaultTimings()
	log := cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler)).With("node", proxy.Node)
	closing, stop := context.WithCancel(context.WithoutCancel(ctx))
	svc := &service{policy: proxy.PolicyOf(cfg.Strict, cfg.Remote.Strict),
		maxBody: cmp.Or(cfg.MaxMessageSize, defaultMaxMessageSize), log: log, closing: closing}
	svc.policy.JumpHash = svc.policy.JumpHash || cfg.JumpHash
	for _, levels := range [][]time.Duration{defaults.DelayLevels, t.DelayLevels, t.RetryLevels} {
		if len(levels) > 0 {
			svc.retryDelays = slices.Clone(levels)
		}
	}
	svc.proxy = proxy.Start(ctx, proxy.Config{
		NameServers: nameServers, Transport: cfg.Remote.Transport, Access: accounts.Policy("", ""),
		Credentials: cfg.Remote.account(), Policy: svc.policy, MayHaveFault: options.MayHaveFault, Logger: log,
		RouteRefresh: cmp.Or(max(t.RouteRefresh, 0), defaults.RouteRefresh), RouteRetry: cmp.Or(max(t.RouteRetry, 0), defaults.RouteRetry),
		Heartbeat: t.ClientHeartbeat, ClientExpire: cmp.Or(t.ClientExpire, defaults.ClientExpire),
	})
	server := grpc.NewServer(
		grpc.Creds(newSecurity(cfg.TLS, cfg.ServerTLS, log)), grpc.ConnectionTimeout(10*time.Second),
		grpc.WaitForHandlers(true), grpc.NumStreamWorkers(streamWorkers), grpc.ForceServerCodecV2(newCodec()),
		grpc.MaxRecvMsgSize(svc.maxBody+requestRoom), grpc.MaxConcurrentStreams(maxStreams), grpc.MaxHeaderListSize(maxHeaderBytes),
		grpc.StaticStreamWindowSize(streamWindow), grpc.StaticConnWindowSize(connectionWindow),
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: 5 * time.Second, PermitWithoutStream: true}),
		grpc.KeepaliveParams(keepalive.ServerParameters{Time: time.Minute, Timeout: time.Minute, MaxConnectionIdle: maxIdle}),
	)
	server.RegisterService(limitedService(), svc)
	served := make(chan error, 1) // 1: Serve's result never blocks
	go func() {
		err := server.Serve(&limitedListener{Listener: listener, conns: make(map[*trackedConn]struct{})})
		if closing.Err() != nil {
			err = nil
		} else if err != nil {
			log.Error("the gRPC endpoint accepts no more connections", "err", err)
		}
		served <- err
	}()
	return &Server{addr: listener.Addr().String(), proxy: svc.proxy, close: sync.OnceValue(func() error {
		stop()
		stopped := make(chan struct{})
		go func() {
			defer close(stopped)
			server.GracefulStop()
		}()
		select {
		case <-stopped:
		case <-time.After(closeGrace):
			server.Stop()
			<-stopped
		}
		svc.readers.Wait()
		return errors.Join(<-served, svc.proxy.Close())
	})}, nil
}
