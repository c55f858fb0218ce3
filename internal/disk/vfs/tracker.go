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

// Tracker records what fsync has not covered yet: file tails, directory entries and overwritten
// bytes. Anything that it does not list is durable. Safe for concurrent use.
//
// It describes the least that survives a power loss; later writes may survive too. It does not
// keep what [FS.Rename] replaces or [FS.Remove] removes, because such files may be large.
type Tracker struct {
	mu         sync.Mutex                     // guards the rest; the keys of the maps are clean paths
	bytes      map[string]int64               // durable length of each file that is being written
	names      map[string]map[string]struct{} // unsynced entries of each directory
	former     map[string][]Range             // ranges overwritten since the file's last sync, oldest first
	replaced   map[string][]byte              // durable content of each unsynced entry that had any
	poweredOff bool                           // no sync completes
}

// errPoweredOff is the error of a sync after [Tracker.BeginPowerOff].
var errPoweredOff = errors.New("sync interrupted by a simulated power loss")

// Range is the content of a file range before it was overwritten.
type Range struct {
	At   int64
	Data []byte
}

// NewTracker returns a Tracker for which everything is durable.
func NewTracker() *Tracker {
	return &Tracker{bytes: make(map[string]int64), names: make(map[string]map[string]struct{}),
		former: make(map[string][]Range), replaced: make(map[string][]byte)}
}

// fileSynced records the durable length of a file.
func (t *Tracker) fileSynced(path string, bytes int64) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.poweredOff {
		return errPoweredOff
	}
	path = filepath.Clean(path)
	t.bytes[path] = bytes
	delete(t.former, path)
	return nil
}

// createdFile records an empty file whose name is not durable.
func (t *Tracker) createdFile(path string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	path = filepath.Clean(path)
	t.createdLocked(path)
	t.bytes[path] = 0
	delete(t.former, path)
}

// durableContent returns what a power loss would leave of a file. ok is false if it would leave
// no file, or the file is unreadable.
func (t *Tracker) durableContent(path string) (content []byte, ok bool) {
	path = filepath.Clean(path)
	t.mu.Lock()
	content, ok = t.replaced[path]
	_, unsynced := t.names[filepath.Dir(path)][filepath.Base(path)]
	size, tracked := t.bytes[path]
	t.mu.Unlock()
	if unsynced {
		return content, ok
	}
	content, err := ReadFile(path)
	if tracked {
		content = content[:min(size, int64(len(content)))]
	}
	return content, err == nil
}

// replacedFile records an unsynced change of a directory entry, and its content before.
func (t *Tracker) replacedFile(path string, content []byte) {
	t.mu.Lock()
	defer t.mu.Unlock()
	path = filepath.Clean(path)
	t.createdLocked(path)
	t.replaced[path] = content
}

// overwritten records the old content of a range that the caller will overwrite and sync.
func (t *Tracker) overwritten(path string, at int64, data []byte) {
	t.mu.Lock()
	defer t.mu.Unlock()
	path = filepath.Clean(path)
	t.former[path] = append(t.former[path], Range{at, data})
}

// opened records the length of a file as durable, unless the file is known.
func (t *Tracker) opened(path string, bytes int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	path = filepath.Clean(path)
	if _, known := t.bytes[path]; !known {
		t.bytes[path] = bytes
	}
}

// truncated limits the durable length of a file.
func (t *Tracker) truncated(path string, bytes int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	path = filepath.Clean(path)
	if have, known := t.bytes[path]; known {
		t.bytes[path] = min(have, bytes)
	}
}

// untrack forgets a file that is completely durable.
func (t *Tracker) untrack(path string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.bytes, filepath.Clean(path))
	delete(t.former, filepath.Clean(path))
}

// created records a directory entry that is not durable.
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

// forgetLocked removes a directory entry from the unsynced ones.
func (t *Tracker) forgetLocked(path string) {
	delete(t.replaced, path)
	dir, name := filepath.Split(path)
	dir = filepath.Clean(dir)
	if names := t.names[dir]; names != nil {
		delete(names, name)
		if len(names) == 0 {
			delete(t.names, dir)
		}
	}
}

// unsyncedNames returns the entries that a sync of dir will cover if it begins now.
func (t *Tracker) unsyncedNames(dir string) []string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.Collect(maps.Keys(t.names[filepath.Clean(dir)]))
}

// dirSynced records that a sync of dir has covered names.
func (t *Tracker) dirSynced(dir string, names []string) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.poweredOff {
		return errPoweredOff
	}
	for _, name := range names {
		t.forgetLocked(filepath.Join(dir, name))
	}
	return nil
}

// renamed moves the records of a file or directory to its new name. If it replaced another
// one, the name stays as durable as it was.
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
	maps.DeleteFunc(m, func(path string, _ V) bool { return below(path, dir) })
}

// below reports whether path is dir or is inside it.
func below(path, dir string) bool {
	rest, ok := strings.CutPrefix(path, dir)
	return ok && (rest == "" || os.IsPathSeparator(rest[0]))
}

// removed forgets a file or directory.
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

// BeginPowerOff is the instant of a power loss: every sync that has not completed fails.
// PowerOff must follow.
func (t *Tracker) BeginPowerOff() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.poweredOff = true
}

// PowerOff discards everything unsynced, as a power loss may. No file may be open.
func (t *Tracker) PowerOff() error {
	t.mu.Lock()
	defer t.mu.Unlock()
	var errs []error
	for dir, names := range t.names {
		for name := range names {
			errs = append(errs, RemoveAll(filepath.Join(dir, name)))
		}
	}
	for path, ranges := range t.former {
		if err := RestoreRanges(path, ranges); !errors.Is(err, fs.ErrNotExist) {
			errs = append(errs, err)
		}
	}
	for path, bytes := range t.bytes {
		info, err := os.Stat(path)
		if err == nil && info.Size() > bytes {
			err = Retry(func() error { return os.Truncate(path, bytes) })
		}
		if !errors.Is(err, fs.ErrNotExist) {
			errs = append(errs, err)
		}
	}
	for path, content := range t.replaced {
		if err := Retry(func() error { return os.WriteFile(path, content, 0o644) }); !errors.Is(err, fs.ErrNotExist) { // its directory may be gone
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}

// RestoreRanges writes overwritten ranges back, newest first.
func RestoreRanges(path string, ranges []Range) error {
	f, err := FS{}.openFile(path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	for _, p := range slices.Backward(ranges) {
		if _, e := f.WriteAt(p.Data, p.At); err == nil {
			err = e
		}
	}
	return errors.Join(err, f.Close())
}
