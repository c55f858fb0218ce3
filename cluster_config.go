package pocketmq

import (
	"cmp"
	"fmt"
	"log/slog"
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/pocketmq/pocketmq/acl"
	"github.com/pocketmq/pocketmq/internal/access"
	"github.com/pocketmq/pocketmq/internal/disk/datadir"
)

// ClusterConfig configures a Cluster. Most programs set only these fields:
//
//	Dir      string         // the data directory; without one, Close deletes all data
//	Durable  bool           // lose no acknowledged message
//	MaxBytes int64          // limit the disk use
//	Topics   map[string]int // each with its number of queues
//	Logger   *slog.Logger   // without one, warnings are not logged
//
// Groups are broker groups, not consumer groups. To change a setting of the one broker, such as
// Retention or MaxDelay, write Groups: []BrokerGroup{{Config: BrokerConfig{...}}}.
//
// The zero value is one name server and one broker, connected in memory, with a temporary
// directory. StartCluster copies it. Defaults are in square brackets.
type ClusterConfig struct {
	Name            string   // ["DefaultCluster"]
	NameServers     int      // number of name servers [1]
	NameServerAddrs []string // their addresses; nil = chosen by the Transport
	// NameServerUpdatableKeys is NameServerConfig.UpdatableKeys of every name server.
	NameServerUpdatableKeys []string
	Groups                  []BrokerGroup // nil = one broker group "broker-a"
	// Topics maps topic names to the queue count on each broker group. They exist
	// when StartCluster returns; see BrokerConfig.Topics.
	Topics map[string]int
	// CompactedTopics is Topics for compacted topics; see TopicConfig.Compacted. Broker groups
	// that are added later do not get them, because their keys would change queues.
	CompactedTopics map[string]int
	// TopicRetention sets TopicConfig.Retention for some of Topics. A group's own Config.TopicRetention wins.
	TopicRetention map[string]time.Duration
	// TopicMaxAge does the same for TopicConfig.MaxAge, which makes a topic an event log.
	TopicMaxAge map[string]time.Duration
	// Subscriptions maps consumer groups to the topics that they read; see BrokerConfig.Subscriptions.
	Subscriptions map[string][]string

	// Strict sets BrokerConfig.Strict on every broker, and makes every gRPC endpoint as strict.
	// Transactions are checked at strict mode's times also if Timings comes from DefaultTimings,
	// Timings.With or mqtest.FastRetries: if all its intervals are set, a TransactionScan or
	// TransactionImmunity of 60 s counts as unset. A broker group's own Timings always apply.
	Strict bool

	// Dir is the data directory. Brokers use <Dir>/<group>-<id>, name servers
	// <Dir>/namesrv/ns-<number>. StartCluster resolves a relative path. With "" the
	// cluster is ephemeral: it never syncs, and Close removes its temporary directory.
	Dir string
	// WaitForDir makes StartCluster wait until no other cluster uses Dir, instead of returning ErrInUse.
	// If its context ends first, the error matches both ErrInUse and that of the context.
	WaitForDir bool
	// Durable, with Dir, loses no acknowledged message. It sets BrokerConfig.Durable on every broker.
	Durable bool
	// MaxBytes limits the directory of each broker, and is at least 4 MiB [no limit]. It is the
	// default of BrokerConfig.MaxBytes, also for broker groups that are added later. A group's own
	// Config.MaxBytes wins, and -1 there means no limit.
	MaxBytes int64

	// ACL turns on access control at every server: a request is denied unless its account
	// has permission. Clients need Credentials, also those started through the cluster.
	ACL *acl.Config
	// Credentials sign the requests of the servers and Cluster.Admin. They are added to ACL as
	// an admin account [a random one]. Set them if servers outside the cluster join it.
	Credentials acl.Credentials

	Transport Transport    // nil = a new InMemory(); the cluster does not close it
	Timings   Timings      // of all servers, and of clients started through the cluster
	Logger    *slog.Logger // nil = silent
	OnEvent   func(Event)  // receives the events of the same servers and clients
}

// BrokerGroup describes a broker group: a master, with ID 0, and its slaves.
type BrokerGroup struct {
	Name   string   // [in a ClusterConfig "broker-a"]; a group with a new name starts with an empty directory
	Slaves int      // number of slaves [0]; their IDs count from 1
	Addrs  []string // by broker ID; the Transport chooses missing ones
	// Dirs and HAAddrs set BrokerConfig.Dir and HAAddr by broker ID; missing and empty
	// entries take the default. Dirs needs ClusterConfig.Dir, and HAAddrs needs Slaves.
	Dirs, HAAddrs []string
	// Config applies to every member. Name, ID, Cluster, Addr, HAAddr, Dir,
	// NameServers, Transport, ACL, Credentials, Strict, Durable and OnEvent are set by the cluster and
	// must be zero. MaxBytes, Logger and the fields of Timings, when set, replace the cluster's. Topics and
	// Subscriptions are added to the cluster's. AdvertiseAddr is a host without a port: each member has its own.
	Config BrokerConfig
}

