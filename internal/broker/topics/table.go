package topics

import (
	"fmt"
	"iter"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/pocketmq/pocketmq/internal/statefile"
	"github.com/pocketmq/pocketmq/internal/vfs"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// DefaultQueues is how many queues the template of auto-created topics has.
// Java: BrokerConfig.defaultTopicQueueNums.
const DefaultQueues = 8

// readWrite is the default permission.
const readWrite = protocol.PermRead | protocol.PermWrite

// Options configures a Table.
type Options struct {
	File          string  // state file; "" = memory only
	NoSync        bool    // survive a process crash but not a power loss
	Disk          *vfs.FS // nil = the operating system
	Cluster       string  // also the name of a topic
	Broker        string  // the broker group's name; also the name of a topic
	AutoCreate    bool    // a send may create its topic
	DefaultQueues int     // queues of the template; 0 = 8
	Logger        *slog.Logger
}

// Table is the topics of one broker. Safe for concurrent use. Get and Snapshot
// never wait for file I/O.
type Table struct {
	o    Options
	file *statefile.Journaled // nil = memory only

	byName sync.Map // name -> *topic; written under turn

	mu    sync.RWMutex // a leaf
	state *state       // changed under both turn and mu

	turn statefile.Turn // serializes changes; held during file I/O; readers do not take it
}

// state is all topics at one version.
type state struct {
	version protocol.DataVersion
	topics  []*topic // sorted by name
}

// topic is a config and its line in the file, which are immutable.
type topic struct {
	config  protocol.TopicConfig
	line    []byte
	changed int64 // version counter of its last change; 0 = before Open; guarded by Table.mu
}

// Open loads the table and adds the boot topics. It writes nothing. If the file is
// corrupt, it logs that and loads the backup, which loses the last change. If both are
// corrupt, the error is statefile.ErrDamaged and names the files. An illegal cluster or
// broker name is an error.
func Open(now time.Time, o Options) (*Table, error) {
	if o.DefaultQueues == 0 {
		o.DefaultQueues = DefaultQueues
	}
	for _, name := range []string{o.Cluster, o.Broker} {
		if name == "" {
			continue
		}
		if err := checkName(name); err != nil { // both are topic names
			return nil, fmt.Errorf("topics: cluster %q, broker %q: %w", o.Cluster, o.Broker, err)
		}
	}
	t := &Table{o: o, turn: statefile.NewTurn()}
	// A new table gets a distinct version, so that a name server that knows an earlier
	// incarnation of this broker reloads its topics.
	s := &state{version: protocol.DataVersion{Timestamp: now.UnixMilli()}}
	if o.File != "" {
		t.file = statefile.NewJournaled(o.File, o.NoSync, o.Disk)
		data, changes, found, err := t.file.Load()
		if err != nil {
			return nil, fmt.Errorf("topics: %w", err)
		}
		if err := t.file.Damaged(); err != nil && o.Logger != nil {
			o.Logger.Warn("topics restored from the backup: the last change of a topic is lost", "err", err)
		}
		if found {
			if s, err = decode(data, changes...); err != nil {
				return nil, fmt.Errorf("topics: %s: %w; put a good copy in its place, or move it away to start without topics", o.File, err)
			}
		}
	}
	// Differs: RocketMQ keeps a template once it is saved.
	d := s.draft()
	if !o.AutoCreate {
		d.remove(message.AutoCreateTopic)
	}
	for _, c := range t.bootTopics() {
		old := s.find(c.Name)
		if old != nil && (old.config == c || c.Name == message.TraceTopic) { // the configuration may have added trace queues
			continue
		}
		d.put(c)
	}
	if len(d.edits) > 0 && s.version.Counter > 0 {
		d.version = next(s.version, now)
	}
	d.applyTo(s)
	t.state = s
	for _, topic := range s.topics {
		t.byName.Store(topic.config.Name, topic)
	}
	return t, nil
}

// bootTopics always exist, and follow the options rather than the file. Topics of
// unimplemented features are omitted, but their names stay reserved. Unused queues cost
// nothing. Java: TopicConfigManager's constructor.
//
// Differs: the trace topic always exists, as with traceTopicEnable, because tracing
// clients send to it unconditionally.
func (t *Table) bootTopics() []protocol.TopicConfig {
	topic := func(name string, queues int, perm protocol.Perm) protocol.TopicConfig {
		return protocol.TopicConfig{Name: name, ReadQueues: queues, WriteQueues: queues, Perm: perm}
	}
	boot := []protocol.TopicConfig{
		topic("SELF_TEST_TOPIC", 1, readWrite),
		topic("BenchmarkTest", 1024, readWrite),
		topic("OFFSET_MOVED_EVENT", 1, readWrite),
		topic(message.TraceTopic, 1, readWrite),
	}
	if t.o.Cluster != "" {
		boot = append(boot, topic(t.o.Cluster, 16, readWrite|protocol.PermInherit))
		if name := message.ReplyTopic(t.o.Cluster); len(name) <= message.MaxTopicLength && name != t.o.Broker {
			boot = append(boot, topic(name, 1, readWrite))
		}
	}
	if t.o.Broker != "" && t.o.Broker != t.o.Cluster {
		boot = append(boot, topic(t.o.Broker, 1, readWrite|protocol.PermInherit))
	}
	if t.o.AutoCreate {
		boot = append(boot, topic(message.AutoCreateTopic, t.o.DefaultQueues, readWrite|protocol.PermInherit))
	}
	return boot
}

// Get looks up a topic without locking. Every light queue is a topic of one queue.
// Java: LmqTopicConfigManager.selectTopicConfig.
func (t *Table) Get(name string) (protocol.TopicConfig, bool) {
	c, ok := t.Stored(name)
	if !ok && message.IsLightQueue(name) && message.ValidateTopic(name) == nil {
		return protocol.TopicConfig{Name: name, ReadQueues: 1, WriteQueues: 1, Perm: readWrite}, true
	}
	return c, ok
}

// Stored is Get for the topics that are saved, replicated and routed.
func (t *Table) Stored(name string) (protocol.TopicConfig, bool) {
	v, ok := t.byName.Load(name)
	if !ok {
		return protocol.TopicConfig{}, false
	}
	return v.(*topic).config, true
}

// Snapshot returns all topics, sorted by name, and their data version. The
// slice belongs to the caller.
func (t *Table) Snapshot() ([]protocol.TopicConfig, protocol.DataVersion) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	s := t.state
	configs := make([]protocol.TopicConfig, len(s.topics))
	for i, topic := range s.topics {
		configs[i] = topic.config
	}
	return configs, s.version
}

