package store

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pocketmq/pocketmq/internal/text/risk"
	"github.com/pocketmq/pocketmq/store/internal/commitlog"
	"github.com/pocketmq/pocketmq/store/internal/consumequeue"
)

// Retention deletes whole files from the start of the log: those with only records older than Config.Retention, those
// that make the log exceed Config.RetentionBytes, and the oldest when disk space is low. If all records of the active
// file have expired, it is replaced by an empty one, so an idle log shrinks to nothing. Files that compacted queues
// or a Rule need stay until their records are copied to the end of the log. Files that a compaction or Store.Carry
// has emptied are deleted at once.
//
// A deletion up to position p needs all records below p to be synced, and changes nothing from p on. After a crash at
// any step, the store opens in the state before or after the whole deletion:
//
//  1. retention.admit reports what the queues lose.
//  2. commitlog/first is set to p. This commits the deletion.
//  3. The queues drop their entries below p. Readers now get GetTooSmall.
//  4. The files leave the list, and their directories are removed. The next Open removes any that a crash leaves.
//  5. Index files are removed. A checkpoint that still names them loads without them.
//  6. Unreferenced extent files are removed after the next checkpoint.
//
// No step holds appender.mu, or a queue's lock during a read, so neither writer nor readers wait. A reader with an
// older file list or older queue entries may find a file missing. It then rereads the minimum offset, which moved
// first.
//
// Java: DefaultMessageStore.CleanCommitLogService, CleanConsumeQueueService.
//
// Differs: RocketMQ deletes at an hour of the day, by a file's modification time, and never the last file.

// retention decides which records are deleted, and deletes log files. Every removal passes admit.
type retention struct {
	base
	dispatcher *dispatcher
	reader     *reader
	surveyor   *surveyor
	guard      *diskGuard
	flusher    *flusher
	appender   *appender
	pauses     *pauses

	override atomic.Int64             // see Store.SetRetention
	blocked  atomic.Pointer[Deletion] // the last deletion that live records have blocked; Carry takes it

	// mu guards the pins of readers. The janitor holds it while it moves the start of the log.
	mu struct {
		sync.Mutex
		pins int             // of the whole log
		from []*atomic.Int64 // of the log from a position on, which may advance
	}

	// Owned by the janitor.
	leftovers []leftover
	releases  map[DeletionReason]release
	ahead     bool   // it was logged that store times are ahead of the clock
	lastError string // the last logged error of a deletion
}

// pin keeps the start of the log in place until unpin.
func (rt *retention) pin() {
	rt.mu.Lock()
	defer rt.mu.Unlock()
	rt.mu.pins++
}

func (rt *retention) unpin() {
	rt.mu.Lock()
	rt.mu.pins--
	rt.mu.Unlock()
	rt.signals.wakeJanitor()
}

// pinFrom keeps the records from a position on until unpinFrom.
func (rt *retention) pinFrom(position *atomic.Int64) {
	rt.mu.Lock()
	defer rt.mu.Unlock()
	rt.mu.from = append(rt.mu.from, position)
}

func (rt *retention) unpinFrom(position *atomic.Int64) {
	rt.mu.Lock()
	rt.mu.from = slices.DeleteFunc(rt.mu.from, func(p *atomic.Int64) bool { return p == position })
	rt.mu.Unlock()
	rt.signals.wakeJanitor()
}

// pinnedLocked reports whether a reader needs a record below a position.
func (rt *retention) pinnedLocked(below int64) bool {
	return rt.mu.pins > 0 || slices.ContainsFunc(rt.mu.from, func(p *atomic.Int64) bool { return p.Load() < below })
}

// SetRetention overrides Config.Retention until the store closes, and applies it as
// DeleteExpired does. 0 restores Config.Retention.
func (s *Store) SetRetention(d time.Duration) {
	s.retention.override.Store(int64(d))
	s.signals.wakeJanitor()
}

