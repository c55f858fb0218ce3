package routetable

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/pocketmq/pocketmq/protocol"
)

// Table is the state of one name server. It is safe for concurrent use and does not block.
// Methods return copies.
type Table struct {
	// Exclusive refuses a broker with the name and ID of a connected one. Set it before the first call.
	Exclusive bool

	view view // read by Route, written under mu

	mu       sync.RWMutex                      // guards everything below
	topics   map[string]map[string]topicQueues // topic -> broker name -> queues; no empty inner maps
	brokers  map[string]*group                 // broker name -> group
	clusters map[string]map[string]struct{}    // cluster -> broker names; no empty inner maps
	live     map[brokerKey]*entry
	filters  map[brokerKey][]string // filter servers; no empty slices
	shares   int                    // (topic, broker group) pairs
	limits   limits
}

// group is a broker group. It has no addresses if its first registration was refused.
type group struct {
	cluster string
	zone    string           // of its last registration; "" = none
	addrs   map[int64]string // broker id -> address
}

func (g *group) data(name string) protocol.BrokerData {
	return protocol.BrokerData{Cluster: g.cluster, BrokerName: name, Addrs: maps.Clone(g.addrs), Zone: g.zone}
}

// brokerKey identifies a running broker.
type brokerKey struct{ cluster, addr string }

// entry is a live broker. Java: BrokerLiveInfo.
type entry struct {
	name    string
	id      int64
	last    time.Time // last contact
	timeout time.Duration
	version protocol.DataVersion
	conn    uint64
	haAddr  string
}

func New() *Table {
	return &Table{
		view:     view{compacted: make(map[string]bool), routes: make(map[string][]protocol.QueueData), groups: make(map[string]*groupView)},
		topics:   make(map[string]map[string]topicQueues),
		brokers:  make(map[string]*group),
		clusters: make(map[string]map[string]struct{}),
		live:     make(map[brokerKey]*entry),
		filters:  make(map[brokerKey][]string),
		limits:   defaultLimits(),
	}
}

// Change describes a call's effects, for the caller to announce.
type Change struct {
	Registered bool      // a broker is new or has a new address
	Topics     []string  // topics whose route changed, sorted; nil = none
	Min        *MinID    // nil if the lowest ID and its address are unchanged
	Replaced   []Expired // brokers of other groups that had the address
	// Displaced is the address of a connected broker with the same name, ID and state version. It
	// has lost its place in the routes.
	Displaced string
}

// Expired is a broker removed after a timeout or disconnect.
type Expired struct {
	BrokerName string
	ID         int64
	Addr       string
	Topics     []string // topics whose route changed, sorted
	Min        *MinID   // nil if the lowest ID is unchanged or the group is gone
}

// Live is one live broker.
type Live struct {
	Name string
	ID   int64
	Addr string
	Age  time.Duration // since the last contact
}

// ClusterInfo lists all broker groups by name, including those without addresses.
// Java: RouteInfoManager.getAllClusterInfo.
func (t *Table) ClusterInfo() []protocol.BrokerData {
	t.mu.RLock()
	defer t.mu.RUnlock()
	info := make([]protocol.BrokerData, 0, len(t.brokers))
	for _, name := range slices.Sorted(maps.Keys(t.brokers)) {
		info = append(info, t.brokers[name].data(name))
	}
	return info
}

// Members returns a copy of a broker group's addresses by ID, empty if it is unknown.
// Java: RouteInfoManager.getBrokerMemberGroup.
func (t *Table) Members(brokerName string) map[int64]string {
	t.mu.RLock()
	defer t.mu.RUnlock()
	addrs := make(map[int64]string)
	if g := t.brokers[brokerName]; g != nil {
		maps.Copy(addrs, g.addrs)
	}
	return addrs
}

// Live lists the live brokers, sorted by name and ID.
func (t *Table) Live(now time.Time) []Live {
	t.mu.RLock()
	defer t.mu.RUnlock()
	var live []Live
	for at, e := range t.live {
		if g := t.brokers[e.name]; g == nil || g.addrs[e.id] != at.addr {
			continue // a former address
		}
		live = append(live, Live{Name: e.name, ID: e.id, Addr: at.addr, Age: now.Sub(e.last)})
	}
	slices.SortFunc(live, func(a, b Live) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.ID, b.ID), cmp.Compare(a.Addr, b.Addr))
	})
	return live
}
