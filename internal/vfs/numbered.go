package vfs

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
)

// Consume-queue extents and index files are series of numbered files. They are derived from
// the log, so the store removes those that no checkpoint lists.

// BlockSize is the size of a block of a numbered file, in bytes.
const BlockSize = 4096

// Stamp is a random value that distinguishes a file from an earlier one with the same name.
type Stamp [16]byte

// StampBlock returns the first block of a numbered file: magic 4, number 4, stamp 16 bytes, zeros.
func StampBlock(magic, number uint32, s Stamp) []byte {
	b := make([]byte, BlockSize)
	binary.BigEndian.PutUint32(b, magic)
	binary.BigEndian.PutUint32(b[4:], number)
	copy(b[8:], s[:])
	return b
}

// IsStamped reports whether a file begins with block and has at least size bytes.
func IsStamped(path string, block []byte, size int64) bool {
	head, err := ReadStart(path, BlockSize)
	if err != nil || string(head) != string(block) {
		return false
	}
	info, err := os.Stat(path)
	return err == nil && info.Size() >= size
}

// NumberedName returns the name of the file with a number.
func NumberedName(number uint32) string { return fmt.Sprintf("%010d", number) }

// parseNumberedName is the inverse of NumberedName.
func parseNumberedName(name string) (number uint32, ok bool) {
	n, err := strconv.ParseUint(name, 10, 32)
	return uint32(n), err == nil && NumberedName(uint32(n)) == name
}

// RemoveNumbered removes the numbered files in dir that are not in use.
func RemoveNumbered(disk FS, dir string, used func(number uint32) bool) error {
	entries, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	for _, entry := range entries {
		number, ok := parseNumberedName(entry.Name())
		if !ok || used(number) {
			continue
		}
		if err := disk.Remove(filepath.Join(dir, entry.Name())); err != nil {
			return err
		}
	}
	return nil
}

// ReadStart returns the first size bytes of a file, or all of a shorter file.
func ReadStart(path string, size int64) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close() // read-only, so nothing can be lost
	data := make([]byte, size)
	n, err := io.ReadFull(f, data)
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		err = nil
	}
	return data[:n], err
}
