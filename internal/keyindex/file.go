package keyindex

import (
	"crypto/rand"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"sort"

	"github.com/pocketmq/pocketmq/internal/vfs"
)

const (
	indexMagic = 0x504D514B // "PMQK"
	// DefaultFileBlocks is the number of blocks in a file of 64 MiB. The first holds its stamp.
	DefaultFileBlocks = 16384
)

// runScratch holds the buffers for encoding a run.
type runScratch struct {
	entries, spare []Entry
	bytes          []byte
}

// indexFile is one file of runs.
type indexFile struct {
	number uint32
	stamp  vfs.Stamp
	path   string

	// Guarded by Index.mu.
	blocks uint32   // blocks in use
	dirty  bool     // written to since the last sync
	file   *os.File // for writing; nil once the file is full and synced

	listed bool // its directory entry is synced; used by Sync only
}

func (f *indexFile) stampBlock() []byte { return vfs.StampBlock(indexMagic, f.number, f.stamp) }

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
		err = x.FS.WriteAt(f.file, m.bytes, int64(at)*vfs.BlockSize)
	}
	if err != nil {
		return nil, fmt.Errorf("store: write key index: %w", err)
	}
	r := &run{Span: t.Span, file: f, at: at}
	r.firstHashes.Store(&firstHashes)
	return r, nil
}

// fileFor returns the file and first block for a new run. It creates the next file if the last
// one has no room.
func (x *Index) fileFor(blocks uint32) (*indexFile, uint32, error) {
	x.mu.RLock()
	var f *indexFile
	number, at := uint32(0), uint32(1)
	if n := len(x.files); n > 0 {
		f = x.files[n-1]
		number, at = f.number+1, f.blocks
	}
	x.mu.RUnlock()
	if f != nil && (at == 1 || int(at+blocks) <= x.FileBlocks) {
		return f, at, nil
	}
	f, err := x.create(number)
	if err != nil {
		return nil, 0, err
	}
	x.mu.Lock()
	x.files = append(x.files, f)
	x.mu.Unlock()
	return f, 1, nil
}

func (x *Index) create(number uint32) (*indexFile, error) {
	if err := x.FS.Mkdir(x.Dir); err != nil {
		return nil, err
	}
	f := &indexFile{number: number, path: filepath.Join(x.Dir, vfs.NumberedName(number)), blocks: 1, dirty: true}
	if _, err := rand.Read(f.stamp[:]); err != nil {
		return nil, err
	}
	file, err := x.FS.Create(f.path)
	if err != nil {
		return nil, err
	}
	if err := x.FS.WriteAt(file, f.stampBlock(), 0); err != nil {
		return nil, errors.Join(err, file.Close())
	}
	f.file = file
	return f, nil
}

// Sync makes all written runs durable, and closes the write handles of full files. After a
// failed fsync every call fails.
func (x *Index) Sync() error {
	err := x.syncErr
	x.mu.Lock()
	var dirty []*indexFile
	for _, f := range x.files {
		if f.dirty && err == nil {
			f.dirty = false
			dirty = append(dirty, f)
		}
	}
	x.mu.Unlock()
	for _, f := range dirty {
		if err = x.FS.SyncFile(f.file); err == nil && !f.listed {
			err = x.FS.SyncDir(x.Dir)
			f.listed = err == nil
		}
		if err != nil {
			x.syncErr = err
			break
		}
	}
	if err == nil {
		err = x.closeFull()
	}
	if err != nil {
		return fmt.Errorf("store: sync key index: %w", err)
	}
	return nil
}

func (x *Index) closeFull() error {
	x.mu.Lock()
	defer x.mu.Unlock()
	for _, f := range x.files[:max(0, len(x.files)-1)] {
		if f.file == nil || f.dirty {
			continue
		}
		err := f.file.Close()
		f.file = nil
		if err != nil {
			return err
		}
		x.FS.Untrack(f.path)
	}
	return nil
}

// Trim drops the runs and tables that end before first, the first position of the log, and
// removes the files that hold nothing else. A checkpoint may still list those files; Load does
// not need them.
func (x *Index) Trim(first int64) error {
	x.mu.Lock()
	n := sort.Search(len(x.runs), func(i int) bool { return x.runs[i].Last >= first })
	x.runs = slices.Clone(x.runs[n:])
	n = sort.Search(len(x.sealed), func(i int) bool { return x.sealed[i].Last >= first })
	x.sealed = slices.Clone(x.sealed[n:])
	if x.table.Last < first {
		x.table = Table{}
	}
	n = max(0, len(x.files)-1) // the last one is written to
	if len(x.runs) > 0 {
		n = slices.Index(x.files, x.runs[0].file)
	}
	x.obsolete = append(x.obsolete, x.files[:n]...)
	x.files = slices.Clone(x.files[n:])
	var errs []error
	for _, f := range x.obsolete {
		if f.file != nil {
			errs = append(errs, f.file.Close())
			f.file = nil
		}
	}
	x.mu.Unlock()
	var kept []*indexFile
	for _, f := range x.obsolete {
		if err := x.Handles.Remove(x.FS, f.path, f.path); err != nil {
			kept, errs = append(kept, f), append(errs, err)
		}
	}
	x.obsolete = kept
	return errors.Join(errs...)
}

