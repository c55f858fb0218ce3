package store

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
)

// An epoch is the term of one master. Each epoch starts a file, and each file's header has its epoch. The headers are
// thus the epoch history, which shows where two logs diverge.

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
	for _, f := range s.log.Files() {
		if n := len(list); n == 0 || list[n-1].Number != f.Header.Epoch {
			list = append(list, Epoch{Number: f.Header.Epoch, First: f.Base})
		}
	}
	if len(list) == 0 {
		list = append(list, Epoch{Number: s.log.Origin.Epoch, First: s.log.Origin.Base})
	}
	return list
}

// BeginEpoch starts a new epoch for all later appends. It returns when the log and the start of
// the epoch are durable. Errors: [ErrOldEpoch] unless number exceeds that of the last epoch,
// and those of [Store.Append].
func (s *Store) BeginEpoch(ctx context.Context, number int64) error {
	newer := func() error {
		if last := s.log.Epoch(); number <= last {
			return fmt.Errorf("store: %s: epoch %d cannot begin after epoch %d: %w", s.cfg.Dir, number, last, ErrOldEpoch)
		}
		return nil
	}
	var freeing int64
	if s.guard.reserve.Lent() > 0 { // no record can free space before the epoch
		freeing = reserveSlack
	}
	err := s.appender.exclusiveFreeing(ctx, freeing, newer, func() error {
		if err := newer(); err != nil { // another call came first
			return err
		}
		if err := s.log.BeginEpoch(nowMillis(), number); err != nil {
			return s.health.fence(fmt.Errorf("begin epoch %d: %w", number, err))
		}
		s.flusher.noteWritten(true)
		return nil
	})
	if err != nil {
		return err
	}
	s.appender.setNoEpoch(false)
	return s.Sync(ctx)
}

// AwaitEpoch makes appends fail with [ErrNoEpoch] until the next epoch begins. It does not
// block. It is for a master that failed to begin an epoch: replicas may have records beyond the
// end of its log, and only an epoch distinguishes those from its new appends.
func (s *Store) AwaitEpoch() { s.appender.setNoEpoch(true) }

// LastEpoch returns the number of the last of [Store.Epochs]. It does not block.
func (s *Store) LastEpoch() int64 {
	if files := s.log.Files(); len(files) > 0 {
		return files[len(files)-1].Header.Epoch
	}
	return s.log.Origin.Epoch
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
	if next < 0 || s.dispatcher.dispatched.Load() < epochs[next].First-1 {
		return math.MaxInt64, nil
	}
	return s.OffsetAt(topic, queueID, epochs[next].First)
}
