package store

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"os"
	"path/filepath"

	"github.com/pocketmq/pocketmq/internal/disk/vfs"
	"github.com/pocketmq/pocketmq/store/internal/commitlog"
)

// logScan is the result of reading a whole log without changing it. Unlike recovery, a
// scan continues past corruption. Inspect and salvage are built on it.
type logScan struct {
	dir   string // of the log
	first int64  // position at which the log must begin
	// bytes and epoch describe the deleted files. bytes is 0 if unknown.
	bytes, epoch int64
	unmarked     bool  // no mark records the start of the log; first is that of the first file
	synced       int64 // known durable, from commitlog/synced, the checkpoint, headers and entries
	files        []scannedFile
	queues       queueTracker
	time         int64 // store time of the last entry seen, milliseconds
}

// scannedFile is one file of the log.
type scannedFile struct {
	path string
	base int64
	size int64 // bytes on disk, without unused zeros

	header     commitlog.Header
	headerSize int // bytes of the header entry; 0 if it is invalid

	holes []hole // unreadable ranges between readable entries, in order
	tail  int    // byte offset after the last readable entry
	next  int64  // position after the last readable entry
	// stray counts valid entries after tail that belong to the next file.
	stray int

	records int64 // readable
	lost    int64 // lost entries from an earlier salvage
	unread  int   // bytes that failed to read

	firstTime, lastTime int64 // store times of its records, milliseconds; 0 without one
	salvagedAt          int64 // time of its newest lost entry, milliseconds
	endTime             int64 // store time of the last entry up to its end
	others              int64 // entries that are no messages, such as the deletion of a topic
}

// hole is an unreadable part of a file: bytes [from, to) and positions [first, next). A header has no position.
type hole struct {
	from, to    int
	first, next int64
	time        int64 // store time of the last entry before it
}

// end returns the position after file i: the next file's start, or the end of what is readable or known durable.
func (s *logScan) end(i int) int64 {
	if i+1 < len(s.files) {
		return s.files[i+1].base
	}
	return max(s.files[i].next, s.synced+1)
}

// read reads the files of the log.
func (s *logScan) read(ctx context.Context, files []commitlog.FoundFile, progress func(InspectProgress)) error {
	for i := range files {
		f := &files[i]
		if err := ctx.Err(); err != nil {
			return err
		}
		limit := int64(math.MaxInt64)
		if i+1 < len(files) {
			limit = files[i+1].Base - 1
		}
		data, unread, err := readDamaged(f.Path, f.DiskSize)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		found := scanLogFile(data, f.Path, f.Base, limit, s)
		found.size, found.unread = f.DiskSize, unread
		hasUnsyncedRest := i+1 == len(files) && found.next > s.synced
		if hasUnsyncedRest && unread == 0 && commitlog.IsZeros(data[found.tail:]) {
			found.size = int64(found.tail) // a crash has left the zeros ahead of the log's end
		}
		s.files = append(s.files, found)
		progress(InspectProgress{"records", int64(i + 1), int64(len(files))})
	}
	return nil
}

// scanLogFile reads the entries of one file, with positions from base up to limit, and passes each to the scan.
func scanLogFile(data []byte, path string, base, limit int64, s *logScan) scannedFile {
	f := scannedFile{path: path, base: base, next: base}
	h, n, proves, ok := commitlog.ParseHeader(data, base)
	if ok {
		f.header, f.headerSize = h, n
		s.synced = max(s.synced, proves)
	}
	f.tail = f.headerSize
	see := func(position, distance int64, rec []byte) bool {
		if position > limit || commitlog.IsHeader(rec) {
			return false
		}
		place, err := slotOf(path, position, rec)
		if err != nil {
			return false
		}
		s.synced = max(s.synced, position-distance)
		s.time = max(s.time, place.time)
		s.queues.see(position, place)
		f.count(place, rec)
		return true
	}
	for off := f.tail; off < len(data); {
		if ok || off > 0 {
			if entry, n, whole := commitlog.CutEntry(data[off:]); whole {
				rec, distance, valid := commitlog.OpenEntry(entry, f.next)
				if valid && see(f.next, distance, rec) {
					off += n
					f.tail = off
					f.next++
					continue
				}
				if valid && f.next > limit {
					f.stray++
				}
			}
		}
		from := 1 // the invalid entry at off has position f.next
		if off == 0 {
			from = 0 // it is the header
		}
		before := s.time
		var found commitlog.Hit
		commitlog.SearchEntries(data[off:], from, f.next, func(h commitlog.Hit) bool {
			if h.Position > limit {
				f.stray++
				return true
			}
			if !see(h.Position, h.Distance, h.Record) {
				return true
			}
			found = h
			return false
		})
		if found.To == 0 {
			break
		}
		f.holes = append(f.holes, hole{from: off, to: off + found.From, first: f.next, next: found.Position, time: before})
		f.next = found.Position + 1
		off += found.To
		f.tail = off
	}
	f.endTime = s.time
	return f
}

// count adds an entry to the file's totals.
func (f *scannedFile) count(place slot, rec []byte) {
	if place.kind == slotLost {
		f.lost++
		if l, ok := parseLost(rec); ok {
			f.salvagedAt = max(f.salvagedAt, l.salvagedAt)
		}
		return
	}
	if !place.isMessage() {
		f.others++
		return
	}
	f.records++
	f.firstTime = cmp.Or(f.firstTime, place.time)
	f.lastTime = place.time
}

