package vfs

import (
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
)

// syncTracker records what fsync has not covered yet: file tails, directory entries and
// overwritten bytes. Anything it does not list is durable.
//
// It describes the least that survives a power loss; later writes and removed names may
// survive too. Either version of a replaced file may survive, and it assumes the newer.
//
// All paths are clean.
type Tracker struct {
	mu     sync.Mutex                     // guards all below
	bytes  map[string]int64               // file -> bytes covered, for files that are written to
	names  map[string]map[string]struct{} // folder -> names in it that are not covered
	former map[string][]Range             // file -> what was overwritten since its last fsync, oldest first
}

// formerBytes is a file range before it was overwritten.
type Range struct {
	At   int64
	Data []byte
}

func NewTracker() *Tracker {
	return &Tracker{bytes: make(map[string]int64), names: make(map[string]map[string]struct{}), former: make(map[string][]Range)}
}

// covered records the durable length of a file.
func (t *Tracker) fileSynced(path string, bytes int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	path = filepath.Clean(path)
	t.bytes[path] = bytes
	delete(t.former, path)
}

// overwritten records the old content of a range that the caller will overwrite and sync.
func (t *Tracker) overwritten(path string, at int64, data []byte) {
	t.mu.Lock()
	defer t.mu.Unlock()
	path = filepath.Clean(path)
	t.former[path] = append(t.former[path], Range{at, data})
}

// found notes the length of a file that is opened, unless it is known.
func (t *Tracker) opened(path string, bytes int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	path = filepath.Clean(path)
	if _, known := t.bytes[path]; !known {
		t.bytes[path] = bytes
	}
}

// cutOff notes that a file is cut to a length.
func (t *Tracker) truncated(path string, bytes int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	path = filepath.Clean(path)
	if have, known := t.bytes[path]; known {
		t.bytes[path] = min(have, bytes)
	}
}

// finished forgets a file that is wholly durable.
func (t *Tracker) untrack(path string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.bytes, filepath.Clean(path))
	delete(t.former, filepath.Clean(path))
}

// made notes a name that its folder's last fsync did not cover.
func (t *Tracker) created(path string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.createdLocked(filepath.Clean(path))
}

func (t *Tracker) createdLocked(path string) {
	dir, name := filepath.Split(path)
	dir = filepath.Clean(dir)
	if t.names[dir] == nil {
		t.names[dir] = make(map[string]struct{})
	}
	t.names[dir][name] = struct{}{}
}

// forgetLocked takes a name out of those that are not covered.
func (t *Tracker) forgetLocked(path string) {
	dir, name := filepath.Split(path)
	dir = filepath.Clean(dir)
	if names := t.names[dir]; names != nil {
		if delete(names, name); len(names) == 0 {
			delete(t.names, dir)
		}
	}
}

// uncovered lists the names of a folder that an fsync that begins now will cover.
func (t *Tracker) unsyncedNames(dir string) []string {
	t.mu.Lock()
	defer t.mu.Unlock()
	names := make([]string, 0, len(t.names[filepath.Clean(dir)]))
	for name := range t.names[filepath.Clean(dir)] {
		names = append(names, name)
	}
	return names
}

// listed notes that an fsync of a folder covered names.
func (t *Tracker) dirSynced(dir string, names []string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, name := range names {
		t.forgetLocked(filepath.Join(dir, name))
	}
}

// renamed moves what is known of a file or folder to its new name. replaced
// means that there was another of that name, which stays as durable as it was.
func (t *Tracker) renamed(from, to string, replaced bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	from, to = filepath.Clean(from), filepath.Clean(to)
	t.forgetLocked(from)
	moveLocked(t.bytes, from, to)
	moveLocked(t.names, from, to)
	moveLocked(t.former, from, to)
	if !replaced {
		t.createdLocked(to)
	}
}

// moveLocked moves the entries at or below from to the path to, replacing those there.
func moveLocked[V any](m map[string]V, from, to string) {
	deleteBelow(m, to)
	for path, v := range m {
		if below(path, from) {
			delete(m, path)
			m[to+path[len(from):]] = v
		}
	}
}

func deleteBelow[V any](m map[string]V, dir string) {
	for path := range m {
		if below(path, dir) {
			delete(m, path)
		}
	}
}

// below reports whether path is dir or lies in it.
func below(path, dir string) bool {
	rest, ok := strings.CutPrefix(path, dir)
	return ok && (rest == "" || os.IsPathSeparator(rest[0]))
}

// removed forgets a file or folder.
func (t *Tracker) removed(path string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	path = filepath.Clean(path)
	t.forgetLocked(path)
	deleteBelow(t.bytes, path)
	deleteBelow(t.names, path)
	deleteBelow(t.former, path)
}

// Unsynced lists what a power loss would discard.
type Unsynced struct {
	Sizes       map[string]int64    // durable length by file
	Names       map[string][]string // sorted entries by directory
	Overwritten map[string][]Range  // former content by file, oldest first
}

// Unsynced returns a copy of the tracker's state.
func (t *Tracker) Unsynced() Unsynced {
	t.mu.Lock()
	defer t.mu.Unlock()
	u := Unsynced{maps.Clone(t.bytes), make(map[string][]string), maps.Clone(t.former)} // ranges are only appended
	for dir, names := range t.names {
		u.Names[dir] = slices.Sorted(maps.Keys(names))
	}
	return u
}

// cut discards everything unsynced, as a power loss may. No file may be open.
func (t *Tracker) PowerOff() error {
	t.mu.Lock()
	defer t.mu.Unlock()
	var errs []error
	for dir, names := range t.names {
		for name := range names {
			errs = append(errs, os.RemoveAll(filepath.Join(dir, name)))
		}
	}
	for path, pieces := range t.former {
		if err := RestoreRanges(path, pieces); !errors.Is(err, fs.ErrNotExist) {
			errs = append(errs, err)
		}
	}
	for path, bytes := range t.bytes {
		info, err := os.Stat(path)
		if err == nil && info.Size() > bytes {
			err = os.Truncate(path, bytes)
		}
		if !errors.Is(err, fs.ErrNotExist) {
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}

// putBack restores overwritten ranges.
func RestoreRanges(path string, pieces []Range) error {
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	for _, p := range slices.Backward(pieces) {
		if _, e := f.WriteAt(p.Data, p.At); err == nil {
			err = e
		}
	}
	return errors.Join(err, f.Close())
}
