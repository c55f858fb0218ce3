package store

import (
	"encoding/binary"
	"fmt"
	"math"

	"github.com/pocketmq/pocketmq/store/internal/commitlog"
)

// A rewriter produces log files in which every position is readable. It copies readable entries byte for byte, and
// replaces the others by lost entries. Entries keep their byte offsets and files their sizes, so the sizes in later
// headers stay true. Otherwise each Open would have to read the whole log from there on.

const (
	// madeBytes is the size of a file that replaces missing ones.
	madeBytes = DefaultFileSize
	// maxMade limits the padding that keeps the sizes of missing files. Beyond it, replacements are not padded.
	maxMade = 256 << 20
	// maxMadeEntries limits the entries of a replacement file.
	maxMadeEntries = 64 << 10
)

// rewriter makes one pass over a scan.
type rewriter struct {
	scan   *logScan
	places map[int64]place // of lost positions
	now    int64           // milliseconds
	// emit gets each file that must change, with its new content, or nil if the file is removed.
	emit func(c fileChange, content []byte) error

	bytes int64            // of all files so far, as their headers count them
	known bool             // bytes is known; false before the first file of a trimmed log
	like  commitlog.Header // of the previous file
}

// fileChange is what happens to one file.
type fileChange struct {
	base   int64
	from   *scannedFile // nil if the file is missing
	last   int64        // its last position afterwards
	kept   int64        // entries that stay
	lost   []span       // positions that get a lost entry
	cut    int64        // bytes removed after the last entry
	header bool         // it gets a new header
	torn   bool         // only a torn write is removed, as the next Open would do
}

func (w *rewriter) run() error {
	s := w.scan
	at := s.first
	w.bytes, w.like.Epoch = s.bytes, s.epoch
	w.known = at == 1 || s.bytes > 0
	for i := range s.files {
		f := &s.files[i]
		if f.base > at {
			if err := w.makeFiles(at, f.base, w.bytesBefore(i), w.timeBefore(i)); err != nil {
				return err
			}
		}
		if err := w.file(i); err != nil {
			return err
		}
		at = s.end(i)
	}
	if len(s.files) == 0 && s.synced >= at {
		return w.makeFiles(at, s.synced+1, unknown, 0)
	}
	return nil
}

// unknown marks an unknown size. Values computed from it stay negative.
const unknown = math.MinInt64 / 2

// bytesBefore returns the size of all files before file i according to its header, or unknown without a header.
func (w *rewriter) bytesBefore(i int) int64 {
	if s := w.scan; i < len(s.files) && s.files[i].headerSize > 0 {
		return s.files[i].header.Bytes
	}
	return unknown
}

func (w *rewriter) timeBefore(i int) int64 {
	if i == 0 {
		return 0
	}
	return w.scan.files[i-1].endTime
}

// file handles file i and any missing files that follow it.
func (w *rewriter) file(i int) error {
	s := w.scan
	f := &s.files[i]
	end, lastOne := s.end(i), i+1 == len(s.files)
	if f.headerSize == 0 && f.next == f.base { // nothing in it can be read
		if end > f.base {
			return w.makeFiles(f.base, end, w.bytesBefore(i+1), w.timeBefore(i))
		}
		return w.emit(fileChange{base: f.base, from: f, last: f.base - 1, cut: f.size, torn: true}, nil)
	}
	header := f.header
	if f.headerSize == 0 {
		header = w.newHeader(f.base)
		if !w.known {
			header.Bytes = max(0, w.bytesBefore(1)-f.size)
		}
	}
	w.bytes, w.known = header.Bytes, true
	w.like = header
	lost := end - f.next                                  // after the last readable entry
	room := f.size - int64(f.tail)                        // bytes there
	whole := w.bytesBefore(i+1) - w.bytes - int64(f.tail) // bytes from there to the next file
	here := lost
	switch {
	case room == 0:
		here = 0 // this file is complete
	case whole > room && int64(f.tail)+whole > madeBytes:
		here = min(lost, max(1, lost*room/whole)) // the rest is in missing files
	}
	if here == lost && whole > 0 {
		room = whole
	}
	c := fileChange{base: f.base, from: f, kept: f.next - f.base, last: f.next + here - 1, header: f.headerSize == 0}
	changed := c.header || here > 0 || len(f.holes) > 0
	for _, h := range f.holes {
		c.kept -= h.next - h.first
		c.lose(h.first, h.next)
	}
	c.lose(f.next, f.next+here)
	if lost == 0 && f.size > int64(f.tail) {
		c.cut = f.size - int64(f.tail)
		c.torn = lastOne && !changed
		changed = true
	}
	size := f.size
	if changed {
		content, err := w.rewritten(f, header, here, room)
		if err != nil {
			return err
		}
		size = int64(len(content))
		if err := w.emit(c, content); err != nil {
			return err
		}
	}
	w.bytes += size
	if here < lost {
		return w.makeFiles(f.next+here, end, w.bytesBefore(i+1), f.endTime)
	}
	return nil
}

