package datadir

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/pocketmq/pocketmq/internal/disk/vfs"
)

// LockName is the name of the lock file in a cluster's directory.
const LockName = "cluster.lock"

// A blocking file lock cannot be cancelled, so a start that waits tries again after these pauses.
const firstPause, maxPause = 2 * time.Millisecond, 50 * time.Millisecond

// Locks holds a cluster's directory and those of its brokers, from before the first server starts until
// the last has stopped. A broker that stops alone frees its directory, as its own process would.
// The zero value holds nothing. Safe for concurrent use.
type Locks struct {
	mu       sync.Mutex              // guards the fields below; held during file system calls
	root     *vfs.DirLock            // may be nil
	reserved map[string]*vfs.DirLock // by directory, for brokers that have yet to start
	keeping  bool                    // see Keep
	kept     []*vfs.DirLock
}

// Acquire locks root, unless that is "", and the directories of brokers. After an error it holds nothing.
//
// Clusters with different brokers have always been able to use one root, so that is only reported as shared.
// If onWait is not nil, Acquire tries until it has every lock or ctx ends, and calls onWait at the first refusal.
func (l *Locks) Acquire(ctx context.Context, root string, brokers []string, onWait func(refusal error)) (shared bool, err error) {
	wait := onWait != nil
	for pause := firstPause; ; pause = min(2*pause, maxPause) {
		shared, err = l.try(root, brokers, wait)
		if err == nil {
			return shared, nil
		}
		_ = l.Release() // the first error matters more
		if !wait || !errors.Is(err, vfs.ErrInUse) {
			return false, err
		}
		if pause == firstPause {
			onWait(err)
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return false, fmt.Errorf("%w; the wait has ended: %w", err, ctx.Err())
		}
	}
}

// try takes the locks that can refuse it before it creates a broker's directory.
func (l *Locks) try(root string, brokers []string, exclusive bool) (shared bool, _ error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	brokers = slices.Sorted(slices.Values(brokers))
	existing := slices.DeleteFunc(slices.Clone(brokers), vfs.IsMissing)
	if err := l.reserveLocked(existing); err != nil {
		return false, err
	}
	if exclusive && !l.takeRootLocked(root) {
		return false, fmt.Errorf("another cluster uses %s: %w", root, vfs.ErrInUse)
	}
	if err := l.reserveLocked(brokers); err != nil {
		return false, err
	}
	return !l.takeRootLocked(root), nil
}

func (l *Locks) reserveLocked(dirs []string) error {
	if l.reserved == nil {
		l.reserved = make(map[string]*vfs.DirLock)
	}
	for _, dir := range dirs {
		if l.reserved[dir] != nil {
			continue
		}
		lock, err := lockBroker(dir)
		if err != nil {
			return err
		}
		l.reserved[dir] = lock
	}
	return nil
}

// takeRootLocked returns false if another cluster has the lock. Where the file cannot be created, as in a
// read-only root or on a full disk, the locks of the brokers suffice.
func (l *Locks) takeRootLocked(root string) bool {
	if root == "" || l.root != nil {
		return true
	}
	err := vfs.Durable().MkdirAll(root, 0o750) // first, so that Undo removes only the file
	if err == nil {
		l.root, err = vfs.Durable().LockDir(root, LockName)
	}
	return !errors.Is(err, vfs.ErrInUse)
}

func lockBroker(dir string) (lock *vfs.DirLock, err error) {
	err = CheckComplete(filepath.Dir(dir))
	if err == nil {
		lock, err = vfs.Durable().LockDir(dir, vfs.LockName)
	}
	if err != nil {
		return nil, StartError{Dir: dir, Err: err}
	}
	return lock, nil
}

// Take returns the lock for a broker that starts, which must Return or Undo it.
func (l *Locks) Take(dir string) (*vfs.DirLock, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	lock := l.reserved[dir]
	if lock == nil {
		return lockBroker(dir)
	}
	delete(l.reserved, dir)
	return lock, nil
}

// Return takes the lock of a broker that has stopped. It may be nil.
func (l *Locks) Return(lock *vfs.DirLock) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.keeping {
		return lock.Unlock()
	}
	l.kept = append(l.kept, lock)
	return nil
}

// Keep precedes the stop of all servers. From now on, returned locks are held until Release.
func (l *Locks) Keep() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.keeping = true
}

// Release releases all locks. The root's goes first, so that the next owner of the brokers' finds it free.
func (l *Locks) Release() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	err := l.root.Undo()
	for _, lock := range l.reserved {
		err = errors.Join(err, lock.Undo())
	}
	for _, lock := range l.kept {
		err = errors.Join(err, lock.Unlock())
	}
	l.root = nil
	l.reserved = nil
	l.kept = nil
	l.keeping = false
	return err
}
