package store

import (
	"cmp"
	"math"
	"slices"
	"sync"

	"github.com/pocketmq/pocketmq/internal/disk/vfs"
)

// ledger admits appends. A measurement comes too late for a fast writer, so it also counts each
// append until a measurement has seen it.
type ledger struct {
	base
	reserve *vfs.Reserve

	mu struct { // taken after appender.mu, and before the lock of reserve
		sync.Mutex
		state   *spaceState
		unseen  []admitted // oldest first; the last one grows
		overlap int64      // bytes of unseen that were admitted during the measurement, which may include them
		step    cleaningStep
		fanOut  int64 // the largest of any cost or survey
		largest int64 // of the kept records that the last survey has counted, or that followed it
		refusal refusal
		stall   stall
		// lentAt is the log's first position when a delivery last took the cleaner's share in order to free the first file.
		lentAt int64
		// keyDensity is the largest of any cost.
		keyDensity float64
		reserve    reserveGrowth
	}
}

// reserveGrowth is the admitted growth of the reserve that no measurement has seen, in bytes.
type reserveGrowth struct {
	unseen   int64
	measured int64 // the part of unseen that precedes the running measurement
}

// spaceState is a measurement of all limits. It is immutable.
type spaceState struct {
	limits []limit
	floors []floors // by limit
	load   load
	used   int64 // the size of the directory, with Config.MaxBytes
	usable int64 // see diskGuard.usableBytes
	plan   cleaningPlan
	// metadataBytes is that of the diskGuard.
	metadataBytes int64
	// replacing is the space that a running replacement of the owner's files has taken, and will return.
	replacing int64
	// uncountedDebt is the most that load lacks because no survey was needed.
	uncountedDebt int64
	// uncountedLargest is likewise the most that load.largest would be, with Config.keeps.
	uncountedLargest int64
}

// isUncleanable reports whether a disk lacks the space to move the records that are still to be delivered.
func (s *spaceState) isUncleanable() bool {
	for i, l := range s.limits {
		if s.floors[i].deficit == uncleanable && l.owes(s.load) {
			return true
		}
	}
	return false
}

// cleaningPlan is what the cleaner should do for space.
type cleaningPlan struct {
	files     int   // worth cleaning, from the start of the log; 0 = none
	due       int64 // the gain that is worth copying the whole log before appends wait
	least     int64 // the least gain that is worth copying the whole log; 0 while no append waits
	budget    int64 // of one step
	rolls     int64 // the first position of the last file if only that is worth it, or 0
	stalled   int64 // see stall.position
	makesRoom bool  // the store will take messages once the files are cleaned
	readsKeys bool  // appends wait, and compacted queues may have more garbage than is known
}

// cleaningStep is the cleaner's step, until its files are deleted.
type cleaningStep struct {
	end       int64 // the first position after its files
	unwritten int64 // of its copies; other appends must leave these bytes
	borrowed  int64 // written bytes, which count as free for other appends
	credit    int64 // what it may still borrow
}

func (s *cleaningStep) wrote(bytes int64) {
	borrowed := min(bytes, s.credit)
	s.credit -= borrowed
	s.borrowed += borrowed
	s.unwritten = max(s.unwritten-bytes, 0)
}

// admitted sums up the appends between two measurements.
type admitted struct {
	cost
	largestBatch int64
	end          int64 // position of the last
}

// refusal is the last message that was refused although the store was not full.
type refusal struct {
	extra int64 // the free space that it needs beyond limit.reserved
	at    int64 // Unix milliseconds
}

const (
	// maxUnseen limits the periods that the ledger tells apart while their records are not dispatched.
	maxUnseen = 4
	// refusalMillis is how long the store frees space for a refused message.
	refusalMillis = 10_000
)

func (r refusal) isRecent() bool { return nowMillis()-r.at <= refusalMillis }

