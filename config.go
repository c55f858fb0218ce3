package pocketmq

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pocketmq/pocketmq/ha"
	"github.com/pocketmq/pocketmq/internal/abspath"
	"github.com/pocketmq/pocketmq/internal/broker/admin"
	"github.com/pocketmq/pocketmq/internal/broker/pull"
	"github.com/pocketmq/pocketmq/internal/broker/topics"
	"github.com/pocketmq/pocketmq/internal/client"
	"github.com/pocketmq/pocketmq/internal/clip"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/remoting"
	"github.com/pocketmq/pocketmq/store"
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
	minTransferBytes = 1 << 10 // below this, headers and acknowledgements outweigh the data
	// A replicated record must fit one frame, with its properties and headers.
	maxReplicatedBytes = ha.DefaultMaxFrameBytes - 128<<10

	maxQueryMessages = admin.MaxQueryMessages
)

// configErrors collects all violations of one config, to report them together.
type configErrors struct {
	what  string // "BrokerConfig"
	list  []string
	kinds []error // sentinels in addition to ErrInvalidConfig
}

func (p *configErrors) add(format string, args ...any) {
	p.list = append(p.list, fmt.Sprintf(format, args...))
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
		p.add("%s %q is not host:port with an IP literal", field, clip.Name(addr))
	}
}

// checkAdvertised accepts "" or an IP literal with an optional port. In the result,
// port 0 stands for the listening port.
func checkAdvertised(p *configErrors, field, addr string) string {
	if addr == "" {
		return ""
	}
	at, err := netip.ParseAddrPort(addr)
	if err != nil {
		var ip netip.Addr
		ip, err = netip.ParseAddr(addr)
		at = netip.AddrPortFrom(ip, 0)
	}
	switch {
	case err != nil:
		p.add("%s %q is neither an IP literal nor one with a port: clients store it in message ids", field, clip.Name(addr))
		return ""
	case at.Addr().IsUnspecified():
		p.add("%s %q is a wildcard, which clients can't dial: give an address of this machine", field, addr)
	}
	return at.String()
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
				p.add("NameServers %q is not host:port", clip.Name(a))
				continue
			}
			out = append(out, a)
		}
		if !some {
			p.add("NameServers holds an empty address")
		}
	}
	return out
}

// checkConnection checks how a client reaches the cluster; see checkNameServers.
func checkConnection(p *configErrors, nameServers []string, t Transport) []string {
	nameServers = checkNameServers(p, nameServers)
	if t == nil {
		p.add("Transport is nil: use pocketmq.InMemory() or pocketmq.TCP(host)")
	}
	return nameServers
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
		p.add("ClientIP %q is not an IP literal without a port or zone", clip.Name(clientIP))
	}
	p.check("Group", message.ValidateGroup(group))
	if strings.ContainsFunc(instance, func(r rune) bool { return r < 0x21 || r == 0x7f }) {
		p.add("InstanceName %q holds a blank or a control character", instance)
	}
}

