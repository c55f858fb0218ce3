package serve

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"slices"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/contrib/grpcproxy"
	"github.com/pocketmq/pocketmq/internal/cli/conf"
	"github.com/pocketmq/pocketmq/internal/listen"
)

// grpcServer is a running gRPC endpoint. A nil one stands for none.
type grpcServer struct {
	server *grpcproxy.Server
	addr   string      // for clients
	second *grpcServer // see addSecondPort
}

// startGRPC serves c, or cfg.Remote. cfg holds what the flags do not.
func startGRPC(ctx context.Context, g *conf.GRPCFlags, c *pocketmq.Cluster, cfg grpcproxy.Config, advertise netip.Addr) (*grpcServer, error) {
	listener, err := listen.TCP(ctx, g.Addr.String())
	if err != nil {
		return nil, fmt.Errorf("-grpc %v: %w; choose another address, or port 0", g.Addr, err)
	}
	host := g.Addr.Addr()
	if host.IsUnspecified() {
		host = cmp.Or(advertise, host)
	}
	addr := netip.AddrPortFrom(host, listener.Addr().(*net.TCPAddr).AddrPort().Port())
	server, err := serveGRPC(ctx, listener, g, c, cfg, addr.String())
	if err != nil {
		return nil, errors.Join(fmt.Errorf("-grpc %v: %w", g.Addr, err), listener.Close())
	}
	return server, nil
}

// shareGRPC is startGRPC for the port of -listen, which clients reach at addr.
func (run *Servers) shareGRPC(ctx context.Context, g *conf.GRPCFlags, cfg grpcproxy.Config, addr string) (*grpcServer, error) {
	server, err := serveGRPC(ctx, run.port.GRPC(), g, run.cluster, cfg, addr)
	if err != nil {
		return nil, fmt.Errorf("gRPC on the port of -listen: %w", err)
	}
	return server, nil
}

// serveGRPC is startGRPC for an open listener, which clients reach at addr.
func serveGRPC(ctx context.Context, listener net.Listener, g *conf.GRPCFlags, c *pocketmq.Cluster, cfg grpcproxy.Config, addr string) (*grpcServer, error) {
	cfg.Listener = listener
	cfg.Strict = g.Strict
	cfg.JumpHash = g.JumpHash
	if g.Certificate != nil {
		cfg.ServerTLS = cmp.Or(cfg.ServerTLS.Clone(), new(tls.Config))
		cfg.ServerTLS.Certificates = []tls.Certificate{*g.Certificate}
	}
	server, err := grpcproxy.Start(context.WithoutCancel(ctx), c, cfg)
	if err != nil {
		return nil, err
	}
	return &grpcServer{server: server, addr: addr}, nil
}

// grpcConfig gives the endpoint the servers' TLS and, without a Cluster, the settings that a Cluster would supply.
func grpcConfig(s *conf.Settings, run *Servers, log *slog.Logger) grpcproxy.Config {
	cfg := grpcproxy.Config{TLS: s.TCP.TLS, ServerTLS: s.TCP.ServerTLS}
	if run.cluster != nil {
		return cfg
	}
	cfg.Logger = log
	cfg.Remote = &grpcproxy.Remote{NameServers: run.nameServerAddrs(), Transport: run.transport, ACL: s.ACL}
	cfg.Remote.Strict = slices.ContainsFunc(s.Brokers, func(b *conf.BrokerSpec) bool { return b.Config.Strict })
	if s.ACL != nil {
		cfg.Remote.Credentials = s.Process.Credentials
	}
	for _, b := range s.Brokers {
		cfg.MaxMessageSize, cfg.Remote.Timings = max(cfg.MaxMessageSize, cmp.Or(b.Config.MaxMessageSize, 4<<20)), b.Config.Timings
		if len(b.Config.NameServers) > 0 {
			cfg.Remote.NameServers = b.Config.NameServers
		}
	}
	return cfg
}

func (e *grpcServer) readyLine() string {
	if e == nil {
		return ""
	}
	return "grpc " + e.addr + " ready\n"
}

func (e *grpcServer) close() error {
	if e == nil {
		return nil
	}
	return errors.Join(e.second.close(), e.server.Close())
}
