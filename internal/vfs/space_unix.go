//go:build darwin || dragonfly || freebsd || linux

package vfs

import (
	"errors"
	"fmt"
	"syscall"
)

// DiskSpace returns the bytes available to an ordinary user on the disk of a directory, and the
// size of that disk.
func DiskSpace(dir string) (free, total int64, _ error) {
	var st syscall.Statfs_t
	for {
		err := syscall.Statfs(dir, &st)
		if errors.Is(err, syscall.EINTR) {
			continue
		}
		if err != nil {
			return 0, 0, fmt.Errorf("free bytes of %s: %w", dir, err)
		}
		return int64(st.Bavail) * int64(st.Bsize), int64(st.Blocks) * int64(st.Bsize), nil
	}
}

// ErrNoSpace is the error of a full disk.
const ErrNoSpace = syscall.ENOSPC

// IsDiskFull reports whether a write failed for lack of space or quota.
func IsDiskFull(err error) bool {
	return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT)
}

// IsTooLarge reports whether a write exceeded the limit on a file's size.
func IsTooLarge(err error) bool { return errors.Is(err, syscall.EFBIG) }
