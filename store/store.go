package store

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"

	"github.com/pocketmq/pocketmq/internal/abspath"
	"github.com/pocketmq/pocketmq/internal/bufpool"
	"github.com/pocketmq/pocketmq/internal/vfs"
	"github.com/pocketmq/pocketmq/store/internal/keyindex"
)

// Store is an open data directory: a commit log with its consume queues and key index. [Open] creates
// it, and Close, Kill, PowerOff or Discard stops it. All methods are safe for concurrent use.
type Store struct {
	// Invariants: synced <= written; dispatched <= written, and equal between appends unless
	// Config.defersDispatch; queue offsets are consecutive, and each entry matches its record.
	//
	// Lock order: Store.mu, queueTable.mu; trimmer.mu, queue.mu, extents.Mu; logFile.indexMu, the
	// lock of vfs.Handles. flusher.mu, the key index's lock, blockCache.mu and damages.mu are taken
	// alone. The lock of vfs.Reserve may follow Store.mu or trimmer.mu.
	// The lock of vfs.Tracker is always last, also after commitLog.prepare. No code waits for
	// a channel, a timer or user code under any of them.

	cfg     Config
	lock    *os.File // of the folder; nil once given back
	log     commitLog
	queues  queueTable
	extents extents
	index   keyindex.Index
	cut     int

	newRetention atomic.Int64  // see SetRetention
	format       atomic.Int64  // of the directory
	savingFormat chan struct{} // one slot, held while FORMAT is replaced

	// live is false while Open replays: nobody is told then.
	live bool
	// replayed is for the record that is being replayed.
	replayed struct {
		hashes []uint32
		gone   int64 // position of the last lost entry whose queue is not known
	}
	// dropped is the position of the last drop of a topic, or one behind all of
	// them: no checkpoint is written for a position before.
	dropped atomic.Int64
	// compactedAt is the position of the last change to any queue's survivors, and sweptAt
	// that of the last sweep; 0 = none. No checkpoint is written for an earlier position.
	compactedAt, sweptAt atomic.Int64
	carried              atomic.Bool              // a queue that is not compacted has had survivors or a sweep
	blocked              atomic.Pointer[Deletion] // what Config.Rules last kept from being deleted; Carry takes it
	// dispatched is the position up to which records are in their queues.
	dispatched atomic.Int64
	// fenced is why nothing can be written any more since an I/O error.
	fenced atomic.Pointer[error]
	// damage is why the store was opened read-only.
	damage error
	// stale means that a queue or the key index was found damaged: every
	// checkpoint from now on makes the next open rebuild them all, and the
	// janitor replaces the one there is at once.
	stale atomic.Bool

	mu struct {
		sync.Mutex
		refuse    error         // why appends are refused; nil while they are not
		writing   bool          // a leader is at work, or has been given its turn
		pending   []*group      // in the order in which they will be led; the last may be joined
		crowd     int           // callers of the last group
		next      int64         // next position to give out
		storeTime int64         // last given out, milliseconds
		idle      chan struct{} // closed by the last leader when set
		ended     bool          // closing has begun
		noEpoch   bool          // see AwaitEpoch
		drops     []unwrittenDrop
	}
	solo group // of a leader without followers; owned by the leader
	// Owned by the leader: how often in a row those whom an fsync released did
	// not come back, and how many groups will not wait for them therefore.
	missed, skip int
	rolledAt     int64          // owned by the leader: see beginWrite
	background   sync.WaitGroup // leaders in place of openers that left

	confirm      confirming
	flusher      flusher
	backpressure backpressure
	janitor      janitor
	guard        diskGuard
	reserve      *vfs.Reserve
	configBytes  atomic.Int64 // size of the owner's files, for the reserve
	trimmer      trimmer
	pauses       pauses
	damages      damages

	checkpointed lastCheckpoint
	mark         syncedMark // owned by the janitor, but for its position

	closed atomic.Bool // set when closing has begun

	// Pools of this store: a pool of the package would tie stores in different
	// synctest bubbles together.
	batches, turns, timers sync.Pool
	chosen                 unitPool
	responses              bufpool.Pool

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

// open is Open with another way to make things durable.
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
	lock, err := claimDir(cfg, disk)
	if err != nil {
		return nil, err
	}
	s := &Store{cfg: cfg, lock: lock, closeDone: make(chan struct{})}
	s.log.dir = filepath.Join(cfg.Dir, commitLogName)
	s.log.fileSize, s.log.throwaway = cfg.FileSize, cfg.Throwaway
	s.log.disk, s.log.faults = disk, cfg.Disk.faults()
	reserve := filepath.Join(cfg.Dir, reserveName)
	if cfg.Throwaway {
		reserve = ""
	}
	s.reserve = vfs.NewReserve(reserve, reserveWork+2*reserveSlack, s.log.faults)
	s.log.blocks.budget = cfg.CacheBytes
	s.locateDerived(cfg.Dir, disk)
	s.index.TableEntries, s.index.FileBlocks = cfg.tableEntries, cfg.indexBlocks
	defer func() {
		if err != nil {
			err = errors.Join(err, s.log.closeFiles(s.log.closing()), s.extents.Close(), s.index.Close(), vfs.Unlock(lock))
		}
	}()
	if err := checkFolders(cfg.Dir); err != nil {
		return nil, err
	}
	id, err := readIdentity(cfg.Dir)
	if err != nil {
		return nil, err
	}
	s.savingFormat, s.pauses.turn = make(chan struct{}, 1), make(chan struct{}, 1)
	if s.format.Store(baseFormat); id != nil {
		s.format.Store(int64(id.Format))
	}
	cp, err := loadCheckpoint(cfg.Dir)
	if err != nil {
		return nil, err
	}
	if err := s.beginAt(cfg.Begin); err != nil {
		return nil, err
	}
	if err := s.recoverLog(cp); err != nil {
		return nil, fmt.Errorf("store: open %s: %w", cfg.Dir, err)
	}
	if err := s.startAppends(); err != nil {
		return nil, fmt.Errorf("store: open %s: %w", cfg.Dir, err)
	}
	if err := s.loadPauses(); err != nil {
		return nil, fmt.Errorf("store: open %s: %w", cfg.Dir, err)
	}
	s.flusher.wake = make(chan struct{}, 1)
	s.flusher.stop = make(chan struct{})
	s.flusher.done = make(chan struct{})
	s.janitor.init()
	s.keepReserve(true)
	s.measureFirst()
	go s.runFlusher()
	go s.runJanitor()
	return s, nil
}

