package conf

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/ha"
	"github.com/pocketmq/pocketmq/internal/cli/format"
	"github.com/pocketmq/pocketmq/internal/rocketmq/apache"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/store"
)

// RocketMQ's defaults, where the command needs them before the library applies them.
const (
	defaultCluster        = "DefaultCluster"
	defaultGroup          = "broker-a"
	defaultNameServerPort = 9876
	defaultBrokerPort     = 10911
)

const (
	defaultSlaveReadBytes = 1 << 30
	defaultLightQuota     = 20_000
	MaxLogFileSize        = 32 << 20
	kvConfigName          = "kvConfig.json"
)

// endpoint is where a server listens, and the flag or file that configured it.
type endpoint struct {
	Origin   string // a flag with its value, or a file
	FromFile bool
	Host     netip.Addr // invalid until set or resolved
	port     int        // none until set or resolved; 0 = a free one
}

func (e *endpoint) Addr() netip.AddrPort { return netip.AddrPortFrom(e.Host, uint16(e.port)) }

// nameServerSpec holds the settings of one name server.
type nameServerSpec struct {
	endpoint
	KVConfig string // "" = in the data directory
	Scan     time.Duration
	Notify   bool

	withoutOrder bool // RocketMQ's default, which causes only a warning
}

func NewNameServerSpec(origin string) *nameServerSpec {
	return &nameServerSpec{endpoint: endpoint{Origin: origin, port: format.None}, Notify: true}
}

func (n *nameServerSpec) Keys(ctx context.Context) []Key {
	kvConfig := pathKey("kvConfigPath", &n.KVConfig)
	setPath := kvConfig.set
	kvConfig.set = func(text string) error {
		if filepath.Base(text) != kvConfigName {
			return fmt.Errorf("want a path that ends in %s", kvConfigName)
		}
		return setPath(text)
	}
	return []Key{
		hostKey(ctx, "bindAddress", &n.Host),
		portKey("listenPort", &n.port),
		kvConfig,
		durationKey("scanNotActiveBrokerInterval", "", &n.Scan, pocketmq.DefaultTimings().BrokerScan, time.Millisecond),
		boolKey("notifyMinBrokerIdChanged", "", &n.Notify),
		negatedKey("orderMessageEnable", &n.withoutOrder).printedIf(false),

		fixedKey("supportActingMaster", "false", "for failover, set enableControllerMode=true in the brokers' files; remove the key"),
		fixedKey("clusterTest", "false", "remove the key"),
		fixedKey("enableControllerInNamesrv", "false", "the controller runs with the brokers; set enableControllerMode there"),
	}
}

// brokerRole is the key of that name.
type brokerRole int

const (
	roleByID brokerRole = iota // not set
	roleAsyncMaster
	roleSyncMaster
	roleSlave
)

// BrokerSpec holds the settings of one broker. cfg lacks addresses, transport and logger.
type BrokerSpec struct {
	endpoint
	Config    pocketmq.BrokerConfig
	Advertise netip.Addr // invalid = host
	haPort    int

	FileSizeLowered bool // to maxLogFileSize

	// resolve checks these and folds them into cfg.
	role              brokerRole
	haHost            netip.Addr
	commitLog         string
	slaveRead, trace  bool
	limitLight        bool
	lightQuota        int      // applies only with limitLight
	disabled          []string // feature keys that are false
	flushSet, keepSet bool     // flushDiskType and pocketmq.keepUnconsumed were given
}

func NewBrokerSpec(origin string) *BrokerSpec {
	return &BrokerSpec{endpoint: endpoint{Origin: origin, port: format.None}, Config: pocketmq.BrokerConfig{Cluster: defaultCluster, Name: defaultGroup}}
}

func (b *BrokerSpec) isMaster() bool { return b.Config.ID == 0 }

