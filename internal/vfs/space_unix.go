//go:build darwin || dragonfly || freebsd || linux

package vfs

import (
	"errors"
	"fmt"
	"syscall"
)

// diskSpace returns the bytes that an ordinary user may still write to the disk of a
// directory, and the disk's size.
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

// errNoSpace is what a full disk says.
const ErrNoSpace = syscall.ENOSPC

// isDiskFull reports whether a write failed because there is no space for it.
func IsDiskFull(err error) bool {
	return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT)
}

// isTooLarge reports whether a write failed because of a limit on the size of a
// file.
func IsTooLarge(err error) bool { return errors.Is(err, syscall.EFBIG) }
