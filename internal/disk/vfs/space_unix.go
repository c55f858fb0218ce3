//go:build darwin || dragonfly || freebsd || linux

package vfs

import (
	"errors"
	"fmt"
	"syscall"
)

// DiskSpace measures the disk of a directory.
func DiskSpace(dir string) (Space, error) {
	var st syscall.Statfs_t
	for {
		err := syscall.Statfs(dir, &st)
		if errors.Is(err, syscall.EINTR) {
			continue
		}
		if err != nil {
			return Space{}, fmt.Errorf("free bytes of %s: %w", dir, err)
		}
		return spaceOf(&st), nil
	}
}

func spaceOf(st *syscall.Statfs_t) Space {
	size := blockSize(st)
	return Space{Total: int64(st.Blocks) * size, Used: (int64(st.Blocks) - int64(st.Bfree)) * size, Free: int64(st.Bavail) * size}
}

// ErrNoSpace is the error of a full disk.
const ErrNoSpace = syscall.ENOSPC

// IsDiskFull reports whether a write failed for lack of space or quota.
func IsDiskFull(err error) bool {
	return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT)
}

// IsTooLarge reports whether a write exceeded the limit on a file's size.
func IsTooLarge(err error) bool { return errors.Is(err, syscall.EFBIG) }
