package serve

import (
	"errors"
	"fmt"
	"log/slog"
	"net/netip"

	"github.com/spf13/cobra"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/contrib/grpcproxy"
	"github.com/pocketmq/pocketmq/internal/cli/command"
	"github.com/pocketmq/pocketmq/internal/cli/conf"
	"github.com/pocketmq/pocketmq/internal/cli/format"
)

// ProxyScript returns the command mqproxy.
func ProxyScript(env *command.Env) *cobra.Command {
	var file, nameServers string
	cmd := &cobra.Command{
		Use: "mqproxy", Short: "serve gRPC as Apache RocketMQ's image does", Example: "  pocketmq mqproxy -h", Args: command.WantArgs(),
		Long: "Stands in for Apache RocketMQ's script of this name in the container image. It\n" +
			"serves gRPC on all interfaces, for brokers without access control or enforced\n" +
			"TLS. Other brokers need mqbroker --enable-proxy.",
		Annotations: map[string]string{command.ExitCodes: scriptExitCodes},
		RunE: func(cmd *cobra.Command, _ []string) error {
			proxy, fileErr := conf.ReadProxy(file, env.Vars)
			strict, strictErr := conf.Strict(env.Vars)
			addrs, addrsErr := format.ParseNameServers(conf.NameServersOf(env.Vars, nameServers, proxy.NameServers))
			if err := errors.Join(fileErr, strictErr, addrsErr); err != nil {
				return command.UsageError{Err: err}
			}
			for _, text := range proxy.Notes {
				noteTo(env, "mqproxy")("%s", text)
			}
			grpc, err := startGRPC(cmd.Context(), &conf.GRPCFlags{Addr: proxy.Addr()}, nil, grpcproxy.Config{
				Logger: slog.New(slog.NewTextHandler(env.Err, &slog.HandlerOptions{Level: slog.LevelWarn, ReplaceAttr: withoutGo})),
				Remote: &grpcproxy.Remote{NameServers: addrs, Transport: pocketmq.TCP(""), Strict: strict != nil && *strict},
			}, netip.Addr{})
			if err != nil {
				return err
			}
			if _, err = fmt.Fprint(env.Out, grpc.bootLine()); err == nil {
				<-cmd.Context().Done()
			}
			return errors.Join(err, grpc.close())
		},
	}
	cmd.Flags().StringVarP(&nameServers, "namesrvAddr", "n", "", "name server `ADDRS` (default: the file's, $NAMESRV_ADDR, or 127.0.0.1:9876)")
	defineProxyFile(cmd, &file)
	return cmd
}

func defineProxyFile(cmd *cobra.Command, file *string) {
	cmd.Flags().StringVar(file, "pc", "", "read grpcServerPort from the proxy's JSON `FILE` (default: conf/rmq-proxy.json, or port 8081)")
}

func (e *grpcServer) bootLine() string {
	if e == nil {
		return ""
	}
	return fmt.Sprintf("rocketmq-proxy startup successfully, on port %d\n", netip.MustParseAddrPort(e.addr).Port())
}