func (cfg ClusterConfig) withDefaults() (ClusterConfig, error) {
	p := configErrors{what: "ClusterConfig"}
	cfg.Name = cmp.Or(cfg.Name, defaultCluster)
	checkName(&p, "Name", cfg.Name)
	absolute(&p, "Dir", &cfg.Dir)
	if cfg.Durable && cfg.Dir == "" {
		p.add("Durable needs Dir, because Close deletes a cluster without one: name a data directory")
	}
	if !checkMaxBytes(&p, cfg.MaxBytes) {
		cfg.MaxBytes = 0 // the broker groups would repeat the error
	}
	cfg.checkAccess(&p)
	cfg.NameServers = cmp.Or(cfg.NameServers, len(cfg.NameServerAddrs), 1)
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
	cfg.TopicRetention = checkTopicAges(&p, "TopicRetention", cfg.TopicRetention, cfg.Topics, checkRetention)
	cfg.TopicMaxAge = checkTopicAges(&p, "TopicMaxAge", cfg.TopicMaxAge, cfg.Topics, checkMaxAge)
	cfg.Subscriptions = checkDeclared(&p, cfg.Subscriptions)
	cfg.Timings.validate(&p)
	cfg.Timings = cfg.Timings.withoutPresetChecks().over(defaultTimingsOf(cfg.Strict))
	if cfg.Transport == nil {
		cfg.Transport = InMemory()
	}
	if len(cfg.Groups) == 0 {
		cfg.Groups = []BrokerGroup{{}}
	}
	cfg.Groups = slices.Clone(cfg.Groups)
	seen := make(map[string]bool)
	for i, g := range cfg.Groups {
		g.Name = cmp.Or(g.Name, defaultGroup)
		if seen[g.Name] {
			p.add("Groups: two groups are named %q", g.Name)
		}
		seen[g.Name] = true
		cfg.Groups[i] = cfg.checkGroup(&p, g)
	}
	return cfg, p.err()
}

// checkGroup checks one broker group, and returns a copy with absolute directories.
func (cfg ClusterConfig) checkGroup(p *configErrors, g BrokerGroup) BrokerGroup {
	own := configErrors{}
	g.Addrs = slices.Clone(g.Addrs)
	g.Dirs = slices.Clone(g.Dirs)
	g.HAAddrs = slices.Clone(g.HAAddrs)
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
		own.add("HAAddrs is set, but the group has no slaves: set Slaves, or leave it unset")
	}
	if n := max(len(g.Dirs), len(g.HAAddrs)); n > 1+max(g.Slaves, 0) {
		own.add("Dirs or HAAddrs has %d entries for 1 master and %d slaves", n, g.Slaves)
	}
	for _, f := range []struct {
		name string
		set  bool
	}{
		{"Strict", g.Config.Strict}, {"Name", g.Config.Name != ""}, {"ID", g.Config.ID != 0}, {"HAAddr", g.Config.HAAddr != ""},
		{"Cluster", g.Config.Cluster != ""}, {"Addr", g.Config.Addr != ""}, {"Dir", g.Config.Dir != ""}, {"NameServers", g.Config.NameServers != nil},
		{"Transport", g.Config.Transport != nil}, {"OnEvent", g.Config.OnEvent != nil}, {"ACL", g.Config.ACL != nil},
		{"Credentials", !g.Config.Credentials.IsZero()}, {"Durable", g.Config.Durable},
	} {
		if f.set {
			own.add("Config.%s is set by the cluster, leave it empty", f.name)
		}
	}
	if g.Config.Failover && g.Slaves == 0 {
		own.add("Config.Failover needs Slaves: set Slaves to 1 or more")
	}
	if cfg.Dir == "" && g.Config.FreeBytes != nil {
		own.add("Config.FreeBytes needs ClusterConfig.Dir: an ephemeral cluster does not check free disk space")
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
			own.add("Addrs %s is a wildcard, which clients cannot dial: set Config.AdvertiseAddr to an address of this machine", a)
		}
	}
	if at, err := netip.ParseAddrPort(g.Config.AdvertiseAddr); err == nil && at.Port() != 0 {
		own.add("Config.AdvertiseAddr %s has a port: members share the host and each listens on its own port, so give only the host", at)
	}
	if g.Config.MaxBytes == 0 {
		checkFileCount(&own, "ClusterConfig.MaxBytes", cfg.MaxBytes, g.Config.CommitLogFileSize)
	}
	if len(own.list) == 0 {
		c := g.Config
		c.Name, c.Durable = g.Name, cfg.Durable // the cluster's own name is checked once
		c.withDefaults(&own)
	}
	for _, text := range own.list {
		p.add("Groups[%q]: %s", g.Name, text)
	}
	p.kinds = append(p.kinds, own.kinds...)
	return g
}

