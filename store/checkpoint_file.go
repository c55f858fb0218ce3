package store

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"hash"
	"hash/crc32"
	"io"
	"io/fs"
	"math"
	"os"
	"path/filepath"

	"github.com/pocketmq/pocketmq/internal/disk/vfs"
	"github.com/pocketmq/pocketmq/store/internal/consumequeue"
	"github.com/pocketmq/pocketmq/store/internal/keyindex"
)

const (
	checkpointMagic   = 0x504D5143 // "PMQC"
	checkpointVersion = 2
	flagClean         = 1
)

// checkpoint holds the synced position, and the consume queues and key index as of position. Replay resumes there.
type checkpoint struct {
	clean    bool
	synced   int64 // for recovery: the log was synced up to here
	position int64 // the queues cover the records up to here; 0: no usable queues
	min      int64 // first position of the log
	queues   []consumequeue.State
	extents  []vfs.FileState
	next     uint32 // number of the next block
	index    keyindex.State
	size     int64 // bytes of the file that it was read from
}

// starts returns the queues that have no record in the checkpoint.
func (cp *checkpoint) starts() (list []queueStart) {
	for i := range cp.queues {
		if st := &cp.queues[i]; st.First == 0 && st.Key.Topic != "" {
			list = append(list, queueStart{key: st.Key, next: st.Max()})
		}
	}
	return list
}

// checkpointWriter streams a checkpoint into a file.
type checkpointWriter struct {
	w   *bufio.Writer
	sum hash.Hash32
	buf []byte
}

func newCheckpointWriter(w io.Writer) *checkpointWriter {
	c := &checkpointWriter{sum: crc32.New(castagnoli)}
	c.w = bufio.NewWriterSize(io.MultiWriter(w, c.sum), 64<<10)
	return c
}

// start writes the head of a checkpoint with the given number of queues.
func (c *checkpointWriter) start(cp *checkpoint, queues int) error {
	be := binary.BigEndian
	flags := uint32(0)
	if cp.clean {
		flags = flagClean
	}
	b := be.AppendUint32(c.buf[:0], checkpointMagic)
	b = be.AppendUint32(b, checkpointVersion)
	b = be.AppendUint32(b, flags)
	b = be.AppendUint64(b, uint64(cp.synced))
	b = be.AppendUint64(b, uint64(cp.position))
	b = be.AppendUint64(b, uint64(cp.min))
	b = be.AppendUint32(b, uint32(queues))
	return c.put(b)
}

func (c *checkpointWriter) queue(q consumequeue.State) error {
	be := binary.BigEndian
	b := be.AppendUint32(c.buf[:0], uint32(len(q.Key.Topic)))
	b = append(b, q.Key.Topic...)
	b = be.AppendUint64(b, uint64(q.Key.ID))
	b = be.AppendUint64(b, uint64(q.Base))
	b = be.AppendUint64(b, uint64(q.Min))
	b = be.AppendUint64(b, uint64(q.First))
	b = be.AppendUint32(b, uint32(len(q.Blocks)))
	for _, n := range q.Blocks {
		b = be.AppendUint32(b, n)
	}
	b = be.AppendUint32(b, uint32(len(q.Tail)/consumequeue.UnitSize))
	b = append(b, q.Tail...)
	return c.put(b)
}

// finish writes the extents, the key index, the compacted queues and the checksum of the whole file.
func (c *checkpointWriter) finish(extents []vfs.FileState, next uint32, index keyindex.State, queues ...*consumequeue.Queue) error {
	be := binary.BigEndian
	b := be.AppendUint32(appendFileStates(c.buf[:0], extents), next)
	if err := c.put(b); err != nil {
		return err
	}
	if err := c.index(index); err != nil {
		return err
	}
	for _, q := range queues {
		if kept := q.CloneSurvivors(); kept != nil {
			if err := c.survivors(q.ID, kept); err != nil {
				return err
			}
		}
	}
	if err := c.w.Flush(); err != nil {
		return err
	}
	if err := c.put(be.AppendUint32(c.buf[:0], c.sum.Sum32())); err != nil {
		return err
	}
	return c.w.Flush()
}

func (c *checkpointWriter) put(b []byte) error {
	c.buf = b
	_, err := c.w.Write(b)
	return err
}

// checkpointReader reads the fields of a checkpoint. After a read past the end, it sets bad and returns zeros.
type checkpointReader struct {
	b   []byte
	bad bool
}

func (r *checkpointReader) bytes(n int) []byte {
	if r.bad || n < 0 || n > len(r.b) {
		r.bad = true
		return nil
	}
	b := r.b[:n:n]
	r.b = r.b[n:]
	return b
}

func (r *checkpointReader) u32() uint32 {
	if b := r.bytes(4); b != nil {
		return binary.BigEndian.Uint32(b)
	}
	return 0
}

