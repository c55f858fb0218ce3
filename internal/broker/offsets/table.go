package offsets

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/pocketmq/pocketmq/internal/broker/snapshot"
	"github.com/pocketmq/pocketmq/internal/concurrency/slowlock"
	"github.com/pocketmq/pocketmq/internal/disk/statefile"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// Key names a queue of this broker within a group.
type Key struct {
	Topic string
	Queue int
}

// Table is the committed offsets of one broker. Safe for concurrent use.
type Table struct {
	file *statefile.Journaled

	mu        sync.RWMutex            // guards the fields up to state; commits update the atomic cells under it
	cells     map[groupQueue]*cell    // a removed cell gets no more commits
	resets    map[groupQueue]int64    // pending resets: an offset, or restart
	restarted map[groupQueue]struct{} // keys with entries since a restart; see ExpireRestarts
	moves     moves
	index     map[groupQueue]map[groupQueue]struct{} // by allOf key: the keys of cells, resets, moves and own
	own       map[groupQueue]int64                   // offsets that the master lacks -> the last move known at commit
	unlogged  map[groupQueue]int64                   // numbers of moves that the log lacks; nil until Lead
	following bool                                   // slave role
	state     int64                                  // the master's epoch

	unsaved  unsaved
	waiting  atomic.Int64   // len(resets)
	dirty    atomic.Bool    // changed since the last Persist began
	begun    atomic.Int64   // counts the cells that were created, except in light queues
	saved    atomic.Int64   // begun, when the last successful Persist began
	saving   slowlock.Mutex // serializes Persist; held during file I/O, taken before mu
	written  written        // guarded by saving
	backedUp int64          // likewise; the moves that the backup file has
}

// groupQueue is the key of an offset. The map is flat because every pull and commit looks
// up one key, and whole-group queries are rare.
type groupQueue struct {
	group, topic string
	queue        int
}

// separator joins topic and group in the file. Neither may contain it.
// Java: ConsumerOffsetManager.TOPIC_GROUP_SEPARATOR.
const separator = "@"

// none is the value of a new cell before its first store.
const none = -1

// fileTable maps topic@group and a queue to a number.
type fileTable map[string]map[int]int64

// contents is the file format. RocketMQ ignores all but OffsetTable.
type contents struct {
	OffsetTable  fileTable `json:"offsetTable,omitempty"`      // offsets
	Resets       fileTable `json:"resetOffsetTable,omitempty"` // -1 = restart
	Moves        fileTable `json:"movedTable,omitempty"`       // move numbers
	Own          fileTable `json:"ownTable,omitempty"`         // last known moves
	Moved        int64     `json:"moved,omitempty"`
	MovedBefore  int64     `json:"movedBefore,omitempty"`
	StateVersion int64     `json:"stateVersion,omitempty"`
}

// Open loads the table, which is empty if it was never persisted. If the file is corrupt,
// it logs that and loads the backup, so some messages are redelivered. If both are
// corrupt, the error is statefile.ErrDamaged and names the files.
func Open(o statefile.Options) (*Table, error) {
	t := &Table{cells: make(map[groupQueue]*cell), resets: make(map[groupQueue]int64), own: make(map[groupQueue]int64),
		restarted: make(map[groupQueue]struct{}), moves: newMoves(), index: make(map[groupQueue]map[groupQueue]struct{}), saving: slowlock.New()}
	t.file = statefile.NewJournaled(o.File, o.NoSync, o.Disk)
	t.file.MinSize = minJournaled
	data, changes, found, err := t.file.Load()
	if err != nil {
		return nil, fmt.Errorf("consumer offsets: %w", err)
	}
	if err := t.file.Damaged(); err != nil && o.Logger != nil {
		o.Logger.Warn("consumer offsets restored from the backup: messages consumed since are redelivered", "err", err)
	}
	if !found {
		return t, nil
	}
	if err := t.decode(data, changes...); err != nil {
		return nil, fmt.Errorf("consumer offsets: %s: %w; restore it from a copy, or move it away to start without offsets", o.File, err)
	}
	return t, nil
}

// Damaged returns the reason why Open used the backup, or nil if it did not.
func (t *Table) Damaged() error { return t.file.Damaged() }

