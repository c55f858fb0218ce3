package store

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/pocketmq/pocketmq/internal/text/risk"
	"github.com/pocketmq/pocketmq/internal/text/size"
)

// The disk guard turns each measurement into a state of the ledger, and into work for retention and the cleaner.

// maxLargestRecord is the size up to which isFar allows for large records.
const maxLargestRecord = 64 << 20

// unknownFanOut is the cost.fanOut that worstLoad assumes for the records of an earlier run. A survey
// thus counts them before the log takes about a hundredth of the space.
const unknownFanOut = 64

// gainPerRoom times the room for sends is the gain at which the cleaner begins to move a backlog. The
// later it begins, the more a pass gains. Sends continue in the rest of the room while the pass runs.
const gainPerRoom = 3

// What is assumed for a light queue without a survey: its Rule.NewReaders, and the length of its name.
const (
	unknownReaders    = 16
	unknownNameLength = 64
)

// Values of diskGuard.earlier: what is known about the kept records of earlier runs.
const (
	earlierCounted   int32 = iota // or there are none
	earlierUnknown                // until Store.Measure
	earlierCountable              // the next survey counts them
)

// apply completes a state that has only its limits, and publishes it.
func (g *diskGuard) apply(state *spaceState, probe *diskProbe) {
	hasWrittenConfig := g.readConfigState() != probe.config // before the survey, which saves offsets
	d := g.ledger.demands(0)
	earlier := g.earlier.Load()
	if earlier != earlierCounted {
		d.fanOut = max(d.fanOut, unknownFanOut)
	}
	worst := g.worstLoad(d)
	near := slices.ContainsFunc(state.limits, func(l limit) bool { return !l.isFar(worst, d) })
	if !near {
		state.uncountedDebt = worst.debt
		if g.cfg.keeps() {
			state.uncountedLargest = worst.largest
		}
	}
	g.near.Store(near)
	var s *survey
	if near && g.count != nil {
		var err error
		if s, err = g.count(); err != nil { // retention reports the error, and cannot delete anything
			state.load = g.ledger.state().load
			state.load.gain = 0
		}
	}
	hasDeleted := g.log.First() != probe.first
	hasCheckpointed := g.signals.checkpoints.Load() != probe.checkpoints // the disk held two checkpoints for a moment
	hasChangedFiles := hasDeleted || probe.isDeleting || hasCheckpointed || hasWrittenConfig || d.reserveGrows || g.indexedSince(probe) > 0
	isSettled := !hasChangedFiles && g.nextPosition()-1 <= probe.dispatched
	if s != nil {
		d = g.ledger.demands(s.fanOut)
		if earlier == earlierCountable {
			g.earlier.Store(earlierCounted)
		}
		awaitsKeys := s.unreadKeys && g.cfg.CarryDue != nil
		if !hasWrittenConfig {
			state.replacing = probe.config.temporary
		}
		g.plan(state, s, d, isSettled && !awaitsKeys)
	} else {
		state.floors = g.floorsOf(state, isSettled, 0)
	}
	if hasDeleted {
		g.signals.wakeJanitor()
	}
	mayPinDelivered := earlier == earlierUnknown
	if isSettled && !mayPinDelivered && !d.lendsShare {
		g.warnUncleanable(state.isUncleanable())
	}
	g.fresh = state
	g.ledger.publish(state, probe.written, probe.dispatched)
	g.verdict = &verdict{full: g.noteTightest(state, d)}
	if g.health.full.Load() != nil {
		g.setFull(g.verdict.full)
	}
}

// worstLoad returns the load if the whole log is live.
func (g *diskGuard) worstLoad(d demands) load {
	bytes, records := g.log.Size(), g.log.Written()-g.log.First()+1
	largest := min(bytes, maxLargestRecord)
	worst := load{live: bytes, debt: records * (firstCopyBytes + waitingBytes + waitingStateBytes), step: largest, largest: largest}
	index := g.index.Size()
	worst.debt += index.Unwritten
	if g.queues.Light() > 0 || d.fanOut > 0 {
		worst.debt += max(d.fanOut, 1) * (bytes + bytes/4 + index.Total + 2*worst.debt)
	}
	worst.debt += int64(g.queues.Light()) * unknownReaders * consumerBytes(unknownNameLength)
	if g.cfg.keeps() { // for Rule.PendingBytes
		worst.debt += 3*g.configBytes.Load() + int64(g.queues.Len())*unknownReaders*consumerBytes(0)
	}
	return worst
}

// isFar reports whether a limit has the wanted space even under the worst load, which saves the survey.
func (l limit) isFar(worst load, d demands) bool {
	return l.free >= max(l.wanted+worst.debt, l.needed(worst)+d.refused+l.min/4)
}

// floorsOf returns the floors of each limit. A measurement is settled if no append or change of a file
// has overlapped it, and all keys are read. Any other may count a record and its replacement as live, or
// miss freed space. It must not lower the room, because a false deficit would give the cleaner's
// share away. In a true one, the higher floors refuse appends, and so a settled measurement follows.
// During a step, even that may miss some bytes: the keys of the step's garbage are only estimated.
func (g *diskGuard) floorsOf(state *spaceState, isSettled bool, mayMiss int64) (list []floors) {
	last := g.ledger.state()
	for _, l := range state.limits {
		room := l.room(state.load)
		i := slices.IndexFunc(last.limits, func(other limit) bool { return other.ofDir == l.ofDir })
		switch {
		case i < 0: // a new limit has no earlier room
		case isSettled:
			room = min(max(room, last.floors[i].room), room+mayMiss)
		default:
			room = max(room, last.floors[i].room)
		}
		list = append(list, l.floors(state.load, room))
	}
	return list
}

