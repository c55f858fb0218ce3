package commitlog

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"

	"golang.org/x/sync/errgroup"

	"github.com/pocketmq/pocketmq/internal/disk/vfs"
)

// FoundFile is a log file as found on disk.
type FoundFile struct {
	*File
	DiskSize int64
	HeadSize int   // bytes of the header entry; 0 when it is not valid
	synced   int64 // synced position that the header records
}

// Valid reports whether the file has a valid header.
func (f *FoundFile) Valid() bool { return f.HeadSize > 0 }

// Recovery is one pass over the files of a log.
type Recovery struct {
	Files  []FoundFile
	First  int64  // position at which the log must begin
	Synced int64  // known durable so far
	Lost   string // why the start of the log is unknown, or empty
	// Unmarked means that no mark or checkpoint records the start of the log. It is 1 if such a file exists.
	Unmarked bool
	// Leftovers are the remaining directories of deleted files.
	Leftovers []string

	scannedFrom int // files from here on have been scanned
	End         int64
	Cut         int
	Latest      int64 // highest position found after the bad entry

	Bad *BadEntry // the end of the valid part; nil if the whole log is valid
}

// BadEntry is the first invalid place in the log.
type BadEntry struct {
	file     int   // index; len(files) when the log just ends
	Offset   int64 // byte offset in the file
	Position int64
	Reason   string
}

// Adopt makes the valid part that r found readable, and returns its number of files. It changes nothing on disk.
func (c *Log) Adopt(r *Recovery) (keep int) {
	keep = len(r.Files)
	if b := r.Bad; b != nil {
		keep = b.file
		if b.file < len(r.Files) && r.Files[b.file].Valid() && b.Offset > 0 {
			keep++ // its start is valid
		}
	}
	files := make([]*File, 0, keep+1)
	for _, f := range r.Files[:keep] {
		f.File.size.Store(f.DiskSize)
		f.dirEntrySynced = true
		files = append(files, f.File)
	}
	if b := r.Bad; b != nil && b.file < keep {
		files[b.file].size.Store(b.Offset)
	}
	c.files.Store(&files)
	c.epoch.Store(c.Origin.Epoch)
	if len(files) > 0 {
		c.epoch.Store(files[len(files)-1].Header.Epoch)
	}
	c.written.Store(r.End)
	synced := min(r.Synced, r.End)
	if c.Ephemeral {
		synced = r.End
	}
	c.publishSynced(synced)
	return keep
}

// Open truncates the files to what Adopt kept, syncs them, and opens the last one for writing.
func (c *Log) Open(r *Recovery, keep int) error {
	files := *c.files.Load()
	if len(files) > 0 {
		if err := files[len(files)-1].checkAlone(); err != nil {
			return err
		}
	}
	if err := c.DropPrepared(); err != nil {
		return err
	}
	if r.Bad != nil {
		if err := c.truncateTorn(r, keep); err != nil {
			return err
		}
	}
	if !c.Ephemeral {
		if err := c.syncUnsynced(r, files); err != nil {
			return err
		}
	}
	if len(files) == 0 {
		return nil
	}
	last := files[len(files)-1]
	if err := last.open(c.Disk, r.End-last.Base+1); err != nil {
		return err
	}
	c.active = last
	return nil
}

// Find creates the log's directory if it is missing, and lists it.
func (c *Log) Find(r *Recovery) error {
	err := os.Mkdir(c.Dir, 0o750)
	if err == nil {
		c.Disk.TrackEntry(c.Dir)
		return c.Disk.SyncDir(filepath.Dir(c.Dir))
	}
	if !errors.Is(err, fs.ErrExist) {
		return err
	}
	return c.List(r)
}

// List finds the log's files and reads their headers, in parallel because they grow in number. It changes nothing.
func (c *Log) List(r *Recovery) error {
	entries, err := os.ReadDir(c.Dir) // sorted by name, and so by base
	if err != nil {
		return err
	}
	for _, e := range entries {
		base, ok := ParseFileName(e.Name())
		if !ok {
			continue
		}
		f := FoundFile{File: NewFile(c.Dir, Header{Base: base})}
		if base < r.First {
			r.Leftovers = append(r.Leftovers, f.Dir)
			continue
		}
		r.Files = append(r.Files, f)
	}
	var readers errgroup.Group
	readers.SetLimit(runtime.GOMAXPROCS(0))
	const each = 32 // files per goroutine
	for some := range slices.Chunk(r.Files, each) {
		readers.Go(func() error {
			for i := range some {
				if err := some[i].readHeader(); err != nil {
					return err
				}
			}
			return nil
		})
	}
	if err := readers.Wait(); err != nil {
		return err
	}
	for i := range r.Files {
		r.Synced = max(r.Synced, r.Files[i].synced)
	}
	return nil
}

