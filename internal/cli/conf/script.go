package conf

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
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
	for _, a := range javaProperties(vars) {
		if strings.HasPrefix(a.key, "tls.") || strings.HasPrefix(a.key, "rocketmq.") && a.key != nameServersProperty && sc.Broker {
			sec.setDefault(a.key, a.value)
		}
	}
	if strings.EqualFold(sec.value("aclEnable"), "true") && sc.Broker {
		sec.setDefault("pocketmq.aclFile", ConfFile(vars, "plain_acl.yml"))
	}
	home := Home(vars)
	sec.setDefault("bindAddress", "0.0.0.0")
	if !sc.Broker {
		sec.setDefault("kvConfigPath", filepath.Join(home, "namesrv", kvConfigName))
		f.sections = []section{sec}
		return f, nil
	}
	var proxy Proxy
	if sc.Proxy {
		var err error
		if proxy, err = ReadProxy(sc.ProxyFile, vars); err != nil {
			return nil, err
		}
		f.GRPC.Addr, f.notes = proxy.Addr(), proxy.Notes
	} else if sc.ProxyFile != "" {
		return nil, errors.New("-pc requires --enable-proxy")
	}
	sec.set("namesrvAddr", NameServersOf(vars, sc.NameServers, cmp.Or(sec.value("namesrvAddr"), proxy.NameServers)))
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

const nameServersProperty = "rocketmq.namesrv.addr"

// javaProperties returns the -D options that RocketMQ's scripts pass to the JVM, the last one first.
func javaProperties(vars map[string]string) (list []assignment) {
	for _, option := range slices.Backward(strings.Fields(vars["JAVA_OPT"] + " " + vars["JAVA_OPT_EXT"])) {
		if text, ok := strings.CutPrefix(option, "-D"); ok {
			key, value, _ := strings.Cut(text, "=")
			list = append(list, assignment{key, value})
		}
	}
	return list
}

func javaProperty(vars map[string]string, key string) string {
	for _, a := range javaProperties(vars) {
		if a.key == key {
			return a.value
		}
	}
	return ""
}

// Home returns the directory below which the scripts keep their data.
func Home(vars map[string]string) string {
	return cmp.Or(javaProperty(vars, "user.home"), vars["HOME"], ".")
}

// NameServersOf returns the addresses that a script uses, given those of its flag and its file.
func NameServersOf(vars map[string]string, flag, file string) string {
	return cmp.Or(flag, file, javaProperty(vars, nameServersProperty), strings.TrimSpace(vars["NAMESRV_ADDR"]), "127.0.0.1:9876")
}

// ToolCredentials returns the account in the file that RocketMQ's mqadmin reads. Both keys are "" without one.
func ToolCredentials(vars map[string]string) (accessKey, secretKey string, err error) {
	sections, err := readConfig(ConfFile(vars, "tools.yml")) // its two lines are also valid as properties
	if errors.Is(err, fs.ErrNotExist) {
		return "", "", nil
	} else if err != nil {
		return "", "", err
	}
	return strings.Trim(sections[0].value("accessKey"), `"'`), strings.Trim(sections[0].value("secretKey"), `"'`), nil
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
