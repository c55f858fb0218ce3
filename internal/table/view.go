package table

import (
	"bytes"
	"cmp"
	"iter"
	"maps"
	"slices"
	"sync"

	"github.com/pocketmq/pocketmq/message"
)

// entry is a key's latest record in one queue.
type entry struct {
	queue  *reader
	offset int64
	rank   int64  // see rankOf
	value  []byte // never modified
}

// rankOf orders a key's records in different queues by store time. Within a millisecond,
// one with a sharding key ranks higher, so that a table's write beats a scattered one.
func rankOf(m *message.Ext) int64 {
	return 2*m.StoreTime.UnixMilli() + int64(min(len(m.ShardingKey), 1))
}

func newestFirst(a, b entry) int {
	return cmp.Or(cmp.Compare(b.rank, a.rank), a.queue.id.Compare(b.queue.id))
}

// view is the content of a table.
type view struct {
	mu       sync.RWMutex       // guards the rest, the readers' positions and the watchers' backlogs; a leaf
	entries  map[string][]entry // one per queue that holds the key, newest first
	watchers map[*watcher]bool
}

// setLocked replaces the record of key in q. A nil e removes it.
func (v *view) setLocked(key string, q *reader, e *entry) {
	list := v.entries[key]
	var before entry
	if len(list) > 0 {
		before = list[0]
	}
	list = slices.DeleteFunc(list, func(other entry) bool { return other.queue == q })
	if e != nil {
		list = append(list, *e)
		slices.SortFunc(list, newestFirst)
	}
	if len(list) == 0 {
		delete(v.entries, key)
		if before.queue != nil {
			v.publishLocked(Change{Key: key, Deleted: true})
		}
		return
	}
	v.entries[key] = list
	if now := list[0]; now.queue != before.queue || now.offset != before.offset || !bytes.Equal(now.value, before.value) {
		v.publishLocked(Change{Key: key, Value: now.value})
	}
}

// replaceLocked makes loaded the records of q.
func (v *view) replaceLocked(q *reader, loaded map[string]entry) {
	if q.loaded {
		for key, list := range v.entries {
			if _, kept := loaded[key]; !kept && slices.ContainsFunc(list, func(e entry) bool { return e.queue == q }) {
				v.setLocked(key, q, nil)
			}
		}
	}
	for key, e := range loaded {
		v.setLocked(key, q, &e)
	}
}

// Get returns a copy of key's value.
func (v *view) Get(key string) (value []byte, ok bool) {
	v.mu.RLock()
	defer v.mu.RUnlock()
	if list := v.entries[key]; len(list) > 0 {
		return bytes.Clone(list[0].value), true
	}
	return nil, false
}

// Len returns the number of keys.
func (v *view) Len() int {
	v.mu.RLock()
	defer v.mu.RUnlock()
	return len(v.entries)
}

// All yields a snapshot in key order. The caller owns the values.
func (v *view) All() iter.Seq2[string, []byte] {
	return func(yield func(string, []byte) bool) {
		v.mu.RLock()
		values := v.valuesLocked()
		v.mu.RUnlock()
		for _, key := range slices.Sorted(maps.Keys(values)) {
			if !yield(key, bytes.Clone(values[key])) {
				return
			}
		}
	}
}

func (v *view) valuesLocked() map[string][]byte {
	values := make(map[string][]byte, len(v.entries))
	for key, list := range v.entries {
		values[key] = list[0].value
	}
	return values
}

// holders returns the queues that hold key, that of its value first.
func (v *view) holders(key string) []message.Queue {
	v.mu.RLock()
	defer v.mu.RUnlock()
	var queues []message.Queue
	for _, e := range v.entries[key] {
		queues = append(queues, e.queue.id)
	}
	return queues
}
