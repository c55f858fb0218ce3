package conf

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/cli/command"
	"github.com/pocketmq/pocketmq/internal/cli/format"
	"github.com/pocketmq/pocketmq/internal/faultinject/chaos"
	"github.com/pocketmq/pocketmq/internal/rocketmq/apache"
)

// maxSlaves limits the slaves of a group, as the library does.
const maxSlaves = 15

// Flags is the command line of serve.
type Flags struct {
	files       []string
	nameServers []*nameServerSpec
	brokers     []*BrokerSpec
	listens     listens // of the two above
	changed     func(flag string) bool

	// Of a Script.
	isScript  bool
	dialsTLS  bool
	sections  []section
	notes     []string
	RouteHost string // brokerIP1 as it is written
	Home      string // has the directory logs
	StoreDir  string // of a broker; "" = temporary

	// These override the files.
	ofProcess, ofBrokers []assignment
	topics               map[string]int
	advertise            netip.Addr // invalid = none
	port                 PortFlags
	replication          *pocketmq.ReplicationMode
	failover, unclean    *bool
	VIP                  bool

	Vars        map[string]string // the environment
	Log         slog.Level
	PrintConfig bool
	Chaos       chaos.Spec
	local       bool
	HTTP        HTTPFlags
	GRPC        GRPCFlags
}

