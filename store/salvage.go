package store

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/pocketmq/pocketmq/internal/disk/abspath"
	"github.com/pocketmq/pocketmq/internal/disk/vfs"
	"github.com/pocketmq/pocketmq/store/internal/commitlog"
	"github.com/pocketmq/pocketmq/store/internal/consumequeue"
)

// PositionRange is an inclusive range of log positions.
type PositionRange struct {
	First int64 `json:"first"`
	Last  int64 `json:"last"`
}

// QueueGap is an inclusive range of queue offsets whose records are lost. Consumers skip them.
type QueueGap struct {
	Topic string `json:"topic"`
	Queue int    `json:"queue"`
	First int64  `json:"first"`
	Last  int64  `json:"last"`
}

// SalvageAction is what a salvage does to a file.
type SalvageAction string

// Actions of a salvage.
const (
	SalvageRewrite SalvageAction = "rewrite" // keep the readable entries and mark the others as lost
	SalvageMake    SalvageAction = "make"    // replace a missing or unreadable file with one that marks all its entries as lost
	SalvageRemove  SalvageAction = "remove"  // remove a file with no entry that is readable or known to have existed
)

// SalvagedFile describes the salvage of one commit-log file.
type SalvagedFile struct {
	Path   string          `json:"path"` // of the segment file
	Action SalvageAction   `json:"action"`
	First  int64           `json:"first"` // positions after the salvage; Last is First - 1 if there are none
	Last   int64           `json:"last"`
	Kept   int64           `json:"kept"`   // number of unchanged entries
	Lost   []PositionRange `json:"lost"`   // positions that are marked as lost
	Header bool            `json:"header"` // the header is lost and is recreated
	Cut    int64           `json:"cut"`    // bytes truncated after the last readable record
	Before int64           `json:"before"` // size in bytes before the salvage; -1 if the file is missing
	After  int64           `json:"after"`
}

// SalvagePlan describes a salvage before it is applied. [PlanSalvage] creates it. The exported
// fields are only a report: Apply does not read them.
type SalvagePlan struct {
	Dir   string         `json:"dir"`
	Files []SalvagedFile `json:"files"` // the files that change, in log order
	// Lost lists the unreadable positions, which are marked as lost.
	Lost []PositionRange `json:"lost"`
	// LostRecords counts the lost positions. Kept counts the readable records of all files,
	// changed or not.
	LostRecords int64 `json:"lostRecords"`
	Kept        int64 `json:"kept"`
	// Queues lists the offsets of lost records, sorted by topic, queue and offset. Unplaced
	// counts lost positions whose queue is unknown: records of open transactions, which are in
	// no queue, and the last records of a queue. Such a queue reuses their offsets.
	Queues   []QueueGap `json:"queues"`
	Unplaced int64      `json:"unplaced"`
	// First is the new start of the log if commitlog/first is corrupt and is rewritten, or else
	// 0. Queues without remaining records then restart at offset 0.
	First int64 `json:"first"`

	mark       *firstMark // to be written; nil if the current one stays
	scan       *logScan
	places     map[int64]place
	now        int64 // milliseconds, stamped into lost entries
	seen       []seenFile
	checkpoint *checkpoint
}

// seenFile is the state of a file when the plan was made.
type seenFile struct {
	path    string
	size    int64
	changed time.Time
}

// Empty reports whether there is nothing to salvage: every record is readable, up to the end of
// the log or a torn write that the next Open truncates.
func (p *SalvagePlan) Empty() bool { return len(p.Files) == 0 && p.First == 0 }

