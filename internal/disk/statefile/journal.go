package statefile

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/pocketmq/pocketmq/internal/disk/vfs"
)

const (
	// minJournaled is the default of Journaled.MinSize.
	minJournaled = 16 << 10
	// maxChangeShare: a change larger than this part of the file is not worth a record.
	maxChangeShare = 8
	// A journal may take this part of a large file's size. Nothing admits its growth on a
	// full disk, so it must stay within the room that a broker keeps for delivery.
	maxJournalShare = 16
)

// ErrJournalDamaged is the ErrDamaged of a journal of which no copy has all changes.
var ErrJournalDamaged = fmt.Errorf("%w: journal", ErrDamaged)

// Journaled is a state file whose changes are appended to a journal once the file is
// large, so that a change costs its own size. The journal is kept twice, and the backup
// equals the file while there is one, so corruption of any one file loses no journaled change.
// Safe for concurrent use; one per path and process.
type Journaled struct {
	// MinSize is the size below which the file is rewritten for every change. Set it
	// before the first Commit.
	MinSize int

	file *File // its turn guards the rest

	// base identifies the content of the file. It is nil if the next change must rewrite
	// the file: after Load, after an error, and while the file is small.
	base          []byte
	size          int  // of the file's content
	appendedBytes int  // bytes of the changes since the file was written
	backedUp      bool // the backup equals the file
	exists        bool // a journal may be on the disk

	corruptCopies []string // found by the last Load
}

// NewJournaled is New for a file with a journal. disk may be nil. Call Load first.
func NewJournaled(path string, nosync bool, disk *vfs.FS) *Journaled {
	return &Journaled{MinSize: minJournaled, file: Options{File: path, NoSync: nosync, Disk: disk}.Open()}
}

func (j *Journaled) copies() [2]string {
	return [2]string{j.file.path + ".journal", j.file.path + ".journal.bak"}
}

// Load is File.Load, and also returns the changes committed since, in order. A journal
// that belongs to other content is obsolete and ignored. The error may also be
// ErrJournalDamaged.
func (j *Journaled) Load() (data []byte, changes [][]byte, found bool, err error) {
	if data, found, err = j.file.Load(); err != nil {
		return nil, nil, false, err
	}
	j.file.turn.Lock()
	defer j.file.turn.Unlock()
	j.base = nil
	j.exists = false
	j.corruptCopies = nil
	var copies []journalCopy
	paths := j.copies()
	for _, path := range paths {
		raw, err := vfs.ReadFile(path)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return nil, nil, false, fmt.Errorf("state file %s: read its journal: %w", j.file.path, err)
		}
		j.exists = true
		c := decodeJournal(raw)
		copies = append(copies, c)
		if c.corrupt() {
			j.corruptCopies = append(j.corruptCopies, path)
		}
	}
	if !found {
		return nil, nil, false, nil
	}
	changes, ok := changesOf(baseOf(data), copies)
	if !ok {
		return nil, nil, false, fmt.Errorf("%w %s and its copy %s are both corrupt or missing; %s", ErrJournalDamaged, paths[0], paths[1], j.JournalRemedy())
	}
	return data, changes, true, nil
}

// Damaged is File.Damaged.
func (j *Journaled) Damaged() error { return j.file.Damaged() }

// CorruptCopies returns the corrupt files of the journal that the last Load did without.
func (j *Journaled) CorruptCopies() []string {
	j.file.turn.Lock()
	defer j.file.turn.Unlock()
	return j.corruptCopies
}

// JournalRemedy says what to do after ErrJournalDamaged. The file has to go as well: alone
// it would pass for the latest version, whereas the use of its backup is reported by Damaged.
func (j *Journaled) JournalRemedy() string {
	name := filepath.Base(j.file.path)
	return fmt.Sprintf("restore both from a copy, or move both and %s away to start from %s.bak, without the latest changes", name, name)
}

