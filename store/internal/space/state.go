package space

import (
	"cmp"
	"math"
	"slices"
)

const (
	// maxStep is the size of the copies after which their old files are deleted.
	maxStep = 32 << 20
	// gainPerRoom times the room for sends is the gain at which the cleaner begins to move a backlog. The
	// later it begins, the more a pass gains. Sends continue in the rest of the room while the pass runs.
	gainPerRoom = 3
)

// State is a measurement of all limits. It is immutable once a Ledger has it.
type State struct {
	Limits []Limit
	Floors []Floors // by limit
	Load   Load
	Plan   Plan

	Used     int64 // the size of the directory, with Config.MaxBytes
	Usable   int64 // what the cleaner may write to the disk
	Metadata int64 // the size of the files that no deletion of records frees
	// UncountedDebt is the most that Load lacks because no survey was needed.
	UncountedDebt int64
	// UncountedLargest is likewise the most that Load.Largest would be, with Config.Keeps.
	UncountedLargest int64
}

// Plan is what the cleaner should do for space.
type Plan struct {
	Files int // worth cleaning, from the start of the log; 0 = none
	// Least is 0 unless appends wait for space. It is then the fewest bytes that cleaning must
	// free to be worth it, even if the cleaner has to copy the whole log for them.
	Least int64
	// Rolls asks the store to start a new log file, because appends wait for garbage in the last file,
	// which the cleaner cannot empty while it is the last. It is that file's first position, or 0.
	Rolls     int64
	MakesRoom bool // the store will take messages once the files are cleaned
	ReadsKeys bool // appends wait, and compacted queues may have more garbage than is known

	// due takes the place of Least while no append waits. It falls with the space that is left
	// for sends, so that the cleaner starts late, but before sends are refused; see gainPerRoom.
	due     int64
	budget  int64 // of one step
	stalled int64 // see Demands
}

// Circumstances are what else the store knows of a measurement with a survey.
type Circumstances struct {
	Demands
	Last      *State // the previous measurement
	IsSettled bool   // see State.SetFloors
	// FreesNothing means that a snapshot or hard links keep the blocks of deleted files.
	FreesNothing bool
	// Replacement is the most that replacing a file of metadata takes, and Replacing what a running replacement has taken.
	Replacement, Replacing int64
	Written                int64 // the last position of the log
}

// HasDeficit reports whether a disk lacks some of its shares.
func (s *State) HasDeficit() bool {
	return slices.ContainsFunc(s.Floors, func(f Floors) bool { return f.Deficit != NoDeficit })
}

// IsUncleanable reports whether a disk lacks the space to move the records that are still to be delivered.
func (s *State) IsUncleanable() bool {
	for i, l := range s.Limits {
		if s.Floors[i].Deficit == Uncleanable && l.owes(s.Load) {
			return true
		}
	}
	return false
}

// SetFloors derives the floors from the limits and the load. A measurement is settled if no append or change of a file
// has overlapped it, and all keys are read. Any other may count a record and its replacement as live, or
// miss freed space. It must not lower the room, because a false deficit would give the cleaner's
// share away. In a true one, the higher floors refuse appends, and so a settled measurement follows.
// During a step, even that may miss some bytes: the keys of the step's garbage are only estimated.
func (s *State) SetFloors(last *State, isSettled bool, mayMiss int64) {
	s.Floors = make([]Floors, 0, len(s.Limits))
	for _, l := range s.Limits {
		room := l.Room(s.Load)
		i := slices.IndexFunc(last.Limits, func(other Limit) bool { return other.OfDir == l.OfDir })
		switch {
		case i < 0: // a new limit has no earlier room
		case isSettled:
			room = min(max(room, last.Floors[i].Room), room+mayMiss)
		default:
			room = max(room, last.Floors[i].Room)
		}
		s.Floors = append(s.Floors, l.Floors(s.Load, room))
	}
}

