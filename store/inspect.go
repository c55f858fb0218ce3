package store

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"path/filepath"
	"slices"
	"time"

	"github.com/pocketmq/pocketmq/internal/disk/vfs"
	"github.com/pocketmq/pocketmq/store/internal/commitlog"
	"github.com/pocketmq/pocketmq/store/internal/consumequeue"
	"github.com/pocketmq/pocketmq/store/internal/keyindex"
)

// OpenOutcome predicts what [Open] does with a directory.
type OpenOutcome string

// Outcomes of [Open].
const (
	OpensClean    OpenOutcome = "clean"     // opens unchanged
	OpensCut      OpenOutcome = "cut"       // opens after truncating a torn write
	OpensReadOnly OpenOutcome = "read-only" // opens read-only, up to the corruption
	OpensRefused  OpenOutcome = "refused"   // fails
)

// FindingKind classifies a [Finding].
type FindingKind string

// Kinds of findings.
const (
	FindingDamage        FindingKind = "damage"        // corruption: unreadable positions in a file
	FindingHeader        FindingKind = "header"        // a file without a valid header
	FindingMissing       FindingKind = "missing"       // positions that no file holds
	FindingTorn          FindingKind = "torn"          // a torn write that a crash left; never reported as durable
	FindingRest          FindingKind = "rest"          // extra bytes at the end of a file other than the last
	FindingContradiction FindingKind = "contradiction" // readable records that contradict each other
	FindingStray         FindingKind = "stray"         // an unexpected file that prevents opening
	FindingBeginning     FindingKind = "beginning"     // the start of the log is unknown
	FindingQueues        FindingKind = "queues"        // consume queues or key index do not match the log; they can be rebuilt
	FindingIndex         FindingKind = "index"         // a corrupt key-index file; it can be rebuilt
	FindingState         FindingKind = "state"         // a corrupt state file of a server; reported by the pocketmq command, not by Inspect
)

// Finding describes one problem and its fix. Text and Remedy are for people to read.
type Finding struct {
	Kind   FindingKind `json:"kind"`
	Path   string      `json:"path"`            // the file, or the directory of a missing file
	First  int64       `json:"first,omitempty"` // the affected positions; 0 if none
	Last   int64       `json:"last,omitempty"`
	Byte   int64       `json:"byte,omitempty"` // byte offset of the problem in the file
	Text   string      `json:"text"`
	Remedy string      `json:"remedy"`
	// Harmless reports that no action is needed: the next Open fixes the problem without loss.
	Harmless bool `json:"harmless,omitempty"`
}

// InspectedFile is one file of the commit log.
type InspectedFile struct {
	Path    string    `json:"path"`    // of the segment file
	First   int64     `json:"first"`   // its positions; Last is First - 1 if there are none
	Last    int64     `json:"last"`    // includes unreadable positions
	Bytes   int64     `json:"bytes"`   // on disk
	Epoch   int64     `json:"epoch"`   // 0 without a valid header
	Created time.Time `json:"created"` // from the header; zero without a valid one
	Records int64     `json:"records"` // readable
	Lost    int64     `json:"lost"`    // marked as lost by an earlier salvage
	Bad     int64     `json:"bad"`     // unreadable positions
	// FirstStored and LastStored are the store times of the first and last readable record, or zero.
	FirstStored time.Time `json:"firstStored,omitzero"`
	LastStored  time.Time `json:"lastStored,omitzero"`
}

// InspectedQueue is one queue, as derived from the readable records.
type InspectedQueue struct {
	Topic   string `json:"topic"`
	ID      int    `json:"id"`
	Min     int64  `json:"min"`     // its first offset
	Max     int64  `json:"max"`     // the offset of its next record
	Records int64  `json:"records"` // readable
	Lost    int64  `json:"lost"`    // marked as lost by an earlier salvage
	Bad     int64  `json:"bad"`     // offsets between Min and Max whose records are unreadable

	// Copies counts the records of a compacted queue that compactions have rewritten, including
	// superseded ones. Their offsets may be below Min.
	Copies int64 `json:"copies,omitempty"`
}

