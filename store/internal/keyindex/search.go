package keyindex

import (
	"context"
	"errors"
	"io/fs"
	"slices"

	"github.com/pocketmq/pocketmq/internal/disk/vfs"
)

// Query selects the entries of one hash.
type Query struct {
	Hash     uint32
	From, To int64 // store times in milliseconds, inclusive
	Below    int64 // positions from here on are excluded
	// LogStart returns the first position of the log, which may rise during a search.
	LogStart func() int64
}

// skips reports whether a run or table has nothing to find.
func (q *Query) skips(s Span) bool {
	return s.LastTime < q.From || s.FirstTime > q.To || s.Last < q.LogStart() || s.First >= q.Below
}

// Search calls yield with the position of each record that q selects, newest first, until
// yield returns false. It reads about one block per run within the times. It returns
// [ErrCorrupt], the error of ctx, or an error of the file system.
func (x *Index) Search(ctx context.Context, q Query, yield func(position int64) bool) error {
	return x.SearchUntil(ctx.Err, q, yield)
}

// SearchUntil is Search for a caller without a context. It ends when stop returns an error.
func (x *Index) SearchUntil(stop func() error, q Query, yield func(position int64) bool) error {
	more := true
	visit := func(s Span, e Entry) bool {
		position, time := s.First+int64(e.Position), s.FirstTime+int64(e.Time)
		if time >= q.From && time <= q.To && position < q.Below {
			q.Below = position // a record may have several keys with this hash
			more = yield(position)
		}
		return more
	}
	v := x.view()
	for _, t := range slices.Backward(v.tables()) {
		if q.skips(t.Span) {
			continue
		}
		for _, chunk := range slices.Backward(t.Chunks()) {
			for i := len(chunk) - 1; i >= 0; i-- {
				if chunk[i].Hash == q.Hash && !visit(t.Span, chunk[i]) {
					return nil
				}
			}
		}
	}
	b := make([]byte, vfs.BlockSize)
	for _, r := range slices.Backward(v.runs) {
		if q.skips(r.Span) {
			continue
		}
		if err := stop(); err != nil {
			return err
		}
		fd, err := x.acquire(r)
		if err != nil {
			if r.Last < q.LogStart() {
				return nil // deleted with its records, like all earlier runs
			}
			return err
		}
		err = r.find(fd, q.Hash, b, func(e Entry) bool { return visit(r.Span, e) })
		x.Handles.Release(fd)
		if err != nil || !more {
			return err
		}
	}
	return nil
}

// acquire opens the file of a run for reading.
func (x *Index) acquire(r *run) (*vfs.Handle, error) {
	fd, err := x.Handles.Acquire(r.file.Path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, r.corrupt(0, "the file is missing")
	}
	return fd, err
}