// startAppends continues the log, its clock and the queues where they end.
func (s *Store) startAppends() error {
	last := s.log.written.Load()
	if s.damage == nil && last >= s.log.min() {
		rec, err := s.log.readOne(last)
		if err != nil {
			return err
		}
		if s.mu.storeTime, err = storeTimeOfEntry(rec); err != nil {
			return damagef(s.log.dir, last, "%v", err)
		}
		s.log.active.newest.Store(s.mu.storeTime)
	} else if f := s.log.active; f != nil {
		s.mu.storeTime = f.header.created
	}
	if err := s.resumeOffsets(); err != nil {
		return err
	}
	if s.cfg.Throwaway { // nothing tells whether a topic was dropped in the last file
		s.dropped.Store(max(last, s.dropped.Load()))
	}
	s.mu.next = last + 1
	s.refuseLocked()
	s.log.frozen = s.damage != nil
	s.live = true
	return nil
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
	p := Positions{Min: s.log.min(), Dispatched: s.dispatched.Load(), Synced: s.log.synced.Load()}
	p.Written = s.log.written.Load()
	return p
}

// Assigned returns the last position assigned to an append. It exceeds Positions.Written while
// appends wait for the disk.
func (s *Store) Assigned() int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.mu.next - 1
}

// Cut returns the number of records that Open truncated from the end of the log. It is at least
// 1 if any bytes were truncated.
func (s *Store) Cut() int { return s.cut }

// Err returns why the store refuses writes, or nil. The error matches [ErrFenced],
// [ErrReadOnly] or [ErrDiskFull].
func (s *Store) Err() error {
	if err := s.fenced.Load(); err != nil {
		return *err
	}
	if full := s.guard.full.Load(); full != nil && s.damage == nil {
		return full
	}
	return s.damage
}

// Close finishes the appends in flight, syncs all data, writes a checkpoint, and releases the
// files and the directory lock. The store is closed even if Close fails. Later calls wait for
// the first and return the same error, except as [ErrHookRunning] describes.
func (s *Store) Close() error {
	return s.end(func() error {
		s.endAppends(true)
		var errs []error
		s.markSynced()
		if s.checkpointWanted() {
			if err := s.writeCheckpoint(s.fenced.Load() == nil); !errors.Is(err, errCheckpointEarly) {
				errs = append(errs, err) // else the last one stands
			}
		}
		if s.damage == nil {
			errs = append(errs, s.log.dropPrepared())
		}
		closed := s.log.closeFiles(s.log.closing())
		if s.fenced.Load() != nil {
			closed = nil // known to be broken
		}
		return errors.Join(append(errs, closed, s.extents.Close(), s.index.Close())...)
	})
}