// PlanSalvage plans how to make a store writable again after synced records have become unreadable. It
// reads the whole log and changes nothing. No store may have dir open.
//
// Every readable record keeps its position, queue and offset. Each lost position gets a placeholder. If
// the surrounding records or the last checkpoint identify its queue and offset, consumers skip that
// offset. Unreadable bytes after the last record that is readable or known to be durable are truncated.
//
// Errors: [ErrInUse], [ErrNotAStore], [ErrNewerFormat], the error of ctx, file system errors, and
// [ErrDamaged] if readable records contradict each other, which a salvage cannot resolve.
func PlanSalvage(ctx context.Context, dir string) (_ *SalvagePlan, err error) {
	if dir, err = abspath.Resolve(dir); err != nil {
		return nil, fmt.Errorf("store: %w", err)
	}
	release, err := lockExisting(filepath.Clean(dir))
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, release()) }()
	f, err := lookAt(dir)
	if err != nil {
		return nil, err
	}
	s, err := f.scanLog(ctx, func(InspectProgress) {})
	if err != nil {
		return nil, err
	}
	return planSalvage(f, s)
}

func planSalvage(f *dataDir, s *logScan) (*SalvagePlan, error) {
	if err := s.contradiction(); err != nil {
		return nil, fmt.Errorf("store: %s cannot be salvaged: %w", f.dir, err)
	}
	p := &SalvagePlan{Dir: f.dir, scan: s, now: nowMillis(), checkpoint: f.checkpoint}
	seen, err := seeFiles(f.dir, s)
	if err != nil {
		return nil, err
	}
	p.seen = seen
	switch {
	case s.unmarked:
		p.First = s.first
		p.mark = &firstMark{position: s.first, bytes: max(0, s.files[0].header.Bytes), epoch: s.files[0].header.Epoch}
	case f.beginning.again: // only the checkpoint has it, and is about to be replaced
		p.mark = &firstMark{position: s.first, queues: f.beginning.queues}
		if len(s.files) > 0 {
			p.mark.bytes, p.mark.epoch = s.files[0].header.Bytes, s.files[0].header.Epoch
		}
	}
	var lost []span
	if err := p.rewriter(func(c fileChange, content []byte) error {
		lost = append(lost, c.lost...)
		return nil
	}).run(); err != nil {
		return nil, err
	}
	if p.places, err = f.attribute(s, lost); err != nil {
		return nil, fmt.Errorf("store: %s cannot be salvaged: %w", f.dir, err)
	}
	return p, p.describe()
}

// rewriter returns a rewriter that executes or simulates the plan.
func (p *SalvagePlan) rewriter(emit func(fileChange, []byte) error) *rewriter {
	return &rewriter{scan: p.scan, places: p.places, now: p.now, emit: emit}
}

// contradiction returns the error for a log whose content cannot be determined.
func (s *logScan) contradiction() error {
	for i := range s.files {
		f := &s.files[i]
		if f.stray > 0 && i+1 < len(s.files) {
			return fmt.Errorf("%w: commit log file %s holds readable records that belong to the next file, %s; "+
				"the files are from different copies of the log: move the wrong one away",
				ErrDamaged, f.path, s.files[i+1].path)
		}
		if i > 0 && f.headerSize > 0 && s.files[i-1].headerSize > 0 && f.header.Epoch < s.files[i-1].header.Epoch {
			return fmt.Errorf("%w: commit log file %s has epoch %d, but the preceding file %s has epoch %d; "+
				"the files are from different histories of the log: move the wrong ones away",
				ErrDamaged, f.path, f.header.Epoch, s.files[i-1].path, s.files[i-1].header.Epoch)
		}
	}
	return s.queues.conflict
}

// attribute finds the queue of each lost position. It uses the checkpoint, unless that contradicts the log.
func (f *dataDir) attribute(s *logScan, lost []span) (map[int64]place, error) {
	if cp := f.hinting(); cp != nil {
		hints, exact := f.hints(cp, lost)
		if places, err := s.queues.attribute(lost, hints, exact); err == nil {
			return places, nil
		}
	}
	return s.queues.attribute(lost, nil, 0)
}

