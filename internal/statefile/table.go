package statefile

import (
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/pocketmq/pocketmq/internal/vfs"
	"github.com/pocketmq/pocketmq/protocol"
)

// TableConfig configures a [Table].
type TableConfig[V any] struct {
	Format Format[V]
	File   string       // "" = memory only
	NoSync bool         // survive a process crash but not a power loss
	Disk   *vfs.FS      // nil = the operating system
	Logger *slog.Logger // nil = silent
	// BeforeSave is called for each new or changed value. Its error refuses the change. It may be nil.
	BeforeSave    func(V) error
	BeforeJournal func() error // see Journaled
}

// Table is a persistent map from names to values, with a data version. A change is saved before
// it becomes visible, except by Add. Values are shared, and must not be modified. Safe for
// concurrent use. Readers never wait for file I/O.
type Table[V any] struct {
	format     Format[V]
	file       *Journaled // nil = memory only
	beforeSave func(V) error

	byName sync.Map // name -> *entry[V]; written under mu

	turn Turn // serializes Update and Compact; held during file I/O, taken before mu

	mu      sync.RWMutex // guards the rest; a leaf
	version protocol.DataVersion
	entries []*entry[V] // sorted by name
	unsaved []*entry[V] // from Add, oldest first
}

// entry is one value of a table.
type entry[V any] struct {
	name    string
	value   V
	encoded []byte // cached, because a table may have thousands of entries; guarded by Table.turn
	changed int64  // version counter of the Update that stored it, or 0; guarded by Table.mu
}

// OpenTable loads a table and applies boot in memory. It writes nothing. If the file is corrupt,
// it logs that and loads the backup, which lacks the last change. If both are corrupt, the error
// is ErrDamaged and names the files.
func OpenTable[V any](cfg TableConfig[V], boot func(*Tx[V])) (*Table[V], error) {
	t := &Table[V]{format: cfg.Format, beforeSave: cfg.BeforeSave, turn: NewTurn()}
	if cfg.File != "" {
		t.file = NewJournaled(cfg.File, cfg.NoSync, cfg.Disk)
		t.file.BeforeJournal = cfg.BeforeJournal
		data, changes, found, err := t.file.Load()
		if err != nil {
			return nil, t.wrap(err)
		}
		if err := t.file.Damaged(); err != nil && cfg.Logger != nil {
			cfg.Logger.Warn(t.format.What+" restored from the backup: the last change is lost", "err", err)
		}
		if found {
			if t.version, t.entries, err = t.format.decode(data, changes); err != nil {
				return nil, t.wrap(fmt.Errorf("%s: %w; restore it from a copy, or move it away to start without its entries", cfg.File, err))
			}
		}
	}
	for _, e := range t.entries {
		t.byName.Store(e.name, e)
	}
	tx := t.begin()
	boot(tx)
	t.publishLocked(tx, 0)
	return t, nil
}

// Get returns the value with a name. It takes no lock and does not allocate.
func (t *Table[V]) Get(name string) (value V, ok bool) {
	if e, ok := t.byName.Load(name); ok {
		return e.(*entry[V]).value, true
	}
	return value, false
}

// Version returns the data version.
func (t *Table[V]) Version() protocol.DataVersion {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.version
}

// Snapshot returns all values, sorted by name, and their version. The caller owns the slice.
func (t *Table[V]) Snapshot() ([]V, protocol.DataVersion) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	values := make([]V, len(t.entries))
	for i, e := range t.entries {
		values[i] = e.value
	}
	return values, t.version
}

// All is Snapshot without the version.
func (t *Table[V]) All() []V {
	values, _ := t.Snapshot()
	return values
}

// ChangedSince is Snapshot for the values that Update has stored after a version counter.
func (t *Table[V]) ChangedSince(counter int64) ([]V, protocol.DataVersion) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	var values []V
	for _, e := range t.entries {
		if e.changed > counter {
			values = append(values, e.value)
		}
	}
	return values, t.version
}

// Add stores value unless its name exists, and returns the stored value. It does not wait for
// file I/O: the value is visible at once, and the next Update or Persist saves it.
func (t *Table[V]) Add(now time.Time, value V) (stored V, added bool) {
	e := &entry[V]{name: t.format.Name(value), value: value}
	t.mu.Lock()
	defer t.mu.Unlock()
	if old, ok := t.Get(e.name); ok {
		return old, false
	}
	t.version = nextVersion(t.version, now)
	t.entries, t.unsaved = withEntry(t.entries, e.name, e), append(t.unsaved, e)
	t.byName.Store(e.name, e)
	return value, true
}

