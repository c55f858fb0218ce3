package routetable

import (
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/pocketmq/pocketmq/protocol"
)

// Register records a broker's registration on connection conn. r may list all topics or
// only changed ones: omitted topics are kept. Only a master's topics are used, and known
// ones are replaced only if the data version changed. A slave gets its master's addresses.
// The same address under another ID or broker group is removed. r is not retained. HeartbeatTimeout 0
// means DefaultTimeout. Java: RouteInfoManager.registerBroker.
//
// Errors (*protocol.Error):
//   - SystemError if the cluster, name or address is empty, or a limit is exceeded.
//   - IllegalOperation: see Exclusive.
//   - SystemError if an unknown broker ID has exactly one topic, because only that topic
//     would be routable. The broker must register all its topics first.
//   - ServiceNotAvailable if a live broker with a later state version has the ID, so that
//     a replaced master finds out. Differs: RocketMQ ignores the registration and reports
//     success.
func (t *Table) Register(now time.Time, conn uint64, r *protocol.RegisterBrokerRequest) (*protocol.RegisterBrokerResponse, Change, error) {
	if r.Cluster == "" || r.BrokerName == "" || r.Addr == "" {
		return nil, Change{}, protocol.Errorf(protocol.SystemError,
			"register broker failed: cluster %q, broker %q and address %q must not be empty", r.Cluster, r.BrokerName, r.Addr)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	at := brokerKey{r.Cluster, r.Addr}
	if err := t.checkLimitsLocked(at, r); err != nil {
		return nil, Change{}, err
	}
	if g := t.brokers[r.BrokerName]; t.Exclusive && g != nil && g.addrs[r.BrokerID] != r.Addr {
		if e := t.live[brokerKey{g.cluster, g.addrs[r.BrokerID]}]; e != nil && e.conn != conn {
			return nil, Change{}, protocol.Errorf(protocol.IllegalOperation, "register broker failed: %s id %d is connected from %s; %s",
				r.BrokerName, r.BrokerID, g.addrs[r.BrokerID], DistinctNames)
		}
	}
	defer t.publishGroupLocked(r.BrokerName) // even on an error
	var c Change
	if e := t.live[at]; e == nil || e.name != r.BrokerName {
		c.Replaced = t.dropLocked(func(at brokerKey, e *entry) bool { return at.addr == r.Addr && e.name != r.BrokerName })
	}

	names := t.clusters[r.Cluster]
	if names == nil {
		names = make(map[string]struct{})
		t.clusters[r.Cluster] = names
	}
	names[r.BrokerName] = struct{}{}
	g := t.brokers[r.BrokerName]
	first := g == nil
	if first {
		g = &group{cluster: r.Cluster, addrs: make(map[int64]string)}
		t.brokers[r.BrokerName] = g
	}

	before := t.minLocked(r.BrokerName)
	rezoned := g.zone != r.Zone
	g.zone = r.Zone

	old, known := g.addrs[r.BrokerID]
	if !known && len(r.Topics) == 1 {
		// As in RocketMQ, the group stays without an address.
		return nil, c, protocol.Errorf(protocol.SystemError,
			"register broker failed: broker %s id %d is not known here and brings only topic %q; register all of its topics first",
			r.BrokerName, r.BrokerID, r.Topics[0].Name)
	}
	// A slave that became the master keeps one entry.
	moved := false
	for id, addr := range g.addrs {
		if addr == r.Addr && id != r.BrokerID {
			delete(g.addrs, id)
			moved = true
		}
	}
	if known && old != r.Addr {
		// Two brokers claim the id: the one with the newer state keeps it.
		if e := t.live[brokerKey{r.Cluster, old}]; e != nil && e.version.StateVersion > r.Version.StateVersion {
			delete(t.live, at)
			delete(t.filters, at)
			if moved || rezoned {
				c.Topics = t.topicsOfLocked(r.BrokerName)
			}
			return nil, c, protocol.Errorf(protocol.ServiceNotAvailable,
				"register broker failed: id %d of %s is that of %s, whose state is %d, and later than that of %s, which is %d: it has taken over",
				r.BrokerID, r.BrokerName, old, e.version.StateVersion, r.Addr, r.Version.StateVersion)
		} else if e != nil && e.conn != conn && e.version.StateVersion == r.Version.StateVersion {
			if mayBeElection := moved || r.BrokerID != protocol.MasterID && r.Version.StateVersion > 0; !mayBeElection { // two members swap IDs then
				c.Displaced = old
			}
		}
	}
	g.addrs[r.BrokerID] = r.Addr
	first = first || !known
	c.Registered = old != r.Addr

	changed := make(map[string]struct{})
	if r.BrokerID == protocol.MasterID {
		e := t.live[at]
		stale := first || e == nil || e.version != r.Version
		for _, topic := range r.Topics {
			if topic.Name != "" && t.applyLocked(r.BrokerName, topic, stale) {
				changed[topic.Name] = struct{}{}
			}
		}
		overtaken := e != nil && e.version.Counter > r.Version.Counter // by a registration with newer topics
		if r.AllTopics && !overtaken {
			for _, name := range t.pruneLocked(r.BrokerName, r.Topics) {
				changed[name] = struct{}{}
			}
		}
	}
	if c.Registered || moved || rezoned { // addresses and zone are part of every route
		for _, name := range t.topicsOfLocked(r.BrokerName) {
			changed[name] = struct{}{}
		}
	}
	if len(changed) > 0 {
		c.Topics = slices.Sorted(maps.Keys(changed))
		t.publishGroupLocked(r.BrokerName) // before topics refer to it
		t.publishLocked(c.Topics...)
	}

	timeout := r.HeartbeatTimeout
	if timeout <= 0 {
		timeout = DefaultTimeout
	}
	t.live[at] = &entry{
		name: r.BrokerName, id: r.BrokerID, last: now, timeout: timeout,
		version: r.Version, conn: conn, haAddr: r.HAAddr,
	}
	if len(r.FilterServers) > 0 {
		t.filters[at] = slices.Clone(r.FilterServers)
	} else {
		delete(t.filters, at)
	}

	if after := t.minLocked(r.BrokerName); after.ID < before.ID || after.ID == before.ID && after != before {
		c.Min = t.minIDNoticeLocked(after, after.Addr)
	}
	resp := &protocol.RegisterBrokerResponse{}
	if r.BrokerID != protocol.MasterID {
		if master, ok := g.addrs[protocol.MasterID]; ok {
			if e := t.live[brokerKey{r.Cluster, master}]; e != nil {
				resp.MasterAddr, resp.HAAddr = master, e.haAddr
			}
		}
	}
	return resp, c, nil
}

// applyLocked sets a topic's queues on a broker group if they are unknown or stale, and
// reports whether the route changed.
func (t *Table) applyLocked(brokerName string, topic protocol.TopicConfig, stale bool) bool {
	shares := t.topics[topic.Name]
	old, known := shares[brokerName]
	if known && !stale {
		return false
	}
	share := registeredQueues(protocol.QueueData{
		BrokerName: brokerName, ReadQueues: topic.ReadQueues, WriteQueues: topic.WriteQueues,
		Perm: topic.Perm, SysFlag: topic.SysFlag,
	})
	share.compacted = strings.Contains(string(topic.Attributes), `"cleanup.policy":"COMPACTION"`)
	if shares == nil {
		shares = make(map[string]topicQueues)
		t.topics[topic.Name] = shares
	}
	if !known {
		t.shares++
	}
	shares[brokerName] = share
	return !known || old.QueueData != share.QueueData || old.compacted != share.compacted
}

// DistinctNames is the remedy for two brokers that claim one place in the routes.
const DistinctNames = "give each broker its own brokerName or brokerId"