// hinting returns the newest checkpoint that still has the queues: the directory's, or an unfinished salvage's copy.
func (f *dataDir) hinting() *checkpoint {
	if cp := f.checkpoint; cp != nil && cp.position > 0 {
		return cp
	}
	entries, err := os.ReadDir(f.dir)
	if err != nil {
		return nil // continue without hints
	}
	for _, e := range slices.Backward(entries) {
		if !strings.HasPrefix(e.Name(), salvagePrefix) {
			continue
		}
		dir := filepath.Join(f.dir, e.Name())
		if _, err := os.Stat(filepath.Join(dir, reportName)); err == nil {
			continue // finished
		}
		if cp, err := loadCheckpoint(dir); err == nil && cp != nil && cp.position > 0 {
			return cp
		}
	}
	return nil
}

// hints reads the checkpoint's queue entries for lost positions. They are complete up to exact, 0 after a read error.
func (f *dataDir) hints(cp *checkpoint, lost []span) (hints []hint, exact int64) {
	x := consumequeue.Extents{Series: consumequeue.ExtentSeries(filepath.Join(f.dir, queuesName), vfs.FS{}, &vfs.Handles{})}
	defer x.Handles.Close()
	exact = cp.position
	stamped := !slices.ContainsFunc(cp.extents, func(st vfs.FileState) bool { return !x.Stamped(st) })
	for i, st := range cp.queues {
		if isLight(st.Key) {
			continue
		}
		v := consumequeue.View{ID: uint32(i), Base: st.Base, Blocks: st.Blocks, Tail: st.Tail, Min: st.Min}
		if !stamped && len(v.Blocks) > 0 {
			v.Base = v.TailBase()
			v.Blocks = nil
			exact = 0
		}
		found, err := hintsOf(&v, &x, st.Key, lost)
		if err != nil {
			exact = 0
			v.Base, v.Blocks = v.TailBase(), nil
			found, _ = hintsOf(&v, &x, st.Key, lost) // the tail needs no file
		}
		hints = append(hints, found...)
	}
	return hints, exact
}

// hintsOf finds the entries of a queue that point at lost positions.
func hintsOf(v *consumequeue.View, x *consumequeue.Extents, key consumequeue.Key, lost []span) (hints []hint, err error) {
	var units []byte // from offset at on
	at := int64(-1)
	position := func(offset int64) int64 {
		if i := offset - at; at < 0 || i < 0 || i >= int64(len(units)/consumequeue.UnitSize) {
			// The whole block, so that the search stays in it.
			start := offset
			if t := v.TailBase(); offset >= t {
				start = t
			} else {
				start -= (offset - v.Base) % consumequeue.BlockUnits
			}
			var got []byte
			if got, err = v.Units(x, start); err != nil {
				return 0
			}
			units, at = got, start
		}
		return consumequeue.UnitAt(units, int(offset-at)).Position
	}
	for _, s := range lost {
		lo, hi := v.Base, v.Max()
		for lo < hi && err == nil {
			if mid := lo + (hi-lo)/2; position(mid) < s.first {
				lo = mid + 1
			} else {
				hi = mid
			}
		}
		for ; lo < v.Max() && err == nil; lo++ {
			p := position(lo)
			if err != nil || p > s.last {
				break
			}
			hints = append(hints, hint{position: p, key: key, offset: lo})
		}
		if err != nil {
			return nil, err
		}
	}
	return hints, nil
}

// describe simulates the plan to fill in its report.
func (p *SalvagePlan) describe() error {
	p.Files = []SalvagedFile{}
	p.Lost = []PositionRange{}
	p.Queues = []QueueGap{}
	needed := false
	err := p.rewriter(func(c fileChange, content []byte) error {
		if content != nil {
			if err := verifyFile(content, p.path(c), c.base, c.last); err != nil {
				return err
			}
		}
		needed = needed || !c.torn
		p.Files = append(p.Files, p.change(c, content))
		for _, s := range c.lost {
			if n := len(p.Lost); n > 0 && p.Lost[n-1].Last == s.first-1 {
				p.Lost[n-1].Last = s.last
			} else {
				p.Lost = append(p.Lost, PositionRange{First: s.first, Last: s.last})
			}
			p.LostRecords += s.last - s.first + 1
		}
		return nil
	}).run()
	if err != nil {
		return err
	}
	if !needed && p.First == 0 {
		p.Files = []SalvagedFile{}
	}
	for i := range p.scan.files {
		p.Kept += p.scan.files[i].records
	}
	p.Unplaced = p.LostRecords - int64(len(p.places))
	p.Queues = gapsOf(p.places)
	return nil
}

