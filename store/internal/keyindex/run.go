package keyindex

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"math"
	"slices"
	"sort"
	"sync/atomic"

	"github.com/pocketmq/pocketmq/internal/disk/vfs"
)

// A run is a table on disk, sorted by hash, then position. Numbers are big-endian, sizes are
// in bytes, and unused bytes are zero.
//
//	header block   magic 4, version 4, entries 4, 0 4, first position 8, last
//	               position 8, first time 8, last time 8, the first hash of each
//	               data block 4 each, CRC 4 at the end of the block
//	data block     CRC 4, number in the run from 0 4, first position of the run 8,
//	               340 entries: hash 4, position 4, time 4; position and time
//	               (milliseconds) are relative to the first of the run
//
// A checksum is the CRC-32C of all other bytes of the block. Each data block identifies its
// run, so a stale block is detected.
const (
	runMagic   = 0x504D5152 // "PMQR"
	runVersion = 1
	runFixed   = 48 // bytes before the hashes

	// EntrySize is the size of an encoded Entry, in bytes.
	EntrySize       = 12
	runBlockHeader  = 16
	runBlockEntries = (vfs.BlockSize - runBlockHeader) / EntrySize
	// maxRunBlocks is the number of hashes that fit in a header block.
	maxRunBlocks = (vfs.BlockSize - runFixed - 4) / 4
)

// run describes a run in a file. Only firstHashes changes.
type run struct {
	Span
	file *vfs.NumberedFile
	at   uint32 // number of its header block in the file

	// firstHashes has the first hash of each data block. The writer or the first reader sets it.
	firstHashes atomic.Pointer[[]uint32]
}

// dataBlocks returns the number of data blocks for a number of entries.
func dataBlocks(entries int) int { return (entries + runBlockEntries - 1) / runBlockEntries }

// blocks returns the number of blocks, including the header.
func (r *run) blocks() uint32 { return uint32(1 + dataBlocks(r.Entries)) }

// inBlock returns the number of entries in a data block.
func (r *run) inBlock(block int) int {
	return min(runBlockEntries, r.Entries-block*runBlockEntries)
}

// fits reports whether the run is valid and ends within a file of the given length.
func (r *run) fits(blocks uint32) bool {
	return r.Entries > 0 && r.Entries <= maxRunBlocks*runBlockEntries &&
		0 < r.First && r.First <= r.Last && r.Last-r.First <= math.MaxUint32 &&
		r.FirstTime <= r.LastTime && r.LastTime-r.FirstTime <= math.MaxUint32 &&
		r.at >= 1 && uint64(r.at)+uint64(r.blocks()) <= uint64(blocks)
}

// appendRun appends the blocks of a run. It also returns the first hash of each data block.
func appendRun(dst []byte, s Span, sorted []Entry) (blocks []byte, firstHashes []uint32) {
	be := binary.BigEndian
	start := len(dst)
	dst = slices.Grow(dst, (1+int(dataBlocks(len(sorted))))*vfs.BlockSize)
	dst = be.AppendUint32(dst, runMagic)
	dst = be.AppendUint32(dst, runVersion)
	dst = be.AppendUint32(dst, uint32(s.Entries))
	dst = be.AppendUint32(dst, 0)
	dst = be.AppendUint64(dst, uint64(s.First))
	dst = be.AppendUint64(dst, uint64(s.Last))
	dst = be.AppendUint64(dst, uint64(s.FirstTime))
	dst = be.AppendUint64(dst, uint64(s.LastTime))
	firstHashes = make([]uint32, 0, dataBlocks(len(sorted)))
	for i := 0; i < len(sorted); i += runBlockEntries {
		firstHashes = append(firstHashes, sorted[i].Hash)
		dst = be.AppendUint32(dst, sorted[i].Hash)
	}
	dst = append(dst, make([]byte, start+vfs.BlockSize-4-len(dst))...)
	dst = be.AppendUint32(dst, checksum(dst[start:]))
	for n := uint32(0); len(sorted) > 0; n++ {
		at := len(dst)
		dst = be.AppendUint32(dst, 0)
		dst = be.AppendUint32(dst, n)
		dst = be.AppendUint64(dst, uint64(s.First))
		entries := sorted[:min(len(sorted), runBlockEntries)]
		sorted = sorted[len(entries):]
		for _, e := range entries {
			dst = be.AppendUint32(dst, e.Hash)
			dst = be.AppendUint32(dst, e.Position)
			dst = be.AppendUint32(dst, e.Time)
		}
		dst = append(dst, make([]byte, at+vfs.BlockSize-len(dst))...)
		be.PutUint32(dst[at:], checksum(dst[at+4:]))
	}
	return dst, firstHashes
}

