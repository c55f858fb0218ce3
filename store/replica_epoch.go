package store

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
)

// An epoch is the time of one master. Every file of the log has the number of the
// epoch in its header under which it was written, and an epoch begins a file: so
// the headers are the history of epochs, and tell where two logs have parted.

// ErrOldEpoch means that an epoch is not newer than what the log already knows.
var ErrOldEpoch = errors.New("old epoch")

// Epoch is a part of the log that was written under one master.
type Epoch struct {
	Number int64 // 0 in a log that never had one
	// First is the first position written under it, or that will be. That of the
	// oldest epoch is where the log begins now: older records of it may have been
	// deleted.
	First int64
}

// Epochs is the history of the log, oldest first: at least one epoch. Safe for
// concurrent use; the slice is the caller's. Java: EpochFileCache.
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

// BeginEpoch makes all further appends part of a new epoch, and returns when all of
// the log, and that an epoch begins, is durable. Errors: [ErrOldEpoch] unless number
// is larger than that of the last epoch; those of [Store.Append]. Safe for
// concurrent use.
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

// AwaitEpoch refuses appends with [ErrNoEpoch] until the next epoch has begun. It is for a
// master that could not begin one: others may have records where its log ends, which only
// an epoch tells apart from what it would append. Safe for concurrent use.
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
	if err := errors.Join(old.closeUnsynced(), c.disk.Remove(old.dir)); err != nil {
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

// LastEpoch is the number of the last of [Store.Epochs]. It does not block, and is safe for
// concurrent use.
func (s *Store) LastEpoch() int64 {
	if files := *s.log.files.Load(); len(files) > 0 {
		return files[len(files)-1].header.epoch
	}
	return s.log.origin.epoch
}

// EpochEnd is the offset at which a queue goes on after an epoch, its Min at least. Whoever
// has read further in another copy of the log, under that epoch, has read what this one has
// lost. It is math.MaxInt64 while no later epoch has begun, or what lies before that is not
// dispatched.
//
// Errors: those of [Store.Units]. It may block for some reads from disk, and is safe for
// concurrent use.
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

// OffsetAt is the offset of a queue's first record at or after a position, or the queue's
// end. A compaction forgets where records were, so its copy of an earlier record counts too.
// Errors, blocking and concurrency are as for [Store.EpochEnd].
func (s *Store) OffsetAt(topic string, queueID int, position int64) (int64, error) {
	if s.closed.Load() {
		return 0, ErrClosed
	}
	q := s.queues.get(QueueID{topic, queueID})
	if q == nil {
		return 0, nil
	}
	offset, err := s.offsetAt(q, position)
	if err != nil || q.compacted.Load() == nil {
		return offset, err
	}
	if part, _ := q.sparseFrom(0, 1); offset <= part.end { // else an uncompacted record is before position, and so are all copied ones
		part, _ = q.sparseFrom(0, math.MaxInt)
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
