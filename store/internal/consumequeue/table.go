package consumequeue

import (
	"cmp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/pocketmq/pocketmq/message"
)

// Table holds the queues of a store.
type Table struct {
	// mu guards all fields. Only the holder of the store's append lock, or recovery, adds and removes queues.
	mu      sync.RWMutex
	byKey   map[Key]*Queue
	byTopic map[string][]*Queue
	list    []*Queue    // by id; see setLocked
	shared  atomic.Bool // All has returned list; set under the read lock
	vacant  []uint32    // free IDs for new queues
	light   int         // names of light queues in byTopic
}

// Get returns a queue, or nil.
func (t *Table) Get(key Key) *Queue {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.byKey[key]
}

// Find is Get by topic and queue ID.
func (t *Table) Find(topic string, id int) *Queue { return t.Get(Key{topic, id}) }

// Has reports whether a topic has queues.
func (t *Table) Has(topic string) bool {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return len(t.byTopic[topic]) > 0
}

// Count returns the highest queue ID of a topic plus one.
func (t *Table) Count(topic string) (n int) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	for _, q := range t.byTopic[topic] {
		n = max(n, q.Key.ID+1)
	}
	return n
}

// Light returns the number of light queues.
func (t *Table) Light() int {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.light
}

// Len returns the number of queues.
func (t *Table) Len() int {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return len(t.list)
}

// Ensure returns a queue, and creates it if it is missing.
func (t *Table) Ensure(topic string, id int) *Queue {
	if q := t.Get(Key{Topic: topic, ID: id}); q != nil {
		return q
	}
	key := Key{Topic: strings.Clone(topic), ID: id}
	t.mu.Lock()
	defer t.mu.Unlock()
	if n := len(t.vacant); n > 0 {
		q := &Queue{Key: key, ID: t.vacant[n-1]}
		t.vacant = t.vacant[:n-1]
		t.setLocked(q)
		t.nameLocked(q)
		return q
	}
	q := &Queue{Key: key, ID: uint32(len(t.list))}
	t.addLocked(q)
	return q
}

func (t *Table) addLocked(q *Queue) {
	if q.IsVacant() {
		t.vacant = append(t.vacant, q.ID)
	} else {
		t.nameLocked(q)
	}
	t.list = append(t.list, q)
}

// nameLocked enters q in the maps.
func (t *Table) nameLocked(q *Queue) {
	if t.byKey == nil {
		t.byKey, t.byTopic = make(map[Key]*Queue), make(map[string][]*Queue)
	}
	if _, known := t.byTopic[q.Key.Topic]; !known && message.IsLightQueue(q.Key.Topic) {
		t.light++
	}
	t.byKey[q.Key] = q
	t.byTopic[q.Key.Topic] = append(t.byTopic[q.Key.Topic], q)
}

// setLocked replaces an element of the list, in a copy if a snapshot refers to the list.
func (t *Table) setLocked(q *Queue) {
	if t.shared.Swap(false) {
		t.list = slices.Clone(t.list)
	}
	t.list[q.ID] = q
}

// All returns a snapshot of the queues, by ID. A dropped queue is empty and has no name until its ID is reused.
func (t *Table) All() []*Queue {
	t.mu.RLock()
	defer t.mu.RUnlock()
	t.shared.Store(true)
	return slices.Clip(t.list)
}

// Replace swaps the whole content, while the store opens.
func (t *Table) Replace(list []*Queue) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.byKey = nil
	t.byTopic = nil
	t.list = nil
	t.vacant = nil
	t.light = 0
	for _, q := range list {
		t.addLocked(q)
	}
}

// Drop removes and returns the queues of a topic. Their IDs stay reserved until Free.
func (t *Table) Drop(topic string) (gone []*Queue) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if gone = t.byTopic[topic]; gone != nil && message.IsLightQueue(topic) {
		t.light--
	}
	delete(t.byTopic, topic)
	slices.SortFunc(gone, func(a, b *Queue) int { return cmp.Compare(a.ID, b.ID) })
	for _, q := range gone {
		delete(t.byKey, q.Key)
		t.setLocked(&Queue{ID: q.ID})
	}
	return gone
}

// Free releases the IDs of dropped queues.
func (t *Table) Free(queues []*Queue) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, q := range queues {
		t.vacant = append(t.vacant, q.ID)
	}
}

// PutBack undoes Drop.
func (t *Table) PutBack(queues []*Queue) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, q := range queues {
		if other := t.byKey[q.Key]; other != nil { // created after the drop
			t.setLocked(&Queue{ID: other.ID})
			t.byTopic[q.Key.Topic] = slices.DeleteFunc(t.byTopic[q.Key.Topic], func(o *Queue) bool { return o == other })
			t.vacant = append(t.vacant, other.ID)
		}
		t.nameLocked(q)
		t.setLocked(q)
	}
}

// UnlessDropped returns err, or nil if the queue's topic was deleted meanwhile.
func (t *Table) UnlessDropped(q *Queue, err error) error {
	if err != nil && t.Get(q.Key) != q {
		return nil
	}
	return err
}

// LowestBlock returns the lowest block number that any queue uses, or next if there is none.
// Numbers only grow, so lower blocks are never used again.
func (t *Table) LowestBlock(next uint32) uint32 {
	for _, q := range t.All() {
		if v := q.View(); len(v.Blocks) > 0 {
			next = min(next, v.Blocks[0])
		}
	}
	return next
}

// IsVacant reports whether q only reserves an ID.
func (q *Queue) IsVacant() bool { return q.Key.Topic == "" }
