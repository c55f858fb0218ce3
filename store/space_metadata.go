package store

import (
	"os"
	"path/filepath"
	"strings"
)

// The owner's files share the disk with the log. See docs/internals/space.md, "Metadata".

// configState describes the owner's files. Two states differ if a file was written in between.
type configState struct {
	bytes     int64 // without temporary
	temporary int64 // bytes of the files that are about to replace others
	modified  int64 // the latest change, in Unix nanoseconds
}

func (g *diskGuard) readConfigState() (c configState) {
	entries, _ := os.ReadDir(filepath.Join(g.cfg.Dir, configName)) // the owner may have none
	for _, e := range entries {
		info, err := e.Info()
		if err != nil { // it was renamed meanwhile
			continue
		}
		c.modified = max(c.modified, info.ModTime().UnixNano())
		if strings.HasSuffix(e.Name(), ".tmp") {
			c.temporary += info.Size()
		} else {
			c.bytes += info.Size()
		}
	}
	return c
}

// metadataGrowth is the admitted growth of the owner's files and of the reserve that no measurement has seen, in bytes.
type metadataGrowth struct {
	unseen   int64
	measured int64 // the part of unseen that precedes the running measurement
}

// AdmitMetadata checks that the disk keeps the room for delivery if the owner's files
// grow by some bytes. It does not block. Small files may always grow, so that a new consumer can drain
// a full disk. Config.MaxBytes refuses no growth. Errors: [ErrDiskFull].
func (s *Store) AdmitMetadata(bytes int64) error {
	measures, err := s.guard.ledger.admitMetadata(bytes)
	switch {
	case err != nil:
		s.guard.noteRefusal(ForOutcome)
	case measures:
		s.signals.wakeJanitor()
	}
	return err
}

// admitMetadata also reports whether a measurement is due.
func (l *ledger) admitMetadata(size int64) (measures bool, _ error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	state := l.stateLocked()
	ld, unseen := state.load, l.mu.metadata.unseen+size
	appended := l.unseenLocked()
	for _, lim := range state.limits {
		measures = measures || unseen > lim.unit()/4
		isSmall := state.metadataBytes+ld.readers.pending+unseen < lim.unit()
		if lim.ofDir || isSmall {
			continue
		}
		afterCleaning := lim.free + lim.missing(ld) - lim.unit()/2
		floor := unseen + appended.bytes + appended.later + max(afterCleaning, ld.debt+lim.shares(ld).cleaning)
		if lim.free < floor {
			return false, l.refusalOf(lim, lim.free, floor, state.used)
		}
	}
	l.mu.metadata.unseen = unseen
	return measures, nil
}

// takeRoom admits as much of some growth as sends could take. Before the first measurement that is none.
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
	l.mu.metadata.unseen += taken
	return taken
}

// hasUnseenMetadata reports whether the owner's files must be measured before the next measurement.
func (l *ledger) hasUnseenMetadata() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.mu.metadata.unseen > l.mu.metadata.measured
}
