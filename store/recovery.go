package store

import (
	"fmt"
	"path/filepath"

	"github.com/pocketmq/pocketmq/store/internal/commitlog"
	"github.com/pocketmq/pocketmq/store/internal/consumequeue"
)

// Recovery makes the log writable again, or finds that it must stay read-only.
//
// A prefix of the log is known to be durable. The evidence is commitlog/synced, the checkpoint, and every valid entry
// or file header, each of which records the synced position at the time of its write. The existence of a later file
// is no evidence. An invalid entry at position p is one of two things:
//
//   - Corruption, if p is known to be durable. The store opens read-only below p, and an operator must decide.
//   - Otherwise a torn write: a crash interrupted a write that was never reported as durable. The log is truncated
//     at p.
//
// The evidence may follow the invalid entry, so recovery first searches the rest of the log for valid entries at any
// byte.
//
// Recovery changes nothing until it has ruled out corruption. It loads the queues and replays the log up to the torn
// write, and only then truncates. After corruption, no byte of the log, commitlog/first, commitlog/synced or the
// checkpoint changes. Queues and key index do if they could not be loaded. Inspect predicts the outcome by the same
// steps.

// recovery restores the log, the queues and the key index when the store opens.
type recovery struct {
	base
	dispatcher   *dispatcher
	checkpointer *checkpointer

	cut int // see Store.Cut
}

// run opens the log, loads the checkpoint's queues if they fit, and replays.
func (rc *recovery) run(cp *checkpoint) error {
	r, mark, err := findBeginning(rc.log, &rc.checkpointer.mark, cp)
	if err != nil {
		return err
	}
	if err := rc.log.Find(&r); err != nil {
		return err
	}
	if err := r.Examine(); err != nil {
		return err
	}
	keep := rc.log.Adopt(&r)
	if b := r.Bad; b != nil && r.Corrupt() {
		rc.health.setReadOnly(r.Path(rc.log, b), b.Position, b.Reason)
	}
	if err := rc.loadQueues(cp, mark.queues); err != nil {
		return err
	}
	if rc.health.readOnly != nil {
		return rc.noteCutShort(&r)
	}
	return rc.settle(&r, keep, mark.again)
}

// settle prepares an intact log for writes. It truncates a torn write, syncs the rest and opens the last file.
func (rc *recovery) settle(r *commitlog.Recovery, keep int, again bool) error {
	if err := rc.log.Open(r, keep); err != nil {
		return err
	}
	if b := r.Bad; b != nil {
		rc.cut = r.Cut
	}
	if b := r.Bad; rc.cut > 0 { // zeros or an empty file were merely unused
		rc.cfg.Logger.Warn("store: truncated a torn write at the end of the commit log", "dir", rc.cfg.Dir, "file", r.Path(rc.log, b),
			"position", b.Position, "byte", b.Offset, "reason", b.Reason, "records", r.Cut)
	}
	rc.checkpointer.markSynced()
	if again {
		if err := rc.saveFirst(); err != nil {
			return err
		}
	}
	unfinishedCheckpoint := filepath.Join(rc.cfg.Dir, checkpointName+tempSuffix)
	for _, path := range append(r.Leftovers, unfinishedCheckpoint) {
		if err := rc.log.Disk.Remove(path); err != nil {
			rc.cfg.Logger.Warn("store: cannot remove an obsolete file; ignoring it until the next start", "file", path, "err", err)
		}
	}
	if rc.log.Active() == nil {
		return rc.log.Roll(nowMillis())
	}
	return nil
}

// beginning describes the queues at the start of the log.
type beginning struct {
	queues []queueStart
	again  bool // the mark is missing or corrupt, and can be rewritten
}

