package store

import (
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/pocketmq/pocketmq/internal/disk/abspath"
	"github.com/pocketmq/pocketmq/internal/disk/storeapi"
	"github.com/pocketmq/pocketmq/internal/disk/vfs"
	"github.com/pocketmq/pocketmq/store/internal/commitlog"
	"github.com/pocketmq/pocketmq/store/internal/consumequeue"
	"github.com/pocketmq/pocketmq/store/internal/keyindex"
)

// Store is an open data directory: a commit log with its consume queues and key index. [Open] creates
// it, and Close, Kill, PowerOff or Discard stops it. All methods are safe for concurrent use.
type Store struct {
	// Store is a front over the parts below; the package comment describes them. A part refers
	// only to earlier ones, and calls a later one through a hook that newStore sets.
	//
	// Invariants: synced <= written; dispatched <= written, and equal between appends unless
	// Config.defersDispatch; queue offsets are consecutive, and each entry matches its record.
	cfg          Config
	queues       consumequeue.Table
	extents      consumequeue.Extents
	index        keyindex.Index
	log          commitlog.Log
	signals      signals
	health       health
	format       formatFile
	dispatcher   dispatcher
	reader       reader
	checkpointer checkpointer
	surveyor     surveyor
	guard        diskGuard
	flusher      flusher
	appender     appender
	pauses       pauses
	retention    retention
	compactor    compactor
	recovery     recovery
	janitor      janitor

	lock      *vfs.DirLock  // nil once released, and with Config.Claim
	closeDone chan struct{} // closed when the store is closed
	closeErr  error         // result of closing; set before closeDone is closed
}

// Open opens or creates the data directory cfg.Dir, recovers from a crash and rebuilds missing
// parts of the consume queues.
//
// It truncates a torn write, that is, an invalid end of the log that is not known to have been
// synced; see [Store.Cut]. If synced data is corrupt, the store opens read-only; see [Store.Err].
//
// Errors: [ErrInUse], [ErrForeign], [ErrNewerFormat], [ErrNotAStore], file system errors, and one
// error that lists every invalid field of cfg.
func Open(cfg Config) (*Store, error) {
	return open(cfg, vfs.Durable())
}

// open is Open on another file system.
func open(cfg Config, disk vfs.FS) (_ *Store, err error) {
	cfg = cfg.withDefaults()
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	if cfg.Dir, err = abspath.Resolve(cfg.Dir); err != nil {
		return nil, fmt.Errorf("store: %w", err)
	}
	if cfg.Throwaway {
		disk = vfs.Volatile()
	} else {
		disk = disk.Tracked()
	}
	disk.BeforeWrite = cfg.Disk.faults().CheckSpace
	lock, owner, err := claimDir(cfg, disk)
	if err != nil {
		return nil, err
	}
	disk.Within = cfg.Dir
	disk.Owner = owner
	s := newStore(cfg.fitDisk(), disk)
	reserve := filepath.Join(cfg.Dir, reserveName)
	if cfg.Throwaway {
		reserve = ""
	}
	s.lock, s.guard.reserve = lock, vfs.NewReserve(reserve, reserveWork+2*reserveSlack, s.log.Faults)
	s.guard.ledger.reserve = s.guard.reserve
	defer func() {
		if err != nil {
			err = errors.Join(err, s.log.CloseFiles(s.log.Closer()), s.extents.Close(), s.index.Close(), lock.Unlock())
		}
	}()
	if err := checkSubdirs(cfg.Dir); err != nil {
		return nil, err
	}
	id, err := readIdentity(cfg.Dir)
	if err != nil {
		return nil, err
	}
	s.format.version.Store(baseFormat)
	if id != nil {
		s.format.version.Store(int64(id.Format))
		s.format.stateless.Store(id.Stateless)
	}
	cp, err := loadCheckpoint(cfg.Dir)
	if err != nil {
		return nil, err
	}
	if err := s.recovery.beginAt(cfg.Begin); err != nil {
		return nil, err
	}
	if err = s.recovery.run(cp); err == nil {
		err = s.appender.start()
	}
	if err == nil {
		err = s.pauses.load(s.checkpointer.mark.isOfSnapshot(), s.appender.lastStoreTime())
	}
	if err != nil {
		return nil, fmt.Errorf("store: open %s: %w", cfg.Dir, err)
	}
	s.signals.start()
	s.guard.keepReserve(true)
	s.guard.measureFirst()
	s.guard.deferSmallerFiles()
	s.guard.warnIfUnchecked()
	s.guard.count = s.retention.surveyForSpace
	go s.flusher.run()
	go s.janitor.run()
	if cfg.Internal.Opened != nil {
		cfg.Internal.Opened(storeapi.Methods{EachLightCopy: s.eachLightCopy})
	}
	return s, nil
}

