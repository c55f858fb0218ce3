package keyindex

import (
	"fmt"
	"math"
	"slices"
	"sort"
	"sync"

	"github.com/pocketmq/pocketmq/internal/disk/vfs"
)

const (
	// DefaultTableEntries is the number of entries that fills a table.
	DefaultTableEntries = 64 << 10
	// A table's memory grows in chunks from firstChunk to maxChunk entries, by a factor of eight.
	firstChunk = 32
	maxChunk   = 4096
)

// Entry is one key of a record. Position and Time (milliseconds) are relative to the start of
// the [Span] that contains it.
type Entry struct {
	Hash, Position, Time uint32
}

// Span is the range of the log that a table or run covers. It is empty if Entries is 0.
type Span struct {
	Entries             int
	First, Last         int64 // positions
	FirstTime, LastTime int64 // store times, milliseconds
}

// Table holds entries in memory, in order of position. Its arrays are only appended to, so a
// copy of the struct is an immutable snapshot.
type Table struct {
	Span
	chunks [][]Entry // full
	tail   []Entry
}

// NewTable returns a table of at least one entry. It keeps entries.
func NewTable(first, firstTime int64, entries []Entry) Table {
	last := entries[len(entries)-1]
	span := Span{Entries: len(entries), First: first, Last: first + int64(last.Position), FirstTime: firstTime, LastTime: firstTime + int64(last.Time)}
	return Table{Span: span, chunks: [][]Entry{entries}}
}

// fits reports whether a position and time can be stored relative to the table's first ones.
func (t *Table) fits(position, time int64) bool {
	return t.Entries == 0 || time >= t.FirstTime && time-t.FirstTime <= math.MaxUint32 && position-t.First <= math.MaxUint32
}

// Add appends the entries of a record.
func (t *Table) Add(position, time int64, hashes []uint32) {
	if t.Entries == 0 {
		t.First, t.FirstTime = position, time
	}
	t.Last, t.LastTime = position, time
	t.Entries += len(hashes)
	for _, h := range hashes {
		if len(t.tail) == cap(t.tail) {
			size := firstChunk
			if n := len(t.tail); n > 0 {
				t.chunks = append(t.chunks, t.tail)
				size = min(8*n, maxChunk)
			}
			t.tail = make([]Entry, 0, size)
		}
		t.tail = append(t.tail, Entry{Hash: h, Position: uint32(position - t.First), Time: uint32(time - t.FirstTime)})
	}
}

// Chunks returns the entries in order. They share memory with the table.
func (t *Table) Chunks() [][]Entry {
	if len(t.tail) == 0 {
		return t.chunks
	}
	return append(slices.Clip(t.chunks), t.tail)
}

// upTo returns the table without the entries after a position.
func (t Table) upTo(position int64) Table {
	if t.Entries == 0 || position >= t.Last {
		return t
	}
	cut := Table{Span: Span{First: t.First, FirstTime: t.FirstTime}}
	for _, chunk := range t.Chunks() {
		n := sort.Search(len(chunk), func(i int) bool { return t.First+int64(chunk[i].Position) > position })
		if n == 0 {
			break
		}
		cut.Entries += n
		cut.Last, cut.LastTime = t.First+int64(chunk[n-1].Position), t.FirstTime+int64(chunk[n-1].Time)
		cut.chunks = append(cut.chunks, chunk[:n])
	}
	return cut
}

// from returns the table without the entries before a position.
func (t Table) from(position int64) (rest Table) {
	if t.Entries > 0 && position <= t.First {
		return t
	}
	for _, chunk := range t.Chunks() {
		for _, e := range chunk {
			if at := t.First + int64(e.Position); at >= position {
				rest.Add(at, t.FirstTime+int64(e.Time), []uint32{e.Hash})
			}
		}
	}
	return rest
}

// ErrCorrupt reports an index that differs from what was written, or from the log.
var ErrCorrupt = fmt.Errorf("%w: key index", vfs.ErrCorrupt)

