//go:build !windows

package vfs

import "os"

func rename(from, to string) error { return os.Rename(from, to) }

// OpenFile is os.OpenFile.
func OpenFile(path string, flags int, perm os.FileMode) (*os.File, error) {
	return os.OpenFile(path, flags, perm)
}
