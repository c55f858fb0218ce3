package ha

import (
	"errors"
	"fmt"
	"strings"
)

// ErrDiverged reports that a slave's log does not match its master's, and that truncating
// it cannot fix that.
var ErrDiverged = errors.New("the logs have diverged")

// ErrTooFarBehind reports that a slave needs records that its master has deleted. The slave
// can only discard its log and start again at the master's oldest record.
var ErrTooFarBehind = errors.New("the slave is too far behind")

// ErrBadEpochs reports an invalid epoch history: the numbers do not increase, or the
// positions decrease or lie outside the log.
var ErrBadEpochs = errors.New("invalid epoch history")

// Epoch is the part of a log that one master wrote. It ends just before the next epoch's
// First. The newest epoch ends at the end of the log.
type Epoch struct {
	Number int64 // increases with each election; 0 before the first
	// First is the position of the epoch's first record, which may not be written yet. For
	// the oldest epoch of a log it is the log's first position, because earlier records may
	// have been deleted.
	First int64
}

// Diverge returns the last position that a slave's log has in common with its master's. The
// slave truncates its log there and copies the rest from the master. If keep is 0, the
// slave keeps nothing and starts where the master's log starts. master and slave are the
// epoch histories, oldest first. masterFirst is the master's oldest position.
//
// Diverge looks for the newest epoch that starts at the same position in both histories.
// The logs match up to the point where that epoch ends in either of them. Retention may
// have deleted the start of a log's oldest epoch, so that epoch also matches one with the
// same number and an earlier start. If both logs start at position 1 and share no epoch, a
// slave with older epochs keeps nothing. Neither does one whose epochs are all older than the
// master's, and whose records begin no earlier.
//
// It returns these errors. The first two describe both logs.
//
//   - [ErrTooFarBehind] if the master has deleted the next record that the slave needs.
//   - [ErrDiverged] if the histories show no common part, or if the slave would lose its
//     whole log although no election has taken place.
//   - [ErrBadEpochs] if a history is invalid.
//
// Java: AutoSwitchHAClient.doTruncate, EpochFileCache.findConsistentPoint. Differs: a slave
// with records but no epoch is refused. RocketMQ accepts it without truncating.
func Diverge(master []Epoch, masterFirst, masterEnd int64, slave []Epoch, slaveEnd int64) (keep int64, err error) {
	if err := checkEpochs(master, masterFirst, masterEnd); err != nil {
		return 0, fmt.Errorf("ha: master: %w", err)
	}
	slaveFirst := int64(1)
	if len(slave) > 0 {
		slaveFirst = slave[0].First
	}
	if slaveEnd == 0 || slaveEnd < slaveFirst {
		return 0, nil // the slave has no records
	}
	refuse := func(reason error, why string) (int64, error) {
		return 0, fmt.Errorf("ha: slave at %d..%d (epochs %s), master at %d..%d (epochs %s): %s: %w",
			slaveFirst, slaveEnd, epochsText(slave), masterFirst, masterEnd, epochsText(master), why, reason)
	}
	if len(slave) == 0 {
		return refuse(ErrDiverged, "the slave's records have no epoch")
	}
	if err := checkEpochs(slave, slaveFirst, slaveEnd); err != nil {
		return 0, fmt.Errorf("ha: slave: %w", err)
	}
	keep, common := commonEnd(master, masterEnd, slave, slaveEnd)
	newestMaster, newestSlave := master[len(master)-1].Number, slave[len(slave)-1].Number
	switch {
	case common && keep < slaveFirst && newestMaster == 0:
		return refuse(ErrDiverged, "truncation would remove the slave's whole log")
	case common && keep < slaveFirst:
		return 0, nil
	case common && keep < masterFirst-1:
		return refuse(ErrTooFarBehind, fmt.Sprintf("the slave needs position %d, but the master's oldest is %d", keep+1, masterFirst))
	case common:
		return keep, nil
	case newestSlave < master[0].Number && slaveFirst >= masterFirst && masterFirst > 1:
		return 0, nil // at each of the slave's positions the master has a newer epoch, or nothing yet
	case newestSlave < master[0].Number && masterFirst > 1:
		return refuse(ErrTooFarBehind, "the master has deleted the records of the slave's epochs")
	case masterFirst == 1 && slaveFirst == 1 && newestSlave < newestMaster:
		return 0, nil // both logs are complete, and differ from the first record on
	}
	return refuse(ErrDiverged, "they have no epoch in common")
}