func (b *BrokerSpec) Keys(ctx context.Context) []Key {
	c := &b.Config
	keys := []Key{
		nameKey("brokerClusterName", "Cluster", &c.Cluster, defaultCluster),
		nameKey("brokerName", "Name", &c.Name, defaultGroup),
		b.idKey(), b.roleKey(), b.nameServersKey(),
		hostKey(ctx, "bindAddress", &b.Host),
		portKey("listenPort", &b.port),
		portKey("haListenPort", &b.haPort),
		b.advertiseKey(ctx),
		hostKey(ctx, "brokerIP2", &b.haHost).printedIf(false),

		pathKey("storePathRootDir", &c.Dir),
		pathKey("storePathCommitLog", &b.commitLog).printedIf(false),
		boolKey("pocketmq.durable", "Durable", &c.Durable).printedIf(c.Durable),
		b.flushKey().noting(&b.flushSet), b.retentionKey(),
		boolKey("pocketmq.keepUnconsumed", "KeepUnconsumed", &c.KeepUnconsumed).noting(&b.keepSet).printedIf(c.KeepUnconsumed),
		limitKey("pocketmq.maxBytes", "MaxBytes", &c.MaxBytes, format.None).printedIf(c.MaxBytes > 0),
		limitKey("pocketmq.retentionBytes", "RetentionBytes", &c.RetentionBytes, format.None),
		// Unless it is set, it follows from the disk.
		limitKey("pocketmq.minFreeBytes", "MinFreeBytes", &c.MinFreeBytes, store.DefaultMinFreeBytes).printedIf(c.MinFreeBytes != 0),
		limitKey("pocketmq.cacheBytes", "CacheBytes", &c.CacheBytes, store.DefaultCacheBytes),
		b.fileSizeKey().printedIf(c.CommitLogFileSize != 0 || c.MaxBytes <= 0), // else it follows from the limit
		sizeKey("maxMessageSize", "MaxMessageSize", &c.MaxMessageSize, 4<<20),
		countKey("maxTransferCountOnMessageInMemory", "MaxPullMessages", &c.MaxPullMessages, apache.PolicyOf(c.Strict, nil).MaxPullMessages).
			printedIf(c.MaxPullMessages != 0),

		boolKey("pocketmq.strict", "Strict", &c.Strict).printedIf(c.Strict),
		negatedKey("autoCreateTopicEnable", &c.DisableAutoCreateTopic),
		negatedKey("autoCreateSubscriptionGroup", &c.DisableAutoCreateGroup),
		countKey("defaultTopicQueueNums", "DefaultTopicQueues", &c.DefaultTopicQueues, format.DefaultQueues),
		boolKey("traceTopicEnable", "", &b.trace).printedIf(false),
		topicsKey("pocketmq.topics", "Topics", &c.Topics),
		topicsKey("pocketmq.compactedTopics", "CompactedTopics", &c.CompactedTopics),
		topicAgesKey("pocketmq.topicRetention", "TopicRetention", &c.TopicRetention, format.ParseTopicRetention).printedIf(len(c.TopicRetention) > 0),
		topicAgesKey("pocketmq.topicMaxAge", "TopicMaxAge", &c.TopicMaxAge, format.ParseMaxAge).printedIf(len(c.TopicMaxAge) > 0),
		b.subscriptionsKey().printedIf(len(c.Subscriptions) > 0),
		durationKey("pocketmq.tombstoneRetention", "", &c.TombstoneRetention, format.Day, time.Hour),

		b.levelsKey(),
		durationKey("timerMaxDelaySec", "", &c.MaxDelay, 3*format.Day, time.Second),
		boolKey("enableLmqQuota", "", &b.limitLight).printedIf(b.limitLight),
		countKey("maxLmqConsumeQueueNum", "", &b.lightQuota, defaultLightQuota).printedIf(b.limitLight),
		negatedKey("priorityOrderAsc", &c.ReversePriorities).printedIf(c.ReversePriorities),
		b.priorityRetryKey().printedIf(c.PriorityRetryPercent != 0),
		countKey("transactionCheckMax", "", &c.TransactionMaxChecks, 15),
		{"pocketmq.updatableKeys", "UpdatableKeys",
			func(text string) error {
				c.UpdatableKeys = format.SplitList(text)
				return nil
			},
			func() string { return strings.Join(c.UpdatableKeys, ";") }},
	}
	keys = append(keys, b.replicationKeys()...)
	keys = append(keys, timingKeys(&c.Timings, apache.PolicyOf(c.Strict, nil))...)
	for _, name := range apache.Keys() {
		keys = append(keys, b.featureKey(name))
	}
	return append(keys, unsupportedBrokerKeys()...)
}

// featureKey is one of apache.Keys.
func (b *BrokerSpec) featureKey(name string) Key {
	return Key{name, "", func(text string) error {
		on, err := format.ParseBool(text)
		same := func(other string) bool { return other == name }
		b.Config.EnabledKeys, b.disabled = slices.DeleteFunc(b.Config.EnabledKeys, same), slices.DeleteFunc(b.disabled, same)
		if on {
			b.Config.EnabledKeys = append(b.Config.EnabledKeys, name)
		} else {
			b.disabled = append(b.disabled, name)
		}
		return err
	}, func() string { return "true" }}.printedIf(slices.Contains(b.Config.EnabledKeys, name))
}

