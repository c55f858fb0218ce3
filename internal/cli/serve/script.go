package serve

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pocketmq/pocketmq/internal/cli/command"
	"github.com/pocketmq/pocketmq/internal/cli/conf"
	"github.com/pocketmq/pocketmq/internal/cli/format"
	"github.com/pocketmq/pocketmq/internal/cli/storeuser"
	"github.com/pocketmq/pocketmq/internal/faultinject/chaos"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/internal/node/startopt"
	"github.com/pocketmq/pocketmq/internal/rocketmq/dropin"
	"github.com/pocketmq/pocketmq/protocol"
)

const scriptHelp = `Stands in for Apache RocketMQ's script of this name in the container image. Like
that script, it listens on all interfaces, keeps its data below $HOME, and prints
a line with "boot success" when it is ready. Outside a container, use serve.`

const scriptExitCodes = `  0  stopped by a signal
  1  failed to start or to close its files
  2  usage error, or an invalid config file`

// NameServerScript returns the command mqnamesrv.
func NameServerScript(env *command.Env) *cobra.Command {
	sc := new(conf.Script)
	cmd := scriptCommand(env, "mqnamesrv", "a name server", sc)
	cmd.Flags().StringVarP(&sc.NameServers, "namesrvAddr", "n", "", "`ADDRS` without effect, as in RocketMQ")
	return cmd
}

// BrokerScript returns the command mqbroker.
func BrokerScript(env *command.Env) *cobra.Command {
	sc := &conf.Script{Broker: true}
	cmd := scriptCommand(env, "mqbroker", "a broker", sc)
	cmd.Long += "\n\nmqadmin updateBrokerConfig can change the broker's address in the routes.\n" +
		conf.StrictVariable + " and " + conf.ChaosVariable + " are the -strict and -chaos of serve."
	cmd.Flags().StringVarP(&sc.NameServers, "namesrvAddr", "n", "", "register at `ADDRS` (default: the file's, $NAMESRV_ADDR, or 127.0.0.1:9876)")
	cmd.Flags().BoolVar(&sc.Proxy, "enable-proxy", false, "also serve gRPC, and read conf/broker.conf without -c")
	defineProxyFile(cmd, &sc.ProxyFile)
	return cmd
}

func scriptCommand(env *command.Env, name, server string, sc *conf.Script) *cobra.Command {
	cmd := &cobra.Command{
		Use: name, Short: "run " + server + " as Apache RocketMQ's image does", Long: scriptHelp, Example: "  pocketmq " + name + " -p",
		Annotations: map[string]string{command.ExitCodes: scriptExitCodes},
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) > 0 {
				noteTo(env, name)("%s has no effect here or in RocketMQ: put settings in the file of -c", strings.Join(args, " "))
			}
			if !sc.Broker && sc.NameServers != "" {
				noteTo(env, name)("-n has no effect here or in RocketMQ: set listenPort and bindAddress in the file of -c")
			}
			return runScript(cmd.Context(), env, name, *sc)
		},
	}
	cmd.Flags().SortFlags = false
	cmd.Flags().StringVarP(&sc.File, "configFile", "c", "", "read RocketMQ's properties `FILE`")
	cmd.Flags().BoolVarP(&sc.Print, "printConfigItem", "p", false, "print the effective settings, and exit")
	return cmd
}

// runScript serves until ctx ends.
func runScript(ctx context.Context, env *command.Env, name string, sc conf.Script) error {
	f, err := sc.Flags(ctx, env.Vars)
	if err != nil {
		return command.UsageError{Err: err}
	}
	if !sc.Print {
		err = storeuser.Switch(f.StoreDir)
		if err != nil {
			return err
		}
	}
	note := func(text string, args ...any) { noteTo(env, name)("%s", withoutFlags(fmt.Sprintf(text, args...))) }
	if err := runServe(ctx, f, env, note); err != nil {
		return protocol.Tagged(withoutFlags(err.Error()), err)
	}
	return nil
}

