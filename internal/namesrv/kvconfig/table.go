package kvconfig

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"sync"
	"sync/atomic"
	"unicode/utf8"

	"github.com/pocketmq/pocketmq/internal/disk/statefile"
	"github.com/pocketmq/pocketmq/internal/text/truncate"
)

// MaxBytes limits the total size of names and values, plus entryBytes per entry and
// namespace. Any namespace then fits in one response, even fully escaped.
const MaxBytes = 2 << 20

// entryBytes is the overhead charged per entry or namespace.
const entryBytes = 64

// Options configures a Table.
type Options struct {
	File   string       // state file; "" = memory only
	NoSync bool         // survive a process crash but not a power loss
	Logger *slog.Logger // nil = silent
}

// Table is the KV configuration of one name server. Safe for concurrent use.
// Get and List never wait for a change.
type Table struct {
	file *statefile.File // nil = memory only

	spaces atomic.Pointer[spaces] // written under mu

	mu sync.Mutex // serializes changes; a leaf, held during file I/O
}

// spaces maps namespace -> key -> value. It is immutable once published. As in RocketMQ, a
// namespace stays after its last key is deleted.
type spaces map[string]map[string]string

// contents is the file format.
type contents struct {
	ConfigTable spaces `json:"configTable"`
}

// Open loads the table, which is empty if it was never saved. It writes nothing. If the
// file is corrupt, it logs that and loads the backup, which loses the last change. If both
// are corrupt, the error is statefile.ErrDamaged and names the files.
func Open(o Options) (*Table, error) {
	t := &Table{}
	s := make(spaces)
	if o.File != "" {
		t.file = statefile.New(o.File, o.NoSync)
		data, found, err := t.file.Load()
		if err != nil {
			return nil, fmt.Errorf("KV configuration: %w", err)
		}
		if err := t.file.Damaged(); err != nil && o.Logger != nil {
			o.Logger.Warn("KV configuration restored from the backup: the last change is lost", "err", err)
		}
		if found {
			if s, err = decode(data); err != nil {
				return nil, fmt.Errorf("KV configuration: %s: %w; restore it from a copy, or move it away to start without KV configuration", o.File, err)
			}
		}
	}
	t.spaces.Store(&s)
	return t, nil
}

// Get returns a value, false when there is none. It takes no lock.
// Java: KVConfigManager.getKVConfig.
func (t *Table) Get(namespace, key string) (value string, ok bool) {
	value, ok = (*t.spaces.Load())[namespace][key]
	return value, ok
}

// List returns a copy of a namespace, or false if it was never written. It takes no lock.
// Java: KVConfigManager.getKVListByNamespace.
func (t *Table) List(namespace string) (table map[string]string, ok bool) {
	table, ok = (*t.spaces.Load())[namespace]
	return maps.Clone(table), ok
}

// Put sets a value and reports whether it changed. It fails, changing nothing, on an empty
// name, invalid UTF-8, a total above MaxBytes or a save error.
// Java: KVConfigManager.putKVConfig.
//
// Differs: RocketMQ keeps an unsaved change until it restarts.
func (t *Table) Put(namespace, key, value string) (changed bool, err error) {
	if namespace == "" || key == "" {
		return false, fmt.Errorf("namespace or key is empty: namespace %q, key %q", truncate.To(namespace, 64), truncate.To(key, 64))
	}
	if !utf8.ValidString(namespace) || !utf8.ValidString(key) || !utf8.ValidString(value) {
		return false, fmt.Errorf("namespace %q, key %q: not UTF-8", truncate.To(namespace, 64), truncate.To(key, 64))
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	old := *t.spaces.Load()
	if have, ok := old[namespace][key]; ok && have == value {
		return false, nil
	}
	s := old.with(namespace)
	s[namespace][key] = value
	if size := s.size(); size > MaxBytes && size > old.size() {
		return false, fmt.Errorf("namespace %q, key %q: the KV configuration would have %d bytes, at most %d are allowed; delete what is not needed",
			truncate.To(namespace, 64), truncate.To(key, 64), size, MaxBytes)
	}
	if err := t.commitLocked(s); err != nil {
		return false, err
	}
	return true, nil
}

// Inherit copies a namespace of another table in one save, unless t has ever had it.
func (t *Table) Inherit(from *Table, namespace string) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	old := *t.spaces.Load()
	entries, _ := from.List(namespace)
	if _, had := old[namespace]; had || len(entries) == 0 {
		return nil
	}
	s := old.with(namespace)
	s[namespace] = entries
	return t.commitLocked(s)
}

// Delete removes a value and reports whether it existed. The value is kept if the save
// fails. Java: KVConfigManager.deleteKVConfig.
func (t *Table) Delete(namespace, key string) (deleted bool, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	old := *t.spaces.Load()
	if _, ok := old[namespace][key]; !ok {
		return false, nil
	}
	s := old.with(namespace)
	delete(s[namespace], key)
	if err := t.commitLocked(s); err != nil {
		return false, err
	}
	return true, nil
}

// commitLocked publishes s only after it is saved.
func (t *Table) commitLocked(s spaces) error {
	if t.file != nil {
		if err := t.file.Save(s.encode()); err != nil {
			return fmt.Errorf("KV configuration: %w", err)
		}
	}
	t.spaces.Store(&s)
	return nil
}

// with returns a copy in which one namespace may be changed.
func (s spaces) with(namespace string) spaces {
	next := maps.Clone(s)
	own := maps.Clone(s[namespace])
	if own == nil {
		own = make(map[string]string)
	}
	next[namespace] = own
	return next
}

// size is what MaxBytes bounds.
func (s spaces) size() (n int) {
	for namespace, table := range s {
		n += len(namespace) + entryBytes
		for key, value := range table {
			n += len(key) + len(value) + entryBytes
		}
	}
	return n
}

func (s spaces) encode() []byte {
	var b bytes.Buffer
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	e.SetIndent("", " ")
	if err := e.Encode(contents{s}); err != nil {
		panic(fmt.Sprintf("kvconfig: encode: %v", err)) // strings only
	}
	return bytes.TrimSuffix(b.Bytes(), []byte("\n"))
}

func decode(data []byte) (spaces, error) {
	var c contents
	if err := json.Unmarshal(data, &c); err != nil {
		return nil, err
	}
	if c.ConfigTable == nil {
		return nil, errors.New("it has no configTable")
	}
	for namespace, table := range c.ConfigTable {
		if table == nil {
			c.ConfigTable[namespace] = make(map[string]string)
		}
	}
	return c.ConfigTable, nil
}