// InspectedCheckpoint is the checkpoint of a data directory.
type InspectedCheckpoint struct {
	Clean    bool  `json:"clean"`    // written by Close; false proves nothing, as Close may keep an earlier one
	Synced   int64 `json:"synced"`   // last synced position
	Position int64 `json:"position"` // last position that its queues and index cover; 0 if none
	Min      int64 `json:"min"`      // first position of the log
	Queues   int   `json:"queues"`
	Keys     int64 `json:"keys"` // entries of its key index
	Runs     int   `json:"runs"` // sorted runs in the index files
	// Usable reports that the next Open loads the checkpoint's queues and replays only the
	// later records. Otherwise it replays the whole log.
	Usable bool `json:"usable"`
}

// Inspection describes the content of a data directory. Its JSON names are stable.
type Inspection struct {
	Dir     string `json:"dir"`
	Format  int    `json:"format"`
	Cluster string `json:"cluster"`
	Broker  string `json:"broker"`
	ID      int64  `json:"id"`

	First   int64 `json:"first"`   // positions of the log; Last is First - 1 if it is empty
	Last    int64 `json:"last"`    // readable, or known to have existed
	Synced  int64 `json:"synced"`  // last position known to be durable
	Records int64 `json:"records"` // readable
	Lost    int64 `json:"lost"`    // marked as lost by an earlier salvage
	Bytes   int64 `json:"bytes"`   // of the commit log

	Files      []InspectedFile      `json:"files"`      // in log order
	Queues     []InspectedQueue     `json:"queues"`     // in the order of their first write
	Checkpoint *InspectedCheckpoint `json:"checkpoint"` // nil without a valid one

	Opens OpenOutcome `json:"opens"`
	// Cut counts the records that the next Open truncates; see [Store.Cut].
	Cut      int       `json:"cut"`
	Findings []Finding `json:"findings"` // empty if there is no problem
	// Salvage is the plan of a salvage, or nil if none is needed or possible.
	Salvage *SalvagePlan `json:"salvage"`
}

// Inspect verifies a data directory that no store has open, such as a stopped broker's or a
// copy. It reads every record, and runs [Store.Check] on the part that the checkpoint covers.
// It changes nothing. If the directory has a lock file, Inspect holds the lock meanwhile. It
// reads the log twice, or three times if the next Open must replay all of it. It needs memory
// for one file and for the list of lost records.
//
// Problems with the data are findings in the result, not errors. Errors: [ErrInUse],
// [ErrNotAStore], [ErrNewerFormat], the error of ctx and file system errors.
func Inspect(ctx context.Context, dir string) (*Inspection, error) {
	return InspectWithProgress(ctx, dir, nil)
}

// InspectProgress is the progress of an inspection.
type InspectProgress struct {
	// Pass names the current pass over the log: "records", "recovery" or "queues". A pass
	// with nothing to read is skipped.
	Pass        string
	Done, Total int64 // in files or records
}