func (t *Table) decode(data []byte, changes ...[]byte) error {
	var c contents
	if err := json.Unmarshal(data, &c); err != nil {
		return err
	}
	for _, record := range changes {
		if err := c.apply(record); err != nil {
			return fmt.Errorf("journal: %w", err)
		}
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	offsetsErr := t.loadLocked(c.OffsetTable, func(at groupQueue, offset int64) {
		if at.queue >= 0 && offset >= 0 {
			t.cellLocked(at).Store(offset)
		}
	})
	resetsErr := t.loadLocked(c.Resets, func(at groupQueue, offset int64) {
		if at.queue >= 0 && offset >= restart {
			t.resets[at] = offset
		}
	})
	movesErr := t.loadLocked(c.Moves, func(at groupQueue, number int64) { putMove(t.moves.last, at, number) })
	ownErr := t.loadLocked(c.Own, func(at groupQueue, known int64) {
		if t.cells[at] != nil {
			t.own[at] = known
		}
	})
	t.moves.count = c.Moved
	t.moves.floor = c.MovedBefore
	t.state = c.StateVersion
	t.waiting.Store(int64(len(t.resets)))
	return cmp.Or(offsetsErr, resetsErr, movesErr, ownErr)
}

// loadLocked passes the entries of a table in file format to load, and indexes them.
func (t *Table) loadLocked(table fileTable, load func(at groupQueue, n int64)) error {
	for name, queues := range table {
		topic, group, ok := strings.Cut(name, separator)
		if !ok {
			return fmt.Errorf("entry %q is not topic%sgroup", name, separator)
		}
		for q, n := range queues {
			at := groupQueue{group, topic, q}
			load(at, n)
			t.indexLocked(at)
		}
	}
	return nil
}

// Commit sets a group's offset, even to a lower one, without file I/O. It returns false
// and does nothing if the queue or offset is negative, or a reset is pending.
// Java: ConsumerOffsetManager.commitOffset.
func (t *Table) Commit(group, topic string, queue int, offset int64) bool {
	return t.put(groupQueue{group, topic, queue}, offset, (*Table).setLocked)
}

// Advance is Commit, but ignores a lower offset, too.
func (t *Table) Advance(group, topic string, queue int, offset int64) bool {
	return t.put(groupQueue{group, topic, queue}, offset, (*Table).raiseLocked)
}

func (t *Table) put(at groupQueue, offset int64, store func(*Table, groupQueue, *cell, int64) bool) (stored bool) {
	if at.queue < 0 || offset < 0 {
		return false
	}
	if done, taken := t.putKnown(at, offset, store); done {
		return taken
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if _, waits := t.resets[at]; waits {
		return false
	}
	if !store(t, at, t.cellLocked(at), offset) {
		return false
	}
	t.ownLocked(at)
	return true
}

// putKnown stores the offset if that needs no new entry.
func (t *Table) putKnown(at groupQueue, offset int64, store func(*Table, groupQueue, *cell, int64) bool) (done, taken bool) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	if _, waits := t.resets[at]; waits {
		return true, false
	}
	cell := t.cells[at]
	if cell == nil {
		return false, false
	}
	if known, own := t.own[at]; t.following && (!own || known != t.moves.count) {
		return false, false
	}
	return true, store(t, at, cell, offset)
}

// setLocked stores an offset. The read lock suffices.
func (t *Table) setLocked(at groupQueue, c *cell, offset int64) (stored bool) {
	if c.Swap(offset) != offset {
		t.markUnsaved(at, c)
	}
	return true
}

// raiseLocked is setLocked unless a higher offset is stored. It allows concurrent stores.
func (t *Table) raiseLocked(at groupQueue, c *cell, offset int64) (stored bool) {
	for {
		was := c.Load()
		switch {
		case was > offset:
			return false
		case was == offset:
			return true
		case c.CompareAndSwap(was, offset):
			t.markUnsaved(at, c)
			return true
		}
	}
}

func (t *Table) cellLocked(at groupQueue) *cell {
	c := t.cells[at]
	if c == nil {
		c = &cell{key: snapshot.KeyOf(at.with(0))}
		c.Store(none)
		t.cells[at] = c
		t.indexLocked(at)
		if !message.IsLightQueue(at.topic) {
			t.begun.Add(1)
		}
	}
	return c
}

// Query returns a group's committed offset of a queue, false without one.
// Java: ConsumerOffsetManager.queryOffset.
func (t *Table) Query(group, topic string, queue int) (int64, bool) {
	t.mu.RLock()
	cell := t.cells[groupQueue{group, topic, queue}]
	t.mu.RUnlock()
	if cell == nil {
		return 0, false
	}
	offset := cell.Load()
	return max(offset, 0), offset != none
}

// Group scans the table and returns a copy of a group's offsets, empty if it is unknown.
func (t *Table) Group(group string) map[Key]int64 {
	offsets := make(map[Key]int64)
	t.mu.RLock()
	defer t.mu.RUnlock()
	for at, cell := range t.cells {
		if offset := cell.Load(); at.group == group && offset != none {
			offsets[Key{at.topic, at.queue}] = offset
		}
	}
	return offsets
}

// TopicsOf returns the topics in which a group has an offset, sorted. Lite topics count as their parent.
func (t *Table) TopicsOf(group string) []string {
	topics := make(map[string]struct{})
	t.mu.RLock()
	for at := range t.index[allOf(group, "")] {
		if c := t.cells[at]; at.queue < 0 || c != nil && c.Load() != none {
			topics[at.topic] = struct{}{}
		}
	}
	t.mu.RUnlock()
	return slices.Sorted(maps.Keys(topics))
}

// HasLite reports whether a group may have an offset in a lite topic of a parent.
func (t *Table) HasLite(group, parent string) bool {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.index[allOf(group, parent)] != nil
}

// OfQueue returns the offsets in a queue, by group.
func (t *Table) OfQueue(topic string, queue int) map[string]int64 {
	offsets := make(map[string]int64)
	t.mu.RLock()
	defer t.mu.RUnlock()
	for at := range t.index[allOf("", topic)] {
		if c := t.cells[at]; c != nil && at.queue == queue && c.Load() != none {
			offsets[at.group] = c.Load()
		}
	}
	return offsets
}

// Clamp lowers each offset, including resets and own offsets that are not in except, to limit, the end of its
// queue. It returns how many it lowered. limit runs without a lock. Without Clamp, new
// messages would count as consumed after a crash or failover that lost the log's tail.
func (t *Table) Clamp(limit func(topic string, queue int) int64, except ...protocol.OwnOffset) (n int) {
	t.mu.RLock()
	cells, resets := maps.Clone(t.cells), maps.Clone(t.resets)
	t.mu.RUnlock()
	for _, o := range except {
		delete(cells, groupQueueOf(o.GroupOffset))
	}
	for key, c := range cells {
		end := max(limit(key.topic, key.queue), 0)
		for at := c.Load(); at > end; at = c.Load() {
			if c.CompareAndSwap(at, end) {
				t.markUnsaved(key, nil)
				n++
				break
			}
		}
	}
	for at, offset := range resets {
		end := max(limit(at.topic, at.queue), 0)
		t.mu.Lock()
		if offset > end && t.resets[at] == offset { // else it has ended, or was replaced
			t.resets[at] = end
			t.changedLocked(at)
			n++
		}
		t.mu.Unlock()
	}
	return n
}

// Persist writes the table if it has changed or the last write failed. It blocks on file
// I/O but does not block commits. Java: ConsumerOffsetManager.persist.
func (t *Table) Persist() error {
	t.saving.Lock()
	defer t.saving.Unlock()
	t.mu.RLock() // so that the counted cells have set dirty
	begun := t.begun.Load()
	t.mu.RUnlock()
	if err := t.persist(); err != nil {
		return err
	}
	t.saved.Store(begun)
	return nil
}

// PersistFirst is Persist if a group's first offset in a queue may be unsaved, except in a light queue.
func (t *Table) PersistFirst() error {
	if t.saved.Load() == t.begun.Load() {
		return nil
	}
	return t.Persist()
}

func (t *Table) persist() error {
	if !t.dirty.Swap(false) {
		return nil
	}
	moves := t.Moves()
	if err := t.file.Commit(t.encodeChange, t.encodeWhole); err != nil {
		t.dirty.Store(true)
		return fmt.Errorf("consumer offsets: %w", err)
	}
	if moves == t.backedUp || t.file.BackUp() == nil { // offsets from before a move could skip messages
		t.backedUp = moves
	} else {
		t.dirty.Store(true) // the change is saved, and the next call repeats the backup
	}
	return nil
}

// Compact leaves the whole table in its file, without a journal.
func (t *Table) Compact() error { return t.rewrite(t.file.Compact) }

// Shrink is Compact that also renews the backup.
func (t *Table) Shrink() error { return t.rewrite(t.file.Shrink) }

func (t *Table) rewrite(how func(whole func() []byte) error) error {
	t.saving.Lock()
	defer t.saving.Unlock()
	if err := how(t.encodeWhole); err != nil {
		return fmt.Errorf("consumer offsets: %w", err)
	}
	return nil
}

// encode writes one line per topic and group, for readable diffs.
func encode(t protocol.OffsetTable, own []protocol.GroupOffset) []byte {
	out := encodeTable([]byte(`{"offsetTable":{`), t.Offsets)
	if len(t.Resets) > 0 {
		out = encodeTable(append(out, `,"resetOffsetTable":{`...), t.Resets)
	}
	if t.Moved > 0 {
		out = encodeTable(append(out, `,"movedTable":{`...), t.Moves)
		out = fmt.Appendf(out, `,"moved":%d,"movedBefore":%d`, t.Moved, t.MovedBefore)
	}
	if len(own) > 0 {
		out = encodeTable(append(out, `,"ownTable":{`...), own)
	}
	if t.Version.StateVersion > 0 {
		out = fmt.Appendf(out, `,"stateVersion":%d`, t.Version.StateVersion)
	}
	return append(out, '}')
}

// encodeTable appends the lines of one sorted table and its closing brace.
func encodeTable(out []byte, lines []protocol.GroupOffset) []byte {
	for i, l := range lines {
		if cap(out)-len(out) < 1<<10 { // append grows a large slice by only a quarter
			out = slices.Grow(out, len(out))
		}
		if i == 0 || lines[i-1].Topic != l.Topic || lines[i-1].Group != l.Group {
			if i > 0 {
				out = append(out, "},"...)
			}
			name, _ := json.Marshal(l.Topic + separator + l.Group) // a string always encodes
			out = append(append(append(out, '\n'), name...), ":{"...)
		} else {
			out = append(out, ',')
		}
		out = strconv.AppendInt(append(out, '"'), int64(l.QueueID), 10)
		out = strconv.AppendInt(append(out, `":`...), l.Offset, 10)
	}
	if len(lines) > 0 {
		out = append(out, "}\n"...)
	}
	return append(out, '}')
}
