package vfs

import (
	"os"
	"sync"
)

// MaxHandles is the number of files that stay open for reading.
const MaxHandles = 16

// Handles keeps the most recently read files open. The zero value is ready for concurrent use.
type Handles struct {
	// mu guards all fields, including those of the handles. It is held while a
	// file is opened or closed.
	mu      sync.Mutex
	open    []*Handle // most recently used last
	closing int       // dropped handles that are still in use
	closed  bool
}

// Handle is a file that is open for reading.
type Handle struct {
	*os.File
	path    string
	users   int
	dropped bool // no longer in the list: the last user closes it
}

// Acquire opens a file, or returns its open handle. The caller must Release it. After Close it
// returns [ErrClosed].
func (h *Handles) Acquire(path string) (f *Handle, err error) {
	err = Retry(func() error {
		f, err = h.acquire(path)
		return err
	})
	return f, err
}

func (h *Handles) acquire(path string) (*Handle, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.closed {
		return nil, ErrClosed
	}
	for i := len(h.open) - 1; i >= 0; i-- {
		if f := h.open[i]; f.path == path {
			copy(h.open[i:], h.open[i+1:])
			h.open[len(h.open)-1] = f
			f.users++
			return f, nil
		}
	}
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	if len(h.open) >= MaxHandles {
		h.dropLocked(0)
	}
	f := &Handle{File: file, path: path, users: 1}
	h.open = append(h.open, f)
	return f, nil
}

// Release ends one use of a handle.
func (h *Handles) Release(f *Handle) {
	h.mu.Lock()
	defer h.mu.Unlock()
	f.users--
	if f.users == 0 && f.dropped {
		h.closing--
		_ = f.Close() // read-only, so nothing can be lost
	}
}

func (h *Handles) dropLocked(i int) {
	f := h.open[i]
	h.open = append(h.open[:i], h.open[i+1:]...)
	f.dropped = true
	if f.users > 0 {
		h.closing++
		return
	}
	_ = f.Close() // read-only, so nothing can be lost
}

// evict closes a file. If it is in use, its last user closes it.
func (h *Handles) evict(path string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for i, f := range h.open {
		if f.path == path {
			h.dropLocked(i)
			return
		}
	}
}

// Remove removes path, which is file or a directory that contains it. It closes the handle of
// file first: Windows cannot remove an open file, and other systems would not free its space.
func (h *Handles) Remove(disk FS, file, path string) error {
	h.evict(file)
	err := disk.Remove(path)
	h.evict(file) // a reader may have opened it meanwhile
	return err
}

// MayHoldRemoved reports whether a reader may still keep the space of a removed file.
func (h *Handles) MayHoldRemoved() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.closing > 0
}

// Close closes the unused files. Each of the others is closed by its last user.
func (h *Handles) Close() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.closed = true
	for len(h.open) > 0 {
		h.dropLocked(0)
	}
}
