package routetable

import (
	"maps"
	"slices"
	"strings"

	"github.com/pocketmq/pocketmq/protocol"
)

// topicQueues are a topic's queues on one broker group, as routes show them.
type topicQueues struct {
	protocol.QueueData
	registered protocol.Perm // Perm before WipeWritePerm
	compacted  bool
}

func registeredQueues(q protocol.QueueData) topicQueues {
	q = bounded(q)
	return topicQueues{QueueData: q, registered: q.Perm}
}

// Topics lists all topics, sorted. Java: RouteInfoManager.getAllTopicList.
func (t *Table) Topics() []string {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return slices.Sorted(maps.Keys(t.topics))
}

// HasTopic reports whether a topic is known.
func (t *Table) HasTopic(name string) bool {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return len(t.topics[name]) > 0
}

// HasShare reports whether a topic has queues on a broker group.
func (t *Table) HasShare(topic, brokerName string) bool {
	t.mu.RLock()
	defer t.mu.RUnlock()
	_, ok := t.topics[topic][brokerName]
	return ok
}

// TopicsOf lists the topics with queues in a cluster, sorted. An unknown cluster has none.
// Java: RouteInfoManager.getTopicsByCluster.
func (t *Table) TopicsOf(cluster string) []string {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.selectLocked(func(shares map[string]topicQueues) bool {
		for name := range t.clusters[cluster] {
			if _, ok := shares[name]; ok {
				return true
			}
		}
		return false
	})
}

// UnitTopics lists the topics with the given unit flags on their first broker in name
// order, sorted. Java: RouteInfoManager.getUnitTopics, getHasUnitSubTopicList,
// getHasUnitSubUnUnitTopicList.
func (t *Table) UnitTopics(which protocol.UnitTopics) []string {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.selectLocked(func(shares map[string]topicQueues) bool {
		flag := shares[slices.Min(slices.Collect(maps.Keys(shares)))].SysFlag
		unit, subscribed := flag&protocol.SysFlagUnit != 0, flag&protocol.SysFlagUnitSubscribed != 0
		switch which {
		case protocol.UnitTopicsSubscribed:
			return subscribed
		case protocol.UnitTopicsForeign:
			return subscribed && !unit
		}
		return unit
	})
}

// selectLocked lists the topics whose queues satisfy f, sorted.
func (t *Table) selectLocked(f func(shares map[string]topicQueues) bool) []string {
	var topics []string
	for name, shares := range t.topics {
		if f(shares) {
			topics = append(topics, name)
		}
	}
	slices.Sort(topics)
	return topics
}

// SystemTopics lists the cluster and broker names, which are also topics, sorted. broker
// is the address that lists the other system topics: the first group's lowest ID, or "".
// Java: RouteInfoManager.getSystemTopicList.
func (t *Table) SystemTopics() (topics []string, broker string) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	for cluster, names := range t.clusters {
		topics = append(topics, cluster)
		topics = slices.AppendSeq(topics, maps.Keys(names))
	}
	slices.Sort(topics)
	for _, name := range slices.Sorted(maps.Keys(t.brokers)) {
		if addrs := t.brokers[name].addrs; len(addrs) > 0 {
			broker = addrs[slices.Min(slices.Collect(maps.Keys(addrs)))]
			break
		}
	}
	return slices.Compact(topics), broker
}

// RegisterTopic adds a route for a topic that no broker has registered. It does nothing if
// the topic is known, queues is empty or names an unknown broker, or the table is full.
// The last entry for a broker wins. Java: RouteInfoManager.registerTopic.
func (t *Table) RegisterTopic(name string, queues []protocol.QueueData) Change {
	t.mu.Lock()
	defer t.mu.Unlock()
	if name == "" || len(queues) == 0 || t.topics[name] != nil || t.shares+len(queues) > t.limits.shares {
		return Change{}
	}
	shares := make(map[string]topicQueues)
	for _, q := range queues {
		if t.brokers[q.BrokerName] == nil {
			return Change{}
		}
		shares[q.BrokerName] = registeredQueues(q)
	}
	t.topics[name] = shares
	t.shares += len(shares)
	t.publishLocked(name)
	return Change{Topics: []string{name}}
}

