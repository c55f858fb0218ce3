package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"slices"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/contrib/grpcproxy"
)

// grpcServer is a running gRPC endpoint. A nil one stands for none.
type grpcServer struct {
	server *grpcproxy.Server
	addr   netip.AddrPort // for clients
}

// startGRPC serves c, or cfg.Remote. cfg holds what the flags do not.
func startGRPC(ctx context.Context, g *grpcFlags, c *pocketmq.Cluster, cfg grpcproxy.Config, advertise netip.Addr) (*grpcServer, error) {
	listener, err := net.Listen("tcp", g.addr.String())
	if err != nil {
		return nil, fmt.Errorf("-grpc %v: %w; choose another address, or port 0", g.addr, err)
	}
	cfg.Listener, cfg.Strict = listener, g.strict
	server, err := grpcproxy.Start(context.WithoutCancel(ctx), c, cfg)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("-grpc %v: %w", g.addr, err), listener.Close())
	}
	host := g.addr.Addr()
	if host.IsUnspecified() {
		host = cmp.Or(advertise, host)
	}
	return &grpcServer{server, netip.AddrPortFrom(host, listener.Addr().(*net.TCPAddr).AddrPort().Port())}, nil
}

// grpcConfig gives the endpoint the servers' TLS and, without a Cluster, what that would tell it.
func grpcConfig(s *settings, run *servers, log *slog.Logger) grpcproxy.Config {
	cfg := grpcproxy.Config{TLS: s.tcp.TLS, ServerTLS: s.tcp.ServerTLS}
	if run.cluster != nil {
		return cfg
	}
	cfg.Logger = log
	cfg.Remote = &grpcproxy.Remote{NameServers: run.nameServerAddrs(), Transport: run.transport, ACL: s.acl}
	cfg.Remote.Strict = slices.ContainsFunc(s.brokers, func(b *brokerSpec) bool { return b.cfg.Strict })
	if s.acl != nil {
		cfg.Remote.Credentials = s.process.credentials
	}
	for _, b := range s.brokers {
		cfg.MaxMessageSize, cfg.Remote.Timings = max(cfg.MaxMessageSize, cmp.Or(b.cfg.MaxMessageSize, 4<<20)), b.cfg.Timings
		if len(b.cfg.NameServers) > 0 {
			cfg.Remote.NameServers = b.cfg.NameServers
		}
	}
	return cfg
}

func (e *grpcServer) readyLine() string {
	if e == nil {
		return ""
	}
	return "grpc " + e.addr.String() + " ready\n"
}

func (e *grpcServer) close() error {
	if e == nil {
		return nil
	}
	return e.server.Close()
}
