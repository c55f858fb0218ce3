package pocketmq

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pocketmq/pocketmq/acl"
	"github.com/pocketmq/pocketmq/ha"
	"github.com/pocketmq/pocketmq/internal/access"
	"github.com/pocketmq/pocketmq/internal/client"
	"github.com/pocketmq/pocketmq/internal/client/namespace"
	"github.com/pocketmq/pocketmq/internal/disk/abspath"
	"github.com/pocketmq/pocketmq/internal/text/truncate"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/remoting"
)

// Defaults and limits of the configs. Sizes are in bytes.
const (
	defaultCluster        = "DefaultCluster"
	defaultGroup          = "broker-a"
	defaultMaxMessageSize = 4 << 20
	defaultFileSize       = 4 << 20

	maxSlaves        = 15
	maxBrokerID      = 1 << 20
	minFileSize      = 4 << 10
	minMaxBytes      = 4 << 20
	minTransferBytes = 1 << 10 // below this, headers and acknowledgements outweigh the data
	// A replicated record must fit one frame, with its properties and headers.
	maxReplicatedBytes = ha.DefaultMaxFrameBytes - 128<<10
)

// configErrors collects all violations of one config, to report them together.
type configErrors struct {
	what  string // "BrokerConfig"
	list  []string
	kinds []error // sentinels in addition to ErrInvalidConfig
}

func (p *configErrors) add(format string, args ...any) {
	p.list = append(p.list, truncate.Message(fmt.Sprintf(format, args...)))
}

// check adds err under a field's name and keeps its sentinel.
func (p *configErrors) check(field string, err error) {
	if err == nil {
		return
	}
	p.add("%s: %v", field, err)
	if errors.Is(err, ErrIllegalName) {
		p.kinds = append(p.kinds, ErrIllegalName)
	}
}

func (p *configErrors) err() error {
	if len(p.list) == 0 {
		return nil
	}
	return protocol.Tagged("invalid "+p.what+": "+strings.Join(p.list, "; "), append(p.kinds, ErrInvalidConfig)...)
}

// loggerOf returns l with attributes, or a silent logger.
func loggerOf(l *slog.Logger, attrs ...any) *slog.Logger {
	if l == nil {
		return slog.New(slog.DiscardHandler)
	}
	return l.With(attrs...)
}

// absolute resolves a configured directory, so that a later os.Chdir does not move it.
func absolute(p *configErrors, field string, dir *string) {
	var err error
	if *dir, err = abspath.Resolve(*dir); err != nil {
		p.add("%s: %v", field, err)
	}
}

// checkAddr accepts "" and host:port with an IP literal.
func checkAddr(p *configErrors, field, addr string) {
	if addr == "" {
		return
	}
	if _, err := netip.ParseAddrPort(addr); err != nil {
		p.add("%s %q is not host:port with an IP literal", field, truncate.Name(addr))
	}
}

// isWildcard reports whether the host of addr is 0.0.0.0 or ::.
func isWildcard(addr string) bool {
	at, err := netip.ParseAddrPort(addr)
	return err == nil && at.Addr().IsUnspecified()
}

// checkNameServers requires at least one host:port. It returns a copy in which lists
// such as "a:9876;b:9876" or "a:9876,b:9876" are split.
func checkNameServers(p *configErrors, addrs []string) []string {
	if len(addrs) == 0 {
		p.add("NameServers is empty: give the address of at least one name server")
	}
	out := make([]string, 0, len(addrs))
	for _, list := range addrs {
		some := false
		for a := range strings.FieldsFuncSeq(list, func(r rune) bool { return r == ';' || r == ',' }) {
			if a = strings.TrimSpace(a); a == "" {
				continue
			}
			some = true
			host, port, err := net.SplitHostPort(a)
			n, bad := strconv.ParseUint(port, 10, 16)
			if err != nil || bad != nil || n == 0 || host == "" || strings.ContainsAny(host, " /@") {
				p.add("NameServers %q is not host:port", truncate.Name(a))
				continue
			}
			out = append(out, a)
		}
		if !some {
			p.add("NameServers contains an empty address")
		}
	}
	return out
}