func (c *Cluster) memberConfig(g BrokerGroup, id int64) BrokerConfig {
	cfg := g.Config
	cfg.Cluster = c.cfg.Name
	cfg.Name = g.Name
	cfg.ID = id
	cfg.Strict = c.cfg.Strict
	cfg.Durable = c.cfg.Durable
	cfg.Addr, cfg.HAAddr = entryOr(g.Addrs, id, ""), entryOr(g.HAAddrs, id, "")
	cfg.Dir = c.memberDir(g, id)
	cfg.NameServers = c.NameServerAddrs()
	cfg.Transport = c.transport
	cfg.ACL = c.cfg.ACL
	cfg.Credentials = c.cfg.Credentials
	cfg.MaxBytes = cmp.Or(cfg.MaxBytes, c.cfg.MaxBytes)
	cfg.Timings = cfg.Timings.over(c.cfg.Timings)
	cfg.Logger = c.warnings.Logger(cmp.Or(cfg.Logger, c.log))
	cfg.Topics = mergeTopics(c.cfg.Topics, cfg.Topics)
	cfg.TopicRetention = maps.Clone(c.cfg.TopicRetention)
	maps.Copy(cfg.TopicRetention, g.Config.TopicRetention)
	cfg.TopicMaxAge = maps.Clone(c.cfg.TopicMaxAge)
	maps.Copy(cfg.TopicMaxAge, g.Config.TopicMaxAge)
	cfg.Subscriptions = maps.Clone(c.cfg.Subscriptions)
	for group, topics := range g.Config.Subscriptions {
		cfg.Subscriptions[group] = slices.Concat(cfg.Subscriptions[group], topics)
	}
	compacted := maps.Clone(c.cfg.CompactedTopics)
	maps.DeleteFunc(compacted, func(topic string, _ int) bool { return !slices.Contains(c.compacted[topic], g.Name) })
	cfg.CompactedTopics = mergeTopics(compacted, cfg.CompactedTopics)
	return cfg
}

func (c *Cluster) memberDir(g BrokerGroup, id int64) string {
	return entryOr(g.Dirs, id, datadir.Broker(c.dir, g.Name, id))
}

// mergeTopics returns the topics of both maps, each with the higher queue count.
func mergeTopics(a, b map[string]int) map[string]int {
	topics := make(map[string]int, len(a)+len(b))
	for _, m := range []map[string]int{a, b} {
		for name, n := range m {
			topics[name] = max(topics[name], n)
		}
	}
	return topics
}

// entryOr returns a broker's entry in list, or def if that is missing or empty.
func entryOr(list []string, id int64, def string) string {
	if id >= int64(len(list)) {
		return def
	}
	return cmp.Or(list[id], def)
}

// checkAccess gives the members of a cluster with an ACL an admin account.
func (cfg *ClusterConfig) checkAccess(p *configErrors) {
	if cfg.ACL = cfg.ACL.Clone(); cfg.ACL != nil && cfg.Credentials.IsZero() {
		cfg.Credentials = access.RandomCredentials()
	}
	if cfg.ACL != nil {
		own := cfg.Credentials
		switch i := slices.IndexFunc(cfg.ACL.Accounts, func(a acl.Account) bool { return a.AccessKey == own.AccessKey }); {
		case own.Validate() != nil: // reported below
		case i < 0:
			cfg.ACL.Accounts = append(cfg.ACL.Accounts, acl.Account{AccessKey: own.AccessKey, SecretKey: own.SecretKey, Admin: true})
		case !cfg.ACL.Accounts[i].Admin || cfg.ACL.Accounts[i].SecretKey != own.SecretKey:
			p.add("Credentials: account %q of ACL is not an admin or has a different secret key", own.AccessKey)
		}
	}
	cfg.ACL = checkAccess(p, cfg.ACL, &cfg.Credentials, false)
}
