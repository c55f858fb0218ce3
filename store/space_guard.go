package store

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/pocketmq/pocketmq/internal/text/risk"
	"github.com/pocketmq/pocketmq/internal/text/size"
	"github.com/pocketmq/pocketmq/store/internal/space"
)

// The disk guard turns each measurement into a state of the ledger, and into work for retention and the cleaner.

// maxLargestRecord is the size up to which isFar allows for large records.
const maxLargestRecord = 64 << 20

// unknownFanOut is the cost.fanOut that worstLoad assumes for the records of an earlier run. A survey
// thus counts them before the log takes about a hundredth of the space.
const unknownFanOut = 64

// unknownNameLength is assumed for a light queue without a survey.
const unknownNameLength = 64

// Values of diskGuard.earlier: what is known about the kept records of earlier runs.
const (
	earlierCounted   int32 = iota // or there are none
	earlierUnknown                // until Store.Measure
	earlierCountable              // the next survey counts them
)

// apply completes a state that has only its limits, and publishes it.
func (g *diskGuard) apply(state *space.State, probe *diskProbe) {
	hasWrittenConfig := g.readConfigState() != probe.config // before the survey, which saves offsets
	d := g.ledger.demands()
	earlier := g.earlier.Load()
	if earlier != earlierCounted {
		d.FanOut = max(d.FanOut, unknownFanOut)
	}
	worst := g.worstLoad(d, probe.config.bytes)
	near := slices.ContainsFunc(state.Limits, func(l space.Limit) bool { return !l.IsFar(worst, d.Refused) })
	if !near {
		state.UncountedDebt = worst.Debt
		if g.cfg.keeps() {
			state.UncountedLargest = worst.Largest
		}
	}
	g.near.Store(near)
	var s *space.Survey
	if near && g.count != nil {
		var err error
		if s, err = g.count(); err != nil { // retention reports the error, and cannot delete anything
			state.Load = g.ledger.state().Load
			state.Load.Gain = 0
		}
	}
	hasDeleted := g.log.First() != probe.first
	hasCheckpointed := g.signals.checkpoints.Load() != probe.checkpoints // the disk held two checkpoints for a moment
	hasChangedFiles := hasDeleted || probe.isDeleting || hasCheckpointed || hasWrittenConfig || d.ReserveGrows || g.indexedSince(probe) > 0
	isSettled := !hasChangedFiles && g.nextPosition()-1 <= probe.dispatched
	if s != nil {
		g.ledger.noteFanOut(s.FanOut)
		d = g.ledger.demands()
		if earlier == earlierCountable {
			g.earlier.Store(earlierCounted)
		}
		awaitsKeys := s.UnreadKeys && g.cfg.CarryDue != nil
		c := space.Circumstances{
			Demands: d, Last: g.ledger.state(), IsSettled: isSettled && !awaitsKeys,
			FreesNothing: g.unfreed.isPaused(time.Now()), Written: g.log.Written(),
			Replacement: g.configBytes.Load() / 2, // the owner's files include their backups, and are replaced one at a time
		}
		if !hasWrittenConfig {
			c.Replacing = probe.config.temporary
		}
		state.Complete(g.cfg.forSpace(), s, c)
	} else {
		state.SetFloors(g.ledger.state(), isSettled, 0)
	}
	if hasDeleted {
		g.signals.wakeJanitor()
	}
	mayPinDelivered := earlier == earlierUnknown
	if isSettled && !mayPinDelivered && !d.LendsShare {
		g.warnUncleanable(state.IsUncleanable())
	}
	g.fresh = state
	g.ledger.publish(state, probe.written, probe.dispatched)
	g.verdict = &verdict{full: g.noteTightest(state, d)}
	if g.health.full.Load() != nil {
		g.setFull(g.verdict.full)
	}
}

// worstLoad returns the load if the whole log is live, and every record has the highest later cost seen so far.
// A limit that is far even then needs no survey.
func (g *diskGuard) worstLoad(d space.Demands, configBytes int64) space.Load {
	bytes, records := g.log.Size(), g.log.Written()-g.log.First()+1
	largest := min(bytes, maxLargestRecord)
	worst := space.Load{Live: bytes, Debt: records * (firstCopyBytes + waitingBytes + waitingStateBytes), Step: largest, Largest: largest}
	index := g.index.Size()
	worst.Debt += index.Unwritten
	if g.queues.Light() > 0 || d.FanOut > 0 {
		worst.Debt += max(d.FanOut, 1) * (bytes + bytes/4 + index.Total + 2*worst.Debt)
	}
	worst.Debt += int64(g.queues.Light()) * space.UnknownReaders * consumerBytes(unknownNameLength)
	if g.cfg.keeps() { // for Rule.PendingBytes
		worst.Debt += 3*configBytes + int64(g.queues.Len())*space.UnknownReaders*consumerBytes(0)
	}
	return worst
}

// verdict is the result of a measurement.
type verdict struct {
	full *DiskFullError // nil if there is space
}

// conclude ends a measurement once retention has acted on it. A store is not full while deleting helps.
func (g *diskGuard) conclude(deleted bool) {
	v := g.verdict
	if v == nil {
		return
	}
	g.verdict = nil
	if deleted && (v.full != nil || len(g.measuring) > 0) {
		g.signals.wakeJanitor()
		return
	}
	g.setFull(v.full)
	close(*g.nextVerdict.Swap(new(make(chan struct{}))))
	for _, done := range g.measuring {
		close(done)
	}
	g.measuring = nil
	if g.awaited.Load() != nil {
		g.signals.wakeJanitor()
	}
}