// gapsOf merges the places of lost records into ranges.
func gapsOf(places map[int64]place) []QueueGap {
	list := slices.SortedFunc(maps.Values(places), func(a, b place) int {
		return cmp.Or(strings.Compare(a.key.Topic, b.key.Topic), cmp.Compare(a.key.ID, b.key.ID), cmp.Compare(a.offset, b.offset))
	})
	gaps := []QueueGap{}
	for _, at := range list {
		if n := len(gaps); n > 0 && gaps[n-1].Topic == at.key.Topic && gaps[n-1].Queue == at.key.ID && gaps[n-1].Last == at.offset-1 {
			gaps[n-1].Last = at.offset
			continue
		}
		gaps = append(gaps, QueueGap{Topic: at.key.Topic, Queue: at.key.ID, First: at.offset, Last: at.offset})
	}
	return gaps
}

func (p *SalvagePlan) path(c fileChange) string {
	return commitlog.NewFile(p.scan.dir, commitlog.Header{Base: c.base}).Path
}

func (p *SalvagePlan) change(c fileChange, content []byte) SalvagedFile {
	f := SalvagedFile{
		Path: p.path(c), Action: SalvageRewrite, First: c.base, Last: c.last, Kept: c.kept, Lost: []PositionRange{},
		Header: c.header, Cut: c.cut, Before: -1, After: int64(len(content)),
	}
	if c.from != nil {
		f.Before = c.from.size
	}
	switch {
	case content == nil:
		f.Action = SalvageRemove
	case c.kept == 0 && c.header:
		f.Action = SalvageMake
	}
	for _, s := range c.lost {
		f.Lost = append(f.Lost, PositionRange{First: s.first, Last: s.last})
	}
	return f
}

// seeFiles records the state of the files that a plan depends on.
func seeFiles(dir string, s *logScan) ([]seenFile, error) {
	paths := []string{
		filepath.Join(dir, formatName), filepath.Join(dir, checkpointName),
		filepath.Join(s.dir, commitlog.FirstName), filepath.Join(s.dir, syncedName),
	}
	r := commitlog.Recovery{}
	c := commitlog.Log{Dir: s.dir}
	if err := c.List(&r); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	for i := range r.Files {
		paths = append(paths, r.Files[i].Path)
	}
	var seen []seenFile
	for _, path := range paths {
		info, err := os.Stat(path)
		switch {
		case errors.Is(err, fs.ErrNotExist):
			seen = append(seen, seenFile{path: path, size: -1})
		case err != nil:
			return nil, err
		default:
			seen = append(seen, seenFile{path: path, size: info.Size(), changed: info.ModTime()})
		}
	}
	return seen, nil
}

const (
	// A salvage's directory is named salvagePrefix and the time. A finished one contains reportName.
	salvagePrefix = "salvage-"
	reportName    = "REPORT.json"
	stagedName    = "staged"
)

// Apply carries out the plan, and does nothing if it is empty. It returns the backup directory
// "salvage-TIME" (UTC) in the data directory, which holds the original of each changed file and
// the plan as REPORT.json. The store never reads the backup, so you may remove it.
//
// An interrupted salvage adds no corruption, and a new plan completes it. The first Open after
// a salvage rebuilds the consume queues from the log.
//
// Errors: [ErrInUse], the error of ctx, file system errors, and an error if the directory has
// changed since the plan was created.
func (p *SalvagePlan) Apply(ctx context.Context) (dir string, err error) {
	return p.apply(ctx, vfs.Durable())
}