// plan sets the load, the floors and the plan of a state.
func (g *diskGuard) plan(state *spaceState, s *survey, d demands, isSettled bool) {
	reach := s.reach(state.usable)
	dirWantsSpace := slices.ContainsFunc(state.limits, func(l limit) bool { return l.ofDir && l.free < l.wanted })
	if g.unfreed.isPaused(time.Now()) && !dirWantsSpace { // copies would only take more of the disk
		reach = 0
	}
	s.peakKeyDensity = max(s.peakKeyDensity, d.keyDensity)
	ld := s.load(g.cfg, reach)
	hidden := s.hiddenDebt(max(g.log.Search(s.files, d.stepEnd), 0), d.borrowed)
	ld.debt += hidden
	if g.cfg.keeps() { // the owner's files include their backups, and are replaced one at a time
		replacement := g.configBytes.Load() / 2
		ld.debt += replacement
		ld.gain += min(state.replacing, replacement)
	}
	ld.gain += hidden
	state.load = ld
	state.floors = g.floorsOf(state, isSettled, hidden)
	plan := cleaningPlan{due: math.MaxInt64, budget: maxCarryStep, stalled: d.stalled}
	for i, f := range state.floors {
		l := state.limits[i]
		spare := l.free - l.reserved(ld)
		budget := l.shares(ld).cleaning - l.unit()/2
		if !s.compacted { // a compaction follows Carry, when the step's space is no longer set aside
			budget = max(budget, spare/2)
		}
		plan.budget = min(plan.budget, budget)
		plan.due = min(plan.due, max(gainPerRoom*(l.free-l.needed(ld)), f.gain))
		appendsWait := l.free < l.needed(ld) || d.refused > 0 && spare < d.refused
		if appendsWait {
			plan.least = min(cmp.Or(plan.least, f.gain), f.gain)
		}
	}
	plan.readsKeys = plan.least > 0 && s.compacted
	plan.files = plan.stretch(s, reach)
	staysFull := func(l limit) bool { return l.free+ld.gain < l.needed(ld) }
	plan.makesRoom = plan.files > 0 && !slices.ContainsFunc(state.limits, staysFull)
	lacksFiles := plan.files == 0 && plan.least > 0 && g.cfg.keeps()
	last := s.files[len(s.files)-1]
	if lacksFiles && last.Base <= g.log.Written() && s.stretchToGain(plan.least, reach) > 0 {
		plan.rolls = last.Base
	}
	state.plan = plan
}

// stretch returns how many files are worth cleaning for space. Until appends wait, half of them must be
// garbage, or they must gain p.due. Then any are that gain an eighth or p.least, or precede a stalled delivery.
func (p cleaningPlan) stretch(s *survey, reach int) int {
	reach = min(reach, len(s.files)-1)
	if p.least == 0 {
		return cmp.Or(s.stretchWithin(4, reach), s.stretchToGain(p.due, reach))
	}
	if n := s.stretchWithin(7, reach); n > 0 {
		return n
	}
	return cmp.Or(s.stretchToGain(p.least, reach), s.stretchOfTombstones(p.least, reach), s.stretchBefore(p.stalled, reach))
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
func (g *diskGuard) noteTightest(state *spaceState, d demands) (full *DiskFullError) {
	if len(state.limits) == 0 {
		g.free.Store(0)
		g.tight.Store(false)
	} else {
		ld := state.load
		l := slices.MinFunc(state.limits, func(a, b limit) int {
			return cmp.Compare(float64(a.free)/float64(a.needed(ld)), float64(b.free)/float64(b.needed(ld)))
		})
		g.tightest = l
		g.free.Store(max(l.free, 1))
		g.min.Store(l.min)
		g.tight.Store(l.free < l.needed(ld)+max(l.min/2, d.refused))
		if l.free+d.borrowed < l.needed(ld) {
			full = g.ledger.refusalOf(l, l.free, l.needed(ld), state.used)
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
	for _, l := range state.limits {
		var refused int64
		if extra := g.ledger.demands(0).refused; extra > 0 {
			refused = l.reserved(state.load) + extra
		}
		excess, short := l.excess(state.load, refused, deletable)
		refusing := l.free < l.needed(state.load)
		appendsWait := refusing || l.free < refused
		if excess == 0 && appendsWait && g.cfg.keeps() { // no held record is lost, and the cleaner may free the rest
			excess = deletable
		}
		if !l.ofDir {
			g.warnShort(l, short)
			excess = g.unfreed.allow(excess, refusing, time.Now())
			g.deletesForDisk = excess > 0
		}
		bytes = max(bytes, excess)
	}
	return bytes
}

func (g *diskGuard) warnShort(l limit, short bool) {
	if short && !g.warnedShort {
		g.cfg.Logger.Warn("store: disk space is low, and deleting all old commit-log files would not free enough", "dir", g.cfg.Dir,
			"free", l.free, "wanted", l.wanted, "log", g.log.Size(), risk.Stalled())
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
	return free - 2*fileOverhead
}

// fits reports whether the disk has room for a write that frees space.
func (g *diskGuard) fits(bytes int64) bool {
	free := cmp.Or(g.diskFree.Load(), math.MaxInt64/2)
	return free+g.reserve.Lent() >= min(fitFloor(bytes), max(bytes, g.cfg.MinFreeBytes/2))
}

// allowsReplication reports whether a full store takes its master's records. The master has admitted them, and frees them.
func (g *diskGuard) allowsReplication() bool {
	least := g.min.Load()
	if g.cfg.ReplicateInReserve {
		least /= 4
	}
	return g.free.Load() >= least
}