// checkFeatures reports the feature keys that do not have the effect that they have at RocketMQ. It
// runs when the mode is known: only strict mode can turn a feature off.
func (s *Settings) checkFeatures(b *BrokerSpec) error {
	note := func(text string) { s.Notes = append(s.Notes, b.Origin+": "+text) }
	if on := b.Config.EnabledKeys; slices.Contains(on, apache.KeyLightQueues) != slices.Contains(on, apache.KeyMultiDispatch) && b.Config.Strict {
		note(fmt.Sprintf("light queues need %s=true and %s=true, so they are off", apache.KeyLightQueues, apache.KeyMultiDispatch))
	}
	for _, name := range b.disabled {
		switch {
		case b.Config.Strict:
		case s.Local:
			note("-local ignores " + name)
		case name == apache.KeyMixedType: // earlier releases start with it
			note(name + "=false has an effect only with -strict")
		default:
			return fmt.Errorf("%s=false needs -strict: otherwise the feature is always on; remove the key", name)
		}
	}
	return nil
}

// checkDurable refuses the keys that contradict pocketmq.durable, which the library cannot tell
// from its defaults, and sets what it implies.
func (s *Settings) checkDurable(b *BrokerSpec) error {
	switch c := &b.Config; {
	case !c.Durable:
	case c.Dir == "" && s.Process.Dir == "":
		return errors.New("-durable needs -dir, because a temporary directory is removed on exit")
	case b.flushSet && c.Flush != pocketmq.SyncFlush:
		return errors.New("-durable syncs each message: remove -flush async or flushDiskType=ASYNC_FLUSH")
	case b.keepSet && !c.KeepUnconsumed:
		return errors.New("-durable keeps unconsumed messages: remove -keep-unconsumed=false or pocketmq.keepUnconsumed=false")
	default:
		c.Flush, c.KeepUnconsumed = pocketmq.SyncFlush, true
	}
	return nil
}

func (b *BrokerSpec) replicationKeys() []Key {
	c := &b.Config
	waits, least := b.isMaster() && c.Replication == pocketmq.SyncReplication, 1
	if c.Failover {
		least = 2
	}
	return []Key{
		boolKey("enableControllerMode", "Failover", &c.Failover),
		boolKey("enableElectUncleanMaster", "ElectUncleanMaster", &c.ElectUncleanMaster),
		countKey("inSyncReplicas", "InSyncReplicas", &c.InSyncReplicas, 2).printedIf(waits && !c.Failover),
		countKey("minInSyncReplicas", "MinInSyncReplicas", &c.MinInSyncReplicas, least).printedIf(waits),
		sizeKey("haTransferBatchSize", "HATransferBytes", &c.HATransferBytes, ha.DefaultTransferBytes),
		boolKey("syncFromLastFile", "SyncFromLastFile", &c.SyncFromLastFile),
		boolKey("slaveReadEnable", "", &b.slaveRead),
		sizeKey("pocketmq.slaveReadBytes", "SlaveReadBytes", &c.SlaveReadBytes, defaultSlaveReadBytes).printedIf(b.slaveRead),
	}
}

func timingKeys(t *pocketmq.Timings, policy apache.Policy) []Key {
	all := pocketmq.DefaultTimings().With(*t)
	ms := func(name, field string, v *time.Duration, effective time.Duration) Key {
		return durationKey(name, "Timings."+field, v, effective, time.Millisecond)
	}
	return []Key{
		ms("registerNameServerPeriod", "BrokerRegister", &t.BrokerRegister, all.BrokerRegister),
		ms("heartbeatTimeoutMillis", "BrokerExpire", &t.BrokerExpire, all.BrokerExpire),
		ms("channelExpiredTimeout", "ClientExpire", &t.ClientExpire, all.ClientExpire),
		ms("rocketmq.broker.rebalance.lockMaxLiveTime", "LockExpire", &t.LockExpire, all.LockExpire),
		ms("flushConsumerOffsetInterval", "OffsetPersist", &t.OffsetPersist, all.OffsetPersist),
		ms("flushIntervalCommitLog", "FlushInterval", &t.FlushInterval, all.FlushInterval),
		ms("syncFlushTimeout", "FlushTimeout", &t.FlushTimeout, all.FlushTimeout),
		ms("slaveTimeout", "ReplicationTimeout", &t.ReplicationTimeout, all.ReplicationTimeout),
		ms("haSendHeartbeatInterval", "HAHeartbeat", &t.HAHeartbeat, all.HAHeartbeat),
		ms("haHousekeepingInterval", "HAHousekeeping", &t.HAHousekeeping, all.HAHousekeeping),
		ms("haMaxTimeSlaveNotCatchup", "HAMaxLag", &t.HAMaxLag, all.HAMaxLag),
		ms("brokerHeartbeatInterval", "LeaseRenew", &t.LeaseRenew, all.LeaseRenew),
		ms("controllerHeartBeatTimeoutMills", "LeaseExpire", &t.LeaseExpire, all.LeaseExpire),
		ms("transactionCheckInterval", "TransactionScan", &t.TransactionScan, policy.TransactionScan),
		ms("transactionTimeOut", "TransactionImmunity", &t.TransactionImmunity, policy.TransactionImmunity),
		ms("compactionScheduleInternal", "Compaction", &t.Compaction, all.Compaction),
	}
}

