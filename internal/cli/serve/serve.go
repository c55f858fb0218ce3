package serve

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/contrib/console"
	"github.com/pocketmq/pocketmq/internal/cli/command"
	"github.com/pocketmq/pocketmq/internal/cli/conf"
	"github.com/pocketmq/pocketmq/internal/cli/format"
	"github.com/pocketmq/pocketmq/internal/disk/datadir"
	"github.com/pocketmq/pocketmq/internal/listen"
	"github.com/pocketmq/pocketmq/internal/node/startopt"
	"github.com/pocketmq/pocketmq/internal/text/advice"
	"github.com/pocketmq/pocketmq/internal/text/truncate"
	"github.com/pocketmq/pocketmq/internal/transport/neterr"
	"github.com/pocketmq/pocketmq/store"
)

const serveHelp = `Runs name servers and brokers over TCP for RocketMQ clients.

When all servers are ready, it prints one line for each to standard output:
name servers first, then brokers by group. Broker 0 is the initial master.

  namesrv ADDR ready
  broker NAME ID ADDR ready
  grpc ADDR ready             (with -grpc or -listen)
  http ADDR ready             (with -http)

Give clients a name server's address, and gRPC clients that of -grpc. SIGINT,
SIGTERM or SIGHUP shuts the servers down. A second signal exits without waiting
for files to close.

-listen puts a name server, one broker and gRPC on one port, for a container or a
tunnel. -advertise HOST:PORT names the outer address. If that is known only after
the start, -advertise-file prints "listen ADDR waiting" and waits for it.

Each -c file describes one name server or broker in RocketMQ's properties format.
-namesrv and -group add servers to those of the files. Other flags override the
files' keys, except that -dir holds only the servers without a path of their own.
-local runs files that were written for containers or other machines. A broker
is ready once a name server has accepted it.

ADDR is HOST:PORT. Port 0 picks a free port. An empty HOST means all interfaces.
Without -acl there is no authentication: listen only on a trusted interface.`

const serveExamples = `  pocketmq serve
  pocketmq serve -dir ./data -topic orders:8
  pocketmq serve -namesrv 127.0.0.1:0 -group broker-a -group broker-b
  pocketmq serve -levels "1s 2s 3s"
  pocketmq serve -group broker-a:2@127.0.0.1:10911 -replication sync -failover
  pocketmq serve -namesrv :9876 -group broker-a@:10911 -advertise 127.0.0.1
  pocketmq serve -c examples/conf/2m-2s-sync -print-config
  pocketmq serve -listen :9876 -advertise 127.0.0.1:19876

The first suits most tests. The third uses free ports, shown in the ready lines.
The fifth keeps three copies of each message. The sixth is for a container that
publishes ports 9876 and 10911 under the same numbers. The last is for one that
publishes only port 9876, as 19876.`

const serveExitCodes = `  0  stopped by a signal, or by -exit-with-stdin
  1  failed to start or to close its files
  2  usage error, or an invalid config file`

func Command(env *command.Env) *cobra.Command {
	var f conf.Flags
	var withStdin bool
	cmd := &cobra.Command{
		Use: "serve", Short: "run name servers and brokers for RocketMQ clients", Long: serveHelp, Example: serveExamples,
		Annotations: map[string]string{command.ExitCodes: serveExitCodes},
		Args:        command.WantArgs(), ValidArgsFunction: cobra.NoFileCompletions,
		RunE: func(cmd *cobra.Command, _ []string) error {
			f.Vars = env.Vars
			if withStdin {
				defer removeKitDir()
				return runServe(untilEOF(cmd.Context(), env.In), &f, env, noteTo(env, "serve"))
			}
			return runServe(cmd.Context(), &f, env, noteTo(env, "serve"))
		},
	}
	f.Define(cmd)
	cmd.Flags().BoolVar(&withStdin, "exit-with-stdin", false,
		"shut down at the end of standard input. A parent that holds a pipe to it ends the servers with itself, even if it is killed")
	return cmd
}

// removeKitDir removes the temporary directory that a test kit made for this process, if it is
// empty. A kit whose process is killed cannot.
func removeKitDir() {
	if dir := os.TempDir(); strings.HasPrefix(filepath.Base(dir), "pocketmq-kit-") {
		_ = os.Remove(dir) // the kit may have been first
	}
}

