package fault

import (
	"maps"
	"slices"
	"time"

	"github.com/pocketmq/pocketmq/message"
)

// Isolation explains the latest isolation of a broker, which may have ended.
type Isolation struct {
	Broker       string
	Latency      time.Duration // of the attempt that began or last extended it
	Failed       bool          // that attempt failed, so it counted as Config.IsolationLatency
	Threshold    time.Duration // the entry of Config.LatencyMax that applied
	Since, Until time.Time
	// Avoided is false after Until, and while Config.MaxIsolated gives the broker traffic anyway.
	// That limit is applied here to all brokers in the table, as if they were one route.
	Avoided bool
}

// Isolations returns an entry for each broker that was ever isolated, sorted by broker.
func (t *Tracker) Isolations(now time.Time) (list []Isolation) {
	if !t.cfg.Enabled {
		return nil
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	var route []message.Queue
	for _, broker := range slices.Sorted(maps.Keys(t.table)) {
		route = append(route, message.Queue{BrokerName: broker})
	}
	spared := t.beyondLimitLocked(nil, route, now)
	for _, q := range route {
		if w := t.table[q.BrokerName].isolated; w != nil {
			threshold := t.cfg.LatencyMax[t.cfg.rule(t.cfg.counted(w.latency, w.failed))]
			avoided := now.Before(w.until) && !hasBroker(spared, q.BrokerName)
			list = append(list, Isolation{q.BrokerName, w.latency, w.failed, threshold, w.since, w.until, avoided})
		}
	}
	return list
}

// Config returns a copy of the Tracker's configuration, with the defaults filled in.
func (t *Tracker) Config() Config {
	cfg := t.cfg
	cfg.LatencyMax, cfg.NotAvailable = slices.Clone(cfg.LatencyMax), slices.Clone(cfg.NotAvailable)
	return cfg
}
