//go:build unix

package vfs

import "syscall"

// readStart reports whether it has filled buf from the start of a file. It follows each fsync of the
// log, where the further system calls of os.Open would slow sends.
func readStart(path string, buf []byte) bool {
	fd, err := -1, error(syscall.EINTR)
	for err == syscall.EINTR {
		fd, err = syscall.Open(path, syscall.O_RDONLY|syscall.O_CLOEXEC, 0)
	}
	if err != nil {
		return false
	}
	defer syscall.Close(fd)
	for {
		n, err := syscall.Read(fd, buf)
		if err != syscall.EINTR {
			return n == len(buf)
		}
	}
}
