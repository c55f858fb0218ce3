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

// Extents and index files are series of files with a number for a name. They are
// derived from the log: those that no checkpoint lists are removed.

// BlockSize is the size of a block of a numbered file, in bytes.
const BlockSize = 4096

// stamp tells one making of a file from another of the same name.
type Stamp [16]byte

// stampBlock is the first block of a file.
func StampBlock(magic, number uint32, s Stamp) []byte {
	b := make([]byte, BlockSize)
	binary.BigEndian.PutUint32(b, magic)
	binary.BigEndian.PutUint32(b[4:], number)
	copy(b[8:], s[:])
	return b
}

// isStamped reports whether a file begins with a block and has a size at least.
func IsStamped(path string, block []byte, size int64) bool {
	head, err := ReadStart(path, BlockSize)
	if err != nil || string(head) != string(block) {
		return false
	}
	info, err := os.Stat(path)
	return err == nil && info.Size() >= size
}

func NumberedName(number uint32) string { return fmt.Sprintf("%010d", number) }

// parseNumberedName is the reverse of numberedName.
func parseNumberedName(name string) (number uint32, ok bool) {
	n, err := strconv.ParseUint(name, 10, 32)
	return uint32(n), err == nil && NumberedName(uint32(n)) == name
}

// removeNumbered removes the files of a folder whose numbers are not in use.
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

// readStart reads the first size bytes of a file, or all when it is shorter.
func ReadStart(path string, size int64) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close() // only read
	data := make([]byte, size)
	n, err := io.ReadFull(f, data)
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		err = nil
	}
	return data[:n], err
}