// Version returns the data version.
func (t *Table) Version() protocol.DataVersion {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.state.version
}

// ChangedSince is Snapshot for the topics changed after a version counter of this Table.
// All changes before Open count as one.
func (t *Table) ChangedSince(counter int64) ([]protocol.TopicConfig, protocol.DataVersion) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	s := t.state
	var configs []protocol.TopicConfig
	for _, topic := range s.topics {
		if topic.changed > counter {
			configs = append(configs, topic.config)
		}
	}
	return configs, s.version
}

// MarkOrdered atomically sets Order on the named topics that exist and lack it, and
// returns them, sorted. The error is the save error.
// Java: TopicConfigManager.updateOrderTopicConfig.
func (t *Table) MarkOrdered(now time.Time, names iter.Seq[string]) (marked []string, err error) {
	unmarked := func(c protocol.TopicConfig, ok bool) bool { return ok && !c.Order }
	for name := range names {
		if unmarked(t.Stored(name)) {
			marked = append(marked, name)
		}
	}
	if len(marked) == 0 {
		return nil, nil
	}
	slices.Sort(marked)
	t.turn.Lock()
	defer t.turn.Unlock()
	d := t.state.draft()
	marked = slices.DeleteFunc(slices.Compact(marked), func(name string) bool {
		old := d.find(name)
		if old == nil || old.config.Order {
			return true
		}
		c := old.config
		c.Order = true
		d.put(c)
		return false
	})
	if len(d.edits) == 0 {
		return nil, nil
	}
	if err := t.commitLocked(now, d); err != nil {
		return nil, err
	}
	return marked, nil
}

