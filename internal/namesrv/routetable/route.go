package routetable

import (
	"maps"
	"slices"
	"sync"

	"github.com/pocketmq/pocketmq/protocol"
)

// view is what lookups read. It has its own lock, so that they wait only while a change
// is published, not while it is computed.
type view struct {
	mu        sync.RWMutex                    // guards the maps; taken after Table.mu
	routes    map[string][]protocol.QueueData // by topic; the slices are immutable
	groups    map[string]*groupView           // by broker name
	compacted map[string]bool                 // by topic; no false values
}

// groupView is a broker group as it appears in routes. It is immutable.
type groupView struct {
	data    protocol.BrokerData
	filters map[string][]string // filter servers by address; nil = none
}

// publishLocked makes the topics' current queues visible to Route, all at once. Publish a
// new broker group first, or its queues have no address.
func (t *Table) publishLocked(topics ...string) {
	routes := make([][]protocol.QueueData, len(topics))
	for i, topic := range topics {
		shares := t.topics[topic]
		routes[i] = make([]protocol.QueueData, 0, len(shares))
		for _, name := range slices.Sorted(maps.Keys(shares)) {
			routes[i] = append(routes[i], shares[name].QueueData)
		}
	}
	t.view.mu.Lock()
	defer t.view.mu.Unlock()
	for i, topic := range topics {
		delete(t.view.compacted, topic)
		for _, share := range t.topics[topic] {
			if share.compacted {
				t.view.compacted[topic] = true
			}
		}
		if len(routes[i]) == 0 {
			delete(t.view.routes, topic)
		} else {
			t.view.routes[topic] = routes[i]
		}
	}
}

// publishGroupLocked is publishLocked for a broker group.
func (t *Table) publishGroupLocked(name string) {
	t.view.mu.Lock()
	defer t.view.mu.Unlock()
	g := t.brokers[name]
	if g == nil || len(g.addrs) == 0 {
		delete(t.view.groups, name)
		return
	}
	s := &groupView{data: g.data(name)}
	for _, addr := range g.addrs {
		if filters := t.filters[brokerKey{g.cluster, addr}]; len(filters) > 0 {
			if s.filters == nil {
				s.filters = make(map[string][]string)
			}
			s.filters[addr] = filters
		}
	}
	t.view.groups[name] = s
}

// Route returns a topic's queues and its broker groups that have members. If either is
// missing it returns false, which clients see as TopicNotExist. It sees all topics of a
// concurrent registration or none. Java: RouteInfoManager.pickupTopicRouteData.
func (t *Table) Route(topic string) (protocol.TopicRoute, bool) {
	t.view.mu.RLock()
	defer t.view.mu.RUnlock()
	queues, ok := t.view.routes[topic]
	if !ok {
		return protocol.TopicRoute{}, false
	}
	route := protocol.TopicRoute{Queues: slices.Clone(queues)}
	route.Brokers = make([]protocol.BrokerData, 0, len(route.Queues))
	for i := range route.Queues {
		g, ok := t.view.groups[route.Queues[i].BrokerName]
		if !ok {
			continue
		}
		data := g.data
		data.Addrs = maps.Clone(data.Addrs)
		route.Brokers = append(route.Brokers, data)
		for addr, filters := range g.filters {
			if route.FilterServers == nil {
				route.FilterServers = make(map[string][]string)
			}
			route.FilterServers[addr] = slices.Clone(filters)
		}
	}
	if len(route.Brokers) == 0 {
		return protocol.TopicRoute{}, false
	}
	return route, true
}