// findBeginning finds the start of the log: the position in commitlog/first, or 1 if nothing was deleted. If that
// file is lost or corrupt, a checkpoint written after the last deletion serves, if the first log file agrees.
func findBeginning(log *commitlog.Log, synced *syncedMark, cp *checkpoint) (r commitlog.Recovery, at beginning, err error) {
	r.First = 1
	if err := synced.load(log.Dir, log.Disk); err != nil {
		return r, at, fmt.Errorf("read %s: %w", syncedName, err)
	}
	r.Synced = synced.position.Load()
	if cp != nil {
		r.Synced = max(r.Synced, cp.synced)
	}
	mark, bad, err := loadFirst(log.Dir)
	switch {
	case err != nil:
		return r, at, err
	case mark != nil:
		r.First, at.queues = mark.position, mark.queues
		log.Origin.Bytes, log.Origin.Epoch = mark.bytes, mark.epoch
	case cp != nil && cp.position > 0 && cp.min > 1:
		r.First, at = cp.min, beginning{queues: cp.starts(), again: true}
	case bad:
		r.Lost = "the file records the start of the log, and is corrupt"
	case cp == nil || cp.position == 0:
		r.Unmarked = true
	}
	log.Origin.Base = r.First
	// Files are deleted only after everything below the new start is synced.
	r.Synced = max(r.Synced, r.First-1)
	return r, at, nil
}

// cutShortError reports to replication how much a copy must have to replace the unreadable part.
type cutShortError struct {
	error
	last        int64
	held, epoch int64
}

// noteCutShort adds the extent of the unreadable part to the store's read-only error.
func (rc *recovery) noteCutShort(r *commitlog.Recovery) error {
	if r.Bad != nil && r.Bad.Reason == r.Lost { // no file has been read yet
		if err := r.SearchRest(nil); err != nil {
			return err
		}
	}
	e := cutShortError{error: rc.health.readOnly, last: max(r.End, r.Synced, r.Latest), held: max(r.End, r.Latest)}
	for i := range r.Files {
		if f := &r.Files[i]; f.Valid() && f.Base <= e.held {
			e.epoch = f.Header.Epoch
		}
	}
	rc.health.readOnly = e
	return nil
}

// LastHeld returns the position and epoch of the last record that is still on disk.
func (e cutShortError) LastHeld() (position, epoch int64) { return e.held, e.epoch }

func (e cutShortError) Unwrap() error { return e.error }

// FormerEnd returns the last position that the log is known to have had.
func (e cutShortError) FormerEnd() int64 { return e.last }

// beginAt makes a new log start at Config.Begin.
func (rc *recovery) beginAt(b *Beginning) error {
	if b == nil || b.Position <= 1 {
		return nil
	}
	mark := firstMark{position: b.Position, bytes: b.Bytes, epoch: b.Epoch}
	for _, q := range b.Queues {
		mark.queues = append(mark.queues, queueStart{key: consumequeue.Key{Topic: q.Topic, ID: q.ID}, next: q.Next})
	}
	if parsed, ok := parseFirst(mark.encode()); !ok || parsed.bytes < 0 {
		return fmt.Errorf("store: Config.Begin is invalid: position %d, %d bytes, epoch %d", b.Position, b.Bytes, b.Epoch)
	}
	var r commitlog.Recovery
	r.First = 1
	if err := rc.log.Find(&r); err != nil {
		return err
	}
	old, bad, err := loadFirst(rc.log.Dir)
	switch {
	case err != nil:
		return err
	case bad || len(r.Files) > 0 || old != nil && old.position != b.Position:
		return fmt.Errorf("store: directory %s already has a log, so it cannot begin at position %d; open it without Config.Begin, or clear it first: %w",
			rc.cfg.Dir, b.Position, ErrNotAStore)
	}
	return mark.save(rc.log.Dir, rc.log.Disk)
}

// saveFirst rewrites commitlog/first during Open.
func (rc *recovery) saveFirst() error {
	mark := firstMark{position: rc.log.First(), bytes: rc.log.Origin.Bytes, epoch: rc.log.Origin.Epoch}
	if files := rc.log.Files(); len(files) > 0 {
		mark.bytes, mark.epoch = files[0].Header.Bytes, files[0].Header.Epoch
	}
	for _, q := range rc.queues.All() {
		if v := q.View(); v.First == 0 && !q.IsVacant() {
			mark.queues = append(mark.queues, queueStart{key: q.Key, next: v.Min})
		}
	}
	if err := mark.save(rc.log.Dir, rc.log.Disk); err != nil {
		return fmt.Errorf("write %s: %w", commitlog.FirstName, err)
	}
	return nil
}
