package logstate

import (
	"cmp"
	"encoding/binary"
	"iter"
	"slices"
)

// Entry describes a record that waits to be closed. It takes 24 bytes, in memory and in
// a snapshot.
type Entry struct {
	Position int64
	Due      int64  // when the master acts on it, in Unix milliseconds
	Hash     uint32 // of a key that the machine searches by
	topic    uint32 // index in Table.topics plus 1; 0 = closed
}

const entrySize = 24

// Open reports whether the entry is still open.
func (e Entry) Open() bool { return e.topic != 0 }

// Table holds entries in log order. Closed entries keep their slots until Compact. The
// zero value is empty. It is not safe for concurrent use.
type Table struct {
	entries  []Entry
	first    int // slot of the first open entry, or len(entries)
	open     int
	topics   []string
	topicIDs map[string]uint32
}

// Len returns the number of open entries.
func (t *Table) Len() int { return t.open }

// Slots returns all entries, open and closed. The slice is valid until the next change.
func (t *Table) Slots() []Entry { return t.entries }

// All yields the open entries by position.
func (t *Table) All() iter.Seq[Entry] {
	return func(yield func(Entry) bool) {
		for _, e := range t.entries[t.first:] {
			if e.Open() && !yield(e) {
				return
			}
		}
	}
}

// Put opens an entry at any position, or replaces it. It may move the others.
func (t *Table) Put(e Entry, topic []byte) {
	slot, found := t.search(e.Position)
	t.Add(e, topic)
	added := t.entries[len(t.entries)-1]
	t.entries = t.entries[:len(t.entries)-1]
	if !found {
		t.entries = slices.Insert(t.entries, slot, Entry{})
	} else if t.entries[slot].Open() {
		t.open--
	}
	t.entries[slot] = added
	t.first = min(t.first, slot)
}

// Add opens an entry after all others.
func (t *Table) Add(e Entry, topic []byte) {
	if e.topic = t.topicIDs[string(topic)]; e.topic == 0 {
		e.topic = t.addTopic(string(topic))
	}
	t.entries = append(t.entries, e)
	t.open++
}

func (t *Table) addTopic(topic string) uint32 {
	if t.topicIDs == nil {
		t.topicIDs = make(map[string]uint32)
	}
	t.topics = append(t.topics, topic)
	t.topicIDs[topic] = uint32(len(t.topics))
	return uint32(len(t.topics))
}

func (t *Table) search(position int64) (slot int, found bool) {
	return slices.BinarySearchFunc(t.entries, position, func(e Entry, position int64) int { return cmp.Compare(e.Position, position) })
}

// IsOpen reports whether an entry is open at a position.
func (t *Table) IsOpen(position int64) bool {
	slot, found := t.search(position)
	return found && t.entries[slot].Open()
}

// Close closes the entry at a position, if there is one.
func (t *Table) Close(position int64) {
	if slot, found := t.search(position); found && t.entries[slot].Open() {
		t.close(slot)
	}
}

func (t *Table) close(slot int) {
	t.entries[slot].topic = 0
	t.open--
	for t.first < len(t.entries) && !t.entries[t.first].Open() {
		t.first++
	}
}

// DropTopic closes all entries of a topic.
func (t *Table) DropTopic(topic string) {
	id := t.topicIDs[topic]
	for slot := t.first; id != 0 && slot < len(t.entries); slot++ {
		if t.entries[slot].topic == id {
			t.close(slot)
		}
	}
}

// Oldest returns the position of the first open entry, or 0.
func (t *Table) Oldest() int64 {
	if t.open == 0 {
		return 0
	}
	return t.entries[t.first].Position
}

// After returns up to limit open entries after a position.
func (t *Table) After(position int64, limit int) (entries []Entry) {
	slot, _ := t.search(position + 1)
	for slot = max(slot, t.first); slot < len(t.entries) && len(entries) < limit; slot++ {
		if e := t.entries[slot]; e.Open() {
			entries = append(entries, e)
		}
	}
	return entries
}