// untilEOF returns a context that also ends with in. A read cannot be interrupted, so its
// goroutine may last as long as the process.
func untilEOF(ctx context.Context, in io.Reader) context.Context {
	signal.Ignore(syscall.SIGPIPE) // a log line to a dead parent would end the process before its cleanup
	ctx, cancel := context.WithCancel(ctx)
	go func() {
		defer cancel()
		_, _ = io.Copy(io.Discard, in) // an error also ends the input
	}()
	return ctx
}

// noteTo returns the function with which a command reports to standard error.
func noteTo(env *command.Env, name string) func(format string, args ...any) {
	return func(text string, args ...any) {
		fmt.Fprintf(env.Err, "pocketmq %s: %s\n", name, format.Plain(fmt.Sprintf(text, args...)))
	}
}

// runServe serves until ctx ends.
func runServe(ctx context.Context, f *conf.Flags, env *command.Env, note func(format string, args ...any)) error {
	if err := f.HTTP.Resolve(env); err != nil {
		return command.UsageError{Err: err}
	}
	s, err := f.Resolve(ctx)
	if err != nil {
		return command.UsageError{Err: errors.New(format.HostNamesOf(ctx).Restore(err.Error()))}
	}
	for _, text := range s.Notes {
		note("%s", text)
	}
	if len(s.Ignored) > 0 {
		note("ignoring keys that PocketMQ does not have: %s", truncate.To(strings.Join(s.Ignored, ", "), 16<<10))
	}
	if slices.ContainsFunc(s.Brokers, func(b *conf.BrokerSpec) bool { return b.FileSizeLowered }) {
		note("mappedFileSizeCommitLog is lowered to %s: PocketMQ keeps the newest log file in memory", format.Size(conf.MaxLogFileSize))
	}
	if f.PrintConfig {
		return s.PrintConfig(ctx, env.Out)
	}
	level := new(slog.LevelVar)
	level.Set(f.Log)
	reword := advice.ReplaceGoNames
	if f.IsScript() {
		reword = advice.WithJavaOptions
	}
	log := newLogger(env.Err, level, reword)
	var events console.Events
	if f.HTTP.Addr.IsValid() {
		s.OnEvent = events.Record
	}
	s.TCP.VIPChannel = f.VIP
	var port *listen.PortConfig
	if s.Port.Listen.IsValid() {
		if port, err = openPort(ctx, s, env.Out, note); err != nil && ctx.Err() != nil {
			return nil
		} else if err != nil {
			return err
		}
	}
	release := holdPorts(ctx, f.GRPC.Addr, f.GRPC.SecondAddr, f.HTTP.Addr)
	ctx = s.ShareAccounts(ctx, note)
	run, err := startServers(ctx, f, s, port, log)
	release()
	if err != nil {
		if ctx.Err() != nil { // the signal came early, and nothing is left
			return nil
		}
		return explain(s, err)
	}
	if f.Log > slog.LevelWarn && run.cluster != nil { // otherwise the log has them
		status := run.cluster.Status()
		for _, u := range status.Unconfigured {
			warned := slices.ContainsFunc(status.Risks, func(r pocketmq.MessagesAtRisk) bool { return r.Node == fmt.Sprintf("%s/%d", u.Group, u.ID) })
			if !warned {
				continue
			}
			note("%s holds broker %d of group %s, which is not served: name it with -group, or remove the directory", u.Dir, u.ID, u.Group)
		}
	}
	WarnOfSettings(s, run, note)
	if s.AllTemporary() {
		ctx = startopt.With(ctx, func(o *startopt.Options) { o.TemporaryDir = true })
	}
	if err = run.awaitRegistration(ctx, note); err == nil && f.Chaos.On() {
		err = run.startChaos(ctx, f.Chaos, note)
	}
	if err != nil {
		if ctx.Err() != nil {
			err = nil
		}
		return errors.Join(err, run.stop(context.WithoutCancel(ctx)))
	}
	var grpc *grpcServer
	nameServers := advertisedAddr(s, run.nameServerAddrs())
	if port != nil {
		nameServers[0] = port.Advertised
		grpc, err = run.shareGRPC(ctx, &f.GRPC, grpcConfig(s, run, log), port.Advertised)
	} else if f.GRPC.Addr.IsValid() {
		grpc, err = startGRPC(ctx, &f.GRPC, run.cluster, grpcConfig(s, run, log), s.Advertise)
	}
	var second *proxyPort
	if err == nil && f.GRPC.SecondAddr.IsValid() {
		second = run.openProxyPort(ctx, &f.GRPC, grpc, s.Brokers[0], grpcConfig(s, run, log), note)
	}
	var web *webServer
	if err == nil && f.HTTP.Addr.IsValid() {
		web, err = startHTTP(ctx, &f.HTTP, run.cluster, console.Config{Events: &events}, log)
	}
	if err == nil && f.IsScript() {
		line, logFile := bootLines(f, s, run)
		writeBootLog(f.Home, logFile, line, note)
		if grpc != nil {
			writeBootLog(f.Home, proxyLog, line+grpc.bootLine(), note)
		}
		_, err = io.WriteString(env.Out, line+grpc.bootLine())
	} else if err == nil {
		_, err = io.WriteString(env.Out, readyLines(nameServers, run.allBrokers(), grpc, web))
	}
	if err == nil {
		err = web.wait(ctx)
	}
	web.close()
	if f.Log == slog.LevelWarn { // servers losing each other is expected now
		level.Set(slog.LevelError)
	}
	ctx = context.WithoutCancel(ctx)
	return errors.Join(err, second.close(ctx), grpc.close(), run.stop(ctx))
}