// DeleteExpired applies the retention and Config.Rules now instead of within Config.CleanInterval.
// It does not wait.
func (s *Store) DeleteExpired() {
	s.signals.rulesDue.Store(true)
	s.signals.wakeJanitor()
}

func (rt *retention) period() time.Duration {
	return cmp.Or(time.Duration(rt.override.Load()), rt.cfg.Retention)
}

// run deletes the files that retention no longer keeps.
func (rt *retention) run(ticked bool) {
	if rt.health.readOnly != nil {
		return
	}
	rt.removeLeftovers()
	rt.warnAhead()
	end, allowed := rt.cfg.beginRemoval()
	if !allowed {
		return
	}
	defer end()
	files := rt.log.Files()
	aged, forced, force, idle := rt.expired(files)
	r := removal{why: DeletedForAge, files: files, n: aged}
	if forced > aged {
		r.n, r.why = forced, force
	} else if aged == 0 {
		r.n, r.why = rt.compactedAway(files), DeletedForCompaction
	}
	checksRetentions := ticked && (rt.cfg.HasRetentions == nil || rt.cfg.HasRetentions())
	if r.n > 0 || checksRetentions {
		r.rules = rt.rules()
	}
	err := rt.admit(&r)
	if r.n == 0 && forced > 0 && r.why == DeletedForAge && len(r.rules) > 0 {
		r.n, r.why = forced, force // a queue's own retention yields to these reasons
		err = rt.admit(&r)
	}
	if r.n > 0 {
		err = rt.trim(files[r.n], r.why)
	}
	if err != nil {
		rt.failed(err)
	}
	plan := rt.guard.ledger.state().Plan
	appliesRules := (ticked || r.n > 0) && (len(r.rules) > 0 || rt.dispatcher.carried.Load())
	if rt.cfg.CarryDue != nil && (rt.blocked.Load() != nil || appliesRules || plan.ReadsKeys) {
		rt.cfg.CarryDue()
	}
	if idle || plan.Rolls == files[len(files)-1].Base {
		_ = rt.guard.withReserve(func() error {
			rt.flusher.repairInReserve(rt.signals.janitorStop)
			rt.appender.rollIdle()
			return nil
		})
	}
}

// failed logs why old files could not be deleted, once per reason.
func (rt *retention) failed(err error) {
	if errors.Is(err, ErrClosed) {
		return
	}
	rt.health.noteStale(err)
	if text := err.Error(); text != rt.lastError {
		rt.lastError = text
		rt.cfg.Logger.Error("store: cannot delete old commit-log files; retrying later", "dir", rt.cfg.Dir, "err", err, risk.Stalled())
	}
}

// maxAhead is how far store times may be ahead of the clock without a warning.
const maxAhead = time.Minute

// warnAhead warns if the clock has gone back behind the store times. No record expires until it catches up.
func (rt *retention) warnAhead() {
	ahead := time.Duration(rt.appender.lastStoreTime()-nowMillis()) * time.Millisecond // the last file may have no record yet
	if rt.period() <= 0 || ahead < maxAhead {
		rt.ahead = false
		return
	}
	if !rt.ahead {
		rt.ahead = true
		rt.cfg.Logger.Warn("store: the clock went back; until it catches up, messages get the last store time and none expires",
			"dir", rt.cfg.Dir, "ahead", ahead)
	}
}