// Ensure atomically creates configured topics or raises their queue counts. It never
// lowers a count or changes another setting of an existing topic.
//
// Errors: InvalidParameter for an illegal name, a system topic other than the trace topic,
// a config out of range or a compacted topic that exists as an ordinary one, or the save error.
func (t *Table) Ensure(now time.Time, configs ...protocol.TopicConfig) (changed bool, err error) {
	for _, c := range configs {
		check := t.check
		if c.Name == message.TraceTopic { // the one system topic that may be configured
			check = checkSize
		}
		if err := check(c); err != nil {
			return false, err
		}
	}
	t.turn.Lock()
	defer t.turn.Unlock()
	d := t.state.draft()
	for _, c := range configs {
		if old := d.find(c.Name); old != nil {
			if IsCompacted(c.Attributes) && !IsCompacted(old.config.Attributes) {
				return false, protocol.Errorf(protocol.InvalidParameter, "topic[%s] exists and is not compacted; delete it, or configure it as an ordinary topic", c.Name)
			}
			grown := old.config
			grown.ReadQueues = max(grown.ReadQueues, c.ReadQueues)
			grown.WriteQueues = max(grown.WriteQueues, c.WriteQueues)
			if grown == old.config {
				continue
			}
			c = grown
		}
		d.put(c)
	}
	if len(d.edits) == 0 {
		return false, nil
	}
	if err := t.commitLocked(now, d); err != nil {
		return false, err
	}
	return true, nil
}

// Put atomically creates topics or replaces their configs. Attributes are applied as
// changes to the existing ones. An identical config is not a change, and the last config
// with a name wins. Java: TopicConfigManager.updateTopicConfig, updateTopicConfigList.
//
// Errors: InvalidParameter for an illegal name, a system topic or a config out of range,
// SystemError for invalid attributes, or the save error.
func (t *Table) Put(now time.Time, configs ...protocol.TopicConfig) (changed bool, err error) {
	for _, c := range configs {
		if err := t.check(c); err != nil {
			return false, err
		}
	}
	t.turn.Lock()
	defer t.turn.Unlock()
	d := t.state.draft()
	for _, c := range configs {
		old := d.find(c.Name)
		var have protocol.Attributes
		if old != nil {
			have = old.config.Attributes
		}
		if c.Attributes, err = alter(c.Name, have, c.Attributes, old == nil); err != nil {
			return false, err
		}
		if old == nil || old.config != c {
			d.put(c)
		}
	}
	if len(d.edits) == 0 {
		return false, nil
	}
	if err := t.commitLocked(now, d); err != nil {
		return false, err
	}
	return true, nil
}

// AutoCreate returns a send's topic, and creates it from the template defaultTopic if it
// is missing. The topic gets min(clientQueues, the template's write queues) queues and the
// template's permission without inherit. A %RETRY% topic without a template gets one
// queue. Java: TopicConfigManager.createTopicInSendMessageMethod.
//
// Errors: TopicNotExist without a template, InvalidParameter for an illegal name or no
// queues, NoPermission for a reserved name, or the save error.
//
// Differs: RocketMQ creates an unusable topic if the client asks for no queues.
func (t *Table) AutoCreate(now time.Time, name, defaultTopic string, clientQueues int) (config protocol.TopicConfig, created bool, err error) {
	if c, ok := t.Get(name); ok {
		return c, false, nil
	}
	if err := checkName(name); err != nil {
		return protocol.TopicConfig{}, false, err
	}
	if strings.HasPrefix(name, message.SystemTopicPrefix) || message.IsNotSendable(name) {
		return protocol.TopicConfig{}, false, protocol.Errorf(protocol.NoPermission,
			"topic[%s] is reserved for the system, sends do not make it; send to another topic", name)
	}
	t.turn.Lock()
	defer t.turn.Unlock()
	d := t.state.draft()
	if old := d.find(name); old != nil {
		return old.config, false, nil
	}
	c := protocol.TopicConfig{Name: name, ReadQueues: 1, WriteQueues: 1, Perm: readWrite}
	if template := d.find(defaultTopic); template != nil && template.config.Perm&protocol.PermInherit != 0 {
		n := min(clientQueues, template.config.WriteQueues)
		if n <= 0 {
			return protocol.TopicConfig{}, false, protocol.Errorf(protocol.InvalidParameter,
				"topic[%s] cannot be made with %d queues, of %d in its template %q: ask for one at least, or create it with Admin.CreateTopic",
				name, clientQueues, template.config.WriteQueues, defaultTopic)
		}
		c = protocol.TopicConfig{
			Name: name, ReadQueues: n, WriteQueues: n,
			Perm: template.config.Perm &^ protocol.PermInherit, SysFlag: template.config.SysFlag, MultiTag: template.config.MultiTag,
		}
	} else if !message.IsRetryTopic(name) {
		why := fmt.Sprintf("its template %q is not one", defaultTopic)
		if !t.o.AutoCreate {
			why = "topics are not made by sends here"
		}
		return protocol.TopicConfig{}, false, protocol.Errorf(protocol.TopicNotExist,
			"topic[%s] not exist, apply first please! %s: create it with Admin.CreateTopic or ClusterConfig.Topics", name, why)
	}
	d.put(c)
	if err := t.commitLocked(now, d); err != nil {
		return protocol.TopicConfig{}, false, err
	}
	return c, true, nil
}

