package serve

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"

	"github.com/spf13/cobra"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/contrib/grpcproxy"
	"github.com/pocketmq/pocketmq/internal/cli/command"
	"github.com/pocketmq/pocketmq/internal/cli/conf"
	"github.com/pocketmq/pocketmq/internal/cli/format"
	"github.com/pocketmq/pocketmq/internal/text/advice"
)

// proxyLog is where RocketMQ's proxy logs, also for its broker.
const proxyLog = "proxy.log"

// ProxyScript returns the command mqproxy.
func ProxyScript(env *command.Env) *cobra.Command {
	sc := conf.Script{Broker: true, Proxy: true}
	var mode string
	cmd := &cobra.Command{
		Use: "mqproxy", Short: "serve gRPC as Apache RocketMQ's image does", Example: "  pocketmq mqproxy -h", Args: command.WantArgs(),
		Long: "Stands in for Apache RocketMQ's script of this name in the container image. It\n" +
			"serves gRPC on all interfaces, for brokers without access control.\n" +
			"Other brokers need mqbroker --enable-proxy. With that or -pm local, port 8080\n" +
			"also serves remoting clients.",
		Annotations: map[string]string{command.ExitCodes: scriptExitCodes},
		RunE: func(cmd *cobra.Command, _ []string) error {
			launch := conf.NewLaunch(env.Vars)
			proxy, err := launch.ReadProxy(sc.ProxyFile)
			if err != nil {
				return command.UsageError{Err: err}
			}
			if mode != "" {
				if err := proxy.SetMode(mode); err != nil {
					return command.Usagef("-pm %s: %w", mode, err)
				}
			}
			if proxy.Local {
				return runScript(cmd.Context(), env, "mqproxy", sc)
			}
			if sc.File != "" || proxy.BrokerFile != "" {
				proxy.Notes = append(proxy.Notes, "a broker's file has an effect only with -pm local")
			}
			if proxy.GRPC.SecondHost != "" {
				proxy.Notes = append(proxy.Notes, "remotingAccessAddr has an effect only with -pm local")
			}
			if sc.NameServers != "" {
				proxy.NameServers = sc.NameServers
			}
			return runProxy(cmd.Context(), env, launch, proxy)
		},
	}
	cmd.Flags().StringVarP(&sc.NameServers, "namesrvAddr", "n", "", "name server `ADDRS` (default: the file's, $NAMESRV_ADDR, or 127.0.0.1:9876)")
	defineProxyFile(cmd, &sc.ProxyFile)
	defineWithLongName(cmd, &mode, "pm", "proxyMode", "`MODE` cluster, or local to run a broker too (default: the file's, or cluster)")
	defineWithLongName(cmd, &sc.File, "bc", "brokerConfigPath", "that broker's properties `FILE` (default: conf/broker.conf)")
	return cmd
}

// runProxy serves the brokers of other processes until ctx ends.
func runProxy(ctx context.Context, env *command.Env, launch *conf.Launch, proxy conf.Proxy) error {
	strict, strictErr := conf.Strict(env.Vars)
	addrs, addrsErr := format.ParseNameServers(launch.NameServers(proxy.NameServers, ""))
	if err := errors.Join(strictErr, addrsErr); err != nil {
		return command.UsageError{Err: err}
	}
	home, note := launch.Home(), noteTo(env, "mqproxy")
	dialTLS, tlsNotes := launch.ProxyDialTLS()
	transport := pocketmq.TCPWith(pocketmq.TCPConfig{DialTLS: dialTLS})
	for _, text := range slices.Concat(proxy.Notes, tlsNotes, launch.Ignored("runserver.sh")) {
		note("%s", text)
	}
	cfg := grpcproxy.Config{
		Logger: newLogger(env.Err, slog.LevelWarn, advice.WithJavaOptions),
		Remote: &grpcproxy.Remote{NameServers: addrs, Transport: transport, Strict: strict != nil && *strict},
	}
	grpc, err := startGRPC(ctx, &proxy.GRPC, nil, cfg, netip.Addr{})
	if err != nil {
		return err
	}
	grpc.addSecondPort(ctx, proxy.GRPC, cfg, note)
	writeBootLog(home, proxyLog, grpc.bootLine(), note)
	_, err = fmt.Fprint(env.Out, grpc.bootLine())
	if err == nil {
		err = checkServers(ctx, cfg.Remote, note)
	}
	if err == nil {
		<-ctx.Done()
	}
	return errors.Join(err, grpc.close())
}

func defineProxyFile(cmd *cobra.Command, file *string) {
	defineWithLongName(cmd, file, "pc", "proxyConfigPath", "read the proxy's JSON `FILE` (default: conf/rmq-proxy.json)")
}

// defineWithLongName defines both names of a flag whose short one has two letters.
func defineWithLongName(cmd *cobra.Command, v *string, short, long, usage string) {
	cmd.Flags().StringVar(v, short, "", usage)
	cmd.Flags().StringVar(v, long, "", "the same as -"+short)
}

// addSecondPort is openProxyPort for a proxy without a broker, which serves only gRPC.
func (e *grpcServer) addSecondPort(ctx context.Context, g conf.GRPCFlags, cfg grpcproxy.Config, note func(string, ...any)) {
	if g.SecondAddr.Port() == e.port() {
		return
	}
	g.Addr = g.SecondAddr
	second, err := startGRPC(ctx, &g, nil, cfg, netip.Addr{})
	if err != nil {
		noteUnserved(note, g.Addr, cmp.Or(errors.Unwrap(err), err))
		return
	}
	e.second = second
	note("remotingListenPort %d serves only gRPC: give remoting clients a name server's address, or use -pm local", second.port())
}

// noteUnserved reports a failure of the second port. Other programs often have that port, so it is only a warning.
func noteUnserved(note func(string, ...any), at netip.AddrPort, err error) {
	note("remotingListenPort %d is not served: %v", at.Port(), err)
}

func (e *grpcServer) port() uint16 { return netip.MustParseAddrPort(e.addr).Port() }

func (e *grpcServer) bootLine() string {
	if e == nil {
		return ""
	}
	return fmt.Sprintf("rocketmq-proxy startup successfully, on port %d\n", e.port())
}