// expired returns how many files to delete for their age, and how many regardless of age for the reason force. idle
// means that all records of the last file have expired too.
func (rt *retention) expired(files []*commitlog.File) (aged, forced int, force DeletionReason, idle bool) {
	deletable := files[len(files)-1].Header.Bytes - files[0].Header.Bytes
	size, space := int64(0), rt.guard.excessForSpace(deletable) // bytes to delete regardless of age
	if limit := rt.cfg.RetentionBytes; limit > 0 {
		size = rt.log.Size() - limit
	}
	synced := rt.dispatcher.durable() // with Config.Confirming, only dispatched records count
	awaitsSync := space > 0 && !rt.cfg.Throwaway && rt.log.Synced() < rt.log.Written()
	if awaitsSync { // a burst could reach the limit within the flush interval
		rt.flusher.syncEarly()
	}
	retention := rt.period()
	cutoff := rt.pauses.cutoff(retention)
	for n := range len(files) - 1 {
		f, next := files[n], files[n+1]
		if f.InMemory() || next.Base-1 > synced {
			return aged, forced, force, false // the flusher is not done with it
		}
		if retention > 0 && rt.newestIn(f, files[n+1:]) < cutoff {
			aged = n + 1
		}
		switch {
		case size > 0:
			forced, force = n+1, DeletedForSize
		case space > 0:
			forced, force = n+1, DeletedForSpace
		case aged <= n:
			return aged, forced, force, false
		}
		size -= f.Bytes()
		space -= f.Bytes()
	}
	last := files[len(files)-1]
	return aged, forced, force, retention > 0 && rt.log.Written() >= last.Base && last.Newest.Load() < cutoff
}

// newestIn returns the store time of a full file's last record. If that is unreadable or lost, it returns the
// creation time of a later file.
func (rt *retention) newestIn(f *commitlog.File, behind []*commitlog.File) int64 {
	if t := f.Newest.Load(); t != 0 {
		return t
	}
	end := behind[0].Base
	t := int64(0)
	if rec, err := rt.log.LastRecord(f, end); err == nil {
		t, _ = storeTimeOfEntry(rec) // 0 if unknown
	}
	for i := 0; t <= 0 && i < len(behind); i++ {
		t = behind[i].Header.Created
	}
	f.Newest.Store(t)
	return t
}

// trim deletes all files before file, unless a reader has pinned them since admit.
func (rt *retention) trim(file *commitlog.File, why DeletionReason) error {
	gone, err := rt.moveFirst(file)
	if IsDiskFull(err) {
		defer rt.guard.reserve.Lend(0)() // until the files are removed
		gone, err = rt.moveFirst(file)
	}
	if err != nil || len(gone) == 0 {
		return err
	}
	rt.lastError = ""
	d := Deletion{Reason: why, Files: len(gone), First: gone[0].Base, Last: file.Base - 1}
	logAt := rt.cfg.Logger.Info
	if expected := rt.guard.tightest.OfDir || rt.cfg.keeps() && rt.cfg.scalesToDisk; why == DeletedForSpace && !expected {
		logAt = rt.cfg.Logger.Warn
	}
	text := "store: deleted old commit-log files and their messages"
	switch {
	case why == DeletedForCompaction:
		text = "store: deleted compacted commit-log files"
	case rt.cfg.keeps():
		text = "store: deleted old commit-log files; kept messages are not affected"
	}
	logAt(text, "dir", rt.cfg.Dir, "reason", d.Reason, "files", d.Files, "from", d.First, "to", d.Last)
	if rt.cfg.Deleted != nil && why != DeletedForCompaction {
		rt.cfg.Deleted(d)
	}
	for _, f := range gone {
		rt.leftovers = append(rt.leftovers, leftover{f.Dir, f.Path, f.Bytes()})
	}
	rt.removeLeftovers()
	rt.guard.noteDeleted(file.Header.Bytes - gone[0].Header.Bytes)
	if why == DeletedForSpace || rt.guard.tight.Load() {
		rt.signals.wakeJanitor() // appends resume after the next measurement
	}
	if err := rt.extents.Retire(rt.queues.LowestBlock(rt.extents.NextBlock()) / consumequeue.ExtentBlocks); err != nil {
		return err
	}
	if err := rt.index.Trim(file.Base); err != nil {
		return err
	}
	if rt.cfg.Throwaway {
		return rt.extents.RemoveRetired() // no checkpoint will follow
	}
	rt.signals.checkpointDue.Store(true)
	return nil
}

