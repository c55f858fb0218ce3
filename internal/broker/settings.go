package broker

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/pocketmq/pocketmq/internal/namesrv/brokerlist"
	"github.com/pocketmq/pocketmq/internal/node/settings"
	"github.com/pocketmq/pocketmq/internal/rocketmq/apache"
	"github.com/pocketmq/pocketmq/protocol"
)

// UpdatableKeys lists the settings that can change while a broker runs.
func UpdatableKeys() []string {
	return []string{"brokerPermission", "fileReservedTime", "maxMessageSize", "timerMaxDelaySec", "transactionCheckMax", "transactionTimeOut"}
}

// maxHours keeps durations, and sums of them, far from an overflow.
const maxHours = 100 * 365 * 24

// settings returns the broker's identity, its settings that tools export, and the features
// that RocketMQ's brokers can lack. The features must exist.
func (b *Broker) settings() *settings.Table {
	cfg, on := &b.cfg, settings.Fixed("true")
	feature := func(f apache.Feature) settings.Key { return settings.Fixed(strconv.FormatBool(f != apache.Disabled)) }
	flush := "ASYNC_FLUSH"
	if cfg.Store.SyncFlush {
		flush = "SYNC_FLUSH"
	}
	keys := map[string]settings.Key{
		"brokerClusterName":     settings.Fixed(b.env.Cluster),
		"brokerName":            settings.Fixed(b.env.Name),
		"brokerId":              {Get: func() string { return strconv.FormatInt(b.replica.Role().RouteID, 10) }},
		"brokerRole":            {Get: b.roleName},
		"flushDiskType":         settings.Fixed(flush),
		"messageDelayLevel":     settings.Fixed(formatLevels(cfg.Store.DelayLevels[:len(cfg.Store.DelayLevels)-cfg.RetryLevels])),
		"autoCreateTopicEnable": settings.Fixed(strconv.FormatBool(cfg.Metadata.AutoCreate)),
		"slaveReadEnable":       settings.Fixed(strconv.FormatBool(cfg.SlaveReadBytes > 0)),

		"autoCreateSubscriptionGroup":   settings.Fixed(strconv.FormatBool(!cfg.Metadata.NoAutoGroups)),
		apache.KeyPropertyFilter:        feature(cfg.Policy.SQLFilters),
		apache.KeyRecall:                feature(cfg.Policy.Recall),
		protocol.SettingServerSideReset: on,
		protocol.SettingTimers:          on,

		brokerlist.KeyNotCopied: {Get: b.catchUp.GroupsNotCopied},
		"brokerPermission":      {Get: func() string { return strconv.Itoa(int(b.Perm())) }, Parse: b.parsePerm},
		"fileReservedTime":      settings.Number(time.Hour, maxHours, b.storage.Retention, b.storage.SetRetention),
		"maxMessageSize":        b.send.MaxMessageSize.Key(1, int64(cfg.MaxMessageSize)), // buffers and replication are sized for it
		"timerMaxDelaySec":      b.send.MaxDelay.Key(time.Second, maxHours*3600),
		"transactionCheckMax":   b.transactions.MaxChecks.Key(1, math.MaxInt32),
		"transactionTimeOut":    b.transactions.Immunity.Key(time.Millisecond, (72 * time.Hour).Milliseconds()),
	}
	if b.replica.Failover() {
		keys["enableControllerMode"] = on
	}
	if cfg.Siblings != nil {
		keys["brokerGroupsWithoutMaster"] = settings.Key{Get: b.siblingsDown}
	}
	for name, f := range map[string]apache.Feature{apache.KeyLightQueues: cfg.Policy.LightQueues, apache.KeyMixedType: cfg.Policy.MixedType} {
		if f == apache.Disabled { // for migrate
			keys[name] = feature(f)
		}
	}
	if cfg.Metadata.KeepUnconsumed {
		keys["keepUnconsumed"] = on
	}
	if b.cfg.DropIn == nil {
		return settings.New(b.name, "BrokerConfig", keys, cfg.UpdatableKeys)
	}
	maps.Copy(keys, b.routeKeys())
	return settings.Open(b.name, keys)
}

func (b *Broker) roleName() string {
	switch {
	case !b.replica.Role().Master:
		return "SLAVE"
	case b.cfg.Replication.Sync:
		return "SYNC_MASTER"
	}
	return "ASYNC_MASTER"
}

func (b *Broker) parsePerm(text string) (apply func(), _ error) {
	n, err := strconv.ParseUint(text, 10, 8)
	perm := protocol.Perm(n)
	if err != nil || perm&^(protocol.PermRead|protocol.PermWrite) != 0 {
		return nil, errors.New("must be 6 (read and write), 4 (read), 2 (write) or 0")
	}
	return func() {
		b.registrar.SetPerm(perm)
		b.recheck()
		b.meta.RegisterTopics()
	}, nil
}

// formatLevels writes each level in its largest whole unit. RocketMQ lacks "ms".
func formatLevels(levels []time.Duration) string {
	texts := make([]string, len(levels))
	for i, d := range levels {
		switch {
		case d%time.Hour == 0:
			texts[i] = fmt.Sprintf("%dh", d/time.Hour)
		case d%time.Minute == 0:
			texts[i] = fmt.Sprintf("%dm", d/time.Minute)
		case d%time.Second == 0:
			texts[i] = fmt.Sprintf("%ds", d/time.Second)
		default:
			texts[i] = fmt.Sprintf("%dms", d.Milliseconds())
		}
	}
	return strings.Join(texts, " ")
}
