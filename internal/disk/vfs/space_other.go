//go:build !darwin && !dragonfly && !freebsd && !linux && !windows

package vfs

import (
	"errors"
	"fmt"
	"syscall"
)

// DiskSpace is not supported on this system, so a full disk is noticed only when a write fails.
func DiskSpace(dir string) (Space, error) {
	return Space{}, fmt.Errorf("free bytes of %s: %w", dir, errors.ErrUnsupported)
}

// ErrNoSpace is the error of a full disk.
const ErrNoSpace = syscall.ENOSPC

// IsDiskFull reports whether a write failed for lack of space or quota.
func IsDiskFull(err error) bool {
	return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT)
}

// IsTooLarge reports whether a write exceeded the limit on a file's size.
func IsTooLarge(err error) bool { return errors.Is(err, syscall.EFBIG) }
