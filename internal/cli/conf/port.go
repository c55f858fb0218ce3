package conf

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/cli/format"
	ports "github.com/pocketmq/pocketmq/internal/listen"
)

// PortFlags configure a port that is shared, or forwarded under another number.
type PortFlags struct {
	Listen     netip.AddrPort // invalid = each server has its own port
	Advertised uint16         // the broker's port for clients; 0 = the one it listens on
	File       string         // supplies the advertised address after the start; "" = none
}

func (f *Flags) definePort(cmd *cobra.Command) {
	flags := cmd.Flags()
	flags.Func("listen", "serve a name server, one broker and gRPC on the single port of `ADDR`", func(text string) (err error) {
		if f.port.Listen.IsValid() {
			return errors.New("the flag is repeated: give one address")
		}
		f.port.Listen, err = format.ParseAddr(cmd.Context(), text)
		return err
	})
	flags.Func("advertise", "`HOST` that clients connect to, or HOST:PORT if the port of the only broker is forwarded under another number; "+
		"required when a server listens on all interfaces", func(text string) error {
		at, err := parseOuterAddr(cmd.Context(), text)
		f.advertise, f.port.Advertised = at.Addr(), at.Port()
		return err
	})
	flags.Func("advertise-file", "with -listen: wait until `FILE` holds HOST:PORT and a newline, "+
		"delete it, and advertise that address", func(text string) error {
		f.port.File = format.ExpandHome(text)
		if text == "" {
			return errors.New("empty path: name the file that will hold the address")
		}
		return nil
	})
	f.changed = flags.Changed
}

// parseOuterAddr reads HOST or HOST:PORT. The port of the first is 0.
func parseOuterAddr(ctx context.Context, text string) (at netip.AddrPort, err error) {
	host, port := strings.TrimSpace(text), uint16(0)
	if strings.HasPrefix(host, "[") && strings.HasSuffix(host, "]") {
		host = host[1 : len(host)-1]
	}
	if _, err := netip.ParseAddr(host); err != nil && (strings.Contains(host, ":") || strings.Trim(host, "0123456789") == "") {
		var portText string
		host, portText, _ = net.SplitHostPort(host) // both are empty after an error
		if port, err = format.ParsePort(portText); err != nil || port == 0 || host == "" {
			return at, errors.New("want the host and port that clients dial, such as localhost:19876 or [::1]:19876")
		}
	}
	ip, err := parseAdvertised(ctx, host)
	return netip.AddrPortFrom(ip, port), err
}

// ParseAdvertiseFile reads the content of -advertise-file. The address is invalid until its line
// has ended, because a part of a port number is a port number too.
func ParseAdvertiseFile(ctx context.Context, data []byte) (at netip.AddrPort, err error) {
	line, rest, ended := strings.Cut(strings.TrimLeft(decodeUTF16(data), "\ufeff \t\r\n"), "\n")
	switch {
	case !ended:
		return at, nil
	case strings.TrimSpace(rest) != "" || !strings.Contains(line, ":"):
	default:
		if at, err = parseOuterAddr(ctx, line); err != nil || at.Port() != 0 {
			return at, err
		}
	}
	return netip.AddrPort{}, errors.New("want one line with HOST:PORT, such as localhost:19876")
}

// listenReplaces reports whether -listen replaces a key of the files.
func (f *Flags) listenReplaces(name string) bool {
	return f.port.Listen.IsValid() && slices.Contains([]string{"bindAddress", "listenPort", "namesrvAddr"}, name)
}

// checkPortFlags refuses the flags that contradict -listen, or need it.
func (f *Flags) checkPortFlags() error {
	switch p := f.port; {
	case p.Listen.IsValid():
	case p.File != "":
		return errors.New("-advertise-file requires -listen")
	default:
		return f.GRPC.check()
	}
	if len(f.brokers) > 1 {
		return nil // checkOneBroker has the better remedy
	}
	var extra []string
	for name, set := range map[string]bool{
		"-namesrv": f.nameServers != nil, "-n": f.sets("namesrvAddr"), "-grpc": f.GRPC.Addr.IsValid(), "-vip": f.VIP && f.changed("vip"), "-local": f.local,
		"the address of -group": len(f.brokers) == 1 && strings.Contains(f.brokers[0].Origin, "@"),
	} {
		if set {
			extra = append(extra, name)
		}
	}
	slices.Sort(extra)
	switch {
	case extra != nil:
		return fmt.Errorf("-listen is the only address of the name server, the broker and gRPC: remove %s; "+
			"to drop the flags of the container image, replace its entrypoint", strings.Join(extra, ", "))
	case f.port.File != "" && f.advertise.IsValid():
		return errors.New("-advertise and -advertise-file both set the address for clients: remove one")
	}
	return nil
}