// Kill stops the store as a process crash would. It starts no fsync or cleanup, and writes a
// checkpoint only to invalidate a corrupt consume queue. It releases the files and the directory
// lock. Appends in flight may or may not be stored. Data in the kernel's cache survives.
func (s *Store) Kill() error {
	return s.end(func() error {
		s.endAppends(false)
		closed := s.log.closeFiles(s.log.closing()) // a sync, which nobody can tell from a crash
		if s.fenced.Load() != nil {
			closed = nil // known to be broken
		}
		return errors.Join(closed, s.extents.Close(), s.index.Close())
	})
}

// PowerOff simulates a power failure for tests. It acts like Kill, then discards every byte and
// directory entry that no fsync has covered. That is the worst case: a real disk often keeps
// more. It does not touch the subdirectory "config", which belongs to the broker.
//
// For an ephemeral store it only returns an error.
func (s *Store) PowerOff() error {
	if s.cfg.Throwaway {
		return fmt.Errorf("store: cannot power off %s: an ephemeral store never syncs; open it without Config.Throwaway", s.cfg.Dir)
	}
	s.BeginPowerOff()
	return s.end(func() error {
		s.endAppends(false)
		closed := s.log.closeFiles((*logFile).closeUnsynced)
		return errors.Join(closed, s.extents.Close(), s.index.Close(), s.log.disk.Tracker.PowerOff())
	})
}

// BeginPowerOff marks the instant of a power failure: no fsync of the log completes afterwards,
// including one that Config.Disk is delaying. [Store.PowerOff] must follow. Use it if the
// store's users must be stopped in between.
func (s *Store) BeginPowerOff() { s.log.poweredOff.Store(true) }

// Discard stops an ephemeral store (Config.Throwaway) and removes its whole directory. For any
// other store it only returns an error.
func (s *Store) Discard() error {
	if !s.cfg.Throwaway {
		return fmt.Errorf("store: cannot discard %s: the store is not ephemeral; close it and remove the directory instead", s.cfg.Dir)
	}
	return s.end(func() error {
		s.endAppends(false)
		err := errors.Join(s.log.closeFiles(s.log.closing()), s.extents.Close(), s.index.Close(), vfs.Unlock(s.lock))
		s.lock = nil // the folder could not be removed on Windows
		return errors.Join(err, vfs.Volatile().Remove(s.cfg.Dir))
	})
}

// end runs the first of several calls to end the store; the others wait for it.
func (s *Store) end(how func() error) error {
	if s.closed.Swap(true) {
		<-s.closeDone
		return s.ended()
	}
	s.closeErr = how()
	if s.lock != nil {
		s.closeErr = errors.Join(s.closeErr, vfs.Unlock(s.lock))
	}
	close(s.closeDone)
	return s.ended()
}

// ended is the result of ending the store, once user code has returned, too.
func (s *Store) ended() error {
	if !s.awaitLook(hookPatience) {
		return errors.Join(s.closeErr, fmt.Errorf("store: directory %s: %w", s.cfg.Dir, ErrHookRunning))
	}
	return s.closeErr
}

// endAppends refuses further appends, waits for those under way and ends the
// janitor and then the flusher, after one more sync if wanted.
func (s *Store) endAppends(sync bool) {
	s.mu.Lock()
	s.mu.ended = true
	s.refuseLocked()
	idle := s.idleLocked()
	s.mu.Unlock()
	if idle != nil {
		<-idle
	}
	s.background.Wait()
	s.janitor.end()
	s.reserve.Close()
	s.flusher.last = sync
	close(s.flusher.stop)
	<-s.flusher.done
	s.confirm.mu.Lock() // a dispatch under way is the last
	s.confirm.ended = true
	s.confirm.mu.Unlock()
}

// locateDerived sets the directories of the consume queues and the key index.
func (s *Store) locateDerived(dir string, disk vfs.FS) {
	s.extents.Series = extentSeries(filepath.Join(dir, queuesName), disk, &s.log.handles)
	s.index.Series = vfs.Series{Dir: filepath.Join(dir, indexName), Magic: keyindex.Magic, FS: disk, Handles: &s.log.handles}
}