func (r *checkpointReader) i64() int64 {
	b := r.bytes(8)
	if b == nil {
		return 0
	}
	v := int64(binary.BigEndian.Uint64(b))
	r.bad = r.bad || v < 0
	return v
}

// count reads the length of a list whose items take at least size bytes.
func (r *checkpointReader) count(size int) int {
	n := r.u32()
	if uint64(n)*uint64(size) > uint64(len(r.b)) {
		r.bad = true
		return 0
	}
	return int(n)
}

// parseCheckpoint decodes a checkpoint. ok is false unless the input is one whole checkpoint of this version.
func parseCheckpoint(b []byte) (cp *checkpoint, ok bool) {
	if len(b) < 4 {
		return nil, false
	}
	body, sum := b[:len(b)-4], binary.BigEndian.Uint32(b[len(b)-4:])
	r := checkpointReader{b: body}
	if r.u32() != checkpointMagic || r.u32() != checkpointVersion || crc32.Checksum(body, castagnoli) != sum {
		return nil, false
	}
	cp = &checkpoint{clean: r.u32()&flagClean != 0, synced: r.i64(), position: r.i64(), min: r.i64()}
	queues := r.count(4 + 8 + 8 + 8 + 8 + 4 + 4)
	for i := 0; i < queues && !r.bad; i++ {
		var q consumequeue.State
		q.Key.Topic = string(r.bytes(r.count(1)))
		id := r.i64()
		if id > math.MaxInt32 {
			return nil, false
		}
		q.Key.ID = int(id)
		q.Base, q.Min, q.First = r.i64(), r.i64(), r.i64()
		n := r.count(4)
		q.Blocks = make([]uint32, n)
		for j := range q.Blocks {
			q.Blocks[j] = r.u32()
		}
		units := r.count(consumequeue.UnitSize)
		if units >= consumequeue.BlockUnits {
			return nil, false
		}
		q.Tail = r.bytes(units * consumequeue.UnitSize)
		if q.Min < q.Base || q.Min > q.Max() {
			return nil, false
		}
		cp.queues = append(cp.queues, q)
	}
	cp.extents = r.fileStates()
	cp.next = r.u32()
	cp.index = r.index()
	r.survivors(cp.queues)
	return cp, !r.bad && len(r.b) == 0
}

// loadCheckpoint reads a directory's checkpoint, or returns nil if none is usable. The log then rebuilds everything.
func loadCheckpoint(dir string) (*checkpoint, error) {
	path := filepath.Join(dir, checkpointName)
	b, err := vfs.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("store: read checkpoint: %w", err)
	}
	cp, ok := parseCheckpoint(b)
	if !ok {
		return nil, nil
	}
	cp.size = int64(len(b))
	return cp, nil
}

// checkpointFileSize returns the size of a directory's checkpoint, also of one that recovery could not use, or 0.
func checkpointFileSize(dir string) int64 {
	info, err := os.Stat(filepath.Join(dir, checkpointName))
	if err != nil {
		return 0
	}
	return info.Size()
}

// writeWithoutQueues writes a checkpoint that has cp's facts about the log, but no queues or key index.
func writeWithoutQueues(f *os.File, cp checkpoint) error {
	cp.clean = false
	cp.position = 0
	cp.queues = nil
	w := newCheckpointWriter(f)
	if err := w.start(&cp, 0); err != nil {
		return err
	}
	return w.finish(nil, 0, keyindex.State{})
}

// replaceCheckpoint atomically replaces the checkpoint file.
func replaceCheckpoint(dir string, disk vfs.FS, fill func(*os.File) error) error {
	path := filepath.Join(dir, checkpointName)
	f, err := disk.Create(path + tempSuffix)
	if err != nil {
		return fmt.Errorf("store: write checkpoint: %w", err)
	}
	err = fill(f)
	if err == nil {
		err = disk.SyncFile(f)
	}
	if err = errors.Join(err, f.Close()); err == nil {
		err = disk.Rename(path+tempSuffix, path)
	}
	if err == nil {
		err = disk.SyncDir(dir)
	}
	if err != nil {
		_ = disk.Unlink(path + tempSuffix) // it may have taken the last space; the first error matters more
		return fmt.Errorf("store: write checkpoint: %w", err)
	}
	return nil
}

// The key index in a checkpoint, after the extents:
//
//	files   count 4, and for each: number 4, blocks in use 4, stamp 16
//	runs    count 4, and for each: file 4, header block 4, entries 4, first and
//	        last position 8 each, first and last time 8 each
//	tables  count 4, and for each: first position 8, first time 8, entries 4,
//	        and each entry as in a run, in the order of the log

