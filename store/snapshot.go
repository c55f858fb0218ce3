package store

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"iter"
	"path"
	"path/filepath"
	"slices"
	"sync/atomic"

	"github.com/pocketmq/pocketmq/internal/disk/vfs"
	"github.com/pocketmq/pocketmq/store/internal/commitlog"
)

// Snapshot is the content of a running store at one instant, as the files of a data directory
// for broker ID 0. It omits the consume queues and the key index, which [Open] rebuilds.
// The time until that Open does not count towards the age of the records.
//
// Appends, compaction and retention continue while it is read. Retention only waits with the
// log files that have not been read yet, so read a Snapshot to its end or close it. It is not
// safe for concurrent use.
type Snapshot struct {
	health      *health
	retention   *retention
	last, epoch int64
	files       []snapshotFile

	at     int          // index of the file that Read continues with
	offset int64        // in that file
	needs  atomic.Int64 // first position that has not been read
}

// snapshotFile is a prefix of a log file, or data. Written bytes of an open store never change.
type snapshotFile struct {
	name string
	size int64
	log  *commitlog.File
	data []byte
}

// Snapshots returns a [Snapshot] of each store, all of the same instant: if one has a record, the
// others have every record that was acknowledged before that one's append began. Appends pause
// for a time that does not depend on the size of the stores. The stores must be distinct.
//
// Errors: [ErrClosed]; [ErrReadOnly], because the end of such a log is unreadable.
func Snapshots(stores ...*Store) ([]*Snapshot, error) {
	snapshots := make([]*Snapshot, len(stores))
	for i, s := range stores {
		switch {
		case s.health.closed.Load():
			return nil, ErrClosed
		case s.health.readOnly != nil:
			return nil, s.health.readOnly
		case slices.Contains(stores[:i], s):
			return nil, fmt.Errorf("store: snapshot of %s is requested twice", s.cfg.Dir)
		}
		s.retention.pin()
		defer s.retention.unpin()
		snapshots[i] = &Snapshot{health: &s.health, retention: &s.retention}
	}

	// No store assigns a position until the ends of all are known.
	ordered := slices.SortedFunc(slices.Values(stores), func(a, b *Store) int { return cmp.Compare(a.cfg.Dir, b.cfg.Dir) })
	for _, s := range ordered {
		s.appender.freeze()
	}
	logs, lastSizes := make([][]*commitlog.File, len(stores)), make([]int64, len(stores))
	for i, s := range stores {
		snapshots[i].last = s.log.Written() // first, so that the files cover it
		logs[i] = s.log.Files()
		lastSizes[i] = logs[i][len(logs[i])-1].Bytes()
	}
	for _, s := range ordered {
		s.appender.thaw()
	}

	for i, snap := range snapshots {
		if err := stores[i].listSnapshot(snap, logs[i], lastSizes[i]); err != nil {
			return nil, fmt.Errorf("store: snapshot of %s: %w", stores[i].cfg.Dir, err)
		}
	}
	for _, snap := range snapshots {
		snap.retention.pinFrom(&snap.needs)
	}
	return snapshots, nil
}

// listSnapshot collects the files. The start of the log is pinned.
func (s *Store) listSnapshot(p *Snapshot, log []*commitlog.File, lastSize int64) error {
	for i, f := range log {
		size := f.Bytes()
		if i == len(log)-1 {
			size = lastSize
		}
		p.epoch = f.Header.Epoch
		if size > 0 { // else it has no header yet
			p.files = append(p.files, snapshotFile{name: path.Join(commitLogName, commitlog.FileName(f.Base), commitlog.SegmentName), size: size, log: f})
		}
	}
	p.needs.Store(log[0].Base)
	add := func(name string, data []byte) {
		p.files = append(p.files, snapshotFile{name: name, size: int64(len(data)), data: data})
	}
	switch first, err := vfs.ReadFile(filepath.Join(s.log.Dir, commitlog.FirstName)); {
	case err == nil:
		add(path.Join(commitLogName, commitlog.FirstName), first)
	case !errors.Is(err, fs.ErrNotExist) || log[0].Base > 1:
		return err
	}
	// With this mark a copy that is cut short counts as corrupt, not as a torn write.
	mark := make([]byte, syncedSize)
	copy(mark, syncedSlotOf(p.last, 0))
	add(path.Join(commitLogName, syncedName), mark)
	add(pausesName, encodePauses(nowMillis(), s.pauses.all()))

	id, err := readIdentity(s.cfg.Dir) // the format is raised before a record needs it
	if id == nil {
		return cmp.Or(err, ErrClosed)
	}
	id.ID = 0
	text, _ := json.Marshal(id.sealed()) // strings and integers
	add(formatName, append(text, '\n'))  // last: Open refuses a directory without it
	return nil
}

// End returns a position up to which the snapshot has all records, and the epoch of its last file.
func (p *Snapshot) End() (position, epoch int64) { return p.last, p.epoch }

// Files yields the slash-separated name and the size in bytes of each file, in the order of Read.
func (p *Snapshot) Files() iter.Seq2[string, int64] {
	return func(yield func(string, int64) bool) {
		for _, f := range p.files {
			if !yield(f.name, f.size) {
				return
			}
		}
	}
}

// Read reads the contents of the files, one after the other. It does not verify them. It fails with
// [ErrClosed] once the store is closed, because the log may then be truncated. Where a log file is
// too short or unreadable, it returns zeros together with [ErrDamaged], and can continue.
func (p *Snapshot) Read(b []byte) (n int, err error) {
	if p.at == len(p.files) {
		return 0, io.EOF
	}
	f := p.files[p.at]
	b = b[:min(int64(len(b)), f.size-p.offset)]
	if f.log == nil {
		n = copy(b, f.data[p.offset:])
	} else if n, err = p.readLog(f.log, b); err != nil && n == 0 {
		return 0, err
	}
	p.offset += int64(n)
	if p.offset < f.size {
		return n, err
	}
	p.at, p.offset = p.at+1, 0
	if f.log != nil {
		if next := p.files[p.at].log; next != nil {
			p.needs.Store(next.Base)
		} else {
			p.retention.unpinFrom(&p.needs)
		}
	}
	return n, err
}

// readLog keeps no file open, which would block its removal on Windows.
func (p *Snapshot) readLog(f *commitlog.File, b []byte) (n int, err error) {
	file, err := vfs.OpenRead(f.Path)
	if err == nil {
		if n, err = file.ReadAt(b, p.offset); err != nil {
			err = commitlog.Corruptf(f.Path, f.Base, "the file cannot be read at byte %d, before its last record: %v", p.offset+int64(n), err)
			readable, _ := readPages(io.NewSectionReader(file, p.offset, int64(len(b))), int64(len(b)))
			clear(b[copy(b, readable):])
			n = len(b)
		}
		_ = file.Close() // only read
	}
	if p.health.closed.Load() {
		return 0, ErrClosed
	}
	return n, err
}

// Close lets retention delete the files that were not read. It returns nil.
func (p *Snapshot) Close() error {
	p.retention.unpinFrom(&p.needs)
	return nil
}
