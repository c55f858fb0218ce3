package metadata

import (
	"errors"
	"path/filepath"
	"sync/atomic"
	"time"

	"golang.org/x/sync/singleflight"

	"github.com/pocketmq/pocketmq/internal/broker/delay"
	"github.com/pocketmq/pocketmq/internal/broker/groups"
	"github.com/pocketmq/pocketmq/internal/broker/offsets"
	"github.com/pocketmq/pocketmq/internal/broker/registrar"
	"github.com/pocketmq/pocketmq/internal/broker/storage"
	"github.com/pocketmq/pocketmq/internal/broker/topics"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/internal/statefile"
	"github.com/pocketmq/pocketmq/internal/vfs"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/store"
)

// Config configures the metadata of one broker.
type Config struct {
	Dir    string // holds the state files
	NoSync bool
	Disk   *store.Disk // injects faults; nil outside a Cluster
	FS     *vfs.FS     // writes the files; the broker derives it from Disk

	RequireFormat func(format int) error                              // store.Store.RequireFormat
	Elsewhere     func(names []string) map[string]protocol.Attributes // see topics.Options

	Failover  bool      // a master logs its changes
	Intact    TableSet  // the result of Inspect
	Inherited Inherited // for the first start of an added broker group

	Topics         map[string]int           // configured topics and their queue counts
	Compacted      map[string]int           // likewise
	Retention      map[string]time.Duration // of some of Topics; see topics.Retention
	Subscriptions  map[string][]string      // declared topics, by consumer group
	KeepUnconsumed bool
	Durable        bool // needs KeepUnconsumed
	AutoCreate     bool
	NoAutoGroups   bool // a consumer group must be created before its first use
	DefaultQueues  int
	DelayLevels    int // number of levels
}

const delaysName = "delayOffset.json"

// Tables are the four persistent tables. Each is safe for concurrent use.
type Tables struct {
	Topics  *topics.Table
	Groups  *groups.Settings
	Offsets *offsets.Table
	Delays  *delay.Progress
}

// OpenTables loads the tables from cfg.Dir.
func OpenTables(env node.Env, cfg Config) (t Tables, err error) {
	beforeJournal := func() error { return cfg.RequireFormat(journalFormat) }
	if t.Topics, err = topics.Open(time.Now(), topics.Options{
		File: cfg.file(TopicTable), NoSync: cfg.NoSync, Disk: cfg.FS, Logger: env.Log,
		Cluster: env.Cluster, Broker: env.Name, AutoCreate: cfg.AutoCreate,
		DefaultQueues: cfg.DefaultQueues, Elsewhere: cfg.Elsewhere, NewIncarnation: newIncarnation,
		BeforeSave: func(c protocol.TopicConfig) error { return cfg.RequireFormat(topicFormat(c)) }, BeforeJournal: beforeJournal,
	}); err != nil {
		return t, err
	}
	if t.Offsets, err = offsets.Open(offsets.Options{
		File: cfg.file(OffsetTable), LogMoves: cfg.Failover, NoSync: cfg.NoSync, Disk: cfg.FS, Logger: env.Log, BeforeJournal: beforeJournal,
	}); err != nil {
		return t, err
	}
	if t.Groups, err = groups.OpenSettings(groups.SettingsOptions{
		File: cfg.file(GroupTable), NoSync: cfg.NoSync, Disk: cfg.FS, Logger: env.Log,
		BeforeSave: func(c protocol.GroupConfig) error { return cfg.RequireFormat(groupFormat(c)) }, BeforeJournal: beforeJournal,
	}); err != nil {
		return t, err
	}
	if t.Delays, err = delay.OpenProgress(filepath.Join(cfg.Dir, delaysName), cfg.NoSync, env.Log); err != nil {
		return t, err
	}
	t.Delays.On(cfg.FS)
	return t, nil
}