func clientConfig(id string, nameServers []string, transport Transport, t Timings, log *slog.Logger) client.Config {
	return client.Config{
		Node: id, NameServers: nameServers, Transport: transport, Logger: log,
		RouteRefresh: t.RouteRefresh, RouteRetry: t.RouteRetry, Heartbeat: t.ClientHeartbeat,
	}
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

// checkName checks a broker or cluster name, which becomes a topic and part of a
// path.
func checkName(p *configErrors, field, name string) {
	switch {
	case name == "":
		p.add("%s is empty", field)
	case message.ValidateTopic(name) != nil:
		p.add("%s %q must be at most %d characters of a-z A-Z 0-9 _ - %% |", field, clip.Name(name), message.MaxTopicLength)
		p.kinds = append(p.kinds, ErrIllegalName)
	}
}

// checkTopics returns copies of the fields Topics and CompactedTopics.
func checkTopics(p *configErrors, plain, compacted map[string]int, cluster, broker string) (_, _ map[string]int) {
	for _, name := range slices.Sorted(maps.Keys(compacted)) {
		if _, both := plain[name]; both {
			p.add("CompactedTopics: %q is also in Topics", name)
		}
		if name == message.TraceTopic || !topics.MayCompact(name) {
			p.add("CompactedTopics: %q cannot be compacted, choose another name", name)
		}
	}
	return checkQueueCounts(p, "Topics", plain, cluster, broker), checkQueueCounts(p, "CompactedTopics", compacted, cluster, broker)
}

func checkQueueCounts(p *configErrors, field string, in map[string]int, cluster, broker string) map[string]int {
	out := make(map[string]int, len(in))
	for _, name := range slices.Sorted(maps.Keys(in)) {
		p.check(field, message.ValidateTopic(name))
		if name != message.TraceTopic && message.IsSystemTopic(name, cluster, broker) {
			p.add("%s: %q is RocketMQ's own, choose another name", field, name)
			p.kinds = append(p.kinds, ErrIllegalName)
		}
		if in[name] <= 0 || in[name] > topics.MaxQueues {
			p.add("%s[%q] is %d queues, must be 1 to %d", field, name, in[name], topics.MaxQueues)
		}
		out[name] = in[name]
	}
	return out
}

// withDefaults returns a copy with defaults, and checks the fields that a Cluster
// does not supply.
func (cfg BrokerConfig) withDefaults(p *configErrors) BrokerConfig {
	if cfg.Cluster == "" {
		cfg.Cluster = defaultCluster
	}
	checkName(p, "Cluster", cfg.Cluster)
	checkName(p, "Name", cfg.Name)
	if cfg.ID < 0 || cfg.ID > maxBrokerID {
		p.add("ID is %d, must be 0 for a master, or 1 to %d for a slave", cfg.ID, int64(maxBrokerID))
	}
	checkAddr(p, "Addr", cfg.Addr)
	checkAddr(p, "HAAddr", cfg.HAAddr)
	cfg.AdvertiseAddr = checkAdvertised(p, "AdvertiseAddr", cfg.AdvertiseAddr)
	if cfg.AdvertiseAddr == "" && isWildcard(cfg.Addr) {
		p.add("Addr %s is a wildcard, which clients can't dial: set AdvertiseAddr to an address of this machine", cfg.Addr)
	}
	if cfg.Flush != AsyncFlush && cfg.Flush != SyncFlush {
		p.add("Flush is %d: use AsyncFlush or SyncFlush", cfg.Flush)
	}
	cfg.checkReplication(p)
	positive(p, "DefaultTopicQueues", &cfg.DefaultTopicQueues, topics.DefaultQueues)
	positive(p, "MaxMessageSize", &cfg.MaxMessageSize, defaultMaxMessageSize)
	positive(p, "MaxPullMessages", &cfg.MaxPullMessages, pull.MaxMessages)
	positive(p, "TombstoneRetention", &cfg.TombstoneRetention, 24*time.Hour)
	positive(p, "MaxDelay", &cfg.MaxDelay, 72*time.Hour)
	positive(p, "TransactionMaxChecks", &cfg.TransactionMaxChecks, 15)
	positive(p, "CommitLogFileSize", &cfg.CommitLogFileSize, defaultFileSize)
	if cfg.CommitLogFileSize > 0 && cfg.CommitLogFileSize < minFileSize {
		p.add("CommitLogFileSize is %d bytes, at least %d are needed", cfg.CommitLogFileSize, minFileSize)
	}
	defaultOrNone(p, "Retention", cfg.Retention)
	defaultOrNone(p, "MinFreeBytes", cfg.MinFreeBytes)
	defaultOrNone(p, "RetentionBytes", cfg.RetentionBytes)
	if cfg.CacheBytes == 0 {
		cfg.CacheBytes = store.DefaultCacheBytes
	}
	if cfg.CacheBytes != -1 && cfg.CacheBytes < store.MinCacheBytes {
		p.add("CacheBytes is %d, at least %d are needed (0 = %d, -1 = no cache)", cfg.CacheBytes, store.MinCacheBytes, store.DefaultCacheBytes)
	}
	if cfg.CacheBytes > store.MaxCacheBytes {
		p.add("CacheBytes is %d, at most %d are allowed", cfg.CacheBytes, int64(store.MaxCacheBytes))
	}
	cfg.Topics, cfg.CompactedTopics = checkTopics(p, cfg.Topics, cfg.CompactedTopics, cfg.Cluster, cfg.Name)
	cfg.Timings.validate(p)
	cfg.Timings = cfg.Timings.withDefaults()
	return cfg
}

// checkReplication checks the replication settings and fills in their defaults.
func (cfg *BrokerConfig) checkReplication(p *configErrors) {
	if cfg.Replication != AsyncReplication && cfg.Replication != SyncReplication {
		p.add("Replication is %d: use AsyncReplication or SyncReplication", cfg.Replication)
	}
	if cfg.Replication == AsyncReplication {
		for _, f := range []struct {
			name string
			n    int
		}{{"InSyncReplicas", cfg.InSyncReplicas}, {"MinInSyncReplicas", cfg.MinInSyncReplicas}} {
			if f.n > 0 {
				p.add("%s is %d with AsyncReplication, where sends wait for nobody: leave it 0, or set Replication to SyncReplication", f.name, f.n)
			}
		}
	} else if cfg.Failover && cfg.InSyncReplicas > 0 {
		p.add("InSyncReplicas is %d with Failover, where all that are in sync have to have a message: leave it 0; MinInSyncReplicas says how many are enough", cfg.InSyncReplicas)
	}
	if cfg.SyncFromLastFile && cfg.Failover {
		p.add("SyncFromLastFile is set with Failover: a slave without the older messages could be elected, and consumers would never get them; leave it false")
	}
	if cfg.ElectUncleanMaster && !cfg.Failover {
		p.add("ElectUncleanMaster is set without Failover: nobody is elected")
	}
	positive(p, "InSyncReplicas", &cfg.InSyncReplicas, 2)
	least := 1
	if cfg.Failover && cfg.Replication == SyncReplication {
		least = 2
	}
	positive(p, "MinInSyncReplicas", &cfg.MinInSyncReplicas, least)
	nonNegative(p, "SlaveReadBytes", cfg.SlaveReadBytes)
	if n := cfg.HATransferBytes; n > 0 && n < minTransferBytes {
		p.add("HATransferBytes is %d, must be %d or more, or 0 (= %d)", n, minTransferBytes, ha.DefaultTransferBytes)
	}
	if n := cfg.HATransferBytes; n > ha.DefaultMaxFrameBytes {
		p.add("HATransferBytes is %d, must be %d or less, which is what one frame carries, or 0 (= %d)", n, ha.DefaultMaxFrameBytes, ha.DefaultTransferBytes)
	}
	positive(p, "HATransferBytes", &cfg.HATransferBytes, ha.DefaultTransferBytes)
	if cfg.Replication == SyncReplication && !cfg.Failover && cfg.InSyncReplicas == 1 && cfg.MinInSyncReplicas == 1 {
		p.add("InSyncReplicas is 1 with SyncReplication: the master counts, so sends wait for nobody; leave it 0 (= 2), or set Replication to AsyncReplication")
	}
}

// checkReplicable reports a message size that replication cannot carry.
func (cfg *BrokerConfig) checkReplicable(p *configErrors, field string) {
	if cfg.MaxMessageSize > maxReplicatedBytes {
		p.add("%s is %d bytes, slaves are sent messages of up to %d: set it to that at most", field, cfg.MaxMessageSize, maxReplicatedBytes)
	}
}

// checkMembers reports settings that a group of this size cannot honour.
func (cfg *BrokerConfig) checkMembers(p *configErrors, members int) {
	if members > 1 {
		cfg.checkReplicable(p, "Config.MaxMessageSize")
	} else {
		for _, f := range []struct {
			name string
			set  bool
		}{{"HATransferBytes", cfg.HATransferBytes != 0}, {"SyncFromLastFile", cfg.SyncFromLastFile}, {"SlaveReadBytes", cfg.SlaveReadBytes != 0}} {
			if f.set {
				p.add("Config.%s is set, but the group has no slaves: set Slaves, or leave it", f.name)
			}
		}
	}
	if cfg.Replication != SyncReplication {
		return
	}
	if members == 1 {
		p.add("Config.Replication is SyncReplication, but there is no slave that a send could wait for: set Slaves, or leave it AsyncReplication")
		return
	}
	for _, f := range []struct {
		name string
		n    int
	}{{"InSyncReplicas", cfg.InSyncReplicas}, {"MinInSyncReplicas", cfg.MinInSyncReplicas}} {
		if f.n > members {
			p.add("Config.%s is %d, but the group has %d members, the master counted: set it to %d at most, or have more Slaves", f.name, f.n, members, members)
		}
	}
}

func (cfg ClusterConfig) withDefaults() (ClusterConfig, error) {
	p := configErrors{what: "ClusterConfig"}
	if cfg.Name == "" {
		cfg.Name = defaultCluster
	}
	checkName(&p, "Name", cfg.Name)
	absolute(&p, "Dir", &cfg.Dir)
	cfg.checkAccess(&p)
	if cfg.NameServers == 0 {
		cfg.NameServers = max(len(cfg.NameServerAddrs), 1)
	}
	nonNegative(&p, "NameServers", cfg.NameServers)
	cfg.NameServerUpdatableKeys = slices.Clone(cfg.NameServerUpdatableKeys) // each name server checks them
	if n := len(cfg.NameServerAddrs); n > 0 && n != cfg.NameServers {
		p.add("NameServers is %d, but NameServerAddrs has %d addresses", cfg.NameServers, n)
	}
	for i, a := range cfg.NameServerAddrs {
		checkAddr(&p, fmt.Sprintf("NameServerAddrs[%d]", i), a)
	}
	cfg.NameServerAddrs = slices.Clone(cfg.NameServerAddrs)
	cfg.Topics, cfg.CompactedTopics = checkTopics(&p, cfg.Topics, cfg.CompactedTopics, cfg.Name, "")
	cfg.Timings.validate(&p)
	cfg.Timings = cfg.Timings.withDefaults()
	if cfg.Transport == nil {
		cfg.Transport = InMemory()
	}
	if len(cfg.Groups) == 0 {
		cfg.Groups = []BrokerGroup{{Name: defaultGroup}}
	}
	cfg.Groups = slices.Clone(cfg.Groups)
	seen := make(map[string]bool)
	for i, g := range cfg.Groups {
		if seen[g.Name] {
			p.add("Groups: two groups are named %q", g.Name)
		}
		seen[g.Name] = true
		cfg.Groups[i] = cfg.checkGroup(&p, g)
	}
	return cfg, p.err()
}

// entryOr returns a broker's entry in list, or def if that is missing or empty.
func entryOr(list []string, id int64, def string) string {
	if id >= int64(len(list)) {
		return def
	}
	return cmp.Or(list[id], def)
}

// checkGroup checks one broker group, and returns a copy with absolute directories.
func (cfg ClusterConfig) checkGroup(p *configErrors, g BrokerGroup) BrokerGroup {
	own := configErrors{}
	g.Addrs, g.Dirs, g.HAAddrs = slices.Clone(g.Addrs), slices.Clone(g.Dirs), slices.Clone(g.HAAddrs)
	for i := range g.Dirs {
		absolute(&own, "Dirs", &g.Dirs[i])
	}
	for _, a := range g.HAAddrs {
		checkAddr(&own, "HAAddrs", a)
	}
	if len(g.Dirs) > 0 && cfg.Dir == "" {
		own.add("Dirs needs ClusterConfig.Dir: an ephemeral cluster never syncs")
	}
	if len(g.HAAddrs) > 0 && g.Slaves == 0 {
		own.add("HAAddrs is set, but the group has no slaves: set Slaves, or leave it")
	}
	if n := max(len(g.Dirs), len(g.HAAddrs)); n > 1+max(g.Slaves, 0) {
		own.add("Dirs or HAAddrs has %d entries for 1 master and %d slaves", n, g.Slaves)
	}
	for _, f := range []struct {
		name string
		set  bool
	}{
		{"Name", g.Config.Name != ""}, {"ID", g.Config.ID != 0}, {"HAAddr", g.Config.HAAddr != ""}, {"Cluster", g.Config.Cluster != ""}, {"Addr", g.Config.Addr != ""},
		{"Dir", g.Config.Dir != ""}, {"NameServers", g.Config.NameServers != nil}, {"Transport", g.Config.Transport != nil},
		{"OnEvent", g.Config.OnEvent != nil}, {"ACL", g.Config.ACL != nil}, {"Credentials", !g.Config.Credentials.IsZero()},
	} {
		if f.set {
			own.add("Config.%s belongs to the cluster, leave it empty", f.name)
		}
	}
	if g.Config.Failover && g.Slaves == 0 {
		own.add("Config.Failover needs Slaves: who else is to become master")
	}
	if cfg.Dir == "" && g.Config.FreeBytes != nil {
		own.add("Config.FreeBytes is for clusters with a Dir: a throwaway one has no guard of the disk")
	}
	if g.Slaves < 0 || g.Slaves > maxSlaves {
		own.add("Slaves is %d, must be 0 to %d", g.Slaves, maxSlaves)
	} else {
		if len(g.Addrs) > 1+g.Slaves {
			own.add("Addrs has %d addresses for 1 master and %d slaves", len(g.Addrs), g.Slaves)
		}
		if !g.Config.Failover || g.Slaves > 0 { // else reported above
			g.Config.checkMembers(&own, 1+g.Slaves)
		}
	}
	for _, a := range g.Addrs {
		checkAddr(&own, "Addrs", a)
		if isWildcard(a) && g.Config.AdvertiseAddr == "" {
			own.add("Addrs %s is a wildcard, which clients can't dial: set Config.AdvertiseAddr to an address of this machine", a)
		}
	}
	if at, err := netip.ParseAddrPort(g.Config.AdvertiseAddr); err == nil && at.Port() != 0 {
		own.add("Config.AdvertiseAddr %s has a port: members share the host and listen on ports of their own, leave it out", at)
	}
	if len(own.list) == 0 {
		c := g.Config
		c.Name = g.Name // the cluster's own name is checked once
		c.withDefaults(&own)
	}
	for _, text := range own.list {
		p.add("Groups[%q]: %s", g.Name, text)
	}
	p.kinds = append(p.kinds, own.kinds...)
	return g
}

// Timings holds all intervals of a cluster and its clients. RocketMQ's defaults are in
// square brackets, Java's names in parentheses. A zero field takes the default, or the
// value of the Cluster that starts the client, adjusted to fit the fields that are set.
// Negative values are refused, and values are capped at 100 years.
//
// LockRenew <= LockClientLife <= LockExpire and PullSuspend <= PullExpire must hold.
// TCP connections close after 120 s of idleness, so a longer BrokerRegister,
// ClientHeartbeat or PullSuspend disconnects the node in between.
type Timings struct {
	BrokerRegister  time.Duration // a broker registers with every name server this often [30 s] (registerNameServerPeriod)
	BrokerExpire    time.Duration // the next scan removes a broker from the routes after this long without contact [120 s] (heartbeatTimeoutMillis)
	BrokerScanDelay time.Duration // from a name server's start to its first scan for expired brokers [5 s]
	BrokerScan      time.Duration // between two scans [10 s] (scanNotActiveBrokerInterval; 5 s in 5.x)

	ClientHeartbeat time.Duration // between a client's heartbeats to brokers [30 s] (heartbeatBrokerInterval)
	ClientExpire    time.Duration // the next scan removes a client from its groups after this long without a heartbeat [120 s] (channelExpiredTimeout)
	ClientScan      time.Duration // between a broker's scans for expired clients [10 s]

	RouteRefresh time.Duration // between a client's route refreshes [30 s] (pollNameServerInterval)
	RouteRetry   time.Duration // minimum time between lookups of a route that is missing, has no master or seems stale [1 s]

	Rebalance      time.Duration // between a consumer's periodic rebalances [20 s] (rocketmq.client.rebalance.waitInterval)
	RebalanceRetry time.Duration // before an incomplete rebalance is repeated [1 s] (rocketmq.client.rebalance.minInterval)

	OffsetPersist time.Duration // between offset commits to the broker, and between its writes of them to disk [5 s] (persistConsumerOffsetInterval, flushConsumerOffsetInterval)

	PullSuspend    time.Duration // duration of a long poll; a consumer adds it once more per 2,048 queues, up to half of PullExpire [15 s] (brokerSuspendMaxTimeMillis)
	PullErrorDelay time.Duration // before a failed pull is retried [3 s] (pullTimeDelayMillsWhenException)
	PullExpire     time.Duration // the next rebalance restarts a queue after this long without a pull response; more than PullSuspend [120 s] (rocketmq.client.pull.pullMaxIdleTime)

	LockExpire     time.Duration // a broker may grant a queue lock to another member after this long without renewal [60 s] (rocketmq.broker.rebalance.lockMaxLiveTime)
	LockRenew      time.Duration // between an orderly consumer's lock renewals [20 s] (rocketmq.client.rebalance.lockInterval)
	LockClientLife time.Duration // an orderly consumer starts no handler on a lock older than this [30 s] (rocketmq.client.rebalance.lockMaxLiveTime)
	OrderlySuspend time.Duration // before an orderly consumer retries a failed message [1 s] (suspendCurrentQueueTimeMillis)

	FlushInterval time.Duration // AsyncFlush: fsync this often [500 ms] (flushIntervalCommitLog)
	FlushTimeout  time.Duration // SyncFlush: wait this long for the fsync [5 s] (syncFlushTimeout)

	ReplicationTimeout time.Duration // SyncReplication: wait this long for slaves, but at most 9/10 of the attempt's remaining time (0.9 s with producer defaults) [3 s] (slaveTimeout)
	HAHeartbeat        time.Duration // between heartbeats of master and slave [5 s] (haSendHeartbeatInterval)
	HAHousekeeping     time.Duration // a replication connection is closed after this long without input; more than HAHeartbeat [20 s] (haHousekeepingInterval)
	HARedial           time.Duration // maximum delay between a slave's dials; the delay starts at 100 ms and doubles [5 s] (waitForRunning of HAClient)
	HAMaxLag           time.Duration // a slave that lags for longer is out of sync [15 s] (haMaxTimeSlaveNotCatchup)
	LeaseRenew         time.Duration // Failover: between lease renewals at the controller [1 s] (brokerHeartbeatInterval)
	LeaseExpire        time.Duration // Failover: a master stops serving after this long without renewal, and is replaced within two more LeaseRenew; at least two LeaseRenew [5 s] (controllerHeartBeatTimeoutMills)
	SlaveSync          time.Duration // between a slave's copies of its master's topics, groups and offsets [3 s] (SlaveSynchronize)

	TransactionScan     time.Duration // between a master's checks of open transactions [60 s] (transactionCheckInterval; 30 s in 5.x)
	TransactionImmunity time.Duration // minimum age of a transaction at its first check [60 s] (transactionTimeOut; 6 s in 5.x)

	Compaction time.Duration // between a master's checks whether to compact; such a compaction spares newer messages [15 min] (compactionScheduleInternal)

	// DelayLevels are the delays for Message.DelayLevel and for retries, which use level 3
	// after the first failure and one level more after each further one
	// [1s 5s 10s 30s 1m 2m 3m 4m 5m 6m 7m 8m 9m 10m 20m 30m 1h 2h] (messageDelayLevel).
	// Level 1 is DelayLevels[0], and a level beyond the last uses the last. If a broker
	// restarts with other levels, a pending message keeps its due time but waits no longer
	// than its level's new delay. message.ParseDelayLevels reads RocketMQ's format.
	DelayLevels []time.Duration
}

// DefaultTimings returns RocketMQ's defaults.
func DefaultTimings() Timings {
	return Timings{
		BrokerRegister:  30 * time.Second,
		BrokerExpire:    120 * time.Second,
		BrokerScanDelay: 5 * time.Second,
		BrokerScan:      10 * time.Second,
		ClientHeartbeat: 30 * time.Second,
		ClientExpire:    120 * time.Second,
		ClientScan:      10 * time.Second,
		RouteRefresh:    30 * time.Second,
		RouteRetry:      time.Second,
		Rebalance:       20 * time.Second,
		RebalanceRetry:  time.Second,
		OffsetPersist:   5 * time.Second,
		PullSuspend:     15 * time.Second,
		PullErrorDelay:  3 * time.Second,
		PullExpire:      120 * time.Second,
		LockExpire:      60 * time.Second,
		LockRenew:       20 * time.Second,
		LockClientLife:  30 * time.Second,
		OrderlySuspend:  time.Second,
		FlushInterval:   500 * time.Millisecond,
		FlushTimeout:    5 * time.Second,

		ReplicationTimeout: 3 * time.Second,
		HAHeartbeat:        5 * time.Second,
		HAHousekeeping:     20 * time.Second,
		HARedial:           5 * time.Second,
		HAMaxLag:           15 * time.Second,
		LeaseRenew:         time.Second,
		LeaseExpire:        5 * time.Second,
		SlaveSync:          3 * time.Second,

		TransactionScan:     time.Minute,
		TransactionImmunity: time.Minute,

		Compaction: 15 * time.Minute,

		DelayLevels: []time.Duration{
			time.Second, 5 * time.Second, 10 * time.Second, 30 * time.Second,
			time.Minute, 2 * time.Minute, 3 * time.Minute, 4 * time.Minute, 5 * time.Minute,
			6 * time.Minute, 7 * time.Minute, 8 * time.Minute, 9 * time.Minute, 10 * time.Minute,
			20 * time.Minute, 30 * time.Minute, time.Hour, 2 * time.Hour,
		},
	}
}

// fields lists the plain intervals with their names.
func (t *Timings) fields() []timing {
	return []timing{
		{"BrokerRegister", &t.BrokerRegister}, {"BrokerExpire", &t.BrokerExpire},
		{"BrokerScanDelay", &t.BrokerScanDelay}, {"BrokerScan", &t.BrokerScan},
		{"ClientHeartbeat", &t.ClientHeartbeat}, {"ClientExpire", &t.ClientExpire}, {"ClientScan", &t.ClientScan},
		{"RouteRefresh", &t.RouteRefresh}, {"RouteRetry", &t.RouteRetry},
		{"Rebalance", &t.Rebalance}, {"RebalanceRetry", &t.RebalanceRetry},
		{"OffsetPersist", &t.OffsetPersist},
		{"PullSuspend", &t.PullSuspend}, {"PullErrorDelay", &t.PullErrorDelay}, {"PullExpire", &t.PullExpire},
		{"LockExpire", &t.LockExpire}, {"LockRenew", &t.LockRenew}, {"LockClientLife", &t.LockClientLife}, {"OrderlySuspend", &t.OrderlySuspend},
		{"FlushInterval", &t.FlushInterval}, {"FlushTimeout", &t.FlushTimeout},
		{"ReplicationTimeout", &t.ReplicationTimeout}, {"SlaveSync", &t.SlaveSync},
		{"HAHeartbeat", &t.HAHeartbeat}, {"HAHousekeeping", &t.HAHousekeeping}, {"HARedial", &t.HARedial}, {"HAMaxLag", &t.HAMaxLag},
		{"LeaseRenew", &t.LeaseRenew}, {"LeaseExpire", &t.LeaseExpire},
		{"TransactionScan", &t.TransactionScan}, {"TransactionImmunity", &t.TransactionImmunity},
		{"Compaction", &t.Compaction},
	}
}

type timing struct {
	name string
	d    *time.Duration
}

// Scaled returns t with defaults filled in and every interval and level
// multiplied by f, at least 1 ms. f must be positive; NaN, zero and negative
// factors leave the defaults as they are.
func (t Timings) Scaled(f float64) Timings {
	t = t.withDefaults()
	if !(f > 0) {
		return t
	}
	scale := func(d time.Duration) time.Duration {
		s := float64(d) * f
		if s >= float64(maxInterval) {
			return maxInterval
		}
		return max(time.Duration(s), time.Millisecond)
	}
	for _, e := range t.fields() {
		*e.d = scale(*e.d)
	}
	for i, d := range t.DelayLevels {
		t.DelayLevels[i] = scale(d)
	}
	return t
}

// With returns t with defaults filled in and the non-zero fields of changes. Intervals
// that depend on a changed one are adjusted to fit it.
func (t Timings) With(changes Timings) Timings { return changes.over(t.withDefaults()) }

// maxInterval is the longest interval: two of them can be added.
const maxInterval = 100 * 365 * 24 * time.Hour

// withDefaults returns t with zero fields filled in; it shares no slice with t.
func (t Timings) withDefaults() Timings { return t.over(DefaultTimings()) }

// over returns a deep copy of t with zero fields taken from base and all values capped
// at maxInterval. Inherited values are adjusted to fit those that t sets.
func (t Timings) over(base Timings) Timings {
	explicit := t
	from := base.fields()
	for i, e := range t.fields() {
		if *e.d == 0 {
			*e.d = *from[i].d
		}
		*e.d = min(*e.d, maxInterval)
	}
	levels := t.DelayLevels
	if len(levels) == 0 {
		levels = base.DelayLevels
	}
	t.DelayLevels = make([]time.Duration, len(levels))
	for i, d := range levels {
		t.DelayLevels[i] = min(d, maxInterval)
	}
	explicit.fit(&t)
	return t
}

// fit adjusts the fields of all that are zero in t to those that t sets.
func (t *Timings) fit(all *Timings) {
	if t.LockClientLife == 0 && t.LockRenew > 0 {
		all.LockClientLife = min(max(all.LockClientLife, t.LockRenew+t.LockRenew/2), maxInterval)
	}
	if t.LockExpire == 0 {
		all.LockExpire = min(max(all.LockExpire, 2*all.LockClientLife), maxInterval)
	}
	if t.LockClientLife == 0 && all.LockClientLife > all.LockExpire {
		all.LockClientLife = all.LockExpire / 2
	}
	if t.LockRenew == 0 && all.LockRenew > all.LockClientLife {
		all.LockRenew = all.LockClientLife * 2 / 3
	}
	if t.LeaseExpire == 0 {
		all.LeaseExpire = max(all.LeaseExpire, min(5*min(all.LeaseRenew, maxInterval/5), maxInterval))
	}
	if t.LeaseRenew == 0 && 2*all.LeaseRenew > all.LeaseExpire {
		all.LeaseRenew = max(all.LeaseExpire/5, 1)
	}
	if t.HAHousekeeping == 0 {
		all.HAHousekeeping = max(all.HAHousekeeping, min(4*min(all.HAHeartbeat, maxInterval/4), maxInterval))
	}
	if t.HAHeartbeat == 0 && all.HAHeartbeat >= all.HAHousekeeping {
		all.HAHeartbeat = max(all.HAHousekeeping/4, 1)
	}
	if t.PullExpire == 0 {
		all.PullExpire = max(all.PullExpire, min(8*min(all.PullSuspend, maxInterval/8), maxInterval))
	}
}

func (t Timings) validate(p *configErrors) {
	for _, e := range t.fields() {
		if *e.d < 0 {
			p.add("Timings.%s is %v, must be positive (0 = the default)", e.name, *e.d)
		}
	}
	for i, d := range t.DelayLevels {
		if d <= 0 {
			p.add("Timings.DelayLevels[%d] is %v, must be positive", i, d)
		}
	}
	// The first of each pair must not exceed the second.
	t = t.withDefaults()
	for _, pair := range [][2]timing{
		{{"PullSuspend", &t.PullSuspend}, {"PullExpire", &t.PullExpire}},
		{{"LeaseRenew", &t.LeaseRenew}, {"LeaseExpire", &t.LeaseExpire}},
		{{"HAHeartbeat", &t.HAHeartbeat}, {"HAHousekeeping", &t.HAHousekeeping}},
		{{"LockRenew", &t.LockRenew}, {"LockClientLife", &t.LockClientLife}},
		{{"LockClientLife", &t.LockClientLife}, {"LockExpire", &t.LockExpire}},
	} {
		if short, long := pair[0], pair[1]; *long.d > 0 && *short.d > *long.d {
			p.add("Timings.%s is %v, longer than Timings.%s, which is %v: set both", short.name, *short.d, long.name, *long.d)
		}
	}
	if t.LeaseRenew > 0 && t.LeaseExpire >= t.LeaseRenew && t.LeaseExpire < min(2*min(t.LeaseRenew, maxInterval), maxInterval) {
		p.add("Timings.LeaseExpire is %v, less than two Timings.LeaseRenew of %v: a renewal that is late once would end the lease; set both", t.LeaseExpire, t.LeaseRenew)
	}
}
