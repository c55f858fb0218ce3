package vfs

import (
	"errors"
	"os"
	"syscall"
)

// errorSharingViolation is ERROR_SHARING_VIOLATION: somebody has the file open
// and does not share it.
const errorSharingViolation syscall.Errno = 32

// Lock opens path, making it when missing, in share mode 0: while it is
// open nobody else can open it. The lock ends when the file is closed, also by
// the end of the process. ErrLocked means that somebody else holds it.
func Lock(path string) (*os.File, error) { return openAlone(path, syscall.OPEN_ALWAYS) }

// LockExisting is Lock for a file that must be there.
func LockExisting(path string) (*os.File, error) { return openAlone(path, syscall.OPEN_EXISTING) }

func openAlone(path string, how uint32) (*os.File, error) {
	name, err := syscall.UTF16PtrFromString(path)
	if err != nil {
		return nil, &os.PathError{Op: "open", Path: path, Err: err}
	}
	h, err := syscall.CreateFile(name, syscall.GENERIC_READ|syscall.GENERIC_WRITE, 0, nil,
		how, syscall.FILE_ATTRIBUTE_NORMAL, 0)
	if errors.Is(err, errorSharingViolation) {
		return nil, ErrLocked
	}
	if err != nil {
		return nil, &os.PathError{Op: "open", Path: path, Err: err}
	}
	return os.NewFile(uintptr(h), path), nil
}

// Unlock lets the lock go.
func Unlock(f *os.File) error { return f.Close() }

// SyncDir does nothing: Windows has no fsync of folders; NTFS journals them.
func SyncDir(string) error { return nil }
