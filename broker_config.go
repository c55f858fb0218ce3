package pocketmq

import (
	"cmp"
	"log/slog"
	"maps"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pocketmq/pocketmq/acl"
	"github.com/pocketmq/pocketmq/ha"
	"github.com/pocketmq/pocketmq/internal/broker/groups"
	"github.com/pocketmq/pocketmq/internal/broker/topics"
	"github.com/pocketmq/pocketmq/internal/rocketmq/apache"
	"github.com/pocketmq/pocketmq/internal/text/truncate"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/store"
)

// BrokerConfig configures a Broker. Most programs need only ClusterConfig, which sets Dir, Durable,
// MaxBytes and Topics for its brokers. In BrokerGroup.Config, these fields are the most common:
//
//	Retention              time.Duration // how long messages are stored
//	MaxDelay               time.Duration // the longest Message.Delay
//	MaxMessageSize         int           // bytes of a message
//	DisableAutoCreateTopic bool          // a send to an unknown topic fails
//
// NewBroker copies it. Defaults are in brackets, RocketMQ's property names in parentheses.
type BrokerConfig struct {
	Cluster string // ["DefaultCluster"]
	Name    string // of the broker group; required
	ID      int64  // within the group: 0 for the master, 1 and up for slaves (brokerId)

	// Addr is the IP literal and port on which to listen for clients. Port 0 picks a
	// free port; "" leaves the choice to the Transport (listenPort, bindAddress).
	Addr string
	// AdvertiseAddr replaces Addr in routes and message IDs [Addr]. It is an IP
	// literal; without a port it uses the listening port. It is required if Addr is a
	// wildcard, 0.0.0.0 or [::] (brokerIP1).
	AdvertiseAddr string
	// HAAddr is where a master listens for slaves, in the form of Addr. The host of
	// AdvertiseAddr applies to it too (haListenPort).
	HAAddr string
	// Dir is the data directory; required. It is created if missing. NewBroker
	// resolves a relative path.
	Dir string
	// NameServers lists host:port addresses. A host may be a name, and one string may
	// hold several addresses: "a:9876;b:9876" (namesrvAddr).
	NameServers []string
	Transport   Transport

	// ACL turns on access control: a request is denied unless its account has permission. Set
	// it on all members of a broker group (aclEnable, authenticationEnabled). A broker outside
	// a Cluster keeps its own runtime accounts, in Dir.
	ACL *acl.Config
	// Credentials sign the broker's requests to name servers and other brokers. They
	// must be those of an admin account there [the first admin account of ACL]
	// (innerClientAuthenticationCredentials).
	Credentials acl.Credentials

	// Topics maps topic names to queue counts. They are created before the first
	// registration; existing topics grow and never shrink. The only system topic
	// allowed is RMQ_SYS_TRACE_TOPIC, for official clients with tracing [1 queue].
	Topics map[string]int
	// CompactedTopics is Topics for compacted topics; see TopicConfig.Compacted. Start
	// fails if one of them exists as an ordinary topic.
	CompactedTopics map[string]int
	// TopicRetention sets TopicConfig.Retention for some of Topics, at each start.
	TopicRetention map[string]time.Duration
	// TopicMaxAge does the same for TopicConfig.MaxAge.
	TopicMaxAge map[string]time.Duration
	// Subscriptions maps consumer groups to the topics that they read. It creates the groups, and
	// has the effect of Admin.CreateSubscription at each start.
	Subscriptions map[string][]string

	// Durable loses no acknowledged message. It implies SyncFlush and KeepUnconsumed. A topic without
	// a Subscription also keeps all its messages, and a new consumer group with the default From starts
	// at the oldest one. With Failover it needs SyncReplication, and it excludes ElectUncleanMaster.
	//
	// A topic that only broadcasting groups read has no Subscription, so give it a TopicConfig.MaxAge.
	// A compacted topic is still compacted.
	//
	// Dir remembers the setting. A later start without it warns, and keeps the stored messages, with their
	// retries and dead letters, until they are consumed. Only its new messages follow its own config.
	Durable bool

	Flush FlushMode // when a send is acknowledged [AsyncFlush] (flushDiskType)

	// Replication selects whether sends wait for slaves. Use the same mode on all
	// members of a group.
	Replication ReplicationMode
	// Failover lets the broker group elect a new master when its master fails; the old one
	// returns as a slave. It needs a Cluster and slaves. Only SyncReplication
	// guarantees that the new master has every acknowledged message.
	//
	// Failover can be enabled for existing directories, but not disabled again.
	// Broker 0 is elected first; StartCluster fails if its log is behind another
	// member's. See docs/replication.md (enableControllerMode).
	Failover bool
	// ElectUncleanMaster lets StartCluster and Cluster.AddGroup elect the member with
	// the longest log when no member is known to have every acknowledged message:
	// all candidates lost power with unsynced data, the controller's state is lost, or
	// Failover is new and broker 0 is behind. Messages may then be lost, which the
	// UncleanElection event and an error in the log report. Without it they return an
	// error that names the members (enableElectUncleanMaster).
	ElectUncleanMaster bool
	// InSyncReplicas is the number of members, including the master, that must have a
	// message before SyncReplication acknowledges it [2] (inSyncReplicas). It cannot
	// exceed the group's size, may be 1 only if MinInSyncReplicas is at least 2, and
	// must be 0 with Failover or AsyncReplication.
	//
	// With too few slaves the message is still stored, and ErrSlaveNotAvailable comes
	// with the result; after Timings.ReplicationTimeout, ErrFlushSlaveTimeout does.
	// Messages with NoWait and copies written by the broker do not wait, except that
	// with Failover a message sent back by a consumer does.
	InSyncReplicas int
	// MinInSyncReplicas makes SyncReplication refuse sends with ErrNotEnoughReplicas,
	// storing nothing, while fewer members are connected, including the master
	// [1; with Failover 2]. It cannot exceed the group's size and must be 0 with
	// AsyncReplication (minInSyncReplicas).
	MinInSyncReplicas int
	// HATransferBytes is the size of one replication batch, 1 KiB to 64 MiB [32 KiB]
	// (haTransferBatchSize).
	HATransferBytes int
	// SyncFromLastFile makes a new slave start at the master's last log file instead
	// of the oldest, unless an earlier file is pinned. It is refused with Failover,
	// because an electable member needs the whole log (syncFromLastFile).
	SyncFromLastFile bool
	// SlaveReadBytes is the lag, in bytes of log, beyond which the master directs a
	// consumer to a slave until it has caught up [never] (slaveReadEnable,
	// accessMessageInMemoryMaxRatio).
	//
	// Differs: RocketMQ's threshold is a fraction of the machine's memory.
	SlaveReadBytes int64

	// Strict makes the broker behave like a default Apache RocketMQ 5.5 wherever it is otherwise
	// more lenient, so that a test finds what would fail there. It can skip messages where
	// RocketMQ does. See docs/strict.md.
	Strict bool
	// EnabledKeys lists the features that are off at a default RocketMQ, and on at yours [none]:
	// any of enablePropertyFilter, recallMessageEnable, enableMixedMessageType and, for light
	// queues, both enableLmq and enableMultiDispatch. A Strict broker lacks the other features. Any
	// other broker has them, and warns when they are used.
	EnabledKeys []string

	DisableAutoCreateTopic bool // refuse sends to unknown topics (autoCreateTopicEnable)
	DisableAutoCreateGroup bool // refuse consumer groups that were not created (autoCreateSubscriptionGroup)
	DefaultTopicQueues     int  // maximum queues of an auto-created topic [8] (defaultTopicQueueNums)
	// MaxMessageSize limits a body as received, or a whole batch, in bytes [4 MiB]. It
	// is at most 64 MiB less 128 KiB, except in a Cluster's group without slaves. A
	// request over TCP is limited to 16 MiB (maxMessageSize).
	MaxMessageSize int
	// MaxPullMessages limits the messages of one pull response, which also ends at 256 KiB
	// [1024; with Strict 32] (maxTransferCountOnMessageInMemory).
	MaxPullMessages int
	// CommitLogFileSize is the soft limit of a log file in bytes, at least 4 KiB
	// [4 MiB, or a 64th of MaxBytes or of a small disk] (mappedFileSizeCommitLog). The newest file is kept in memory,
	// which takes 2 to 4 times its size. With KeepUnconsumed, a lowered size needs a start with room to spare.
	CommitLogFileSize int64
	// CacheBytes sizes the cache for random reads of older messages, 1 MiB to 1 TiB
	// [32 MiB]; -1 = none. The first such read creates it.
	CacheBytes int64

	// MaxDelay limits Message.Delay and Message.DeliverAt [72 h] (timerMaxDelaySec).
	MaxDelay time.Duration
	// MaxLightQueues refuses messages for new light queues and lite topics once the broker has this
	// many [no limit] (maxLmqConsumeQueueNum with enableLmqQuota).
	//
	// The refusal has code 2017. The broker checks before it stores, so one request, concurrent sends,
	// timers and transactions can exceed the limit.
	MaxLightQueues int
	// ReversePriorities makes pops of a priority topic read queue 0 first (priorityOrderAsc=false).
	// That reverses the priorities of RocketMQ's clients, and with Strict also Message.Priority.
	ReversePriorities bool
	// PriorityRetryPercent is the percentage of such pops that read retries before all new messages.
	// The others read them last; -1 = all do. By default a retry keeps its priority, and is read
	// last by a Strict broker (popFromRetryProbabilityForPriority).
	PriorityRetryPercent int
	// TransactionMaxChecks is how many times a master checks an open transaction with producers
	// before it discards it [15]; see TransactionDiscarded (transactionCheckMax).
	//
	// A check counts only if it was sent to a connected producer while the broker could store the
	// answer. A restart or failover resets the count. One scan leaves at most 1,000 checks of a
	// producer group unresolved; the next scan continues with the rest. Checks that arrive while the
	// local transaction runs go unanswered, and count. After a downtime, overdue checks go out once
	// their producer group has connected.
	//
	// An open transaction keeps retention from deleting the log. It is therefore also discarded after
	// 72 h if no producer of the group is connected, but not within a master's first 15 scans, and when
	// the disk guard needs its file, if it was checked at least once or no producer is connected.
	//
	// Official clients can replace Timings.TransactionImmunity for one message with the property
	// CHECK_IMMUNITY_TIME_IN_SECONDS, up to 72 h.
	TransactionMaxChecks int

	// Retention deletes a log file once all its messages are older [72 h]; -1 = never.
	// Consumers resume at the oldest remaining message (fileReservedTime).
	//
	// No retention rule deletes a message that is delayed, waits for a retry or is in an
	// open transaction, or the latest one of a key in a compacted topic. See BrokerStatus.PinnedPosition.
	Retention time.Duration
	// KeepUnconsumed keeps dead letters, and the unfinished messages of every Subscription,
	// from every retention rule. A full disk refuses sends instead. A broadcasting group
	// counts only while it is connected. Set it on all members. See BrokerStatus.Kept.
	KeepUnconsumed bool
	// MaxBytes limits the size of Dir, and is at least 4 MiB [no limit]; -1 = no limit. It acts like a
	// disk of that size; see MinFreeBytes. With Durable or KeepUnconsumed, sends get ErrDiskFull until
	// messages are consumed. They leave a sixth of it, or the room to deliver and retry the messages,
	// so one message of about a fifth fills it: allow at least ten times the largest. If a backlog needs
	// more than a lowered limit, sends are refused, and the directory may grow before it drains.
	// Without those settings, the oldest messages are deleted from two thirds.
	MaxBytes int64
	// RetentionBytes deletes the oldest log files while the log is larger [no limit];
	// -1 = no limit.
	RetentionBytes int64
	// TombstoneRetention is how long a compacted topic keeps a tombstone after it has
	// removed the key's earlier messages [24 h]. A consumer that takes longer to read the
	// topic may miss the deletion.
	TombstoneRetention time.Duration
	// MinFreeBytes refuses sends with ErrDiskFull while less disk space is free
	// [256 MiB]; -1 = no check. Reads continue. Below four times this value the oldest
	// files are deleted, consumed or not (MessagesDeleted), but only if that frees
	// enough. On a small disk the default is a sixth of the disk, and files are deleted below
	// a third. A cluster without a Dir has no such check. With Durable or KeepUnconsumed, -1 lets sends
	// take the room for delivery, so the broker may stop until space is freed; 1 keeps only that room.
	MinFreeBytes int64
	// FreeBytes returns the free space of a directory's disk; nil queries the
	// operating system. It runs on its own goroutine, one call at a time. While it
	// fails, panics or blocks, no send is refused. Close waits 10 s for it and then
	// returns ErrHandlersRunning. In a Cluster it needs ClusterConfig.Dir. The default of
	// MinFreeBytes still follows the real disk's size, so set that too to simulate a small disk.
	FreeBytes func(dir string) (int64, error)

	// UpdatableKeys lists the settings that mqadmin updateBrokerConfig may change [none]:
	// any of brokerPermission, fileReservedTime, maxMessageSize, timerMaxDelaySec,
	// transactionCheckMax and transactionTimeOut. A change lasts until the broker stops.
	// Without an ACL, every client may change them. See docs/admin.md.
	UpdatableKeys []string

	Timings Timings
	Logger  *slog.Logger // nil = silent
	OnEvent func(Event)  // nil = none
}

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
