package vfs

import (
	"cmp"
	"errors"
	"io/fs"
	"os"

	"golang.org/x/sys/unix"
)

// syncFile makes the content and the size of a file durable, but not its times.
func syncFile(f *os.File) error {
	conn, err := f.SyscallConn()
	if err != nil {
		return err
	}
	failure := error(unix.EINTR)
	err = conn.Control(func(fd uintptr) {
		for failure == unix.EINTR {
			failure = unix.Fdatasync(int(fd))
		}
	})
	err = cmp.Or(err, failure)
	if err != nil {
		return &fs.PathError{Op: "sync", Path: f.Name(), Err: err}
	}
	return nil
}

// HasStableIDs reports whether a file keeps its [FileID] while it is open. FUSE and network
// file systems may give it another inode number at any lookup.
func HasStableIDs(path string) bool {
	var st unix.Statfs_t
	if unix.Statfs(path, &st) != nil {
		return false
	}
	switch uint32(st.Type) {
	case unix.EXT4_SUPER_MAGIC, unix.XFS_SUPER_MAGIC, unix.BTRFS_SUPER_MAGIC, unix.OVERLAYFS_SUPER_MAGIC, unix.TMPFS_MAGIC:
		return true
	}
	return false
}

// Identify returns the ID of the file at a path. Unlike os.Stat it reads no times. After such a read,
// Linux 6.13 and later give the next write a new time, which makes the next sync slower.
func Identify(path string) (FileID, error) {
	var st unix.Statx_t
	err := error(unix.EINTR)
	for err == unix.EINTR {
		err = unix.Statx(unix.AT_FDCWD, path, 0, unix.STATX_INO, &st)
	}
	if err != nil {
		return FileID{}, &fs.PathError{Op: "statx", Path: path, Err: err}
	}
	if st.Mask&unix.STATX_INO == 0 {
		return FileID{}, errors.ErrUnsupported
	}
	return FileID{device: unix.Mkdev(st.Dev_major, st.Dev_minor), inode: st.Ino}, nil
}
