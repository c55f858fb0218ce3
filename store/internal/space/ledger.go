package space

import (
	"cmp"
	"math"
	"slices"
)

const (
	// maxUnseen limits the periods that the ledger tells apart while their records are not dispatched.
	maxUnseen = 4
	// refusalMillis is how long the store frees space for a refused message.
	refusalMillis = 10_000
)

// Ledger admits appends. A measurement comes too late for a fast writer, so the ledger also counts each
// append until a measurement has seen it. The zero value has no measurement yet. It is not safe for concurrent use.
type Ledger struct {
	state   *State
	unseen  []admitted // oldest first; the last one grows
	overlap int64      // bytes of unseen that were admitted during the measurement, which may include them
	reserve reserveGrowth
	step    runningStep

	fanOut     int64   // the largest of any cost or survey
	keyDensity float64 // the largest of any cost
	largest    int64   // of the kept records that the last survey has counted, or that followed it

	refusal refusal
	stall   stall
	// lentAt is the log's first position when a delivery last took the cleaner's share in order to free the first file.
	lentAt int64
}

// admitted sums up the appends between two measurements.
type admitted struct {
	bytes, keys, later, largest int64 // see Cost
	largestBatch                int64 // of those that are kept
	end                         int64 // position of the last
}

func admittedOf(k Cost, end int64) admitted {
	return admitted{bytes: k.Bytes, keys: k.Keys, later: k.Later, largest: k.Largest, largestBatch: k.keptBytes(), end: end}
}

func (a *admitted) add(other admitted) {
	a.bytes += other.bytes
	a.keys += other.keys
	a.later += other.later
	a.largest = max(a.largest, other.largest)
	a.largestBatch = max(a.largestBatch, other.largestBatch)
	a.end = max(a.end, other.end)
}

// reserveGrowth is the admitted growth of the reserve file that no measurement has seen.
type reserveGrowth struct {
	unseen   int64
	measured int64 // the part of unseen that precedes the running measurement
}

// runningStep is the cleaner's step, until its files are deleted.
type runningStep struct {
	end       int64 // the first position after its files
	unwritten int64 // of its copies; other appends must leave these bytes
	borrowed  int64 // written bytes, which count as free for other appends
	credit    int64 // what it may still borrow
}

func (s *runningStep) wrote(bytes int64) {
	borrowed := min(bytes, s.credit)
	s.credit -= borrowed
	s.borrowed += borrowed
	s.unwritten = max(s.unwritten-bytes, 0)
}

// refusal is the last message that was refused although the store was not full.
type refusal struct {
	extra int64 // the free space that it needs beyond Limit.Reserved
	at    int64 // Unix milliseconds
}

func (r refusal) isRecent(now int64) bool { return now-r.at <= refusalMillis }

// IsMeasured reports whether a state has been published. Until then, Check and Count must not be called.
func (l *Ledger) IsMeasured() bool { return l.state != nil }

// State returns the last measurement. It has no limits before the first.
func (l *Ledger) State() *State {
	if l.state == nil {
		return &State{Usable: math.MaxInt64}
	}
	return l.state
}

func (l *Ledger) unseenSum() (sum admitted) {
	for _, a := range l.unseen {
		sum.add(a)
	}
	return sum
}

// BeginMeasurement ends a period of appends. The measurement sees all that are dispatched now.
// next is the position of the next append.
func (l *Ledger) BeginMeasurement(next int64) {
	for i := range l.unseen { // a repair or a truncation has released the later positions
		l.unseen[i].end = min(l.unseen[i].end, next-1)
	}
	l.reserve.measured = l.reserve.unseen
	if len(l.unseen) < maxUnseen {
		l.unseen = append(l.unseen, admitted{})
	}
}

// Publish replaces the state by one that has seen the bytes of the written records, and the keys
// and later cost of the dispatched ones.
func (l *Ledger) Publish(state *State, written, dispatched int64) {
	l.state = state
	l.reserve = reserveGrowth{unseen: l.reserve.unseen - l.reserve.measured}
	l.unseen = slices.DeleteFunc(l.unseen, func(a admitted) bool { return a.end <= dispatched })
	for i, a := range l.unseen {
		if a.end <= written {
			l.unseen[i].bytes = a.keys
		}
	}
	if len(l.unseen) == 0 {
		l.unseen = append(l.unseen, admitted{})
	}
	unseen := l.unseenSum()
	l.overlap = unseen.bytes
	if state.UncountedLargest == 0 {
		l.largest = max(state.Load.Largest, unseen.largest)
	}
}

