package logstate

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io/fs"

	"github.com/pocketmq/pocketmq/internal/broker/statemark"
	"github.com/pocketmq/pocketmq/internal/disk/vfs"
	"github.com/pocketmq/pocketmq/store"
)

// A snapshot is a cache: it is not synced or replicated, and is ignored unless it is
// intact and belongs to the log. docs/internals/file-formats.md has its layout.

const (
	snapshotVersion = 1
	// A periodic save waits until the log has grown by minReplayBytes and by replayFactor
	// times the last snapshot. That bounds both the replay and the extra writes.
	minReplayBytes = 1 << 20
	replayFactor   = 4
)

// ErrSnapshot reports a malformed snapshot.
var ErrSnapshot = errors.New("malformed snapshot")

// header identifies the last record that a snapshot covers. The position alone would
// not, because positions are reused after a truncation.
type header struct {
	Version         uint32
	Position, Epoch int64
	RecordCRC       uint32
}

// savedSnapshot describes the file. The zero value means that there is none.
type savedSnapshot struct {
	position int64 // that it covers; 0 if Load has ignored it
	bytes    int64
}

type sectionHeader struct {
	Kind statemark.Kind
	Size uint64
}

func headerAt(st *store.Store, position int64) (header, error) {
	b, err := st.ReadLog(position, 1)
	if err != nil || len(b.Records) == 0 {
		return header{}, cmp.Or(err, store.ErrNoRecord)
	}
	return header{snapshotVersion, position, b.Epoch, crc32.ChecksumIEEE(b.Records[0])}, nil
}

// SaveIfDue is Save if the log has grown enough since the last snapshot.
func (r *Runner) SaveIfDue(ctx context.Context) error {
	if err := r.removeUnusable(); err != nil {
		return err
	}
	r.mu.Lock()
	st, saved := r.store, r.saved
	r.mu.Unlock()
	if st.BytesBetween(saved.position, st.Positions().Dispatched) < max(minReplayBytes, replayFactor*saved.bytes) {
		return nil
	}
	return r.Save(ctx)
}

// removeUnusable frees the space of a snapshot that no start can use. Save may never replace it,
// because a full store saves none, and a limited log may stay too short to make one due.
func (r *Runner) removeUnusable() error {
	r.mu.Lock()
	st, saved, isLoaded := r.store, r.saved, r.err == nil
	r.mu.Unlock()
	isUnusable := saved.bytes > 0 && saved.position < st.Positions().Min
	refusal := st.Err()
	mayRemove := refusal == nil || errors.Is(refusal, store.ErrDiskFull)
	if !isLoaded || !isUnusable || !mayRemove {
		return nil
	}
	if err := r.Disk.Remove(r.file); err != nil {
		return err
	}
	r.noteSaved(st, savedSnapshot{})
	return nil
}

// Save syncs the log and writes a snapshot. Calls must not overlap.
func (r *Runner) Save(ctx context.Context) error {
	st, position, sections := r.capture()
	if sections == nil {
		return nil
	}
	if position > st.Positions().Synced {
		if err := st.Sync(ctx); err != nil {
			return err
		}
	}
	if r.BeforeSave != nil {
		if err := r.BeforeSave(); err != nil {
			return err
		}
	}
	h, err := headerAt(st, position)
	if err != nil {
		return err
	}
	data, _ := binary.Append(nil, binary.BigEndian, h) // fixed-size types always encode
	for i, section := range sections {
		data, _ = binary.Append(data, binary.BigEndian, sectionHeader{r.machines[i].Kind(), uint64(len(section))})
		data = append(data, section...)
	}
	data = binary.BigEndian.AppendUint32(data, crc32.ChecksumIEEE(data))
	if err := r.replaceFile(data); err != nil {
		return err
	}
	r.noteSaved(st, savedSnapshot{position, int64(len(data))})
	return nil
}

// noteSaved records the file's state, unless Load has read it again for another store.
func (r *Runner) noteSaved(st *store.Store, saved savedSnapshot) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.store == st {
		r.saved = saved
	}
}

// capture returns the machines' states as of a position, or none if there is nothing to save.
func (r *Runner) capture() (st *store.Store, position int64, sections [][]byte) {
	r.mu.Lock()
	defer r.mu.Unlock()
	st = r.store
	log := st.Positions()
	position = max(r.applied, log.Dispatched)
	if r.file == "" || r.err != nil || !st.HasState() || st.Err() != nil || position == r.saved.position || position < log.Min {
		return nil, 0, nil
	}
	for _, m := range r.machines {
		sections = append(sections, m.Snapshot())
	}
	return st, position, sections
}

// replaceFile syncs nothing, so a power loss may leave an empty or missing snapshot.
func (r *Runner) replaceFile(data []byte) error {
	tmp := r.file + ".tmp"
	if err := r.Disk.WithoutSync().WriteFile(tmp, data, 0o640); err != nil {
		return errors.Join(err, r.Disk.Remove(tmp))
	}
	return r.Disk.Rename(tmp, r.file)
}

// restore sets the machines to the snapshot. Without a usable one it empties them.
func (r *Runner) restore(st *store.Store) (saved savedSnapshot) {
	if r.file != "" && st.HasState() {
		data, err := vfs.ReadFile(r.file)
		if err == nil {
			saved.bytes = int64(len(data))
			saved.position, err = r.decode(st, data)
		}
		if err == nil {
			return saved
		}
		if !errors.Is(err, fs.ErrNotExist) {
			r.log.Info("state snapshot ignored: replaying the log", "file", r.file, "reason", err)
		}
	}
	for _, m := range r.machines {
		_ = m.Restore(nil) // cannot fail
	}
	return saved
}

func (r *Runner) decode(st *store.Store, data []byte) (position int64, _ error) {
	end := len(data) - crc32.Size
	if end < 0 || crc32.ChecksumIEEE(data[:end]) != binary.BigEndian.Uint32(data[end:]) {
		return 0, ErrSnapshot
	}
	buf := bytes.NewBuffer(data[:end])
	var h header
	if binary.Read(buf, binary.BigEndian, &h) != nil {
		return 0, ErrSnapshot
	}
	if want, err := headerAt(st, h.Position); err != nil || h != want {
		return 0, cmp.Or(err, errors.New("it has another version or belongs to another log"))
	}
	for _, m := range r.machines {
		s := sectionHeader{Kind: statemark.Metadata} // format 4 ends before that section
		if buf.Len() > 0 && binary.Read(buf, binary.BigEndian, &s) != nil || s.Kind != m.Kind() || s.Size > uint64(buf.Len()) {
			return 0, ErrSnapshot
		}
		if err := m.Restore(buf.Next(int(s.Size))); err != nil {
			return 0, err
		}
	}
	return h.Position, nil
}