// unsupportedBrokerKeys are RocketMQ's switches that clients or operators would miss if
// they were ignored.
func unsupportedBrokerKeys() []Key {
	const (
		always   = "the feature is always on; remove the key"
		absent   = "PocketMQ lacks the feature; remove the key"
		failover = "for failover, set enableControllerMode=true and run all members of the group in one process"
	)
	keys := []Key{
		fixedKey("enableDLegerCommitLog", "false", failover),
		fixedKey("enableSlaveActingMaster", "false", failover),
		refusedKey("controllerAddr", failover),
		refusedKey("brokerConfigPaths", "pass each of those files with -c, in place of this one"),
		fixedKey("brokerPermission", "6", "set permissions on topics, or use mqadmin wipeWritePerm"),
		fixedKey("enableAutoInSyncReplicas", "false", "use minInSyncReplicas with enableControllerMode"),
		fixedKey("allAckInSyncStateSet", "true", "with enableControllerMode, brokerRole=SYNC_MASTER waits for the whole in-sync set; remove the key"),
		refusedKey("haMasterAddress", "slaves find their master through the name server; remove the key"),
		fixedKey("msgTraceTopicName", message.TraceTopic, "create another trace topic with pocketmq.topics"),
	}
	for _, name := range []string{
		"longPollingEnable", "messageIndexEnable", "timerWheelEnable", "useServerSideResetOffset", "enableCompaction",
	} {
		keys = append(keys, fixedKey(name, "true", always))
	}
	for _, name := range []string{"rejectTransactionMessage", "enableRemoteEscape", "duplicationEnable", "asyncLearner", "fetchNamesrvAddrByAddressServer"} {
		keys = append(keys, fixedKey(name, "false", absent))
	}
	return keys
}

// priorityRetryKey accepts any number, as RocketMQ does.
func (b *BrokerSpec) priorityRetryKey() Key {
	return Key{"popFromRetryProbabilityForPriority", "PriorityRetryPercent",
		func(text string) error {
			n, err := strconv.Atoi(text)
			if err != nil {
				return errors.New("want a percentage from 0 to 100")
			}
			b.Config.PriorityRetryPercent = cmp.Or(min(max(n, 0), 100), format.None)
			return nil
		},
		func() string { return strconv.Itoa(max(b.Config.PriorityRetryPercent, 0)) }}
}

func (b *BrokerSpec) idKey() Key {
	return Key{"brokerId", "ID",
		func(text string) (err error) {
			if b.Config.ID, err = strconv.ParseInt(text, 10, 64); err != nil || b.Config.ID < 0 {
				return errors.New("want 0 for a master, or 1 and up for a slave")
			}
			return nil
		},
		func() string { return strconv.FormatInt(b.Config.ID, 10) }}
}

func (b *BrokerSpec) roleKey() Key {
	return Key{"brokerRole", "Replication",
		func(text string) error {
			i, err := format.OneOf(text, "ASYNC_MASTER", "SYNC_MASTER", "SLAVE")
			b.role = roleAsyncMaster + brokerRole(i)
			return err
		},
		func() string {
			switch {
			case !b.isMaster():
				return "SLAVE"
			case b.Config.Replication == pocketmq.SyncReplication:
				return "SYNC_MASTER"
			}
			return "ASYNC_MASTER"
		}}
}

func (b *BrokerSpec) nameServersKey() Key {
	return Key{"namesrvAddr", "NameServers",
		func(text string) (err error) {
			b.Config.NameServers, err = format.ParseNameServers(text)
			return err
		},
		func() string { return strings.Join(b.Config.NameServers, ";") }}
}

