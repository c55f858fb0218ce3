package conf

import (
	"cmp"
	"context"
	"crypto/tls"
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

	"github.com/pocketmq/pocketmq"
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
	options, err := javaOptions(vars)
	if err != nil {
		return nil, err
	}
	for _, a := range options.settings {
		if a.key == tlsEnable || a.key == tlsFile {
			continue
		}
		if strings.HasPrefix(a.key, "tls.") || strings.HasPrefix(a.key, "rocketmq.") && a.key != nameServersProperty && sc.Broker {
			sec.setDefault(a.key, a.value)
		}
	}
	f.dialsTLS = strings.EqualFold(options.value(tlsEnable), "true")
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

// System properties of RocketMQ's JVM.
const (
	nameServersProperty = "rocketmq.namesrv.addr"
	tlsEnable           = "tls.enable" // for the connections that a program opens
	tlsFile             = "tls.config.file"
)

// javaProperties returns the -D options that RocketMQ's scripts pass to the JVM.
func javaProperties(vars map[string]string) (sec section) {
	for option := range strings.FieldsSeq(vars["JAVA_OPT"] + " " + vars["JAVA_OPT_EXT"]) {
		if text, ok := strings.CutPrefix(option, "-D"); ok {
			key, value, _ := strings.Cut(text, "=")
			sec.set(key, value)
		}
	}
	return sec
}

// javaOptions is javaProperties with the keys of the file for TLS, which override them.
func javaOptions(vars map[string]string) (section, error) {
	options := javaProperties(vars)
	if file := options.value(tlsFile); file != "" {
		sections, err := readConfig(file)
		if err != nil {
			return options, fmt.Errorf("-D%s: %w", tlsFile, err)
		}
		for _, a := range sections[0].settings {
			options.set(a.key, a.value)
		}
	}
	return options, nil
}

// ToolDialsTLS reports whether RocketMQ's mqadmin would connect with TLS.
func ToolDialsTLS(vars map[string]string) bool {
	return strings.EqualFold(javaProperties(vars).value(tlsEnable), "true")
}

// dialAsScript lets the broker of a script accept any certificate unless it has a CA, as RocketMQ's does.
func (f *Flags) dialAsScript(s *Settings) error {
	if f.isScript && s.TCP.DialTLS == nil && (f.dialsTLS || s.TCP.TLS == pocketmq.TLSEnforcing) {
		s.TCP.DialTLS = &tls.Config{InsecureSkipVerify: true}
	}
	return nil
}

// Home returns the directory below which the scripts keep their data.
func Home(vars map[string]string) string {
	return cmp.Or(javaProperties(vars).value("user.home"), vars["HOME"], ".")
}

// NameServersOf returns the addresses that a script uses, given those of its flag and its file.
func NameServersOf(vars map[string]string, flag, file string) string {
	return cmp.Or(flag, file, javaProperties(vars).value(nameServersProperty), strings.TrimSpace(vars["NAMESRV_ADDR"]), "127.0.0.1:9876")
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