// State describes the index as of one position, for a checkpoint.
type State struct {
	Files  []FileState
	Runs   []RunState
	Tables []Table // in order of position; all but the last are sealed
}

// FileState describes an index file.
type FileState struct {
	Number, Blocks uint32
	Stamp          vfs.Stamp
}

// RunState describes a run.
type RunState struct {
	File, At uint32 // numbers of the file and of the header block
	Span     Span
}

// StateAt returns the state as of the position that upTo returns. It calls upTo under the lock,
// so that no run extends beyond the position.
func (x *Index) StateAt(upTo func() int64) (st State, position int64) {
	x.mu.RLock()
	position = upTo()
	for _, f := range x.files {
		st.Files = append(st.Files, FileState{Number: f.number, Blocks: f.blocks, Stamp: f.stamp})
	}
	v := view{runs: x.runs, sealed: x.sealed, table: x.table}
	x.mu.RUnlock()
	for _, r := range v.runs {
		st.Runs = append(st.Runs, RunState{File: r.file.number, At: r.at, Span: r.Span})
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
	var files []*indexFile
	defer func() {
		if !ok {
			for _, f := range files {
				err = errors.Join(err, f.file.Close())
			}
		}
	}()
	if st, ok = st.from(first); !ok {
		return false, nil
	}
	ok = false
	for _, fs := range st.Files {
		f, found := x.openFile(fs)
		if !found {
			return false, nil
		}
		files = append(files, f)
	}
	for _, f := range files {
		if err := x.FS.Truncate(f.file, int64(f.blocks)*vfs.BlockSize); err != nil {
			return false, err
		}
	}
	x.adopt(st, files)
	ok = true // from here on Close releases the handles
	return ok, errors.Join(x.removeOthers(), x.closeFull())
}

// LoadReadOnly is Load without changes to the files. The index must not be written afterwards.
func (x *Index) LoadReadOnly(st State, first int64) bool {
	st, ok := st.from(first)
	if !ok {
		return false
	}
	var files []*indexFile
	for _, fs := range st.Files {
		f := x.fileOf(fs)
		if !f.matches() {
			return false
		}
		files = append(files, f)
	}
	x.adopt(st, files)
	return true
}

// adopt replaces the content of the index by st, whose files are given.
func (x *Index) adopt(st State, files []*indexFile) {
	var runs []*run
	for _, r := range st.Runs {
		runs = append(runs, &run{Span: r.Span, file: files[r.File-files[0].number], at: r.At})
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	x.files, x.runs, x.sealed, x.table = files, runs, nil, Table{}
	for i, t := range st.Tables {
		if i > 0 {
			x.sealLocked()
		}
		x.table = t
	}
}

func (x *Index) fileOf(st FileState) *indexFile {
	return &indexFile{number: st.Number, stamp: st.Stamp, blocks: st.Blocks, listed: true, path: filepath.Join(x.Dir, vfs.NumberedName(st.Number))}
}

// openFile opens a file for writing if it matches the checkpoint.
func (x *Index) openFile(st FileState) (*indexFile, bool) {
	f := x.fileOf(st)
	if !f.matches() {
		return nil, false // the store rebuilds the index
	}
	var err error
	f.file, err = x.FS.Open(f.path)
	return f, err == nil
}

// matches reports whether the file exists with the expected stamp and at least its size.
func (f *indexFile) matches() bool {
	return f.blocks >= 1 && vfs.IsStamped(f.path, f.stampBlock(), int64(f.blocks)*vfs.BlockSize)
}

// Reset empties the index and removes its files.
func (x *Index) Reset() error {
	err := x.Close()
	x.mu.Lock()
	x.files, x.runs, x.sealed, x.table = nil, nil, nil, Table{}
	x.mu.Unlock()
	return errors.Join(err, x.removeOthers())
}

// removeOthers removes the numbered files that are not in use.
func (x *Index) removeOthers() error { return vfs.RemoveNumbered(x.FS, x.Dir, x.has) }

func (x *Index) has(number uint32) bool {
	x.mu.RLock()
	defer x.mu.RUnlock()
	n := len(x.files)
	return n > 0 && number >= x.files[0].number && number <= x.files[n-1].number
}

// Close closes the write handles.
func (x *Index) Close() error {
	x.mu.Lock()
	defer x.mu.Unlock()
	var errs []error
	for _, f := range x.files {
		if f.file != nil {
			errs = append(errs, f.file.Close())
			f.file = nil
		}
	}
	return errors.Join(errs...)
}

// Roll starts a new file if the last one has at least limit blocks.
func (x *Index) Roll(limit uint32) error {
	x.mu.RLock()
	n := len(x.files)
	large := n > 0 && x.files[n-1].blocks >= limit
	x.mu.RUnlock()
	if !large {
		return nil
	}
	_, _, err := x.fileFor(uint32(x.FileBlocks))
	return err
}
