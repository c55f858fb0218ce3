package store

import (
	"errors"
	"fmt"
	"path/filepath"

	"github.com/pocketmq/pocketmq/store/internal/commitlog"
	"github.com/pocketmq/pocketmq/store/internal/consumequeue"
)

// Recovery loads the queues and the key index from the checkpoint, and replays the later records. If the checkpoint
// does not match the log or its own files, recovery replays the whole log.

// loadQueues restores the queues and the key index, up to the end of the log or its first corruption. starts are the
// queues whose records have all been deleted.
func (rc *recovery) loadQueues(cp *checkpoint, starts []queueStart) error {
	taken, err := rc.loadCheckpointed(cp)
	if err == nil && taken {
		err = rc.replay(rc.dispatcher.dispatched.Load())
	}
	switch {
	case errors.Is(err, commitlog.ErrCorrupt):
		rc.stopBelow(err)
		return nil
	case errors.Is(err, ErrDamaged):
		rc.cfg.Logger.Warn("store: the checkpoint contradicts the commit log; consume queues and key index are rebuilt", "dir", rc.cfg.Dir, "err", err)
	case err != nil || taken:
		return err
	}
	if err := rc.reset(cp, starts); err != nil {
		return err
	}
	err = rc.replay(rc.dispatcher.dispatched.Load())
	if errors.Is(err, ErrDamaged) {
		rc.stopBelow(err)
		return nil
	}
	return err
}

// covers reports whether the log continues a checkpoint's queues and key index. A corrupt log and its queues end at
// the corruption. The files with later queue entries stay, because they show a salvage which records were lost.
func (rc *recovery) covers(cp *checkpoint) bool {
	if cp == nil || cp.position <= 0 {
		return false
	}
	isCorrupt := rc.health.readOnly != nil
	return cp.position >= rc.log.First()-1 && (cp.position <= rc.log.Written() || isCorrupt)
}

// loadCheckpointed loads the checkpoint's queues and key index. taken is false if they do not match log or files.
func (rc *recovery) loadCheckpointed(cp *checkpoint) (taken bool, err error) {
	if !rc.covers(cp) {
		return false, nil
	}
	first, end := rc.log.First(), rc.log.Written()
	if ok, err := rc.extents.Load(cp.extents, cp.next); err != nil {
		return false, fmt.Errorf("load consume queues: %w", err)
	} else if !ok {
		return false, nil
	}
	if ok, err := rc.index.Load(cp.index, first); err != nil {
		return false, fmt.Errorf("load key index: %w", err)
	} else if !ok {
		return false, nil
	}
	list := make([]*consumequeue.Queue, len(cp.queues))
	for i, st := range cp.queues {
		list[i] = st.Restore(uint32(i))
		if cp.position > end {
			if st, err = list[i].StateAt(rc.extents, end); err != nil {
				return false, err
			}
			st.Survivors = cp.queues[i].Survivors
			list[i] = st.Restore(uint32(i))
		}
		if st.Survivors != nil {
			rc.dispatcher.compactedAt.Store(min(cp.position, end))
			rc.dispatcher.carried.CompareAndSwap(false, !st.Survivors.Keyed)
			rc.dispatcher.sweptAt.Store(max(rc.dispatcher.sweptAt.Load(), min(st.Survivors.SweptAt, end)))
		}
	}
	rc.queues.Replace(list)
	if cp.position > end {
		rc.dispatcher.dropped.Store(cp.position) // it lacks the topics that were dropped after the corruption
	}
	rc.dispatcher.dispatched.Store(min(cp.position, end))
	rc.checkpointer.note(min(cp.position, end), cp.min, cp.size)
	return true, rc.trimQueues(first) // files may have been deleted since
}

// reset discards the queues and the key index.
func (rc *recovery) reset(cp *checkpoint, starts []queueStart) error {
	if err := rc.extents.Clear(); err != nil {
		return fmt.Errorf("reset consume queues: %w", err)
	}
	if err := rc.index.Reset(); err != nil {
		return fmt.Errorf("reset key index: %w", err)
	}
	if cp != nil && rc.cfg.Throwaway {
		// An ephemeral log may have been truncated below its checkpoint, and would refill that range with other
		// records. In any other store the checkpoint stays below the truncation, and is kept for its synced position.
		if err := rc.log.Disk.Remove(filepath.Join(rc.cfg.Dir, checkpointName)); err != nil {
			return err
		}
	}
	list := make([]*consumequeue.Queue, len(starts))
	for i, st := range starts {
		list[i] = consumequeue.State{Key: st.key, Base: st.next, Min: st.next}.Restore(uint32(i))
	}
	rc.queues.Replace(list)
	rc.dispatcher.compactedAt.Store(0)
	rc.dispatcher.sweptAt.Store(0)
	first := rc.log.First()
	rc.dispatcher.dispatched.Store(first - 1)
	rc.checkpointer.note(0, first, 0)
	return nil
}

// replay dispatches the records after a position.
func (rc *recovery) replay(after int64) error {
	if rc.cfg.Confirming { // SetConfirmed dispatches; this only validates the records
		return rc.dispatcher.unconfirmed(func(slot, int64) {})
	}
	return rc.log.Scan(after+1, rc.log.Written(), func(e commitlog.Entry) error {
		if err := rc.dispatcher.dispatchRecord(e); err != nil {
			return err
		}
		rc.dispatcher.dispatched.Store(e.Position)
		return nil
	})
}

// stopBelow makes the store read-only, and ends the log before the first record that could not be replayed. The
// earlier records are consistent and readable.
func (rc *recovery) stopBelow(err error) {
	at := rc.dispatcher.dispatched.Load() + 1
	if d := (*commitlog.CorruptError)(nil); rc.cfg.Confirming && errors.As(err, &d) {
		at = max(at, d.Position)
	}
	files := rc.log.Files()
	path := rc.log.Dir
	if i := rc.log.Search(files, at); i >= 0 {
		path = files[i].Path
	}
	rc.health.setReadOnly(path, at, err.Error()) // this may precede the corruption that was found first
	rc.log.EndAt(at - 1)
}

// trimQueues removes the queue entries of all records before a position.
func (rc *recovery) trimQueues(before int64) error {
	for _, q := range rc.queues.All() {
		// Not TrimCarried: the checkpoint may have copies whose sweep is still to be replayed.
		q.KeepSurvivors(before, rc.log.Written())
		if err := q.Trim(rc.extents, before); err != nil {
			return err
		}
	}
	return nil
}

// restored returns the queues of the checkpoint.
func (cp *checkpoint) restored() []*consumequeue.Queue {
	list := make([]*consumequeue.Queue, len(cp.queues))
	for i, st := range cp.queues {
		list[i] = st.Restore(uint32(i))
	}
	return list
}
