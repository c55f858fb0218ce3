package logstate

// LastDue returns the latest due time of an open entry that is not after limit, nor after
// that of any entry whose topic stop accepts. It is 0 without one.
func (t *Table) LastDue(limit int64, stop func(topic string) bool) (last int64) {
	stops := make([]bool, len(t.topics)+1)
	for i, topic := range t.topics {
		stops[i+1] = stop(topic)
	}
	for _, e := range t.entries[t.first:] {
		if stops[e.topic] {
			limit = min(limit, e.Due)
		}
	}
	for _, e := range t.entries[t.first:] {
		if e.Open() && e.Due <= limit {
			last = max(last, e.Due)
		}
	}
	return last
}
