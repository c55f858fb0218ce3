package offsets

import (
	"maps"
	"slices"
)

// A reset changes a group's offset while its consumers run. Their commits refer to the old
// position, so the queue ignores commits until the next pull response has given the
// consumer the new offset. Java: ConsumerOffsetManager.resetOffsetTable.
//
// A restart is the reset of a deleted queue: the consumer resumes at the queue's first
// offset. A restart also ends if a consumer queries the offset before it pulls, and so
// learns that there is none.
//
// Differs: RocketMQ loses pending resets when the broker restarts.

// restart is the offset of a restart in Table.resets.
const restart = -1

// Reset sets a group's offset immediately and ignores commits until TakeReset. A negative
// queue or offset is ignored.
func (t *Table) Reset(group, topic string, queue int, to int64) { t.set(group, topic, queue, to, true) }

// Set is Reset for a group without consumers. Commits are accepted immediately.
func (t *Table) Set(group, topic string, queue int, to int64) { t.set(group, topic, queue, to, false) }

func (t *Table) set(group, topic string, queue int, offset int64, waits bool) {
	if queue < 0 || offset < 0 {
		return
	}
	at := groupQueue{group, topic, queue}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.cellLocked(at).Store(offset)
	delete(t.resets, at)
	if waits {
		t.resets[at] = offset
	}
	t.movedLocked(at)
}

// Restart removes a group's offset and ignores commits until TakeReset or Started.
func (t *Table) Restart(group, topic string, queue int) {
	at := groupQueue{group, topic, queue}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.removeLocked(at)
	t.resets[at] = restart
	t.movedLocked(at)
}

// Advanced calls f for each queue in which a group's consumers may hold an offset above 0. f must
// not use the table.
func (t *Table) Advanced(f func(group, topic string, queue int)) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	for at, cell := range t.cells {
		if cell.Load() > 0 {
			f(at.group, at.topic, at.queue)
		}
	}
	for at := range t.resets {
		f(at.group, at.topic, at.queue)
	}
}

// ResetWaits reports whether the queue has a pending reset. It takes no lock if the table
// has none.
func (t *Table) ResetWaits(group, topic string, queue int) bool {
	if t.waiting.Load() == 0 {
		return false
	}
	t.mu.RLock()
	defer t.mu.RUnlock()
	_, ok := t.resets[groupQueue{group, topic, queue}]
	return ok
}

// TakeReset removes and returns the queue's pending reset, after which commits are
// accepted again. first means resume at the queue's first offset. It takes no lock if the
// table has no pending reset.
func (t *Table) TakeReset(group, topic string, queue int) (offset int64, first, ok bool) {
	if t.waiting.Load() == 0 {
		return 0, false, false
	}
	at := groupQueue{group, topic, queue}
	t.mu.Lock()
	defer t.mu.Unlock()
	offset, ok = t.resets[at]
	if !ok {
		return 0, false, false
	}
	delete(t.resets, at)
	if offset != restart {
		t.ownLocked(at) // so the master does not repeat the reset
	}
	t.changedLocked(at)
	return max(offset, 0), offset == restart, true
}

// Started ends a Restart, but not a Reset. A consumer that has queried the group's offset
// will not resume at its old one.
func (t *Table) Started(group, topic string, queue int) {
	if t.waiting.Load() == 0 {
		return
	}
	at := groupQueue{group, topic, queue}
	t.mu.Lock()
	defer t.mu.Unlock()
	if offset, ok := t.resets[at]; ok && offset == restart {
		delete(t.resets, at)
		t.changedLocked(at)
	}
}

// ExpireRestarts removes at a master what the restarts of deleted queues have left behind: the
// pending reset or the offset 0 that followed it, and the move. obsolete reports whether a group
// no longer needs its reset or, with committed, its offset. It runs without a lock.
func (t *Table) ExpireRestarts(obsolete func(group, topic string, committed bool) bool) {
	t.mu.RLock()
	restarted := slices.Collect(maps.Keys(t.restarted))
	t.mu.RUnlock()
	for _, at := range restarted {
		_, committed := t.Query(at.group, at.topic, at.queue)
		gone := obsolete(at.group, at.topic, committed)
		t.mu.Lock()
		_, waits := t.resets[at]
		switch cell := t.cells[at]; {
		case cell != nil && cell.Load() > 0:
			delete(t.restarted, at) // the group consumes a new queue
		case t.following || committed != (cell != nil):
		case gone || !waits && !committed:
			t.foldLocked(at)
		}
		t.mu.Unlock()
	}
}

// Drop removes a group's offset of a queue, and keeps any pending reset.
func (t *Table) Drop(group, topic string, queue int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	at := groupQueue{group, topic, queue}
	delete(t.cells, at)
	delete(t.own, at)
	t.changedLocked(at)
}

// DeleteTopic removes a topic's offsets and pending resets.
// Java: ConsumerOffsetManager.cleanOffsetByTopic.
func (t *Table) DeleteTopic(topic string) { t.delete(allOf("", topic)) }

// DeleteGroup removes a group's offsets and pending resets.
// Java: ConsumerOffsetManager.removeOffset.
func (t *Table) DeleteGroup(group string) { t.delete(allOf(group, "")) }

// DeleteQueues is DeleteGroup for the queues that match. match must not use the table.
func (t *Table) DeleteQueues(group string, match func(group, topic string, queue int) bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, at := range t.coveredLocked(allOf(group, "")) {
		if match(at.group, at.topic, at.queue) {
			t.removeLocked(at)
			t.movedLocked(at)
		}
	}
}

func (t *Table) delete(what groupQueue) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.removeLocked(what)
	t.movedLocked(what)
}

// removeLocked removes the offsets and resets of one key, or of all that an allOf key covers.
func (t *Table) removeLocked(what groupQueue) {
	keys := []groupQueue{what}
	if what.queue < 0 {
		keys = t.coveredLocked(what)
	}
	for _, at := range keys {
		delete(t.cells, at)
		delete(t.resets, at)
		delete(t.own, at)
		t.changedLocked(at)
	}
}
