package offsets

import (
	"encoding/json"

	"github.com/pocketmq/pocketmq/protocol"
)

// minJournaled is lower than for other tables, because an entry has only some 25 bytes.
const minJournaled = 4 << 10

// change is a record of the journal: the entries that are new or differ, the counters,
// and the entries that are gone.
type change struct {
	contents
	Deleted contents `json:"deleted,omitzero"`
}

// tables returns the offsets, resets, moves and own offsets.
func (c *contents) tables() [4]*fileTable {
	return [4]*fileTable{&c.OffsetTable, &c.Resets, &c.Moves, &c.Own}
}

func (f *fileTable) set(name string, queue int, n int64) {
	if *f == nil {
		*f = make(fileTable)
	}
	if (*f)[name] == nil {
		(*f)[name] = make(map[int]int64)
	}
	(*f)[name][queue] = n
}

// apply applies a record of the journal.
func (c *contents) apply(record []byte) error {
	var ch change
	if err := json.Unmarshal(record, &ch); err != nil {
		return err
	}
	for i, table := range c.tables() {
		for name, queues := range *ch.Deleted.tables()[i] {
			for queue := range queues {
				delete((*table)[name], queue)
			}
		}
		for name, queues := range *ch.tables()[i] {
			for queue, n := range queues {
				table.set(name, queue, n)
			}
		}
	}
	c.Moved = ch.Moved
	c.MovedBefore = ch.MovedBefore
	c.StateVersion = ch.StateVersion
	return nil
}

// written is what the file and its journal hold, unless the last save failed. It is in the order of contents.tables.
type written [4]map[groupQueue]int64

// encodeWhole returns the file's content. The caller holds saving.
func (t *Table) encodeWhole() []byte {
	t.mu.RLock()
	t.takeUnsavedLocked()
	t.mu.RUnlock()
	all, own := t.snapshot()
	for i, entries := range [][]protocol.GroupOffset{all.Offsets, all.Resets, all.Moves, own} {
		t.written[i] = make(map[groupQueue]int64, len(entries))
		for _, e := range entries {
			t.written[i][groupQueueOf(e)] = e.Offset
		}
	}
	return encode(all, own)
}

// encodeChange returns the difference from what is written, and brings that up to date.
// The caller holds saving.
func (t *Table) encodeChange() []byte {
	var c change
	t.mu.RLock()
	c.Moved = t.moves.count
	c.MovedBefore = t.moves.floor
	c.StateVersion = t.state
	for at := range t.takeUnsavedLocked() {
		offset := int64(none)
		if cell := t.cells[at]; cell != nil {
			offset = cell.Load()
		}
		c.diff(&t.written, 0, at, offset, offset != none)
		for i, m := range [...]map[groupQueue]int64{t.resets, t.moves.last, t.own} {
			n, exists := m[at]
			c.diff(&t.written, i+1, at, n, exists)
		}
	}
	t.mu.RUnlock()
	record, _ := json.Marshal(c) // strings and numbers always encode
	return record
}

// diff records how one entry of a table differs from w, and updates w.
func (c *change) diff(w *written, table int, at groupQueue, n int64, exists bool) {
	switch was, existed := w[table][at]; {
	case exists && (!existed || was != n):
		w[table][at] = n
		c.tables()[table].set(at.topic+separator+at.group, at.queue, n)
	case existed && !exists:
		delete(w[table], at)
		c.Deleted.tables()[table].set(at.topic+separator+at.group, at.queue, 0)
	}
}
