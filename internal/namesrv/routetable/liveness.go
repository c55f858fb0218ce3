package routetable

import (
	"cmp"
	"slices"
	"time"

	"github.com/pocketmq/pocketmq/protocol"
)

// DefaultTimeout is the heartbeat timeout of a broker that sets none.
// Java: RouteInfoManager.DEFAULT_BROKER_CHANNEL_EXPIRED_TIME.
const DefaultTimeout = 120 * time.Second

// Heartbeat keeps a broker alive. It returns false for an unknown broker, which must
// register. Java: RouteInfoManager.updateBrokerInfoUpdateTimestamp.
func (t *Table) Heartbeat(now time.Time, r *protocol.BrokerHeartbeatRequest) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	e := t.live[brokerKey{r.Cluster, r.Addr}]
	if e == nil {
		return false
	}
	e.last = now
	return true
}

// DataVersion compares r's version with the registered one, and counts as a heartbeat. An
// unknown broker gets Changed. Java: DefaultRequestProcessor.queryBrokerTopicConfig.
func (t *Table) DataVersion(now time.Time, r *protocol.QueryDataVersionRequest) protocol.QueryDataVersionResponse {
	t.mu.Lock()
	defer t.mu.Unlock()
	e := t.live[brokerKey{r.Cluster, r.Addr}]
	if e == nil {
		return protocol.QueryDataVersionResponse{Changed: true}
	}
	e.last = now
	return protocol.QueryDataVersionResponse{Changed: e.version != r.Version, Version: e.version}
}

// Expire removes the brokers whose last contact is strictly older than their timeout, and
// returns them sorted by name and ID. Java: RouteInfoManager.scanNotActiveBroker.
//
// Differs: RocketMQ never removes the entry of a broker's former address.
func (t *Table) Expire(now time.Time) []Expired {
	return t.drop(func(_ brokerKey, e *entry) bool { return e.last.Add(e.timeout).Before(now) })
}

// ConnClosed removes the brokers whose latest registration used conn, and returns them
// sorted by name and ID. Java: RouteInfoManager.onChannelDestroy.
func (t *Table) ConnClosed(conn uint64) []Expired {
	return t.drop(func(_ brokerKey, e *entry) bool { return e.conn == conn })
}

// Unregister removes a broker from the routes. It ignores a request whose address is not
// the one registered for its name and ID, which is from an earlier incarnation.
// Java: RouteInfoManager.unRegisterBroker.
//
// Differs: RocketMQ does not compare the ID, so a slave's late request can remove it after
// it has become master.
func (t *Table) Unregister(r *protocol.UnregisterBrokerRequest) Change {
	t.mu.Lock()
	defer t.mu.Unlock()
	topics, low, _ := t.removeLocked(brokerKey{r.Cluster, r.Addr}, r.BrokerName, r.BrokerID)
	return Change{Topics: topics, Min: low}
}

func (t *Table) drop(gone func(brokerKey, *entry) bool) []Expired {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.dropLocked(gone)
}

func (t *Table) dropLocked(gone func(brokerKey, *entry) bool) []Expired {
	var dropped []Expired
	for at, e := range t.live {
		if !gone(at, e) {
			continue
		}
		topics, low, removed := t.removeLocked(at, e.name, e.id)
		if removed {
			dropped = append(dropped, Expired{e.name, e.id, at.addr, topics, low})
		}
	}
	slices.SortFunc(dropped, func(a, b Expired) int {
		return cmp.Or(cmp.Compare(a.BrokerName, b.BrokerName), cmp.Compare(a.ID, b.ID))
	})
	return dropped
}

// removeLocked removes a broker, and its group if that is then empty. It returns the
// topics whose route changed, any change of the lowest ID, and whether the address was in
// the group.
func (t *Table) removeLocked(at brokerKey, name string, id int64) (topics []string, low *MinID, removed bool) {
	if e := t.live[at]; e != nil && e.name == name && e.id == id {
		delete(t.live, at)
		delete(t.filters, at)
	}
	g := t.brokers[name]
	if g == nil || g.addrs[id] != at.addr {
		return nil, nil, false
	}
	defer t.publishGroupLocked(name)
	topics = t.topicsOfLocked(name)
	delete(g.addrs, id)
	if len(g.addrs) > 0 {
		if m := t.minLocked(name); m.ID > id {
			low = t.minIDNoticeLocked(m, "")
			low.Offline = at.addr
		}
		return topics, low, true
	}
	t.forgetLocked(name)
	for _, topic := range topics {
		shares := t.topics[topic]
		delete(shares, name)
		t.shares--
		if len(shares) == 0 {
			delete(t.topics, topic)
		}
	}
	t.publishLocked(topics...)
	return topics, nil, true
}

// forgetLocked removes a broker group.
func (t *Table) forgetLocked(name string) {
	delete(t.brokers, name)
	for cluster, names := range t.clusters {
		delete(names, name)
		if len(names) == 0 {
			delete(t.clusters, cluster)
		}
	}
}
