package groups

import (
	"encoding/json"
	"fmt"
	"log/slog"
	"maps"
	"reflect"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/pocketmq/pocketmq/internal/statefile"
	"github.com/pocketmq/pocketmq/internal/vfs"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// SettingsOptions configures Settings.
type SettingsOptions struct {
	File   string       // state file; "" = memory only
	NoSync bool         // survive a process crash but not a power loss
	Disk   *vfs.FS      // nil = the operating system
	Logger *slog.Logger // nil = silent
}

// Settings holds the consumer group configs of one broker. A group is created on first
// use. It is safe for concurrent use. Java: SubscriptionGroupManager.
type Settings struct {
	file *statefile.Journaled // nil = memory only

	byName sync.Map // name -> protocol.GroupConfig; written under mu

	turn statefile.Turn // serializes saves; held during file I/O, taken before mu

	mu      sync.Mutex // guards the rest; a leaf, so a group's first use never waits for file I/O
	version protocol.DataVersion
	unsaved []string // groups created since the last save began
}

// settingsFile is the format of the file and of a record in its journal.
type settingsFile struct {
	DataVersion            protocol.DataVersion       `json:"dataVersion"`
	SubscriptionGroupTable map[string]json.RawMessage `json:"subscriptionGroupTable"`
	Deleted                []string                   `json:"deleted,omitempty"` // in the journal only
}

// bootGroups exist from the start, with default settings.
// Java: SubscriptionGroupManager.init.
func bootGroups() []string {
	return []string{
		message.ToolsGroup, "FILTERSRV_CONSUMER", "SELF_TEST_C_GROUP", "CID_ONS-HTTP-PROXY",
		"CID_ONSAPI_PULL", "CID_ONSAPI_PERMISSION", "CID_ONSAPI_OWNER", "CID_RMQ_SYS_TRANS",
	}
}

// OpenSettings loads the settings and adds the boot groups. It writes nothing. If the file
// is corrupt, it logs that and loads the backup, which loses the last change. If both are
// corrupt, the error is statefile.ErrDamaged and names the files.
func OpenSettings(o SettingsOptions) (*Settings, error) {
	s := &Settings{turn: statefile.NewTurn()}
	for _, name := range bootGroups() {
		s.byName.Store(name, protocol.DefaultGroupConfig(name))
	}
	if o.File == "" {
		return s, nil
	}
	s.file = statefile.NewJournaled(o.File, o.NoSync, o.Disk)
	data, changes, found, err := s.file.Load()
	if err != nil {
		return nil, fmt.Errorf("group settings: %w", err)
	}
	if err := s.file.Damaged(); err != nil && o.Logger != nil {
		o.Logger.Warn("group settings restored from the backup: the last change of a group is lost", "err", err)
	}
	if !found {
		return s, nil
	}
	if err := s.decode(data, changes...); err != nil {
		return nil, fmt.Errorf("group settings: %s: %w; put a good copy in its place, or move it away to start with default settings", o.File, err)
	}
	return s, nil
}

// decode reads our file or RocketMQ's. Missing fields get defaults, and unknown ones are
// ignored.
func (s *Settings) decode(data []byte, changes ...[]byte) error {
	var f settingsFile
	if err := json.Unmarshal(data, &f); err != nil {
		return err
	}
	for _, record := range changes {
		f.Deleted = nil
		if err := json.Unmarshal(record, &f); err != nil { // adds to the table
			return fmt.Errorf("journal: %w", err)
		}
		for _, name := range f.Deleted {
			delete(f.SubscriptionGroupTable, name)
		}
	}
	s.version = f.DataVersion
	for name, text := range f.SubscriptionGroupTable {
		c := protocol.DefaultGroupConfig(name)
		if err := json.Unmarshal(text, &c); err != nil {
			return fmt.Errorf("entry %q: %w", name, err)
		}
		if c.Name != name {
			return fmt.Errorf("entry %q describes group %q", name, c.Name)
		}
		if err := message.ValidateGroup(name); err != nil {
			return err
		}
		s.byName.Store(name, cloneConfig(c))
	}
	return nil
}

// cloneConfig returns c with its own maps, in the form that they have after a save.
func cloneConfig(c protocol.GroupConfig) protocol.GroupConfig {
	c.Attributes, c.RequestModes = maps.Clone(c.Attributes), maps.Clone(c.RequestModes)
	if len(c.RequestModes) == 0 {
		c.RequestModes = nil
	}
	if c.Attributes == nil {
		c.Attributes = map[string]string{}
	}
	return c
}

// Get returns a group's settings, or false if it was never used. Attributes is read-only.
// Get takes no lock and does not allocate.
func (s *Settings) Get(name string) (protocol.GroupConfig, bool) {
	v, ok := s.byName.Load(name)
	if !ok {
		return protocol.GroupConfig{}, false
	}
	return v.(protocol.GroupConfig), true
}

// Ensure is Get, but creates a missing group with default settings. The next Persist saves
// it. If a crash comes first, the next use recreates it. An illegal name is a
// *protocol.Error of code SubscriptionGroupNotExist.
// Java: SubscriptionGroupManager.findSubscriptionGroupConfig with
// autoCreateSubscriptionGroup.
//
// Differs: RocketMQ rewrites the file for each new group.
func (s *Settings) Ensure(now time.Time, name string) (c protocol.GroupConfig, created bool, err error) {
	if c, ok := s.Get(name); ok {
		return c, false, nil
	}
	if err := message.ValidateGroup(name); err != nil {
		return protocol.GroupConfig{}, false, protocol.Errorf(protocol.SubscriptionGroupNotExist,
			"subscription group [%.*s] does not exist and cannot be made: %v", message.MaxGroupLength, name, err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if c, ok := s.Get(name); ok {
		return c, false, nil
	}
	c = protocol.DefaultGroupConfig(name)
	s.version = next(s.version, now)
	s.byName.Store(name, c)
	s.unsaved = append(s.unsaved, name)
	return c, true, nil
}

// Persist saves the groups created since the last successful save. It blocks on file I/O.
func (s *Settings) Persist() error {
	s.turn.Lock()
	defer s.turn.Unlock()
	return s.save(func() *change {
		if len(s.unsaved) == 0 {
			return nil
		}
		return &change{version: s.version}
	})
}

// Compact leaves all settings in their file, without a journal.
func (s *Settings) Compact() error {
	if s.file == nil {
		return nil
	}
	s.turn.Lock()
	defer s.turn.Unlock()
	if err := s.file.Compact(func() []byte {
		all, version := s.Table()
		return encodeSettings(version, all)
	}); err != nil {
		return fmt.Errorf("group settings: %w", err)
	}
	return nil
}

// Put creates a group or replaces its settings. It keeps the request modes if c has nil.
// c is not retained. With RetryMaxTimes <= 0, every failed message becomes a dead letter
// immediately.
// Java: SubscriptionGroupManager.updateSubscriptionGroupConfig.
//
// Errors: InvalidParameter for an illegal name or retry queue count, or the save error.
// Nothing changes on an error.
func (s *Settings) Put(now time.Time, c protocol.GroupConfig) (changed bool, err error) {
	if err := checkConfig(c); err != nil {
		return false, err
	}
	return s.update(now, c.Name, func(old protocol.GroupConfig) protocol.GroupConfig {
		if c.RequestModes == nil {
			c.RequestModes = old.RequestModes
		}
		return c
	})
}

// SetRequestMode sets a group's mode for one topic, and creates the group if necessary.
// The group's name must be legal.
func (s *Settings) SetRequestMode(now time.Time, m protocol.GroupRequestMode) (changed bool, err error) {
	return s.update(now, m.Group, func(c protocol.GroupConfig) protocol.GroupConfig {
		modes := map[string]protocol.RequestMode{}
		maps.Copy(modes, c.RequestModes)
		modes[m.Topic], c.RequestModes = m.RequestMode, modes
		return c
	})
}

// update saves what edit makes of a group's settings, or of the defaults. edit must not
// write to their maps.
func (s *Settings) update(now time.Time, name string, edit func(protocol.GroupConfig) protocol.GroupConfig) (changed bool, err error) {
	s.turn.Lock()
	defer s.turn.Unlock()
	err = s.save(func() *change {
		old, ok := s.Get(name)
		if !ok {
			old = protocol.DefaultGroupConfig(name)
		}
		c := cloneConfig(edit(old))
		if ok && reflect.DeepEqual(old, c) {
			return nil
		}
		changed = true
		return &change{next(s.version, now), map[string]*protocol.GroupConfig{name: &c}}
	})
	return changed && err == nil, err
}

// MaxRetryQueues bounds the queues of a group's %RETRY% topic.
const MaxRetryQueues = 65535

// Delete removes a group's settings and reports whether they existed. They are kept if the
// save fails. The group's next use recreates them, as does OpenSettings for a boot group.
// Java: SubscriptionGroupManager.deleteSubscriptionGroupConfig.
func (s *Settings) Delete(now time.Time, name string) (deleted bool, err error) {
	s.turn.Lock()
	defer s.turn.Unlock()
	err = s.save(func() *change {
		if _, deleted = s.Get(name); !deleted {
			return nil
		}
		return &change{next(s.version, now), map[string]*protocol.GroupConfig{name: nil}}
	})
	return deleted && err == nil, err
}

// Snapshot returns all groups, sorted by name. The caller owns the slice. The maps are
// read-only.
func (s *Settings) Snapshot() []protocol.GroupConfig {
	var all []protocol.GroupConfig
	s.byName.Range(func(_, v any) bool {
		all = append(all, v.(protocol.GroupConfig))
		return true
	})
	slices.SortFunc(all, compareNames)
	return all
}

// Table is Snapshot with its version.
func (s *Settings) Table() ([]protocol.GroupConfig, protocol.DataVersion) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.Snapshot(), s.version
}

// change is a new version and the groups that differ in it.
type change struct {
	version protocol.DataVersion
	edits   map[string]*protocol.GroupConfig // nil = deleted
}

// encodeWhole returns the file's content after c.
func (s *Settings) encodeWhole(c *change) []byte {
	all := slices.DeleteFunc(s.Snapshot(), func(g protocol.GroupConfig) bool { _, edited := c.edits[g.Name]; return edited })
	for _, g := range c.edits {
		if g != nil {
			all = append(all, *g)
		}
	}
	slices.SortFunc(all, compareNames)
	return encodeSettings(c.version, all)
}

// encodeChange returns the journal's record of c and of the groups created before it.
func (s *Settings) encodeChange(c *change, created []string) []byte {
	f := settingsFile{DataVersion: c.version, SubscriptionGroupTable: make(map[string]json.RawMessage)}
	for _, name := range created {
		if g, ok := s.Get(name); ok {
			f.SubscriptionGroupTable[name] = marshal(g)
		}
	}
	for name, g := range c.edits {
		if g == nil {
			f.Deleted = append(f.Deleted, name)
		} else {
			f.SubscriptionGroupTable[name] = marshal(g)
		}
	}
	return marshal(f)
}

func compareNames(a, b protocol.GroupConfig) int { return strings.Compare(a.Name, b.Name) }

// save saves plan's change, if any, and then publishes it. The caller holds turn. plan
// runs under mu. File I/O does not, so groups created meanwhile are visible
// immediately and go into the next save.
func (s *Settings) save(plan func() *change) error {
	s.mu.Lock()
	c := plan()
	if c == nil {
		s.mu.Unlock()
		return nil
	}
	base, created := s.version, s.unsaved
	s.unsaved = nil
	s.mu.Unlock()
	var err error
	if s.file != nil {
		err = s.file.Commit(func() []byte { return s.encodeChange(c, created) }, func() []byte { return s.encodeWhole(c) })
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if err != nil {
		s.unsaved = append(created, s.unsaved...)
		return fmt.Errorf("group settings: %w", err)
	}
	if s.version != base { // groups were created during the save
		c.version.Counter = max(c.version.Counter, s.version.Counter) + 1
	}
	s.version = c.version
	for name, g := range c.edits {
		if g == nil {
			s.byName.Delete(name)
		} else {
			s.byName.Store(name, *g)
		}
	}
	return nil
}

// next is the version after v. Java: DataVersion.nextVersion.
func next(v protocol.DataVersion, now time.Time) protocol.DataVersion {
	return protocol.DataVersion{StateVersion: v.StateVersion, Timestamp: now.UnixMilli(), Counter: v.Counter + 1}
}

// encodeSettings writes one line per group, sorted, for readable diffs.
func encodeSettings(version protocol.DataVersion, all []protocol.GroupConfig) []byte {
	out := append([]byte("{\n\"dataVersion\":"), marshal(version)...)
	out = append(out, ",\n\"forbiddenTable\":{},\n\"subscriptionGroupTable\":{"...)
	for i, c := range all {
		if i > 0 {
			out = append(out, ',')
		}
		out = append(out, "\n\""...)
		out = append(out, c.Name...) // a legal name needs no escape
		out = append(out, "\":"...)
		out = append(out, marshal(c)...)
	}
	return append(out, "\n}}\n"...)
}

func marshal(v any) []byte {
	text, err := json.Marshal(v)
	if err != nil {
		panic(fmt.Sprintf("group settings: %+v does not encode: %v", v, err)) // strings, numbers and a map of strings
	}
	return text
}
