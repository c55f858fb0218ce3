package keyindex

import (
	"fmt"
	"math"
	"slices"
	"sort"
	"sync"

	"github.com/pocketmq/pocketmq/internal/vfs"
)

const (
	// tableEntries is the number of entries that fills a table.
	DefaultTableEntries = 64 << 10
	// firstChunk and maxChunk are the entries of the first piece of a table's
	// memory and of the largest; each is eight times the one before.
	firstChunk = 32
	maxChunk   = 4096
)

// keyEntry is an entry of a table or run. Position and time count from those of
// the first entry, in milliseconds.
type Entry struct {
	Hash, Position, Time uint32
}

// Span is what a table or run covers. It holds something if entries is not 0.
type Span struct {
	Entries             int
	First, Last         int64 // positions
	FirstTime, LastTime int64 // store times, milliseconds
}

// keyTable is a table of the index. Its entries are in the order of their
// positions. The arrays behind chunks and tail only grow: a copy of the struct
// stays as it is.
type Table struct {
	Span
	chunks [][]Entry // full ones
	tail   []Entry
}

// NewTable returns a table of at least one entry. It keeps entries.
func NewTable(first, firstTime int64, entries []Entry) Table {
	last := entries[len(entries)-1]
	span := Span{Entries: len(entries), First: first, Last: first + int64(last.Position), FirstTime: firstTime, LastTime: firstTime + int64(last.Time)}
	return Table{Span: span, chunks: [][]Entry{entries}}
}

// fits reports whether the entries of a record can be told from the first.
func (t *Table) fits(position, time int64) bool {
	return t.Entries == 0 || time >= t.FirstTime && time-t.FirstTime <= math.MaxUint32 && position-t.First <= math.MaxUint32
}

// add appends the entries of a record.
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

// pieces are the entries in order.
func (t *Table) Chunks() [][]Entry {
	if len(t.tail) == 0 {
		return t.chunks
	}
	return append(slices.Clip(t.chunks), t.tail)
}

// upTo cuts the table behind a position.
func (t Table) upTo(position int64) Table {
	if t.Entries == 0 || position >= t.Last {
		return t
	}
	cut := Table{Span: Span{First: t.First, FirstTime: t.FirstTime}}
	for _, piece := range t.Chunks() {
		n := sort.Search(len(piece), func(i int) bool { return t.First+int64(piece[i].Position) > position })
		if n == 0 {
			break
		}
		cut.Entries += n
		cut.Last, cut.LastTime = t.First+int64(piece[n-1].Position), t.FirstTime+int64(piece[n-1].Time)
		cut.chunks = append(cut.chunks, piece[:n])
	}
	return cut
}

// ErrCorrupt reports an index that differs from what was written, or from the log.
var ErrCorrupt = fmt.Errorf("%w: key index", vfs.ErrCorrupt)

// Config configures an [Index]. A read-only index needs no FS and no FileBlocks.
type Config struct {
	Dir          string
	FS           vfs.FS
	Handles      *vfs.Handles // for reading
	TableEntries int          // entries that fill a table
	FileBlocks   int          // blocks that fill a file
}

// Index is the key index of a store. Set Config before the first call. Flush, Sync, Roll,
// Trim, Load, Reset and Close must not overlap. The other methods are safe for concurrent use.
type Index struct {
	Config

	// mu guards table, sealed, runs and files. It is never held while a run is read or written.
	mu     sync.RWMutex
	table  Table
	sealed []*Table     // oldest first; readers keep the slice, so its elements are never replaced
	runs   []*run       // likewise
	files  []*indexFile // in order of their numbers, which have no gap

	obsolete []*indexFile // files whose removal failed
	syncErr  error        // permanent: after a failed sync the kernel may have dropped a run
	scratch  sync.Pool    // of *runScratch
}

// AddBatch indexes n records with consecutive positions and one store time. keys returns how
// many of the hashes belong to record i. AddBatch reports whether it sealed a table.
func (x *Index) AddBatch(first, time int64, hashes []uint32, n int, keys func(i int) int) (sealed bool) {
	if len(hashes) == 0 {
		return false
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	for i := range n {
		if k := keys(i); k > 0 {
			sealed = x.addLocked(first+int64(i), time, hashes[:k]) || sealed
			hashes = hashes[k:]
		}
	}
	return sealed
}

// add indexes one record.
func (x *Index) Add(position, time int64, hashes []uint32) (sealed bool) {
	if len(hashes) == 0 {
		return false
	}
	x.mu.Lock()
	defer x.mu.Unlock()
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
		x.table.tail = make([]Entry, 0, min(maxChunk, x.TableEntries)) // it will fill up, too
	}
}

// keyView is what a reader took from the index under its lock. Positions ascend
// from runs over sealed to table.
type view struct {
	runs   []*run
	sealed []*Table
	table  Table
}

func (x *Index) view() view {
	x.mu.RLock()
	defer x.mu.RUnlock()
	return view{runs: x.runs, sealed: x.sealed, table: x.table}
}

// tables are the tables of the view, oldest first.
func (v *view) tables() []*Table {
	if v.table.Entries == 0 {
		return v.sealed
	}
	return append(slices.Clip(v.sealed), &v.table)
}

// writable is the oldest sealed table if it ends at or below a position.
func (x *Index) writable(limit int64) *Table {
	x.mu.RLock()
	defer x.mu.RUnlock()
	if len(x.sealed) > 0 && x.sealed[0].Last <= limit {
		return x.sealed[0]
	}
	return nil
}

// flush writes the sealed tables up to a position as runs, unless ending tells
// it to give up. Only one goroutine at a time calls it.
func (x *Index) Flush(limit int64, ending func() bool) error {
	for !ending() {
		t := x.writable(limit)
		if t == nil {
			return nil
		}
		r, err := x.writeRun(t)
		if err != nil {
			return err
		}
		x.mu.Lock()
		r.file.blocks += r.blocks()
		r.file.dirty = true
		x.runs = append(x.runs, r)
		x.sealed = slices.Clone(x.sealed[1:]) // the array would keep the table
		x.mu.Unlock()
	}
	return nil
}

// unwritten is the number of sealed tables.
func (x *Index) Unwritten() int {
	x.mu.RLock()
	defer x.mu.RUnlock()
	return len(x.sealed)
}
