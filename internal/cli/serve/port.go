package serve

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/netip"
	"os"
	"time"

	"github.com/pocketmq/pocketmq/internal/cli/command"
	"github.com/pocketmq/pocketmq/internal/cli/conf"
	"github.com/pocketmq/pocketmq/internal/listen"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/internal/text/truncate"
	"github.com/pocketmq/pocketmq/protocol"
)

// openPort opens the port of -listen, and determines its address for clients. The port opens
// first, because a test harness may wait for that before it supplies the address.
func openPort(ctx context.Context, s *conf.Settings, out io.Writer, note func(format string, args ...any)) (*listen.PortConfig, error) {
	ln, err := listen.TCP(ctx, s.Port.Listen.String())
	if err != nil {
		return nil, explain(s, err)
	}
	inner := netip.AddrPortFrom(s.Port.Listen.Addr(), ln.Addr().(*net.TCPAddr).AddrPort().Port())
	outer := netip.AddrPortFrom(cmp.Or(s.Advertise, inner.Addr()), cmp.Or(s.Port.Advertised, inner.Port()))
	if file := s.Port.File; file != "" {
		if _, err = fmt.Fprintf(out, "listen %v waiting\n", inner); err == nil {
			outer, err = awaitAddress(ctx, file, note)
		}
		if err != nil {
			return nil, command.ExitStatus{Code: command.ExitUsage, Err: errors.Join(fmt.Errorf("-advertise-file %s: %w", file, err), ln.Close())}
		}
	}
	b := s.Brokers[0].Config
	return &listen.PortConfig{Listener: ln, Local: localAddr(inner), Advertised: outer.String(), Cluster: b.Cluster, Broker: b.Name}, nil
}

// awaitAddress waits until file holds an address. It deletes the file, because a restarted
// container may get another port. The file's age would not show that it is stale: the harness
// may write it before this process runs.
func awaitAddress(ctx context.Context, file string, note func(format string, args ...any)) (at netip.AddrPort, err error) {
	const poll, patience = 50 * time.Millisecond, 3 * time.Second
	var last []byte
	var readable time.Duration
	for waited := time.Duration(0); ; waited += poll {
		if info, err := os.Stat(file); err == nil && !info.Mode().IsRegular() { // a pipe would block the shutdown
			return at, errors.New("want a regular file, or a path that does not exist yet")
		}
		data, err := truncate.ReadFile(file, 1, "an address")
		if err == nil || errors.Is(err, fs.ErrNotExist) {
			readable = waited
		} else if waited-readable >= time.Second { // a copy may lock the file, or set its mode last
			return at, err
		}
		if bytes.Equal(data, last) { // a copy sets the owner and times after it has written the content
			if at, err = conf.ParseAdvertiseFile(ctx, data); err != nil {
				return at, err
			} else if at.IsValid() {
				break
			}
		}
		last = data
		if waited == patience {
			note("still waiting for HOST:PORT and a newline in %s", file)
		}
		if err := node.Sleep(ctx, poll); err != nil {
			return at, err
		}
	}
	if err := os.Remove(file); err != nil {
		return at, fmt.Errorf("%w; a restart would reuse its address: put it in a directory that this user owns, or use -advertise", err)
	}
	return at, nil
}

// localAddr returns where this machine reaches a listener on at.
func localAddr(at netip.AddrPort) string {
	if at.Addr().IsUnspecified() {
		at = netip.AddrPortFrom(protocol.LoopbackOf(at.Addr()), at.Port())
	}
	return at.String()
}