// InspectWithProgress is like [Inspect], but calls progress, if not nil, on the caller's
// goroutine after each file or record.
func InspectWithProgress(ctx context.Context, dir string, progress func(InspectProgress)) (_ *Inspection, err error) {
	if progress == nil {
		progress = func(InspectProgress) {}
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
	s, err := f.scanLog(ctx, progress)
	if err != nil {
		return nil, err
	}
	in := inspector{dataDir: f, scan: s, progress: progress, result: &Inspection{
		Dir: f.dir, Format: f.identity.Format, Cluster: f.identity.Cluster, Broker: f.identity.Broker, ID: f.identity.ID,
		Opens: OpensClean, Files: []InspectedFile{}, Queues: []InspectedQueue{}, Findings: []Finding{},
	}}
	return in.result, in.run(ctx)
}

// inspector collects the findings of Inspect.
type inspector struct {
	dataDir  *dataDir
	scan     *logScan
	result   *Inspection
	progress func(InspectProgress)
	// good is the position up to which every record can be read.
	good int64
	// usable means that the next Open loads the checkpoint's queues. damage is the corruption that its replay finds.
	usable bool
	damage error
}

const (
	salvageRemedy = "restore the file from a copy, or keep the readable records with inspect --salvage"
	rebuildRemedy = "remove the file checkpoint from the data directory; the next start then rebuilds the consume queues and key index from the log"
	syncedRemedy  = "start and stop the broker, which copies the synced position from the file checkpoint to commitlog/synced; " +
		"then remove the file checkpoint, and the next start rebuilds the consume queues and key index"
)

func (in *inspector) run(ctx context.Context) error {
	r, s := in.result, in.scan
	if err := in.predict(); err != nil {
		return err
	}
	in.files()
	in.queues()
	if err := s.contradiction(); err != nil {
		in.find(Finding{Kind: FindingContradiction, Path: s.dir, Text: err.Error(), Remedy: "restore the directory from a copy"})
	} else if plan, err := planSalvage(in.dataDir, s); err == nil && !plan.Empty() {
		r.Salvage = plan
	} else if errors.Is(err, ErrDamaged) {
		in.find(Finding{Kind: FindingContradiction, Path: s.dir, Text: err.Error(), Remedy: "restore the directory from a copy"})
	} else if err != nil {
		return err
	}
	if err := in.check(ctx); err != nil {
		return err
	}
	return in.outcome()
}

func (in *inspector) find(f Finding) { in.result.Findings = append(in.result.Findings, f) }

// millis converts milliseconds to a time in UTC, and 0 to the zero time.
func millis(ms int64) time.Time {
	if ms == 0 {
		return time.Time{}
	}
	return time.UnixMilli(ms).UTC()
}

// files describes the files, and the problems in and between them.
func (in *inspector) files() {
	r, s := in.result, in.scan
	r.First = s.first
	r.Last = s.first - 1
	r.Synced = s.synced
	in.good = -1
	at := s.first
	if s.unmarked {
		path := filepath.Join(s.dir, commitlog.FirstName)
		in.find(Finding{
			Kind: FindingBeginning, Path: path, First: s.first,
			Text: fmt.Sprintf("%s: %s; the first existing file begins at position %d, and earlier files may be missing",
				path, in.dataDir.recovery.Lost, s.first),
			Remedy: "restore the file from a copy, or start the log at the first existing file with inspect --salvage",
		})
	}
	for i := range s.files {
		f := &s.files[i]
		if f.base > at {
			in.missing(at, f.base-1)
		}
		next := s.end(i)
		end := next // of what this file should hold
		if f.tail == int(f.size) {
			end = f.next // the rest is in missing files
		}
		file := InspectedFile{
			Path: f.path, First: f.base, Last: end - 1, Bytes: f.size, Records: f.records, Lost: f.lost,
			FirstStored: millis(f.firstTime), LastStored: millis(f.lastTime), Bad: end - f.base - f.records - f.lost - f.others,
		}
		if f.headerSize > 0 {
			file.Epoch, file.Created = f.header.Epoch, millis(f.header.Created)
		}
		r.Files = append(r.Files, file)
		r.Records += f.records
		r.Lost += f.lost
		r.Bytes += f.size
		in.file(f, end, i+1 == len(s.files))
		at = end
		if i+1 == len(s.files) && end < next {
			in.missing(end, next-1)
			at = next
		}
	}
	if len(s.files) == 0 && s.synced >= at {
		in.missing(at, s.synced)
		at = s.synced + 1
	}
	r.Last = at - 1
	if in.good < 0 {
		in.good = r.Last
	}
}

// unreadableFrom records that the log is not known to be readable from a position on.
func (in *inspector) unreadableFrom(position int64) {
	if in.good < 0 {
		in.good = position - 1
	}
}

func (in *inspector) missing(first, last int64) {
	in.unreadableFrom(first)
	in.find(Finding{
		Kind: FindingMissing, Path: in.scan.dir, First: first, Last: last,
		Text:   fmt.Sprintf("%s: no file holds %s", in.scan.dir, positions(first, last)),
		Remedy: "restore the files from a copy, or continue without their records with inspect --salvage",
	})
}

func positions(first, last int64) string {
	if first == last {
		return fmt.Sprintf("position %d", first)
	}
	return fmt.Sprintf("positions %d to %d", first, last)
}

func had(first, last int64) string {
	if first == last {
		return "it had"
	}
	return "they had"
}

// file finds the problems of one file, which should end before a position.
func (in *inspector) file(f *scannedFile, end int64, lastOne bool) {
	note := ""
	if f.unread > 0 {
		note = fmt.Sprintf("; %d bytes of the file have read errors", f.unread)
	}
	if f.headerSize == 0 && !(lastOne && end == f.base) {
		in.unreadableFrom(f.base)
		in.find(Finding{
			Kind: FindingHeader, Path: f.path, First: f.base, Last: end - 1,
			Text: fmt.Sprintf("%s has no valid header%s", f.path, note), Remedy: salvageRemedy,
		})
	}
	for _, h := range f.holes {
		if h.first == h.next {
			continue
		}
		in.bad(f, h.first, h.next-1, int64(h.from), note)
	}
	rest := f.size - int64(f.tail)
	switch {
	case f.next < end:
		in.bad(f, f.next, end-1, int64(f.tail), note)
	case rest > 0 && lastOne:
		in.unreadableFrom(f.next)
		in.find(Finding{
			Kind: FindingTorn, Path: f.path, First: f.next, Byte: int64(f.tail),
			Text: fmt.Sprintf("%s ends in %d bytes that are not a record, from byte %d: a crash tore a write that was never reported as durable",
				f.path, rest, f.tail),
			Remedy: in.ifOpens("nothing: the next start truncates them"), Harmless: in.result.Opens != OpensReadOnly,
		})
	case rest > 0:
		in.unreadableFrom(f.next)
		in.find(Finding{
			Kind: FindingRest, Path: f.path, Byte: int64(f.tail),
			Text: fmt.Sprintf("%s has %d extra bytes after its last record, from byte %d", f.path, rest, f.tail), Remedy: salvageRemedy,
		})
	}
}

// ifOpens words a remedy that Open applies, unless other corruption makes that Open read-only.
func (in *inspector) ifOpens(remedy string) string {
	if in.result.Opens == OpensReadOnly {
		return "run inspect --salvage, which the other corruption requires; it removes the unreadable part and keeps the rest"
	}
	return remedy
}

// bad reports positions of a file that cannot be read.
func (in *inspector) bad(f *scannedFile, first, last, off int64, note string) {
	in.unreadableFrom(first)
	finding := Finding{
		Kind: FindingDamage, Path: f.path, First: first, Last: last, Byte: off,
		Text:   fmt.Sprintf("%s: %s cannot be read, from byte %d%s; %s been synced", f.path, positions(first, last), off, note, had(first, last)),
		Remedy: salvageRemedy,
	}
	if first > in.scan.synced {
		finding.Kind = FindingTorn
		finding.Text = fmt.Sprintf("%s: %s cannot be read, from byte %d%s; there is no evidence that %s been synced, but readable records follow",
			f.path, positions(first, last), off, note, had(first, last))
		finding.Remedy = in.ifOpens("the next start truncates the log here; to keep the later records, run inspect --salvage first")
	}
	in.find(finding)
}

func (in *inspector) queues() {
	t := &in.scan.queues
	for _, key := range t.keys() {
		q := t.queues[key]
		in.result.Queues = append(in.result.Queues, InspectedQueue{
			Topic: key.Topic, ID: key.ID, Min: q.min, Max: q.next, Records: q.records, Lost: q.voids, Bad: q.missing, Copies: t.copies[key],
		})
	}
}

// predict determines the outcome of the next Open, by running the same steps.
func (in *inspector) predict() error {
	r := in.result
	switch bad := in.dataDir.recovery.Bad; {
	case bad != nil && in.dataDir.recovery.Corrupt():
		r.Opens = OpensReadOnly
	case bad != nil && in.dataDir.recovery.Cut > 0:
		r.Opens, r.Cut = OpensCut, in.dataDir.recovery.Cut
	}
	s := in.dataDir.found()
	defer s.log.Handles.Close()
	after := s.log.First() - 1
	if cp := in.dataDir.checkpoint; s.recovery.covers(cp) && consumequeue.FilesEndAt(cp.extents, cp.next) &&
		s.extents.Match(cp.extents) && s.index.LoadReadOnly(cp.index, s.log.First()) {
		s.queues.Replace(cp.restored())
		err := s.recovery.trimQueues(s.log.First())
		if err != nil && !errors.Is(err, ErrDamaged) {
			return err
		}
		if in.usable = err == nil; in.usable {
			after = cp.position
		}
	}
	in.damage = s.log.Scan(after+1, s.log.Written(), func(e commitlog.Entry) error {
		in.progress(InspectProgress{"recovery", e.Position - after, s.log.Written() - after})
		_, err := slotOf(e.File.Path, e.Position, e.Record)
		return err
	})
	switch {
	case errors.Is(in.damage, ErrDamaged):
		r.Opens, r.Cut = OpensReadOnly, 0
	case in.damage != nil:
		return in.damage
	}
	return nil
}

// found returns a store that can only read the log as recovery found it.
func (f *dataDir) found() *Store {
	s := f.reader()
	r := f.recovery
	r.Files = slices.Clone(r.Files)
	for i := range r.Files {
		file := commitlog.NewFile(f.log.Dir, commitlog.Header{Base: r.Files[i].Base})
		file.Header = r.Files[i].Header
		r.Files[i].File = file
	}
	s.log.Adopt(&r)
	if r.Bad != nil && r.Corrupt() {
		s.health.readOnly = ErrDamaged
	}
	return s
}

// check runs Check on the readable records that the checkpoint covers.
func (in *inspector) check(ctx context.Context) error {
	cp := in.dataDir.checkpoint
	if cp == nil {
		return nil
	}
	r := &InspectedCheckpoint{
		Clean: cp.clean, Synced: cp.synced, Position: cp.position, Min: cp.min, Runs: len(cp.index.Runs), Usable: in.usable,
	}
	for i := range cp.queues {
		if cp.queues[i].Key.Topic != "" {
			r.Queues++
		}
	}
	for _, run := range cp.index.Runs {
		r.Keys += int64(run.Span.Entries)
	}
	for i := range cp.index.Tables {
		r.Keys += int64(cp.index.Tables[i].Entries)
	}
	in.result.Checkpoint = r
	s := in.dataDir.readOnly(cp, in.good)
	defer s.log.Handles.Close()
	if !in.usable || !s.index.LoadReadOnly(cp.index, s.log.First()) || s.dispatcher.dispatched.Load() < s.log.First() {
		return nil
	}
	err := s.recovery.trimQueues(s.log.First()) // files may have been deleted since
	if err == nil {
		err = s.checkWithProgress(ctx, func(done, total int64) { in.progress(InspectProgress{"queues", done, total}) })
	}
	if !errors.Is(err, ErrDamaged) {
		return err
	}
	f := Finding{
		Kind: FindingQueues, Path: s.extents.Dir,
		Text: fmt.Sprintf("the consume queues or key index do not match the log: %v", err), Remedy: rebuildRemedy,
	}
	if errors.Is(err, keyindex.ErrCorrupt) {
		f.Kind, f.Path, f.Text = FindingIndex, s.index.Dir, fmt.Sprintf("the key index does not match the log: %v", err)
	}
	if in.dataDir.markedPosition < cp.synced {
		f.Remedy = syncedRemedy
	}
	in.find(f)
	return nil
}

// reader returns a store that only reads the directory. It has no goroutines and no lock.
func (f *dataDir) reader() *Store {
	s := newStore(Config{Dir: f.dir, Logger: slog.New(slog.DiscardHandler), tableEntries: keyindex.DefaultTableEntries}, vfs.FS{})
	s.log.Disk, s.log.Origin = f.log.Disk, f.log.Origin
	return s
}

// readOnly returns a store with a checkpoint's queues and the log up to a position. It supports only Check.
func (f *dataDir) readOnly(cp *checkpoint, good int64) *Store {
	s := f.reader()
	end := min(good, cp.position)
	s.log.AdoptAll(&f.recovery, end)
	s.dispatcher.dispatched.Store(end)
	s.queues.Replace(cp.restored())
	if end < cp.position {
		s.dispatcher.dropped.Store(cp.position) // it lacks the topics that were dropped after the end
	}
	return s
}

// outcome reports what would make the next Open fail earlier.
func (in *inspector) outcome() error {
	path, remedy, err := misplaced(in.dataDir.dir)
	if err != nil {
		return err
	}
	if path != "" {
		in.result.Opens, in.result.Cut = OpensRefused, 0
		in.find(Finding{
			Kind: FindingStray, Path: path,
			Text: fmt.Sprintf("%s is a file, but must be a directory; it prevents the store from opening", path), Remedy: remedy,
		})
		return nil
	}
	stray, err := in.stray()
	if err != nil || stray == "" || in.result.Opens == OpensReadOnly {
		return err
	}
	in.result.Opens, in.result.Cut = OpensRefused, 0
	in.find(Finding{
		Kind: FindingStray, Path: stray,
		Text: fmt.Sprintf("%s is an unexpected file; it prevents the store from opening", stray), Remedy: "move it away",
	})
	return nil
}

// stray finds unexpected files next to the last segment.
func (in *inspector) stray() (string, error) {
	files := in.dataDir.recovery.Files
	if len(files) == 0 {
		return "", nil
	}
	stray, err := files[len(files)-1].Stray()
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	return stray, err
}