// noteTightest returns why new messages are refused, or nil.
func (g *diskGuard) noteTightest(state *space.State, d space.Demands) (full *DiskFullError) {
	if len(state.Limits) == 0 {
		g.free.Store(0)
		g.tight.Store(false)
	} else {
		ld := state.Load
		l := slices.MinFunc(state.Limits, func(a, b space.Limit) int {
			return cmp.Compare(float64(a.Free)/float64(a.Needed(ld)), float64(b.Free)/float64(b.Needed(ld)))
		})
		g.tightest = l
		g.free.Store(max(l.Free, 1))
		g.min.Store(l.Min)
		g.tight.Store(l.Free < l.Needed(ld)+max(l.Min/2, d.Refused))
		if l.Free+d.Borrowed < l.Needed(ld) {
			full = g.ledger.errorOf(state, space.Shortage{Limit: slices.Index(state.Limits, l), Free: l.Free, Needed: l.Needed(ld)})
		}
	}
	return full
}

// setFull refuses or resumes new messages.
func (g *diskGuard) setFull(full *DiskFullError) {
	if before := g.health.full.Swap(full); (before == nil) == (full == nil) {
		if full != nil {
			g.health.refusalChanged() // for its figures
		}
		return
	}
	g.health.refusalChanged()
	switch {
	case full == nil:
		g.cfg.Logger.Info("store: enough space is free; appends resume", "dir", g.cfg.Dir, "free", size.MiB(g.free.Load()))
	case full.Max > 0:
		g.cfg.Logger.Error("store: the directory has reached MaxBytes; appends are refused until messages are freed or the limit is raised",
			"dir", g.cfg.Dir, "used", size.MiB(full.Used), "reserved", size.MiB(full.Min), "limit", size.MiB(full.Max), risk.Stalled())
	default:
		g.cfg.Logger.Error("store: too little disk space; appends are refused until space is freed",
			"dir", g.cfg.Dir, "free", size.MiB(full.Free), "min", size.MiB(full.Min), risk.Stalled())
	}
	if g.cfg.Full != nil && (full != nil || g.health.err() == nil) {
		g.cfg.Full(full)
	}
}

// excessForSpace returns how many of the deletable bytes to delete for the last measurement.
func (g *diskGuard) excessForSpace(deletable int64) (bytes int64) {
	state := g.fresh
	if state == nil {
		return 0
	}
	g.fresh, g.deletesForDisk = nil, false
	for _, l := range state.Limits {
		var refused int64
		if extra := g.ledger.demands().Refused; extra > 0 {
			refused = l.Reserved(state.Load) + extra
		}
		excess, short := l.Excess(state.Load, refused, deletable)
		refusing := l.Free < l.Needed(state.Load)
		appendsWait := refusing || l.Free < refused
		if excess == 0 && appendsWait && g.cfg.keeps() { // no held record is lost, and the cleaner may free the rest
			excess = deletable
		}
		if !l.OfDir {
			g.warnShort(l, short)
			excess = g.unfreed.allow(excess, refusing, time.Now())
			g.deletesForDisk = excess > 0
		}
		bytes = max(bytes, excess)
	}
	return bytes
}

func (g *diskGuard) warnShort(l space.Limit, short bool) {
	if short && !g.warnedShort {
		g.cfg.Logger.Warn("store: disk space is low, and deleting all old commit-log files would not free enough", "dir", g.cfg.Dir,
			"free", l.Free, "wanted", l.Wanted, "log", g.log.Size(), risk.Stalled())
	}
	g.warnedShort = short
}

// warnUncleanable reports when the invariant ends. Admission alone never causes that.
func (g *diskGuard) warnUncleanable(isUncleanable bool) {
	if isUncleanable && !g.warnedUncleanable {
		g.cfg.Logger.Warn("store: the disk may be too full to move the kept messages; free disk space, or consume the oldest ones",
			"dir", g.cfg.Dir, "free", g.diskFree.Load(), risk.Stalled())
	}
	g.warnedUncleanable = isUncleanable
}

// noteDeleted follows the deletion of log files of some size.
func (g *diskGuard) noteDeleted(bytes int64) {
	g.ledger.endStep()
	if g.deletesForDisk {
		g.unfreed.deleted(bytes, time.Now())
	}
}

// noteCapacity checks that deletions have freed the disk.
func (g *diskGuard) noteCapacity(capacity int64) {
	if g.unfreed.measured(capacity, time.Now()) {
		g.cfg.Logger.Warn("store: deleting commit-log files has freed no disk space, so no more are deleted for space; "+
			"remove the snapshots or hard links that keep them", "dir", g.cfg.Dir, "deleted", g.unfreed.bytes, risk.Stalled())
	}
}

// usableBytes returns what the cleaner may write to a disk with some free bytes.
func (g *diskGuard) usableBytes(free int64) int64 {
	if free < reserveWork {
		free += max(g.reserve.Lent(), reserveWork) // Store.Carry borrows the reserve
	}
	return free - 2*space.FileOverhead
}

// fits reports whether the disk has room for a write that frees space.
func (g *diskGuard) fits(bytes int64) bool {
	free := cmp.Or(g.diskFree.Load(), math.MaxInt64/2)
	return free+g.reserve.Lent() >= min(space.FitFloor(bytes), max(bytes, g.cfg.MinFreeBytes/2))
}

// allowsReplication reports whether a full store takes its master's records. The master has admitted them, and frees them.
// A store that keeps records therefore continues down to a quarter of its minimum.
func (g *diskGuard) allowsReplication() bool {
	least := g.min.Load()
	if g.cfg.ReplicateInReserve {
		least /= 4
	}
	return g.free.Load() >= least
}