// WarnOfSettings reports what the ready lines would hide.
func WarnOfSettings(s *conf.Settings, run *Servers, note func(format string, args ...any)) {
	var temporary, remote []string
	for i, b := range run.allBrokers() {
		spec := s.Brokers[i]
		if full, ok := errors.AsType[*store.DiskFullError](b.Status().Err); ok && full.Max > 0 {
			note("broker %s %d stores nothing while %s is near its limit of %s: consume its messages, or raise -max-size",
				b.Name(), b.ID(), b.Dir(), format.Size(full.Max))
		} else if ok {
			note("broker %s %d stores nothing while the disk of %s has less than %s free: %s", b.Name(), b.ID(), b.Dir(), format.Size(full.Min), diskRemedy)
		}
		if spec.FromFile && spec.Config.Dir == "" && s.Process.Dir == "" && !s.Local {
			temporary = append(temporary, spec.Origin)
		}
		if len(s.NameServers) == 0 {
			remote = append(remote, spec.Config.NameServers...)
		}
	}
	if run.chaos != nil { // the rest is usual for mqbroker
		return
	}
	for _, b := range s.Brokers {
		if b.Advertise.IsValid() && !s.AdvertiseFlag && isForeign(b.Advertise) {
			note("%s: brokerIP1=%v is not an address of this machine, so clients reach the broker only if it is forwarded here; otherwise %s",
				b.Origin, b.Advertise, conf.LocalRemedy)
		}
	}
	if temporary != nil {
		note("data is deleted on exit: add -dir, or set storePathRootDir in %s", strings.Join(temporary, ", "))
	}
	if s.Local && s.AllTemporary() {
		note("data is deleted on exit: add -dir")
	}
	slices.Sort(remote)
	if remote != nil {
		note("no name server runs in this process; the brokers register with %s", strings.Join(slices.Compact(remote), ";"))
	}
}

// isForeign reports whether host is known to belong to no interface of this machine.
func isForeign(host netip.Addr) bool {
	own, err := net.InterfaceAddrs()
	return err == nil && !host.IsLoopback() && !slices.ContainsFunc(own, func(a net.Addr) bool {
		n, ok := a.(*net.IPNet)
		return ok && n.IP.Equal(host.AsSlice())
	})
}

const diskRemedy = "free some space, or lower -min-free"

// holdPorts keeps VIP channels off the addresses of servers that start after the brokers. Such a
// server reports an address that cannot be used.
func holdPorts(ctx context.Context, addrs ...netip.AddrPort) (release func()) {
	var held []net.Listener
	for _, addr := range addrs {
		if addr.Port() == 0 {
			continue
		}
		if ln, err := listen.TCP(ctx, addr.String()); err == nil {
			held = append(held, ln)
		}
	}
	return func() {
		for _, ln := range held {
			_ = ln.Close() // it has accepted nothing
		}
	}
}

