package store

import "math"

// The rule for space, as pure functions. docs/internals/space.md has the invariant and the reason why it guarantees
// progress. Of the free space under a limit, the debt of the live records is set aside. The rest is divided into
// shares, and an append may use its own share and those above it:
//
//	debt | cleaning | receipts | deliveries | outcomes | messages

// Purpose is the reason for an append. It decides how much free space the append must leave.
type Purpose int

// Purposes, in the order in which a filling store refuses them.
const (
	// ForMessage is a new message. It must leave Config.MinFreeBytes, and the room that it takes to
	// deliver and move the records that Config.Rules and Config.Pins keep, itself included.
	ForMessage Purpose = iota
	// ForOutcome is a copy of a kept record that may be kept as well, such as a retry.
	ForOutcome
	// ForReplacement is such a copy, or a tombstone, that releases a record. It may be the larger
	// one, so it has the room of ForDelivery, but only while that is complete.
	ForReplacement
	// ForDelivery is a record that takes the place of a kept one, or that is not kept itself.
	ForDelivery
	// ForReceipt is a small record that ends or extends a delivery.
	ForReceipt
	// ForCleaning is a record without which no space could be freed. It is accepted while the disk
	// has room for it at all, also above Config.MaxBytes.
	ForCleaning
)

const (
	// trimFactor is the multiple of MinFreeBytes below which old files are deleted.
	trimFactor = 4
	// headroomShare is the part of a small limit that sends leave free.
	headroomShare = 6
	// A unit is this part of a limit's minimum, and at least minUnit bytes in a store that keeps records.
	unitsPerMinimum = 8
	minUnit         = 32 << 10
	// copySlack is what a copy may take beyond the largest record: properties, a new file, or a batch of small records.
	copySlack = 48 << 10
	// starvedShare is the part of the shares below which a disk cannot be cleaned.
	starvedShare = 16
	// unreachableFloor refuses every append, and still allows sums.
	unreachableFloor = math.MaxInt64 / 4
)

// load is what the live records need of a limit, in bytes.
type load struct {
	live     int64 // their copies
	debt     int64 // the most by which the directory grows while they are moved and delivered
	step     int64 // the copies out of one log file, without what debt includes
	largest  int64 // the largest of them
	gain     int64 // by how much cleaning can raise the free space less the debt
	outcomes int64 // the retries and dead letters among them
	// postponed is the debt for delivering those of the outcomes that wait.
	postponed int64
	// pinnedState is the part of live that Config.Pins gives in bytes. It grows with deliveries that stay unfinished.
	pinnedState int64
	readers     readerLoad
	// consumed is the debt that an offset reset, a subscription or Store.AdmitReaders can add.
	consumed int64
	waiting  bool // some of the live records have yet to enter their queues
}

// limit is a measurement of the disk or of Config.MaxBytes, in bytes.
type limit struct {
	free   int64 // negative above Config.MaxBytes
	min    int64 // ForMessage always leaves this much
	wanted int64 // old files are deleted until this much is free besides the debt
	ofDir  bool  // the limit is Config.MaxBytes
	keeps  bool  // see Config.keeps
}

// unit is the least gain for which the cleaner copies the whole log. Each share exceeds the
// largest record by a unit, so an append either fits or has a cleaner that works for it.
func (l limit) unit() int64 {
	if l.keeps {
		return max(l.min/unitsPerMinimum, minUnit)
	}
	return max(l.min/unitsPerMinimum, 1)
}

// shares are the sizes of the shares, in bytes.
type shares struct{ cleaning, receipts, deliveries, outcomes int64 }

func (s shares) belowDeliveries() int64 { return s.cleaning + s.receipts }
func (s shares) belowOutcomes() int64   { return s.belowDeliveries() + s.deliveries }
func (s shares) total() int64           { return s.belowOutcomes() + s.outcomes }

// below returns the shares that an append must leave.
func (s shares) below(p Purpose) int64 {
	switch p {
	case ForMessage:
		return s.total()
	case ForOutcome:
		return s.belowOutcomes()
	case ForReplacement, ForDelivery:
		return s.belowDeliveries()
	}
	return s.cleaning
}

func (l limit) shares(ld load) shares {
	unit := l.unit()
	perCopy := unit + max(unit/2, ld.largest+min(copySlack, unit*3/2))
	return shares{cleaning: max(2*unit, ld.step+unit/2), receipts: unit, deliveries: perCopy, outcomes: perCopy}
}

// owes reports whether live records are still to be delivered. Without Config.keeps, retention deletes all but the waiting ones.
func (l limit) owes(ld load) bool { return ld.live > 0 && (l.keeps || ld.waiting) }

// reserved returns the free space that the live records need to be finished and freed.
func (l limit) reserved(ld load) int64 {
	if !l.owes(ld) {
		return ld.consumed
	}
	return l.reservedIfOwed(ld)
}

func (l limit) reservedIfOwed(ld load) int64 {
	return ld.debt + ld.consumed + l.shares(ld).total()
}

// needed returns the free space below which the store is full. The margin lets a measurement see
// that before messages like the stored ones are refused.
func (l limit) needed(ld load) int64 {
	margin := min(l.unit()/4+2*ld.largest, l.unit())
	switch {
	case l.owes(ld):
		return max(l.min, l.reservedIfOwed(ld)+margin)
	case l.keeps: // the next message is owed, and the metadata has debt already
		return max(l.min+ld.consumed, l.reservedIfOwed(ld)+margin)
	}
	return l.min + ld.consumed
}

// deficit is how much of the shares a disk lacks, even after cleaning.
type deficit int

const (
	noDeficit    deficit = iota
	sharesShrunk         // the cleaner can still finish a pass
	uncleanable          // only consuming the oldest files frees space
)

