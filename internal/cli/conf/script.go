package conf

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pocketmq/pocketmq/internal/cli/format"
	"github.com/pocketmq/pocketmq/internal/faultinject/chaos"
	"github.com/pocketmq/pocketmq/internal/rocketmq/dropin"
	"github.com/pocketmq/pocketmq/internal/text/truncate"
)

// lookupLimit limits the lookup of brokerIP1, because an isolated container's DNS server may not respond.
const lookupLimit = time.Second

// Script is the command line of RocketMQ's script mqnamesrv or mqbroker. It has that script's
// defaults: all interfaces, fixed ports, and data below the home directory.
type Script struct {
	Broker      bool // mqbroker
	File        string
	NameServers string
	Proxy       bool
	ProxyFile   string
	Print       bool
}

// Flags returns the same as flags of serve. vars is the environment.
func (sc Script) Flags(ctx context.Context, vars map[string]string) (*Flags, error) {
	l := NewLaunch(vars)
	f := &Flags{Vars: vars, Log: slog.LevelWarn, VIP: true, PrintConfig: sc.Print, changed: func(string) bool { return false }, isScript: true}
	proxy, err := sc.readProxy(l)
	if err != nil {
		return nil, err
	}
	sec, err := sc.readFile(l, proxy)
	if err != nil {
		return nil, err
	}
	if err := l.readTLSFile(); err != nil {
		return nil, err
	}
	l.accept(tlsTestMode, "false")
	l.accept("tls.server.authClient", "true")
	f.dialsTLS = l.dialsTLS()
	f.Home = l.Home()
	f.GRPC = proxy.GRPC
	f.notes = append(proxy.Notes, sec.dropCommented()...)
	f.notes = append(f.notes, sc.dropForeign(ctx, &sec)...)
	sec.setDefault("bindAddress", "0.0.0.0")
	launcher := "runserver.sh"
	if sc.Broker {
		launcher = "runbroker.sh"
		sec.set("namesrvAddr", sc.nameServers(l, proxy, sec))
		if err := f.addBrokerDefaults(ctx, l, &sec); err != nil {
			return nil, err
		}
	} else {
		sec.setDefault("kvConfigPath", filepath.Join(f.Home, "namesrv", kvConfigName))
	}
	f.sections = append(l.sections("tls.", new(ProcessSpec).Keys(), sec), sec)
	f.notes = append(f.notes, l.Ignored(launcher)...)
	return f, nil
}

// readProxy returns the zero value for a script without a proxy.
func (sc Script) readProxy(l *Launch) (Proxy, error) {
	switch {
	case sc.Proxy:
		return l.ReadProxy(sc.ProxyFile)
	case sc.ProxyFile != "":
		return Proxy{}, errors.New("-pc requires --enable-proxy")
	}
	return Proxy{}, nil
}

// readFile reads the file of -c. Only a broker with a proxy has a default one.
func (sc Script) readFile(l *Launch, proxy Proxy) (section, error) {
	none := section{origin: "the defaults"}
	named := cmp.Or(sc.File, proxy.BrokerFile)
	if named == "" && !sc.Proxy {
		return none, nil
	}
	fallback := l.confFile("broker.conf")
	sections, err := l.readConfig(named, fallback)
	switch {
	case err != nil || len(sections) == 0:
		return none, err
	case len(sections) > 1:
		return none, fmt.Errorf("%s describes %d servers: run it with pocketmq serve -c", cmp.Or(named, fallback), len(sections))
	}
	return sections[0], nil
}

// nameServers has RocketMQ's order: the broker's file overrides the environment only without a proxy.
func (sc Script) nameServers(l *Launch, proxy Proxy, file section) string {
	if sc.Proxy {
		return l.NameServers(cmp.Or(sc.NameServers, proxy.NameServers), file.value("namesrvAddr"))
	}
	return l.NameServers(cmp.Or(sc.NameServers, file.value("namesrvAddr")), "")
}

// dropForeign removes the keys of the other kind of server, which RocketMQ skips too. It returns a warning.
func (sc Script) dropForeign(ctx context.Context, sec *section) (notes []string) {
	brokerKeys := NewBrokerSpec("").Keys(ctx)
	nameServerKeys := NewNameServerSpec("").Keys(ctx)
	var dropped []string
	sec.settings = slices.DeleteFunc(sec.settings, func(a assignment) bool {
		_, ofNameServer := findKey(nameServerKeys, a.key)
		_, ofBroker := findKey(brokerKeys, a.key)
		ofBroker = ofBroker || looksLikeBrokerKey(a.key)
		ofOneKind := ofBroker != ofNameServer
		foreign := ofOneKind && ofBroker != sc.Broker
		if foreign {
			dropped = append(dropped, truncate.Name(a.key))
		}
		return foreign
	})
	if dropped == nil {
		return nil
	}
	other := "mqbroker"
	if sc.Broker {
		other = "mqnamesrv"
	}
	return []string{fmt.Sprintf("%s: ignoring keys that are for %s: %s", sec.origin, other, truncate.Message(strings.Join(dropped, ", ")))}
}

// addBrokerDefaults completes the broker's section.
func (f *Flags) addBrokerDefaults(ctx context.Context, l *Launch, sec *section) error {
	for _, options := range l.sections("rocketmq.", NewBrokerSpec("").Keys(ctx), *sec) {
		sec.settings = append(sec.settings, options.settings...)
	}
	if strings.EqualFold(sec.value("aclEnable"), "true") {
		sec.setDefault("pocketmq.aclFile", l.confFile("plain_acl.yml"))
	}
	sec.setDefault("storePathRootDir", filepath.Join(f.Home, "store"))
	if spec, err := chaos.Parse(cmp.Or(l.vars[ChaosVariable], "off")); err == nil && spec.On() { // Resolve reports the error
		f.notes = append(f.notes, fmt.Sprintf("%s is set, so the data is temporary and %s stays unchanged", ChaosVariable, sec.value("storePathRootDir")))
		sec.set("storePathRootDir", "")
		sec.set("storePathCommitLog", "")
	}
	f.StoreDir = sec.value("storePathRootDir")
	if port, err := format.ParsePort(cmp.Or(sec.value("listenPort"), strconv.Itoa(defaultBrokerPort))); err == nil && port != 0 {
		sec.setDefault("haListenPort", strconv.Itoa(int(port+1)))
	}
	own := ownAddr().String()
	f.RouteHost = cmp.Or(sec.value("brokerIP1"), own)
	if err := dropin.CheckHost(f.RouteHost); err != nil {
		return fmt.Errorf("%s: brokerIP1=%s %w", sec.origin, truncate.Name(f.RouteHost), err)
	}
	f.GRPC.SecondHost = cmp.Or(f.GRPC.SecondHost, own)
	lookup, cancel := context.WithTimeout(ctx, lookupLimit)
	defer cancel()
	if _, err := format.ParseHost(lookup, f.RouteHost); err != nil { // only clients need to know the name
		sec.set("brokerIP1", "")
	}
	sec.setDefault("brokerIP1", own)
	return nil
}

// dropCommented removes the keys with a comment after their value, and returns a warning for each.
// RocketMQ starts with such a file, because it skips a value that it cannot parse. A secret may
// contain the comment sign, and so stays to be refused.
func (sec *section) dropCommented() (notes []string) {
	sec.settings = slices.DeleteFunc(sec.settings, func(a assignment) bool {
		drop := hasComment(a.value) && !IsSecretKey(a.key)
		if drop {
			notes = append(notes, fmt.Sprintf("%s: ignoring %s: %v", sec.origin, truncate.Name(a.key), errComment))
		}
		return drop
	})
	return notes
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
