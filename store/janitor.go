package store

import (
	"cmp"
	"math"
	"time"

	"github.com/pocketmq/pocketmq/store/internal/consumequeue"
)

// DefaultCleanInterval is the default of [Config].CleanInterval.
const DefaultCleanInterval = 10 * time.Second

// janitor is the store's second goroutine. It does the work that no caller waits for: it prepares
// the next log file, writes the key index, the synced position and checkpoints, measures the free
// space and deletes old files. It is stopped after the last append and before the flusher.
type janitor struct {
	base
	dispatcher   *dispatcher
	checkpointer *checkpointer
	guard        *diskGuard
	flusher      *flusher
	appender     *appender
	pauses       *pauses
	retention    *retention

	done chan struct{} // closed when the goroutine has exited
}

// stop stops the goroutine and waits for it.
func (j *janitor) stop() {
	close(j.signals.janitorStop)
	<-j.done
}

func (j *janitor) run() {
	defer close(j.done)
	var tick, checkpoint <-chan time.Time // nil while there is nothing to wait for
	for {
		if tick == nil && j.watching() {
			tick = time.After(j.cfg.CleanInterval)
		}
		if checkpoint == nil && j.signals.checkpointDue.Load() {
			checkpoint = time.After(j.cfg.CheckpointInterval)
		}
		ticked, due := false, false
		select {
		case <-j.signals.janitorWake:
		case <-tick:
			tick, ticked = nil, true
		case <-checkpoint:
			checkpoint, due = nil, true
			j.signals.checkpointDue.Store(false) // before the checkpointer reads its position
		case <-j.signals.janitorStop:
			j.checkpointer.dropStale()
			return
		}
		if !j.log.Faults.AwaitRelease(j.signals.janitorStop) {
			j.checkpointer.dropStale()
			return
		}
		j.runJobs(ticked, due)
	}
}

// watching reports whether the janitor has periodic work, which needs no wake-up.
func (j *janitor) watching() bool {
	if j.health.readOnly != nil {
		return false
	}
	if j.retention.period() > 0 || j.cfg.RetentionBytes > 0 || j.guard.active() || j.dispatcher.compactedAt.Load() > 0 || j.cfg.Rules != nil {
		return true
	}
	err := j.health.fenced.Load()
	return err != nil && repairsItself(*err)
}

// runJobs runs the janitor's jobs. Each returns at once if it has nothing to do, logs its own errors, and leaves the
// rest to a later call. ticked means that periodic work is due.
func (j *janitor) runJobs(ticked, checkpointDue bool) {
	staysNear := ticked && j.guard.near.Load() // no append may follow the change of the owner's files
	j.guard.keepReserve(checkpointDue || staysNear)
	j.appender.prepareFile()
	j.rollDerived()
	j.dispatcher.writeIndex()
	j.checkpointer.dropStale()
	j.guard.measure()
	first := j.log.First()
	j.retention.run(j.signals.rulesDue.Swap(false) || ticked)
	j.guard.conclude(j.log.First() > first)
	if ticked {
		j.pauses.save()
		j.flusher.repairIfTransient()
	}
	freesSpace := j.guard.tight.Load() && j.extents.RetiredBytes() > 0 // a checkpoint removes them
	if checkpointDue || freesSpace {
		j.checkpointer.writeDue()
	}
}

const (
	// rollBlocks is the size from which a compaction closes the current extent or index file.
	rollBlocks = 2048
	// maxDerivedBlocks is the size at which such a file is full.
	maxDerivedBlocks = consumequeue.ExtentBlocks

	// Each new extent file uses up block numbers, which only a rebuild resets. From rebuildBlock on, the next
	// start rebuilds.
	rebuildBlock = math.MaxUint32 / 2
)

// rollDerived starts new extent and index files after beginWrite, and those that a small disk
// needs. It is a job of the janitor.
func (j *janitor) rollDerived() {
	limit := j.cfg.derivedBlocks()
	if j.signals.rollDue.Swap(false) {
		limit = min(cmp.Or(limit, rollBlocks), cmp.Or(j.cfg.rollBlocks, rollBlocks))
	}
	if limit == 0 || j.health.readOnly != nil {
		return
	}
	if j.extents.NextBlock() > rebuildBlock {
		j.health.stale.Store(true)
	}
	if err := cmp.Or(j.extents.Roll(limit), j.index.Roll(limit)); err != nil {
		j.cfg.Logger.Warn("store: cannot start new consume-queue and index files; the current ones are deleted later", "dir", j.cfg.Dir, "err", err)
	}
}