// Update runs edit, saves its changes together with the values from Add, and then publishes
// them. Changes get the next version unless edit sets one. After an error of edit or of the
// save, nothing changes. Updates run one at a time.
func (t *Table[V]) Update(now time.Time, edit func(*Tx[V]) error) (Diff[V], error) {
	t.turn.Lock()
	defer t.turn.Unlock()
	tx := t.begin()
	base := tx.version
	if err := edit(tx); err != nil {
		return Diff[V]{}, err
	}
	if tx.Changed() && !tx.versionSet {
		tx.NextVersion(now)
	}
	t.mu.RLock()
	added := t.unsaved
	t.mu.RUnlock()
	if !tx.Changed() && tx.version == base && len(added) == 0 {
		return Diff[V]{}, nil
	}
	for _, e := range tx.edits {
		if e == nil || t.beforeSave == nil {
			continue
		}
		if err := t.beforeSave(e.value); err != nil {
			return Diff[V]{}, t.wrap(err)
		}
	}
	if t.file != nil {
		change := func() []byte { return t.format.encodeChange(tx.version, added, tx.edits) }
		if err := t.file.Commit(change, func() []byte { return t.encodeFile(tx) }); err != nil {
			return Diff[V]{}, t.wrap(err)
		}
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.unsaved = slices.Clone(t.unsaved[len(added):])
	if t.version != base { // Add ran meanwhile
		tx.version.Counter = max(tx.version.Counter, t.version.Counter) + 1
	}
	return t.publishLocked(tx, tx.version.Counter), nil
}

// Replace atomically copies a master's values and version to a slave. It removes the other
// values, except those that keep selects; keep may be nil. It returns protocol.ErrStaleVersion
// for a former master's table.
//
// The version counter may decrease if the slave was once a master. Earlier counters are then
// invalid for ChangedSince.
func (t *Table[V]) Replace(values []V, version protocol.DataVersion, keep func(name string) bool) (Diff[V], error) {
	return t.Update(time.Time{}, func(tx *Tx[V]) error {
		if err := version.Follows(tx.version, t.format.What); err != nil {
			return err
		}
		for _, old := range t.All() {
			if name := t.format.Name(old); keep == nil || !keep(name) {
				tx.Delete(name)
			}
		}
		tx.Put(values...)
		tx.SetVersion(version)
		return nil
	})
}

// Edit stores values, then deletes names. It takes the next version even if nothing differs.
func (t *Table[V]) Edit(now time.Time, values []V, deleted []string) (Diff[V], error) {
	return t.Update(now, func(tx *Tx[V]) error {
		tx.Put(values...)
		tx.Delete(deleted...)
		tx.NextVersion(now)
		return nil
	})
}

// SetStateVersion raises the state version to the broker group's epoch, which makes the table
// newer than any former master's. It ignores an older epoch.
func (t *Table[V]) SetStateVersion(now time.Time, epoch int64) error {
	_, err := t.Update(now, func(tx *Tx[V]) error {
		if epoch > tx.version.StateVersion {
			tx.NextVersion(now)
			tx.version.StateVersion = epoch
		}
		return nil
	})
	return err
}

// Persist saves the values from Add.
func (t *Table[V]) Persist() error {
	_, err := t.Update(time.Time{}, func(*Tx[V]) error { return nil })
	return err
}

// Compact leaves the whole table in its file, without a journal.
func (t *Table[V]) Compact() error {
	if t.file == nil {
		return nil
	}
	t.turn.Lock()
	defer t.turn.Unlock()
	if err := t.file.Compact(func() []byte { return t.encodeFile(t.begin()) }); err != nil {
		return t.wrap(err)
	}
	return nil
}

// Encode returns the whole table in the format of its file. It waits for an Update in progress.
func (t *Table[V]) Encode() []byte {
	t.turn.Lock()
	defer t.turn.Unlock()
	return t.encodeFile(t.begin())
}

func (t *Table[V]) wrap(err error) error { return fmt.Errorf("%s: %w", t.format.What, err) }

// encodeFile returns the file's content after tx.
func (t *Table[V]) encodeFile(tx *Tx[V]) []byte {
	t.mu.RLock()
	entries := slices.Clone(t.entries)
	t.mu.RUnlock()
	for _, name := range slices.Sorted(maps.Keys(tx.edits)) {
		entries = withEntry(entries, name, tx.edits[name])
	}
	return t.format.encodeFile(tx.version, entries)
}

// publishLocked applies tx, and marks its values as changed at a version counter.
func (t *Table[V]) publishLocked(tx *Tx[V], counter int64) (diff Diff[V]) {
	if tx.version.Counter < t.version.Counter { // another master's counter
		for _, e := range t.entries {
			e.changed = min(e.changed, tx.version.Counter)
		}
	}
	t.version = tx.version
	for _, name := range slices.Sorted(maps.Keys(tx.edits)) { // in order, so that few entries move
		e := tx.edits[name]
		if e != nil {
			e.changed, diff.Put = counter, append(diff.Put, e.value)
			t.byName.Store(name, e)
		} else if old, ok := t.byName.LoadAndDelete(name); ok {
			diff.Deleted = append(diff.Deleted, old.(*entry[V]).value)
		}
		t.entries = withEntry(t.entries, name, e)
	}
	return diff
}

// withEntry sets the entry with a name in a sorted slice, or removes it if e is nil.
func withEntry[V any](entries []*entry[V], name string, e *entry[V]) []*entry[V] {
	i, found := slices.BinarySearchFunc(entries, name, func(e *entry[V], name string) int { return strings.Compare(e.name, name) })
	switch {
	case e != nil && found:
		entries[i] = e
	case e != nil:
		return slices.Insert(entries, i, e)
	case found:
		return slices.Delete(entries, i, i+1)
	}
	return entries
}