func (p *SalvagePlan) apply(ctx context.Context, disk vfs.FS) (_ string, err error) {
	if p.Empty() {
		return "", nil
	}
	lock, err := vfs.Lock(filepath.Join(p.Dir, lockName))
	if errors.Is(err, vfs.ErrLocked) {
		return "", inUse(p.Dir)
	}
	if err != nil {
		return "", fmt.Errorf("store: lock directory %s: %w", p.Dir, err)
	}
	defer func() { err = errors.Join(err, vfs.Unlock(lock)) }()
	seen, err := seeFiles(p.Dir, p.scan)
	if err != nil {
		return "", err
	}
	if !slices.Equal(seen, p.seen) {
		return "", fmt.Errorf("store: directory %s has changed since the salvage was planned; plan it again", p.Dir)
	}
	w := salvager{plan: p, disk: disk}
	if err := w.run(ctx); err != nil {
		return w.dir, fmt.Errorf("store: salvage of %s stopped without losing readable records; fix the cause and plan it again: %w", p.Dir, err)
	}
	return w.dir, nil
}

// salvager executes a plan. After an interruption at any step, the directory can be planned again:
//
//  1. Stage the new files in the salvage's directory, and copy the old ones there.
//  2. Rewrite commitlog/first if it is corrupt, and write the known durable position to commitlog/synced. Remove
//     the queues from the checkpoint, because they would point at records that become lost entries.
//  3. Put the new files in place, with one rename each.
//  4. Write the report, which marks the salvage as finished.
type salvager struct {
	plan    *SalvagePlan
	disk    vfs.FS
	dir     string
	changes []fileChange
}

func (w *salvager) run(ctx context.Context) error {
	if err := w.makeDir(); err != nil {
		return err
	}
	if err := w.prepare(ctx); err != nil {
		return errors.Join(err, w.disk.Remove(w.dir)) // nothing has been changed
	}
	if m := w.plan.mark; m != nil {
		if err := errors.Join(w.disk.Mkdir(w.plan.scan.dir), m.save(w.plan.scan.dir, w.disk)); err != nil {
			return err
		}
	}
	if err := errors.Join(w.disk.Remove(filepath.Join(w.plan.Dir, StateDir)), w.saveSynced(), w.dropQueues()); err != nil {
		return err
	}
	for _, c := range w.changes {
		if err := w.replace(c); err != nil {
			return err
		}
	}
	if err := w.disk.Remove(filepath.Join(w.dir, stagedName)); err != nil {
		return err
	}
	text, err := json.MarshalIndent(w.plan, "", "  ")
	if err != nil {
		return err
	}
	return replaceFile(filepath.Join(w.dir, reportName), append(text, '\n'), w.disk)
}

// prepare stages the new files and copies the old ones.
func (w *salvager) prepare(ctx context.Context) error {
	err := w.plan.rewriter(func(c fileChange, content []byte) error {
		if err := ctx.Err(); err != nil {
			return err
		}
		w.changes = append(w.changes, c)
		return w.stage(c, content)
	}).run()
	if err != nil {
		return err
	}
	return w.backUp()
}

// makeDir creates the salvage's directory under an unused name.
func (w *salvager) makeDir() error {
	name := salvagePrefix + time.Now().UTC().Format("20060102T150405Z")
	for n := 1; ; n++ {
		w.dir = filepath.Join(w.plan.Dir, name)
		if n > 1 {
			w.dir = filepath.Join(w.plan.Dir, fmt.Sprintf("%s.%d", name, n))
		}
		if _, err := os.Lstat(w.dir); err == nil {
			continue
		}
		return errors.Join(w.disk.Mkdir(w.dir), w.disk.SyncDir(w.plan.Dir))
	}
}