func (c *fileChange) lose(first, next int64) {
	if first == next {
		return
	}
	if n := len(c.lost); n > 0 && c.lost[n-1].last == first-1 {
		c.lost[n-1].last = next - 1
		return
	}
	c.lost = append(c.lost, span{first, next - 1})
}

// rewritten returns the new content of a partly readable file. It ends with tail lost entries in room bytes if
// possible.
func (w *rewriter) rewritten(f *scannedFile, header commitlog.Header, tail, room int64) ([]byte, error) {
	data, _, err := readDamaged(f.path, f.size)
	if err != nil {
		return nil, err
	}
	if len(data) < f.tail {
		return nil, fmt.Errorf("store: file %s has shrunk during the salvage", f.path)
	}
	out := make([]byte, 0, f.size)
	off := 0
	for _, h := range f.holes {
		out = append(out, data[off:h.from]...)
		space := int64(h.to - h.from)
		if h.from == 0 {
			alone := h.first == h.next
			out = appendHeader(out, header, w.syncedAt(f.base-1), space, alone)
			space -= int64(len(out))
		}
		out = w.appendLost(out, h.first, h.next, space, h.time)
		off = h.to
	}
	out = append(out, data[off:f.tail]...)
	if len(out) == 0 {
		out = appendHeader(out, header, w.syncedAt(f.base-1), 0, false)
	}
	return w.appendLost(out, f.next, f.next+tail, room, f.endTime), nil
}

// newHeader returns a header for a file that has none, derived from the previous file.
func (w *rewriter) newHeader(base int64) commitlog.Header {
	h := commitlog.Header{Format: commitlog.FileFormat, Base: base, Bytes: w.bytes, Epoch: w.like.Epoch, Created: w.like.Created}
	if w.like.Base == 0 { // the first file: derive it from the next valid header
		for i := range w.scan.files {
			if f := &w.scan.files[i]; f.headerSize > 0 {
				h.Epoch, h.Created = f.header.Epoch, f.header.Created
				break
			}
		}
	}
	return h
}

// syncedAt returns the synced position that an entry at a position may record.
func (w *rewriter) syncedAt(position int64) int64 { return min(position, w.scan.synced) }

// makeFiles creates files for the missing positions [first, next). after is the total size that the following header
// records. If it is known, the files are padded to it where possible.
func (w *rewriter) makeFiles(first, next, after, time int64) error {
	bytes := after - w.bytes
	if !w.known {
		dry := *w
		dry.known, dry.emit = true, func(fileChange, []byte) error { return nil }
		if err := dry.makeFiles(first, next, unknown, time); err != nil {
			return err
		}
		w.bytes, w.known, bytes = max(0, after-dry.bytes+w.bytes), true, unknown
	}
	fill := bytes > 0 && bytes <= maxMade
	files := (next - first + maxMadeEntries - 1) / maxMadeEntries
	if fill {
		files = min(max(files, (bytes+madeBytes-1)/madeBytes), next-first)
	}
	for ; files > 0; files-- {
		share := (next - first) / files
		w.like = w.newHeader(first)
		content := appendHeader(nil, w.like, w.syncedAt(first-1), 0, false)
		room := int64(0)
		if fill {
			room = bytes/files - int64(len(content))
		}
		content = w.appendLost(content, first, first+share, room, time)
		c := fileChange{base: first, from: w.scan.fileAt(first), last: first + share - 1, header: true}
		c.lose(first, first+share)
		if err := w.emit(c, content); err != nil {
			return err
		}
		w.bytes += int64(len(content))
		bytes -= int64(len(content))
		first += share
	}
	return nil
}

