package space

import "math"

// UnknownReaders is the number of readers that a light queue is assumed to get until a survey has seen it.
const UnknownReaders = 16

// Cost is the space that a batch needs.
type Cost struct {
	Bytes int64 // when it is written
	// Later is the debt that the batch adds: the further bytes that copying and delivering its records
	// may take while they are kept. It assumes one reader for each light queue.
	Later   int64
	Largest int64 // of its records; 0 if they are not kept
	FanOut  int64 // the most times its size that one of them adds later
	// PerReader is the part of Later that each further reader of its light queues adds again.
	PerReader int64
	// PerNewReader is the part of PerReader for the queues that do not exist yet.
	PerNewReader int64
	// Keys is the index entries beyond those in Bytes. They are written after the batch is dispatched.
	Keys int64
	// KeyDensity is the most bytes of key index per byte of one of its records.
	KeyDensity float64
}

func (k Cost) keptBytes() int64 {
	if k.Largest == 0 {
		return 0
	}
	return k.Bytes
}

// isLarge reports whether a message is large enough to be reported as oversized. If an empty store refuses
// a smaller one, the cause is not its size: another program has taken the disk.
func (k Cost) isLarge(lim Limit) bool { return k.Bytes+k.Later > lim.Unit() }

// Append is a batch that asks for admission.
type Append struct {
	Purpose Purpose
	Cost    Cost
	End     int64 // the position of its last record
	Served  Served
	// Lent is the space that the reserve file has given to the disk, for appends that free space.
	Lent int64
}

// Served locates the oldest record that a delivery or a receipt helps to finish. Only a deficit needs more than its position.
type Served struct {
	Position int64 // 0 = none
	LogStart int64 // the log's first position
	// InFirstFile is false for a record of a deleted file, because it has moved to any other.
	InFirstFile bool
	// NearStart means that at most two files' worth of log precede it.
	NearStart bool
}

// Shortage is the reason for a refusal.
type Shortage struct {
	Limit        int // an index of State.Limits
	Free, Needed int64
	Oversized    bool // an empty store would refuse it too
}

// Log is the extent of the log at a refusal.
type Log struct {
	First, Bytes int64
	Files        int
}

// readers returns how many a light queue is known to get.
func (l *Ledger) readers() int64 { return max(l.state.Load.Readers.Most, 1) }

// checkedCost returns what must fit. A share is only certain to hold the records without their keys, so only a message counts those.
func (l *Ledger) checkedCost(a *Append) Cost {
	k := a.Cost
	k.Later += k.PerReader * (l.readers() - 1)
	if a.Purpose == ForMessage {
		k.Bytes += k.Keys
	}
	return k
}

// Check returns the first limit whose floor an append would cross. Count or Refuse must follow.
func (l *Ledger) Check(cfg Config, a *Append) (_ Shortage, isShort bool) {
	k, unseen := l.checkedCost(a), l.unseenSum()
	for i, lim := range l.state.Limits {
		floors := &l.state.Floors[i]
		free := lim.Free - unseen.bytes - l.reserve.unseen
		var floor int64
		switch {
		case a.Purpose == ForMessage:
			floor = max(l.messageFloor(cfg, lim, unseen, k), l.stepFloor(lim, free, k))
			free += l.step.borrowed
		case a.Purpose == ForCleaning && lim.OfDir:
			continue
		case a.Purpose == ForCleaning || l.mayUseLastBytes(floors, k, a):
			free += a.Lent
			// Appends that overlapped the measurement may be subtracted twice: in lim.Free and in unseen. Without a
			// deficit they have left the cleaner's share free, so the double count must not refuse the cleaner.
			if floors.Deficit == NoDeficit {
				free += l.overlap
			}
			floor = FitFloor(k.Bytes)
		default:
			ownFloor := floors.of(a.Purpose, k) + l.floorGrowth(cfg, lim, unseen, a.Purpose)
			floor = max(ownFloor+k.Later+k.Bytes, l.stepFloor(lim, free, k))
			free += l.step.borrowed
		}
		if free < floor {
			return Shortage{Limit: i, Free: free, Needed: floor}, true
		}
	}
	return Shortage{}, false
}

// Count adds an append that has passed Check to those that no measurement has seen.
func (l *Ledger) Count(a *Append) {
	k := l.checkedCost(a)
	if a.Purpose == ForDelivery {
		l.noteDelivery(k, a)
	}
	if a.Purpose == ForMessage { // only a survey knows the readers of a new queue
		k.Later += k.PerNewReader * max(UnknownReaders-l.readers(), 0)
	}
	k.Bytes = a.Cost.Bytes + k.Keys
	l.unseen[len(l.unseen)-1].add(admittedOf(k, a.End))
	l.fanOut = max(l.fanOut, k.FanOut)
	l.keyDensity = max(l.keyDensity, k.KeyDensity)
	l.largest = max(l.largest, k.Largest)
	if a.Purpose == ForCleaning {
		l.step.wrote(k.Bytes)
	}
}

// noteDelivery ends the stall of an admitted delivery, and records whether it has taken the cleaner's share.
func (l *Ledger) noteDelivery(k Cost, a *Append) {
	if a.Served.Position == l.stall.serves {
		l.stall = stall{}
	}
	for i := range l.state.Floors {
		if f := &l.state.Floors[i]; f.Deficit == SharesShrunk && l.mayUseLastBytes(f, k, a) {
			l.lentAt = a.Served.LogStart
		}
	}
}

