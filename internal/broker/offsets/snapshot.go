package offsets

import (
	"cmp"
	"maps"
	"slices"

	"github.com/pocketmq/pocketmq/internal/broker/snapshot"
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

// keyed iterates over the cells. Its caller holds the lock.
func (t *Table) keyed(yield func(snapshot.Key, int64) bool) {
	for _, cell := range t.cells {
		if offset := cell.Load(); offset != none && !yield(cell.key, offset) {
			return
		}
	}
}

// Digest returns what a slave passes to its master's Copy.
func (t *Table) Digest() []byte {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return snapshot.Digest(len(t.cells), t.keyed)
}

// Copy returns the table for a slave, with its Offsets in any order and without most of those in digest.
// It is consistent except for concurrent commits. Read the log position afterwards, or offsets may be
// ahead of it. The version counts moves, not commits.
func (t *Table) Copy(digest []byte) (*protocol.OffsetTable, snapshot.Omitted) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	omitted := snapshot.Compare(digest, t.keyed)
	return new(t.copyLocked(omitted)), omitted
}

// Export returns the whole table with sorted Offsets.
func (t *Table) Export() protocol.OffsetTable {
	all, _ := t.snapshot()
	return all
}

// Encode returns the whole table in the format of its file.
func (t *Table) Encode() []byte { return encode(t.snapshot()) }

// snapshot returns the table, and the last known move of each own offset.
func (t *Table) snapshot() (all protocol.OffsetTable, own []protocol.GroupOffset) {
	t.mu.RLock()
	all, own = t.copyLocked(nil), list(t.own)
	t.mu.RUnlock()
	slices.SortFunc(all.Offsets, compare)
	return all, own
}

func (t *Table) copyLocked(omitted snapshot.Omitted) protocol.OffsetTable {
	offsets := make([]protocol.GroupOffset, 0, len(t.cells)/(1+len(omitted)))
	for at, cell := range t.cells {
		if offset := cell.Load(); offset != none && !omitted.Has(cell.key) {
			offsets = append(offsets, at.with(offset))
		}
	}
	return protocol.OffsetTable{
		Version: protocol.DataVersion{StateVersion: t.state, Counter: t.moves.count}, Moved: t.moves.count, MovedBefore: t.moves.floor,
		Offsets: offsets, Resets: list(t.resets), Moves: list(t.moves.last),
	}
}

// Replace atomically copies a master's table to a slave. It keeps the own offsets that win
// by the rule in slave_commits.go. The next Persist saves the result. Call it only once the slave's
// log durably has the position that the table depends on: messages marked as consumed must
// not be lost.
//
// before is the result of Moves from before the table was requested. A later move that was applied
// from the log since then stays. For a former master's table, Replace returns
// protocol.ErrStaleVersion and changes nothing.
func (t *Table) Replace(all protocol.OffsetTable, omitted snapshot.Omitted, before int64) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if err := all.Version.Follows(protocol.DataVersion{StateVersion: t.state}, "consumer offsets"); err != nil {
		return err
	}
	t.state = all.Version.StateVersion
	overtaken := t.moves.count != before && t.moves.count > all.Moved
	later := func(at groupQueue) bool { return overtaken && t.moves.since(at, all.Moved) }
	if !overtaken {
		t.moves.count, t.moves.floor = all.Moved, all.MovedBefore
		last := make(map[groupQueue]int64, len(all.Moves))
		for _, m := range all.Moves {
			putMove(last, groupQueueOf(m), m.Offset)
		}
		t.replaceLocked(&t.moves.last, last)
	}
	current := func(entries []protocol.GroupOffset, least int64) map[groupQueue]int64 {
		byKey := make(map[groupQueue]int64, len(entries))
		for _, o := range entries {
			if o.QueueID >= 0 && o.Offset >= least && !later(groupQueueOf(o)) {
				byKey[groupQueueOf(o)] = o.Offset
			}
		}
		return byKey
	}
	theirs, waits := current(all.Offsets, 0), current(all.Resets, restart)
	for at, offset := range t.resets {
		if later(at) {
			waits[at] = offset
		}
	}
	for at, known := range t.own {
		_, resetWaits := waits[at]
		their, copied := theirs[at]
		cell := t.cells[at]
		obsolete := cell == nil || t.moves.since(at, known)
		masterHasIt := !obsolete && copied && their >= cell.Load() && !resetWaits
		if obsolete || masterHasIt {
			delete(t.own, at)
		} else {
			t.own[at] = min(known, t.moves.count) // a master that started empty restarts its move numbers
		}
		t.changedLocked(at)
	}
	for at, cell := range t.cells {
		if omitted.Has(cell.key) {
			continue
		}
		_, own := t.own[at]
		if _, copied := theirs[at]; !own && !copied && !later(at) {
			delete(t.cells, at)
			t.changedLocked(at)
		}
	}
	for at, offset := range theirs {
		if _, own := t.own[at]; !own {
			t.setLocked(at, t.cellLocked(at), offset)
		}
	}
	maps.DeleteFunc(waits, func(at groupQueue, _ int64) bool {
		_, own := t.own[at]
		return own // the consumer that committed it has seen the reset
	})
	t.replaceLocked(&t.resets, waits)
	t.dirty.Store(true)
	return nil
}