// fileAt is the file with the given first position.
func (s *logScan) fileAt(base int64) *scannedFile {
	for i := range s.files {
		if s.files[i].base == base {
			return &s.files[i]
		}
	}
	return nil
}

// appendHeader appends a header entry. To fill room by itself, it may record a lower synced position.
func appendHeader(dst []byte, h commitlog.Header, synced, room int64, alone bool) []byte {
	entry := h.Entry(synced)
	if want := room - commitlog.StoredSize(len(entry)); alone && want > 0 && want < binary.MaxVarintLen64 {
		k := commitlog.UvarintLen(uint64(h.Base-1-synced)) + int(want)
		if distance := int64(1) << (7 * (k - 1)); k < binary.MaxVarintLen64 && distance <= h.Base-1 {
			entry = h.Entry(h.Base - 1 - distance)
		}
	}
	return appendStored(dst, entry)
}

// appendStored appends an entry as the WAL stores it.
func appendStored(dst, entry []byte) []byte {
	return append(binary.AppendUvarint(dst, uint64(len(entry))), entry...)
}

// appendLost appends lost entries for positions [first, next), in room bytes if possible, or else in the minimum.
func (w *rewriter) appendLost(dst []byte, first, next, room, time int64) []byte {
	if first == next {
		return dst
	}
	entry := func(position int64) lostRecord {
		l := lostRecord{position: position, storeTime: time, salvagedAt: w.now}
		if p, known := w.places[position]; known {
			l.known = true
			l.key = p.key
			l.offset = p.offset
		}
		return l
	}
	stored := func(l *lostRecord, size int) int64 {
		return commitlog.StoredSize(commitlog.CRCSize + commitlog.UvarintLen(uint64(l.position-w.syncedAt(l.position))) + size)
	}
	need := int64(0)
	for p := first; p < next; p++ {
		l := entry(p)
		need += stored(&l, l.size())
	}
	// Varint length prefixes make some totals unreachable. The second to last entry compensates.
	last, before := entry(next-1), entry(max(first, next-2))
	lastSize, more := last.size(), 0
	if spare := room - need; spare > 0 && spare < math.MaxInt32 {
		full := stored(&last, last.size()) + spare
		for try := 0; try < 4 && (try == 0 || next-first > 1); try++ {
			grown := stored(&before, before.size()+try) - stored(&before, before.size())
			if size := last.size() + w.grow(&last, full-grown, stored); stored(&last, size) == full-grown {
				lastSize, more = size, try
				break
			}
		}
	}
	buf := make([]byte, commitlog.Headroom, commitlog.Headroom+lastSize)
	for p := first; p < next; p++ {
		l := entry(p)
		size := l.size()
		switch p {
		case next - 1:
			size = lastSize
		case next - 2:
			size += more
		}
		buf = l.appendTo(buf[:commitlog.Headroom], size)
		dst = appendStored(dst, commitlog.SealEntry(buf, commitlog.Headroom, size, p, w.syncedAt(p)))
	}
	return dst
}

// grow returns the padding that makes the record of l take full bytes, or as close as possible.
func (w *rewriter) grow(l *lostRecord, full int64, stored func(*lostRecord, int) int64) int {
	n := full - stored(l, l.size())
	for k := int64(0); k < binary.MaxVarintLen32 && n-k >= 0; k++ {
		if stored(l, l.size()+int(n-k)) == full {
			return int(n - k)
		}
	}
	return 0
}

// verifyFile checks that content is a whole file of positions base to last.
func verifyFile(content []byte, path string, base, last int64) error {
	_, off, _, ok := commitlog.ParseHeader(content, base)
	if !ok {
		return commitlog.Corruptf(path, base-1, "the new file has no valid header")
	}
	for pos := base; pos <= last; pos++ {
		entry, n, ok := commitlog.CutEntry(content[off:])
		if !ok {
			return commitlog.Corruptf(path, pos, "the new file ends at byte %d", off)
		}
		rec, _, ok := commitlog.OpenEntry(entry, pos)
		if !ok || commitlog.IsHeader(rec) {
			return commitlog.Corruptf(path, pos, "the entry at byte %d of the new file is not valid", off)
		}
		if _, err := slotOf(path, pos, rec); err != nil {
			return err
		}
		off += n
	}
	if off != len(content) {
		return commitlog.Corruptf(path, last, "the new file has extra bytes after its last entry")
	}
	return nil
}
