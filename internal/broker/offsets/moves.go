package offsets

import (
	"hash/crc32"
	"maps"
	"slices"

	"github.com/pocketmq/pocketmq/message"
)

const (
	maxMoves     = 1 << 14 // limits the move history
	deletedSlots = 256     // part of the file format
)

// moves numbers deliberate changes: resets, and deletions of topics and groups. An offset
// committed on a slave carries the last move that the slave knew. A later move of the same
// queue proves that the offset is stale. Commits are not numbered: their order is unknown,
// so the higher offset wins.
//
// Deleted topics and groups share a fixed number of slots, so they take no memory. A deletion
// therefore also counts as a move of 1 in 256 other names. At worst a slave's commit is
// dropped, and some messages are redelivered.
type moves struct {
	last  map[groupQueue]int64 // last move by queue, or by slot
	count int64                // number of the last move
	floor int64                // moves up to this number may be missing from last
}

func newMoves() moves { return moves{last: make(map[groupQueue]int64)} }

// allOf is the key of a whole topic or a whole group. The other argument is "".
// With both, it is the index's key of a group's lite topics in a parent.
func allOf(group, topic string) groupQueue { return groupQueue{group, topic, -1} }

// slotOf returns the key in the history of a queue or of an allOf key.
func slotOf(at groupQueue) groupQueue {
	if at.queue != -1 {
		return at
	}
	return groupQueue{queue: -2 - int(crc32.ChecksumIEEE([]byte(at.topic+separator+at.group))%deletedSlots)}
}

// putMove enters a move in a history.
func putMove(last map[groupQueue]int64, at groupQueue, number int64) {
	at = slotOf(at)
	last[at] = max(last[at], number)
}

// add numbers a move. It returns the keys that it removed from a full history.
func (m *moves) add(at groupQueue) (removed []groupQueue) {
	m.count++
	m.last[slotOf(at)] = m.count
	if len(m.last) <= maxMoves {
		return nil
	}
	numbers := slices.Sorted(maps.Values(m.last))
	m.floor = max(m.floor, numbers[len(numbers)/2])
	for old, number := range m.last {
		if number <= m.floor {
			delete(m.last, old)
			removed = append(removed, old)
		}
	}
	return removed
}

// since reports whether a queue may have been moved after move number known.
func (m *moves) since(at groupQueue, known int64) bool {
	return known < m.floor || known < max(m.last[at], m.last[slotOf(allOf("", at.topic))], m.last[slotOf(allOf(at.group, ""))])
}

// Moves returns the number of the last move that the table knows.
func (t *Table) Moves() int64 {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.moves.count
}

// LastMove returns the number of a group's last move in a queue, or 0 if the history has none.
func (t *Table) LastMove(group, topic string, queue int) int64 {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.moves.last[groupQueue{group, topic, queue}]
}

// GroupDeletedSince reports whether a group, or a name that shares its slot, was deleted after a move.
func (t *Table) GroupDeletedSince(group string, move int64) bool {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.moves.last[slotOf(allOf(group, ""))] > move
}

// ExpireLightQueues removes at a master what can follow the deletion of a light queue: a move without an offset, and
// a move with the offset 0 if isEnded reports that both the queue and the subscription are gone. isEnded runs without a lock.
func (t *Table) ExpireLightQueues(isEnded func(group, queue string) bool) {
	t.mu.RLock()
	unused := make(map[groupQueue]*cell)
	for at := range t.moves.last {
		if t.isUnusedLightQueueLocked(at) {
			unused[at] = t.cells[at]
		}
	}
	t.mu.RUnlock()
	for at, c := range unused {
		if c != nil && !isEnded(at.group, at.topic) {
			continue
		}
		t.mu.Lock()
		if !t.following && t.cells[at] == c && t.isUnusedLightQueueLocked(at) {
			t.foldLocked(at)
		}
		t.mu.Unlock()
	}
}

// isUnusedLightQueueLocked reports whether a group has neither progress nor a pending reset in a light queue.
func (t *Table) isUnusedLightQueueLocked(at groupQueue) bool {
	_, waits := t.resets[at]
	c := t.cells[at]
	return message.IsLightQueue(at.topic) && !waits && (c == nil || c.Load() == 0)
}

// foldLocked removes the entries of a queue. Its last move then counts as one of its topic's slot.
func (t *Table) foldLocked(at groupQueue) {
	topic := allOf("", at.topic)
	putMove(t.moves.last, topic, t.moves.last[at])
	delete(t.moves.last, at)
	t.removeLocked(at)
	t.changedLocked(slotOf(topic))
}

// movedLocked records a local move.
func (t *Table) movedLocked(at groupQueue) {
	if !t.following {
		t.addMoveLocked(at)
		if t.unlogged != nil {
			t.unlogged[at] = t.moves.count
		}
	}
	t.changedLocked(slotOf(at))
}

func (t *Table) addMoveLocked(at groupQueue) {
	if at.queue < 0 {
		for _, covered := range t.coveredLocked(at) {
			delete(t.moves.last, covered) // the deletion supersedes it
			t.changedLocked(covered)
		}
	}
	for _, removed := range t.moves.add(at) {
		t.changedLocked(removed)
	}
}
