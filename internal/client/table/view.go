package table

import (
	"cmp"
	"iter"
	"slices"
	"sync"

	"github.com/pocketmq/pocketmq/message"
)

// rankOf orders a key's records in different queues by store time. Within a millisecond,
// one with a sharding key ranks higher, so that a table's write beats a scattered one.
func rankOf(m *message.Ext) int64 {
	return 2*m.StoreTime.UnixMilli() + int64(min(len(m.ShardingKey), 1))
}

func newestFirst(a, b *record) int {
	return cmp.Or(cmp.Compare(b.rank, a.rank), a.queue.id.Compare(b.queue.id))
}

func byKey(a, b *record) int { return cmp.Compare(a.key, b.key) }

// view is the content of a table.
type view struct {
	mu       sync.RWMutex // guards the rest, the readers' positions and the watchers' backlogs; a leaf
	records  *index       // nil before Start
	keys     int
	watchers map[*watcher]bool
}

// currentLocked returns the record that holds key's value, or nil.
func (v *view) currentLocked(key string) (newest *record) {
	for r := range v.records.of(key) {
		if newest == nil || newestFirst(r, newest) < 0 {
			newest = r
		}
	}
	return newest
}

// setLocked replaces the record of key in q. A nil r removes it.
func (v *view) setLocked(key string, q *reader, r *record) {
	before := v.currentLocked(key)
	v.records.set(key, q, r)
	switch now := v.currentLocked(key); {
	case now == before:
	case now == nil:
		v.keys--
		v.publishLocked(update{key: key, deleted: true})
	case before == nil:
		v.keys++
		fallthrough
	case now.queue != before.queue || now.offset != before.offset || now.value != before.value:
		v.publishLocked(update{key: key, value: now.value})
	}
}

// replaceLocked moves the records of loaded, which may be nil, in place of those of q.
func (v *view) replaceLocked(q *reader, loaded *index) {
	if q.loaded {
		var gone []string
		for r := range v.records.all() {
			if r.queue == q && slices.Collect(loaded.of(r.key)) == nil {
				gone = append(gone, r.key)
			}
		}
		for _, key := range gone {
			v.setLocked(key, q, nil)
		}
	}
	for r := range loaded.all() {
		v.setLocked(r.key, q, r)
	}
}

// Get returns a copy of key's value.
func (v *view) Get(key string) (value []byte, ok bool) {
	v.mu.RLock()
	defer v.mu.RUnlock()
	if r := v.currentLocked(key); r != nil {
		return []byte(r.value), true
	}
	return nil, false
}

// Len returns the number of keys.
func (v *view) Len() int {
	v.mu.RLock()
	defer v.mu.RUnlock()
	return v.keys
}

// All yields a snapshot in key order. The caller owns the values.
func (v *view) All() iter.Seq2[string, []byte] {
	return func(yield func(string, []byte) bool) {
		v.mu.RLock()
		records := v.snapshotLocked()
		v.mu.RUnlock()
		slices.SortFunc(records, byKey)
		for _, r := range records {
			if !yield(r.key, []byte(r.value)) {
				return
			}
		}
	}
}

// snapshotLocked returns the current record of each key, unordered.
func (v *view) snapshotLocked() []*record {
	records := make([]*record, 0, v.keys)
	for r := range v.records.all() {
		if v.currentLocked(r.key) == r {
			records = append(records, r)
		}
	}
	return records
}

// holders returns the queues that hold key, that of its value first.
func (v *view) holders(key string) (queues []message.Queue) {
	v.mu.RLock()
	defer v.mu.RUnlock()
	for _, r := range slices.SortedFunc(v.records.of(key), newestFirst) {
		queues = append(queues, r.queue.id)
	}
	return queues
}
