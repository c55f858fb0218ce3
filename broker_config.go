package pocketmq

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pocketmq/pocketmq/ha"
	"github.com/pocketmq/pocketmq/internal/broker/groups"
	"github.com/pocketmq/pocketmq/internal/broker/topics"
	"github.com/pocketmq/pocketmq/internal/rocketmq/apache"
	"github.com/pocketmq/pocketmq/internal/text/truncate"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/store"
)

// withDefaults returns a copy with defaults, and checks the fields that a Cluster
// does not supply.
func (cfg BrokerConfig) withDefaults(p *configErrors) BrokerConfig {
	cfg.Cluster = cmp.Or(cfg.Cluster, defaultCluster)
	checkName(p, "Cluster", cfg.Cluster)
	checkName(p, "Name", cfg.Name)
	if cfg.ID < 0 || cfg.ID > maxBrokerID {
		p.add("ID is %d, must be 0 for a master, or 1 to %d for a slave", cfg.ID, int64(maxBrokerID))
	}
	checkAddr(p, "Addr", cfg.Addr)
	checkAddr(p, "HAAddr", cfg.HAAddr)
	cfg.AdvertiseAddr = checkAdvertised(p, "AdvertiseAddr", cfg.AdvertiseAddr)
	if cfg.AdvertiseAddr == "" && isWildcard(cfg.Addr) {
		p.add("Addr %s is a wildcard, which clients cannot dial: set AdvertiseAddr to an address of this machine", cfg.Addr)
	}
	if cfg.Flush != AsyncFlush && cfg.Flush != SyncFlush {
		p.add("Flush is %d: use AsyncFlush or SyncFlush", cfg.Flush)
	}
	cfg.checkDurable(p)
	cfg.checkReplication(p)
	positive(p, "DefaultTopicQueues", &cfg.DefaultTopicQueues, topics.DefaultQueues)
	positive(p, "MaxMessageSize", &cfg.MaxMessageSize, defaultMaxMessageSize)
	positive(p, "MaxPullMessages", &cfg.MaxPullMessages, apache.PolicyOf(cfg.Strict, nil).MaxPullMessages)
	positive(p, "TombstoneRetention", &cfg.TombstoneRetention, 24*time.Hour)
	positive(p, "MaxDelay", &cfg.MaxDelay, 72*time.Hour)
	nonNegative(p, "MaxLightQueues", cfg.MaxLightQueues)
	if n := cfg.PriorityRetryPercent; n < -1 || n > 100 {
		p.add("PriorityRetryPercent is %d, must be 1 to 100, -1 (none) or 0 (the default)", n)
	}
	positive(p, "TransactionMaxChecks", &cfg.TransactionMaxChecks, 15)
	positive(p, "CommitLogFileSize", &cfg.CommitLogFileSize, cfg.checkLimit(p))
	if cfg.CommitLogFileSize > 0 && cfg.CommitLogFileSize < minFileSize {
		p.add("CommitLogFileSize is %d bytes, at least %d are needed", cfg.CommitLogFileSize, minFileSize)
	}
	defaultOrNone(p, "Retention", cfg.Retention)
	defaultOrNone(p, "MinFreeBytes", cfg.MinFreeBytes)
	defaultOrNone(p, "RetentionBytes", cfg.RetentionBytes)
	cfg.CacheBytes = cmp.Or(cfg.CacheBytes, store.DefaultCacheBytes)
	if cfg.CacheBytes != -1 && cfg.CacheBytes < store.MinCacheBytes {
		p.add("CacheBytes is %d, at least %d are needed (0 = %d, -1 = no cache)", cfg.CacheBytes, store.MinCacheBytes, store.DefaultCacheBytes)
	}
	if cfg.CacheBytes > store.MaxCacheBytes {
		p.add("CacheBytes is %d, at most %d are allowed", cfg.CacheBytes, int64(store.MaxCacheBytes))
	}
	cfg.Topics, cfg.CompactedTopics = checkTopics(p, cfg.Topics, cfg.CompactedTopics, cfg.Cluster, cfg.Name)
	cfg.TopicRetention = checkTopicAges(p, "TopicRetention", cfg.TopicRetention, cfg.Topics, checkRetention)
	cfg.TopicMaxAge = checkTopicAges(p, "TopicMaxAge", cfg.TopicMaxAge, cfg.Topics, checkMaxAge)
	cfg.Subscriptions = checkDeclared(p, cfg.Subscriptions)
	cfg.Timings.validate(p)
	cfg.Timings = cfg.Timings.over(defaultTimingsOf(cfg.Strict))
	cfg.EnabledKeys = slices.Clone(cfg.EnabledKeys)
	for _, key := range cfg.EnabledKeys {
		if !slices.Contains(apache.Keys(), key) {
			p.add("EnabledKeys has %q, but may have only %s", truncate.Name(key), strings.Join(apache.Keys(), ", "))
		}
	}
	return cfg
}