func (c *checkpointWriter) index(st keyindex.State) error {
	be := binary.BigEndian
	b := appendFileStates(c.buf[:0], st.Files)
	b = be.AppendUint32(b, uint32(len(st.Runs)))
	for _, r := range st.Runs {
		b = be.AppendUint32(b, r.File)
		b = be.AppendUint32(b, r.At)
		b = be.AppendUint32(b, uint32(r.Span.Entries))
		for _, v := range []int64{r.Span.First, r.Span.Last, r.Span.FirstTime, r.Span.LastTime} {
			b = be.AppendUint64(b, uint64(v))
		}
	}
	b = be.AppendUint32(b, uint32(len(st.Tables)))
	for i := range st.Tables {
		t := &st.Tables[i]
		b = be.AppendUint64(b, uint64(t.First))
		b = be.AppendUint64(b, uint64(t.FirstTime))
		b = be.AppendUint32(b, uint32(t.Entries))
		for _, piece := range t.Chunks() {
			if err := c.put(b); err != nil {
				return err
			}
			b = c.buf[:0]
			for _, e := range piece {
				b = be.AppendUint32(b, e.Hash)
				b = be.AppendUint32(b, e.Position)
				b = be.AppendUint32(b, e.Time)
			}
		}
	}
	return c.put(b)
}

func appendFileStates(b []byte, files []vfs.FileState) []byte {
	be := binary.BigEndian
	b = be.AppendUint32(b, uint32(len(files)))
	for _, f := range files {
		b = append(be.AppendUint32(be.AppendUint32(b, f.Number), f.Blocks), f.Stamp[:]...)
	}
	return b
}

func (r *checkpointReader) fileStates() (files []vfs.FileState) {
	for n := r.count(4 + 4 + len(vfs.Stamp{})); n > 0; n-- {
		f := vfs.FileState{Number: r.u32(), Blocks: r.u32()}
		copy(f.Stamp[:], r.bytes(len(f.Stamp)))
		files = append(files, f)
	}
	return files
}

func (r *checkpointReader) index() (st keyindex.State) {
	st.Files = r.fileStates()
	for n := r.count(4 + 4 + 4 + 4*8); n > 0; n-- {
		run := keyindex.RunState{File: r.u32(), At: r.u32()}
		run.Span = keyindex.Span{Entries: int(r.u32()), First: r.i64(), Last: r.i64(), FirstTime: r.i64(), LastTime: r.i64()}
		st.Runs = append(st.Runs, run)
	}
	for n := r.count(8 + 8 + 4 + keyindex.EntrySize); n > 0; n-- {
		first, firstTime := r.i64(), r.i64()
		entries := make([]keyindex.Entry, r.count(keyindex.EntrySize))
		if r.bad = r.bad || len(entries) == 0; r.bad {
			break
		}
		be := binary.BigEndian
		b := r.bytes(len(entries) * keyindex.EntrySize) // count has checked the length
		for i := range entries {
			e := b[i*keyindex.EntrySize:]
			entries[i] = keyindex.Entry{Hash: be.Uint32(e), Position: be.Uint32(e[4:]), Time: be.Uint32(e[8:])}
		}
		st.Tables = append(st.Tables, keyindex.NewTable(first, firstTime, entries))
	}
	return st
}

// survivors writes the section of one compacted queue.
func (w *checkpointWriter) survivors(id uint32, c *consumequeue.Survivors) error {
	be := binary.BigEndian
	b := be.AppendUint32(w.buf[:0], id)
	b = be.AppendUint64(b, uint64(c.Floor))
	b = be.AppendUint64(b, uint64(c.SweptAt))
	b = be.AppendUint64(b, uint64(sweepCount(!c.Keyed, c.Want, c.From)))
	b = be.AppendUint32(b, uint32(len(c.List)))
	for _, e := range c.List {
		if err := w.put(b); err != nil {
			return err
		}
		b = be.AppendUint64(w.buf[:0], uint64(e.Offset))
		b = be.AppendUint64(b, uint64(e.Position))
		b = be.AppendUint64(b, uint64(e.Time))
		b = be.AppendUint32(b, uint32(e.Size))
		b = be.AppendUint32(b, uint32(e.Tags))
	}
	return w.put(b)
}

// survivors reads the sections of the compacted queues, which end a checkpoint.
func (r *checkpointReader) survivors(queues []consumequeue.State) {
	for len(r.b) > 0 && !r.bad {
		id := r.u32()
		c := &consumequeue.Survivors{Floor: r.i64(), SweptAt: r.i64()}
		var carries bool
		carries, c.Want, c.From = parseSweepCount(int64(r.u32())<<32 | int64(r.u32()))
		c.Keyed = !carries
		for n := r.count(consumequeue.SurvivorSize); n > 0; n-- {
			c.Add(consumequeue.Survivor{Offset: r.i64(), Position: r.i64(), Time: r.i64(), Size: int32(r.u32()), Tags: int32(r.u32())})
		}
		if r.bad = r.bad || int64(id) >= int64(len(queues)); !r.bad {
			queues[id].Survivors = c
		}
	}
}