// Refuse makes the next measurements free space for an append that Check has found short. It returns the figures
// for its error. now is in Unix milliseconds.
func (l *Ledger) Refuse(cfg Config, a *Append, short Shortage, log Log, now int64) Shortage {
	state, lim := l.state, l.state.Limits[short.Limit]
	k, unseen := l.checkedCost(a), l.unseenSum()
	if a.Purpose == ForDelivery && state.Floors[short.Limit].needsFirstFile(k) {
		l.stall.refused(a.Served.Position, log.First, now)
	}
	neverFits := isOversized(cfg, lim, k, log)
	// Limit.Needed has a margin for small appends. A larger one can be refused while the store is not full.
	exceedsMargin := a.Purpose == ForMessage && k.Bytes > lim.Unit()/4 || k.Later > lim.Unit()/4
	if exceedsMargin && !neverFits {
		l.refusal = refusal{extra: l.messageFloor(cfg, lim, unseen, k) - lim.Reserved(state.Load) - unseen.later, at: now}
	}
	if a.Purpose != ForMessage {
		short.Needed = lim.Needed(state.Load)
		return short
	}
	reclaimable := log.Bytes + unseen.bytes + unseen.later + state.Load.Debt + state.Load.Consumed + state.UncountedDebt
	// A drained store is larger than the new directory that isOversized assumes. If it refuses a large message and has
	// almost nothing left to free, waiting cannot help, so the message is oversized too. That does not
	// apply if large metadata takes the space.
	isDrained := reclaimable < 2*lim.Unit() && state.Metadata < lim.Unit()
	short.Oversized = neverFits || isDrained && k.isLarge(lim)
	return short
}

// isOversized reports whether a message would not even fit into an empty directory.
func isOversized(cfg Config, lim Limit, k Cost, log Log) bool {
	size := cfg.MaxBytes
	if !lim.OfDir {
		size = lim.Free + log.Bytes + int64(log.Files)*FileOverhead + cfg.EmptyBytes
	}
	alone := Load{Live: k.keptBytes(), Debt: k.Later, Step: cfg.stepBytes(0, k.keptBytes()), Largest: k.Largest, Waiting: true}
	return k.isLarge(lim) && cfg.EmptyBytes+k.Bytes+max(lim.Reserved(alone), lim.Min-lim.Min/4) > size
}

// stepFloor returns the free and borrowed space that a write needs whatever its share: both it and
// the rest of the cleaner's step must fit. A deficit may exceed Config.MaxBytes.
func (l *Ledger) stepFloor(lim Limit, free int64, k Cost) int64 {
	isProtected := !lim.OfDir || l.step.unwritten > 0 && free >= l.step.unwritten
	if !isProtected {
		return math.MinInt64
	}
	return FitFloor(k.Bytes + l.step.borrowed + l.step.unwritten)
}

// FitFloor returns the free space of a disk that a write needs, with room for a new file.
func FitFloor(bytes int64) int64 { return bytes + min(3*bytes, 2*FileOverhead) }

// messageFloor returns the free space that a new message needs: its whole cost, and the shares that result from it.
// A burst may take a quarter of Limit.Min, so that the message which crosses it lets a measurement see that.
func (l *Ledger) messageFloor(cfg Config, lim Limit, unseen admitted, k Cost) int64 {
	return k.Bytes + max(lim.Reserved(l.loadWith(cfg, lim, unseen, k)), lim.Min-lim.Min/4)
}

// floorGrowth returns by how much the unseen appends raise the floor of a purpose.
// They add their later cost, and a large one enlarges the shares.
func (l *Ledger) floorGrowth(cfg Config, lim Limit, unseen admitted, p Purpose) int64 {
	measured, now := l.state.Load, l.loadWith(cfg, lim, unseen, Cost{})
	return now.Debt - measured.Debt + lim.Shares(now).below(p) - lim.Shares(measured).below(p)
}

// loadWith returns the measured load after the unseen appends and one more.
func (l *Ledger) loadWith(cfg Config, lim Limit, unseen admitted, k Cost) Load {
	ld := l.state.Load
	unseen.add(admittedOf(k, 0))
	if unseen.largest > 0 {
		uncounted := min(l.state.UncountedLargest, l.largest)
		unseen.add(admitted{largest: uncounted, largestBatch: uncounted})
		ld.Step = max(ld.Step, cfg.stepBytes(ld.Live+unseen.bytes-k.Bytes, unseen.largestBatch))
		ld.Live += unseen.bytes
		ld.Waiting = ld.Waiting || !lim.Keeps // it keeps no other records
		ld.Debt += unseen.later + l.state.UncountedDebt
		ld.Largest = max(ld.Largest, unseen.largest)
	}
	return ld
}

// mayUseLastBytes reports whether an append may take the cleaner's share of a disk, because it frees the oldest files itself.
func (l *Ledger) mayUseLastBytes(f *Floors, k Cost, a *Append) bool {
	if f.Deficit == NoDeficit || l.state.Plan.Files > 0 || a.Purpose < ForDelivery || a.Served.Position == 0 {
		return false
	}
	if f.Deficit == SharesShrunk { // a step would have to copy the served record too
		return f.needsFirstFile(k) && a.Served.InFirstFile
	}
	return a.Served.NearStart
}
