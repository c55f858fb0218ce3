package offsets

import (
	"cmp"
	"maps"
	"slices"

	"github.com/pocketmq/pocketmq/protocol"
)

func groupQueueOf(o protocol.GroupOffset) groupQueue { return groupQueue{o.Group, o.Topic, o.QueueID} }

func (at groupQueue) with(n int64) protocol.GroupOffset {
	return protocol.GroupOffset{Group: at.group, Topic: at.topic, QueueID: at.queue, Offset: n}
}

func compare(a, b protocol.GroupOffset) int {
	return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Group, b.Group), cmp.Compare(a.QueueID, b.QueueID))
}

// list returns m's entries, sorted.
func list(m map[groupQueue]int64) []protocol.GroupOffset {
	all := make([]protocol.GroupOffset, 0, len(m))
	for at, n := range m {
		all = append(all, at.with(n))
	}
	slices.SortFunc(all, compare)
	return all
}

// Export returns a snapshot for a slave. It is consistent except for concurrent commits.
// Read the log position afterwards, or offsets may be ahead of it. The version counts
// moves, not commits.
//
// Export first persists unsaved moves, so that a number that a slave has seen is not
// reused after a crash. With Options.LogMoves the next epoch ensures that. It returns Persist's error.
func (t *Table) Export() (protocol.OffsetTable, error) {
	all, _ := t.snapshot()
	if t.unlogged == nil && all.Moved > t.saved.Load() {
		if err := t.Persist(); err != nil {
			return protocol.OffsetTable{}, err
		}
	}
	return all, nil
}

// Encode returns the whole table in the format of its file. Unlike Export, it saves nothing.
func (t *Table) Encode() []byte { return encode(t.snapshot()) }

// snapshot returns the table, and the last known move of each own offset.
func (t *Table) snapshot() (all protocol.OffsetTable, own []protocol.GroupOffset) {
	t.mu.RLock()
	all = protocol.OffsetTable{
		Version: protocol.DataVersion{StateVersion: t.state, Counter: t.moves.count},
		Offsets: make([]protocol.GroupOffset, 0, len(t.cells)), Moved: t.moves.count, MovedBefore: t.moves.floor,
	}
	for at, cell := range t.cells {
		if offset := cell.Load(); offset != none {
			all.Offsets = append(all.Offsets, at.with(offset))
		}
	}
	resets, moved, mine := maps.Clone(t.resets), maps.Clone(t.moves.last), maps.Clone(t.own)
	t.mu.RUnlock()
	slices.SortFunc(all.Offsets, compare)
	all.Resets, all.Moves = list(resets), list(moved)
	return all, list(mine)
}

// Replace atomically copies a master's table to a slave. It keeps the own offsets that win
// by the rule in own.go. The next Persist saves the result. Call it only once the slave's
// log durably has the position that the table depends on: messages marked as consumed must
// not be lost.
//
// For a former master's table it returns protocol.ErrStaleVersion and changes nothing.
func (t *Table) Replace(all protocol.OffsetTable) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	have := protocol.DataVersion{StateVersion: t.state}
	if err := all.Version.Follows(have, "consumer offsets"); err != nil {
		return err
	}
	if t.unlogged != nil && all.Moved < t.moves.count && all.Version.StateVersion >= t.moves.count>>stateShift {
		return nil // it predates a move that was applied from the log
	}
	t.state = all.Version.StateVersion
	t.moves.count, t.moves.floor = all.Moved, all.MovedBefore
	t.saved.Store(0)
	last := make(map[groupQueue]int64, len(all.Moves))
	for _, m := range all.Moves {
		putMove(last, groupQueueOf(m), m.Offset)
	}
	t.replaceLocked(&t.moves.last, last)
	theirs := make(map[groupQueue]int64, len(all.Offsets))
	for _, o := range all.Offsets {
		if o.QueueID >= 0 && o.Offset >= 0 {
			theirs[groupQueueOf(o)] = o.Offset
		}
	}
	waits := make(map[groupQueue]int64, len(all.Resets))
	for _, r := range all.Resets {
		if r.QueueID >= 0 && r.Offset >= restart {
			waits[groupQueueOf(r)] = r.Offset
		}
	}
	for at, known := range t.own {
		_, untold := waits[at]
		cell, their := t.cells[at], int64(none)
		if offset, ok := theirs[at]; ok {
			their = offset
		}
		if cell == nil || t.moves.since(at, known) || their >= cell.Load() && !untold {
			delete(t.own, at)
		} else {
			t.own[at] = min(known, t.moves.count) // a master that started empty restarts its move numbers
		}
		t.changedLocked(at)
	}
	for at := range t.cells {
		if _, own := t.own[at]; own {
			continue
		}
		if _, ok := theirs[at]; !ok {
			delete(t.cells, at)
			t.changedLocked(at)
		}
	}
	for at, offset := range theirs {
		if _, own := t.own[at]; own {
			continue
		}
		t.setLocked(at, t.cellLocked(at), offset)
	}
	maps.DeleteFunc(waits, func(at groupQueue, _ int64) bool {
		_, own := t.own[at]
		return own // the consumer that committed it has seen the reset
	})
	t.replaceLocked(&t.resets, waits)
	t.dirty.Store(true)
	return nil
}
