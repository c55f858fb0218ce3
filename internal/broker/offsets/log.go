package offsets

import (
	"cmp"
	"slices"
)

// Move is the result of a deliberate change, as a master writes it to its log. Its JSON
// encoding is part of the storage format.
type Move struct {
	Number int64  `json:"move"`
	Group  string `json:"group,omitempty"` // "" = all groups of the topic were deleted
	Topic  string `json:"topic,omitempty"` // "" = all topics of the group were deleted
	Queue  int    `json:"queue"`           // -1 for either deletion
	Offset int64  `json:"offset"`          // -1 = none
	Reset  *int64 `json:"reset,omitempty"` // pending; -1 = restart
}

// Decide makes a queue's current offset a move. That is for a commit whose loss would skip
// messages: a group's first, or one that goes back.
func (t *Table) Decide(group, topic string, queue int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.movedLocked(groupQueue{group, topic, queue})
}

// HasUnlogged reports whether Unlogged has any move.
func (t *Table) HasUnlogged() bool {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return len(t.unlogged) > 0
}

// Unlogged returns the moves that Logged has not been told of, in order.
func (t *Table) Unlogged() (moves []Move) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	for at, number := range t.unlogged {
		m := Move{Number: number, Group: at.group, Topic: at.topic, Queue: at.queue, Offset: none}
		if cell := t.cells[at]; cell != nil {
			m.Offset = cell.Load()
		}
		if offset, ok := t.resets[at]; ok {
			m.Reset = &offset
		}
		moves = append(moves, m)
	}
	slices.SortFunc(moves, func(a, b Move) int { return cmp.Compare(a.Number, b.Number) })
	return moves
}

// Logged records that moves are in the log.
func (t *Table) Logged(moves []Move) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, m := range moves {
		if at := (groupQueue{m.Group, m.Topic, m.Queue}); t.unlogged[at] == m.Number {
			delete(t.unlogged, at)
		}
	}
}

// Apply applies a master's moves, except those that the table already reflects.
func (t *Table) Apply(moves []Move) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, m := range moves {
		at := groupQueue{m.Group, m.Topic, m.Queue}
		if m.Number <= t.moves.count {
			continue
		}
		t.removeLocked(at)
		if m.Offset != none {
			t.cellLocked(at).Store(m.Offset)
		}
		if m.Reset != nil {
			t.resets[at] = *m.Reset
		}
		t.moves.count = m.Number - 1
		t.addMoveLocked(at)
		t.changedLocked(slotOf(at))
	}
}