func (b *BrokerSpec) advertiseKey(ctx context.Context) Key {
	k := hostKey(ctx, "brokerIP1", &b.Advertise)
	k.set = func(text string) (err error) {
		b.Advertise, err = parseAdvertised(ctx, text)
		return err
	}
	return k
}

func parseAdvertised(ctx context.Context, text string) (netip.Addr, error) {
	host, err := format.ParseHost(ctx, text)
	if err == nil && host.IsUnspecified() {
		err = errors.New("clients cannot dial a wildcard address: use an address of this machine")
	}
	return host, err
}

func (b *BrokerSpec) flushKey() Key {
	k := choiceKey("flushDiskType", &b.Config.Flush, "ASYNC_FLUSH", "SYNC_FLUSH")
	set := k.set
	k.set = func(text string) error {
		if set(text) != nil && set(text+"_FLUSH") != nil {
			return errors.New("want ASYNC_FLUSH or SYNC_FLUSH, or for short async or sync")
		}
		return nil
	}
	return k
}

func (b *BrokerSpec) retentionKey() Key {
	k := durationKey("fileReservedTime", "", &b.Config.Retention, 3*format.Day, time.Hour)
	set, get := k.set, k.get
	k.set = func(text string) error {
		b.Config.Retention = format.None
		if format.IsNone(text) {
			return nil
		}
		return set(text)
	}
	k.get = func() string {
		if b.Config.Retention == format.None {
			return "never"
		}
		return get()
	}
	return k
}

func topicAgesKey(name, field string, ages *map[string]time.Duration, parse func(string) (time.Duration, error)) Key {
	return Key{name, field,
		func(text string) (err error) {
			*ages = make(map[string]time.Duration)
			for _, entry := range format.SplitList(text) {
				topic, value, _ := strings.Cut(entry, ":")
				if (*ages)[strings.TrimSpace(topic)], err = parse(value); err != nil {
					return fmt.Errorf("%s: want TOPIC:TIME: %w", entry, err)
				}
			}
			return nil
		},
		func() string {
			var list []string
			for _, topic := range slices.Sorted(maps.Keys(*ages)) {
				list = append(list, topic+":"+format.FormatTopicRetention((*ages)[topic]))
			}
			return strings.Join(list, ";")
		}}
}

func (b *BrokerSpec) subscriptionsKey() Key {
	return Key{"pocketmq.subscriptions", "Subscriptions",
		func(text string) error {
			b.Config.Subscriptions = make(map[string][]string)
			for _, entry := range format.SplitList(text) {
				group, topic, _ := strings.Cut(entry, ":")
				group, topic = strings.TrimSpace(group), strings.TrimSpace(topic)
				if group == "" || topic == "" {
					return fmt.Errorf("%s: want GROUP:TOPIC", entry)
				}
				b.Config.Subscriptions[group] = append(b.Config.Subscriptions[group], topic)
			}
			return nil
		},
		func() string {
			var list []string
			for _, group := range slices.Sorted(maps.Keys(b.Config.Subscriptions)) {
				for _, topic := range b.Config.Subscriptions[group] {
					list = append(list, group+":"+topic)
				}
			}
			return strings.Join(list, ";")
		}}
}

// negatedKey is a switch whose field has the opposite meaning.
func negatedKey(name string, off *bool) Key {
	return Key{Name: name,
		set: func(text string) error {
			on, err := format.ParseBool(text)
			*off = !on
			return err
		},
		get: func() string { return strconv.FormatBool(!*off) }}
}

func (b *BrokerSpec) levelsKey() Key {
	return Key{Name: "messageDelayLevel",
		set: func(text string) (err error) {
			b.Config.Timings.DelayLevels, err = format.ParseLevels(text)
			return err
		},
		get: func() string {
			var levels []string
			for _, d := range pocketmq.DefaultTimings().With(b.Config.Timings).DelayLevels {
				levels = append(levels, format.FormatDuration(d, 0))
			}
			return strings.Join(levels, " ")
		}}
}

