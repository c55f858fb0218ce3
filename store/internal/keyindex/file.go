package keyindex

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"sort"

	"github.com/pocketmq/pocketmq/internal/disk/vfs"
)

const (
	// Magic begins each index file: "PMQK".
	Magic = 0x504D514B
	// DefaultFileBlocks is the number of blocks in a file of 64 MiB. The first holds its stamp.
	DefaultFileBlocks = 16384
)

// runScratch holds the buffers for encoding a run.
type runScratch struct {
	entries, spare []Entry
	bytes          []byte
}

// writeRun sorts a table and writes it after the last run. It does not publish the run.
func (x *Index) writeRun(t *Table) (*run, error) {
	m, ok := x.scratch.Get().(*runScratch)
	if !ok {
		m = new(runScratch)
	}
	defer x.scratch.Put(m)
	m.entries = slices.Grow(m.entries[:0], t.Entries)
	for _, chunk := range t.Chunks() {
		m.entries = append(m.entries, chunk...)
	}
	m.spare = slices.Grow(m.spare[:0], len(m.entries))[:len(m.entries)]
	var firstHashes []uint32
	m.bytes, firstHashes = appendRun(m.bytes[:0], t.Span, sortByHash(m.entries, m.spare))
	f, at, err := x.fileFor(uint32(len(m.bytes) / vfs.BlockSize))
	if err == nil {
		err = x.FS.WriteAt(f.File, m.bytes, int64(at)*vfs.BlockSize)
	}
	if err != nil {
		return nil, fmt.Errorf("store: write key index: %w", err)
	}
	r := &run{Span: t.Span, file: f, at: at}
	r.firstHashes.Store(&firstHashes)
	return r, nil
}

// fileFor returns the file and first block for a new run. It creates the next file if the last one has no room.
func (x *Index) fileFor(blocks uint32) (*vfs.NumberedFile, uint32, error) {
	x.Mu.RLock()
	var f *vfs.NumberedFile
	number, at := uint32(0), uint32(1)
	if n := len(x.Files); n > 0 {
		f = x.Files[n-1]
		number, at = f.Number+1, f.Blocks
	}
	x.Mu.RUnlock()
	if f != nil && (at == 1 || int(at+blocks) <= x.FileBlocks) {
		return f, at, nil
	}
	f, err := x.Create(number)
	if err != nil {
		return nil, 0, err
	}
	x.Mu.Lock()
	x.Files = append(x.Files, f)
	x.Mu.Unlock()
	return f, 1, nil
}

// Trim drops the runs and tables that end before first, the first position of the log, and removes the files that
// hold nothing else. A checkpoint may still list those files; Load does not need them.
func (x *Index) Trim(first int64) error {
	x.Mu.Lock()
	n := sort.Search(len(x.runs), func(i int) bool { return x.runs[i].Last >= first })
	x.runs = slices.Clone(x.runs[n:])
	n = sort.Search(len(x.sealed), func(i int) bool { return x.sealed[i].Last >= first })
	x.sealed = slices.Clone(x.sealed[n:])
	x.table = x.table.from(first)
	below := uint32(math.MaxUint32)
	if len(x.runs) > 0 {
		below = x.runs[0].file.Number
	}
	x.Mu.Unlock()
	return errors.Join(x.Retire(below), x.RemoveRetired())
}

// State describes the index as of one position, for a checkpoint.
type State struct {
	Files  []vfs.FileState
	Runs   []RunState
	Tables []Table // in order of position; all but the last are sealed
}

// RunState describes a run.
type RunState struct {
	File, At uint32 // numbers of the file and of the header block
	Span     Span
}

// StateAt returns the state as of the position that upTo returns. It calls upTo under the lock,
// so that no run extends beyond the position.
func (x *Index) StateAt(upTo func() int64) (st State, position int64) {
	x.Mu.RLock()
	position = upTo()
	for _, f := range x.Files {
		st.Files = append(st.Files, f.FileState)
	}
	v := view{runs: x.runs, sealed: x.sealed, table: x.table}
	x.Mu.RUnlock()
	for _, r := range v.runs {
		st.Runs = append(st.Runs, RunState{File: r.file.Number, At: r.at, Span: r.Span})
	}
	for _, t := range v.tables() {
		if cut := t.upTo(position); cut.Entries > 0 {
			st.Tables = append(st.Tables, cut)
		}
	}
	return st, position
}

