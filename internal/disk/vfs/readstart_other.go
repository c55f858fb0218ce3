//go:build !unix

package vfs

import "os"

// readStart reports whether it has filled buf from the start of a file.
func readStart(path string, buf []byte) bool {
	f, err := os.Open(path)
	if err != nil {
		return false
	}
	defer f.Close()
	_, err = f.ReadAt(buf, 0)
	return err == nil
}