// newStore connects the parts of a store. It does no I/O and starts no goroutine.
func newStore(cfg Config, disk vfs.FS) *Store {
	s := &Store{cfg: cfg, closeDone: make(chan struct{})}
	s.log.Dir = filepath.Join(cfg.Dir, commitLogName)
	s.log.FileSize = cfg.FileSize
	s.log.Ephemeral = cfg.Throwaway
	s.log.Cache.Budget = cfg.CacheBytes
	s.log.Disk, s.log.Faults = disk, cfg.Disk.faults()
	s.extents.Series = consumequeue.ExtentSeries(filepath.Join(cfg.Dir, queuesName), disk, &s.log.Handles)
	s.extents.FileBlocks = cfg.derivedBlocks()
	s.index.Series = vfs.Series{Dir: filepath.Join(cfg.Dir, indexName), Magic: keyindex.Magic, FS: disk, Handles: &s.log.Handles}
	s.index.TableEntries, s.index.FileBlocks = cfg.tableEntries, cfg.indexBlocks

	s.health = health{cfg: &s.cfg, signals: &s.signals}
	b := base{&s.cfg, &s.queues, &s.extents, &s.index, &s.log, &s.signals, &s.health}
	s.format = formatFile{base: b, saving: make(chan struct{}, 1)}
	s.dispatcher = dispatcher{base: b}
	s.reader = reader{base: b, dispatcher: &s.dispatcher}
	s.checkpointer = checkpointer{base: b, dispatcher: &s.dispatcher}
	s.surveyor = surveyor{base: b, dispatcher: &s.dispatcher, reader: &s.reader}
	s.guard = diskGuard{base: b, ledger: ledger{base: b}, dispatched: s.dispatcher.dispatched.Load}
	s.flusher = flusher{
		base: b, dispatcher: &s.dispatcher, checkpointer: &s.checkpointer, guard: &s.guard,
		stop: make(chan struct{}), done: make(chan struct{}),
	}
	s.appender = appender{base: b, format: &s.format, dispatcher: &s.dispatcher, guard: &s.guard, flusher: &s.flusher}
	s.pauses = pauses{base: b, format: &s.format, turn: make(chan struct{}, 1)}
	s.retention = retention{
		base: b, dispatcher: &s.dispatcher, reader: &s.reader, guard: &s.guard, flusher: &s.flusher, appender: &s.appender,
		surveyor: &s.surveyor, pauses: &s.pauses, releases: make(map[DeletionReason]release),
	}
	s.compactor = compactor{
		base: b, dispatcher: &s.dispatcher, reader: &s.reader, guard: &s.guard, flusher: &s.flusher, appender: &s.appender,
		pauses: &s.pauses, retention: &s.retention,
	}
	s.recovery = recovery{base: b, dispatcher: &s.dispatcher, checkpointer: &s.checkpointer}
	s.janitor = janitor{
		base: b, dispatcher: &s.dispatcher, checkpointer: &s.checkpointer, guard: &s.guard, flusher: &s.flusher, appender: &s.appender,
		pauses: &s.pauses, retention: &s.retention, done: make(chan struct{}),
	}

	// The hooks: all calls from a part to a later one.
	s.health.refusalChanged = s.appender.updateRefusal
	s.dispatcher.checkpointWanted = s.checkpointer.wanted
	s.dispatcher.dropWritten, s.dispatcher.queueBeforeDrop = s.appender.dropWritten, s.appender.queueBeforeDrop
	s.guard.nextPosition = s.appender.nextPosition
	s.flusher.repair = s.appender.repair
	return s
}

// base holds the first parts of a Store, which all later ones may use.
type base struct {
	cfg     *Config
	queues  *consumequeue.Table
	extents *consumequeue.Extents
	index   *keyindex.Index
	log     *commitlog.Log
	signals *signals
	health  *health
}

// Positions describes the progress of the log. A position counts records from 1.
type Positions struct {
	Min        int64 // first stored; 1 while the log is empty
	Written    int64 // last written; Min - 1 while the log is empty
	Synced     int64 // last known to be durable; equals Written in an ephemeral store
	Dispatched int64 // last that is readable through its queue
}

// Positions returns the log's current positions. They only grow, and are not read atomically together.
func (s *Store) Positions() Positions {
	p := Positions{Min: s.log.First(), Dispatched: s.dispatcher.dispatched.Load(), Synced: s.log.Synced()}
	p.Written = s.log.Written()
	return p
}

// LastStoreTime returns the store time of the last record. The next one gets no earlier time, even
// if the clock was set back.
func (s *Store) LastStoreTime() time.Time { return time.UnixMilli(s.appender.lastStoreTime()) }

// Cut returns the number of records that Open truncated from the end of the log. It is at least
// 1 if any bytes were truncated.
func (s *Store) Cut() int { return s.recovery.cut }