// Define adds the flags. The command's context limits the lookup of host names.
func (f *Flags) Define(cmd *cobra.Command) {
	f.topics, f.Log = make(map[string]int), slog.LevelWarn
	flags := cmd.Flags()
	flags.SortFlags = false
	// setKey and keyFlag define a flag that sets a key of the config files.
	setKey := func(keyName string) func(string) error {
		return func(text string) error {
			a := assignment{keyName, strings.TrimSpace(text)}
			k, ok := findKey(new(ProcessSpec).Keys(), keyName)
			if ok {
				f.ofProcess = append(f.ofProcess, a)
			} else {
				k, _ = findKey(NewBrokerSpec("").Keys(cmd.Context()), keyName)
				f.ofBrokers = append(f.ofBrokers, a)
			}
			return k.set(a.value)
		}
	}
	keyFlag := func(name, short, keyName, usage string) { flags.FuncP(name, short, usage, setKey(keyName)) }
	boolFlag := func(name string, v **bool, usage string) {
		flags.BoolFunc(name, usage, func(text string) error {
			on, err := strconv.ParseBool(strings.TrimSpace(text))
			*v = &on
			if err != nil {
				return errors.New("want true or false")
			}
			return nil
		})
	}

	flags.StringArrayVarP(&f.files, "config", "c", nil,
		"run the name server or broker of a RocketMQ properties `FILE`, or of each one in a directory; repeatable")
	flags.BoolVar(&f.local, "local", false,
		"run the -c files as a whole cluster on 127.0.0.1: keep their ports, but ignore their hosts and, without -dir, their store paths")
	flags.BoolVar(&f.PrintConfig, "print-config", false, "print the effective settings as a config file, and exit")
	flags.Func("namesrv", "run a name server at `ADDR`; repeatable (default: 127.0.0.1:9876)", func(text string) error {
		return f.addNameServers(cmd.Context(), text)
	})
	flags.Func("group", "run a broker group; repeatable. `GROUP` is NAME[:SLAVES][@ADDR[,ADDR...]]: a master, up to 15 slaves, and their addresses "+
		"in ID order. Brokers without an ADDR use free ports on 127.0.0.1 (default: broker-a@127.0.0.1:10911)", func(text string) error {
		return f.addGroups(cmd.Context(), text)
	})
	keyFlag("namesrv-addr", "n", "namesrvAddr", "register the brokers with the name servers at `ADDRS` (default: those of this process)")
	f.definePort(cmd)
	flags.BoolVar(&f.VIP, "vip", true, "brokers also listen on their port minus 2 if no other server needs it, for RocketMQ Dashboard and old Java clients")
	flags.Func("replication", "`MODE` sync acknowledges a send after a slave has it; async does not wait (default: async)", func(text string) error {
		i, err := format.OneOf(strings.TrimSuffix(strings.ToUpper(text), "_MASTER"), "sync", "async")
		f.replication = &[]pocketmq.ReplicationMode{pocketmq.SyncReplication, pocketmq.AsyncReplication}[i]
		return err
	})
	boolFlag("failover", &f.failover, "elect a new master when a group's master fails. With async replication, acknowledged messages can be lost")
	boolFlag("elect-unclean", &f.unclean,
		"with -failover: if no replica is known to have every acknowledged message at startup, elect the one with the longest log instead of failing")
	flags.Func("topic", "create a `TOPIC`, NAME[:QUEUES], on each group; repeatable (default: 8 queues). Other topics are created by their first send",
		func(text string) error { return format.ParseTopics(text, f.topics) })
	flags.BoolFunc("strict", "behave like a default Apache RocketMQ 5.5 wherever PocketMQ is more lenient, so that tests find what would fail there. "+
		"Implies -grpc-strict (default: $"+StrictVariable+")", setKey("pocketmq.strict"))
	flags.Func("enable", "turn on `KEYS` that your Apache RocketMQ has on: "+strings.Join(apache.Keys(), ", ")+
		". Otherwise -strict lacks these features, and the default mode warns about them", func(text string) error {
		for _, name := range format.SplitList(text) {
			if !slices.Contains(apache.Keys(), name) {
				return fmt.Errorf("want any of %s", strings.Join(apache.Keys(), ", "))
			}
			f.ofBrokers = append(f.ofBrokers, assignment{name, "true"})
		}
		return nil
	})
	flags.Func("chaos", "inject duplicates, failed sends and other faults that RocketMQ's guarantees allow; not with -dir. "+
		"`SETTING` is a seed or random, with optional kinds, as in 7:duplicate,busy or random:-restart (default: $"+ChaosVariable+", or off)",
		func(text string) (err error) {
			f.Chaos, err = chaos.Parse(text)
			return err
		})
	keyFlag("levels", "", "messageDelayLevel",
		`delay `+"`LEVELS`"+` for delayed messages and retries (default: "1s 5s 10s 30s 1m 2m 3m 4m 5m 6m 7m 8m 9m 10m 20m 30m 1h 2h")`)
	keyFlag("tx-timeout", "", "transactionTimeOut", "check an open transaction once it is `TIME` old (default: 60s; with -strict 6s)")
	keyFlag("tx-interval", "", "transactionCheckInterval", "look for transactions to check every `TIME` (default: 60s; with -strict 30s)")

	flags.Func("dir", "keep data in `DIR` (default: temporary, removed on exit)", func(text string) error {
		f.ofProcess = append(f.ofProcess, assignment{"pocketmq.dir", text})
		if text == "" {
			return errors.New("empty path: omit the flag to use a temporary directory")
		}
		return nil
	})
	flags.BoolFunc("durable", "with -dir, lose no acknowledged message: sync each one, and keep it until every subscribed group has consumed it",
		setKey("pocketmq.durable"))
	keyFlag("flush", "", "flushDiskType", "`MODE` sync acknowledges a send after an fsync; async syncs every 500 ms (default: async)")
	keyFlag("retention", "", "fileReservedTime", "delete messages older than `TIME`, such as 90m, 7d or never (default: 72h)")
	keyFlag("retention-size", "", "pocketmq.retentionBytes", "delete the oldest messages while a broker's log exceeds `SIZE`, such as 10G (default: none)")
	flags.BoolFunc("keep-unconsumed", "never delete dead letters, or messages that a consumer group has not finished; a full disk refuses sends instead",
		setKey("pocketmq.keepUnconsumed"))
	var subscriptions []string
	flags.Func("subscription", "declare a `PAIR`, GROUP:TOPIC, of a consumer group and a topic that it reads; "+
		"repeatable. With -keep-unconsumed its backlog is kept", func(text string) error {
		subscriptions = append(subscriptions, text)
		return setKey("pocketmq.subscriptions")(strings.Join(subscriptions, ";"))
	})
	keyFlag("max-size", "", "pocketmq.maxBytes", "limit each broker's directory to `SIZE`, such as 2G. "+
		"With -durable or -keep-unconsumed sends are then refused, and otherwise the oldest messages are deleted (default: none)")
	keyFlag("min-free", "", "pocketmq.minFreeBytes", "refuse sends while the disk has less than `SIZE` free; "+
		"0 disables the check (default: with -dir 256M, or a sixth of a small disk)")

	keyFlag("acl", "", "pocketmq.aclFile", "allow only the accounts of `FILE`, in the format of RocketMQ's plain_acl.yml")
	keyFlag("updatable-keys", "", "pocketmq.updatableKeys",
		"let mqadmin updateBrokerConfig change these `KEYS`, such as fileReservedTime,maxMessageSize (default: none)")
	keyFlag("tls", "", "tls.server.mode",
		"TLS `MODE`: permissive accepts TLS and plain connections, enforcing only TLS, disabled only plain (default: permissive)")
	keyFlag("tls-cert", "", "tls.server.certPath", "the servers' PEM certificate `FILE` (default: self-signed)")
	keyFlag("tls-key", "", "tls.server.keyPath", "the PEM key `FILE` of -tls-cert")
	keyFlag("tls-ca", "", "tls.server.trustCertPath", "PEM `FILE` of the CAs that sign clients and the servers of other processes")
	keyFlag("tls-client-auth", "", "tls.server.need.client.auth", "client certificate `MODE`: none, optional or require (default: none)")

	f.GRPC.Define(cmd, "serve RocketMQ 5's gRPC API at `ADDR`, such as 127.0.0.1:8081")
	f.HTTP.Define(cmd, "serve the web console, /metrics and /healthz at `ADDR`")
	flags.BoolVar(&f.HTTP.Write, "http-write", false, "let the console send, delete, inject faults, stop members and reset the cluster")

	flags.Func("log", "log `LEVEL` for standard error: debug, info, warn or error (default: warn)", func(text string) error {
		if f.Log.UnmarshalText([]byte(strings.Replace(strings.ToLower(strings.TrimSpace(text)), "warning", "warn", 1))) != nil {
			return errors.New("want debug, info, warn or error")
		}
		return nil
	})
	for name, choices := range map[string][]string{
		"replication": {"sync", "async"}, "flush": {"sync", "async"}, "log": {"debug", "info", "warn", "error"},
		"tls": {"permissive", "enforcing", "disabled"}, "tls-client-auth": {"none", "optional", "require"},
	} {
		command.CompleteFlag(cmd, name, cobra.FixedCompletions(choices, cobra.ShellCompDirectiveNoFileComp))
	}
}

