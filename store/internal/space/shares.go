package space

// Of the free space under a limit, the debt of the live records is set aside. The rest is divided into
// shares, and an append may use its own share and those to its right:
//
//	debt | cleaning | receipts | deliveries | outcomes | messages

// Purpose is the reason for an append. store.Purpose has the same values, and describes them.
type Purpose int

// Purposes, in the order in which a filling store refuses them.
const (
	ForMessage Purpose = iota
	ForOutcome
	ForReplacement
	ForDelivery
	ForReceipt
	ForCleaning
)

const (
	// UnitsPerMinimum is the number of units in Limit.Min.
	UnitsPerMinimum = 8
	// MinUnit is the smallest unit of a store that keeps records.
	MinUnit = 32 << 10
	// copySlack is what a copy may take beyond the largest record: properties, a new file, or a batch of small records.
	copySlack = 48 << 10
)

// Load is what the live records need of a limit.
type Load struct {
	Live     int64 // their copies
	Debt     int64 // the most by which the directory grows while they are moved and delivered
	Step     int64 // the copies out of one log file, without what Debt includes
	Largest  int64 // the largest of them
	Gain     int64 // by how much cleaning can raise the free space less the debt
	Outcomes int64 // the retries and dead letters among them
	// Postponed is the debt for delivering those of the outcomes that wait.
	Postponed int64
	// PinnedState is the part of Live that is the state of unfinished deliveries.
	PinnedState int64
	// Consumed is the debt that stored records would add if an offset reset, a new subscription or a further
	// reader made them live again. Sends leave that much free, so that those records could be delivered too.
	// They need not be delivered now, so a lack of this space is no deficit.
	Consumed int64
	Readers  Readers
	Waiting  bool // some of the live records have yet to enter their queues
}

// Readers is what the offsets in light queues need. A reader stores one in each of its queues.
type Readers struct {
	Most     int64            // readers that a new light queue may get
	ByParent map[string]int64 // the bytes for one reader of all lite topics of a parent
	Spare    int64            // the part of Load.Consumed for one further reader of each parent
}

// Limit is a measurement of the disk or of Config.MaxBytes.
type Limit struct {
	Free int64 // negative above Config.MaxBytes
	// Min is the free space below which a measurement always finds the store full. Between two
	// measurements, a burst of sends may take a quarter of it; see Ledger.messageFloor.
	Min    int64
	Wanted int64 // old files are deleted until this much is free besides the debt
	OfDir  bool  // true if this is the limit Config.MaxBytes on the directory's size, false if it is the disk
	// Keeps is Config.Keeps: any new record may have to stay until it is consumed. Retention then
	// cannot simply delete it for space, so sends must leave the space to deliver and copy it.
	Keeps bool
}

// Unit is the least gain for which the cleaner copies the whole log. Each share exceeds the
// largest record by a unit, so an append either fits or has a cleaner that works for it.
func (l Limit) Unit() int64 {
	if l.Keeps {
		return max(l.Min/UnitsPerMinimum, MinUnit)
	}
	return max(l.Min/UnitsPerMinimum, 1)
}

// Shares are the parts of the free space that sends must leave.
type Shares struct{ Cleaning, Receipts, Deliveries, Outcomes int64 }

func (s Shares) belowDeliveries() int64 { return s.Cleaning + s.Receipts }
func (s Shares) belowOutcomes() int64   { return s.belowDeliveries() + s.Deliveries }

// Total returns the sum of the shares.
func (s Shares) Total() int64 { return s.belowOutcomes() + s.Outcomes }

// below returns the shares that an append must leave.
func (s Shares) below(p Purpose) int64 {
	switch p {
	case ForMessage:
		return s.Total()
	case ForOutcome:
		return s.belowOutcomes()
	case ForReplacement, ForDelivery:
		return s.belowDeliveries()
	}
	return s.Cleaning
}

// Shares returns those that let the cleaner empty any one file, and the largest record be delivered and fail.
func (l Limit) Shares(ld Load) Shares {
	unit := l.Unit()
	perCopy := unit + max(unit/2, ld.Largest+min(copySlack, unit*3/2))
	return Shares{Cleaning: max(2*unit, ld.Step+unit/2), Receipts: unit, Deliveries: perCopy, Outcomes: perCopy}
}

// owes reports whether live records are still to be delivered. Without Keeps, retention deletes all but the waiting ones.
func (l Limit) owes(ld Load) bool { return ld.Live > 0 && (l.Keeps || ld.Waiting) }

// Reserved returns the free space that the live records need to be finished and freed.
func (l Limit) Reserved(ld Load) int64 {
	if !l.owes(ld) {
		return ld.Consumed
	}
	return l.reservedIfOwed(ld)
}

func (l Limit) reservedIfOwed(ld Load) int64 { return ld.Debt + ld.Consumed + l.Shares(ld).Total() }

// Needed returns the free space that sends need. A measurement that finds less marks the store as full, and
// sends resume when a measurement finds this much again. It is at least l.Min, and covers Reserved plus a margin.
// The margin makes the store count as full, and so start to free space, before Ledger.Check refuses messages
// of the size of the stored ones.
func (l Limit) Needed(ld Load) int64 {
	margin := min(l.Unit()/4+2*ld.Largest, l.Unit())
	switch {
	case l.owes(ld):
		return max(l.Min, l.reservedIfOwed(ld)+margin)
	case l.Keeps: // the next message is owed, and the metadata has debt already
		return max(l.Min+ld.Consumed, l.reservedIfOwed(ld)+margin)
	}
	return l.Min + ld.Consumed
}

// Room returns the free space less the debt after a full pass of the cleaner.
func (l Limit) Room(ld Load) int64 { return l.Free - ld.Debt + ld.Gain }

// Missing returns how much room is lacking for the shares from deliveries down. It is negative if there is more.
func (l Limit) Missing(ld Load) int64 { return l.Shares(ld).belowOutcomes() - l.Room(ld) }

// LimitsPins reports whether the pinned state has used up the share of outcomes. A small state is not the cause of a deficit.
func (l Limit) LimitsPins(ld Load) bool {
	return l.Keeps && ld.PinnedState > l.Unit()/2 && l.Missing(ld) > 0
}

// IsFar reports whether the limit has the wanted space even under the worst load, which saves a survey.
// refused is Demands.Refused.
func (l Limit) IsFar(worst Load, refused int64) bool {
	return l.Free >= max(l.Wanted+worst.Debt, l.Needed(worst)+refused+l.Min/4)
}

// Excess returns how many of the deletable bytes to delete to reach the wanted space. If they do not
// suffice, it aims for a margin above the needed space, and then for that. It returns 0 if deleting
// would not help. short reports that the wanted space is out of reach. refused is the free space
// that a refused message needs, or 0.
func (l Limit) Excess(ld Load, refused, deletable int64) (bytes int64, short bool) {
	needed := l.Needed(ld)
	wanted := max(l.Wanted+ld.Debt+ld.Consumed, needed+l.Min/4)
	// Deleting a consumed record may free its bytes and its debt. The next measurement shows how much.
	missingFor := func(target int64) int64 {
		missing := max(target-l.Free, 0)
		return missing - min(missing/2, ld.Consumed)
	}
	if refused > wanted && missingFor(refused) <= deletable {
		return missingFor(refused), false
	}
	for i, target := range [...]int64{wanted, needed + l.Min/4, needed} {
		if missing := missingFor(target); missing <= deletable {
			return missing, i > 0
		}
	}
	return 0, true
}