func (cfg *BrokerConfig) policy() apache.Policy {
	p := apache.PolicyOf(cfg.Strict, cfg.EnabledKeys)
	p.ReversePriorities, p.RetriesFirst = cfg.ReversePriorities, cmp.Or(cfg.PriorityRetryPercent, p.RetriesFirst)
	return p
}

func defaultTimingsOf(strict bool) Timings {
	t, policy := DefaultTimings(), apache.PolicyOf(strict, nil)
	t.TransactionScan, t.TransactionImmunity = policy.TransactionScan, policy.TransactionImmunity
	return t
}

// checkMaxBytes reports whether a value of MaxBytes is valid.
func checkMaxBytes(p *configErrors, maxBytes int64) bool {
	defaultOrNone(p, "MaxBytes", maxBytes)
	tooSmall := maxBytes > 0 && maxBytes < minMaxBytes
	if tooSmall {
		p.add("MaxBytes is %d bytes, at least %d are needed", maxBytes, minMaxBytes)
	}
	return maxBytes >= -1 && !tooSmall
}

// checkFileCount reports a limit that holds too few files. Only whole files are deleted, so it needs many.
func checkFileCount(p *configErrors, field string, maxBytes, fileSize int64) {
	if maxBytes > 0 && maxBytes/16 < fileSize {
		p.add("%s is %d bytes, less than 16 times CommitLogFileSize: leave that 0", field, maxBytes)
	}
}

// checkLimit checks MaxBytes, and returns the default of CommitLogFileSize.
func (cfg *BrokerConfig) checkLimit(p *configErrors) (fileSize int64) {
	if !checkMaxBytes(p, cfg.MaxBytes) || cfg.MaxBytes <= 0 {
		return defaultFileSize
	}
	checkFileCount(p, "MaxBytes", cfg.MaxBytes, cfg.CommitLogFileSize)
	return min(cfg.MaxBytes/64, defaultFileSize)
}

// checkDurable also sets what Durable implies.
func (cfg *BrokerConfig) checkDurable(p *configErrors) {
	if !cfg.Durable {
		return
	}
	cfg.Flush, cfg.KeepUnconsumed = SyncFlush, true
	if cfg.Failover && cfg.Replication == AsyncReplication {
		p.add("Durable with Failover needs SyncReplication, or a new master may lack acknowledged messages: set Replication")
	}
	if cfg.ElectUncleanMaster {
		p.add("Durable excludes ElectUncleanMaster, which may lose acknowledged messages: leave it false")
	}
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
				p.add("%s is %d with AsyncReplication, where sends wait for no slave: leave it 0, or set Replication to SyncReplication", f.name, f.n)
			}
		}
	} else if cfg.Failover && cfg.InSyncReplicas > 0 {
		p.add("InSyncReplicas is %d with Failover, where sends wait for all in-sync replicas: leave it 0, and set the minimum with MinInSyncReplicas",
			cfg.InSyncReplicas)
	}
	if cfg.SyncFromLastFile && cfg.Failover {
		p.add("SyncFromLastFile is set with Failover: a slave without the older messages could be elected, and consumers would never get them; leave it false")
	}
	if cfg.ElectUncleanMaster && !cfg.Failover {
		p.add("ElectUncleanMaster is set without Failover, so there are no elections: set Failover, or leave it false")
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
		p.add("HATransferBytes is %d, must be %d or less (the size of one frame), or 0 (= %d)", n, ha.DefaultMaxFrameBytes, ha.DefaultTransferBytes)
	}
	positive(p, "HATransferBytes", &cfg.HATransferBytes, ha.DefaultTransferBytes)
	if cfg.Replication == SyncReplication && !cfg.Failover && cfg.InSyncReplicas == 1 && cfg.MinInSyncReplicas == 1 {
		p.add("InSyncReplicas is 1 with SyncReplication: the master counts, so sends wait for no slave; " +
			"leave it 0 (= 2), or set Replication to AsyncReplication")
	}
}

