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

	"github.com/spf13/cobra"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/contrib/grpcproxy"
)

// grpcFlags configure the gRPC endpoint of serve and demo.
type grpcFlags struct {
	addr   netip.AddrPort // invalid = no endpoint
	strict bool
}

func (g *grpcFlags) define(cmd *cobra.Command, usage string) {
	cmd.Flags().Func("grpc", usage, func(text string) (err error) {
		g.addr, err = parseAddr(cmd.Context(), text)
		return err
	})
	cmd.Flags().BoolVar(&g.strict, "grpc-strict", false, "behave like Apache's proxy: create no topics for gRPC clients, and accept only normal messages in a topic without a type")
}

func (g *grpcFlags) check() error {
	if g.strict && !g.addr.IsValid() {
		return errors.New("-grpc-strict requires -grpc")
	}
	return nil
}

// grpcServer is a running gRPC endpoint. A nil one stands for none.
type grpcServer struct {
	server *grpcproxy.Server
	addr   netip.AddrPort // for clients
}

// start serves c, or cfg.Remote. cfg holds what the flags do not.
func (g *grpcFlags) start(ctx context.Context, c *pocketmq.Cluster, cfg grpcproxy.Config, advertise netip.Addr) (*grpcServer, error) {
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
func (s *settings) grpcConfig(run *servers, log *slog.Logger) grpcproxy.Config {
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
