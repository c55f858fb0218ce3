package fault

import (
	"cmp"
	"slices"
	"strings"
	"sync"
	"time"
)

// detectInterval is the minimum time between two probes of a broker. Java:
// LatencyFaultToleranceImpl.detectInterval.
const detectInterval = 2 * time.Second

// Tracker is a producer's latency fault table. For each broker it records the latency of
// the last attempt, the end of its isolation, and whether it is reachable. The caller
// supplies the current time. It is safe for concurrent use. Java:
// LatencyFaultToleranceImpl with MQFaultStrategy.
type Tracker struct {
	cfg Config

	// mu guards what follows, including the records. No method takes it without cfg.Enabled.
	mu            sync.Mutex
	table         map[string]*record // by broker
	isolatedUntil time.Time          // no broker is isolated from then on
	turn          uint32             // round-robin position of PickAtLeastOne
}

// record is the state of one broker.
type record struct {
	latency     time.Duration
	unreachable bool
	isolated    *window // nil = never
	nextProbe   time.Time
}

// window is one isolation.
type window struct {
	since, until time.Time
	latency      time.Duration // of the attempt that set it
	failed       bool
}

// Item is one broker's row in a [Tracker].
type Item struct {
	Broker        string
	Latency       time.Duration // of the last attempt, even if it failed
	AvailableFrom time.Time     // end of the isolation; zero if it was never isolated
	Reachable     bool          // as last reported; see Tracker.Select
}

// NewTracker returns a Tracker with an empty table and a copy of cfg. If cfg fails
// [Config.Validate], the Tracker uses its valid parts.
func NewTracker(cfg Config) *Tracker {
	return &Tracker{cfg: cfg.withDefaults(), table: make(map[string]*record)}
}

// Report records the outcome of a send attempt to broker: its latency, and whether the
// broker is reachable. Set isolate if the attempt failed. The isolation time then follows
// from [Config.IsolationLatency] instead of latency. Report does nothing without
// [Config.Enabled]. Java: MQFaultStrategy.updateFaultItem.
func (t *Tracker) Report(broker string, latency time.Duration, isolate, reachable bool, now time.Time) {
	t.Observe(broker, latency, isolate, reachable, now)
}

// Observe is like [Tracker.Report], and also reports whether the attempt began an
// isolation, which ends at until. Extending an isolation does not count as beginning one.
// Among concurrent calls, only one begins it.
func (t *Tracker) Observe(broker string, latency time.Duration, isolate, reachable bool, now time.Time) (until time.Time, began bool) {
	if !t.cfg.Enabled {
		return time.Time{}, false
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	r := t.recordLocked(broker)
	r.latency = latency
	r.unreachable = !reachable

	d := t.cfg.isolation(t.cfg.counted(latency, isolate))
	if d == 0 {
		return time.Time{}, false
	}
	until = now.Add(d)
	if r.isolated != nil && !until.After(r.isolated.until) { // an isolation is never shortened
		return time.Time{}, false
	}
	began = r.available(now)
	r.isolated = &window{now, until, latency, isolate}
	if until.After(t.isolatedUntil) {
		t.isolatedUntil = until
	}
	return until, began
}

// recordLocked returns the broker's row, and creates it if necessary.
func (t *Tracker) recordLocked(broker string) *record {
	r := t.table[broker]
	if r == nil {
		r = new(record)
		t.table[broker] = r
	}
	return r
}

// SetReachable records whether broker is reachable, without changing its isolation. It does
// nothing without [Config.Enabled].
func (t *Tracker) SetReachable(broker string, reachable bool) {
	if !t.cfg.Enabled {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.recordLocked(broker).unreachable = !reachable
}

// Remove deletes the row of broker, which then counts as available and reachable.
func (t *Tracker) Remove(broker string) {
	if !t.cfg.Enabled {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.table, broker)
}

// Available reports whether broker is not isolated at now. It ignores [Config.MaxIsolated],
// which applies to a route.
func (t *Tracker) Available(broker string, now time.Time) bool {
	if !t.cfg.Enabled {
		return true
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.table[broker].available(now)
}

// Reachable reports whether broker was reachable at the last report. It is true for an
// unknown broker.
func (t *Tracker) Reachable(broker string) bool {
	if !t.cfg.Enabled {
		return true
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.table[broker].reachable()
}

// A nil record is an unknown broker, which is available and reachable.
func (r *record) available(now time.Time) bool {
	return r == nil || r.isolated == nil || !now.Before(r.isolated.until)
}

func (r *record) reachable() bool { return r == nil || !r.unreachable }

// PickAtLeastOne returns a reachable broker from the table, even if it is isolated, or
// false if there is none. Successive calls cycle through all of them: available brokers
// first, in order of latency.
//
// Java: LatencyFaultToleranceImpl.pickOneAtLeast. Differs: Java picks at random.
func (t *Tracker) PickAtLeastOne(now time.Time) (string, bool) {
	items := slices.DeleteFunc(t.Items(), func(i Item) bool { return !i.Reachable })
	if len(items) == 0 {
		return "", false
	}
	slices.SortStableFunc(items, func(a, b Item) int { return a.compare(b, now) })
	t.mu.Lock()
	defer t.mu.Unlock()
	picked := items[t.turn%uint32(len(items))]
	t.turn++
	return picked.Broker, true
}

// compare orders items from best to worst at now: available ones first, then by latency,
// then by the end of the isolation. Java: LatencyFaultToleranceImpl.FaultItem.compareTo.
func (i Item) compare(o Item, now time.Time) int {
	if a, b := now.Before(i.AvailableFrom), now.Before(o.AvailableFrom); a != b {
		if b {
			return -1
		}
		return 1
	}
	return cmp.Or(cmp.Compare(i.Latency, o.Latency), i.AvailableFrom.Compare(o.AvailableFrom))
}

// Items returns a copy of the table, sorted by broker.
func (t *Tracker) Items() []Item {
	if !t.cfg.Enabled {
		return []Item{}
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	items := make([]Item, 0, len(t.table))
	for broker, r := range t.table {
		item := Item{Broker: broker, Latency: r.latency, Reachable: r.reachable()}
		if w := r.isolated; w != nil {
			item.AvailableFrom = w.until
		}
		items = append(items, item)
	}
	slices.SortFunc(items, func(a, b Item) int { return strings.Compare(a.Broker, b.Broker) })
	return items
}

// Due returns the sorted brokers that should be probed at now. It returns each broker in
// the table at most once every 2 s. The caller reports the result with
// [Tracker.SetReachable], or calls [Tracker.Remove] if the broker no longer exists. Java:
// LatencyFaultToleranceImpl.detectByOneRound.
func (t *Tracker) Due(now time.Time) []string {
	if !t.cfg.Enabled {
		return nil
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	var due []string
	for broker, r := range t.table {
		if !now.Before(r.nextProbe) {
			r.nextProbe = now.Add(detectInterval)
			due = append(due, broker)
		}
	}
	slices.Sort(due)
	return due
}