// checkReplicable reports a message size that replication cannot carry.
func (cfg *BrokerConfig) checkReplicable(p *configErrors, field string) {
	if cfg.MaxMessageSize > maxReplicatedBytes {
		p.add("%s is %d bytes, but replication carries messages of up to %d: lower it to that limit", field, cfg.MaxMessageSize, maxReplicatedBytes)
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
				p.add("Config.%s is set, but the group has no slaves: set Slaves, or leave it unset", f.name)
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
			p.add("Config.%s is %d, but the group has %d members including the master: set it to %d at most, or raise Slaves", f.name, f.n, members, members)
		}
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
		p.add("%s %q is not an IP literal with an optional port, which message IDs require", field, truncate.Name(addr))
		return ""
	case at.Addr().IsUnspecified():
		p.add("%s %q is a wildcard, which clients cannot dial: give an address of this machine", field, addr)
	}
	return at.String()
}

// checkName checks a broker or cluster name, which becomes a topic and part of a
// path.
func checkName(p *configErrors, field, name string) {
	switch {
	case name == "":
		p.add("%s is empty", field)
	case message.ValidateTopic(name) != nil:
		p.add("%s %q must be at most %d characters of a-z A-Z 0-9 _ - %% |", field, truncate.Name(name), message.MaxTopicLength)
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

// checkTopicAges returns a copy of the field TopicRetention or TopicMaxAge, with the results of check.
func checkTopicAges(p *configErrors, field string, in map[string]time.Duration, declared map[string]int,
	check func(*configErrors, string, time.Duration) time.Duration,
) map[string]time.Duration {
	out := make(map[string]time.Duration, len(in))
	for _, name := range slices.Sorted(maps.Keys(in)) {
		if _, ok := declared[name]; !ok {
			p.add("%s: %q is not in Topics; add it there", field, name)
		}
		out[name] = check(p, field+"["+strconv.Quote(name)+"]", in[name])
	}
	return out
}

// checkDeclared returns a copy of the field Subscriptions.
func checkDeclared(p *configErrors, in map[string][]string) map[string][]string {
	out := make(map[string][]string, len(in))
	for _, group := range slices.Sorted(maps.Keys(in)) {
		field := "Subscriptions[" + strconv.Quote(group) + "]"
		if len(in[group]) == 0 {
			p.add("%s has no topics: name one, or remove the entry", field)
		}
		for _, topic := range in[group] {
			p.check(field, cmp.Or(message.ValidateGroup(group), message.ValidateTopic(topic), groups.CheckRecordable(group, topic)))
		}
		out[group] = slices.Clone(in[group])
	}
	return out
}

// checkRetention returns a topic's retention, with 0 for RetentionOfBroker.
func checkRetention(p *configErrors, field string, d time.Duration) time.Duration {
	if d == RetentionOfBroker {
		return 0
	}
	if d < -1 || d > 0 && d < time.Second || d > topics.MaxRetention {
		p.add("%s is %v, must be 1 s to 100 years, -1 (= forever) or RetentionOfBroker", field, d)
	}
	return d
}

func checkMaxAge(p *configErrors, field string, d time.Duration) time.Duration {
	if d != -1 && (d < time.Second || d > topics.MaxRetention) {
		p.add("%s is %v, must be 1 s to 100 years, or -1 (= none)", field, d)
	}
	return d
}

func checkQueueCounts(p *configErrors, field string, in map[string]int, cluster, broker string) map[string]int {
	out := make(map[string]int, len(in))
	for _, name := range slices.Sorted(maps.Keys(in)) {
		p.check(field, message.ValidateTopic(name))
		if name != message.TraceTopic && message.IsSystemTopic(name, cluster, broker) {
			p.add("%s: %q is reserved by RocketMQ, choose another name", field, name)
			p.kinds = append(p.kinds, ErrIllegalName)
		}
		if in[name] <= 0 || in[name] > topics.MaxQueues {
			p.add("%s[%q] is %d queues, must be 1 to %d", field, name, in[name], topics.MaxQueues)
		}
		out[name] = in[name]
	}
	return out
}
