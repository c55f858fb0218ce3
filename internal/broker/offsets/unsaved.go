package offsets

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/pocketmq/pocketmq/internal/broker/snapshot"
	"github.com/pocketmq/pocketmq/internal/rocketmq/lite"
)

// cell holds a committed offset.
type cell struct {
	atomic.Int64
	key     snapshot.Key
	unsaved atomic.Bool // its key is in Table.unsaved, so further commits need not add it
}

// unsaved is the set of keys whose entries may differ from the file.
type unsaved struct {
	mu   sync.Mutex // guards keys; a leaf
	keys map[groupQueue]struct{}
}

// markUnsaved follows a change of a key's entries. c is its cell, or nil. It sets dirty
// last, so a Persist that misses the key leaves dirty set.
func (t *Table) markUnsaved(at groupQueue, c *cell) {
	if c == nil || !c.unsaved.Load() {
		t.unsaved.mu.Lock()
		if t.unsaved.keys == nil {
			t.unsaved.keys = make(map[groupQueue]struct{})
		}
		t.unsaved.keys[at] = struct{}{}
		if c != nil {
			c.unsaved.Store(true)
		}
		t.unsaved.mu.Unlock()
	}
	if !t.dirty.Load() {
		t.dirty.Store(true)
	}
}

// takeUnsavedLocked empties the set. The caller reads the keys' entries afterwards.
func (t *Table) takeUnsavedLocked() map[groupQueue]struct{} {
	t.unsaved.mu.Lock()
	keys := t.unsaved.keys
	t.unsaved.keys = nil
	t.unsaved.mu.Unlock()
	for at := range keys {
		if c := t.cells[at]; c != nil {
			c.unsaved.Store(false)
		}
	}
	return keys
}

// changedLocked must follow each change of a key's entries under the write lock.
func (t *Table) changedLocked(at groupQueue) {
	t.indexLocked(at)
	t.waiting.Store(int64(len(t.resets)))
	t.markUnsaved(at, nil)
}

// indexLocked updates the index for one key.
func (t *Table) indexLocked(at groupQueue) {
	if at.queue < 0 {
		return
	}
	offset, reset := t.resets[at]
	_, moved := t.moves.last[at]
	_, own := t.own[at]
	used := t.cells[at] != nil || reset || moved || own
	if reset && offset == restart {
		t.restarted[at] = struct{}{}
	} else if !used {
		delete(t.restarted, at)
	}
	t.listLocked(allOf("", at.topic), at, used)
	if lite.IsQueue(at.topic) { // a group lists one key for all lite topics of a parent
		ofParent := allOf(at.group, lite.Topic(at.topic).Owner())
		t.listLocked(ofParent, at, used)
		at, used = ofParent, t.index[ofParent] != nil
	}
	t.listLocked(allOf(at.group, ""), at, used)
}

// listLocked adds a key to an entry of the index, or removes it.
func (t *Table) listLocked(all, at groupQueue, listed bool) {
	switch keys := t.index[all]; {
	case !listed:
		delete(keys, at)
		if len(keys) == 0 {
			delete(t.index, all)
		}
	case keys == nil:
		t.index[all] = map[groupQueue]struct{}{at: {}}
	default:
		keys[at] = struct{}{}
	}
}

// coveredLocked returns the keys with entries that an allOf key covers.
func (t *Table) coveredLocked(all groupQueue) (keys []groupQueue) {
	for at := range t.index[all] {
		if at.queue < 0 {
			keys = slices.AppendSeq(keys, maps.Keys(t.index[at]))
		} else {
			keys = append(keys, at)
		}
	}
	return keys
}

// replaceLocked replaces the resets or the moves.
func (t *Table) replaceLocked(table *map[groupQueue]int64, next map[groupQueue]int64) {
	old := *table
	*table = next
	for at, n := range next {
		if was, ok := old[at]; !ok || was != n {
			t.changedLocked(at)
		}
	}
	for at := range old {
		if _, ok := next[at]; !ok {
			t.changedLocked(at)
		}
	}
}
