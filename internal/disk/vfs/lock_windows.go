package vfs

import (
	"errors"
	"os"
	"syscall"
)

// Lock opens or creates a file for writing, and lets others, such as a backup, only read it. The
// lock ends when the file is closed or the process exits.
// It returns [ErrLocked] if the lock is held.
func Lock(path string) (*os.File, error) { return openExclusive(path, syscall.OPEN_ALWAYS) }

// LockExisting is Lock for a file that must exist.
func LockExisting(path string) (*os.File, error) { return openExclusive(path, syscall.OPEN_EXISTING) }

func openExclusive(path string, disposition uint32) (*os.File, error) {
	name, err := syscall.UTF16PtrFromString(path)
	if err != nil {
		return nil, &os.PathError{Op: "open", Path: path, Err: err}
	}
	h, err := syscall.CreateFile(name, syscall.GENERIC_READ|syscall.GENERIC_WRITE, syscall.FILE_SHARE_READ, nil,
		disposition, syscall.FILE_ATTRIBUTE_NORMAL, 0)
	if errors.Is(err, errorSharingViolation) {
		return nil, ErrLocked
	}
	if err != nil {
		return nil, &os.PathError{Op: "open", Path: path, Err: err}
	}
	return os.NewFile(uintptr(h), path), nil
}

// Unlock releases the lock and closes the file.
func Unlock(f *os.File) error { return f.Close() }

// SyncDir does nothing: Windows cannot sync a directory. A rename is written through instead.
func SyncDir(string) error { return nil }