// checkConnection checks how a client or broker reaches the cluster; see checkNameServers.
func checkConnection(p *configErrors, nameServers []string, t Transport) []string {
	nameServers = checkNameServers(p, nameServers)
	if t == nil {
		p.add("Transport is nil: use pocketmq.InMemory() or pocketmq.TCP(host)")
	}
	return nameServers
}

// positive replaces 0 by def and reports a negative value.
func positive[N int | int64 | time.Duration](p *configErrors, field string, n *N, def N) {
	switch {
	case *n == 0:
		*n = def
	case *n < 0:
		p.add("%s is %v, must be positive (0 = %v)", field, *n, def)
	}
}

// defaultOrNone reports a negative value that is not -1, which means none.
func defaultOrNone[N int | int64 | time.Duration](p *configErrors, field string, n N) {
	if n < -1 {
		p.add("%s is %v, must be positive, -1 (none) or 0 (the default)", field, n)
	}
}

// nonNegative reports a negative value.
func nonNegative[N int | int64 | time.Duration](p *configErrors, field string, n N) {
	if n < 0 {
		p.add("%s is %v, must not be negative", field, n)
	}
}

// checkBetween reports an optional value that is out of range.
func checkBetween(p *configErrors, field string, n *int, low, high int) {
	if n != nil && (*n < low || *n > high) {
		p.add("%s is %d, must be %d to %d", field, *n, low, high)
	}
}

// checkUpdatable validates a server's UpdatableKeys and returns a copy.
func checkUpdatable(p *configErrors, keys, known []string) []string {
	for _, key := range keys {
		if !slices.Contains(known, key) {
			p.add("UpdatableKeys has %q, which cannot change at run time: use %s", key, strings.Join(known, ", "))
		}
	}
	return slices.Clone(keys)
}

// newIdentity returns a client's identity. Without clientIP, its ID has the host's
// address if t uses the operating system's network.
func newIdentity(t Transport, clientIP, instance string) client.Identity {
	if tcp, ok := t.(*remoting.Transport); ok && clientIP == "" && tcp.OverTCP() {
		clientIP = client.HostIP()
	}
	return client.NewIdentity(cmp.Or(clientIP, client.Loopback), instance)
}

// checkIdentity checks a client's group and its optional address and instance name.
func checkIdentity(p *configErrors, group, clientIP, instance string) {
	if ip, err := netip.ParseAddr(clientIP); clientIP != "" && (err != nil || ip.Zone() != "") {
		p.add("ClientIP %q is not an IP literal without a port or zone", truncate.Name(clientIP))
	}
	p.check("Group", message.ValidateGroup(group))
	if strings.ContainsFunc(instance, func(r rune) bool { return r < 0x21 || r == 0x7f }) {
		p.add("InstanceName %q contains a space or a control character", instance)
	}
}

func clientConfig(id string, nameServers []string, transport Transport, t Timings, log *slog.Logger) client.Config {
	return client.Config{
		Node: id, NameServers: nameServers, Transport: transport, Logger: log,
		RouteRefresh: t.RouteRefresh, RouteRetry: t.RouteRetry, Heartbeat: t.ClientHeartbeat,
	}
}

// checkTenant checks a client's credentials and namespace.
func checkTenant(p *configErrors, credentials acl.Credentials, ns string) {
	p.check("Credentials", credentials.Validate())
	p.check("Namespace", namespace.Name(ns).Validate())
}

// clientTransport returns t for a client with these credentials, in a namespace.
func clientTransport(t Transport, credentials acl.Credentials, ns string) Transport {
	return namespace.Name(ns).Transport(access.Transport(t, credentials, nil))
}

// checkAccess checks a server's ACL and own credentials, and returns a copy of the ACL. The
// credentials default to its first admin account, which must exist if they are required.
func checkAccess(p *configErrors, cfg *acl.Config, credentials *acl.Credentials, required bool) *acl.Config {
	p.check("ACL", cfg.Validate())
	p.check("Credentials", credentials.Validate())
	if cfg != nil && credentials.IsZero() {
		if i := slices.IndexFunc(cfg.Accounts, func(a acl.Account) bool { return a.Admin }); i >= 0 {
			*credentials = cfg.Accounts[i].Credentials()
		} else if required {
			p.add("ACL has no admin account, which this server needs to call others: add one, or set Credentials")
		}
	}
	return cfg.Clone()
}
