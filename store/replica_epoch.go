package store

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"sort"
)

// An epoch is the time of one master. Every file of the log has the number of the
// epoch in its header under which it was written, and an epoch begins a file: so
// the headers are the history of epochs, and tell where two logs have parted.

// ErrOldEpoch reports an epoch that is not newer than the log's last epoch.
var ErrOldEpoch = errors.New("old epoch")

// Epoch is a part of the log that one master wrote.
type Epoch struct {
	Number int64 // 0 if the log has never begun an epoch
	// First is the epoch's first position, which may not be written yet. For the oldest epoch
	// it is the current start of the log, because earlier records may have been deleted.
	First int64
}

// Epochs returns the log's epoch history, oldest first, with at least one epoch. The caller
// owns the slice. Java: EpochFileCache.
func (s *Store) Epochs() []Epoch {
	var list []Epoch
	for _, f := range *s.log.files.Load() {
		if n := len(list); n == 0 || list[n-1].Number != f.header.epoch {
			list = append(list, Epoch{Number: f.header.epoch, First: f.base})
		}
	}
	if len(list) == 0 {
		list = append(list, Epoch{Number: s.log.origin.epoch, First: s.log.origin.base})
	}
	return list
}

// BeginEpoch starts a new epoch for all later appends. It returns when the log and the start of
// the epoch are durable. Errors: [ErrOldEpoch] unless number exceeds that of the last epoch,
// and those of [Store.Append].
func (s *Store) BeginEpoch(ctx context.Context, number int64) error {
	newer := func() error {
		if last := s.log.epoch.Load(); number <= last {
			return fmt.Errorf("store: %s: epoch %d cannot begin after epoch %d: %w", s.cfg.Dir, number, last, ErrOldEpoch)
		}
		return nil
	}
	err := s.alone(ctx, newer, func() error {
		if err := newer(); err != nil { // another one has come before
			return err
		}
		if err := s.log.beginEpoch(nowMillis(), number); err != nil {
			return s.fence(fmt.Errorf("begin epoch %d: %w", number, err))
		}
		s.noteWritten(true)
		return nil
	})
	if err != nil {
		return err
	}
	s.setNoEpoch(false)
	return s.Sync(ctx)
}

// AwaitEpoch makes appends fail with [ErrNoEpoch] until the next epoch begins. It does not
// block. It is for a master that failed to begin an epoch: replicas may have records beyond the
// end of its log, and only an epoch distinguishes those from its new appends.
func (s *Store) AwaitEpoch() { s.setNoEpoch(true) }

func (s *Store) setNoEpoch(v bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.noEpoch = v
	s.refuseLocked()
}

// beginEpoch begins a file with the header of a new epoch, and makes it durable.
// Only the leader calls it, and the flusher has nothing to do with the file: it is
// the last, and nothing is in it that has to be synced.
func (c *commitLog) beginEpoch(now, number int64) error {
	c.epoch.Store(number)
	start := c.roll
	if c.written.Load() < c.active.base {
		start = c.replaceEmpty
	}
	if err := start(now); err != nil {
		return err
	}
	c.beginFile()
	c.last = c.written.Load()
	if err := c.commit(); err != nil {
		return err
	}
	if c.throwaway {
		return nil
	}
	f := c.active
	err := errors.Join(c.disk.SyncFile(f.rw), c.disk.SyncDir(f.dir), c.disk.SyncDir(c.dir))
	f.listed, f.durable = err == nil, err == nil
	return err
}

// replaceEmpty puts another file in place of the last, in which there is no record:
// two cannot begin at one position. After an error the last file is closed, and only
// opening the log anew helps.
func (c *commitLog) replaceEmpty(now int64) error {
	old := c.active
	if err := errors.Join(old.closeUnsynced(), c.handles.Remove(c.disk, old.path, old.dir)); err != nil {
		return err
	}
	h := old.header
	h.created, h.epoch = now, c.epoch.Load()
	f := newLogFile(c.dir, h)
	f.headerDue = true
	c.disk.TrackEntry(f.dir)
	c.disk.Track(f.path)
	if err := f.open(c.disk, 0); err != nil {
		return err
	}
	for done := false; !done; {
		files := c.files.Load()
		changed := slices.Clone(*files) // readers have the array
		changed[len(changed)-1] = f
		done = c.files.CompareAndSwap(files, &changed)
	}
	c.active = f
	return nil
}

// LastEpoch returns the number of the last of [Store.Epochs]. It does not block.
func (s *Store) LastEpoch() int64 {
	if files := *s.log.files.Load(); len(files) > 0 {
		return files[len(files)-1].header.epoch
	}
	return s.log.origin.epoch
}

// EpochEnd returns the offset at which a queue continues after an epoch, and at least its Min. A reader
// that got further in that epoch, in another copy of the log, has read records that this log has lost.
// The result is math.MaxInt64 until a later epoch has begun and all records before it are dispatched.
//
// It may read from disk. Errors: those of [Store.Units].
func (s *Store) EpochEnd(topic string, queueID int, epoch int64) (int64, error) {
	if s.LastEpoch() <= epoch {
		return math.MaxInt64, nil
	}
	epochs := s.Epochs()
	next := slices.IndexFunc(epochs, func(e Epoch) bool { return e.Number > epoch })
	if next < 0 || s.dispatched.Load() < epochs[next].First-1 {
		return math.MaxInt64, nil
	}
	return s.OffsetAt(topic, queueID, epochs[next].First)
}

// OffsetAt returns the offset of a queue's first record at or after a position, or the queue's
// end. Compaction discards original positions, so its copy of an earlier record counts too.
// OffsetAt may read from disk. Errors: those of [Store.Units].
func (s *Store) OffsetAt(topic string, queueID int, position int64) (int64, error) {
	if s.closed.Load() {
		return 0, ErrClosed
	}
	q := s.queues.get(QueueID{topic, queueID})
	if q == nil {
		return 0, nil
	}
	offset, err := s.offsetAt(q, position)
	if err != nil || q.sparse.Load() == nil {
		return offset, err
	}
	if part, _ := q.sparseFrom(0, 1); offset <= part.end { // else an uncompacted record is before position, and so are all copied ones
		if part, _ = q.sparseFrom(0, math.MaxInt); !part.keyed {
			i := sort.Search(len(part.list), func(i int) bool {
				rec, err := s.messageEntry(part.list[i].position)
				return err != nil || copyOf(rec).origin >= position // in doubt, the lower offset
			})
			part.list = part.list[i:]
		}
		for _, e := range part.list {
			if e.position >= position {
				return e.offset, nil
			}
		}
	}
	return offset, nil
}

// offsetAt is OffsetAt without the copies made by a compaction.
func (s *Store) offsetAt(q *queue, position int64) (int64, error) {
	bounds := q.bounds()
	lo, hi := bounds.Min, bounds.Max
	for lo < hi {
		mid := lo + (hi-lo)/2
		units, err := s.denseUnits(q, mid, 1)
		switch {
		case err != nil:
			return 0, err
		case len(units) == 0 || units[0].Position < position: // none: deleted meanwhile
			lo = mid + 1
		default:
			hi = mid
		}
	}
	return lo, nil
}
