package consumequeue

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"math"
	"path/filepath"
	"sync/atomic"

	"github.com/pocketmq/pocketmq/internal/disk/vfs"
)

const (
	blockSize   = vfs.BlockSize
	BlockHeader = blockSize - UnitBytes // queue id 4, base offset 8, CRC 4 bytes
	// ExtentBlocks is the number of blocks in an extent file of 64 MiB. The first holds the file's stamp.
	ExtentBlocks = 16384
	// From lastRolledBlock on, files grow to their full size, so that the block numbers last.
	lastRolledBlock = math.MaxUint32 / 16 * 15
	// chunkBytes is how much is collected before it is written.
	chunkBytes  = 64 << 10
	extentMagic = 0x504D5145 // "PMQE"
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Extents are the files shared by all consume queues. A block is appended once and never changed. They are derived
// from the commit log, so they are synced only before a checkpoint refers to them.
type Extents struct {
	vfs.Series // its Mu also guards next, chunk and chunkAt

	FileBlocks uint32 // at which a new file begins; 0 = ExtentBlocks

	Next uint32 // number of the next block; n/ExtentBlocks is its file
	// chunk holds the blocks from number chunkAt on that are not written yet.
	// After a failed write it keeps them and grows.
	chunk   []byte
	chunkAt uint32

	// Recent caches blocks by number modulo its length. A reader of 32 units at a time needs each block six times.
	Recent [64]atomic.Pointer[readBlock]
}

// readBlock is a verified block. It is never changed.
type readBlock struct {
	number, queue uint32
	base          int64
	units         []byte
}

// ExtentSeries describes the extent files in dir.
func ExtentSeries(dir string, disk vfs.FS, handles *vfs.Handles) vfs.Series {
	return vfs.Series{Dir: dir, Magic: extentMagic, FS: disk, Handles: handles}
}

func blockCRC(b []byte) uint32 {
	return crc32.Update(crc32.Checksum(b[:BlockHeader-4], castagnoli), castagnoli, b[BlockHeader:])
}

// add appends a full block of a queue and returns its number. The block is readable even after an error, which means
// that it is not yet on disk. The next call retries the write.
func (x *Extents) add(queue uint32, base int64, units []byte) (uint32, error) {
	x.Mu.Lock()
	defer x.Mu.Unlock()
	if x.FileBlocks > 0 {
		_ = x.rollLocked(x.FileBlocks) // the last file then takes this block too, and Roll reports the error
	}
	if x.Next%ExtentBlocks == 0 {
		// The number of a file's stamp belongs to no queue.
		if len(x.chunk) > 0 {
			x.chunk = append(x.chunk, make([]byte, blockSize)...)
		}
		x.Next++
	}
	n := x.Next
	x.Next++
	if len(x.chunk) == 0 {
		x.chunkAt = n
	}
	at := len(x.chunk)
	x.chunk = binary.BigEndian.AppendUint32(x.chunk, queue)
	x.chunk = binary.BigEndian.AppendUint64(x.chunk, uint64(base))
	x.chunk = append(x.chunk, 0, 0, 0, 0)
	x.chunk = append(x.chunk, units...)
	block := x.chunk[at:]
	binary.BigEndian.PutUint32(block[BlockHeader-4:], blockCRC(block))
	if len(x.chunk) < chunkBytes {
		return n, nil
	}
	return n, x.writeLocked()
}

// Write writes the collected blocks now.
func (x *Extents) Write() error {
	x.Mu.Lock()
	defer x.Mu.Unlock()
	return x.writeLocked()
}

// writeLocked writes the collected blocks.
func (x *Extents) writeLocked() error {
	done := 0
	var err error
	for done < len(x.chunk) && err == nil {
		number, index := x.chunkAt/ExtentBlocks, int(x.chunkAt%ExtentBlocks)
		piece := x.chunk[done:min(len(x.chunk), done+(ExtentBlocks-index)*blockSize)]
		var e *vfs.NumberedFile
		if e, err = x.extentLocked(number); err != nil {
			break
		}
		e.Dirty = true
		if index == 0 {
			err = x.FS.WriteAt(e.File, piece[blockSize:], blockSize)
		} else {
			err = x.FS.WriteAt(e.File, piece, int64(index)*blockSize)
		}
		if err == nil {
			done += len(piece)
			e.Blocks = uint32(index + len(piece)/blockSize)
			x.chunkAt += uint32(len(piece) / blockSize)
		}
	}
	x.chunk = append(x.chunk[:0], x.chunk[done:]...)
	if err != nil {
		return fmt.Errorf("store: write consume queues: %w", err)
	}
	return nil
}

// extentLocked returns the last file or the next one by number, and creates it if it is missing.
func (x *Extents) extentLocked(number uint32) (*vfs.NumberedFile, error) {
	if n := len(x.Files); n > 0 && x.Files[n-1].Number == number {
		return x.Files[n-1], nil
	}
	e, err := x.Create(number)
	if err == nil {
		x.Files = append(x.Files, e)
	}
	return e, err
}

// read returns the read-only units of a block, after verifying its queue and its first offset base.
func (x *Extents) read(n, queue uint32, base int64) ([]byte, error) {
	slot := &x.Recent[n%uint32(len(x.Recent))]
	if r := slot.Load(); r != nil && r.number == n && r.queue == queue && r.base == base {
		return r.units, nil
	}
	b := make([]byte, blockSize)
	path, done := x.readChunk(n, b)
	if !done {
		f, err := x.Handles.Acquire(path)
		if err != nil {
			return nil, err
		}
		_, err = f.ReadAt(b, int64(n%ExtentBlocks)*blockSize)
		x.Handles.Release(f)
		if err != nil {
			return nil, fmt.Errorf("%w file %s, block %d: %v; the next start rebuilds it from the commit log", ErrCorrupt, path, n%ExtentBlocks, err)
		}
	}
	if binary.BigEndian.Uint32(b) != queue || int64(binary.BigEndian.Uint64(b[4:])) != base ||
		binary.BigEndian.Uint32(b[BlockHeader-4:]) != blockCRC(b) {
		return nil, fmt.Errorf("%w file %s, block %d is not the one written for offset %d; the next start rebuilds it from the commit log",
			ErrCorrupt, path, n%ExtentBlocks, base)
	}
	slot.Store(&readBlock{number: n, queue: queue, base: base, units: b[BlockHeader:]})
	return b[BlockHeader:], nil
}

// readChunk copies a block that is not written yet, or names the file of one that is.
func (x *Extents) readChunk(n uint32, b []byte) (path string, done bool) {
	x.Mu.RLock()
	defer x.Mu.RUnlock()
	if n >= x.chunkAt && int(n-x.chunkAt) < len(x.chunk)/blockSize {
		copy(b, x.chunk[int(n-x.chunkAt)*blockSize:])
		done = true
	}
	number := n / ExtentBlocks
	if len(x.Files) > 0 && number >= x.Files[0].Number {
		if i := int(number - x.Files[0].Number); i < len(x.Files) {
			return x.Files[i].Path, done
		}
	}
	return filepath.Join(x.Dir, vfs.NumberedName(number)), done
}

// Flush writes and syncs all blocks appended so far. It returns the files and the number of the
// next block. Only the janitor calls it, or Close after the janitor has exited.
func (x *Extents) Flush() (states []vfs.FileState, next uint32, err error) {
	x.Mu.Lock()
	if err = x.SyncErr; err == nil {
		err = x.writeLocked()
	}
	next = x.Next
	for _, e := range x.Files {
		states = append(states, e.FileState)
	}
	x.Mu.Unlock()
	if err == nil {
		err = x.Sync()
	}
	if err != nil {
		return nil, 0, fmt.Errorf("store: sync consume queues: %w", err)
	}
	return states, next, nil
}

// NextBlock is the number of the next block.
func (x *Extents) NextBlock() uint32 {
	x.Mu.RLock()
	defer x.Mu.RUnlock()
	return x.Next
}

// UnwrittenBytes returns the size of the blocks that are in no file yet.
func (x *Extents) UnwrittenBytes() int64 {
	x.Mu.RLock()
	defer x.Mu.RUnlock()
	return int64(len(x.chunk))
}

// Roll skips the rest of the last file if at least limit of its blocks are used.
func (x *Extents) Roll(limit uint32) error {
	x.Mu.Lock()
	defer x.Mu.Unlock()
	return x.rollLocked(limit)
}

func (x *Extents) rollLocked(limit uint32) error {
	if x.Next%ExtentBlocks < limit || x.Next > lastRolledBlock {
		return nil
	}
	if err := x.writeLocked(); err != nil {
		return err
	}
	e, err := x.extentLocked(x.Files[len(x.Files)-1].Number + 1)
	if err != nil {
		return err
	}
	x.Next = e.Number*ExtentBlocks + 1
	return nil
}

// FilesEndAt reports whether a checkpoint's files have valid sizes and end before block next.
func FilesEndAt(states []vfs.FileState, next uint32) bool {
	end := uint32(0)
	for _, st := range states {
		if st.Blocks > ExtentBlocks {
			return false
		}
		end = st.Number*ExtentBlocks + st.Blocks
	}
	return next == end
}

// Load adopts the files of a checkpoint. If they do not match, it returns false and changes nothing.
func (x *Extents) Load(states []vfs.FileState, next uint32) (ok bool, err error) {
	if !FilesEndAt(states, next) {
		return false, nil
	}
	if ok, err = x.Open(states); ok {
		x.restart(next)
	}
	return ok, err
}

// Clear drops all blocks and removes the files.
func (x *Extents) Clear() error {
	x.restart(0)
	for i := range x.Recent {
		x.Recent[i].Store(nil)
	}
	return x.Reset()
}

func (x *Extents) restart(next uint32) {
	x.Mu.Lock()
	defer x.Mu.Unlock()
	x.Next = next
	x.chunk = nil
	x.chunkAt = 0
}
