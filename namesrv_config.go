package pocketmq

import (
	"cmp"
	"log/slog"

	"github.com/pocketmq/pocketmq/acl"
	"github.com/pocketmq/pocketmq/internal/namesrv"
)

// NameServerConfig configures a NameServer. NewNameServer copies it.
type NameServerConfig struct {
	Name string // node name ["ns-0"]
	Addr string // host:port to listen on; "" = chosen by the Transport

	// Dir holds the KV configuration and the list of broker groups: kvConfig.json,
	// brokerGroups.json, and their previous versions. Each change is synced before it is
	// acknowledged. The first change creates the directory, which only one name server may
	// use at a time. With "" both are in memory, and after a restart the running brokers
	// supply the list. NewNameServer resolves a relative path (kvConfigPath).
	Dir string

	// NotifyMinBrokerID notifies the members of a broker group when the smallest ID
	// among them changes, as when their master returns. A slave without failover then
	// reconnects at once instead of within Timings.HARedial. RocketMQ's brokers with an
	// acting master understand it too. A Cluster enables it (notifyMinBrokerIdChanged).
	NotifyMinBrokerID bool

	// UpdatableKeys lists the settings that mqadmin updateNamesrvConfig may change [none]:
	// any of enableAllTopicList, enableTopicList, notifyMinBrokerIdChanged,
	// orderMessageEnable and scanNotActiveBrokerInterval. See BrokerConfig.UpdatableKeys.
	UpdatableKeys []string

	// ACL turns on access control. Any client may then look up a route, and only admin accounts
	// may register brokers or change anything.
	//
	// A route still shows a peer without an account the names and addresses of the topic's brokers, and
	// its queue counts.
	ACL *acl.Config
	// Credentials sign the notices of NotifyMinBrokerID [the first admin account of ACL].
	Credentials acl.Credentials

	Transport Transport
	Timings   Timings
	Logger    *slog.Logger // nil = silent
	OnEvent   func(Event)  // nil = none
}

// check fills in the defaults, and reports all violations.
func (cfg *NameServerConfig) check() error {
	cfg.Name = cmp.Or(cfg.Name, "ns-0")
	p := configErrors{what: "NameServerConfig"}
	cfg.Timings.validate(&p)
	checkAddr(&p, "Addr", cfg.Addr)
	absolute(&p, "Dir", &cfg.Dir)
	cfg.UpdatableKeys = checkUpdatable(&p, cfg.UpdatableKeys, namesrv.UpdatableKeys())
	cfg.ACL = checkAccess(&p, cfg.ACL, &cfg.Credentials, cfg.NotifyMinBrokerID)
	if cfg.Transport == nil {
		p.add("Transport is nil: use pocketmq.InMemory() or pocketmq.TCP(host)")
	}
	return p.err()
}