// MayGainRoom reports whether a measurement may find room for a refused message, or delete files for it.
func (l *Ledger) MayGainRoom(now int64) bool {
	overestimates := l.unseenSum().end > 0 || l.reserve.unseen > 0 || l.State().UncountedDebt > 0
	return overestimates || l.refusal.isRecent(now)
}

// BeginStep chooses a step among the first n files. It sets its space aside, so that no other append can take it.
func (l *Ledger) BeginStep(s *Survey, n int) Step {
	state := l.State()
	unseen := l.unseenSum().bytes
	budget := min(cmp.Or(state.Plan.budget, maxStep), state.Usable-unseen)
	for _, lim := range state.Limits { // appends may have used what the plan has found spare
		budget = min(budget, max(lim.Free-unseen, lim.Shares(state.Load).Cleaning)-lim.Unit()/2)
	}
	s.PeakKeyDensity = max(s.PeakKeyDensity, l.keyDensity)
	step := s.step(n, budget)
	l.step.end = s.Files[step.Files].Base
	l.step.unwritten = s.withMostKeys(step.Copies.Total())
	l.step.credit = max(max(budget, state.Load.Step)-l.step.borrowed, 0)
	return step
}

// EndCopying releases the space that a step has not written.
func (l *Ledger) EndCopying() { l.step.unwritten = 0 }

// EndStep follows the deletion of files, which returns what their copies have borrowed.
func (l *Ledger) EndStep() { l.step = runningStep{unwritten: l.step.unwritten} }

// Demands is what appends have told the ledger since earlier measurements.
type Demands struct {
	Borrowed int64 // the copies of the running step, which count as free
	FanOut   int64 // the largest so far; see Cost
	Refused  int64 // the free space beyond Limit.Reserved that a recently refused message needs, or 0
	// LendsShare means that a delivery has the cleaner's share. The deletion of the first file will return it.
	LendsShare bool
	// ReserveGrows means that a measurement may count that growth twice.
	ReserveGrows bool

	stepEnd    int64 // see runningStep
	keyDensity float64
	stalled    int64 // see stall.position
}

// NoteFanOut remembers that of a survey.
func (l *Ledger) NoteFanOut(fanOut int64) { l.fanOut = max(l.fanOut, fanOut) }

// Demands returns those that hold at a time in Unix milliseconds, for a log with a first position.
func (l *Ledger) Demands(logStart, now int64) Demands {
	d := Demands{
		Borrowed: l.step.borrowed, FanOut: l.fanOut, LendsShare: l.lentAt == logStart, ReserveGrows: l.reserve.unseen > 0,
		stepEnd: l.step.end, keyDensity: l.keyDensity, stalled: l.stall.position(logStart, now),
	}
	if l.refusal.isRecent(now) {
		d.Refused = l.refusal.extra
	}
	return d
}

// RoomForSends returns how much they may still take under the tightest limit, or -1 without a limit.
func (l *Ledger) RoomForSends() int64 {
	if l.state == nil || len(l.state.Limits) == 0 {
		return -1
	}
	room, unseen := int64(math.MaxInt64), l.unseenSum()
	for _, lim := range l.state.Limits {
		room = min(room, lim.Free+l.step.borrowed-unseen.bytes-l.reserve.unseen-lim.Needed(l.state.Load))
	}
	return max(room, 0)
}

// GrowReserve admits as much growth of the reserve file as sends could take. Before the first measurement that is none.
func (l *Ledger) GrowReserve(wanted int64) (granted int64) {
	if l.state == nil {
		return 0
	}
	granted = wanted
	if room := l.RoomForSends(); room >= 0 {
		granted = min(wanted, max(room-l.unseenSum().later, 0))
	}
	l.reserve.unseen += granted
	return granted
}