// resolve checks the keys that depend on each other, and fills in the host.
func (b *BrokerSpec) resolve() error {
	c := &b.Config
	switch {
	case b.role == roleSlave && b.isMaster():
		return errors.New("brokerRole=SLAVE needs a brokerId of 1 or more")
	case b.role != roleSlave && b.role != roleByID && !b.isMaster():
		return fmt.Errorf("brokerId=%d is a slave's: set brokerRole=SLAVE, or brokerId=0", c.ID)
	case b.commitLog != "" && (c.Dir == "" || filepath.Clean(b.commitLog) != filepath.Join(c.Dir, "commitlog")):
		return errors.New("storePathCommitLog must be the directory commitlog in storePathRootDir: remove the key")
	case c.SlaveReadBytes > 0 && !b.slaveRead:
		return errors.New("pocketmq.slaveReadBytes needs slaveReadEnable=true")
	}
	if !b.Host.IsValid() {
		b.Host = hostFor(b.Advertise)
	}
	switch {
	case b.haHost.IsValid() && b.haHost != cmp.Or(b.Advertise, b.Host):
		return errors.New("brokerIP2 must equal brokerIP1, which slaves dial too: remove the key, or " + LocalRemedy)
	case !b.FromFile: // settings.checkListens names the flags
	case b.Host.IsUnspecified() && !b.Advertise.IsValid():
		return fmt.Errorf("bindAddress=%v listens on all interfaces: set the host for clients with brokerIP1 or -advertise, or %s", b.Host, LocalRemedy)
	case b.Host.IsLoopback() && b.Advertise.IsValid() && b.Advertise != b.Host:
		return fmt.Errorf("bindAddress=%v cannot be reached at brokerIP1=%v: remove bindAddress, or %s", b.Host, b.Advertise, LocalRemedy)
	}
	if b.role == roleSyncMaster {
		c.Replication = pocketmq.SyncReplication
	}
	if b.slaveRead {
		c.SlaveReadBytes = cmp.Or(c.SlaveReadBytes, defaultSlaveReadBytes)
	}
	if b.limitLight {
		c.MaxLightQueues = cmp.Or(b.lightQuota, defaultLightQuota)
	}
	if b.trace {
		b.addTopics(map[string]int{message.TraceTopic: max(c.Topics[message.TraceTopic], 1)})
	}
	return nil
}

// hostFor is where a server without a bindAddress listens: on the loopback interface,
// unless another host is advertised.
func hostFor(advertise netip.Addr) netip.Addr {
	switch {
	case !advertise.IsValid():
		return format.Loopback()
	case advertise.IsLoopback():
		return advertise
	case advertise.Is6():
		return netip.IPv6Unspecified()
	}
	return netip.IPv4Unspecified()
}

func (b *BrokerSpec) addTopics(topics map[string]int) {
	for name, queues := range topics {
		if b.Config.Topics == nil {
			b.Config.Topics = make(map[string]int)
		}
		b.Config.Topics[name] = queues
	}
}

// haAddr is where the broker listens for slaves.
func (b *BrokerSpec) haAddr() string { return netip.AddrPortFrom(b.Host, uint16(b.haPort)).String() }

// sharedConfig returns the settings that a Cluster takes for a whole group.
func (b *BrokerSpec) sharedConfig() pocketmq.BrokerConfig {
	c := b.Config
	c.Cluster = ""
	c.Name = ""
	c.ID = 0
	c.Dir = ""
	c.NameServers = nil
	c.Strict = false
	c.Durable = false
	if b.Advertise.IsValid() {
		c.AdvertiseAddr = b.Advertise.String()
	}
	return c
}

// OwnConfig returns the config of a broker that runs outside a Cluster.
func (b *BrokerSpec) OwnConfig(dir string, nameServers []string, t pocketmq.Transport) pocketmq.BrokerConfig {
	c := b.sharedConfig()
	c.Cluster = b.Config.Cluster
	c.Name = b.Config.Name
	c.ID = b.Config.ID
	c.Dir = cmp.Or(b.Config.Dir, dir)
	c.Strict = b.Config.Strict
	c.Addr = b.Addr().String()
	c.HAAddr = b.haAddr()
	c.NameServers = b.Config.NameServers
	c.Transport = t
	c.Durable = b.Config.Durable
	if c.NameServers == nil {
		c.NameServers = nameServers
	}
	return c
}

// fileSizeKey limits the size, because RocketMQ's usual 1 GiB would take gigabytes of memory.
func (b *BrokerSpec) fileSizeKey() Key {
	v := &b.Config.CommitLogFileSize
	k := sizeKey("mappedFileSizeCommitLog", "CommitLogFileSize", v, 4<<20)
	set := k.set
	k.set = func(text string) error {
		err := set(text)
		*v, b.FileSizeLowered = min(*v, MaxLogFileSize), *v > MaxLogFileSize
		return err
	}
	return k
}
