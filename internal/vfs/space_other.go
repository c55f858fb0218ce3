//go:build !darwin && !dragonfly && !freebsd && !linux && !windows

package vfs

import (
	"errors"
	"fmt"
	"syscall"
)

// DiskSpace is not known how to ask here, so nothing is refused for a lack of
// space before a write fails.
func DiskSpace(dir string) (free, total int64, _ error) {
	return 0, 0, fmt.Errorf("free bytes of %s: %w", dir, errors.ErrUnsupported)
}

// ErrNoSpace is what a full disk says.
const ErrNoSpace = syscall.ENOSPC

// IsDiskFull reports whether a write failed because there is no space for it.
func IsDiskFull(err error) bool {
	return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT)
}

// IsTooLarge reports whether a write failed because of a limit on the size of a
// file.
func IsTooLarge(err error) bool { return errors.Is(err, syscall.EFBIG) }