// parseRunHeader decodes a header block. ok is false if it is invalid.
func parseRunHeader(b []byte) (s Span, firstHashes []uint32, ok bool) {
	be := binary.BigEndian
	if len(b) != vfs.BlockSize || be.Uint32(b) != runMagic || be.Uint32(b[4:]) != runVersion ||
		be.Uint32(b[vfs.BlockSize-4:]) != checksum(b[:vfs.BlockSize-4]) {
		return s, nil, false
	}
	n := be.Uint32(b[8:])
	if n == 0 || n > maxRunBlocks*runBlockEntries {
		return s, nil, false
	}
	s = Span{
		Entries: int(n),
		First:   int64(be.Uint64(b[16:])), Last: int64(be.Uint64(b[24:])),
		FirstTime: int64(be.Uint64(b[32:])), LastTime: int64(be.Uint64(b[40:])),
	}
	firstHashes = make([]uint32, dataBlocks(s.Entries))
	for i := range firstHashes {
		firstHashes[i] = be.Uint32(b[runFixed+4*i:])
	}
	return s, firstHashes, true
}

// runBlock is a verified data block.
type runBlock []byte

func (b runBlock) entry(i int) Entry {
	at := b[runBlockHeader+i*EntrySize:]
	be := binary.BigEndian
	return Entry{Hash: be.Uint32(at), Position: be.Uint32(at[4:]), Time: be.Uint32(at[8:])}
}

// read fills b with a block of the run. Block 0 is the header.
func (r *run) read(fd io.ReaderAt, block uint32, b []byte) error {
	if _, err := fd.ReadAt(b, int64(r.at+block)*vfs.BlockSize); err != nil {
		if errors.Is(err, io.EOF) {
			return r.corrupt(block, "the file is too short")
		}
		return fmt.Errorf("store: read key index %s: %w", r.file.Path, err)
	}
	return nil
}

// corrupt returns the [ErrCorrupt] for a block of the run.
func (r *run) corrupt(block uint32, reason string) error {
	return fmt.Errorf("%w file %s, block %d: %s; the next start rebuilds the index from the commit log",
		ErrCorrupt, r.file.Path, r.at+block, reason)
}

// loadFirstHashes returns the first hash of each data block. If they are not cached, it reads the header into b.
func (r *run) loadFirstHashes(fd io.ReaderAt, b []byte) ([]uint32, error) {
	if f := r.firstHashes.Load(); f != nil {
		return *f, nil
	}
	if err := r.read(fd, 0, b); err != nil {
		return nil, err
	}
	s, firstHashes, ok := parseRunHeader(b)
	if !ok || s != r.Span {
		return nil, r.corrupt(0, fmt.Sprintf("not the header of the run of positions %d to %d", r.First, r.Last))
	}
	r.firstHashes.Store(&firstHashes)
	return firstHashes, nil
}

// block reads a data block into b and verifies it.
func (r *run) block(fd io.ReaderAt, block int, b []byte) (runBlock, error) {
	at := uint32(block) + 1
	if err := r.read(fd, at, b); err != nil {
		return nil, err
	}
	be := binary.BigEndian
	if be.Uint32(b) != checksum(b[4:]) || be.Uint32(b[4:]) != uint32(block) || int64(be.Uint64(b[8:])) != r.First {
		return nil, r.corrupt(at, fmt.Sprintf("not a data block of the run of positions %d to %d", r.First, r.Last))
	}
	return b, nil
}

// find calls yield for each entry with a hash, newest first, until yield returns false. b is a buffer of one block.
func (r *run) find(fd io.ReaderAt, hash uint32, b []byte, yield func(Entry) bool) error {
	firstHashes, err := r.loadFirstHashes(fd, b)
	if err != nil {
		return err
	}
	// The newest entry is in the last block that begins with the hash or a smaller one. Older
	// entries continue in the previous block as long as a block begins with the hash.
	for i := sort.Search(len(firstHashes), func(i int) bool { return firstHashes[i] > hash }) - 1; i >= 0; i-- {
		block, err := r.block(fd, i, b)
		if err != nil {
			return err
		}
		n := r.inBlock(i)
		for j := sort.Search(n, func(j int) bool { return block.entry(j).Hash > hash }) - 1; j >= 0; j-- {
			e := block.entry(j)
			if e.Hash != hash {
				break
			}
			if !yield(e) {
				return nil
			}
		}
		if firstHashes[i] != hash {
			return nil
		}
	}
	return nil
}

func checksum(b []byte) uint32 { return crc32.Checksum(b, crc32.MakeTable(crc32.Castagnoli)) }
