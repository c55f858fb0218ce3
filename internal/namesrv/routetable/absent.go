package routetable

import (
	"maps"
	"slices"
	"time"
)

// absentFor is how long a broker group that has left counts as one that will return.
const absentFor = 24 * time.Hour

// absence is a broker group that has left the routes of its topics.
type absence struct {
	cluster   string
	since     time.Time
	topics    []string       // sorted
	compacted map[string]int // the write queues of the compacted ones
}

// Absent lists, sorted, the broker groups that have left a topic's route within absentFor.
func (t *Table) Absent(now time.Time, topic string) (brokers []string) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	for name, a := range t.absent {
		if _, had := slices.BinarySearch(a.topics, topic); had && now.Sub(a.since) < absentFor {
			brokers = append(brokers, name)
		}
	}
	slices.Sort(brokers)
	return brokers
}

// noteAbsentLocked records a departure, within the limits of the table itself.
func (t *Table) noteAbsentLocked(name string, a absence) {
	maps.DeleteFunc(t.absent, func(_ string, old absence) bool { return a.since.Sub(old.since) >= absentFor })
	shares := len(a.topics)
	for _, other := range t.absent {
		shares += len(other.topics)
	}
	if len(a.topics) > 0 && len(t.absent) < t.limits.groups && shares <= t.limits.shares {
		t.absent[name] = a
	}
}

// forgetAbsentLocked removes a deleted topic from the absent groups of a cluster; "" = all.
func (t *Table) forgetAbsentLocked(topic, cluster string) {
	for name, a := range t.absent {
		if i, had := slices.BinarySearch(a.topics, topic); had && (cluster == "" || cluster == a.cluster) {
			a.topics = slices.Delete(a.topics, i, i+1)
			delete(a.compacted, topic)
			t.absent[name] = a
		}
	}
}