// floors is the free space that the purposes between ForMessage and ForCleaning must leave.
type floors struct {
	outcome, replacement, delivery, receipt int64
	// postponement is for a delivery that has a later cost. It makes a retry or a dead letter wait again.
	postponement int64

	gain    int64 // the least gain that is worth cleaning
	room    int64 // that they assume
	deficit deficit
}

// room returns the free space less the debt after a full pass of the cleaner.
func (l limit) room(ld load) int64 { return l.free - ld.debt + ld.gain }

// missing returns how much room is lacking for the shares from deliveries down. It is negative if there is more.
func (l limit) missing(ld load) int64 { return l.shares(ld).belowOutcomes() - l.room(ld) }

// limitsPins reports whether the pinned state has used up the share of outcomes. A small state is not the cause of a deficit.
func (l limit) limitsPins(ld load) bool {
	return l.keeps && ld.pinnedState > l.unit()/2 && l.missing(ld) > 0
}

// floors returns the floors under a load, for at least its room. Admission leaves room for all shares,
// so they are incomplete only if the limit was lowered or another program has taken the disk. Then
// they extend above Config.MaxBytes, and shrink on a disk.
func (l limit) floors(ld load, room int64) floors {
	sh := l.shares(ld)
	f := l.floorsInRoom(ld, sh, room)
	f.room = room
	beyondShares := max(room+min(ld.outcomes, sh.outcomes)-sh.total(), 0)
	f.outcome += min(ld.consumed, beyondShares)
	missing := l.missing(ld)
	f.replacement, f.postponement = f.delivery, f.delivery
	if missing > l.unit()/4 {
		f.replacement = unreachableFloor
	}
	// Postponed outcomes would enlarge the deficit without end. A few that wait for long stop no others.
	if missing > l.unit()/2 && ld.postponed > l.unit()/4 && !l.isExceeded(ld, room) {
		f.postponement = unreachableFloor
	}
	return f
}

// isExceeded reports whether the backlog itself needs more than Config.MaxBytes. Only then may appends exceed it to drain sooner.
func (l limit) isExceeded(ld load, room int64) bool { return l.ofDir && room+ld.postponed < 0 }

func (l limit) floorsInRoom(ld load, sh shares, room int64) floors {
	// Outcomes that are stored count as a use of their share, and not as a deficit.
	roomWithOutcomes := room + min(ld.outcomes, sh.outcomes)
	if l.ofDir {
		missing := max(sh.belowOutcomes()-room, 0)
		// Far above the limit, one share of garbage would not be worth a pass over the log.
		moreGarbage := min(missing, ld.live/4)
		if !l.isExceeded(ld, room) { // a step must still fit
			moreGarbage = min(moreGarbage, max(ld.debt+sh.cleaning-missing-ld.step, 0))
		}
		base := ld.debt - missing - moreGarbage
		// Outcomes get half as much. Stored ones use that up, and do not enlarge it.
		extra := max(min(missing-ld.outcomes, (ld.live-ld.outcomes)/4), 0) / 2
		unusedExtra := max(extra-max(ld.outcomes-sh.outcomes, 0), 0)
		return floors{
			outcome:  ld.debt + sh.belowOutcomes() - max(sh.total()-roomWithOutcomes, 0) - unusedExtra,
			delivery: base + sh.belowDeliveries(),
			receipt:  base + sh.cleaning,
			gain:     l.unit(),
		}
	}
	if room-ld.step < (sh.total()-ld.step)/starvedShare {
		return floors{outcome: sh.belowOutcomes(), delivery: min(l.unit(), DefaultFileSize), gain: min(l.unit(), minUnit), deficit: uncleanable}
	}
	base := ld.debt + ld.step
	scale := min(float64(room-ld.step)/float64(sh.belowOutcomes()-ld.step), 1)
	outcomeScale := min(float64(roomWithOutcomes-ld.step)/float64(sh.total()-ld.step), 1)
	f := floors{
		outcome:  base + scaled(sh.belowOutcomes()-ld.step, outcomeScale),
		delivery: base + scaled(sh.belowDeliveries()-ld.step, scale),
		receipt:  base + scaled(sh.cleaning-ld.step, scale),
		gain:     scaled(l.unit(), scale),
	}
	if scale < 1 {
		f.deficit = sharesShrunk
	}
	return f
}

func scaled(bytes int64, factor float64) int64 { return int64(float64(bytes) * factor) }

func (f floors) of(p Purpose, k cost) int64 {
	switch p {
	case ForOutcome:
		return f.outcome
	case ForReplacement:
		return f.replacement
	case ForDelivery:
		if k.later > 0 {
			return f.postponement
		}
		return f.delivery
	}
	return f.receipt
}

// excess returns how many of the deletable bytes to delete to reach the wanted space. If they do not
// suffice, it aims for a margin above the needed space, and then for that. It returns 0 if deleting
// would not help. short reports that the wanted space is out of reach. refused is the free space
// that a refused message needs, or 0.
func (l limit) excess(ld load, refused, deletable int64) (bytes int64, short bool) {
	needed := l.needed(ld)
	wanted := max(l.wanted+ld.debt+ld.consumed, needed+l.min/4)
	// Deleting a consumed record may free its bytes and its debt. The next measurement shows how much.
	missingFor := func(target int64) int64 {
		missing := max(target-l.free, 0)
		return missing - min(missing/2, ld.consumed)
	}
	if refused > wanted && missingFor(refused) <= deletable {
		return missingFor(refused), false
	}
	for i, target := range [...]int64{wanted, needed + l.min/4, needed} {
		if missing := missingFor(target); missing <= deletable {
			return missing, i > 0
		}
	}
	return 0, true
}