// Complete derives the load, the floors and the plan from the limits and a survey.
func (s *State) Complete(cfg Config, survey *Survey, c Circumstances) {
	reach := survey.Reach(s.Usable)
	dirWantsSpace := slices.ContainsFunc(s.Limits, func(l Limit) bool { return l.OfDir && l.Free < l.Wanted })
	if c.FreesNothing && !dirWantsSpace { // copies would only take more of the disk
		reach = 0
	}
	survey.PeakKeyDensity = max(survey.PeakKeyDensity, c.keyDensity)
	hidden := survey.hiddenDebt(survey.FilesBefore(c.stepEnd), c.Borrowed)
	s.Load = survey.load(cfg, reach)
	s.Load.Debt += hidden
	s.Load.Gain += hidden
	if cfg.Keeps {
		s.Load.Debt += c.Replacement
		s.Load.Gain += min(c.Replacing, c.Replacement)
	}
	s.SetFloors(c.Last, c.IsSettled, hidden)

	s.Plan = s.thresholds(survey, c.Demands)
	s.Plan.ReadsKeys = s.Plan.Least > 0 && survey.Compacted
	s.Plan.Files = s.Plan.Stretch(survey, reach)
	staysFull := func(l Limit) bool { return l.Free+s.Load.Gain < l.Needed(s.Load) }
	s.Plan.MakesRoom = s.Plan.Files > 0 && !slices.ContainsFunc(s.Limits, staysFull)
	lacksFiles := s.Plan.Files == 0 && s.Plan.Least > 0 && cfg.Keeps
	last := survey.Files[len(survey.Files)-1]
	if lacksFiles && last.Base <= c.Written && survey.stretchToGain(s.Plan.Least, reach) > 0 {
		s.Plan.Rolls = last.Base
	}
}

// thresholds returns a plan with the gains that are worth cleaning and the budget of a step, each for the tightest limit.
func (s *State) thresholds(survey *Survey, d Demands) Plan {
	plan := Plan{due: math.MaxInt64, budget: maxStep, stalled: d.stalled}
	for i, f := range s.Floors {
		l := s.Limits[i]
		spare := l.Free - l.Reserved(s.Load)
		budget := l.Shares(s.Load).Cleaning - l.Unit()/2
		if !survey.Compacted { // a compaction follows the step, when its space is no longer set aside
			budget = max(budget, spare/2)
		}
		plan.budget = min(plan.budget, budget)
		plan.due = min(plan.due, max(gainPerRoom*(l.Free-l.Needed(s.Load)), f.Gain))
		appendsWait := l.Free < l.Needed(s.Load) || d.Refused > 0 && spare < d.Refused
		if appendsWait {
			plan.Least = min(cmp.Or(plan.Least, f.Gain), f.Gain)
		}
	}
	return plan
}

// Stretch returns how many of the oldest files, at most reach, are worth cleaning for space.
//
// While no append waits, copying must be cheap or soon necessary: at least half of the files' bytes are garbage,
// or cleaning them frees p.due. Once appends wait, less suffices: an eighth is garbage, cleaning frees p.Least,
// the files hold p.Least of tombstones that are due, or they precede the record of a stalled delivery.
func (p Plan) Stretch(s *Survey, reach int) int {
	reach = min(reach, len(s.Files)-1)
	if p.Least == 0 {
		return cmp.Or(s.StretchWithin(FourEighths, reach), s.stretchToGain(p.due, reach))
	}
	if n := s.StretchWithin(sevenEighths, reach); n > 0 {
		return n
	}
	return cmp.Or(s.stretchToGain(p.Least, reach), s.stretchOfTombstones(p.Least, reach), s.stretchBefore(p.stalled, reach))
}

// RefuseReaders reports the limit under which n further readers of a parent's lite topics would cause a deficit.
// No share covers any number of them. Small offsets always pass, so that they can help to drain a full disk.
// Readers that are holding the backlog already may take the room of the others, and exceed Config.MaxBytes.
func (s *State) RefuseReaders(parent string, n int, holding bool) (_ Shortage, refuses bool) {
	size := int64(n) * s.Load.Readers.ByParent[parent]
	for i, l := range s.Limits {
		if holding && l.OfDir || size <= l.Unit()/2 {
			continue
		}
		floor := l.Free + l.Missing(s.Load) + size
		if !holding { // the garbage may be theirs to keep
			floor += s.Load.Gain + s.Load.Consumed - s.Load.Readers.Spare
		}
		if l.Free < floor {
			return Shortage{Limit: i, Free: l.Free, Needed: floor}, true
		}
	}
	return Shortage{}, false
}