// Commit saves a change with the guarantees of File.Save. It calls change for its record,
// which must not contain a newline, or whole for the complete content including the
// change, or both in that order. After an error the next Commit calls whole.
func (j *Journaled) Commit(change, whole func() []byte) error {
	j.file.turn.Lock()
	defer j.file.turn.Unlock()
	if j.base != nil {
		c := change()
		isSmall := len(c) <= j.size/maxChangeShare
		fitsJournal := j.appendedBytes+len(c) <= j.journalLimitLocked()
		// The rewrite replaces a journal that could not be extended, or fails likewise.
		if isSmall && fitsJournal && j.appendLocked(c) == nil {
			return nil
		}
	}
	return j.rewriteLocked(whole())
}

// journalLimitLocked returns the bytes of changes above which the file is rewritten.
func (j *Journaled) journalLimitLocked() int {
	return max(j.size/maxJournalShare, min(j.size, minJournaled))
}

// Compact replaces the file and its journal, if it has one, by the complete content.
func (j *Journaled) Compact(whole func() []byte) error {
	j.file.turn.Lock()
	defer j.file.turn.Unlock()
	if !j.exists {
		return nil
	}
	return j.rewriteLocked(whole())
}

// Shrink is Compact that also renews the backup, which may be of a much larger version.
func (j *Journaled) Shrink(whole func() []byte) error {
	if err := j.Compact(whole); err != nil {
		return err
	}
	if _, err := os.Stat(j.file.backup()); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return j.BackUp()
}

// rewriteLocked removes the journal last: until then the former backup needs it.
func (j *Journaled) rewriteLocked(data []byte) error {
	j.base, j.backedUp = nil, false
	steps := j.file.stepsLocked(data)
	if j.exists {
		steps = append(steps, step{"renew its backup", j.backUpLocked}, step{"remove its journal", j.removeLocked})
	}
	if err := j.file.run(steps); err != nil {
		return err
	}
	j.size, j.appendedBytes = len(data), 0
	if j.size >= j.MinSize {
		j.base = baseOf(data)
	}
	return nil
}

// BackUp makes the backup as new as the file, which must exist.
func (j *Journaled) BackUp() error {
	j.file.turn.Lock()
	defer j.file.turn.Unlock()
	if j.backedUp {
		return nil
	}
	return j.backUpLocked()
}

// backUpLocked makes the backup a separate copy of the file.
func (j *Journaled) backUpLocked() error {
	f := j.file
	data, err := Read(f.path)
	if err != nil {
		return err
	}
	if err := f.write(f.backup()+".tmp", data); err != nil {
		return err
	}
	if err := f.disk.Replace(f.backup()+".tmp", f.backup()); err != nil {
		return err
	}
	err = j.file.syncDir()
	j.backedUp = err == nil
	return err
}

func (j *Journaled) removeLocked() error {
	paths := j.copies()
	if err := errors.Join(j.file.disk.Unlink(paths[0]), j.file.disk.Unlink(paths[1]), j.file.syncDir()); err != nil {
		return err
	}
	j.exists = false
	return nil
}

func (j *Journaled) appendLocked(change []byte) error {
	if !j.exists {
		if err := j.startLocked(); err != nil {
			return err
		}
	}
	record := appendRecord(nil, change)
	for _, path := range j.copies() { // one after the other, so a crash tears at most one
		if err := j.file.disk.AppendFile(path, record); err != nil {
			return err
		}
	}
	j.appendedBytes += len(record)
	return nil
}

// startLocked creates a journal without changes. No copy ever lacks its first record.
func (j *Journaled) startLocked() error {
	if !j.backedUp {
		if err := j.backUpLocked(); err != nil {
			return err
		}
	}
	j.exists = true
	tmp := j.file.path + ".tmp"
	for _, path := range j.copies() {
		if err := j.file.disk.WriteFile(tmp, appendRecord(nil, j.base), fileMode); err != nil {
			return err
		}
		if err := j.file.disk.Replace(tmp, path); err != nil {
			return err
		}
	}
	return j.file.syncDir()
}