func (w *salvager) stagedPath(c fileChange) string {
	return filepath.Join(w.dir, stagedName, commitlog.FileName(c.base))
}

// stage writes the new content of a file into the salvage's directory.
func (w *salvager) stage(c fileChange, content []byte) error {
	if content == nil {
		return nil
	}
	path := w.stagedPath(c)
	if err := w.disk.Mkdir(filepath.Dir(path)); err != nil {
		return err
	}
	return w.write(path, content)
}

func (w *salvager) write(path string, content []byte) error {
	f, err := w.disk.Create(path)
	if err != nil {
		return err
	}
	_, err = f.Write(content)
	if err == nil {
		err = w.disk.SyncFile(f)
	}
	if err = errors.Join(err, f.Close()); err == nil {
		w.disk.Untrack(path)
	}
	return err
}

// backUp copies the files that will change into the salvage's directory.
func (w *salvager) backUp() error {
	copies := filepath.Join(w.dir, commitLogName)
	if w.plan.mark != nil {
		if err := w.disk.Mkdir(copies); err != nil {
			return err
		}
		if err := w.copyFile(filepath.Join(w.plan.scan.dir, commitlog.FirstName), filepath.Join(copies, commitlog.FirstName)); err != nil {
			return err
		}
		if err := w.disk.SyncDir(copies); err != nil {
			return err
		}
	}
	for _, c := range w.changes {
		if c.from == nil {
			continue
		}
		to := filepath.Join(copies, commitlog.FileName(c.base))
		if err := errors.Join(w.disk.Mkdir(copies), w.disk.Mkdir(to)); err != nil {
			return err
		}
		if err := w.copyFile(c.from.path, filepath.Join(to, commitlog.SegmentName)); err != nil {
			return err
		}
		if err := errors.Join(w.disk.SyncDir(to), w.disk.SyncDir(copies)); err != nil {
			return err
		}
	}
	if err := w.copyFile(filepath.Join(w.plan.Dir, checkpointName), filepath.Join(w.dir, checkpointName)); err != nil {
		return err
	}
	return w.disk.SyncDir(w.dir)
}

// copyFile copies a file if it exists. An unreadable file gets a hard link instead, which survives its replacement.
func (w *salvager) copyFile(from, to string) error {
	content, err := vfs.ReadFile(from)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		w.disk.TrackEntry(to) // only the name is new
		return vfs.Retry(func() error { return os.Link(from, to) })
	}
	return w.write(to, content)
}

// saveSynced writes the known durable position to commitlog/synced.
func (w *salvager) saveSynced() error {
	if w.plan.scan.synced == 0 {
		return nil
	}
	var m syncedMark
	return errors.Join(w.disk.Mkdir(w.plan.scan.dir), m.load(w.plan.scan.dir, w.disk), m.raise(w.plan.scan.synced))
}

// dropQueues replaces the checkpoint by one that holds no queues.
func (w *salvager) dropQueues() error {
	cp := w.plan.checkpoint
	if cp == nil || cp.position == 0 {
		return nil
	}
	return replaceCheckpoint(w.plan.Dir, w.disk, func(f *os.File) error { return writeWithoutQueues(f, *cp) })
}

// replace renames one new file over the old one.
func (w *salvager) replace(c fileChange) error {
	path := w.plan.path(c)
	root := filepath.Dir(filepath.Dir(path))
	staged := w.stagedPath(c)
	if _, err := os.Stat(staged); errors.Is(err, fs.ErrNotExist) {
		// The whole file is removed. Its copy exists.
		return errors.Join(w.disk.Remove(filepath.Dir(path)), w.disk.SyncDir(root))
	}
	for _, dir := range []string{root, filepath.Dir(path)} {
		if err := errors.Join(w.disk.Mkdir(dir), w.disk.SyncDir(filepath.Dir(dir))); err != nil {
			return err
		}
	}
	return errors.Join(w.disk.Rename(staged, path), w.disk.SyncDir(filepath.Dir(path)))
}