// checkOneBroker refuses several brokers behind one address.
func (f *Flags) checkOneBroker(s *Settings) error {
	flag := "-listen"
	if !f.port.Listen.IsValid() {
		flag = "-advertise HOST:PORT"
		if f.port.Advertised == 0 {
			return nil
		}
	}
	if len(s.Brokers) == 0 {
		return errors.New("the port of -advertise is a broker's, but the files describe only name servers: give only the host")
	}
	b := s.Brokers[0]
	switch c := &b.Config; {
	case len(s.Brokers) > 1:
		return fmt.Errorf("%s with %d brokers: %s", flag, len(s.Brokers), ports.OneBroker)
	case !f.port.Listen.IsValid():
	case b.haPort > 0:
		return fmt.Errorf("%s: haListenPort is for slaves, so remove it with -listen: %s", b.Origin, ports.OneBroker)
	case !b.isMaster() || *cmp.Or(f.failover, &c.Failover) || *cmp.Or(f.replication, &c.Replication) == pocketmq.SyncReplication:
		return fmt.Errorf("%s: -listen needs brokerId 0, asynchronous replication (ASYNC_MASTER) and no failover: %s", b.Origin, ports.OneBroker)
	case len(s.NameServers) > 1:
		return fmt.Errorf("-listen serves one name server, but %s and %s describe two: remove one", s.NameServers[0].Origin, s.NameServers[1].Origin)
	}
	return nil
}

// sharePort leaves the servers of -listen without ports of their own.
func (f *Flags) sharePort(s *Settings) error {
	p := f.port
	if !p.Listen.IsValid() {
		return nil
	}
	if len(s.NameServers) == 0 {
		s.NameServers = append(s.NameServers, NewNameServerSpec("-listen"))
	}
	for _, e := range []*endpoint{&s.NameServers[0].endpoint, &s.Brokers[0].endpoint} {
		e.Host, e.port = hostFor(s.Advertise), 0
	}
	origin := fmt.Sprintf("-listen %v", p.Listen)
	s.Listens = listens{{origin, p.Listen}}
	switch host := p.Listen.Addr(); {
	case p.File != "" || p.Advertised != 0: // whatever forwards the port can change the host too
	case host.IsUnspecified() && !s.Advertise.IsValid():
		return fmt.Errorf("%s listens on all interfaces: set the address for clients with -advertise HOST[:PORT] or -advertise-file", origin)
	case !host.IsUnspecified() && cmp.Or(s.Advertise, host) != host:
		return fmt.Errorf("%s cannot be reached at the advertised host %v: listen on all interfaces, or name a forwarded port with -advertise HOST:PORT",
			origin, s.Advertise)
	}
	if err := s.Listens.add("-http", f.HTTP.Addr); err != nil {
		return fmt.Errorf("-http %v: %w", f.HTTP.Addr, err)
	}
	return nil
}

// checkForwarding replaces checkListens for a shared or forwarded port.
func (f *Flags) checkForwarding(s *Settings) error {
	inner := cmp.Or(f.port.Listen, s.Brokers[0].Addr())
	switch {
	case f.port.Advertised != 0 && inner.Port() == 0:
		return errors.New("-advertise HOST:PORT needs a fixed port to forward to: set one, as in -listen :9876")
	case f.PrintConfig:
		s.Notes = append(s.Notes, "config files have no keys for -listen, -advertise-file or the port of -advertise: "+
			"repeat these flags when you serve this one")
	case !f.port.Listen.IsValid():
		s.Notes = append(s.Notes, fmt.Sprintf("the port of -advertise must lead to the broker at %v; "+
			"to forward a single port for all servers, use -listen", inner))
	}
	return nil
}
