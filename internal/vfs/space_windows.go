package vfs

import (
	"errors"
	"fmt"
	"syscall"
	"unsafe"
)

const (
	errorHandleDiskFull syscall.Errno = 39   // ERROR_HANDLE_DISK_FULL
	errorDiskFull       syscall.Errno = 112  // ERROR_DISK_FULL
	errorFileTooLarge   syscall.Errno = 223  // ERROR_FILE_TOO_LARGE
	errorDiskQuota      syscall.Errno = 1295 // ERROR_DISK_QUOTA_EXCEEDED
)

// DiskSpace returns the bytes available to an ordinary user on the disk of a directory, and the
// size of that disk.
func DiskSpace(dir string) (free, total int64, _ error) {
	name, err := syscall.UTF16PtrFromString(dir)
	if err != nil {
		return 0, 0, fmt.Errorf("free bytes of %s: %w", dir, err)
	}
	proc := syscall.NewLazyDLL("kernel32.dll").NewProc("GetDiskFreeSpaceExW")
	if ok, _, err := proc.Call(uintptr(unsafe.Pointer(name)), uintptr(unsafe.Pointer(&free)), uintptr(unsafe.Pointer(&total)), 0); ok == 0 {
		return 0, 0, fmt.Errorf("free bytes of %s: %w", dir, err)
	}
	return free, total, nil
}

// ErrNoSpace is the error of a full disk.
const ErrNoSpace = errorDiskFull

// IsDiskFull reports whether a write failed for lack of space or quota.
func IsDiskFull(err error) bool {
	return errors.Is(err, errorDiskFull) || errors.Is(err, errorHandleDiskFull) || errors.Is(err, errorDiskQuota)
}

// IsTooLarge reports whether a write exceeded the limit on a file's size.
func IsTooLarge(err error) bool { return errors.Is(err, errorFileTooLarge) }
