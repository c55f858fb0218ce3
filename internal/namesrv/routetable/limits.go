package routetable

import (
	"github.com/pocketmq/pocketmq/protocol"
)

// MaxQueues limits a topic's queues on one broker, as our brokers do. Routes omit the
// rest.
const MaxQueues = 65535

// limits caps what untrusted clients can register. The defaults keep a table under 512
// MiB.
type limits struct {
	groups  int // broker groups
	live    int // live brokers
	shares  int // (topic, broker group) pairs
	filters int // filter servers of a broker
	text    int // bytes of a name or an address
}

func defaultLimits() limits {
	return limits{groups: 4096, live: 16_384, shares: 1 << 18, filters: 64, text: 255}
}

// bounded clamps untrusted queue counts, because clients enumerate the queues.
func bounded(q protocol.QueueData) protocol.QueueData {
	q.ReadQueues = min(max(q.ReadQueues, 0), MaxQueues)
	q.WriteQueues = min(max(q.WriteQueues, 0), MaxQueues)
	return q
}

// checkLimitsLocked checks that a registration fits. At the group limit it evicts groups
// without addresses, which nothing else removes.
func (t *Table) checkLimitsLocked(at brokerKey, r *protocol.RegisterBrokerRequest) error {
	refuse := func(format string, args ...any) error {
		return protocol.Errorf(protocol.SystemError, "register broker failed: "+format, args...)
	}
	texts := append([]string{r.Cluster, r.BrokerName, r.Addr, r.HAAddr, r.Zone}, r.FilterServers...)
	for _, topic := range r.Topics {
		texts = append(texts, topic.Name)
	}
	for _, text := range texts {
		if len(text) > t.limits.text {
			return refuse("a name or address has %d bytes, at most %d are allowed", len(text), t.limits.text)
		}
	}
	if len(r.FilterServers) > t.limits.filters {
		return refuse("%d filter servers, at most %d are allowed", len(r.FilterServers), t.limits.filters)
	}
	if t.live[at] == nil && len(t.live) >= t.limits.live {
		return refuse("there are %d brokers, at most %d are allowed", len(t.live), t.limits.live)
	}
	if t.brokers[r.BrokerName] == nil && len(t.brokers) >= t.limits.groups {
		for name, g := range t.brokers {
			if len(g.addrs) == 0 {
				t.forgetLocked(name)
			}
		}
		if len(t.brokers) >= t.limits.groups {
			return refuse("there are %d broker groups, at most %d are allowed", len(t.brokers), t.limits.groups)
		}
	}
	fresh := 0
	for _, topic := range r.Topics {
		if _, known := t.topics[topic.Name][r.BrokerName]; !known {
			fresh++
		}
	}
	if r.BrokerID == protocol.MasterID && t.shares+fresh > t.limits.shares {
		return refuse("the broker groups have %d topics in total, and %d more would exceed the limit of %d", t.shares, fresh, t.limits.shares)
	}
	return nil
}
