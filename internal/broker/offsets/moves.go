package offsets

import (
	"maps"
	"slices"
)

// maxMoves limits the move history, in which each deleted topic or group has an entry.
const maxMoves = 1 << 14

// moves numbers deliberate changes: resets, and deletions of topics and groups. An offset
// committed on a slave carries the last move that the slave knew. A later move of the same
// queue proves that the offset is stale. Commits are not numbered: their order is unknown,
// so the higher offset wins.
type moves struct {
	last  map[groupQueue]int64 // last move by queue, or by allOf key
	count int64                // number of the last move
	floor int64                // moves up to this number may be missing from last
}

func newMoves() moves { return moves{last: make(map[groupQueue]int64)} }

// allOf is the key of a whole topic or a whole group. The other argument is "".
func allOf(group, topic string) groupQueue { return groupQueue{group, topic, -1} }

// add numbers a move. It returns the keys that it removed from a full history.
func (m *moves) add(at groupQueue) (removed []groupQueue) {
	m.count++
	m.last[at] = m.count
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
	return known < m.floor || known < max(m.last[at], m.last[allOf("", at.topic)], m.last[allOf(at.group, "")])
}

// movedLocked records a local move.
func (t *Table) movedLocked(at groupQueue) {
	if !t.following {
		t.addMoveLocked(at)
		if t.unlogged != nil {
			t.unlogged[at] = t.moves.count
		}
	}
	t.changedLocked(at)
}

func (t *Table) addMoveLocked(at groupQueue) {
	for _, removed := range t.moves.add(at) {
		t.changedLocked(removed)
	}
}
