package conf

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/pocketmq/pocketmq/internal/chaos"
	"github.com/pocketmq/pocketmq/internal/cli/format"
	"github.com/pocketmq/pocketmq/internal/dropin"
	"github.com/pocketmq/pocketmq/internal/truncate"
)

// proxyPort is where RocketMQ's proxy serves gRPC.
const proxyPort = 8081

// Script is the command line of RocketMQ's script mqnamesrv or mqbroker. It has that script's
// defaults: all interfaces, fixed ports, and data below the home directory.
type Script struct {
	Broker      bool // mqbroker
	File        string
	NameServers string
	Proxy       bool
	Print       bool
}

// Flags returns the same as flags of serve. vars is the environment.
func (sc Script) Flags(ctx context.Context, vars map[string]string) (*Flags, error) {
	f := &Flags{Vars: vars, Log: slog.LevelWarn, VIP: true, PrintConfig: sc.Print, changed: func(string) bool { return false }, isScript: true}
	sec := section{origin: "the defaults"}
	if sc.File != "" {
		sections, err := readConfig(sc.File)
		if err != nil {
			return nil, err
		}
		if sec = sections[0]; len(sections) > 1 {
			return nil, fmt.Errorf("%s describes %d servers: run it with pocketmq serve -c", sc.File, len(sections))
		}
	}
	home := cmp.Or(vars["HOME"], ".")
	sec.setDefault("bindAddress", "0.0.0.0")
	if !sc.Broker {
		sec.setDefault("kvConfigPath", filepath.Join(home, "namesrv", kvConfigName))
		f.sections = []section{sec}
		return f, nil
	}
	if sc.Proxy {
		f.GRPC.Addr = netip.AddrPortFrom(netip.IPv4Unspecified(), proxyPort)
	}
	if sc.NameServers != "" {
		sec.set("namesrvAddr", sc.NameServers)
	}
	sec.setDefault("namesrvAddr", cmp.Or(strings.TrimSpace(vars["NAMESRV_ADDR"]), "127.0.0.1:9876"))
	sec.setDefault("storePathRootDir", filepath.Join(home, "store"))
	if spec, err := chaos.Parse(cmp.Or(vars[ChaosVariable], "off")); err == nil && spec.On() { // Resolve reports the error
		f.notes = append(f.notes, fmt.Sprintf("%s is set, so the data is temporary and %s stays unchanged", ChaosVariable, sec.value("storePathRootDir")))
		sec.set("storePathRootDir", "")
		sec.set("storePathCommitLog", "")
	}
	if port, err := format.ParsePort(cmp.Or(sec.value("listenPort"), strconv.Itoa(defaultBrokerPort))); err == nil && port != 0 {
		sec.setDefault("haListenPort", strconv.Itoa(int(port+1)))
	}
	own := ownAddr().String()
	f.RouteHost = cmp.Or(sec.value("brokerIP1"), own)
	if err := dropin.CheckHost(f.RouteHost); err != nil {
		return nil, fmt.Errorf("%s: brokerIP1=%s %w", sec.origin, truncate.Name(f.RouteHost), err)
	}
	if _, err := format.ParseHost(ctx, f.RouteHost); err != nil { // only clients need to know the name
		sec.set("brokerIP1", "")
	}
	sec.setDefault("brokerIP1", own)
	f.sections = []section{sec}
	return f, nil
}

// set replaces a key. An empty value counts as not set.
func (sec *section) set(name, value string) {
	sec.settings = append(slices.DeleteFunc(sec.settings, func(a assignment) bool { return strings.EqualFold(a.key, name) }), assignment{name, value})
}

func (sec *section) setDefault(name, value string) { sec.set(name, cmp.Or(sec.value(name), value)) }

// ownAddr returns this machine's first IPv4 address that is not loopback, or else that.
func ownAddr() netip.Addr {
	addrs, _ := net.InterfaceAddrs() // without them, loopback is all that is known
	for _, a := range addrs {
		if at, err := netip.ParsePrefix(a.String()); err == nil && at.Addr().Is4() && at.Addr().IsGlobalUnicast() {
			return at.Addr()
		}
	}
	return format.Loopback()
}

// IsScript reports whether the flags stand for a Script.
func (f *Flags) IsScript() bool { return f.isScript }
