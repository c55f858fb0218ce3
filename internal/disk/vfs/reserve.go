package vfs

import (
	"math/rand/v2"
	"os"
	"sync"
)

// Reserve is disk space that a file holds back for the writes that free a full disk. The file has
// no content and is never synced. After an error it is smaller, and the next Resize tries again.
// Safe for concurrent use.
type Reserve struct {
	path   string // "" = the space exists only for faults
	faults *Faults

	mu               sync.Mutex // guards the rest; taken before the lock of faults
	size, held, lent int64      // bytes wanted, in the file, and given to the borrowers
	borrowers        int
	closed           bool
}

// NewReserve returns the reserve in a file, which it does not create yet. Without a path it holds
// size bytes of a simulated full disk only.
func NewReserve(path string, size int64, faults *Faults) *Reserve {
	r := &Reserve{path: path, faults: faults, size: size}
	if path == "" {
		r.held = size
	} else if info, err := os.Stat(path); err == nil {
		r.held = info.Size()
	}
	return r
}

// Resize raises the size of the reserve to at least size bytes, and fills it as far as the disk allows.
// It shrinks the reserve only to less than half, so that a varying size causes few writes. 0 keeps the size.
func (r *Reserve) Resize(size int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.size = max(r.size, size)
	isOversized := size > 0 && 2*size < max(r.size, r.held)
	if isOversized {
		r.shrinkLocked(size)
	}
	r.fillLocked()
}

// Shrink lowers the size of the reserve to at most size bytes, unless it is lent.
func (r *Reserve) Shrink(size int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.shrinkLocked(min(size, r.size))
}

func (r *Reserve) shrinkLocked(size int64) {
	if r.borrowers == 0 {
		r.size = size
		r.truncateLocked(size)
	}
}

// Lend frees all but keep bytes until every borrower has called its giveBack.
func (r *Reserve) Lend(keep int64) (giveBack func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.borrowers++
	r.lent += r.truncateLocked(keep)
	return func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.borrowers--
		r.fillLocked()
	}
}

// Size returns the bytes that the reserve holds, or will hold once the disk allows.
func (r *Reserve) Size() int64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return max(r.size, r.held)
}

// Lent returns the bytes that Lend has freed for the current borrowers.
func (r *Reserve) Lent() int64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.lent
}

// Close ends all changes of the file.
func (r *Reserve) Close() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.closed = true
}

func (r *Reserve) truncateLocked(keep int64) (freed int64) {
	if r.held <= keep || r.closed {
		return 0
	}
	if r.path != "" && os.Truncate(r.path, keep) != nil {
		return 0
	}
	freed, r.held = r.held-keep, keep
	r.faults.Freed(freed)
	return freed
}

func (r *Reserve) fillLocked() {
	if r.borrowers > 0 || r.closed {
		return
	}
	r.lent = 0
	n := r.faults.take(max(r.size-r.held, 0))
	if r.path == "" || n == 0 {
		r.held += n
		return
	}
	f, err := os.OpenFile(r.path, os.O_WRONLY|os.O_CREATE, 0o640)
	if err != nil {
		return
	}
	defer f.Close() // the content does not matter

	data, noise := make([]byte, min(n, 32<<10)), rand.NewChaCha8([32]byte{}) // a file system may compress zeros
	for end := r.held + n; r.held < end && err == nil; {
		_, _ = noise.Read(data) // it never fails
		_, err = f.WriteAt(data[:min(int64(len(data)), end-r.held)], r.held)
		info, statErr := f.Stat() // a failed write may have added a part
		if statErr != nil {
			return
		}
		r.held = info.Size()
	}
}