func (f *Flags) addNameServers(ctx context.Context, list string) error {
	for _, text := range format.SplitList(list) {
		addr, err := format.ParseAddr(ctx, text)
		if err != nil {
			return err
		}
		n := NewNameServerSpec("-namesrv " + text)
		n.Host, n.port = addr.Addr(), int(addr.Port())
		f.nameServers = append(f.nameServers, n)
		if err := f.listens.add(n.Origin, addr); err != nil {
			return err
		}
	}
	return nil
}

// addGroups takes a list of groups without addresses, or one group with them.
func (f *Flags) addGroups(ctx context.Context, list string) error {
	texts := []string{strings.TrimSpace(list)}
	if !strings.Contains(list, "@") {
		texts = format.SplitList(list)
	}
	for _, text := range texts {
		name, slaves, addrs, err := parseGroup(ctx, text)
		if err != nil {
			return err
		}
		if slices.ContainsFunc(f.brokers, func(b *BrokerSpec) bool { return b.Config.Name == name }) {
			return fmt.Errorf("duplicate group %s: use distinct names", name)
		}
		for id := range 1 + slaves {
			b := NewBrokerSpec("-group " + name)
			b.Config.Name = name
			b.Config.ID = int64(id)
			b.Host = format.Loopback()
			b.port = 0
			if id < len(addrs) {
				b.Origin, b.Host, b.port = "-group "+text, addrs[id].Addr(), int(addrs[id].Port())
			}
			f.brokers = append(f.brokers, b)
			if err := f.listens.add(b.Origin, b.Addr()); err != nil {
				return err
			}
		}
	}
	return nil
}

// parseGroup reads NAME[:SLAVES][@ADDR[,ADDR...]].
func parseGroup(ctx context.Context, text string) (name string, slaves int, addrs []netip.AddrPort, err error) {
	members, list, hasAddr := strings.Cut(text, "@")
	name, slavesText, hasSlaves := strings.Cut(members, ":")
	name = strings.TrimSpace(name)
	if err := format.CheckName(name, "broker-a or broker-a@127.0.0.1:10911"); err != nil {
		return "", 0, nil, err
	}
	if hasSlaves {
		n, err := strconv.ParseUint(strings.TrimSpace(slavesText), 10, 8)
		if err != nil || n > maxSlaves {
			return "", 0, nil, fmt.Errorf("%q slaves: want 0 to %d, such as %s:2", slavesText, maxSlaves, name)
		}
		slaves = int(n)
	}
	if !hasAddr {
		return name, slaves, nil, nil
	}
	texts := strings.Split(strings.ReplaceAll(list, ";", ","), ",") // an empty entry would shift the IDs
	if len(texts) > 1+slaves {
		return "", 0, nil, fmt.Errorf("%d addresses for a master and %s: use %s:%d or fewer addresses",
			len(texts), format.Count(int64(slaves), "slave"), name, len(texts)-1)
	}
	for _, text := range texts {
		addr, err := format.ParseAddr(ctx, text)
		if err != nil {
			return "", 0, nil, err
		}
		addrs = append(addrs, addr)
	}
	return name, slaves, addrs, nil
}

// listen is an address with the flag or key that sets it.
type listen struct {
	origin string
	addr   netip.AddrPort
}

// listens are the addresses of a process.
type listens []listen

// add records an address, unless it is taken.
func (ls *listens) add(origin string, addr netip.AddrPort) error {
	for _, l := range *ls {
		hostsOverlap := l.addr.Addr() == addr.Addr() || l.addr.Addr().IsUnspecified() || addr.Addr().IsUnspecified()
		if addr.Port() > 0 && l.addr.Port() == addr.Port() && hostsOverlap {
			return fmt.Errorf("port already used by %s: choose another port or 0", l.origin)
		}
	}
	*ls = append(*ls, listen{origin, addr})
	return nil
}

// OriginOf returns what made the process listen on addr.
func (ls listens) OriginOf(addr string) string {
	at, _ := netip.ParseAddrPort(addr) // a bad one matches nothing
	for _, l := range ls {
		if l.addr == at {
			return l.origin
		}
	}
	return "listen"
}