// Hooks notify the features of changes. They run synchronously. Only TopicCreated may block.
type Hooks struct {
	QueueChanged func(topic string, queue int) // its topic changed, or a group was reset in it
	GroupChanged func(group string)            // its settings changed
	TopicChanged func(topic string)            // or created, or deleted
	TopicDropped func(topic string)
	TopicCreated func() // or extended, before its first message is stored
	// Missed reports messages that were deleted before a group's first offset arrived from a slave.
	Missed func(group, topic string, messages int64)
}

// Metadata keeps the tables consistent with each other, the log and the routes.
type Metadata struct {
	Tables
	env       node.Env
	cfg       Config
	storage   *storage.Storage
	registrar *registrar.Registrar
	hooks     Hooks

	creating singleflight.Group // auto-creation, by topic
	unrouted atomic.Int64       // auto-created topics that may not be routable yet

	slave        atomic.Bool
	topicsAt     node.HighWater // a slave's topics reflect the master's log up to this position
	unsavedDrops atomic.Bool    // see SaveLiteDrops

	lostTail       atomic.Pointer[lostTail] // nil unless the log may have lost records
	lostTailFile   *statefile.File
	savingLostTail statefile.Turn

	format     int // that the directory needed at the start
	deletions  deletions
	retentions atomic.Pointer[retentions]
	parents    atomic.Pointer[parents]
	configured atomic.Pointer[[]string] // topics that ApplyConfig has created; see InheritConfigured

	unlogged     unlogged
	unregistered atomic.Bool      // a slave has applied topic changes since its last sync
	applied      atomic.Int64     // logged changes of topics and groups that were applied
	changing     statefile.Turn   // serializes logging and applying; guards the two below
	unsaved      []loggedChange   // see ApplyUnsaved
	configAt     map[string]int64 // position of a topic's last applied change

	// OffsetsLowered reports that offsets lay beyond the log when it was opened.
	OffsetsLowered bool
}

// New returns the metadata over open tables.
func New(env node.Env, cfg Config, t Tables, s *storage.Storage, r *registrar.Registrar, hooks Hooks) *Metadata {
	m := &Metadata{Tables: t, env: env, cfg: cfg, storage: s, registrar: r, hooks: hooks, changing: statefile.NewTurn(), configAt: make(map[string]int64)}
	m.lostTailFile, m.savingLostTail = statefile.New(filepath.Join(cfg.Dir, "lostTail.json"), cfg.NoSync), statefile.NewTurn()
	m.lostTailFile.On(cfg.FS)
	if err := m.loadLostTail(); err != nil {
		env.Log.Error("the record of a lost tail is unreadable: consumers that were offline since may skip messages", "err", err)
	}
	m.deletions = deletions{turn: statefile.NewTurn(), file: statefile.New(filepath.Join(cfg.Dir, "deletions.json"), cfg.NoSync)}
	m.deletions.file.On(cfg.FS)
	if err := m.loadDeletions(); err != nil {
		env.Log.Error("the list of interrupted deletions is unusable: repeat any deletion that has failed", "err", err)
	}
	m.format = m.formatAtOpen()
	if err := cfg.RequireFormat(m.format); err != nil { // on a full disk, consumers must still drain it
		env.Log.Error("storage format not raised yet: do not open the directory with an earlier release", "err", err)
	}
	// A corrupt log ends early until it is salvaged, so offsets beyond it are kept.
	if !s.ReadOnly() {
		m.OffsetsLowered = m.ClampOffsets()
	}
	return m
}

// Persist saves the offsets, the groups created on first use and the readers of a lost
// tail. Topics are saved when they change, and delay progress by the delay service.
func (m *Metadata) Persist() error {
	return errors.Join(m.cfg.RequireFormat(m.format), m.Offsets.Persist(), m.Groups.Persist(), m.PersistLostTail())
}

// Compact is Persist for a clean close: it also leaves each table whole in its file.
func (m *Metadata) Compact() error {
	return errors.Join(m.Persist(), m.Topics.Compact(), m.Groups.Compact(), m.Offsets.Compact())
}
