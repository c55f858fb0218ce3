package serve

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/netip"
	"slices"

	"github.com/spf13/cobra"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/contrib/console"
	"github.com/pocketmq/pocketmq/contrib/grpcproxy"
	"github.com/pocketmq/pocketmq/internal/cli/command"
	"github.com/pocketmq/pocketmq/internal/cli/conf"
	"github.com/pocketmq/pocketmq/internal/cli/format"
)

const demoHelp = `Runs a temporary cluster with steady traffic, and the web console with changes
allowed. Open the printed address to add a consumer, slow a broker or kill a
master, and watch the result. Its Lessons page explains rebalancing, a consumer
that hangs, slow brokers, name servers, failover and duplicates, step by step.

The servers listen on free ports of 127.0.0.1, shown in ready lines as with serve,
so the other commands and RocketMQ clients, including gRPC ones, can connect.`

func DemoCommand(env *command.Env) *cobra.Command {
	h := conf.HTTPFlags{Addr: netip.AddrPortFrom(format.Loopback(), 8080), Write: true}
	g := conf.GRPCFlags{Addr: netip.AddrPortFrom(format.Loopback(), 0)}
	cmd := &cobra.Command{
		Use: "demo", Short: "run a cluster with traffic and the web console", Long: demoHelp,
		Example:     "  pocketmq demo\n  pocketmq demo -http 127.0.0.1:0",
		Annotations: map[string]string{command.ExitCodes: "  0  stopped by a signal\n  1  failed to start\n  2  usage error"},
		Args:        command.WantArgs(), ValidArgsFunction: cobra.NoFileCompletions,
		RunE: func(cmd *cobra.Command, _ []string) error { return runDemo(cmd.Context(), env, &h, &g) },
	}
	cmd.Flags().SortFlags = false
	g.Define(cmd, "serve RocketMQ 5's gRPC API at `ADDR` (default: a free port of 127.0.0.1)")
	h.Define(cmd, "serve the console at `ADDR` (default: 127.0.0.1:8080)")
	return cmd
}

func runDemo(ctx context.Context, env *command.Env, h *conf.HTTPFlags, g *conf.GRPCFlags) (err error) {
	if err := h.Resolve(env); err != nil {
		return command.UsageError{Err: err}
	}
	demo, err := console.StartDemo(ctx, console.DemoConfig{Transport: pocketmq.TCP(format.Loopback().String())})
	if err != nil {
		if ctx.Err() != nil { // the signal came early, and nothing is left
			return nil
		}
		return err
	}
	defer func() { err = errors.Join(err, demo.Close()) }()
	c := demo.Cluster()
	log := slog.New(slog.NewTextHandler(env.Err, &slog.HandlerOptions{Level: slog.LevelWarn}))
	grpc, err := startGRPC(ctx, g, c, grpcproxy.Config{}, netip.Addr{}) // it is closed with the cluster
	if err != nil {
		return err
	}
	web, err := startHTTP(ctx, h, c, console.Config{Demo: demo, Events: demo.Events()}, log)
	if err != nil {
		return err
	}
	defer web.close()
	if _, err := io.WriteString(env.Out, readyLines(c.NameServerAddrs(), slices.Collect(c.Brokers()), grpc, web)); err != nil {
		return err
	}
	fmt.Fprintf(env.Err, "Open http://%s/ in a browser. Ctrl-C stops the demo.\n", web.addr)
	return web.wait(ctx)
}
