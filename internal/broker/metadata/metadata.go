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
	"github.com/pocketmq/pocketmq/internal/concurrency/slowlock"
	"github.com/pocketmq/pocketmq/internal/disk/statefile"
	"github.com/pocketmq/pocketmq/internal/disk/vfs"
	"github.com/pocketmq/pocketmq/internal/namesrv/brokerlist"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/internal/text/risk"
	"github.com/pocketmq/pocketmq/store"
)

// Config configures the metadata of one broker.
type Config struct {
	Dir    string // holds the state files
	NoSync bool
	Disk   *store.Disk // injects faults; nil outside a Cluster
	FS     *vfs.FS     // writes the files; the broker derives it from Disk

	Mark *DurableMark // the broker opens it before the store

	Elsewhere  func(names []string) map[string]brokerlist.Origin // see topics.Options
	NewCluster bool                                              // all broker groups start empty, so the configured topics have nothing to copy

	Failover  bool      // a slave may be elected
	Inherited Inherited // after a Cluster's reset

	Topics         map[string]int           // configured topics and their queue counts
	Compacted      map[string]int           // likewise
	Retention      map[string]time.Duration // of some of Topics; see topics.Retention
	MaxAge         map[string]time.Duration // likewise
	Subscriptions  map[string][]string      // declared topics, by consumer group
	KeepUnconsumed bool
	Durable        bool // needs KeepUnconsumed
	AutoCreate     bool
	NoAutoGroups   bool // a consumer group must be created before its first use
	DefaultQueues  int
	DelayLevels    int // number of levels
}

const delaysName = "delayOffset.json"

// storageFormat keeps out the releases that do not replay moved transactions and delay levels,
// and that ignore the DurableMark.
const storageFormat = 6

// Tables are the four persistent tables. Each is safe for concurrent use.
type Tables struct {
	Topics  *topics.Table
	Groups  *groups.Settings
	Offsets *offsets.Table
	Delays  *delay.Progress
}

// OpenTables loads the tables from cfg.Dir.
func OpenTables(env node.Env, cfg Config) (t Tables, err error) {
	if t.Topics, err = topics.Open(time.Now(), topics.Options{
		Options: cfg.options(env, cfg.file(TopicTable)), Cluster: env.Cluster, Broker: env.Name, AutoCreate: cfg.AutoCreate,
		DefaultQueues: cfg.DefaultQueues, Elsewhere: cfg.Elsewhere, NewIncarnation: newIncarnation,
	}); err != nil {
		return t, err
	}
	if t.Offsets, err = offsets.Open(cfg.options(env, cfg.file(OffsetTable))); err != nil {
		return t, err
	}
	if t.Groups, err = groups.OpenSettings(cfg.options(env, cfg.file(GroupTable))); err != nil {
		return t, err
	}
	t.Delays, err = delay.OpenProgress(cfg.options(env, filepath.Join(cfg.Dir, delaysName)))
	return t, err
}

func (cfg *Config) options(env node.Env, file string) statefile.Options {
	return statefile.Options{File: file, NoSync: cfg.NoSync, Disk: cfg.FS, Logger: env.Log}
}

// Hooks notify the features of changes. They run synchronously. Only Append may block.
type Hooks struct {
	Append       func(body []byte) error       // writes a metadata record to the log
	AwaitsTables func(TableSet) error          // not nil while a replica may have one that this broker has lost
	QueueChanged func(topic string, queue int) // its topic changed, or a group was reset in it
	GroupChanged func(group string)            // its settings changed
	TopicChanged func(topic string)            // or created, or deleted
	TopicDropped func(topic string)
	// Missed reports messages that were deleted before a group's first offset arrived from a slave.
	Missed func(group, topic string, messages int64)
}

// Metadata keeps the tables consistent with each other, the log and the routes.
type Metadata struct {
	Tables
	Machine   Machine
	Mark      *DurableMark
	env       node.Env
	cfg       Config
	storage   *storage.Storage
	registrar *registrar.Registrar
	hooks     Hooks

	creating singleflight.Group // auto-creation, by topic
	unrouted atomic.Int64       // auto-created topics that may not be routable yet

	role         atomic.Int32   // roleUnassigned, roleSlave or roleMaster
	lowered      atomic.Bool    // see SaveLowered
	onlyInMemory atomic.Bool    // changes of groups may be neither logged nor saved
	topicsAt     node.HighWater // a slave's topics reflect the master's log up to this position; 0 before its first copy

	lostTail       atomic.Pointer[lostTail] // nil unless the log may have lost records
	lostTailFile   *statefile.File
	savingLostTail slowlock.Mutex // guards lostTailFile

	retentions    atomic.Pointer[derived[time.Duration]] // see Retentions
	parents       atomic.Pointer[derived[bool]]          // see IsParent
	configApplied atomic.Bool                            // CreateConfiguredTopics has run

	unregistered atomic.Bool    // a slave's topics have changed since its last sync
	deleting     slowlock.Mutex // held for a whole deletion
	logging      slowlock.Mutex // see log

	// OffsetsLowered reports that offsets lay beyond the log when it was opened.
	OffsetsLowered bool
}

// New returns the metadata over open tables.
func New(env node.Env, cfg Config, t Tables, s *storage.Storage, r *registrar.Registrar, hooks Hooks) *Metadata {
	m := &Metadata{Tables: t, env: env, cfg: cfg, storage: s, registrar: r, hooks: hooks, deleting: slowlock.New(), logging: slowlock.New()}
	m.Machine.meta = m
	m.Mark = cfg.Mark
	m.endDurableRun()
	m.lostTailFile, m.savingLostTail = cfg.options(env, filepath.Join(cfg.Dir, "lostTail.json")).Open(), slowlock.New()
	if err := m.loadLostTail(); err != nil {
		env.Log.Error("the record of a lost tail is unreadable: consumers that were offline since may skip messages", "err", err, risk.Unprotected())
	}
	// A corrupt log ends early until it is salvaged, so offsets beyond it are kept.
	if !s.ReadOnly() {
		m.OffsetsLowered = m.ClampOffsets()
	}
	return m
}

// RequireFormat raises the directory's storage format, also on a full disk.
func (m *Metadata) RequireFormat() error {
	st := m.storage.Store()
	err := st.RequireFormat(storageFormat)
	if store.IsDiskFull(err) {
		err = st.WithReserve(func() error { return st.RequireFormat(storageFormat) })
	}
	return err
}

// Persist saves what has changed only in memory, except the delay progress, which its service saves.
func (m *Metadata) Persist() error {
	return errors.Join(m.RequireFormat(), m.SaveMark(), m.saveTables(), m.PersistLostTail())
}

func (m *Metadata) saveTables() error {
	return errors.Join(m.Topics.Persist(), m.Groups.Persist(), m.Offsets.Persist())
}

// Compact is Persist for a clean close: it also leaves each table whole in its file.
func (m *Metadata) Compact() error {
	return errors.Join(m.Persist(), m.Topics.Compact(), m.Groups.Compact(), m.Offsets.Compact())
}

// Shrink frees what deleted entries still take in the tables' files, journals and backups. Deliveries
// of kept messages may need that space, so it then uses the store's reserve.
func (m *Metadata) Shrink() error {
	shrink := func() error {
		return errors.Join(m.Persist(), m.Topics.Shrink(), m.Groups.Shrink(), m.Offsets.Shrink())
	}
	if !m.KeepsUnconsumed() {
		return shrink()
	}
	return m.storage.Store().WithReserve(shrink)
}