// readHeader reads the file's size and header. An invalid header or a missing segment is no error.
func (f *FoundFile) readHeader() error {
	file, err := vfs.OpenRead(f.Path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer file.Close() // only read
	info, err := file.Stat()
	if err != nil {
		return err
	}
	f.DiskSize = info.Size()
	head := make([]byte, min(f.DiskSize, headerSize+entryOverhead))
	if n, err := file.ReadAt(head, 0); err != nil && !errors.Is(err, io.EOF) {
		return fmt.Errorf("read the header of %s: %w", f.Path, err)
	} else {
		head = head[:n]
	}
	h, n, proves, ok := ParseHeader(head, f.Base)
	if !ok {
		return nil
	}
	if h.Format > FileFormat {
		return fmt.Errorf("commit log file %s has format %d, this build reads %d; upgrade pocketmq: %w", f.Path, h.Format, FileFormat, ErrNewerFormat)
	}
	f.Header = h
	f.HeadSize = n
	f.synced = proves
	return nil
}

// Examine finds the end of the valid part.
func (r *Recovery) Examine() error {
	r.End = r.First - 1
	begins := len(r.Files) > 0 && r.Files[0].Base == r.First
	switch {
	case begins:
		return r.follow()
	case r.Lost != "":
		r.Synced = max(r.Synced, r.First)
		r.stop(0, 0, r.Lost)
		return nil
	case len(r.Files) == 0:
		if r.Synced > r.End {
			r.stop(0, 0, fmt.Sprintf("the log is empty, but it was synced up to position %d", r.Synced))
		}
		return nil
	case r.Unmarked:
		r.Lost = "either this file, which records the start of the log, or the first log files are missing"
		r.Synced = max(r.Synced, r.First)
		r.stop(0, 0, r.Lost)
		return nil
	}
	r.stop(0, 0, fmt.Sprintf("the file is missing; the first one begins at position %d", r.Files[0].Base))
	return r.SearchRest(nil)
}

// stop records that the valid part ends at the current position, and why.
func (r *Recovery) stop(file int, offset int64, reason string) {
	r.Bad = &BadEntry{file: file, Offset: offset, Position: r.End + 1, Reason: reason}
}

// follow walks the files from the start of the log, and reads those that are not known to be durable.
func (r *Recovery) follow() error {
	r.scannedFrom = r.firstUnsynced()
	r.End = r.Files[r.scannedFrom].Base - 1
	for i := r.scannedFrom; i < len(r.Files); i++ {
		f := &r.Files[i]
		if f.Base != r.End+1 || i > 0 && f.Header.Epoch < r.Files[i-1].Header.Epoch && f.Valid() {
			r.stop(i, 0, fmt.Sprintf("the next file begins at position %d with epoch %d", f.Base, f.Header.Epoch))
			return r.SearchRest(nil)
		}
		if !f.Valid() {
			r.stop(i, 0, "the file has no valid header")
			return r.SearchRest(nil)
		}
		data, err := vfs.ReadStart(f.Path, f.DiskSize)
		if err != nil {
			return err
		}
		if off := r.readEntries(f, data); off < len(data) {
			r.stop(i, int64(off), fmt.Sprintf("the entry at byte %d is not valid", off))
			return r.SearchRest(data[off:])
		}
	}
	if r.Synced > r.End {
		r.stop(len(r.Files), 0, fmt.Sprintf("the log ends here, but it was synced up to position %d", r.Synced))
	}
	return nil
}

// readEntries reads the valid entries of a file and returns where they end.
func (r *Recovery) readEntries(f *FoundFile, data []byte) (off int) {
	off = f.HeadSize
	for off < len(data) {
		entry, n, ok := CutEntry(data[off:])
		if !ok {
			break
		}
		rec, distance, ok := OpenEntry(entry, r.End+1)
		if !ok || IsHeader(rec) {
			break
		}
		r.End++
		r.Synced = max(r.Synced, r.End-distance)
		if (r.End-f.Base)%IndexStep == 0 {
			f.offsets = append(f.offsets, int64(off))
		}
		off += n
	}
	return off
}

// firstUnsynced returns the first file to verify: it is not all known durable, or does not match the next header.
func (r *Recovery) firstUnsynced() int {
	for i := range r.Files {
		f := &r.Files[i]
		if i+1 == len(r.Files) || !f.Valid() {
			return i
		}
		next := &r.Files[i+1]
		if !next.Valid() || next.Base-1 > r.Synced ||
			next.Header.Bytes != f.Header.Bytes+f.DiskSize || next.Header.Epoch < f.Header.Epoch {
			return i
		}
	}
	return 0
}

// SearchRest searches after the bad entry for evidence that it was synced, and counts what a truncation would lose.
// rest is the remainder of its file from the bad entry on, and may be empty. Zeros alone are no loss.
func (r *Recovery) SearchRest(rest []byte) error {
	visit := func(h Hit) bool {
		r.Cut++
		r.Synced, r.Latest = max(r.Synced, h.synced()), max(r.Latest, h.Position)
		return true
	}
	later := r.Files[r.Bad.file:]
	if len(rest) > 0 {
		later = later[1:]
	}
	if !IsZeros(rest) {
		r.Cut++
		SearchEntries(rest, 1, r.Bad.Position, visit)
	}
	for _, f := range later {
		data, err := vfs.ReadStart(f.Path, f.DiskSize)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		SearchEntries(data[f.HeadSize:], 0, f.Base, visit)
		if !IsZeros(data) {
			r.Cut = max(r.Cut, 1)
		}
	}
	return nil
}

// Corrupt reports whether the bad entry is known to have been synced.
func (r *Recovery) Corrupt() bool { return r.Synced >= r.Bad.Position }

// Path names the file of a bad entry.
func (r *Recovery) Path(c *Log, b *BadEntry) string {
	if r.Lost != "" && b.Reason == r.Lost {
		return filepath.Join(c.Dir, FirstName)
	}
	if b.file < len(r.Files) && r.Files[b.file].Base <= b.Position {
		return r.Files[b.file].Path
	}
	if b.file > 0 {
		return r.Files[b.file-1].Path
	}
	return filepath.Join(c.Dir, FileName(b.Position))
}

// truncateTorn removes everything after the valid part. It removes whole files newest first, so that the log never
// has a gap, and then truncates the last remaining one.
func (c *Log) truncateTorn(r *Recovery, keep int) error {
	for i := len(r.Files) - 1; i >= keep; i-- {
		if err := errors.Join(c.Disk.Remove(r.Files[i].Dir), c.Disk.SyncDir(c.Dir)); err != nil {
			return err
		}
	}
	if b := r.Bad; b.file < keep {
		return TruncateFile(c.Disk, r.Files[b.file].Path, b.Offset)
	}
	return nil
}

// TruncateFile truncates a log file and syncs it.
func TruncateFile(disk vfs.FS, path string, size int64) error {
	f, err := disk.Open(path)
	if err != nil {
		return err
	}
	err = disk.Truncate(f, size)
	if err == nil {
		err = disk.SyncFile(f)
	}
	return errors.Join(err, f.Close())
}

// syncUnsynced syncs the part of the log that is not known to be durable. It rewrites that part first: after a failed
// fsync the kernel may treat unwritten pages as clean, and only a write makes them dirty again.
func (c *Log) syncUnsynced(r *Recovery, files []*File) error {
	from := c.synced.Load() + 1
	if from > r.End {
		return nil
	}
	for i := c.Search(files, from); i < len(files); i++ {
		f := files[i]
		off := int64(0)
		if step := f.step(max(from, f.Base)); step < int64(len(f.offsets)) && from > f.Base {
			off = f.offsets[step]
		}
		if err := c.rewrite(f, off); err != nil {
			return err
		}
		if err := errors.Join(c.Disk.SyncDir(f.Dir), c.Disk.SyncDir(c.Dir)); err != nil {
			return err
		}
	}
	c.publishSynced(r.End)
	return nil
}

func (c *Log) rewrite(f *File, off int64) error {
	file, err := c.Disk.Open(f.Path)
	if err != nil {
		return err
	}
	data := make([]byte, f.size.Load()-off)
	if _, err = file.ReadAt(data, off); err == nil {
		_, err = file.WriteAt(data, off)
	}
	if err == nil {
		err = c.Disk.SyncFile(file)
	}
	return errors.Join(err, file.Close())
}

// checkAlone refuses a file next to the segment that the WAL would read as part of the log.
func (f *File) checkAlone() error {
	stray, err := f.Stray()
	if err == nil && stray != "" {
		err = Corruptf(stray, f.Base, "the file is not part of the log, but would be read; move it away")
	}
	return err
}

// Stray finds a file next to the segment that a WAL would read: any whose name starts with 20 digits.
func (f *File) Stray() (string, error) {
	entries, err := os.ReadDir(f.Dir)
	if err != nil {
		return "", err
	}
	for _, e := range entries {
		if name := e.Name(); name != SegmentName && len(name) >= len(SegmentName) {
			if _, err := strconv.ParseUint(name[:len(SegmentName)], 10, 64); err == nil {
				return filepath.Join(f.Dir, name), nil
			}
		}
	}
	return "", nil
}

// EndAt hides the records after a position. It changes nothing on disk.
func (c *Log) EndAt(last int64) {
	c.written.Store(last)
	c.synced.Store(min(c.synced.Load(), last))
}

// AdoptAll makes all found files readable up to a position, for Scan only.
func (c *Log) AdoptAll(r *Recovery, last int64) {
	files := make([]*File, len(r.Files))
	for i, f := range r.Files {
		files[i] = NewFile(c.Dir, Header{Base: f.Base})
		files[i].size.Store(f.DiskSize)
	}
	c.files.Store(&files)
	c.written.Store(last)
}
