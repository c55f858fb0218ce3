package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/neterr"
	"github.com/pocketmq/pocketmq/store"
)

const serveHelp = `Runs name servers and brokers over TCP for RocketMQ clients.

When all servers are ready, it prints one line for each to standard output:
name servers first, then brokers by group. Broker 0 is the initial master.

  namesrv ADDR ready
  broker NAME ID ADDR ready

Give clients a name server's address. SIGINT, SIGTERM or SIGHUP shuts the
servers down. A second signal exits without waiting for files to close.

ADDR is HOST:PORT. Port 0 picks a free port. An empty HOST means all interfaces.
There is no authentication. Listen only on a trusted interface.`

const serveExamples = `  pocketmq serve
  pocketmq serve -dir ./data -topic orders:8
  pocketmq serve -namesrv 127.0.0.1:0 -group broker-a -group broker-b
  pocketmq serve -levels "1s 2s 3s"
  pocketmq serve -group broker-a:2@127.0.0.1:10911 -replication sync -failover
  pocketmq serve -namesrv :9876 -group broker-a@:10911 -advertise 127.0.0.1

The first suits most tests. The third uses free ports, shown in the ready lines.
The fifth keeps three copies of each message. The sixth is for a container that
publishes ports 9876 and 10911 under the same numbers.`

const serveExitCodes = `  0  stopped by a signal
  1  failed to start or to close its files
  2  usage error`

func serveCommand(env *environment) *cobra.Command {
	var s settings
	cmd := &cobra.Command{
		Use: "serve", Short: "run name servers and brokers for RocketMQ clients", Long: serveHelp, Example: serveExamples,
		Annotations: map[string]string{exitCodes: serveExitCodes},
		Args:        wantArgs(), ValidArgsFunction: cobra.NoFileCompletions,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := s.check(); err != nil {
				return usageError{err}
			}
			err := s.serve(cmd.Context(), env)
			if errors.Is(err, pocketmq.ErrInvalidConfig) {
				return exitStatus{exitUsage, err}
			}
			return err
		},
	}
	s.define(cmd)
	return cmd
}

// serve runs the cluster until ctx ends.
func (s *settings) serve(ctx context.Context, env *environment) error {
	level := new(slog.LevelVar)
	level.Set(s.log)
	c, err := pocketmq.StartCluster(ctx, s.cluster(slog.New(slog.NewTextHandler(env.err, &slog.HandlerOptions{Level: level}))))
	if err != nil {
		if ctx.Err() != nil { // the signal came early, and nothing is left
			return nil
		}
		return s.explain(err)
	}
	if s.log > slog.LevelWarn { // otherwise the log has them
		for _, u := range c.Status().Unconfigured {
			fmt.Fprintf(env.err, "pocketmq serve: %s holds broker %d of group %s, which is not served: name it with -group, or remove the directory\n", u.Dir, u.ID, u.Group)
		}
	}
	if err := s.tell(env.out, c); err != nil {
		return errors.Join(err, end(ctx, c))
	}
	<-ctx.Done()
	if s.log == slog.LevelWarn { // that members miss each other now is no news
		level.Set(slog.LevelError)
	}
	return end(context.WithoutCancel(ctx), c)
}

// endLimit bounds how long brokers finish sends in flight and say goodbye to
// the name servers.
const endLimit = 3 * time.Second

// end closes the cluster: brokers first, each in good order. Masters go before their
// slaves, for whom sends in flight may wait; a group that elects has another master then,
// which is the next one to go.
func end(ctx context.Context, c *pocketmq.Cluster) error {
	ctx, cancel := context.WithTimeout(ctx, endLimit)
	defer cancel()
	left := slices.Collect(c.Brokers())
	var errs []error
	for len(left) > 0 {
		next := slices.DeleteFunc(slices.Clone(left), func(b *pocketmq.Broker) bool { return b.Role() != pocketmq.RoleMaster })
		if len(next) == 0 {
			next = left
		}
		left = slices.DeleteFunc(slices.Clone(left), func(b *pocketmq.Broker) bool { return slices.Contains(next, b) })
		each := make([]error, len(next))
		var ending sync.WaitGroup
		for i, b := range next {
			ending.Go(func() { each[i] = b.Shutdown(ctx) })
		}
		ending.Wait()
		errs = append(errs, each...)
	}
	return errors.Join(append(errs, c.Close())...)
}

// tell says that everything serves, and where.
func (s *settings) tell(w io.Writer, c *pocketmq.Cluster) error {
	var lines []byte
	for _, addr := range c.NameServerAddrs() {
		lines = fmt.Appendf(lines, "namesrv %s ready\n", s.told(addr))
	}
	for b := range c.Brokers() {
		lines = fmt.Appendf(lines, "broker %s %d %s ready\n", b.Name(), b.ID(), b.Addr())
	}
	_, err := w.Write(lines)
	return err
}

// explain names the flag behind an error of the start, and the remedy.
func (s *settings) explain(err error) error {
	var op *net.OpError
	if errors.As(err, &op) && op.Op == "listen" && op.Addr != nil {
		if neterr.IsForeignAddr(err) {
			return fmt.Errorf("%s: %v; listen on an address of this machine, and set the address for clients with -advertise", s.flagOf(op.Addr.String()), op)
		}
		return fmt.Errorf("%s: %v; stop the process that uses it, or choose another address or port 0", s.flagOf(op.Addr.String()), op)
	}
	var path *fs.PathError
	for _, kind := range []error{store.ErrInUse, store.ErrForeign, store.ErrNewerFormat, store.ErrNotAStore} {
		if s.dir != "" && errors.Is(err, kind) {
			return fmt.Errorf("-dir %s: %w", s.dir, err)
		}
	}
	if errors.Is(err, pocketmq.ErrDiskFull) || errors.Is(err, pocketmq.ErrFenced) { // it names the remedy
		return err
	}
	if s.dir != "" && errors.As(err, &path) {
		return fmt.Errorf("-dir %s: %w; choose a writable directory", s.dir, path)
	}
	return err
}

// flagOf returns the flag that made the cluster listen on addr.
func (s *settings) flagOf(addr string) string {
	at, err := netip.ParseAddrPort(addr)
	if err != nil {
		return "listen"
	}
	for _, l := range s.listens {
		if l.addr == at {
			return l.flag
		}
	}
	return "listen"
}