// admit counts a batch that ends at a position, or refuses it.
func (l *ledger) admit(b *Batch, opt AppendOptions, end int64) error {
	p := opt.purpose()
	k := l.cfg.costOf(b, p)
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.mu.state == nil {
		return nil
	}
	readers := max(l.mu.state.load.readers.most, 1)
	k.later += k.perReader * (readers - 1)
	checked := k // a share is only certain to hold the records, without their keys
	k.bytes += k.keys
	if p == ForMessage {
		checked = k
	}
	if err := l.checkLocked(checked, p, opt.Serves); err != nil {
		return err
	}
	if p == ForDelivery && opt.Serves == l.mu.stall.serves {
		l.mu.stall = stall{}
	}
	for _, f := range l.mu.state.floors {
		if p == ForDelivery && f.deficit == sharesShrunk && l.mayUseLastBytes(f, checked, p, opt.Serves) {
			l.mu.lentAt = l.log.First()
		}
	}
	if p == ForMessage && k.perReader > 0 { // only a survey knows the readers of a new queue
		k.later += l.newQueueBytes(b) * max(unknownReaders-readers, 0)
	}
	last := &l.mu.unseen[len(l.mu.unseen)-1]
	last.add(admitted{cost: k, largestBatch: k.keptBytes(), end: end})
	l.mu.fanOut = max(l.mu.fanOut, k.fanOut)
	l.mu.keyDensity = max(l.mu.keyDensity, k.keyDensity)
	l.mu.largest = max(l.mu.largest, k.largest)
	if p == ForCleaning {
		l.mu.step.wrote(k.bytes)
	}
	return nil
}

func (k cost) keptBytes() int64 {
	if k.largest == 0 {
		return 0
	}
	return k.bytes
}

func (a *admitted) add(other admitted) {
	a.bytes += other.bytes
	a.keys += other.keys
	a.later += other.later
	a.largest = max(a.largest, other.largest)
	a.largestBatch = max(a.largestBatch, other.largestBatch)
	a.end = max(a.end, other.end)
}

func (l *ledger) unseenLocked() (sum admitted) {
	for _, a := range l.mu.unseen {
		sum.add(a)
	}
	return sum
}

// mayGainRoom reports whether a measurement may find room for a refused message, or delete files for it.
func (l *ledger) mayGainRoom() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	overestimates := l.unseenLocked().end > 0 || l.mu.reserve.unseen > 0 || l.stateLocked().uncountedDebt > 0
	return overestimates || l.mu.refusal.isRecent()
}

func (l *ledger) checkLocked(k cost, p Purpose, serves int64) error {
	state, unseen := l.mu.state, l.unseenLocked()
	for i, lim := range state.limits {
		free := lim.free - unseen.bytes - l.mu.reserve.unseen
		var floor int64
		switch {
		case p == ForMessage:
			floor = max(l.messageFloor(lim, unseen, k), l.stepFloor(lim, free, k))
			free += l.mu.step.borrowed
		case p == ForCleaning && lim.ofDir:
			continue
		case p == ForCleaning || l.mayUseLastBytes(state.floors[i], k, p, serves):
			free += l.reserve.Lent()
			if state.floors[i].deficit == noDeficit { // the other appends have left this share, even if they count twice
				free += l.mu.overlap
			}
			floor = fitFloor(k.bytes)
		default:
			floor = max(state.floors[i].of(p, k)+l.floorGrowth(lim, unseen, p)+k.later+k.bytes, l.stepFloor(lim, free, k))
			free += l.mu.step.borrowed
		}
		if free >= floor {
			continue
		}
		if p == ForDelivery && state.floors[i].needsFirstFile(k) {
			l.mu.stall.refused(serves, l.log.First())
		}
		neverFits := l.isOversized(lim, k)
		exceedsMargin := p == ForMessage && k.bytes > lim.unit()/4 || k.later > lim.unit()/4
		if exceedsMargin && !neverFits {
			l.mu.refusal = refusal{extra: l.messageFloor(lim, unseen, k) - lim.reserved(state.load) - unseen.later, at: nowMillis()}
		}
		if p != ForMessage {
			return l.refusalOf(lim, free, lim.needed(state.load), state.used)
		}
		reclaimable := l.log.Size() + unseen.bytes + unseen.later + state.load.debt + state.load.consumed + state.uncountedDebt
		// Its other files exceed those of a new directory. Large metadata may be the cause, though.
		isDrained := reclaimable < 2*lim.unit() && state.metadataBytes < lim.unit()
		full := l.refusalOf(lim, free, floor, state.used)
		full.Oversized = neverFits || isDrained && k.isLarge(lim)
		return full
	}
	return nil
}

// isLarge reports whether a message's size may cause its refusal by an empty store. Otherwise another program has the space.
func (k cost) isLarge(lim limit) bool { return k.bytes+k.later > lim.unit() }

