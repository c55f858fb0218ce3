package keyindex

import (
	"cmp"
	"slices"

	"github.com/pocketmq/pocketmq/internal/disk/vfs"
)

// Walker iterates over all entries by position, then hash, and verifies the runs. It holds
// one run or table in memory at a time.
type Walker struct {
	x        *Index
	logStart func() int64
	runs     []*run   // not yet visited
	tables   []*Table // likewise; they follow the runs
	span     Span     // of the current run or table
	rest     []Entry  // its remaining entries
}

// Walk returns a Walker over the current entries. It skips the runs that end before logStart,
// the first position of the log.
func (x *Index) Walk(logStart func() int64) *Walker {
	v := x.view()
	return &Walker{x: x, logStart: logStart, runs: v.runs, tables: v.tables()}
}

// Next consumes the entry that Peek has returned, and returns its hash.
func (w *Walker) Next() uint32 {
	hash := w.rest[0].Hash
	w.rest = w.rest[1:]
	return hash
}

// Peek returns the position and store time of the next entry. ok is false after the last one.
func (w *Walker) Peek() (position, time int64, ok bool, err error) {
	for len(w.rest) == 0 {
		switch {
		case len(w.runs) > 0:
			r := w.runs[0]
			w.runs = w.runs[1:]
			if r.Last < w.logStart() {
				continue
			}
			if w.rest, err = w.x.readRun(r); err != nil {
				return 0, 0, false, err
			}
			w.span = r.Span
		case len(w.tables) > 0:
			t := w.tables[0]
			w.tables = w.tables[1:]
			w.span, w.rest = t.Span, slices.Concat(t.Chunks()...)
		default:
			return 0, 0, false, nil
		}
		slices.SortFunc(w.rest, func(a, b Entry) int {
			return cmp.Or(cmp.Compare(a.Position, b.Position), cmp.Compare(a.Hash, b.Hash))
		})
	}
	return w.span.First + int64(w.rest[0].Position), w.span.FirstTime + int64(w.rest[0].Time), true, nil
}

// readRun reads a whole run and verifies it.
func (x *Index) readRun(r *run) ([]Entry, error) {
	fd, err := x.acquire(r)
	if err != nil {
		return nil, err
	}
	defer x.Handles.Release(fd)
	b := make([]byte, vfs.BlockSize)
	if err := r.read(fd, 0, b); err != nil {
		return nil, err
	}
	s, firstHashes, ok := parseRunHeader(b)
	if !ok || s != r.Span {
		return nil, r.corrupt(0, "not the header that was written")
	}
	entries := make([]Entry, 0, r.Entries)
	top := uint32(0) // highest relative position
	for i := range firstHashes {
		block, err := r.block(fd, i, b)
		if err != nil {
			return nil, err
		}
		for j := range r.inBlock(i) {
			e := block.entry(j)
			n := len(entries)
			wrongFirstHash := j == 0 && e.Hash != firstHashes[i]
			descends := n > 0 && (e.Hash < entries[n-1].Hash || e.Hash == entries[n-1].Hash && e.Position < entries[n-1].Position)
			if wrongFirstHash || descends {
				return nil, r.corrupt(uint32(i)+1, "the entries are not sorted")
			}
			entries = append(entries, e)
			top = max(top, e.Position)
		}
	}
	if r.First+int64(top) != r.Last {
		return nil, r.corrupt(0, "the positions in the header differ from those of the entries")
	}
	return entries, nil
}