// Make atomically creates the missing topics and reports whether there were any. It is for
// topics that the broker itself needs, so it allows system topics.
// Java: TopicConfigManager.createTopicInSendMessageBackMethod.
//
// Errors: InvalidParameter for an illegal name, or the save error.
func (t *Table) Make(now time.Time, configs ...protocol.TopicConfig) (created bool, err error) {
	missing := false
	for _, c := range configs {
		if _, ok := t.Get(c.Name); ok {
			continue
		}
		if err := checkName(c.Name); err != nil {
			return false, err
		}
		missing = true
	}
	if !missing {
		return false, nil
	}
	t.turn.Lock()
	defer t.turn.Unlock()
	d := t.state.draft()
	for _, c := range configs {
		if d.find(c.Name) == nil {
			d.put(c)
		}
	}
	if len(d.edits) == 0 {
		return false, nil
	}
	if err := t.commitLocked(now, d); err != nil {
		return false, err
	}
	return true, nil
}

// Delete removes a topic and returns its config, or false if it is unknown.
// Java: TopicConfigManager.deleteTopicConfig.
//
// Errors: InvalidParameter for an illegal name or a system topic, or the save error. The
// topic is then kept.
func (t *Table) Delete(now time.Time, name string) (config protocol.TopicConfig, deleted bool, err error) {
	if err := checkName(name); err != nil {
		return protocol.TopicConfig{}, false, err
	}
	if err := message.CheckNotSystem(name, t.o.Cluster, t.o.Broker); err != nil {
		return protocol.TopicConfig{}, false, protocol.BadName(err)
	}
	t.turn.Lock()
	defer t.turn.Unlock()
	d := t.state.draft()
	old := d.find(name)
	if old == nil {
		return protocol.TopicConfig{}, false, nil
	}
	d.remove(name)
	if err := t.commitLocked(now, d); err != nil {
		return protocol.TopicConfig{}, false, err
	}
	return old.config, true, nil
}

// Compact leaves the whole table in its file, without a journal.
func (t *Table) Compact() error {
	if t.file == nil {
		return nil
	}
	t.turn.Lock()
	defer t.turn.Unlock()
	if err := t.file.Compact(t.state.encode); err != nil {
		return fmt.Errorf("topics: %w", err)
	}
	return nil
}

// commitLocked gives d a new version, saves it, and then publishes it.
func (t *Table) commitLocked(now time.Time, d *draft) error {
	d.version = next(t.state.version, now)
	return t.saveLocked(d)
}

// saveLocked publishes d only after it is saved.
func (t *Table) saveLocked(d *draft) error {
	if t.file != nil {
		if err := t.file.Commit(d.encodeChange, d.encodeWhole); err != nil {
			return fmt.Errorf("topics: %w", err)
		}
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if d.version.Counter < t.state.version.Counter { // another master's counter
		for _, topic := range t.state.topics {
			topic.changed = min(topic.changed, d.version.Counter)
		}
	}
	d.applyTo(t.state)
	for name, topic := range d.edits {
		if topic == nil {
			t.byName.Delete(name)
			continue
		}
		topic.changed = d.version.Counter
		t.byName.Store(name, topic)
	}
	return nil
}

// next is the version after v. Java: DataVersion.nextVersion.
func next(v protocol.DataVersion, now time.Time) protocol.DataVersion {
	return protocol.DataVersion{StateVersion: v.StateVersion, Timestamp: now.UnixMilli(), Counter: v.Counter + 1}
}