// DeleteTopic removes a topic's route for one cluster, or all if cluster is "", and
// reports whether it changed. A broker that still has the topic restores the route when
// its topics change or it next registers in full. Java: RouteInfoManager.deleteTopic.
func (t *Table) DeleteTopic(name, cluster string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	shares := t.topics[name]
	before := len(shares)
	if cluster == "" {
		clear(shares)
	}
	for broker := range t.clusters[cluster] {
		delete(shares, broker)
	}
	if len(shares) == 0 {
		delete(t.topics, name)
	}
	t.shares -= before - len(shares)
	t.publishLocked(name)
	return len(shares) != before
}

// pruneLocked removes a broker group from the routes of all topics but the kept ones, and returns
// those topics. Java: deleteTopicWithBrokerRegistration, which cannot tell a partial registration.
func (t *Table) pruneLocked(brokerName string, kept []protocol.TopicConfig) (removed []string) {
	isKept := make(map[string]bool, len(kept))
	for _, topic := range kept {
		isKept[topic.Name] = true
	}
	for name, shares := range t.topics {
		_, routed := shares[brokerName]
		if !routed || isKept[name] {
			continue
		}
		delete(shares, brokerName)
		t.shares--
		if len(shares) == 0 {
			delete(t.topics, name)
		}
		removed = append(removed, name)
	}
	return removed
}

// WipeWritePerm removes the write permission from a broker group's topics and returns
// their count. A topic regains it when the broker registers it with a new data version.
// Java: RouteInfoManager.wipeWritePermOfBrokerByLock.
func (t *Table) WipeWritePerm(brokerName string) (topics int, c Change) {
	return t.permit(brokerName, func(p protocol.Perm) protocol.Perm { return p &^ protocol.PermWrite })
}

// AddWritePerm restores the registered permissions of a broker group's topics, and returns
// their count. Java: RouteInfoManager.addWritePermOfBrokerByLock.
//
// Differs: RocketMQ sets read and write on all, which opens read-only topics and stops the
// automatic creation of topics there.
func (t *Table) AddWritePerm(brokerName string) (topics int, c Change) {
	return t.permit(brokerName, func(p protocol.Perm) protocol.Perm { return p })
}

func (t *Table) permit(brokerName string, perm func(protocol.Perm) protocol.Perm) (topics int, c Change) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for name, shares := range t.topics {
		share, ok := shares[brokerName]
		if !ok {
			continue
		}
		topics++
		if p := perm(share.registered); p != share.Perm {
			share.Perm = p
			shares[brokerName] = share
			c.Topics = append(c.Topics, name)
		}
	}
	slices.Sort(c.Topics)
	t.publishLocked(c.Topics...)
	return topics, c
}

// InZone removes broker groups in other zones from a route, with their queues and filter
// servers, unless they have no master. Java: ZoneRouteRPCHook.
func InZone(r protocol.TopicRoute, zone string) protocol.TopicRoute {
	elsewhere := make(map[string]bool)
	r.Brokers = slices.DeleteFunc(r.Brokers, func(b protocol.BrokerData) bool {
		if _, master := b.Addrs[protocol.MasterID]; !master || strings.EqualFold(b.Zone, zone) {
			return false
		}
		elsewhere[b.BrokerName] = true
		for _, addr := range b.Addrs {
			delete(r.FilterServers, addr)
		}
		return true
	})
	r.Queues = slices.DeleteFunc(r.Queues, func(q protocol.QueueData) bool { return elsewhere[q.BrokerName] })
	return r
}

// topicsOfLocked lists the topics with queues on a broker group, sorted.
func (t *Table) topicsOfLocked(brokerName string) []string {
	return t.selectLocked(func(shares map[string]topicQueues) bool {
		_, ok := shares[brokerName]
		return ok
	})
}