// isOversized reports whether a message would not even fit into an empty directory.
func (l *ledger) isOversized(lim limit, k cost) bool {
	const emptyDir = 2 * reserveWork
	size := l.cfg.MaxBytes
	if !lim.ofDir {
		size = lim.free + l.log.Size() + int64(len(l.log.Files()))*fileOverhead + emptyDir
	}
	alone := load{live: k.keptBytes(), debt: k.later, step: l.cfg.stepBytes(0, k.keptBytes()), largest: k.largest, waiting: true}
	return k.isLarge(lim) && emptyDir+k.bytes+max(lim.reserved(alone), lim.min-lim.min/4) > size
}

// stepFloor returns the free and borrowed space that a write needs whatever its share: both it and
// the rest of the cleaner's step must fit. A deficit may exceed Config.MaxBytes.
func (l *ledger) stepFloor(lim limit, free int64, k cost) int64 {
	step := l.mu.step
	isProtected := !lim.ofDir || step.unwritten > 0 && free >= step.unwritten
	if !isProtected {
		return math.MinInt64
	}
	return fitFloor(k.bytes + step.borrowed + step.unwritten)
}

// fitFloor returns the free space of a disk that a write needs, with room for a new file.
func fitFloor(bytes int64) int64 { return bytes + min(3*bytes, 2*fileOverhead) }

// messageFloor returns the free space that a new message needs: its whole cost, and the shares
// that result from it. The message that crosses the minimum lets a measurement see that.
func (l *ledger) messageFloor(lim limit, unseen admitted, k cost) int64 {
	return k.bytes + max(lim.reserved(l.loadWith(lim, unseen, k)), lim.min-lim.min/4)
}

// floorGrowth returns by how much the unseen appends raise the floor of a purpose.
// They add their later cost, and a large one enlarges the shares.
func (l *ledger) floorGrowth(lim limit, unseen admitted, p Purpose) int64 {
	measured, now := l.mu.state.load, l.loadWith(lim, unseen, cost{})
	return now.debt - measured.debt + lim.shares(now).below(p) - lim.shares(measured).below(p)
}

// loadWith returns the measured load after the unseen appends and one more.
func (l *ledger) loadWith(lim limit, unseen admitted, k cost) load {
	ld := l.mu.state.load
	unseen.add(admitted{cost: k, largestBatch: k.keptBytes()})
	if unseen.largest > 0 {
		uncounted := min(l.mu.state.uncountedLargest, l.mu.largest)
		unseen.add(admitted{cost: cost{largest: uncounted}, largestBatch: uncounted})
		ld.step = max(ld.step, l.cfg.stepBytes(ld.live+unseen.bytes-k.bytes, unseen.largestBatch))
		ld.live += unseen.bytes
		ld.waiting = ld.waiting || !lim.keeps // it keeps no other records
		ld.debt += unseen.later + l.mu.state.uncountedDebt
		ld.largest = max(ld.largest, unseen.largest)
	}
	return ld
}

// mayUseLastBytes reports whether an append may take the cleaner's share of a disk, because it frees the oldest files itself.
func (l *ledger) mayUseLastBytes(f floors, k cost, p Purpose, serves int64) bool {
	if f.deficit == noDeficit || l.mu.state.plan.files > 0 || p < ForDelivery || serves == 0 {
		return false
	}
	files := l.log.Files()
	if f.deficit == sharesShrunk { // a step would have to copy the served record too
		isInFirstFile := l.log.Search(files, serves) == 0 // a record from an earlier file has moved, to any other
		return f.needsFirstFile(k) && isInFirstFile
	}
	return serves <= files[0].Base || l.log.BytesUpTo(files, serves-1)-files[0].Header.Bytes <= 2*l.cfg.FileSize
}

func (l *ledger) refusalOf(lim limit, free, needed, used int64) *DiskFullError {
	full := &DiskFullError{Dir: l.cfg.Dir, Free: max(free, 0), Min: max(needed, 0)}
	if lim.ofDir {
		full.Max, full.Used = l.cfg.MaxBytes, used
	}
	return full
}

// beginMeasurement ends a period of appends. The measurement sees all that are dispatched now.
func (l *ledger) beginMeasurement(next int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for i := range l.mu.unseen { // a repair or a truncation has released the later positions
		l.mu.unseen[i].end = min(l.mu.unseen[i].end, next-1)
	}
	l.mu.reserve.measured = l.mu.reserve.unseen
	if len(l.mu.unseen) < maxUnseen {
		l.mu.unseen = append(l.mu.unseen, admitted{})
	}
}

