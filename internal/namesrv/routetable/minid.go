package routetable

import (
	"math"
	"slices"
)

// MinID reports that a broker group's lowest ID, or its address, has changed.
// Java: RouteInfoManager.notifyMinBrokerIdChanged.
//
// Differs: RocketMQ reports only ID changes, and reports a departure only in groups with
// an acting master.
type MinID struct {
	BrokerName   string
	ID           int64
	Addr, HAAddr string
	Offline      string   // address of the broker that left; "" if one joined
	Tell         []string // addresses to notify, sorted
}

// minEntry is the member of a group with the smallest id.
type minEntry struct {
	name         string
	ID           int64
	Addr, haAddr string
}

// minLocked returns a group's minEntry. An empty group has ID math.MaxInt64.
func (t *Table) minLocked(name string) minEntry {
	m := minEntry{name: name, ID: math.MaxInt64}
	g := t.brokers[name]
	if g == nil {
		return m
	}
	for id, addr := range g.addrs {
		if id < m.ID {
			m.ID, m.Addr = id, addr
		}
	}
	if e := t.live[brokerKey{g.cluster, m.Addr}]; e != nil {
		m.haAddr = e.haAddr
	}
	return m
}

// minIDNoticeLocked returns the notification for a group's brokers except the one at
// address but, or nil if there are none.
func (t *Table) minIDNoticeLocked(m minEntry, but string) *MinID {
	var tell []string
	if g := t.brokers[m.name]; g != nil {
		for _, addr := range g.addrs {
			if addr != but {
				tell = append(tell, addr)
			}
		}
	}
	if len(tell) == 0 {
		return nil
	}
	slices.Sort(tell)
	return &MinID{BrokerName: m.name, ID: m.ID, Addr: m.Addr, HAAddr: m.haAddr, Tell: tell}
}