// commonEnd returns the end of the newest epoch that two histories share.
func commonEnd(master []Epoch, masterEnd int64, slave []Epoch, slaveEnd int64) (keep int64, found bool) {
	i, j := len(master)-1, len(slave)-1
	for i >= 0 && j >= 0 {
		m, s := master[i], slave[j]
		switch {
		case m.Number > s.Number:
			masterEnd = m.First - 1
			i--
		case m.Number < s.Number:
			slaveEnd = s.First - 1
			j--
		case sameBeginning(m.First, i == 0, s.First, j == 0):
			return min(masterEnd, slaveEnd), true
		default:
			masterEnd, slaveEnd = m.First-1, s.First-1
			i--
			j--
		}
	}
	return 0, false
}

// sameBeginning reports whether an epoch may have started at the same position in two logs.
// The oldest epoch of a log may have started before its First.
func sameBeginning(a int64, aOldest bool, b int64, bOldest bool) bool {
	switch {
	case a == b:
		return true
	case a > b:
		return aOldest
	}
	return bOldest
}

// checkEpochs returns an error unless list is a valid history for a log from first to end.
func checkEpochs(list []Epoch, first, end int64) error {
	if len(list) == 0 {
		return fmt.Errorf("%w: it is empty", ErrBadEpochs)
	}
	if first < 1 || end < first-1 {
		return fmt.Errorf("%w: the log begins at %d and ends at %d", ErrBadEpochs, first, end)
	}
	for k, e := range list {
		missesLogStart := k == 0 && e.First != first
		outOfOrder := k > 0 && e.First < list[k-1].First
		switch {
		case e.Number < 0 || k > 0 && e.Number <= list[k-1].Number:
			return fmt.Errorf("%w: epoch %d at entry %d of %s is negative or does not increase", ErrBadEpochs, e.Number, k+1, epochsText(list))
		case missesLogStart || outOfOrder || e.First > end+1:
			return fmt.Errorf("%w: epoch %d begins at %d in a log from %d to %d", ErrBadEpochs, e.Number, e.First, first, end)
		}
	}
	return nil
}

// epochsText formats a history for an error message. It omits the middle of a long one.
func epochsText(list []Epoch) string {
	const most = 8
	var b strings.Builder
	for k, e := range list {
		if len(list) > most && k == most/2 {
			fmt.Fprintf(&b, " ... (%d more)", len(list)-most)
		}
		if len(list) > most && k >= most/2 && k < len(list)-most/2 {
			continue
		}
		if k > 0 {
			b.WriteByte(' ')
		}
		fmt.Fprintf(&b, "%d@%d", e.Number, e.First)
	}
	if len(list) == 0 {
		return "none"
	}
	return b.String()
}

// GivenUp reports whether an unclean election allows a slave to truncate confirmed records.
// mine is the slave's epoch history, confirmed its confirmed position, and lossEpoch the
// epoch of the last unclean election.
//
// The result is true if the last confirmed record is from an epoch before lossEpoch, and
// lossEpoch is not above masterEpoch. Records confirmed since that election must be kept
// (rule 6).
func GivenUp(mine []Epoch, confirmed, lossEpoch, masterEpoch int64) bool {
	of := int64(0)
	for _, e := range mine {
		if e.First <= confirmed {
			of = e.Number
		}
	}
	return of < lossEpoch && lossEpoch <= masterEpoch
}