// Topics returns the topics that have open entries.
func (t *Table) Topics() []string {
	topics, _ := t.renumber()
	return topics
}

// Summary counts open entries.
type Summary struct {
	ByTopic  map[string]int
	Due      int   // those that are due
	Earliest int64 // their earliest due time
}

// Summary scans the entries. now is in Unix milliseconds.
func (t *Table) Summary(now int64) Summary {
	s, counts := Summary{ByTopic: make(map[string]int), Earliest: now}, make([]int, len(t.topics)+1)
	for _, e := range t.entries[t.first:] {
		counts[e.topic]++
		if e.Open() && e.Due <= now {
			s.Due, s.Earliest = s.Due+1, min(s.Earliest, e.Due)
		}
	}
	for i, topic := range t.topics {
		if n := counts[i+1]; n > 0 {
			s.ByTopic[topic] = n
		}
	}
	return s
}

// renumber lists the topics in the order of their first open entries, and maps their
// IDs to those in the list.
func (t *Table) renumber() (topics []string, ids []uint32) {
	ids = make([]uint32, len(t.topics)+1)
	for _, e := range t.entries[t.first:] {
		if e.Open() && ids[e.topic] == 0 {
			topics = append(topics, t.topics[e.topic-1])
			ids[e.topic] = uint32(len(topics))
		}
	}
	return topics, ids
}

// minClosed keeps a small table from being compacted at every close.
const minClosed = 1024

// Compact removes the closed entries once they take a fifth of the slots, and reports
// whether it has moved the others.
func (t *Table) Compact() bool {
	if len(t.entries)-t.open < max(t.open/4, minClosed) {
		return false
	}
	topics, ids := t.renumber()
	next := Table{entries: make([]Entry, 0, t.open+minClosed), open: t.open}
	for _, topic := range topics {
		next.addTopic(topic)
	}
	for _, e := range t.entries[t.first:] {
		e.topic = ids[e.topic]
		if e.Open() {
			next.entries = append(next.entries, e)
		}
	}
	*t = next
	return true
}

// Append appends the encoding of the open entries.
func (t *Table) Append(b []byte) []byte {
	be := binary.BigEndian
	topics, ids := t.renumber()
	for _, topic := range topics {
		b = append(be.AppendUint16(b, uint16(len(topic))), topic...)
	}
	b = slices.Grow(be.AppendUint16(b, 0), t.open*entrySize)
	for _, e := range t.entries[t.first:] {
		if e.Open() {
			b = be.AppendUint64(be.AppendUint64(b, uint64(e.Position)), uint64(e.Due))
			b = be.AppendUint32(be.AppendUint32(b, e.Hash), ids[e.topic])
		}
	}
	return b
}

// ParseTable decodes the output of Append. No input is the empty table.
func ParseTable(b []byte) (t Table, _ error) {
	be := binary.BigEndian
	for len(b) >= 2 {
		n := int(be.Uint16(b))
		b = b[2:]
		if n == 0 {
			break
		}
		if n > len(b) || t.topicIDs[string(b[:n])] != 0 {
			return Table{}, ErrSnapshot
		}
		t.addTopic(string(b[:n]))
		b = b[n:]
	}
	if len(b)%entrySize != 0 {
		return Table{}, ErrSnapshot
	}
	t.open = len(b) / entrySize
	t.entries = make([]Entry, 0, t.open)
	last := int64(0)
	for b := range slices.Chunk(b, entrySize) {
		e := Entry{int64(be.Uint64(b)), int64(be.Uint64(b[8:])), be.Uint32(b[16:]), be.Uint32(b[20:])}
		if e.Position <= last || !e.Open() || e.topic > uint32(len(t.topics)) {
			return Table{}, ErrSnapshot
		}
		t.entries, last = append(t.entries, e), e.Position
	}
	return t, nil
}