// moveFirst advances the start of the log, the queues and the file list. It returns the removed files.
func (rt *retention) moveFirst(file *commitlog.File) ([]*commitlog.File, error) {
	rt.mu.Lock()
	defer rt.mu.Unlock()
	if rt.pinnedLocked(file.Base) {
		return nil, nil
	}
	mark := firstMark{position: file.Base, bytes: file.Header.Bytes, epoch: file.Header.Epoch}
	synced := rt.log.Durable()
	var trims []consumequeue.Trim
	for _, q := range rt.queues.All() {
		t, err := q.PlanTrim(rt.extents, file.Base)
		if err != nil {
			return nil, fmt.Errorf("find the first kept offset: %w", err)
		}
		trims = append(trims, t)
		if !q.IsVacant() && (t.First == 0 || t.First > synced) {
			mark.queues = append(mark.queues, queueStart{key: q.Key, next: t.Min})
		}
	}
	if rt.dispatcher.dropped.Load() > rt.keptUpTo() {
		// A drop entry that a crash could still lose has removed queues from the table, and the mark would lack them.
		// It will be durable soon.
		return nil, nil
	}
	if err := mark.save(rt.log.Dir, rt.log.Disk); err != nil {
		return nil, fmt.Errorf("write %s: %w", commitlog.FirstName, err)
	}
	for _, t := range trims {
		dense := t.Queue.Bounds().Min
		if !t.Apply() {
			if err := t.Queue.Trim(rt.extents, file.Base); err != nil {
				// The mark is written, so the next Open completes the deletion.
				return nil, fmt.Errorf("move the first kept offset: %w", err)
			}
		}
		t.Queue.TrimCarried(file.Base, dense)
	}
	return rt.log.DropBefore(file), nil
}

// keptUpTo returns the last position that survives any crash. A power failure may destroy all of an ephemeral store,
// so there only the last file counts as at risk.
func (rt *retention) keptUpTo() int64 {
	if !rt.cfg.Throwaway {
		return rt.dispatcher.durable()
	}
	files := rt.log.Files()
	if len(files) == 0 {
		return 0
	}
	return min(rt.dispatcher.dispatched.Load(), files[len(files)-1].Base-1)
}

// leftover is a deleted log file that may still be on disk.
type leftover struct {
	dir, path string
	size      int64
}

// removeLeftovers removes deleted log files from disk until the store closes. It prepares the next file in between.
func (rt *retention) removeLeftovers() {
	var kept []leftover
	for i, f := range rt.leftovers {
		if rt.signals.janitorStopping() {
			kept = append(kept, rt.leftovers[i:]...) // the next open removes them
			break
		}
		rt.appender.prepareFile()
		if err := rt.log.Handles.Remove(rt.log.Disk, f.path, f.dir); err != nil {
			rt.failed(err)
			kept = append(kept, f)
		} else {
			rt.log.Faults.Freed(f.size)
		}
	}
	rt.leftovers = kept
}

// DeletionReason is the reason why records were deleted.
type DeletionReason string

// Reasons for a deletion.
const (
	DeletedForAge   DeletionReason = "age"   // Config.Retention
	DeletedForSize  DeletionReason = "size"  // Config.RetentionBytes
	DeletedForSpace DeletionReason = "space" // Config.MinFreeBytes or Config.MaxBytes

	// DeletedForCompaction means that compaction or [Store.Carry] has left no queue with a record in the files.
	// It is passed to Config.KeepFrom, but not to Config.Deleted.
	DeletedForCompaction DeletionReason = "compaction"
)

// Deletion describes old records that retention deletes, whether consumed or not.
type Deletion struct {
	Reason      DeletionReason // the first that applies: age, size, space
	Files       int            // number of commit-log files
	First, Last int64          // positions of the records
}