// advertisedAddr changes the name servers' addresses to those that clients dial.
func advertisedAddr(s *conf.Settings, addrs []string) []string {
	for i, addr := range addrs {
		if at, err := netip.ParseAddrPort(addr); err == nil && s.Advertise.IsValid() && s.NameServers[i].Host.IsUnspecified() {
			addrs[i] = netip.AddrPortFrom(s.Advertise, at.Port()).String()
		}
	}
	return addrs
}

func readyLines(nameServers []string, brokers []*pocketmq.Broker, grpc *grpcServer, web *webServer) string {
	var lines strings.Builder
	for _, addr := range nameServers {
		fmt.Fprintf(&lines, "namesrv %s ready\n", addr)
	}
	for _, b := range brokers {
		fmt.Fprintf(&lines, "broker %s %d %s ready\n", b.Name(), b.ID(), b.Addr())
	}
	return lines.String() + grpc.readyLine() + web.readyLine()
}

// explain names the flag or key behind an error of the start, and the remedy.
func explain(s *conf.Settings, err error) error {
	if op, ok := errors.AsType[*net.OpError](err); ok && op.Op == "listen" && op.Addr != nil {
		origin := s.Listens.OriginOf(op.Addr.String())
		if neterr.IsForeignAddr(err) {
			return fmt.Errorf("%s: %v; listen on an address of this machine, and set the address for clients with -advertise%s", origin, op, localHint(s))
		}
		return fmt.Errorf("%s: %v; stop the process that uses it, or choose another address or port 0", origin, op)
	}
	origin := dirOrigin(s, err)
	for _, kind := range []error{store.ErrInUse, store.ErrForeign, store.ErrNewerFormat, store.ErrNotAStore} {
		if origin != "" && errors.Is(err, kind) {
			return fmt.Errorf("%s: %w", origin, err)
		}
	}
	switch path, ok := errors.AsType[*fs.PathError](err); {
	case errors.Is(err, pocketmq.ErrInvalidConfig):
		return command.ExitStatus{Code: command.ExitUsage, Err: err}
	case errors.Is(err, pocketmq.ErrDiskFull):
		return fmt.Errorf("%w; %s", err, diskRemedy)
	case errors.Is(err, pocketmq.ErrFenced): // it names the remedy
	case ok && origin != "":
		return fmt.Errorf("%s: %w; choose a writable directory%s", origin, path, localHint(s))
	}
	return err
}

// localHint suggests -local for an error that a file's host or path may have caused.
func localHint(s *conf.Settings) string {
	if s.Local || !slices.ContainsFunc(s.Brokers, func(b *conf.BrokerSpec) bool { return b.FromFile }) {
		return ""
	}
	return "; or " + conf.LocalRemedy
}

// dirOrigin returns the key or flag that chose the directory which err is about, or "".
func dirOrigin(s *conf.Settings, err error) string {
	failed, _ := errors.AsType[datadir.StartError](err)
	i := slices.IndexFunc(s.Brokers, func(b *conf.BrokerSpec) bool {
		dir, _ := filepath.Abs(b.Config.Dir) // as the broker has
		return b.Config.Dir != "" && dir == failed.Dir
	})
	switch {
	case i >= 0:
		return fmt.Sprintf("%s: storePathRootDir=%s", s.Brokers[i].Origin, s.Brokers[i].Config.Dir)
	case s.Process.Dir != "":
		return "-dir " + s.Process.Dir
	}
	return ""
}

// newLogger returns a logger that rewords the Go names in a record's message, error and reason.
func newLogger(w io.Writer, level slog.Leveler, reword func(string) string) *slog.Logger {
	replace := func(_ []string, a slog.Attr) slog.Attr {
		if a.Key == slog.MessageKey || a.Key == "err" || a.Key == "reason" {
			return slog.String(a.Key, reword(a.Value.String()))
		}
		return a
	}
	return slog.New(slog.NewTextHandler(w, &slog.HandlerOptions{Level: level, ReplaceAttr: replace}))
}
