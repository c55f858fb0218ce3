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

// DiskSpace measures the disk of a directory.
func DiskSpace(dir string) (s Space, _ error) {
	name, err := syscall.UTF16PtrFromString(dir)
	if err != nil {
		return Space{}, fmt.Errorf("free bytes of %s: %w", dir, err)
	}
	proc := syscall.NewLazyDLL("kernel32.dll").NewProc("GetDiskFreeSpaceExW")
	if ok, _, err := proc.Call(uintptr(unsafe.Pointer(name)), uintptr(unsafe.Pointer(&s.Free)), uintptr(unsafe.Pointer(&s.Total)), 0); ok == 0 {
		return Space{}, fmt.Errorf("free bytes of %s: %w", dir, err)
	}
	s.Used = s.Total - s.Free
	return s, nil
}

// ErrNoSpace is the error of a full disk.
const ErrNoSpace = errorDiskFull

// IsDiskFull reports whether a write failed for lack of space or quota.
func IsDiskFull(err error) bool {
	return errors.Is(err, errorDiskFull) || errors.Is(err, errorHandleDiskFull) || errors.Is(err, errorDiskQuota)
}

// IsTooLarge reports whether a write exceeded the limit on a file's size.
func IsTooLarge(err error) bool { return errors.Is(err, errorFileTooLarge) }
