package space

import "math"

const (
	// starvedShare is the part of the shares below which a disk cannot be cleaned.
	starvedShare = 16
	// maxLastBytes limits what deliveries leave of such a disk for those that free its oldest files.
	maxLastBytes = 4 << 20
	// unreachableFloor refuses every append, and still allows sums.
	unreachableFloor = math.MaxInt64 / 4
)

// Deficit is how much of the shares a disk lacks, even after cleaning.
type Deficit int

// Deficits, from the smallest.
const (
	NoDeficit    Deficit = iota
	SharesShrunk         // the cleaner can still finish a pass
	Uncleanable          // only consuming the oldest files frees space
)

// Floors is the free space that the purposes between ForMessage and ForCleaning must leave.
type Floors struct {
	Outcome, Replacement, Delivery, Receipt int64
	// Postponement is for a delivery that has a later cost. It makes a retry or a dead letter wait again.
	Postponement int64

	Gain    int64 // the least gain that is worth cleaning
	Room    int64 // that they assume
	Deficit Deficit
}

// Floors returns the floors under a load, for at least its room. Admission leaves room for all shares,
// so they are incomplete only if the limit was lowered, if another program has taken the disk, or if
// groups came after the sends. Then they extend above Config.MaxBytes, and shrink on a disk.
func (l Limit) Floors(ld Load, room int64) Floors {
	sh := l.Shares(ld)
	// Outcomes that are stored count as a use of their share, and not as a deficit.
	roomWithOutcomes := room + min(ld.Outcomes, sh.Outcomes)
	var f Floors
	if l.OfDir {
		f = l.floorsOfDir(ld, sh, room, roomWithOutcomes)
	} else {
		f = l.floorsOfDisk(ld, sh, room, roomWithOutcomes)
	}
	f.Room = room
	beyondShares := max(roomWithOutcomes-sh.Total(), 0)
	f.Outcome += min(ld.Consumed, beyondShares)

	// A replacement may be larger than the record that it releases, so each could enlarge a deficit.
	missing := l.Missing(ld)
	f.Replacement = f.Delivery
	if missing > l.Unit()/4 {
		f.Replacement = unreachableFloor
	}
	// Postponed outcomes would enlarge the deficit without end. A few that wait for long stop no others.
	f.Postponement = f.Delivery
	if missing > l.Unit()/2 && ld.Postponed > l.Unit()/4 && !l.isExceeded(ld, room) {
		f.Postponement = unreachableFloor
	}
	return f
}

// isExceeded reports whether the backlog itself needs more than Config.MaxBytes. Only then may appends exceed it to drain sooner.
func (l Limit) isExceeded(ld Load, room int64) bool { return l.OfDir && room+ld.Postponed < 0 }

// floorsOfDir keeps the shares whole. What Config.MaxBytes lacks of them lies above that limit.
func (l Limit) floorsOfDir(ld Load, sh Shares, room, roomWithOutcomes int64) Floors {
	missing := max(sh.belowOutcomes()-room, 0)
	// Far above the limit, one share of garbage would not be worth a pass over the log.
	moreGarbage := min(missing, ld.Live/4)
	if !l.isExceeded(ld, room) { // a step must still fit
		moreGarbage = min(moreGarbage, max(ld.Debt+sh.Cleaning-missing-ld.Step, 0))
	}
	base := ld.Debt - missing - moreGarbage
	// Retries and dead letters may exceed the limit further too, by half of the allowance that moreGarbage starts from.
	// The stored ones are left out of that calculation, and are deducted from the result. Otherwise each
	// stored outcome would make room for more, and failing handlers could grow the directory without end.
	extra := max(min(missing-ld.Outcomes, (ld.Live-ld.Outcomes)/4), 0) / 2
	unusedExtra := max(extra-max(ld.Outcomes-sh.Outcomes, 0), 0)
	return Floors{
		Outcome:  ld.Debt + sh.belowOutcomes() - max(sh.Total()-roomWithOutcomes, 0) - unusedExtra,
		Delivery: base + sh.belowDeliveries(),
		Receipt:  base + sh.Cleaning,
		Gain:     l.Unit(),
	}
}

// floorsOfDisk shrinks the shares in proportion to the room, but keeps one step for the cleaner. If hardly more than
// that is left, the cleaner cannot help: deliveries may take all but a last unit, which is for those that free the oldest files.
func (l Limit) floorsOfDisk(ld Load, sh Shares, room, roomWithOutcomes int64) Floors {
	if room-ld.Step < (sh.Total()-ld.Step)/starvedShare {
		return Floors{Outcome: sh.belowOutcomes(), Delivery: min(l.Unit(), maxLastBytes), Gain: min(l.Unit(), MinUnit), Deficit: Uncleanable}
	}
	base := ld.Debt + ld.Step
	scale := min(float64(room-ld.Step)/float64(sh.belowOutcomes()-ld.Step), 1)
	outcomeScale := min(float64(roomWithOutcomes-ld.Step)/float64(sh.Total()-ld.Step), 1)
	f := Floors{
		Outcome:  base + scaled(sh.belowOutcomes()-ld.Step, outcomeScale),
		Delivery: base + scaled(sh.belowDeliveries()-ld.Step, scale),
		Receipt:  base + scaled(sh.Cleaning-ld.Step, scale),
		Gain:     scaled(l.Unit(), scale),
	}
	if scale < 1 {
		f.Deficit = SharesShrunk
	}
	return f
}

func (f Floors) of(p Purpose, k Cost) int64 {
	switch p {
	case ForOutcome:
		return f.Outcome
	case ForReplacement:
		return f.Replacement
	case ForDelivery:
		if k.Later > 0 {
			return f.Postponement
		}
		return f.Delivery
	}
	return f.Receipt
}
