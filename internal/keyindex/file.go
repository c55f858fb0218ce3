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
	// indexBlocks is the number of blocks that an index file of 64 MiB holds.
	// The first is its stamp: magic 4, number 4, stamp 16 bytes, zeros.
	DefaultFileBlocks = 16384
)

// runScratch is the memory in which a run is made.
type runScratch struct {
	entries, spare []Entry
	bytes          []byte
}

// indexFile is one file of runs.
type indexFile struct {
	number uint32
	stamp  vfs.Stamp
	path   string

	// Guarded by keyIndex.mu.
	blocks uint32   // length: what is behind is not in use
	dirty  bool     // written to since the last sync
	file   *os.File // for writing; nil once the file is full and synced

	listed bool // its entry in the folder is synced. Owned by the janitor
}

func (f *indexFile) stampBlock() []byte { return vfs.StampBlock(indexMagic, f.number, f.stamp) }

// writeRun sorts a table and writes it behind the last run. It does not publish
// it.
func (x *Index) writeRun(t *Table) (*run, error) {
	m, ok := x.scratch.Get().(*runScratch)
	if !ok {
		m = new(runScratch)
	}
	defer x.scratch.Put(m)
	m.entries = slices.Grow(m.entries[:0], t.Entries)
	for _, piece := range t.Chunks() {
		m.entries = append(m.entries, piece...)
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

// fileFor returns the file for a run of so many blocks, and where it begins. It
// makes the next file when the last one has no room.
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

// sync makes all runs written so far durable, and closes the write handles of
// files that are full. Only the janitor calls it, or whoever closes the store
// after the janitor has ended.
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

// trim forgets what lies below the first position of the log and removes the
// files that hold nothing else. A checkpoint may still name them: load expects
// no file of what the log does not hold.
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

// indexState is the key index as of one position.
type State struct {
	Files  []FileState
	Runs   []RunState
	Tables []Table // in the order of their positions; the last is not full
}

// indexFileState is what a checkpoint says about an index file.
type FileState struct {
	Number, Blocks uint32
	Stamp          vfs.Stamp
}

// indexRunState is what a checkpoint says about a run.
type RunState struct {
	File, At uint32 // numbers of the file and of the header block
	Span     Span
}

// stateAt describes the index as of the position that the function gives, which
// is called under the lock: all runs lie below it, all above it is in tables.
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

// from leaves out what lies below the first position of the log. ok is false for
// what no index can be.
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

// load takes over what a checkpoint describes, as far as it does not lie below
// the first position of the log. ok is false when it is not all there; nothing
// is changed then.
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
		f, there := x.openFile(fs)
		if !there {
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
	ok = true // close lets the handles go
	return ok, errors.Join(x.removeOthers(), x.closeFull())
}

// show takes over what a checkpoint describes for reading only. It reports
// whether the files are those it was made with.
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

// adopt makes the index what st says. files are those of st.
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

// openFile opens a file and compares it with what a checkpoint says.
func (x *Index) openFile(st FileState) (*indexFile, bool) {
	f := x.fileOf(st)
	if !f.matches() {
		return nil, false // rebuilt
	}
	var err error
	f.file, err = x.FS.Open(f.path)
	return f, err == nil
}

// matches reports whether the file is there, as a checkpoint describes it.
func (f *indexFile) matches() bool {
	return f.blocks >= 1 && vfs.IsStamped(f.path, f.stampBlock(), int64(f.blocks)*vfs.BlockSize)
}

// reset forgets everything and removes the files.
func (x *Index) Reset() error {
	err := x.Close()
	x.mu.Lock()
	x.files, x.runs, x.sealed, x.table = nil, nil, nil, Table{}
	x.mu.Unlock()
	return errors.Join(err, x.removeOthers())
}

// removeOthers removes files with the name of an index file that are not in use.
func (x *Index) removeOthers() error { return vfs.RemoveNumbered(x.FS, x.Dir, x.has) }

func (x *Index) has(number uint32) bool {
	x.mu.RLock()
	defer x.mu.RUnlock()
	n := len(x.files)
	return n > 0 && number >= x.files[0].number && number <= x.files[n-1].number
}

// close lets the write handles go.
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

// roll starts a new file if the last one has at least limit blocks.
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
