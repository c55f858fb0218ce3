package pocketmq

import (
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pocketmq/pocketmq/ha"
	"github.com/pocketmq/pocketmq/internal/disk/abspath"
	"github.com/pocketmq/pocketmq/internal/text/truncate"
	"github.com/pocketmq/pocketmq/protocol"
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
