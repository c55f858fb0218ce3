package vfs

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"
)

// LockName is the name of the lock file in a broker's directory.
const LockName = "LOCK"

// ownerID is the content of a lock file: random text and a newline.
type ownerID [27]byte

// DirLock is the lock of a directory. Some file systems grant a lock twice, so its holder
// also writes an owner ID into the file. Claim is safe for concurrent use.
type DirLock struct {
	file            *os.File
	syncFile        func(*os.File) error
	newDir, newFile bool // LockDir has created them

	written sync.Once
	id      ownerID
	lost    atomic.Bool
}

// LockDir creates a directory if it is missing, and locks the named file in it without waiting.
// It returns [ErrInUse] if the lock is held.
func (d FS) LockDir(dir, name string) (*DirLock, error) {
	path := filepath.Join(dir, name)
	l := &DirLock{syncFile: d.SyncFile, newDir: IsMissing(dir), newFile: IsMissing(path)}
	err := d.MkdirAll(filepath.Clean(dir), 0o750)
	if err != nil {
		return nil, fmt.Errorf("store: create directory %s: %w", dir, err)
	}
	l.file, err = Lock(path)
	if err == nil && !isAtItsPath(l.file) { // its last holder has removed it
		_ = l.Unlock() // it guards nothing
		l.file, err = Lock(path)
	}
	if errors.Is(err, ErrLocked) {
		return nil, fmt.Errorf("store: directory %s is in use by another open store; close that store or choose another directory: %w", dir, ErrInUse)
	}
	if err != nil {
		return nil, fmt.Errorf("store: lock directory %s: %w", dir, err)
	}
	if l.newDir { // another process may have used it since the check
		entries, _ := os.ReadDir(dir) // an unreadable one is not new
		l.newDir = len(entries) == 1
	}
	return l, nil
}

// Claim writes a new owner ID at its first call. It returns [ErrInUse] once another owner has replaced that.
func (l *DirLock) Claim() error {
	l.written.Do(func() {
		copy(l.id[:], rand.Text())
		l.id[len(l.id)-1] = '\n'
		if _, err := l.file.WriteAt(l.id[:], 0); err != nil { // a full disk must still open
			l.id, _ = l.readID()
		}
		_ = l.syncFile(l.file) // only for other hosts: an NFS client may hold an unsynced write back
	})
	id, found := l.readID()
	if found && id != l.id {
		l.lost.Store(true)
	}
	if l.lost.Load() {
		return fmt.Errorf("%w: another process has opened it despite the lock %s, so this one writes no more; "+
			"stop one of them, and use a file system with working locks, such as a named Docker volume", ErrInUse, l.file.Name())
	}
	return nil
}

// readID opens the path again, because the file may have been replaced. An error shows no other owner.
func (l *DirLock) readID() (id ownerID, found bool) {
	found = readStart(l.file.Name(), id[:])
	return id, found
}

// Unlock releases the lock. A nil DirLock holds none.
func (l *DirLock) Unlock() error {
	if l == nil {
		return nil
	}
	return Unlock(l.file)
}

// Undo is Unlock, and removes the lock file or the whole directory if LockDir has created it.
func (l *DirLock) Undo() error {
	if l == nil || !l.newFile || l.lost.Load() {
		return l.Unlock()
	}
	path := l.file.Name()
	if l.newDir {
		dir := filepath.Dir(path)
		defer os.Remove(dir) // fails if the next owner has arrived
		if err := RemoveContent(dir, filepath.Base(path)); err != nil {
			return errors.Join(err, l.Unlock())
		}
	}
	if os.Remove(path) != nil {
		defer os.Remove(path) // Windows removes no locked file
	}
	return l.Unlock()
}

func isAtItsPath(f *os.File) bool {
	own, ownErr := f.Stat()
	found, err := os.Stat(f.Name())
	return ownErr == nil && err == nil && os.SameFile(own, found)
}

// IsMissing reports whether a path is known not to exist.
func IsMissing(path string) bool {
	_, err := os.Lstat(path)
	return errors.Is(err, fs.ErrNotExist)
}

// RemoveContent removes all entries of a directory except one.
func RemoveContent(dir, except string) error {
	entries, err := os.ReadDir(dir)
	for _, e := range entries {
		if e.Name() != except {
			err = errors.Join(err, RemoveAll(filepath.Join(dir, e.Name())))
		}
	}
	return err
}

// ownerValid is how long a check of the owner counts for writes. A second owner needs longer to start.
const ownerValid = time.Millisecond

// Owner tells whether the process still owns a directory. A nil Owner always does. Safe for concurrent use.
type Owner struct {
	claim      func() error
	began      time.Time
	validUntil atomic.Int64 // a time.Duration since began
}

// NewOwner returns an Owner for a function like [DirLock.Claim].
func NewOwner(claim func() error) *Owner { return &Owner{claim: claim, began: time.Now()} }

// Check reads the owner ID.
func (o *Owner) Check() error {
	if o == nil {
		return nil
	}
	until := time.Since(o.began) + ownerValid
	err := o.claim()
	if err != nil {
		until = 0
	}
	o.validUntil.Store(int64(until))
	return err
}

// BeforeWrite is Check, unless one has just passed.
func (o *Owner) BeforeWrite() error {
	if o == nil || int64(time.Since(o.began)) < o.validUntil.Load() {
		return nil
	}
	return o.Check()
}