// from returns the state without what ends before first. ok is false if the state is invalid.
func (st State) from(first int64) (kept State, ok bool) {
	blocks := make(map[uint32]uint32) // of each file
	for i, f := range st.Files {
		if i > 0 && st.Files[i-1].Number+1 != f.Number || f.Blocks < 1 {
			return kept, false
		}
		blocks[f.Number] = f.Blocks
	}
	last, lowest := int64(0), uint32(math.MaxUint32)
	for _, r := range st.Runs {
		if r.Span.First <= last {
			return kept, false
		}
		last = r.Span.Last
		if last < first {
			continue
		}
		if run := (run{Span: r.Span, at: r.At}); !run.fits(blocks[r.File]) {
			return kept, false
		}
		lowest = min(lowest, r.File)
		kept.Runs = append(kept.Runs, r)
	}
	for i, f := range st.Files {
		if f.Number >= lowest || i == len(st.Files)-1 {
			kept.Files = append(kept.Files, f)
		}
	}
	for _, t := range st.Tables {
		if t.Last >= first {
			kept.Tables = append(kept.Tables, t)
		}
	}
	return kept, true
}

// Load restores the index from a checkpoint, without what ends before first, the first position
// of the log. It truncates or removes file content that the state does not list. If the state is
// invalid or does not match the files, it returns false and changes nothing.
func (x *Index) Load(st State, first int64) (ok bool, err error) {
	if st, ok = st.from(first); ok {
		if ok, err = x.Open(st.Files); ok {
			x.adopt(st, x.Files)
		}
	}
	return ok, err
}

// LoadReadOnly is Load without changes to the files. The index must not be written afterwards.
func (x *Index) LoadReadOnly(st State, first int64) (loaded bool) {
	st, ok := st.from(first)
	if !ok || !x.Match(st.Files) {
		return false
	}
	var files []*vfs.NumberedFile
	for _, fs := range st.Files {
		files = append(files, x.Describe(fs))
	}
	x.adopt(st, files)
	return true
}

// Reset empties the index and removes its files.
func (x *Index) Reset() error {
	err := x.Series.Reset()
	x.adopt(State{}, nil)
	return err
}

// adopt replaces the content of the index by st, whose files are given.
func (x *Index) adopt(st State, files []*vfs.NumberedFile) {
	var runs []*run
	for _, r := range st.Runs {
		runs = append(runs, &run{Span: r.Span, file: files[r.File-files[0].Number], at: r.At})
	}
	x.Mu.Lock()
	defer x.Mu.Unlock()
	x.Files = files
	x.runs = runs
	x.sealed = nil
	x.table = Table{}
	for i, t := range st.Tables {
		if i > 0 {
			x.sealLocked()
		}
		x.table = t
	}
}

// Roll starts a new file if the last one has at least limit blocks.
func (x *Index) Roll(limit uint32) error {
	x.Mu.RLock()
	n := len(x.Files)
	large := n > 0 && x.Files[n-1].Blocks >= limit
	x.Mu.RUnlock()
	if !large {
		return nil
	}
	_, _, err := x.fileFor(uint32(x.FileBlocks))
	return err
}

// Size is that of the entries in use, in bytes.
type Size struct {
	Total     int64
	FirstFile int64 // in the oldest file
	Unwritten int64 // in tables
}

// Size counts each table as the run that it will become, in a new file.
func (x *Index) Size() (size Size) {
	v := x.view()
	for _, r := range v.runs {
		bytes := int64(r.blocks()) * vfs.BlockSize
		size.Total += bytes
		if r.file == v.runs[0].file {
			size.FirstFile += bytes
		}
	}
	for _, t := range v.tables() {
		size.Unwritten += int64(2+dataBlocks(t.Entries)) * vfs.BlockSize
	}
	size.Total += size.Unwritten
	return size
}
