package store

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/pocketmq/pocketmq/internal/disk/vfs"
	"github.com/pocketmq/pocketmq/internal/text/risk"
	"github.com/pocketmq/pocketmq/store/internal/commitlog"
	"github.com/pocketmq/pocketmq/store/internal/consumequeue"
	"github.com/pocketmq/pocketmq/store/internal/keyindex"
)

// signals lets every part wake the store's two goroutines and request work from the janitor.
type signals struct {
	// The channels are nil during recovery. One pending wake-up serves all requests.
	flusherWake, janitorWake chan struct{}
	janitorStop              chan struct{} // closed once

	prepareDue    atomic.Bool  // the next log file is needed
	rollDue       atomic.Bool  // a compaction has begun; see janitor.rollDerived
	rulesDue      atomic.Bool  // Config.Rules must be applied before the next tick
	checkpointDue atomic.Bool  // the janitor will write a checkpoint within the interval
	checkpoints   atomic.Int64 // begun by the janitor
}

func (g *signals) start() {
	g.flusherWake = make(chan struct{}, 1)
	g.janitorWake = make(chan struct{}, 1)
	g.janitorStop = make(chan struct{})
}

func (g *signals) wakeFlusher() { notify(g.flusherWake) }
func (g *signals) wakeJanitor() { notify(g.janitorWake) }

// notify sends on c unless that would block.
func notify(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// janitorStopping reports whether the janitor must exit. Long jobs check it between their steps.
func (g *signals) janitorStopping() bool {
	select {
	case <-g.janitorStop:
		return true
	default:
		return false
	}
}

// health records the store's failures, and whether it is closed.
type health struct {
	cfg            *Config
	signals        *signals
	refusalChanged func() // hook: appender.updateRefusal

	closed     atomic.Bool                   // closing has begun
	readOnly   error                         // why the store opened read-only
	fenced     atomic.Pointer[error]         // the I/O error that stopped all writes
	syncFailed atomic.Bool                   // the kernel may have dropped written data; set by the flusher
	full       atomic.Pointer[DiskFullError] // nil while there is space; set by the disk guard
	// stale means that a consume queue or the key index is corrupt. Every later checkpoint makes
	// the next Open rebuild both, and the janitor replaces the current checkpoint at once.
	stale   atomic.Bool
	damages damages
}

// Err returns why the store refuses writes, or nil. The error matches [ErrFenced],
// [ErrReadOnly] or [ErrDiskFull].
func (s *Store) Err() error { return s.health.err() }

func (h *health) err() error {
	if err := h.fenced.Load(); err != nil {
		return *err
	}
	if full := h.full.Load(); full != nil && h.readOnly == nil {
		return full
	}
	return h.readOnly
}

// fence stops all writes after an I/O error, and returns the error for waiting callers. The first cause is kept.
func (h *health) fence(cause error) error {
	fix := "fix the cause, then restart the broker or reopen the store"
	switch {
	case vfs.IsDiskFull(cause):
		cause, fix = fmt.Errorf("%w: %w", ErrDiskFull, cause), "free disk space, and appends resume automatically"
	case repairsItself(cause):
		fix = "raise the limit, and appends resume automatically"
	}
	err := fmt.Errorf("store: %s: %w: %w; %s", h.cfg.Dir, ErrFenced, cause, fix)
	if !h.fenced.CompareAndSwap(nil, &err) {
		return *h.fenced.Load()
	}
	h.refusalChanged()
	h.cfg.Logger.Error("store: fenced after an I/O error; appends fail until it is repaired", "dir", h.cfg.Dir, "err", cause, "fix", fix, risk.Stalled())
	h.signals.wakeFlusher()
	h.signals.wakeJanitor()
	return err
}

// repairsItself reports whether the cause of a fence is transient and harmless: a lack of space or file descriptors.
func repairsItself(err error) bool {
	return lacksSpace(err) || errors.Is(err, syscall.EMFILE) || errors.Is(err, syscall.ENFILE)
}

func (h *health) setReadOnly(path string, position int64, reason string) {
	h.readOnly = fmt.Errorf("store: %w: commit log file %s is corrupt at position %d: %s; earlier records are readable; "+
		"restore the file from a copy, or stop the broker and keep the readable records with pocketmq inspect --salvage",
		ErrReadOnly, path, position, reason)
	h.cfg.Logger.Error("store: opened read-only", "dir", h.cfg.Dir, "err", h.readOnly, risk.Lost())
}

// noteStale makes the next Open, even after a crash, rebuild queues and key index if err shows that one is corrupt.
func (h *health) noteStale(err error) {
	if (errors.Is(err, consumequeue.ErrCorrupt) || errors.Is(err, keyindex.ErrCorrupt)) && !h.stale.Swap(true) {
		h.signals.wakeJanitor()
	}
}

// maxDamages limits how many corrupt locations are remembered and reported.
const maxDamages = 1000

// damages holds the locations at which reads have found corruption.
type damages struct {
	mu    sync.Mutex // guards all below
	seen  map[damagePlace]struct{}
	first error
}

// damagePlace is a record of the log, or the text of an error without a position.
type damagePlace struct {
	path     string
	position int64
}

// add records an error, and reports whether its location is new.
func (d *damages) add(err error) bool {
	place := damagePlace{path: err.Error()}
	if at, ok := errors.AsType[*commitlog.CorruptError](err); ok {
		place = damagePlace{at.Path, at.Position}
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if _, known := d.seen[place]; known || len(d.seen) >= maxDamages {
		return false
	}
	if d.seen == nil {
		d.seen, d.first = make(map[damagePlace]struct{}), err
	}
	d.seen[place] = struct{}{}
	return true
}

// noteDamage reports an [ErrDamaged] from a read, once per location.
func (h *health) noteDamage(err error) {
	if !h.damages.add(err) {
		return
	}
	h.cfg.Logger.Error("store: a read found corrupt data", "dir", h.cfg.Dir, "err", err, risk.Lost())
	if h.cfg.Damaged != nil {
		h.cfg.Damaged(err)
	}
}

// Damage returns the first corruption that a read has found since Open, or nil. Unlike the
// errors of [Store.Err], it does not stop writes, and all other data stays readable. The next
// Open rebuilds a corrupt consume queue or key index. For a corrupt log, see [Inspect].
func (s *Store) Damage() error { return s.health.firstDamage() }

func (h *health) firstDamage() error {
	h.damages.mu.Lock()
	defer h.damages.mu.Unlock()
	return h.damages.first
}