// Index is the key index of a store. Set the exported fields before the first call. Flush, Sync,
// Roll, Trim, Load, Reset and Close must not overlap. The other methods are safe for concurrent use.
type Index struct {
	vfs.Series       // of runs. Its Mu also guards the fields below, and is never held while a run is read or written
	TableEntries int // entries that fill a table
	FileBlocks   int // blocks that fill a file

	table  Table
	sealed []*Table // oldest first; readers keep the slice, so its elements are never replaced
	runs   []*run   // likewise

	scratch sync.Pool // of *runScratch
}

// AddBatch indexes n records with consecutive positions and one store time. keys returns how
// many of the hashes belong to record i. AddBatch reports whether it sealed a table.
func (x *Index) AddBatch(first, time int64, hashes []uint32, n int, keys func(i int) int) (sealed bool) {
	if len(hashes) == 0 {
		return false
	}
	x.Mu.Lock()
	defer x.Mu.Unlock()
	for i := range n {
		if k := keys(i); k > 0 {
			sealed = x.addLocked(first+int64(i), time, hashes[:k]) || sealed
			hashes = hashes[k:]
		}
	}
	return sealed
}

// Add indexes one record. It reports whether it sealed a table.
func (x *Index) Add(position, time int64, hashes []uint32) (sealed bool) {
	if len(hashes) == 0 {
		return false
	}
	x.Mu.Lock()
	defer x.Mu.Unlock()
	return x.addLocked(position, time, hashes)
}

func (x *Index) addLocked(position, time int64, hashes []uint32) (sealed bool) {
	if !x.table.fits(position, time) {
		sealed = true
		x.sealLocked()
	}
	x.table.Add(position, time, hashes)
	if x.table.Entries >= x.TableEntries {
		sealed = true
		x.sealLocked()
	}
	return sealed
}

// sealLocked begins a new table.
func (x *Index) sealLocked() {
	full := x.table
	x.sealed = append(x.sealed, &full)
	x.table = Table{}
	if len(full.chunks) > 0 {
		x.table.tail = make([]Entry, 0, min(maxChunk, x.TableEntries)) // the next table is likely to fill too
	}
}

// view is a snapshot of the index for a reader.
type view struct {
	runs   []*run
	sealed []*Table
	table  Table
}

func (x *Index) view() view {
	x.Mu.RLock()
	defer x.Mu.RUnlock()
	return view{runs: x.runs, sealed: x.sealed, table: x.table}
}

// tables returns the tables that have entries, oldest first.
func (v *view) tables() []*Table {
	if v.table.Entries == 0 {
		return v.sealed
	}
	return append(slices.Clip(v.sealed), &v.table)
}

// writable returns the oldest sealed table if it ends at or before limit, and otherwise nil.
func (x *Index) writable(limit int64) *Table {
	x.Mu.RLock()
	defer x.Mu.RUnlock()
	if len(x.sealed) > 0 && x.sealed[0].Last <= limit {
		return x.sealed[0]
	}
	return nil
}

// Flush writes the sealed tables that end at or before limit as runs, without syncing them.
// It returns early when stop returns true.
func (x *Index) Flush(limit int64, stop func() bool) error {
	for !stop() {
		t := x.writable(limit)
		if t == nil {
			return nil
		}
		r, err := x.writeRun(t)
		if err != nil {
			return err
		}
		x.Mu.Lock()
		r.file.Blocks += r.blocks()
		r.file.Dirty = true
		x.runs = append(x.runs, r)
		x.sealed = slices.Clone(x.sealed[1:]) // reslicing would keep the table in memory
		x.Mu.Unlock()
	}
	return nil
}

// Unwritten returns the number of sealed tables in memory.
func (x *Index) Unwritten() int {
	x.Mu.RLock()
	defer x.Mu.RUnlock()
	return len(x.sealed)
}