// pageSize is the number of bytes that are skipped after a read error.
const pageSize = 4 << 10

// readDamaged reads the first size bytes of a file. Unreadable pages become zeros, and unread counts their bytes.
func readDamaged(path string, size int64) (data []byte, unread int, err error) {
	f, err := vfs.OpenRead(path)
	if err != nil {
		return nil, 0, err
	}
	defer f.Close() // only read
	data, unread = readPages(f, size)
	return data, unread, nil
}

func readPages(r io.ReaderAt, size int64) (data []byte, unread int) {
	data = make([]byte, size)
	n, err := r.ReadAt(data, 0)
	if n == len(data) || errors.Is(err, io.EOF) {
		return data[:n], 0
	}
	for at := 0; at < len(data); at += pageSize {
		page := data[at:min(len(data), at+pageSize)]
		n, err := r.ReadAt(page, int64(at))
		if errors.Is(err, io.EOF) && n < len(page) {
			return data[:at+n], unread
		}
		if n < len(page) {
			clear(page[n:])
			unread += len(page) - n
		}
	}
	return data, unread
}

// dataDir is a read-only view of a data directory: its identity, checkpoint, log files and headers, and the first
// problem that Open would find.
type dataDir struct {
	dir            string
	identity       identity
	checkpoint     *checkpoint   // nil: there is no usable one
	log            commitlog.Log // only for its directory, its origin and List
	markedPosition int64         // the position in commitlog/synced, or 0
	beginning      beginning
	recovery       commitlog.Recovery // examined
}

func lookAt(dir string) (*dataDir, error) {
	dir = filepath.Clean(dir)
	if _, err := os.Stat(filepath.Join(dir, formatName)); errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("store: directory %s has no %s file; name a broker's data directory, such as a broker's subdirectory of a cluster directory: %w",
			dir, formatName, ErrNotAStore)
	}
	id, err := readIdentity(dir)
	if err != nil {
		return nil, err
	}
	if path, remedy, err := misplaced(dir); err != nil || filepath.Base(path) == commitLogName {
		return nil, cmp.Or(err, fmt.Errorf("store: %s is a file, but must be a directory; %s: %w", path, remedy, ErrNotAStore))
	}
	f := &dataDir{dir: dir, identity: *id}
	f.log.Dir, f.log.Disk = filepath.Join(dir, commitLogName), vfs.Durable()
	if f.checkpoint, err = loadCheckpoint(dir); err != nil {
		return nil, err
	}
	return f, f.examine()
}

// examine lists the log and runs the steps of recovery that change nothing.
func (f *dataDir) examine() error {
	var synced syncedMark
	r, at, err := findBeginning(&f.log, &synced, f.checkpoint)
	if err != nil {
		return fmt.Errorf("store: read %s: %w", commitlog.FirstName, err)
	}
	f.beginning, f.markedPosition = at, synced.position.Load()
	if err := f.log.List(&r); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("store: list %s: %w", f.log.Dir, err)
	}
	f.recovery = r
	if err := f.recovery.Examine(); err != nil {
		return fmt.Errorf("store: read %s: %w", f.log.Dir, err)
	}
	return nil
}

// scanLog reads the log. If its start is unknown, the scan starts at the first file.
func (f *dataDir) scanLog(ctx context.Context, progress func(InspectProgress)) (*logScan, error) {
	r := f.recovery
	s := &logScan{dir: f.log.Dir, first: r.First, synced: r.Synced, bytes: f.log.Origin.Bytes, epoch: f.log.Origin.Epoch}
	if r.Lost != "" && len(r.Files) > 0 && r.Files[0].Base > r.First {
		s.first, s.unmarked = r.Files[0].Base, true
		s.synced = max(s.synced, s.first-1) // only synced files are deleted
	}
	s.queues.trimmed = s.first > 1
	s.queues.seen = s.first - 1
	s.queues.start(f.beginning.queues)
	return s, s.read(ctx, r.Files, progress)
}

// lockExisting locks a directory that has a lock file, so that no store opens it meanwhile. A copy without that file
// is read unlocked. release unlocks it.
func lockExisting(dir string) (release func() error, err error) {
	info, err := os.Stat(dir)
	if err != nil {
		return nil, fmt.Errorf("store: %w; name a broker's data directory", err)
	}
	if !info.IsDir() {
		return nil, fmt.Errorf("store: %s is a file; name a broker's data directory: %w", dir, ErrNotAStore)
	}
	lock, err := vfs.LockExisting(filepath.Join(dir, lockName))
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return func() error { return nil }, nil
	case errors.Is(err, vfs.ErrLocked):
		return nil, inUse(dir)
	case err != nil:
		return nil, fmt.Errorf("store: lock directory %s: %w", dir, err)
	}
	return func() error { return vfs.Unlock(lock) }, nil
}

func inUse(dir string) error {
	return fmt.Errorf("store: directory %s is in use by an open store or another inspect; "+
		"stop its broker, or inspect a copy taken while it was stopped: %w", dir, ErrInUse)
}
