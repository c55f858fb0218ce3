package commitlog

import (
	"bytes"
	"errors"
	"io/fs"

	"github.com/pocketmq/pocketmq/internal/disk/vfs"
)

// The sync of an append must also save the file's size, which costs a second flush of the disk's cache. So a log
// whose callers wait for small writes keeps zeros after its last entry, and the WAL overwrites them.
//
// Invariant: only the last file has zeros, and only until it is closed. A crash or a fence leaves them, and
// recovery removes them before the WAL opens the file, because the WAL would read them as empty entries.
const (
	maxZeros = 256 << 10 // bytes
	// zerosPerFile limits the zeros to this part of a file, and so to a 256th of a store's size limit.
	zerosPerFile = 16
	// minWritesPerZeros is the number of writes that zeros must hold to be worth writing each byte twice.
	minWritesPerZeros = 8
)

// zeros is never modified.
var zeros [maxZeros]byte

// noteWrite keeps largeExcess, which is positive while most recent bytes have come in writes that are too large for
// zeros. Its limit lets small writes regain their zeros soon.
func (c *Log) noteWrite(size int64) {
	if size*minWritesPerZeros > c.fullZeros() {
		c.largeExcess = min(c.largeExcess+size, maxZeros)
	} else {
		c.largeExcess = max(c.largeExcess-size, 0)
	}
}

// fullZeros returns how many zeros a large log gets at once.
func (c *Log) fullZeros() int64 { return min(maxZeros, c.FileSize/zerosPerFile) }

// WriteZerosAhead writes new zeros if the last Commit has used them up. They at most double a small log. Only the
// leader calls it.
func (c *Log) WriteZerosAhead() {
	f := c.active
	size := f.size.Load()
	isIdentified := f.id != vfs.FileID{} // checkPath cannot tell a copy with zeros by its size
	if size < f.zerosEnd || !isIdentified || c.largeExcess > 0 {
		return
	}
	length := min(c.fullZeros(), c.Size())
	end := min(size+length, c.FileSize) // so that a full file has none
	end -= end % vfs.BlockSize
	if end <= size {
		return
	}
	f.zerosEnd = end
	_ = c.Disk.WriteAt(f.rw, zeros[:end-size], size) // without them, syncs are only slower
}

func (f *File) hasZeros() bool { return f != nil && f.zerosEnd > f.size.Load() }

// sealZeros durably removes the zeros of the last file, before another file follows it.
func (c *Log) sealZeros() error {
	f := c.active
	if !f.hasZeros() {
		return nil
	}
	// A failed sync is reported once per handle, and the flusher must see it too. So this opens another.
	err := TruncateFile(c.Disk, f.Path, f.size.Load())
	if err == nil {
		f.zerosEnd = 0
	}
	return err
}

// RemoveZeros truncates the last file to its entries. Closing the file syncs that.
func (c *Log) RemoveZeros() error {
	f := c.active
	if !f.hasZeros() || f.rw == nil {
		return nil
	}
	return c.Disk.Truncate(f.rw, f.size.Load())
}

// RestoreZeros completes a simulated power failure, which has truncated the last file to its synced entries. A real
// one leaves zeros in place of the others.
func (c *Log) RestoreZeros() error {
	f := c.active
	if !f.hasZeros() {
		return nil
	}
	err := TruncateFile(vfs.Volatile(), f.Path, f.zerosEnd)
	if errors.Is(err, fs.ErrNotExist) { // its name was not synced
		return nil
	}
	return err
}

// IsZeros reports whether a part of a file holds nothing but zeros. An empty part does.
func IsZeros(part []byte) bool { return bytes.Count(part, zeros[:1]) == len(part) }
