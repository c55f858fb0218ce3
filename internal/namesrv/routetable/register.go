package routetable

import (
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
	if err := t.checkExclusiveLocked(conn, r); err != nil {
		return nil, Change{}, err
	}
	defer t.publishGroupLocked(r.BrokerName) // even on an error

	c := Change{Replaced: t.claimAddrLocked(at, r.BrokerName)}
	g := t.ensureGroupLocked(r)
	lowest := t.minLocked(r.BrokerName)
	claimed, err := t.claimIDLocked(g, conn, r)
	if claimed.changesAllRoutes() {
		c.Topics = t.topicsOfLocked(r.BrokerName)
	}
	if err != nil {
		return nil, c, err
	}
	c.Registered, c.Displaced = claimed.newAddr, claimed.displaced

	if r.BrokerID == protocol.MasterID {
		c.Topics = append(c.Topics, t.applyTopicsLocked(at, r, claimed.newID)...)
		slices.Sort(c.Topics)
		c.Topics = slices.Compact(c.Topics)
	}
	if len(c.Topics) > 0 {
		t.publishGroupLocked(r.BrokerName) // before topics refer to it
		t.publishLocked(c.Topics...)
	}

	t.recordLiveLocked(now, at, conn, r)
	c.Min = t.joinNoticeLocked(lowest)
	return t.responseLocked(g, r), c, nil
}

// checkExclusiveLocked enforces Table.Exclusive.
func (t *Table) checkExclusiveLocked(conn uint64, r *protocol.RegisterBrokerRequest) error {
	g := t.brokers[r.BrokerName]
	if !t.Exclusive || g == nil || g.addrs[r.BrokerID] == r.Addr {
		return nil
	}
	addr := g.addrs[r.BrokerID]
	if holder := t.live[brokerKey{g.cluster, addr}]; holder != nil && holder.conn != conn {
		return protocol.Errorf(protocol.IllegalOperation, "register broker failed: %s id %d is connected from %s; %s",
			r.BrokerName, r.BrokerID, addr, DistinctNames)
	}
	return nil
}

// claimAddrLocked removes and returns the brokers of other broker groups that had the address.
func (t *Table) claimAddrLocked(at brokerKey, brokerName string) []Expired {
	if e := t.live[at]; e != nil && e.name == brokerName {
		return nil
	}
	return t.dropLocked(func(other brokerKey, e *entry) bool { return other.addr == at.addr && e.name != brokerName })
}

// ensureGroupLocked returns the broker's group. It creates the group and its cluster if necessary.
func (t *Table) ensureGroupLocked(r *protocol.RegisterBrokerRequest) *group {
	if t.clusters[r.Cluster] == nil {
		t.clusters[r.Cluster] = make(map[string]struct{})
	}
	t.clusters[r.Cluster][r.BrokerName] = struct{}{}
	if t.brokers[r.BrokerName] == nil {
		t.brokers[r.BrokerName] = &group{cluster: r.Cluster, addrs: make(map[int64]string)}
	}
	return t.brokers[r.BrokerName]
}

// claim is what claimIDLocked has changed in a broker group.
type claim struct {
	newID     bool // the group did not have the ID
	newAddr   bool // the ID had another address, or none
	newZone   bool
	moved     bool   // the address had another ID
	displaced string // see Change.Displaced
}

// changesAllRoutes reports whether the group's addresses or zone changed. They are part of the
// route of each of its topics.
func (c claim) changesAllRoutes() bool { return c.newAddr || c.newZone || c.moved }

// claimIDLocked enters the broker's address under its ID. A refused claim may change the group too.
func (t *Table) claimIDLocked(g *group, conn uint64, r *protocol.RegisterBrokerRequest) (claim, error) {
	old, known := g.addrs[r.BrokerID]
	c := claim{newZone: g.zone != r.Zone}
	g.zone = r.Zone
	if !known && len(r.Topics) == 1 {
		// As in RocketMQ, the group stays without an address.
		return claim{}, protocol.Errorf(protocol.SystemError,
			"register broker failed: broker %s id %d is unknown and registers only topic %q; register all of its topics first",
			r.BrokerName, r.BrokerID, r.Topics[0].Name)
	}
	// A slave that became the master keeps one entry.
	for id, addr := range g.addrs {
		if addr == r.Addr && id != r.BrokerID {
			delete(g.addrs, id)
			c.moved = true
		}
	}
	// If two live brokers claim the ID, the one with the newer state keeps it.
	if holder := t.live[brokerKey{r.Cluster, old}]; known && old != r.Addr && holder != nil {
		if holder.version.StateVersion > r.Version.StateVersion {
			at := brokerKey{r.Cluster, r.Addr}
			delete(t.live, at)
			delete(t.filters, at)
			return c, protocol.Errorf(protocol.ServiceNotAvailable,
				"register broker failed: id %d of %s belongs to %s with state version %d, which has replaced %s with state version %d",
				r.BrokerID, r.BrokerName, old, holder.version.StateVersion, r.Addr, r.Version.StateVersion)
		}
		mayBeElection := c.moved || r.BrokerID != protocol.MasterID && r.Version.StateVersion > 0 // two replicas swap IDs then
		if holder.conn != conn && holder.version.StateVersion == r.Version.StateVersion && !mayBeElection {
			c.displaced = old
		}
	}
	g.addrs[r.BrokerID] = r.Addr
	c.newID = !known
	c.newAddr = old != r.Addr
	return c, nil
}

// applyTopicsLocked stores a master's topics, and returns those whose route changed. It compares
// r with the broker's previous registration, so it must precede recordLiveLocked.
func (t *Table) applyTopicsLocked(at brokerKey, r *protocol.RegisterBrokerRequest, newID bool) (changed []string) {
	previous := t.live[at]
	stale := newID || previous == nil || previous.version != r.Version
	for _, topic := range r.Topics {
		if topic.Name != "" && t.applyLocked(r.BrokerName, topic, stale) {
			changed = append(changed, topic.Name)
		}
	}
	overtaken := previous != nil && previous.version.Counter > r.Version.Counter // by a registration with newer topics
	if r.AllTopics && !overtaken {
		changed = append(changed, t.pruneLocked(r.BrokerName, r.Topics)...)
	}
	return changed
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

// recordLiveLocked restarts the broker's heartbeat timeout, and stores its connection and filter servers.
func (t *Table) recordLiveLocked(now time.Time, at brokerKey, conn uint64, r *protocol.RegisterBrokerRequest) {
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
}

// joinNoticeLocked returns the notification for a broker group whose lowest ID has decreased or has
// new addresses, or nil.
func (t *Table) joinNoticeLocked(before minEntry) *MinID {
	after := t.minLocked(before.name)
	if after.ID > before.ID || after == before {
		return nil
	}
	return t.minIDNoticeLocked(after, after.Addr)
}

// responseLocked gives a slave the addresses of its master, if that is live.
func (t *Table) responseLocked(g *group, r *protocol.RegisterBrokerRequest) *protocol.RegisterBrokerResponse {
	resp := &protocol.RegisterBrokerResponse{}
	if master, ok := g.addrs[protocol.MasterID]; ok && r.BrokerID != protocol.MasterID {
		if e := t.live[brokerKey{r.Cluster, master}]; e != nil {
			resp.MasterAddr, resp.HAAddr = master, e.haAddr
		}
	}
	return resp
}

// DistinctNames is the remedy for two brokers that claim one place in the routes.
const DistinctNames = "give each broker its own brokerName or brokerId"