// withoutFlags replaces the flags of serve in a text, because the scripts lack them.
func withoutFlags(text string) string {
	return strings.NewReplacer("; or "+conf.LocalRemedy, "", ", or "+conf.LocalRemedy, "", "needs -strict", "needs "+conf.StrictVariable+"=true",
		"with -strict", "with "+conf.StrictVariable+"=true", "lower -min-free", "lower pocketmq.minFreeBytes", "-acl or pocketmq", "pocketmq",
		"-tls-cert and -tls-key (tls.server.certPath, tls.server.keyPath)", "tls.server.certPath and tls.server.keyPath",
		"-tls-ca (tls.server.trustCertPath) requires -tls-cert and -tls enforcing", "tls.server.trustCertPath requires tls.server.certPath",
		"-tls-client-auth (tls.server.need.client.auth) requires -tls-ca", "tls.server.need.client.auth requires tls.server.trustCertPath",
		"start one at its namesrvAddr", "start one at its namesrvAddr, or make -Dtls.enable fit that server's tls.server.mode",
		"mqadmin wipeWritePerm", "mqadmin updateBrokerConfig after the start",
		"choose a writable directory", "choose a writable directory, or run the container as the user that owns it").Replace(text)
}

// prepareScript returns the context in which the server of a script starts. For a broker it creates run.chaos.
func (run *Servers) prepareScript(ctx context.Context, f *conf.Flags, s *conf.Settings, log *slog.Logger) context.Context {
	if len(s.Brokers) == 0 {
		return startopt.With(ctx, func(o *startopt.Options) { o.DropIn = &dropin.Server{} })
	}
	awaitNameServer(ctx, s.Brokers[0].Config.NameServers)
	links := run.links
	run.chaos = chaos.New(chaos.Config{
		Disconnect: func(s *node.Session, broker string) { links.Break(s.Remote.String(), broker) },
		OwnFaults:  func() bool { return false },
		OnFault:    func(f chaos.Fault) { log.Warn("chaos injected a fault", "kind", f.Kind, "what", f.Text, "id", f.MsgID) },
	})
	return startopt.With(ctx, func(o *startopt.Options) { o.DropIn = &dropin.Server{Host: f.RouteHost, Chaos: run.chaos} })
}

// awaitNameServer keeps the broker's ports closed for a moment while no name server listens. Fixtures
// start both at once, and take an open port to mean that the broker is in the routes.
func awaitNameServer(ctx context.Context, addrs []string) {
	const patience, poll = 3 * time.Second, 10 * time.Millisecond
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	for i := 0; ; i++ {
		if conn, err := new(net.Dialer).DialContext(ctx, "tcp", addrs[i%len(addrs)]); err == nil {
			_ = conn.Close() // it has carried nothing
			return
		}
		if node.Sleep(ctx, poll) != nil {
			return
		}
	}
}

// bootLines returns the ready lines of a script. Fixtures match RocketMQ's words.
func bootLines(f *conf.Flags, s *conf.Settings, run *Servers) (lines, logFile string) {
	if len(run.brokers) == 0 {
		return fmt.Sprintf("The Name Server boot success. serializeType=JSON, address %s\n", run.nameServerAddrs()[0]), "namesrv.log"
	}
	b := run.brokers[0]
	_, port, _ := net.SplitHostPort(b.Addr()) // it is an IP literal with a port
	return fmt.Sprintf("The broker[%s, %s] boot success. serializeType=JSON and name server is %s\n",
		b.Name(), net.JoinHostPort(f.RouteHost, port), format.Plain(strings.Join(s.Brokers[0].Config.NameServers, ";"))), "broker.log"
}

// writeBootLog puts the ready lines where some health checks look for them, if home has the directory logs.
func writeBootLog(home, name, lines string, note func(format string, args ...any)) {
	logs := filepath.Join(home, "logs")
	if _, err := os.Stat(logs); err != nil {
		return
	}
	dir := filepath.Join(logs, "rocketmqlogs")
	err := os.MkdirAll(dir, 0o755)
	if err == nil {
		err = os.WriteFile(filepath.Join(dir, name), []byte(lines), 0o644)
	}
	if err != nil { // the server works without it
		note("%s is not written: %v; let user %d write there, or run the container as the user that owns %s", name, err, os.Geteuid(), logs)
	}
}