// publish replaces the state by one that has seen the bytes of the written records, and the keys
// and later cost of the dispatched ones.
func (l *ledger) publish(state *spaceState, written, dispatched int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.state = state
	l.mu.reserve = reserveGrowth{unseen: l.mu.reserve.unseen - l.mu.reserve.measured}
	l.mu.unseen = slices.DeleteFunc(l.mu.unseen, func(a admitted) bool { return a.end <= dispatched })
	for i, a := range l.mu.unseen {
		if a.end <= written {
			l.mu.unseen[i].bytes = a.keys
		}
	}
	if len(l.mu.unseen) == 0 {
		l.mu.unseen = append(l.mu.unseen, admitted{})
	}
	unseen := l.unseenLocked()
	l.mu.overlap = unseen.bytes
	if state.uncountedLargest == 0 {
		l.mu.largest = max(state.load.largest, unseen.largest)
	}
}

// state returns the last measurement. It has no limits before the first.
func (l *ledger) state() *spaceState {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.stateLocked()
}

func (l *ledger) stateLocked() *spaceState {
	if l.mu.state == nil {
		return &spaceState{usable: math.MaxInt64}
	}
	return l.mu.state
}

// beginStep chooses a step among the first n files, and sets its space aside. It returns the number of its files.
func (l *ledger) beginStep(s *survey, n int) (files int, sum fileLoad) {
	l.mu.Lock()
	defer l.mu.Unlock()
	state := l.stateLocked()
	unseen := l.unseenLocked().bytes
	budget := min(cmp.Or(state.plan.budget, maxCarryStep), state.usable-unseen)
	for _, lim := range state.limits { // appends may have used what the plan has found spare
		budget = min(budget, max(lim.free-unseen, lim.shares(state.load).cleaning)-lim.unit()/2)
	}
	s.peakKeyDensity = max(s.peakKeyDensity, l.mu.keyDensity)
	files, sum = s.step(n, budget)
	step := &l.mu.step
	step.end = s.files[files].Base
	step.unwritten = s.withMostKeys(sum.copies.total())
	step.credit = max(max(budget, state.load.step)-step.borrowed, 0)
	return files, sum
}

// endCopying releases the space that a step has not written.
func (l *ledger) endCopying() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.step.unwritten = 0
}

// endStep follows the deletion of files.
func (l *ledger) endStep() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.step = cleaningStep{unwritten: l.mu.step.unwritten}
}

// demands is what appends have told the ledger since earlier measurements.
type demands struct {
	borrowed, stepEnd int64 // see cleaningStep
	fanOut            int64
	keyDensity        float64
	refused           int64 // refusal.extra, or 0
	stalled           int64 // see stall.position
	lendsShare        bool  // the deletion of the first file will return the cleaner's share; see lentAt
	reserveGrows      bool  // so a measurement may count that growth twice
}

func (l *ledger) demands(fanOut int64) demands {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.fanOut = max(l.mu.fanOut, fanOut)
	d := demands{borrowed: l.mu.step.borrowed, stepEnd: l.mu.step.end, fanOut: l.mu.fanOut, keyDensity: l.mu.keyDensity}
	d.stalled = l.mu.stall.position(l.log.First())
	d.lendsShare = l.mu.lentAt == l.log.First()
	d.reserveGrows = l.mu.reserve.unseen > 0
	if l.mu.refusal.isRecent() {
		d.refused = l.mu.refusal.extra
	}
	return d
}

// takeRoom admits as much growth of the reserve as sends could take. Before the first measurement that is none.
func (l *ledger) takeRoom(wanted int64) (taken int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.mu.state == nil {
		return 0
	}
	taken = wanted
	if room := l.roomLocked(); room >= 0 {
		taken = min(wanted, max(room-l.unseenLocked().later, 0))
	}
	l.mu.reserve.unseen += taken
	return taken
}

// room returns Usage.RoomBytes.
func (l *ledger) room() int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.roomLocked()
}

func (l *ledger) roomLocked() int64 {
	if l.mu.state == nil || len(l.mu.state.limits) == 0 {
		return -1
	}
	room, unseen := int64(math.MaxInt64), l.unseenLocked()
	for _, lim := range l.mu.state.limits {
		room = min(room, lim.free+l.mu.step.borrowed-unseen.bytes-l.mu.reserve.unseen-lim.needed(l.mu.state.load))
	}
	return max(room, 0)
}
